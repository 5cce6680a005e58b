//! Snapshots that a follower sends on the leader's behalf: the delegate, the receiver, and which
//! reports the leader accepts.

use crate::one_member::{
    BOB, CAROL, ME, Member, TIMEOUT, append, at, candidate, elected, follower, heard_by,
    is_rejection, leader, plain, record, request, sent, started, stored,
};
use driftless_raft::{
    Config, DelegateReport, Effect, HardState, Index, Input, LogTerms, Membership, Message, NodeId,
    Position, Restored, Role, SnapshotOutcome, Term, TermRange,
};

const DAVE: NodeId = NodeId(4);

/// A snapshot from Carol, on behalf of `leader`.
fn snapshot_for(leader: NodeId, term: u64, last: Position) -> Message {
    let membership = Box::new(Membership::of([ME, BOB, CAROL]));
    Message::InstallSnapshot { term: Term(term), leader, last, membership }
}

fn delegate(to: NodeId, term: u64, least: u64) -> Message {
    let resume = (Position::ZERO, 0);
    Message::DelegateSnapshot { term: Term(term), to, least: Index(least), resume }
}

fn ended(term: u64, outcome: SnapshotOutcome) -> Message {
    let report = DelegateReport::Ended(outcome);
    Message::DelegateReport { term: Term(term), to: CAROL, report }
}

fn follower_of_bob(config: Config) -> Member {
    let mut log_terms = LogTerms::of(Membership::of([ME, BOB, CAROL]));
    log_terms.append(TermRange::new(1, 1, 3));
    let hard_state = HardState { current_term: Term(2), ..HardState::default() };
    let mut me = started(config, Restored { hard_state, trail: log_terms, replacement: None });
    me.hear(BOB, append(2, at(1, 3), &[], 0));
    me
}

// The receiver.

#[test]
fn a_delegated_snapshot_is_acknowledged_to_the_leader() {
    let mut me = follower_of_bob(plain());
    me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5)));
    assert_eq!(me.raft.log_terms().base(), at(2, 5));
    assert_eq!(sent(&me.sync()), [(BOB, stored(2, 5))]);
}

/// The leader may be down, so the message must not delay an election.
#[test]
fn a_delegated_snapshot_does_not_postpone_an_election() {
    let mut me = follower_of_bob(Config { snapshots_from_followers: true, ..Config::new(ME) });
    let deadline = me.raft.deadline();
    me.now = me.now.after(TIMEOUT - 1);
    me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5)));
    me.sync();
    assert_eq!(me.raft.deadline(), deadline);
    me.now = me.now.after(1);
    // Carol gets the vote an election timeout after the last message from Bob.
    let effects = [me.hear(CAROL, request(3, at(2, 6))), me.sync()].concat();
    let vote = Message::VoteReply { term: Term(3), vote_granted: true };
    assert_eq!(sent(&effects), [(CAROL, vote)]);
}

#[test]
fn a_delegated_snapshot_does_not_identify_the_leader() {
    let mut me = follower(2, &[TermRange::new(1, 1, 3)]);
    me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5)));
    assert_eq!((me.raft.leader(), me.raft.log_terms().base()), (None, at(2, 5)));
    let mut me = candidate(1, &[TermRange::new(1, 1, 3)]);
    me.hear(CAROL, snapshot_for(BOB, 2, at(1, 5)));
    assert_eq!((me.raft.role(), me.raft.log_terms().base()), (Role::Candidate, at(1, 5)));
}

/// A promise to the leader, on which a lease depends, is not a promise to the sender of the
/// snapshot.
#[test]
fn a_delegated_snapshot_does_not_end_a_lease_promise() {
    let lease = Config { lease_drift_ppm: Some(0), ..Config::new(ME) };
    let mut log_terms = LogTerms::of(Membership::of([ME, BOB, CAROL]));
    log_terms.append(TermRange::new(1, 1, 3));
    let hard_state = HardState { current_term: Term(2), ..HardState::default() };
    // The member may have made a promise to Bob just before it restarted.
    let mut me = started(lease, Restored { hard_state, trail: log_terms, replacement: None });
    me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5)));
    me.sync();
    me.now = me.now.after(TIMEOUT - 1);
    let effects = [me.hear(CAROL, request(3, at(2, 6))), me.sync()].concat();
    assert_eq!((sent(&effects).len(), me.raft.term()), (1, Term(2)));
    let granted = Message::VoteReply { term: Term(3), vote_granted: true };
    assert!(!sent(&effects).contains(&(CAROL, granted)), "{effects:?}");
}

