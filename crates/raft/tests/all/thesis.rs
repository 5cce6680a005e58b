//! One test for each numbered rule taken from the thesis (*Consensus: Bridging Theory and
//! Practice*), named after it. Each test fails if the line that implements its rule is altered.
//! `docs/learners/paper.tsv` lists the rules with their tests.
//!
//! Each test passes inputs to a single member and checks its effects (`one_member`).

use crate::one_member::{
    BOB, CAROL, ME, Member, TIMEOUT, append, at, follower, granted, leader, permitted, plain,
    record, request, sent, snapshot, started, stored,
};
use driftless_raft::{
    Change, ChangeRefusal, Config, Effect, Index, Input, Membership, Message, NodeId, ReadId,
    Refusal, Restored, Role, Round, Term, TermRange, TransferOutcome,
};

const DAVE: NodeId = NodeId(4);

/// The leader of term 1. All members have stored its first entry, and know that it is committed.
fn elected_leader() -> Member {
    let mut me = leader(0, &[]);
    for follower in [BOB, CAROL] {
        me.hear(follower, stored(1, 1));
        me.hear(follower, heard(1));
    }
    assert_eq!(me.raft.commit_index(), Index(1));
    me
}

/// An elected leader with these settings.
fn elected_leader_with(set: impl FnOnce(&mut Config)) -> Member {
    let mut config = Config { pre_vote: false, check_quorum: false, ..Config::new(ME) };
    set(&mut config);
    let mut me = started(config, Restored::of(Membership::of([ME, BOB, CAROL])));
    // With leases, a restarted member does not vote for an election timeout.
    me.now = me.now.after(3 * TIMEOUT);
    me.step(Input::Campaign);
    me.hear(BOB, Message::PreVoteReply { term: Term(1), granted: true });
    me.sync();
    me.hear(BOB, granted(1));
    me.sync();
    me.use_permissions();
    for follower in [BOB, CAROL] {
        me.hear(follower, stored(1, 1));
        me.hear(follower, heard(1));
    }
    me
}

fn heard(round: u64) -> Message {
    Message::AppendHeard { term: Term(1), round: Round(round) }
}

fn transfer_to_bob(me: &mut Member) -> Vec<Effect> {
    let deadline = me.now.after(TIMEOUT);
    me.step(Input::TransferLeadership { to: BOB, deadline })
}

fn change(me: &mut Member, changes: &[Change]) -> Vec<Effect> {
    me.step(Input::ChangeMembership { changes: changes.to_vec(), forced: true })
}

fn refusal(effects: &[Effect]) -> Option<ChangeRefusal> {
    effects.iter().find_map(|effect| match effect {
        Effect::RefuseChange { reason } => Some(*reason),
        _ => None,
    })
}

fn read(me: &mut Member) -> Vec<Effect> {
    let deadline = me.now.after(10 * TIMEOUT);
    me.step(Input::Read { id: ReadId(7), deadline })
}

fn is_served(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::ReadReady { .. }))
}

fn asks_to_campaign(effects: &[Effect]) -> bool {
    sent(effects).iter().any(|(_, message)| matches!(message, Message::TimeoutNow { .. }))
}

// Leadership transfer

#[test]
fn lt_1_a_leader_refuses_commands_during_a_transfer() {
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    transfer_to_bob(&mut me);
    let effects = me.step(Input::Propose { count: 1 });
    let reason = Refusal::Transferring { to: BOB };
    assert!(effects.contains(&Effect::Refuse { reason }), "{effects:?}");
}

#[test]
fn lt_2_timeout_now_is_sent_once_the_target_has_the_whole_log() {
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    me.sync();
    me.use_permissions();
    assert!(!asks_to_campaign(&transfer_to_bob(&mut me)));
    assert!(asks_to_campaign(&me.hear(BOB, stored(1, 2))));
}

#[test]
fn lt_3_timeout_now_starts_an_election_at_once() {
    let mut me = follower(1, &[]);
    me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 1)], 0));
    me.hear(BOB, Message::TimeoutNow { term: Term(1) });
    assert_eq!((me.raft.role(), me.raft.term()), (Role::Candidate, Term(2)));
}

