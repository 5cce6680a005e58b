//! Suite C: snapshots. Logs are compacted, snapshots replace other logs or arrive late, and
//! followers send them on the leader's behalf.

use super::expect::{Scene, holds, holds_deep};
use crate::scenes::snapshots::{
    BEFORE, BOUNDS, arrives_late, both_compacted, compacted, delegated_with_lease, delegating,
    voter_behind_with_learner,
};
use crate::situations::{
    COMMITTED, COMPACTED, DELEGATED, INSTALLED, LEASED, PROPOSED, SECOND_TERM, TWO_LEADERS,
    WRITE_LOST,
};
use crate::{Action, Bounds, Rules, State};
use driftless_raft::{Change, NodeId};

#[test]
fn a_follower_gets_a_snapshot() {
    let state = voter_behind_with_learner(Bounds { redeliveries: 1, ..BOUNDS });
    holds("snapshot", &state, &[COMMITTED, INSTALLED]);
}

#[test]
fn a_follower_gets_a_snapshot_and_a_member_crashes() {
    let state = voter_behind_with_learner(Bounds { crashes: 1, ..BOUNDS });
    holds("snapshot and crash", &state, &[INSTALLED, WRITE_LOST]);
}

#[test]
fn a_snapshot_arrives_late() {
    holds("late snapshot", &arrives_late(), &[COMMITTED]);
}

#[test]
fn a_log_is_compacted_and_a_member_crashes() {
    let bounds = Bounds { snapshots: 1, proposals: 1, crashes: 1, heartbeats: 0, ..BOUNDS };
    let state = State::with_leader(3, 0, bounds, Rules::default());
    holds("snapshot taken", &state, &[COMMITTED, COMPACTED, WRITE_LOST]);
}

/// S3 is a learner that needs a snapshot, and S2 can send it on the leader's behalf.
fn delegated_to_learner(bounds: Bounds) -> State {
    let changes = vec![vec![Change::AddLearner(NodeId(3))]];
    let rules = Rules { changes, ..delegating() };
    both_compacted(State::with_leader(2, 1, BEFORE, rules)).with_bounds(bounds)
}

/// S3 is a voter that needs a snapshot, and S2 can send it on the leader's behalf.
fn delegated_to_voter(bounds: Bounds) -> State {
    both_compacted(State::with_leader(3, 0, BEFORE, delegating())).with_bounds(bounds)
}

#[test]
fn a_follower_sends_a_snapshot_for_the_leader() {
    let state = delegated_to_learner(Bounds { heartbeats: 2, redeliveries: 1, ..BOUNDS });
    holds("delegated snapshot", &state, &[COMMITTED, DELEGATED, INSTALLED]);
}

#[test]
fn a_follower_sends_a_snapshot_and_a_member_crashes() {
    let state = delegated_to_learner(Bounds { crashes: 1, ..BOUNDS });
    holds("delegated snapshot and crash", &state, &[DELEGATED, INSTALLED, WRITE_LOST]);
}

const ELECTION: Bounds = Bounds { elections: 1, term_max: 2, ..BOUNDS };

#[test]
fn a_follower_sends_a_snapshot_to_a_learner_during_an_election() {
    let situations = [DELEGATED, INSTALLED, SECOND_TERM];
    holds("delegated snapshot and election", &delegated_to_learner(ELECTION), &situations);
}

#[test]
fn a_follower_sends_a_snapshot_to_a_voter_during_an_election() {
    let situations = [DELEGATED, INSTALLED, TWO_LEADERS];
    holds(
        "delegated snapshot to a voter, and election",
        &delegated_to_voter(ELECTION),
        &situations,
    );
}

#[test]
fn a_snapshot_from_a_follower_does_not_end_a_lease_promise() {
    let situations = [LEASED, INSTALLED, WRITE_LOST];
    holds("delegated snapshot and lease", &delegated_with_lease(), &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_c_a_follower_gets_a_snapshot_and_two_crashes() {
    let state = voter_behind_with_learner(Bounds { heartbeats: 2, crashes: 2, ..BOUNDS });
    holds_deep("deep: snapshot, two crashes", &state, &[INSTALLED, WRITE_LOST]);
}

/// S3 has missed a proposal, which S1 has committed and compacted.
fn voter_behind(bounds: Bounds) -> State {
    let before = Bounds { proposals: 1, snapshots: 1, ..BOUNDS };
    let state = State::with_leader(3, 0, before, Rules::default());
    let state = state.with_rules(Rules { links: vec![(0, 1)], ..Rules::default() });
    let state = state.after(Action::Propose(0)).settled();
    compacted(&state, 0).with_rules(Rules::default()).with_bounds(bounds)
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_c_a_voter_gets_a_snapshot_elections_and_crashes() {
    let bounds = Bounds { term_max: 2, elections: Bounds::ANY, crashes: 2, ..BOUNDS };
    let situations = [COMMITTED, INSTALLED, WRITE_LOST, TWO_LEADERS];
    holds_deep("deep: snapshot, elections", &voter_behind(bounds), &situations);
}

/// Entries are applied late.
fn late_applies() -> Rules {
    Rules { late_applies: true, ..Rules::default() }
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_c_a_log_is_compacted_an_election_and_a_crash() {
    let bounds = Bounds { elections: 1, term_max: 2, snapshots: 1, crashes: 1, ..BOUNDS };
    let bounds = Bounds { heartbeats: 0, proposals: 1, ..bounds };
    let state = State::with_leader(3, 0, bounds, late_applies());
    let situations = [COMMITTED, COMPACTED, WRITE_LOST, TWO_LEADERS];
    holds_deep("deep: snapshot taken, crash", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_c_a_log_is_compacted_and_entries_sent_late() {
    let bounds = Bounds { heartbeats: 0, proposals: 1, snapshots: 1, crashes: 1, ..BOUNDS };
    let rules = Rules { late_sends: true, ..late_applies() };
    let situations = [COMMITTED, COMPACTED, WRITE_LOST, PROPOSED];
    holds_deep("deep: snapshot and sending", &State::with_leader(3, 0, bounds, rules), &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_c_a_follower_sends_a_snapshot_to_a_voter_an_election_and_two_crashes() {
    let state = delegated_to_voter(Bounds { crashes: 2, ..ELECTION });
    let situations = [DELEGATED, INSTALLED, TWO_LEADERS, WRITE_LOST];
    holds_deep("deep: delegated snapshot to a voter", &state, &situations);
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let terms = Bounds { term_max: 3, elections: 2, crashes: 1, ..BOUNDS };
    let proposing = Bounds { proposals: 1, crashes: 1, ..ELECTION };
    vec![
        ("wider: C, one far behind, three terms", voter_behind(terms)),
        ("wider: C, one far behind, a proposal", voter_behind(proposing)),
    ]
}
