//! Which responses count towards a quorum and for how long, and when a member with a new disk may
//! vote.

use super::flow::elected_leader;
use crate::one_member::{
    BOB, CAROL, ME, Member, TIMEOUT, append, at, candidate, elected, granted, heard_by, request,
    sent, started, stored,
};
use driftless_raft::{
    Change, Config, Effect, Index, Input, Membership, Message, NodeId, Restored, Role, Term, Time,
    TransferOutcome, TransferRefusal,
};

/// A leader with check-quorum. Both followers have responded to the first round.
fn active_leader() -> Member {
    let mut me = elected_leader(|config| config.check_quorum = true);
    me.hear(BOB, heard_by(1, 1));
    me.hear(CAROL, heard_by(1, 1));
    me
}

#[test]
fn a_leader_without_a_quorum_for_an_election_timeout_steps_down() {
    let mut me = active_leader();
    me.wait(TIMEOUT - 1);
    assert_eq!(me.raft.role(), Role::Leader);
    let mut me = active_leader();
    me.wait(TIMEOUT);
    assert_eq!(me.raft.role(), Role::Follower);
}

fn transfer_refused(me: &mut Member) -> Option<TransferRefusal> {
    let deadline = me.now.after(TIMEOUT);
    let effects = me.step(Input::TransferLeadership { to: BOB, deadline });
    effects.iter().find_map(|effect| match effect {
        Effect::RefuseTransfer { reason } => Some(*reason),
        _ => None,
    })
}

#[test]
fn leadership_is_not_transferred_to_an_unreachable_follower() {
    let unreachable = Some(TransferRefusal::Unreachable(BOB));
    // Bob has not responded in this term.
    assert_eq!(transfer_refused(&mut elected_leader(|_| {})), unreachable);
    let after = |micros| {
        let mut me = elected_leader(|_| {});
        me.hear(BOB, heard_by(1, 1));
        me.now = me.now.after(micros);
        transfer_refused(&mut me)
    };
    assert_eq!(after(0), None);
    assert_eq!(after(TIMEOUT - 1), None);
    assert_eq!(after(TIMEOUT), unreachable);
}

#[test]
fn leadership_is_not_transferred_to_a_follower_that_lacks_many_committed_entries() {
    let after = |count| {
        let mut me = elected_leader(|_| {});
        me.hear(BOB, heard_by(1, 1));
        me.step(Input::Propose { count });
        me.sync();
        me.hear(CAROL, stored(1, 1 + count));
        assert_eq!(me.raft.commit_index(), Index(1 + count));
        transfer_refused(&mut me)
    };
    assert_eq!(after(1000), None);
    assert_eq!(after(1001), Some(TransferRefusal::Behind(BOB)));
}

#[test]
fn a_transfer_ends_after_an_election_timeout_at_the_latest() {
    let mut me = elected_leader(|_| {});
    me.hear(BOB, heard_by(1, 1));
    me.step(Input::Propose { count: 1 });
    let deadline = me.now.after(10 * TIMEOUT);
    me.step(Input::TransferLeadership { to: BOB, deadline });
    let outcome = TransferOutcome::TimedOut;
    assert!(me.wait(TIMEOUT).contains(&Effect::TransferEnded { to: BOB, outcome }));
}

#[test]
fn timeout_now_is_repeated_once_per_heartbeat() {
    let mut me = elected_leader(|_| {});
    me.hear(BOB, heard_by(1, 1));
    let is_sent = |effects: &[Effect]| {
        let term = Term(1);
        sent(effects).contains(&(BOB, Message::TimeoutNow { term }))
    };
    let deadline = me.now.after(TIMEOUT);
    assert!(is_sent(&me.step(Input::TransferLeadership { to: BOB, deadline })));
    assert!(!is_sent(&me.wait(1)));
    assert!(is_sent(&me.wait(99_999)));
    assert!(!is_sent(&me.wait(1)));
}

