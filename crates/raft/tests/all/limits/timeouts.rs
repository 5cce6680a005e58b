//! Election timeouts, and what shortens them.

use crate::one_member::{BOB, CAROL, ME, Member, TIMEOUT, append, at, follower, request, started};
use driftless_raft::{
    Config, Effects, Input, Membership, Message, Moment, Raft, Restored, TermRange, Time,
};

/// A follower of Bob in term 1, with these settings.
fn follower_of_bob(set: impl FnOnce(&mut Config)) -> Member {
    let mut config = Config::new(ME);
    set(&mut config);
    let mut me = started(config, Restored::of(Membership::of([ME, BOB, CAROL])));
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    assert_eq!(me.raft.leader(), Some(BOB));
    me
}

/// When the follower starts an election after it has lost its connection to Bob, with this random
/// number.
fn deadline_without_bob(me: &mut Member, random: u64) -> Time {
    let moment = Moment { now: me.now, random };
    me.raft.step(moment, Input::Disconnected { peer: BOB }, &mut Effects::new());
    me.raft.deadline().unwrap()
}

#[test]
fn the_election_timeout_is_random() {
    let restored = Restored::of(Membership::of([ME, BOB, CAROL]));
    let deadline = |rank, random| {
        // With pre-vote, a member that has just started does not wait for the election timeout.
        let config = Config { election_rank: rank, pre_vote: false, ..Config::new(ME) };
        let moment = Moment { now: Time(0), random };
        Raft::new(config, restored.clone(), moment).unwrap().deadline().unwrap()
    };
    // The timeout is between 1 s and 1.3 s.
    assert_eq!(deadline(0, 0), Time(1_000_000));
    assert_eq!(deadline(0, 300_000), Time(1_300_000));
    assert_eq!(deadline(0, 300_001), Time(1_000_000));
    // A member of a higher rank waits longer: for the jitter and a heartbeat interval per rank.
    assert_eq!(deadline(2, 0), Time(1_800_000));
}

#[test]
fn a_lost_connection_to_the_leader_shortens_the_election_timeout() {
    // The delay is between a 200th of the timeout and a 20th more.
    assert_eq!(deadline_without_bob(&mut follower_of_bob(|_| {}), 0), Time(5_000));
    assert_eq!(deadline_without_bob(&mut follower_of_bob(|_| {}), 50_000), Time(55_000));
    assert_eq!(deadline_without_bob(&mut follower_of_bob(|_| {}), 50_001), Time(5_000));
    // A member of a higher rank also waits longer here.
    let mut ranked = follower_of_bob(|config| config.election_rank = 2);
    assert_eq!(deadline_without_bob(&mut ranked, 0), Time(130_000));
}

#[test]
fn without_pre_vote_or_check_quorum_the_election_timeout_is_not_shortened() {
    for (pre_vote, check_quorum) in [(false, true), (true, false), (false, false)] {
        let mut me = follower_of_bob(|config| {
            (config.pre_vote, config.check_quorum) = (pre_vote, check_quorum);
        });
        let before = me.raft.deadline().unwrap();
        assert_eq!(deadline_without_bob(&mut me, 0), before);
        assert_eq!(me.raft.leader(), None);
    }
}

#[test]
fn a_lost_connection_to_another_follower_changes_no_election_and_leaves_no_trace() {
    let mut me = follower_of_bob(|_| {});
    let before = me.raft.clone();
    me.step(Input::Disconnected { peer: CAROL });
    assert_eq!((me.raft.leader(), me.raft.deadline()), (before.leader(), before.deadline()));

    me.hear(CAROL, Message::VoteReply { term: before.term(), vote_granted: false });
    assert_eq!(me.raft, before);
}

#[test]
fn a_later_term_alone_does_not_reset_the_election_timer() {
    let mut me = follower(1, &[TermRange::new(1, 1, 3)]);
    let before = me.raft.deadline();
    me.now = me.now.after(TIMEOUT / 2);
    // The candidate's log is too short for a vote.
    me.hear(CAROL, request(2, at(1, 1)));
    assert_eq!((me.raft.term().0, me.raft.deadline()), (2, before));
}

#[test]
fn members_that_differ_only_in_their_times_are_equal_after_rebase() {
    let present = Time(2 * TIMEOUT);
    let follower_at = |start: u64| {
        let mut me = follower_of_bob(|_| {});
        me.now = Time(start);
        me.hear(BOB, append(1, at(0, 0), &[], 0));
        me
    };
    let rebased = |mut me: Member, age: u64| {
        let now = me.now.after(age);
        assert_eq!(me.raft.rebase(now), present);
        me.raft
    };
    let (early, late) = (follower_at(4 * TIMEOUT), follower_at(9 * TIMEOUT + 3));
    let ahead = early.raft.deadline().unwrap().since(early.now);
    assert_ne!(early.raft, late.raft);
    let (early, late) = (rebased(early, 0), rebased(late, 0));
    assert_eq!(early.deadline(), Some(present.after(ahead)));
    assert_eq!(early, late);
    // Times that are more than two election timeouts in the past become equal.
    let ages = [4 * TIMEOUT, 5 * TIMEOUT].map(|age| rebased(follower_at(TIMEOUT), age));
    assert_eq!(ages[0], ages[1]);
    // Later times do not.
    let ages = [TIMEOUT / 2, TIMEOUT].map(|age| rebased(follower_at(TIMEOUT), age));
    assert_ne!(ages[0], ages[1]);
}

#[test]
fn the_heartbeat_interval_must_be_below_the_election_timeout() {
    for heartbeat in [0, TIMEOUT, TIMEOUT + 1] {
        let config = Config { heartbeat_interval_us: heartbeat, ..Config::new(ME) };
        let restored = Restored::of(Membership::of([ME, BOB, CAROL]));
        let moment = Moment { now: Time(0), random: 0 };
        let refused = Raft::new(config, restored, moment).unwrap_err().to_string();
        let named = format!("the heartbeat interval ({heartbeat} us) must be above zero");
        assert!(refused.starts_with(&named), "{refused}");
    }
}

#[test]
fn only_vote_requests_are_ignored_while_there_is_a_leader() {
    let mut me = started(Config::new(ME), Restored::of(Membership::of([ME, BOB, CAROL])));
    me.now = me.now.after(5 * TIMEOUT);
    me.hear(BOB, append(1, at(0, 0), &[], 0));
    let before = me.raft.clone();
    me.hear(CAROL, request(7, at(0, 0)));
    assert_eq!(me.raft, before);
    me.hear(CAROL, Message::VoteReply { term: driftless_raft::Term(7), vote_granted: false });
    assert_eq!(me.raft.term().0, 7);
}
