//! Suite E: pre-vote, check-quorum, leadership transfer and election ranks together.

use super::expect::{Scene, holds, holds_deep};
use crate::situations::{
    AWAITS_VOTES, COMMITTED, RANKED_FIRST, RANKED_LATER, TRANSFERRED, TWO_LEADERS, WRITE_LOST,
};
use crate::{Bounds, Rules, State};

const BOUNDS: Bounds = Bounds { term_max: 2, elections: 1, clock_steps: 1, ..Bounds::NOTHING };

/// With pre-vote and check-quorum. After a step of the clocks, no member has heard from its leader
/// for an election timeout.
fn guarded(bounds: Bounds) -> State {
    let clock_steps = vec![(vec![8; 3], None)];
    let (pre_vote, check_quorum, append_heard) = (true, true, true);
    let rules = Rules { pre_vote, check_quorum, clock_steps, append_heard, ..Rules::default() };
    State::with_leader(3, 0, bounds, rules)
}

#[test]
fn an_election_with_pre_vote_and_check_quorum() {
    let state = guarded(Bounds { heartbeats: 1, ..BOUNDS });
    holds("pre-vote", &state, &[COMMITTED, TWO_LEADERS]);
}

/// Rules SD.2 and SD.3: the second timeout may come while votes wait for a disk, or are on their way.
#[test]
fn a_candidate_that_times_out_while_its_votes_are_late() {
    let state = guarded(Bounds { term_max: 3, elections: 2, ..BOUNDS });
    holds_deep("late votes", &state, &[COMMITTED, TWO_LEADERS, AWAITS_VOTES]);
}

#[test]
fn a_transfer_while_followers_hear_the_leader() {
    let state = guarded(Bounds { transfers: 1, elections: 0, clock_steps: 0, ..BOUNDS });
    holds("transfer", &state, &[COMMITTED, TRANSFERRED, TWO_LEADERS]);
}

/// A cluster with election ranks. S3 starts an election first, then S2 and S1, each a heartbeat
/// later.
fn ranked(bounds: Bounds) -> State {
    let clock_steps = [4, 1].map(|step| (vec![step; 3], None)).into();
    let (election_timeouts, election_ranks) = (true, vec![2, 1, 0]);
    let state = guarded(bounds);
    let rules = Rules { election_ranks, election_timeouts, clock_steps, ..state.rules().clone() };
    State::with_leader(3, 0, bounds, rules)
}

#[test]
fn the_member_with_the_first_rank_campaigns_first() {
    let state = ranked(Bounds { elections: Bounds::ANY, ..BOUNDS });
    holds("rank", &state, &[COMMITTED, TWO_LEADERS, RANKED_FIRST]);
}

const TRANSFER: Bounds = Bounds { transfers: 1, elections: 2, term_max: 3, ..BOUNDS };

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_e_a_transfer_and_elections() {
    let situations = [COMMITTED, TRANSFERRED, TWO_LEADERS];
    holds_deep("deep: transfer and election", &guarded(TRANSFER), &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_e_a_transfer_elections_and_a_crash() {
    let state = guarded(Bounds { crashes: 1, ..TRANSFER });
    let situations = [COMMITTED, TRANSFERRED, WRITE_LOST, TWO_LEADERS];
    holds_deep("deep: transfer, elections, crash", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_e_ranks_a_transfer_and_entries_sent_late() {
    let state = ranked(Bounds { transfers: 1, crashes: 1, clock_steps: 2, ..BOUNDS });
    let rules = Rules { late_sends: true, ..state.rules().clone() };
    let situations = [COMMITTED, TRANSFERRED, RANKED_FIRST, WRITE_LOST, RANKED_LATER, TWO_LEADERS];
    holds_deep("deep: ranks", &state.with_rules(rules), &situations);
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let bounds = Bounds { crashes: 2, ..TRANSFER };
    vec![("wider: E, a transfer, elections, two crashes", guarded(bounds))]
}