#[test]
fn only_an_electable_follower_of_the_term_accepts_timeout_now() {
    let takes_over = |mut me: Member, term| {
        let before = me.raft.term();
        me.hear(BOB, Message::TimeoutNow { term: Term(term) });
        (me.raft.role(), me.raft.term()) == (Role::Candidate, before.next())
    };
    let follower = || crate::one_member::follower(3, &[]);
    assert!(takes_over(follower(), 3));
    assert!(!takes_over(follower(), 2));
    // The member is already a candidate of this term.
    assert!(!takes_over(candidate(2, &[]), 3));
    let mut learner = Membership::of([BOB, CAROL]);
    learner.learners.insert(ME);
    let mut me = started(Config::new(ME), Restored::of(learner));
    me.hear(BOB, append(3, at(0, 0), &[], 0));
    assert!(!takes_over(me, 3));
    // The disk does not respond.
    let mut me = follower();
    me.step(Input::DiskStalled);
    assert!(!takes_over(me, 3));
    let mut me = follower();
    me.step(Input::DiskStalled);
    me.step(Input::DiskRecovered);
    assert!(takes_over(me, 3));
}

#[test]
fn an_election_alone_grants_no_lease() {
    // Clocks may be off by up to 10 %.
    let mut me = elected_leader(|config| config.lease_drift_ppm = Some(100_000));
    assert!(!me.raft.has_lease(me.now));
    me.hear(BOB, heard_by(1, 1));
    assert!(me.raft.has_lease(me.now));
}

#[test]
fn only_pre_votes_for_the_requested_term_count() {
    let reply = |term, granted| Message::PreVoteReply { term: Term(term), granted };
    let asking = || {
        let mut me = started(Config::new(ME), Restored::of(Membership::of([ME, BOB, CAROL])));
        me.wait(2 * TIMEOUT);
        assert_eq!(me.raft.role(), Role::PreCandidate);
        me
    };
    let role_after = |mut me: Member, message| {
        me.hear(BOB, message);
        (me.raft.role(), me.raft.term())
    };
    assert_eq!(role_after(asking(), reply(1, true)), (Role::Candidate, Term(1)));
    assert_eq!(role_after(asking(), reply(2, true)), (Role::PreCandidate, Term(0)));
    assert_eq!(role_after(asking(), reply(0, false)), (Role::PreCandidate, Term(0)));
    assert_eq!(role_after(asking(), reply(1, false)), (Role::Follower, Term(1)));
    let follower = crate::one_member::follower(0, &[]);
    assert_eq!(role_after(follower, reply(1, true)), (Role::Follower, Term(0)));
}

const DAVE: NodeId = NodeId(4);

/// A leader whose first entry is committed, with Dave as a learner.
fn with_learner() -> Member {
    let mut membership = Membership::of([ME, BOB, CAROL]);
    membership.learners.insert(DAVE);
    let config = Config { pre_vote: false, check_quorum: false, ..Config::new(ME) };
    let mut me = elected(config, membership);
    me.use_permissions();
    me.hear(BOB, stored(1, 1));
    me.hear(BOB, heard_by(1, 1));
    assert_eq!(me.raft.commit_index(), Index(1));
    me
}

fn is_promoted(mut me: Member) -> bool {
    let changes = vec![Change::Promote(DAVE)];
    let effects = me.step(Input::ChangeMembership { changes, forced: false });
    effects.iter().any(|it| matches!(it, Effect::AcceptChange { .. }))
}

#[test]
fn a_learner_is_promoted_only_if_it_is_up_and_caught_up() {
    let mut me = with_learner();
    me.hear(DAVE, heard_by(1, 1));
    me.hear(DAVE, stored(1, 1));
    assert!(is_promoted(me));
    // It is not known whether Dave is up.
    let mut me = with_learner();
    me.hear(DAVE, stored(1, 1));
    assert!(!is_promoted(me));
    // Dave is up, but it is not known which entries he has.
    let mut me = with_learner();
    me.hear(DAVE, heard_by(1, 1));
    assert!(!is_promoted(me));
    // The connection was lost, and messages in flight may be lost as well.
    let mut me = with_learner();
    me.hear(DAVE, heard_by(1, 1));
    me.hear(DAVE, stored(1, 1));
    me.step(Input::Disconnected { peer: DAVE });
    assert!(!is_promoted(me));
    // Another entry was committed, which Dave was not sent.
    let mut me = with_learner();
    me.hear(DAVE, heard_by(1, 1));
    me.hear(DAVE, stored(1, 1));
    me.step(Input::Propose { count: 1 });
    me.sync();
    me.hear(BOB, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(2));
    assert!(!is_promoted(me));
}