#[test]
fn lt_4_a_transfer_is_aborted_at_its_deadline() {
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    transfer_to_bob(&mut me);
    let effects = me.wait(TIMEOUT);
    let outcome = TransferOutcome::TimedOut;
    assert!(effects.contains(&Effect::TransferEnded { to: BOB, outcome }), "{effects:?}");
    let effects = me.step(Input::Propose { count: 1 });
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Accept { .. })));
}

// Membership

#[test]
fn mc_1_a_membership_is_in_effect_as_soon_as_it_is_appended() {
    let mut me = elected_leader();
    change(&mut me, &[Change::AddVoter(DAVE)]);
    assert_eq!(*me.raft.membership(), Membership::of([ME, BOB, CAROL, DAVE]));
}

#[test]
fn mc_2_one_change_at_a_time() {
    let mut me = elected_leader();
    assert_eq!(refusal(&change(&mut me, &[Change::AddVoter(DAVE)])), None);
    let open = ChangeRefusal::ChangeOpen { at: Index(2) };
    assert_eq!(refusal(&change(&mut me, &[Change::Remove(BOB)])), Some(open));
}

#[test]
fn mc_3_no_change_before_an_entry_of_the_term_is_committed() {
    let mut me = leader(0, &[]);
    let effects = change(&mut me, &[Change::Remove(BOB)]);
    assert_eq!(refusal(&effects), Some(ChangeRefusal::TermNotCommitted));
}

#[test]
fn mc_4_a_removed_leader_steps_down_once_the_change_is_committed() {
    let mut me = elected_leader();
    change(&mut me, &[Change::Remove(ME)]);
    me.sync();
    me.use_permissions();
    me.hear(BOB, stored(1, 2));
    assert_eq!(me.raft.role(), Role::Leader, "the leader's own copy does not count");
    me.hear(CAROL, stored(1, 2));
    assert_eq!(me.raft.role(), Role::Follower);
}

#[test]
fn mc_5_a_member_with_a_current_leader_ignores_vote_requests() {
    let config = Config::new(ME);
    let mut me = started(config, Restored::of(Membership::of([ME, BOB, CAROL])));
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    me.sync();
    me.hear(CAROL, request(2, at(1, 9)));
    assert_eq!(me.raft.term(), Term(1), "the term is ignored, too");
    me.now = me.now.after(TIMEOUT);
    me.hear(CAROL, request(2, at(1, 9)));
    assert_eq!(me.raft.term(), Term(2), "the election timeout has passed");
}

#[test]
fn mc_6_a_joint_membership_needs_both_majorities() {
    let mut me = elected_leader();
    change(&mut me, &[Change::Remove(BOB), Change::AddVoter(DAVE)]);
    assert!(me.raft.membership().is_joint());
    me.sync();
    me.use_permissions();
    me.hear(DAVE, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(1), "only one of the old voters has stored it");
    me.hear(BOB, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(2));
}

#[test]
fn mc_7_a_joint_membership_is_left_once_it_is_committed() {
    let mut me = elected_leader();
    change(&mut me, &[Change::Remove(BOB), Change::AddVoter(DAVE)]);
    me.sync();
    me.use_permissions();
    me.hear(CAROL, stored(1, 2));
    me.hear(DAVE, stored(1, 2));
    assert_eq!(*me.raft.membership(), Membership::of([ME, CAROL, DAVE]));
    assert_eq!(me.raft.last(), at(1, 3));
}

#[test]
fn mc_8_a_membership_is_reverted_with_its_entry() {
    let mut me = elected_leader();
    change(&mut me, &[Change::AddVoter(DAVE)]);
    me.sync();
    me.hear(BOB, append(2, at(1, 1), &[TermRange::new(2, 2, 2)], 1));
    assert_eq!(*me.raft.membership(), Membership::of([ME, BOB, CAROL]));
}

#[test]
fn mc_9_a_learner_gets_no_entry_of_a_term_before_one_is_committed() {
    let membership = Membership::of([ME, BOB, CAROL]).changed(&[Change::AddLearner(DAVE)]).unwrap();
    let mut me = started(plain(), Restored::of(membership));
    me.step(Input::Campaign);
    me.sync();
    let to_voters = [BOB, CAROL].map(|to| (to, at(0, 0), Index(1)));
    assert_eq!(permitted(&me.hear(BOB, granted(1))), to_voters);
    me.step(Input::Propose { count: 1 });
    me.sync();
    let permitted = permitted(&me.hear(BOB, stored(1, 1)));
    assert!(permitted.contains(&(DAVE, at(0, 0), Index(2))), "entry 2 need not be committed");
}

