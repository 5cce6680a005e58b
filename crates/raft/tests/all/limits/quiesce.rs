//! Quiescence, and the events that end it.

use crate::one_member::{
    BOB, CAROL, ME, Member, TIMEOUT, append, at, elected, heard_by, plain, sent, started, stored,
};
use driftless_raft::{
    Change, ChangeRefusal, Config, Effect, Index, Input, Membership, Message, NodeId, ReadId,
    Restored, Role, Round, Term, TermRange, Time,
};

const BEAT: u64 = TIMEOUT / 10;

fn config() -> Config {
    Config { quiesce_after_us: Some(2 * BEAT), check_quorum: true, ..plain() }
}

/// The leader of term 1. All members have stored its first entry, and know that it is committed.
fn elected_leader() -> Member {
    elected_leader_of(Membership::of([ME, BOB, CAROL]))
}

fn elected_leader_of(membership: Membership) -> Member {
    let mut me = elected(config(), membership);
    for follower in [BOB, CAROL] {
        me.use_permissions();
        me.hear(follower, stored(1, 1));
    }
    me
}

/// Responses of `heard` to the last heartbeat, and then the next one. Returns the followers to which
/// the leader announces quiescence.
fn beat(me: &mut Member, round: u64, heard: &[NodeId]) -> Vec<NodeId> {
    for &follower in heard {
        me.hear(follower, heard_by(1, round));
    }
    let effects = me.wait(BEAT);
    let quiesce = |(to, message)| (message == Message::Quiesce { term: Term(1) }).then_some(to);
    sent(&effects).into_iter().filter_map(quiesce).collect()
}

fn quiesced() -> Member {
    let mut me = elected_leader();
    assert_eq!(beat(&mut me, 1, &[BOB, CAROL]), [], "it was active a heartbeat ago");
    assert_eq!(beat(&mut me, 2, &[BOB, CAROL]), [BOB, CAROL]);
    me
}

#[test]
fn qu_1_a_group_quiesces_once_all_followers_are_up_to_date() {
    let me = quiesced();
    assert_eq!((me.raft.role(), me.raft.deadline()), (Role::Leader, None));

    let mut me = elected_leader();
    for round in 1..=9 {
        assert_eq!(beat(&mut me, round, &[BOB]), [], "Carol does not respond");
    }
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    me.sync();
    me.use_permissions();
    me.hear(BOB, stored(1, 2));
    for round in 1..=9 {
        assert_eq!(beat(&mut me, round, &[BOB, CAROL]), [], "Carol has not stored entry 2");
    }
}

#[test]
fn qu_2_a_quiesced_leader_causes_no_election_timeout() {
    let mut me = started(config(), Restored::of(Membership::of([ME, BOB, CAROL])));
    me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 1)], 1));
    me.hear(CAROL, Message::Quiesce { term: Term(1) });
    assert!(me.raft.deadline().is_some(), "Carol does not lead");
    me.hear(BOB, Message::Quiesce { term: Term(1) });
    assert_eq!(me.raft.deadline(), None);
    me.wait(100 * TIMEOUT);
    assert_eq!(me.raft.role(), Role::Follower);
    me.hear(BOB, append(1, at(1, 1), &[], 1));
    assert!(me.raft.deadline().is_some(), "it has heard from the leader again");
}

#[test]
fn requests_and_lost_connections_wake_up_the_leader() {
    let vote = Message::PreVote { term: Term(2), last_log: at(1, 1) };
    for input in [
        Input::Propose { count: 1 },
        Input::Read { id: ReadId(1), deadline: Time(u64::MAX) },
        Input::Forwarded,
        Input::Disconnected { peer: CAROL },
        Input::Receive { from: BOB, message: Message::Read { id: ReadId(2) } },
        Input::Receive { from: BOB, message: vote },
    ] {
        let mut me = quiesced();
        me.now = me.now.after(100 * TIMEOUT);
        me.step(input.clone());
        let effects = me.step(Input::Wake);
        assert_eq!(me.raft.role(), Role::Leader, "{input:?}: no response was due");
        let deadline = me.raft.deadline().unwrap();
        assert!(deadline <= me.now.after(BEAT), "{input:?}: {effects:?}");
        me.wait(TIMEOUT);
        assert_eq!(me.raft.role(), Role::Follower, "{input:?}: responses were due");
    }
}