#[test]
fn a_delegated_snapshot_of_an_old_term_is_refused() {
    let mut me = follower(3, &[]);
    let effects = me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5)));
    assert!(is_rejection(&effects) && sent(&effects)[0].0 == CAROL);
    assert_eq!((record(&effects), me.raft.log_terms().base()), (None, Position::ZERO));
}

#[test]
fn a_delegated_snapshot_for_another_leader_is_ignored() {
    let mut me = follower_of_bob(plain());
    assert_eq!(me.hear(CAROL, snapshot_for(ME, 2, at(2, 5))), []);
    let mut me = leader(1, &[]);
    assert_eq!(me.hear(CAROL, snapshot_for(BOB, 2, at(2, 5))), []);
    assert_eq!(me.raft.log_terms().base(), Position::ZERO);
}

// The delegate.

#[test]
fn a_delegate_sends_the_snapshot_and_reports_the_result() {
    let mut me = follower_of_bob(plain());
    let (to, term, snapshot) = (CAROL, Term(2), at(1, 3));
    let resume = (snapshot, 700);
    let request = Message::DelegateSnapshot { term, to, least: Index(2), resume };
    let (leader, least, witness) = (BOB, Index(2), false);
    let wanted = Effect::SendSnapshot { to, term, leader, least, resume: Some(resume), witness };
    assert_eq!(me.hear(BOB, request), [wanted]);
    let effects = me.step(Input::SnapshotProgress { to, term, snapshot, received: 900 });
    let report = DelegateReport::Progress { snapshot, received: 900 };
    assert_eq!(sent(&effects), [(BOB, Message::DelegateReport { term, to, report })]);
    let outcome = SnapshotOutcome::Delivered;
    let over = Input::SnapshotSent { to, term, outcome };
    assert_eq!(sent(&me.step(over.clone())), [(BOB, ended(2, outcome))]);
    assert_eq!(me.step(over), [], "it is over");
}

#[test]
fn a_delegate_stops_when_recalled_or_when_its_leader_changes() {
    let stop = Effect::StopSnapshot { to: CAROL, term: Term(2) };
    let recall = Message::RecallSnapshot { term: Term(2), to: CAROL };
    for (from, message) in [(BOB, recall), (CAROL, request(3, at(2, 9)))] {
        let mut me = follower_of_bob(plain());
        me.hear(BOB, delegate(CAROL, 2, 2));
        assert!(me.hear(from, message).contains(&stop));
        let outcome = SnapshotOutcome::Failed;
        let input = Input::SnapshotSent { to: CAROL, term: Term(2), outcome };
        assert_eq!(sent(&me.step(input)), []);
    }
    let mut me = follower_of_bob(plain());
    me.hear(BOB, delegate(CAROL, 2, 2));
    assert!(me.step(Input::Disconnected { peer: BOB }).contains(&stop));
    // Messages from another member, or about another transfer, are ignored.
    let mut me = follower_of_bob(plain());
    me.hear(BOB, delegate(CAROL, 2, 2));
    assert_eq!(me.hear(CAROL, Message::RecallSnapshot { term: Term(2), to: CAROL }), []);
    assert_eq!(me.hear(BOB, Message::RecallSnapshot { term: Term(2), to: BOB }), []);
    assert_eq!(me.hear(BOB, Message::RecallSnapshot { term: Term(1), to: CAROL }), []);
}

#[test]
fn a_delegate_declines_requests_that_are_not_from_its_leader() {
    let refusal = |term| ended(term, SnapshotOutcome::Failed);
    // The member has no leader, has another leader, is the leader itself, or is in a later term.
    let mut without_leader = follower(2, &[]);
    assert_eq!(sent(&without_leader.hear(BOB, delegate(CAROL, 2, 2))), [(BOB, refusal(2))]);
    let mut of_bob = follower_of_bob(plain());
    let declined = Message::DelegateReport {
        term: Term(2),
        to: BOB,
        report: DelegateReport::Ended(SnapshotOutcome::Failed),
    };
    assert_eq!(sent(&of_bob.hear(CAROL, delegate(BOB, 2, 2))), [(CAROL, declined)]);
    assert_eq!(sent(&of_bob.hear(BOB, delegate(CAROL, 1, 2))), [(BOB, refusal(2))]);
    let mut leading = leader(1, &[]);
    assert_eq!(sent(&leading.hear(BOB, delegate(CAROL, 2, 2))), [(BOB, refusal(2))]);
    // A delegate does not send a snapshot to itself or to the leader.
    for to in [ME, BOB] {
        let effects = of_bob.hear(BOB, delegate(to, 2, 2));
        assert!(matches!(sent(&effects)[..], [(BOB, Message::DelegateReport { .. })]));
    }
}