#[test]
fn a_learner_gets_committed_entries_from_a_leader_that_has_committed_none() {
    let membership = Membership::of([ME, BOB, CAROL]).changed(&[Change::AddLearner(DAVE)]).unwrap();
    let mut me = started(plain(), Restored::of(membership));
    me.hear(BOB, append(1, at(0, 0), &[TermRange::new(1, 1, 3)], 2));
    me.step(Input::Campaign);
    me.sync();
    me.hear(BOB, granted(2));
    let (term, round, prev_log, hint) = (Term(2), Round(1), at(1, 3), at(0, 0));
    let effects = me.hear(DAVE, Message::AppendRejected { term, round, prev_log, hint });
    assert_eq!(permitted(&effects), [(DAVE, at(0, 0), Index(2))]);
}

// Snapshots

#[test]
#[should_panic(expected = "not applied")]
fn sn_1_a_snapshot_covers_only_applied_entries() {
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    me.step(Input::Compacted { through: at(1, 2) });
}

#[test]
fn sn_2_a_follower_that_needs_compacted_entries_is_sent_a_snapshot() {
    let mut me = leader(0, &[]);
    me.hear(BOB, stored(1, 1));
    me.step(Input::Compacted { through: at(1, 1) });
    // The follower must have responded.
    me.wait(TIMEOUT / 10);
    let effects = me.hear(CAROL, heard(2));
    let is_sent = |effect: &Effect| matches!(effect, Effect::SendSnapshot { to: CAROL, .. });
    assert!(effects.iter().any(is_sent), "{effects:?}");
}

#[test]
fn sn_3_a_snapshot_of_committed_entries_changes_nothing() {
    let mut me = follower(1, &[TermRange::new(1, 1, 3)]);
    me.hear(BOB, append(1, at(1, 3), &[], 3));
    let effects = me.hear(BOB, snapshot(1, at(1, 2)));
    assert_eq!((record(&effects), me.raft.last()), (None, at(1, 3)));
}

// Reads

#[test]
fn ri_1_no_read_before_an_entry_of_the_term_is_committed() {
    let mut me = leader(0, &[]);
    read(&mut me);
    let effects = [BOB, CAROL].map(|id| me.hear(id, heard(2))).concat();
    assert!(!is_served(&effects));
    // The round begins when the entry is committed, and confirms the read.
    me.hear(BOB, stored(1, 1));
    assert!(is_served(&me.hear(BOB, heard(2))));
}

#[test]
fn ri_2_a_quorum_must_acknowledge_the_leader_after_the_read_arrived() {
    let mut me = elected_leader();
    assert!(!is_served(&read(&mut me)));
    assert!(!is_served(&me.hear(BOB, heard(1))), "a round from before the read");
    assert!(is_served(&me.hear(BOB, heard(2))));
}

#[test]
fn ri_3_a_lease_ends_early_by_the_clock_drift() {
    let me = elected_leader_with(|config| config.lease_drift_ppm = Some(100_000));
    assert!(me.raft.has_lease(me.now));
    assert!(me.raft.has_lease(me.now.after(TIMEOUT / 10 * 9 - 1)));
    assert!(!me.raft.has_lease(me.now.after(TIMEOUT / 10 * 9)));
}

#[test]
fn ri_4_a_promise_ends_late_by_the_clock_drift() {
    let config = Config { lease_drift_ppm: Some(100_000), ..Config::new(ME) };
    let mut me = started(config, Restored::of(Membership::of([ME, BOB, CAROL])));
    me.now = me.now.after(3 * TIMEOUT);
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    me.sync();
    me.now = me.now.after(TIMEOUT / 10 * 11 - 1);
    me.hear(CAROL, request(2, at(1, 9)));
    assert_eq!(me.raft.term(), Term(1));
    me.now = me.now.after(1);
    me.hear(CAROL, request(2, at(1, 9)));
    assert_eq!(me.raft.term(), Term(2));
}