#[test]
fn a_learner_is_not_promoted_for_entries_that_it_has_not_stored() {
    let mut me = with_learner();
    let sent_through = |last| Input::Sent { to: DAVE, term: Term(1), last: Index(last), bytes: 1 };
    me.step(sent_through(1));
    me.hear(DAVE, stored(1, 1));
    me.step(Input::Propose { count: 1 });
    me.sync();
    me.use_permissions();
    me.step(sent_through(2));
    me.hear(BOB, stored(1, 2));
    me.hear(DAVE, heard_by(1, 1));
    let (_, dave) = me.raft.followers().find(|(id, _)| *id == DAVE).unwrap();
    assert_eq!((me.raft.commit_index(), dave.next_index()), (Index(2), Index(3)));
    assert!(!is_promoted(me));
}

/// The member to which a leader with a stalled disk transfers its leadership. Bob has stored two of
/// three entries, and Carol one. `responded` says how many microseconds ago each of them responded,
/// if at all.
fn transfer_target(carol_is_witness: bool, responded: [Option<u64>; 2]) -> Option<NodeId> {
    let mut membership = Membership::of([ME, BOB, CAROL]);
    membership.witnesses.extend(carol_is_witness.then_some(CAROL));
    let config = Config { pre_vote: false, check_quorum: false, ..Config::new(ME) };
    let mut me = elected(config, membership);
    me.step(Input::Propose { count: 2 });
    me.sync();
    let now = me.now.after(2 * TIMEOUT);
    for (id, last, ago) in [(BOB, 2, responded[0]), (CAROL, 1, responded[1])] {
        me.hear(id, stored(1, last));
        me.now = now;
        if let Some(ago) = ago {
            me.now = Time(now.0 - ago);
            me.step(Input::Wake);
            for round in 1..20 {
                me.hear(id, heard_by(1, round));
            }
        }
    }
    me.now = now;
    me.step(Input::DiskStalled);
    me.raft.transferring_to()
}

#[test]
fn a_stalled_leader_transfers_to_an_electable_follower_that_is_up() {
    assert_eq!(transfer_target(false, [Some(0), Some(0)]), Some(BOB));
    // Bob has the longer log, but it is not known whether he is up.
    assert_eq!(transfer_target(false, [None, Some(0)]), Some(CAROL));
    assert_eq!(transfer_target(false, [Some(TIMEOUT), Some(0)]), Some(CAROL));
    // A witness never leads.
    assert_eq!(transfer_target(true, [None, Some(0)]), None);
}

/// Whether a member votes for Bob, and whether it can campaign. Its disk has incarnation 5 and
/// replaces a lost one. The arguments are its role and the incarnation in the membership.
fn votes_and_campaigns(is_voter: bool, readmitted: Option<u64>) -> [bool; 2] {
    let mut membership = Membership::of([ME, BOB, CAROL]);
    if !is_voter {
        membership.voters.remove(&ME);
        membership.learners.insert(ME);
    }
    membership.readmitted.extend(readmitted.map(|incarnation| (ME, incarnation)));
    let start = || {
        let config = Config { pre_vote: false, check_quorum: false, ..Config::new(ME) };
        let restored = Restored { replacement: Some(5), ..Restored::of(membership.clone()) };
        started(config, restored)
    };
    let mut voter = start();
    voter.hear(BOB, request(1, at(0, 0)));
    let votes = sent(&voter.sync()) == [(BOB, granted(1))];
    let mut candidate = start();
    candidate.step(Input::Campaign);
    [votes, candidate.raft.role() == Role::Candidate]
}

#[test]
fn a_member_with_a_new_disk_votes_only_after_readmission() {
    assert_eq!(votes_and_campaigns(true, Some(5)), [true; 2]);
    // The cluster has not re-admitted the member, or only with another disk.
    assert_eq!(votes_and_campaigns(true, None), [false; 2]);
    assert_eq!(votes_and_campaigns(true, Some(4)), [false; 2]);
    // The member is re-admitted as a learner.
    assert_eq!(votes_and_campaigns(false, Some(5)), [false; 2]);
}

#[test]
fn each_round_is_answered_once() {
    let mut me = crate::one_member::follower(1, &[]);
    let answers = |effects: &[Effect]| sent(effects).into_iter().map(|(_, it)| it).collect();
    let first: Vec<Message> = answers(&me.hear(BOB, append(1, at(0, 0), &[], 0)));
    assert_eq!(first, [heard_by(1, 1), crate::one_member::stored(1, 0)]);
    let again: Vec<Message> = answers(&me.hear(BOB, append(1, at(0, 0), &[], 0)));
    assert_eq!(again, []);
}