#[test]
fn a_delegate_sends_one_snapshot_at_a_time() {
    let stops = |effects: &[Effect]| {
        let stop = |it: &&Effect| matches!(it, Effect::StopSnapshot { .. });
        effects.iter().find(stop).cloned()
    };
    let mut me = follower_of_bob(plain());
    me.hear(BOB, delegate(CAROL, 2, 2));
    // The same request again restarts the transfer.
    let again = me.hear(BOB, delegate(CAROL, 2, 2));
    assert_eq!(stops(&again), None);
    let sends = |it: &Effect| matches!(it, Effect::SendSnapshot { to: CAROL, resume: None, .. });
    assert!(again.iter().any(sends));
    // A request for another follower ends the first transfer.
    let other = me.hear(BOB, delegate(DAVE, 2, 2));
    assert_eq!(stops(&other), Some(Effect::StopSnapshot { to: CAROL, term: Term(2) }));
}

// The leader.

#[test]
fn the_leader_delegates_one_snapshot_at_a_time_to_a_follower() {
    let mut membership = Membership::of([ME, BOB, CAROL]);
    membership.learners.insert(DAVE);
    let config = Config { snapshots_from_followers: true, ..plain() };
    let mut me = elected(config, membership);
    me.use_permissions();
    me.hear(BOB, stored(1, 1));
    me.hear(BOB, heard_by(1, 1));
    me.step(Input::Compacted { through: at(1, 1) });
    let mut effects = next_round(&mut me, 2);
    effects.extend(me.hear(DAVE, heard_by(1, 2)));
    let of_carol = sent(&effects).contains(&(BOB, delegate(CAROL, 1, 1)));
    let own = |it: &Effect| matches!(it, Effect::SendSnapshot { to: DAVE, leader: ME, .. });
    assert!(of_carol && effects.iter().any(own), "{effects:?}");
}

/// A leader that has delegated Carol's snapshot to Bob, who has the necessary entries.
fn delegated() -> Member {
    let config = Config { snapshots_from_followers: true, ..plain() };
    let mut me = elected(config, Membership::of([ME, BOB, CAROL]));
    me.use_permissions();
    me.hear(BOB, stored(1, 1));
    me.hear(BOB, heard_by(1, 1));
    me.step(Input::Compacted { through: at(1, 1) });
    let effects = next_round(&mut me, 2);
    assert!(sent(&effects).contains(&(BOB, delegate(CAROL, 1, 1))), "{effects:?}");
    assert!(!sends_itself(&effects));
    me
}

/// Sends a heartbeat, to which both respond.
fn next_round(me: &mut Member, round: u64) -> Vec<Effect> {
    let heartbeat = me.wait(TIMEOUT / 10);
    [heartbeat, me.hear(BOB, heard_by(1, round)), me.hear(CAROL, heard_by(1, round))].concat()
}

fn sends_itself(effects: &[Effect]) -> bool {
    effects.iter().any(|it| matches!(it, Effect::SendSnapshot { to: CAROL, leader: ME, .. }))
}

fn asks_bob(effects: &[Effect]) -> Option<(Position, u64)> {
    sent(effects).into_iter().find_map(|(to, message)| match message {
        Message::DelegateSnapshot { resume, .. } if to == BOB => Some(resume),
        _ => None,
    })
}

fn sender(me: &Member) -> Option<NodeId> {
    me.raft.followers().find(|&(id, _)| id == CAROL).unwrap().1.snapshot_sender()
}

#[test]
fn the_leader_replaces_a_delegate_that_delivered_no_data() {
    let mut me = delegated();
    assert_eq!(sender(&me), Some(BOB));
    me.hear(BOB, ended(1, SnapshotOutcome::Failed));
    let effects = next_round(&mut me, 3);
    assert!(sends_itself(&effects) && asks_bob(&effects).is_none());
    assert_eq!(sender(&me), Some(ME));
}