#[test]
fn ri_5_a_voter_with_a_short_promise_does_not_count_towards_a_lease() {
    let mut me = elected_leader_with(|config| config.lease_drift_ppm = Some(100_000));
    let promises = |peer, promise_us| Input::Promises { peer, promise_us };
    me.step(promises(BOB, 0));
    assert!(me.raft.has_lease(me.now), "Carol's response is enough");
    me.step(promises(CAROL, TIMEOUT - 1));
    assert!(!me.raft.has_lease(me.now), "Carol's promise is too short");
    me.step(promises(CAROL, TIMEOUT));
    assert!(!me.raft.has_lease(me.now), "Carol has not responded since");
    me.wait(TIMEOUT / 10);
    me.hear(CAROL, heard(2));
    assert!(me.raft.has_lease(me.now));
}

// Elections

#[test]
fn pv_1_a_member_without_enough_pre_votes_keeps_its_term() {
    let mut me = started(Config::new(ME), Restored::of(Membership::of([ME, BOB, CAROL])));
    let effects = me.step(Input::Campaign);
    assert_eq!((me.raft.role(), me.raft.term()), (Role::PreCandidate, Term(0)));
    assert_eq!((record(&effects), sent(&effects).len()), (None, 2));
    me.hear(BOB, Message::PreVoteReply { term: Term(0), granted: false });
    assert_eq!(me.raft.term(), Term(0));
    me.hear(BOB, Message::PreVoteReply { term: Term(1), granted: true });
    assert_eq!((me.raft.role(), me.raft.term()), (Role::Candidate, Term(1)));
}

#[test]
fn pv_2_a_candidate_with_an_outdated_log_gets_no_pre_vote() {
    let mut me = follower(1, &[TermRange::new(1, 1, 2)]);
    let reply = |granted, term| vec![(CAROL, Message::PreVoteReply { term: Term(term), granted })];
    let mut ask = |last_log| sent(&me.hear(CAROL, Message::PreVote { term: Term(2), last_log }));
    assert_eq!(ask(at(1, 1)), reply(false, 1));
    assert_eq!(ask(at(1, 2)), reply(true, 2));
}

#[test]
fn cq_1_a_leader_without_a_quorum_steps_down() {
    let mut me = elected_leader_with(|config| config.check_quorum = true);
    me.wait(TIMEOUT / 2);
    assert_eq!(me.raft.role(), Role::Leader);
    me.wait(TIMEOUT / 2);
    assert_eq!(me.raft.role(), Role::Follower);
}

#[test]
fn cq_2_a_follower_that_acknowledges_new_entries_counts_as_heard_from() {
    let mut me = elected_leader_with(|config| config.check_quorum = true);
    me.step(Input::Propose { count: 4 });
    me.use_permissions();
    for last in 2..=5 {
        me.wait(TIMEOUT / 2);
        me.hear(BOB, stored(1, last));
    }
    me.wait(TIMEOUT / 2);
    // This heartbeat was sent two election timeouts ago.
    me.hear(BOB, Message::AppendHeard { term: Term(1), round: Round(2) });
    me.wait(TIMEOUT / 2);
    assert_eq!(me.raft.role(), Role::Leader);
    me.hear(BOB, stored(1, 5));
    me.wait(TIMEOUT / 2);
    assert_eq!(me.raft.role(), Role::Follower, "a repeated acknowledgement does not count");
}

// Elections before the timeout has passed

/// A member that restarts at time 0, with an entry of term 1.
fn restarted(set: impl FnOnce(&mut Config)) -> Member {
    let mut config = Config::new(ME);
    set(&mut config);
    let mut disk = Restored::of(Membership::of([ME, BOB, CAROL]));
    disk.trail.append(TermRange::new(1, 1, 1));
    disk.hard_state.current_term = Term(1);
    started(config, disk)
}

/// The time until the member starts an election.
fn time_to_election(me: &Member) -> u64 {
    me.raft.deadline().unwrap().since(me.now)
}

