//! Scenes with membership changes.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::envelope::node_id;
use crate::rules::Rules;
use crate::setup::{disk, empty_disk};
use crate::state::State;
use driftless_raft::{Change, Index, Membership, MembershipEntry, NodeId, TermRange};

pub(crate) fn add(id: u64) -> Change {
    Change::AddVoter(NodeId(id))
}

pub(crate) fn remove(id: u64) -> Change {
    Change::Remove(NodeId(id))
}

pub(crate) fn changes(changes: &[&[Change]]) -> Vec<Vec<Change>> {
    changes.iter().map(|changes| changes.to_vec()).collect()
}

/// S1 leads a cluster of `voters`, and `others` may be added to it. The operator may request the
/// changes in `wanted`.
pub(crate) fn with_changes(
    voters: usize,
    others: usize,
    bounds: Bounds,
    wanted: &[&[Change]],
) -> State {
    let rules = Rules { changes: changes(wanted), ..Rules::default() };
    State::with_leader(voters, others, bounds, rules)
}

/// The state after the first of the possible changes, with other changes possible from then on.
pub(crate) fn after_change(state: &State, bounds: Bounds, wanted: &[&[Change]]) -> State {
    let rules = Rules { changes: changes(wanted), ..state.rules().clone() };
    state.after(Action::Change(0, 0)).settled().with_rules(rules).with_bounds(bounds)
}

/// Two voters, and a learner that may be added.
pub(crate) fn learner_joins() -> State {
    let bounds = Bounds { term_max: 2, elections: 1, changes: 1, ..Bounds::NOTHING };
    with_changes(2, 1, bounds, &[&[Change::AddLearner(NodeId(3))]])
}

/// Two data members and a witness.
pub(crate) fn with_witness(bounds: Bounds, wanted: &[&[Change]]) -> State {
    let before = Bounds { term_max: 1, changes: 1, ..Bounds::NOTHING };
    let state = with_changes(2, 1, before, &[&[Change::AddWitness(NodeId(3))]]);
    let state = after_change(&state, bounds, wanted);
    let rules = Rules { witness_in_sync: true, ..state.rules().clone() };
    state.with_rules(rules)
}

/// Two data members that both answer, and a witness. One member may crash.
pub(crate) fn with_witness_in_sync() -> State {
    with_witness(Bounds { term_max: 1, proposals: 1, crashes: 1, ..Bounds::NOTHING }, &[])
}

/// S1 leads three voters and may replace S2 and S3 by S4 and S5. S2 and S3 reach only each
/// other.
pub(crate) fn partitioned_joint() -> State {
    let bounds = Bounds { term_max: 2, elections: 1, changes: 1, ..Bounds::NOTHING };
    let state = with_changes(3, 2, bounds, &[&[remove(2), remove(3), add(4), add(5)]]);
    let rules = Rules { links: vec![(0, 3), (0, 4), (1, 2)], ..state.rules().clone() };
    state.with_rules(rules)
}

/// S1 led term 1 and added S5 to four voters, but did not replicate that entry. S1 and S5 are
/// on one side of a partition, S2 and S3 on the other; S4 reaches both.
pub(crate) fn change_not_replicated() -> State {
    let four = Membership::of((0..4).map(node_id));
    let follower = disk(&four, 1, Some(1), &[TermRange::new(1, 1, 1)]);
    let mut leader = disk(&four, 2, None, &[TermRange::new(1, 1, 2)]);
    let membership = Membership::of((0..5).map(node_id));
    leader.trail.append_membership(MembershipEntry { index: Index(2), membership });
    let disks = vec![leader, follower.clone(), follower.clone(), follower, empty_disk()];
    let links = vec![(1, 2), (1, 3), (0, 3), (0, 4)];
    let rules = Rules { changes: changes(&[&[remove(1)]]), links, ..Rules::default() };
    let bounds = Bounds { term_max: 3, elections: 2, changes: 1, ..Bounds::NOTHING };
    State::new(disks, bounds, rules)
}
