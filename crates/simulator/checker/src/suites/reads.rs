//! Suite D: reads, by a quorum round and by a lease with clocks that drift.

use super::expect::{Scene, holds, holds_deep};
use crate::scenes::reads::{BOUNDS, by_lease, by_quorum, leader_suspended};
use crate::situations::{LEASED, READ, TRANSFERRED, TWO_LEADERS, WRITE_LOST};
use crate::{Bounds, Rules};

#[test]
fn a_read_and_an_election() {
    holds("read", &by_quorum(BOUNDS), &[READ, TWO_LEADERS]);
}

#[test]
fn a_lease_and_an_election_with_drifting_clocks() {
    let state = by_lease(Bounds { clock_steps: 2, ..BOUNDS });
    holds("lease", &state, &[READ, LEASED, TWO_LEADERS]);
}

#[test]
fn a_lease_and_a_restart() {
    let state = by_lease(Bounds { crashes: 1, clock_steps: 1, reads: 0, ..BOUNDS });
    // The lease of the leader ends just when the promises of the others do.
    let clock_steps = vec![(vec![2, 6, 6], None)];
    let rules = Rules { clock_steps, ..state.rules().clone() };
    holds("lease and restart", &state.with_rules(rules), &[LEASED, WRITE_LOST]);
}

#[test]
fn a_lease_and_a_transfer() {
    let state = by_lease(Bounds { transfers: 1, elections: 0, ..BOUNDS });
    holds("lease and transfer", &state, &[READ, LEASED, TRANSFERRED]);
}

#[test]
fn a_lease_and_a_suspended_leader() {
    holds("lease and pause", &leader_suspended(), &[READ, LEASED, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_d_two_reads_and_an_election() {
    let state = by_quorum(Bounds { reads: 2, ..BOUNDS });
    holds_deep("deep: reads", &state, &[READ, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_d_a_read_a_proposal_and_an_election() {
    let state = by_quorum(Bounds { proposals: 1, ..BOUNDS });
    holds_deep("deep: read, proposal", &state, &[READ, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_d_a_read_an_election_and_two_crashes() {
    let state = by_quorum(Bounds { crashes: 2, ..BOUNDS });
    holds_deep("deep: read, two crashes", &state, &[WRITE_LOST, READ, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_d_a_lease_two_reads_an_election_and_entries_sent_late() {
    let state = by_lease(Bounds { reads: 2, crashes: 1, clock_steps: 2, ..BOUNDS });
    let rules = Rules { late_sends: true, ..state.rules().clone() };
    let situations = [READ, LEASED, WRITE_LOST, TWO_LEADERS];
    holds_deep("deep: lease", &state.with_rules(rules), &situations);
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let bounds = Bounds { proposals: 1, crashes: 1, ..BOUNDS };
    vec![("wider: D, a read, a proposal, a crash", by_quorum(bounds))]
}