#[test]
fn ee_1_a_restarted_member_starts_a_pre_vote_at_once() {
    assert!(time_to_election(&restarted(|_| {})) < TIMEOUT / 10);
    // Otherwise it could depose a leader from which it has not heard yet.
    assert_eq!(time_to_election(&restarted(|config| config.pre_vote = false)), TIMEOUT);
    assert_eq!(time_to_election(&restarted(|config| config.check_quorum = false)), TIMEOUT);
    // The member may have made a lease promise.
    let promised = restarted(|config| config.lease_drift_ppm = Some(0));
    assert_eq!(time_to_election(&promised), TIMEOUT);
}

#[test]
fn ee_2_a_failed_pre_vote_is_repeated_at_growing_intervals() {
    let mut me = restarted(|_| {});
    let mut pauses = Vec::new();
    for _ in 0..6 {
        me.wait(time_to_election(&me));
        assert_eq!(me.raft.role(), Role::PreCandidate);
        pauses.push(time_to_election(&me));
        me.hear(BOB, Message::PreVoteReply { term: Term(1), granted: false });
    }
    assert!(pauses[0] < TIMEOUT / 10, "{pauses:?}");
    assert!(pauses[..5].is_sorted_by(|one, next| one < next), "{pauses:?}");
    assert!(pauses[4..].iter().all(|pause| *pause >= TIMEOUT), "{pauses:?}");
}

#[test]
fn ee_3_a_candidate_that_cannot_win_retries_before_the_timeout() {
    let mut me = restarted(|_| {});
    me.step(Input::Campaign);
    me.hear(BOB, Message::PreVoteReply { term: Term(2), granted: true });
    me.sync();
    assert_eq!((me.raft.role(), time_to_election(&me)), (Role::Candidate, TIMEOUT + 7));
    let refusal = Message::VoteReply { term: Term(2), vote_granted: false };
    me.hear(BOB, refusal.clone());
    assert_eq!(time_to_election(&me), TIMEOUT + 7, "Carol's vote is enough");
    me.hear(CAROL, refusal.clone());
    assert!(time_to_election(&me) < TIMEOUT / 10);

    // A lost connection counts as a refusal, until the member is heard from again.
    for has_returned in [false, true] {
        let mut me = restarted(|_| {});
        me.step(Input::Disconnected { peer: CAROL });
        me.step(Input::Campaign);
        me.hear(BOB, Message::PreVoteReply { term: Term(2), granted: true });
        me.sync();
        if has_returned {
            me.hear(CAROL, Message::PreVoteReply { term: Term(2), granted: true });
        }
        me.hear(BOB, refusal.clone());
        assert_eq!(time_to_election(&me) >= TIMEOUT, has_returned);
    }
}

#[test]
fn ee_4_a_leader_that_loses_its_quorum_starts_a_pre_vote_at_once() {
    let mut me = elected_leader_with(|config| {
        (config.pre_vote, config.check_quorum) = (true, true);
    });
    me.wait(TIMEOUT);
    assert_eq!(me.raft.role(), Role::Follower);
    me.wait(TIMEOUT / 10);
    assert_eq!(me.raft.role(), Role::PreCandidate);
    // Without a pre-vote, it could depose its successor.
    let mut me = elected_leader_with(|config| {
        (config.pre_vote, config.check_quorum) = (false, true);
    });
    me.wait(TIMEOUT);
    assert!(time_to_election(&me) >= TIMEOUT);
    // With a higher rank, it lets others go first.
    let mut me = elected_leader_with(|config| {
        (config.pre_vote, config.check_quorum, config.election_rank) = (true, true, 1);
    });
    me.wait(TIMEOUT);
    assert!(time_to_election(&me) >= TIMEOUT);
}

// Parallel disk writes

#[test]
fn pw_1_a_leader_sends_entries_before_they_are_durable() {
    let mut me = elected_leader();
    let effects = me.step(Input::Propose { count: 1 });
    let both = [(BOB, at(1, 1), Index(2)), (CAROL, at(1, 1), Index(2))];
    assert_eq!(permitted(&effects), both);
    me.use_permissions();
    me.hear(BOB, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(1));
    // The two followers are a majority without the leader.
    me.hear(CAROL, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(2));
}

#[test]
fn pw_2_a_leader_counts_its_own_copy_once_it_is_durable() {
    let mut me = elected_leader();
    me.step(Input::Propose { count: 1 });
    me.use_permissions();
    me.hear(BOB, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(1));
    me.sync();
    assert_eq!(me.raft.commit_index(), Index(2));
}
