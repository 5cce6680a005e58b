//! Lease promises from before a restart. A member keeps them even if its configuration has changed.

use crate::one_member::{BOB, CAROL, ME, Member, TIMEOUT, append, at, request, started};
use driftless_raft::{Config, HardState, Input, Membership, Restored, Term};

/// A member without leases that restarts in term 1 with this prior promise.
fn with_prior_promise(prior_promise_us: u64) -> Member {
    let mut disk = Restored::of(Membership::of([ME, BOB, CAROL]));
    disk.hard_state = HardState { current_term: Term(1), ..HardState::default() };
    let mut me = started(Config { check_quorum: false, ..Config::new(ME) }, disk);
    me.raft.restore_lease_promise(prior_promise_us, me.now);
    me
}

fn term_after_request(me: &mut Member) -> Term {
    me.hear(CAROL, request(2, at(1, 9)));
    me.raft.term()
}

#[test]
fn a_lease_promise_is_kept_over_a_restart() {
    assert_eq!(term_after_request(&mut with_prior_promise(0)), Term(2));
    let mut me = with_prior_promise(3 * TIMEOUT);
    me.wait(3 * TIMEOUT - 1);
    assert_eq!(term_after_request(&mut me), Term(1));
    me.step(Input::Campaign);
    assert_eq!(me.raft.term(), Term(1), "it must not vote for itself, either");
    me.wait(1);
    assert_eq!(term_after_request(&mut me), Term(2));
}

/// The promise may have been made to the same leader, which relies on its full duration.
#[test]
fn a_shorter_promise_does_not_replace_a_longer_one() {
    let mut disk = Restored::of(Membership::of([ME, BOB, CAROL]));
    disk.hard_state = HardState { current_term: Term(1), ..HardState::default() };
    let config = Config { lease_drift_ppm: Some(100), check_quorum: false, ..Config::new(ME) };
    let mut me = started(config, disk);
    me.raft.restore_lease_promise(9 * TIMEOUT, me.now);
    for _ in 0..2 {
        me.hear(BOB, append(1, at(0, 0), &[], 0));
    }
    me.wait(9 * TIMEOUT - 1);
    assert_eq!(term_after_request(&mut me), Term(1));
    me.wait(1);
    assert_eq!(term_after_request(&mut me), Term(2));
}

/// Whether the clock jumped or stood still, the remaining time is not known.
#[test]
fn a_pause_renews_a_restored_promise() {
    let mut me = with_prior_promise(3 * TIMEOUT);
    me.wait(2 * TIMEOUT);
    me.step(Input::Paused);
    me.wait(3 * TIMEOUT - 1);
    assert_eq!(term_after_request(&mut me), Term(1));
    me.wait(1);
    assert_eq!(term_after_request(&mut me), Term(2));
}

/// No other member can be elected without the only voter.
#[test]
fn a_single_voter_restores_no_promise() {
    let mut disk = Restored::of(Membership::of([ME]));
    disk.hard_state = HardState { current_term: Term(1), ..HardState::default() };
    let mut me = started(Config::new(ME), disk);
    me.raft.restore_lease_promise(9 * TIMEOUT, me.now);
    me.step(Input::Wake);
    assert_eq!(me.raft.term(), Term(2));
}

/// The durations that are reported to peers, and stored for the next start. Both are zero without
/// leases. With leases, the first is an election timeout of real time, and the second allows for
/// clock drift.
#[test]
fn promise_durations_allow_for_clock_drift() {
    let promises = |lease_drift_ppm| {
        let config =
            Config { lease_drift_ppm, election_timeout_us: 2 * TIMEOUT, ..Config::new(ME) };
        (config.promise_us(), config.prior_promise_us())
    };
    assert_eq!(promises(None), (0, 0));
    assert_eq!(promises(Some(0)), (2 * TIMEOUT, 2 * TIMEOUT));
    assert_eq!(promises(Some(50_000)), (2 * TIMEOUT, 2 * TIMEOUT + TIMEOUT / 10));
}