fn fail_own_transfer(me: &mut Member) {
    me.step(Input::SnapshotSent { to: CAROL, term: Term(1), outcome: SnapshotOutcome::Failed });
}

/// The disks of the leader and of some followers may have no space for a snapshot.
#[test]
fn a_leader_that_delivers_no_data_asks_the_others_in_turn() {
    let config = Config { snapshots_from_followers: true, ..plain() };
    let mut membership = Membership::of([ME, BOB, CAROL]);
    membership.learners.insert(DAVE);
    let mut me = elected(config, membership);
    me.use_permissions();
    for follower in [BOB, DAVE] {
        me.hear(follower, stored(1, 1));
        me.hear(follower, heard_by(1, 1));
    }
    me.step(Input::Compacted { through: at(1, 1) });

    let mut senders = Vec::new();
    for round in 2..8 {
        next_round(&mut me, round);
        me.hear(DAVE, heard_by(1, round));
        let chosen = sender(&me).unwrap();
        senders.push(chosen);
        if chosen == ME {
            fail_own_transfer(&mut me);
        } else {
            me.hear(chosen, ended(1, SnapshotOutcome::Failed));
        }
    }
    assert_eq!(senders, [DAVE, ME, BOB, ME, DAVE, ME]);
}

#[test]
fn a_leader_that_has_delivered_data_keeps_the_transfer() {
    let mut me = delegated();
    me.hear(BOB, ended(1, SnapshotOutcome::Failed));
    next_round(&mut me, 3);
    me.step(Input::SnapshotProgress { to: CAROL, term: Term(1), snapshot: at(1, 1), received: 7 });
    for round in 4..7 {
        fail_own_transfer(&mut me);
        let effects = next_round(&mut me, round);
        assert!(sends_itself(&effects) && asks_bob(&effects).is_none());
    }
}

#[test]
fn a_delegate_that_made_progress_resumes_the_transfer() {
    let mut me = delegated();
    let report = DelegateReport::Progress { snapshot: at(1, 1), received: 700 };
    me.hear(BOB, Message::DelegateReport { term: Term(1), to: CAROL, report });
    me.hear(BOB, ended(1, SnapshotOutcome::Failed));
    let effects = next_round(&mut me, 3);
    assert_eq!(asks_bob(&effects), Some((at(1, 1), 700)));
    assert!(!sends_itself(&effects));
}

/// The snapshots of two members may differ in their bytes.
#[test]
fn the_leader_does_not_resume_the_snapshot_of_a_delegate() {
    let mut me = delegated();
    let report = DelegateReport::Progress { snapshot: at(1, 1), received: 700 };
    me.hear(BOB, Message::DelegateReport { term: Term(1), to: CAROL, report });
    me.step(Input::Disconnected { peer: BOB });
    let effects = next_round(&mut me, 3);
    let begun = effects.iter().find_map(|effect| match effect {
        Effect::SendSnapshot { resume, .. } => Some(*resume),
        _ => None,
    });
    assert_eq!(begun, Some(None), "{effects:?}");
}

#[test]
fn a_delegate_that_does_not_respond_is_recalled() {
    let mut me = delegated();
    // Only Carol responds to the heartbeats.
    let mut effects = Vec::new();
    for round in 3..=14 {
        effects.extend(me.wait(TIMEOUT / 10));
        effects.extend(me.hear(CAROL, heard_by(1, round)));
    }
    let recall = Message::RecallSnapshot { term: Term(1), to: CAROL };
    assert_eq!(sent(&effects).iter().filter(|(_, message)| *message == recall).count(), 1);
    assert!(sends_itself(&effects));
    // This report is about the aborted transfer.
    me.hear(BOB, ended(1, SnapshotOutcome::Failed));
    assert_eq!(sender(&me), Some(ME));
    assert!(!sends_itself(&next_round(&mut me, 15)), "the leader's own transfer continues");
}

#[test]
fn a_delivery_without_effect_is_not_delegated_again() {
    let mut me = delegated();
    me.hear(BOB, ended(1, SnapshotOutcome::Delivered));
    // Carol has not installed the snapshot.
    let rejected = |round| Message::AppendRejected {
        term: Term(1),
        round: driftless_raft::Round(round),
        prev_log: at(1, 1),
        hint: Position::ZERO,
    };
    me.wait(TIMEOUT / 10);
    let effects = me.hear(CAROL, rejected(3));
    assert!(sends_itself(&effects) && asks_bob(&effects).is_none(), "{effects:?}");
}