/// The leader does not learn of the other events, and stays silent. Two followers that woke up would depose it.
#[test]
fn a_follower_wakes_up_only_for_events_that_concern_its_leader() {
    for (input, wakes) in [
        (Input::Forwarded, true),
        (Input::Read { id: ReadId(1), deadline: Time(u64::MAX) }, true),
        (Input::Disconnected { peer: BOB }, true),
        (Input::Disconnected { peer: CAROL }, false),
        (Input::DiskStalled, false),
        (Input::DiskRecovered, false),
        (Input::Paused, false),
    ] {
        let mut me = started(config(), Restored::of(Membership::of([ME, BOB, CAROL])));
        me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 1)], 1));
        me.hear(BOB, Message::Quiesce { term: Term(1) });
        me.step(input.clone());
        assert_eq!(me.raft.deadline().is_some(), wakes, "{input:?}");
    }
}

/// Writing a large snapshot takes longer than it takes a cluster to quiesce.
#[test]
fn a_local_snapshot_does_not_end_quiescence() {
    let mut me = quiesced();
    me.step(Input::Compacted { through: at(1, 1) });
    assert!(me.raft.is_quiesced());

    let mut me = started(config(), Restored::of(Membership::of([ME, BOB, CAROL])));
    me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 1)], 1));
    me.sync();
    me.hear(BOB, Message::Quiesce { term: Term(1) });
    me.step(Input::Compacted { through: at(1, 1) });
    assert_eq!(me.raft.deadline(), None, "it expects no heartbeats");
}

/// The leader may hang although its connection is still open.
#[test]
fn a_request_restarts_the_election_timer_of_a_follower() {
    let vote = Message::PreVote { term: Term(2), last_log: at(1, 1) };
    for input in [
        Input::Forwarded,
        Input::Read { id: ReadId(1), deadline: Time(u64::MAX) },
        Input::Receive { from: CAROL, message: vote.clone() },
    ] {
        let mut me = started(config(), Restored::of(Membership::of([ME, BOB, CAROL])));
        me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 1)], 1));
        me.hear(BOB, Message::Quiesce { term: Term(1) });
        me.now = me.now.after(100 * TIMEOUT);
        let grants = |me: &mut Member| {
            let reply = Message::PreVoteReply { term: Term(2), granted: true };
            sent(&me.hear(CAROL, vote.clone())).contains(&(CAROL, reply))
        };
        me.step(input.clone());
        assert!(!grants(&mut me), "{input:?}: the leader has time to respond");
        me.now = me.now.after(TIMEOUT);
        assert!(grants(&mut me), "{input:?}");
        me.wait(TIMEOUT);
        assert_eq!(me.raft.role(), Role::Candidate, "{input:?}");
    }
}

#[test]
fn lease_reads_prevent_quiescence() {
    let config = Config { lease_drift_ppm: Some(0), ..config() };
    let mut me = elected(config, Membership::of([ME, BOB, CAROL]));
    me.use_permissions();
    for follower in [BOB, CAROL] {
        me.hear(follower, stored(1, 1));
    }
    for round in 1..=9 {
        assert_eq!(beat(&mut me, round, &[BOB, CAROL]), [], "round {round}");
        me.step(Input::Read { id: ReadId(round), deadline: Time(u64::MAX) });
    }
}

/// A quiesced leader receives no responses, and may be replaced without its knowledge.
#[test]
fn quiescence_ends_a_lease() {
    let config = Config { lease_drift_ppm: Some(0), ..config() };
    let mut me = elected(config, Membership::of([ME, BOB, CAROL]));
    me.use_permissions();
    for follower in [BOB, CAROL] {
        me.hear(follower, stored(1, 1));
    }
    beat(&mut me, 1, &[BOB, CAROL]);
    assert!(me.raft.has_lease(me.now));
    assert_eq!(beat(&mut me, 2, &[BOB, CAROL]), [BOB, CAROL]);
    assert!(!me.raft.has_lease(me.now));
    me.step(Input::Disconnected { peer: CAROL });
    assert!(!me.raft.has_lease(me.now), "no follower has responded yet");
}

/// Asks for a membership whose quorum needs Carol. Returns the refusal.
fn remove_bob(me: &mut Member) -> Option<ChangeRefusal> {
    refusal_of(me, Change::Remove(BOB))
}

fn refusal_of(me: &mut Member, change: Change) -> Option<ChangeRefusal> {
    let effects = me.step(Input::ChangeMembership { changes: [change].into(), forced: false });
    effects.iter().find_map(|effect| match effect {
        Effect::RefuseChange { reason } => Some(*reason),
        _ => None,
    })
}

#[test]
fn a_leader_that_wakes_up_changes_the_members_only_when_their_quorum_has_answered() {
    for carol_answers in [true, false] {
        let mut me = quiesced();
        me.now = me.now.after(100 * TIMEOUT);
        assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::AwaitsAnswers));
        me.step(Input::Wake);
        let heard: &[NodeId] = if carol_answers { &[BOB, CAROL] } else { &[BOB] };
        beat(&mut me, 3, heard);
        if carol_answers {
            assert_eq!(remove_bob(&mut me), None);
            continue;
        }
        assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::AwaitsAnswers));
        for round in 4..=13 {
            beat(&mut me, round, heard);
        }
        assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::QuorumUnreachable));
    }
}

#[test]
fn a_leader_that_has_quiesced_without_a_member_does_not_wait_for_its_answer() {
    let mut me = quiesced();
    me.step(Input::Connected([BOB].into()));
    me.now = me.now.after(100 * TIMEOUT);
    assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::QuorumUnreachable));
}

/// On a host, a group quiesces without the answers of its followers.
#[test]
fn a_repeated_change_is_refused_in_the_end_if_a_connected_member_is_silent() {
    let mut me = quiesced();
    me.step(Input::Connected([BOB, CAROL].into()));
    me.now = me.now.after(100 * TIMEOUT);
    for round in 2..=11 {
        assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::AwaitsAnswers), "round {round}");
        beat(&mut me, round, &[BOB]);
    }
    assert_eq!(remove_bob(&mut me), Some(ChangeRefusal::QuorumUnreachable));
}

#[test]
fn a_leader_that_wakes_up_promotes_a_learner_only_when_the_learner_has_answered() {
    let membership = Membership::of([ME, BOB]).changed(&[Change::AddLearner(CAROL)]).unwrap();
    let mut me = elected_leader_of(membership);
    beat(&mut me, 1, &[BOB, CAROL]);
    assert_eq!(beat(&mut me, 2, &[BOB, CAROL]), [BOB, CAROL]);
    me.now = me.now.after(100 * TIMEOUT);

    let promote = Change::Promote(CAROL);
    assert_eq!(refusal_of(&mut me, promote), Some(ChangeRefusal::AwaitsAnswers));
    me.step(Input::Wake);
    beat(&mut me, 3, &[BOB]);
    assert_eq!(refusal_of(&mut me, promote), Some(ChangeRefusal::AwaitsAnswers));
    beat(&mut me, 4, &[BOB, CAROL]);
    assert_eq!(refusal_of(&mut me, promote), None);
}

/// The append that should carry the commit index is cut short or not sent, and the follower acknowledges entries of an
/// earlier append. Without a heartbeat, it would never apply them.
#[test]
fn a_follower_knows_the_commit_index_before_the_group_quiesces() {
    let (to, term) = (CAROL, Term(1));
    let answers =
        [Input::Unreadable { to, term }, Input::Sent { to, term, last: Index(2), bytes: 1 }];
    for (answer, position) in answers.iter().flat_map(|answer| [0, 1, 2].map(|at| (answer, at))) {
        let config = Config { quiesce_after_us: Some(0), ..config() };
        let mut me = elected(config, Membership::of([ME, BOB, CAROL]));
        me.step(Input::Propose { count: 2 });
        me.sync();
        me.use_permissions();
        for follower in [BOB, CAROL] {
            me.hear(follower, stored(1, 1));
        }
        me.use_permissions();
        me.hear(BOB, stored(1, 3));
        assert_eq!(beat(&mut me, 1, &[BOB, CAROL]), []);
        me.hear(BOB, heard_by(1, 2));
        let (round, prev_log, hint) = (Round(2), at(1, 3), at(1, 1));
        me.hear(CAROL, Message::AppendRejected { term, round, prev_log, hint });

        // The driver answers before the acknowledgement, after it, or after the next heartbeat.
        let mut effects = Vec::new();
        for step in 0..3 {
            if step == position {
                effects.extend(me.step(answer.clone()));
            }
            effects.extend(if step == 0 { me.hear(CAROL, stored(1, 3)) } else { me.wait(BEAT) });
        }
        let first = sent(&effects).into_iter().find(|(to, _)| *to == CAROL);
        assert!(
            matches!(first, Some((_, Message::Append { leader_commit: Index(3), .. }))),
            "{answer:?} at {position}: {first:?}"
        );
    }
}
