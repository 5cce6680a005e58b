//! Suite B: membership changes, including joint memberships; learners, witnesses, and leaders that are
//! removed.

use super::expect::{Scene, holds, holds_deep};
use crate::scenes::membership::{
    add, after_change, changes, learner_joins, remove, with_changes, with_witness,
    with_witness_in_sync,
};
use crate::situations::{
    CHANGED, COMMITTED, JOINT_LEFT, LEADER_REMOVED, TRUNCATED, TWO_LEADERS, WRITE_LOST,
};
use crate::{Bounds, Rules, State};
use driftless_raft::{Change, NodeId};

const ANY: u8 = Bounds::ANY;

fn bounds(term_max: u64, elections: u8, changes: u8) -> Bounds {
    Bounds { term_max, elections, changes, ..Bounds::NOTHING }
}

#[test]
fn two_voters_become_three() {
    let state = with_changes(2, 1, bounds(2, 1, 1), &[&[add(3)]]);
    holds("2 to 3", &state, &[CHANGED, TWO_LEADERS]);
}

#[test]
fn the_leader_of_three_is_removed() {
    let state = with_changes(3, 0, bounds(2, 1, 1), &[&[remove(1)]]);
    holds("3 to 2", &state, &[CHANGED, LEADER_REMOVED, TWO_LEADERS, TRUNCATED]);
}

#[test]
fn the_leader_of_two_is_removed_and_a_member_crashes() {
    let bounds = Bounds { crashes: 1, ..bounds(3, 2, 1) };
    let state = with_changes(2, 0, bounds, &[&[remove(1)]]);
    holds("2 to 1", &state, &[CHANGED, LEADER_REMOVED, WRITE_LOST]);
}

#[test]
fn the_leader_is_replaced_through_a_joint_membership() {
    let state = with_changes(2, 1, bounds(2, 1, 1), &[&[remove(1), add(3)]]);
    holds("joint", &state, &[CHANGED, JOINT_LEFT, LEADER_REMOVED]);
}

#[test]
fn a_learner_is_added() {
    holds("learner", &learner_joins(), &[CHANGED]);
}

#[test]
fn a_learner_is_promoted() {
    let before = with_changes(2, 1, bounds(1, 0, 1), &[&[Change::AddLearner(NodeId(3))]]);
    let state = after_change(&before, bounds(2, 1, 1), &[&[Change::Promote(NodeId(3))]]);
    holds("promotion", &state, &[CHANGED, TWO_LEADERS]);
}

#[test]
fn a_witness_votes_and_a_data_member_is_removed() {
    let before = with_changes(2, 1, bounds(1, 0, 1), &[&[Change::AddWitness(NodeId(3))]]);
    let state = after_change(&before, bounds(2, 1, 1), &[&[remove(2)]]);
    holds("witness", &state, &[CHANGED, TWO_LEADERS]);
}

#[test]
fn a_witness_stores_what_all_data_members_have_stored() {
    holds("witness in sync", &with_witness_in_sync(), &[COMMITTED, WRITE_LOST]);
}

fn wide(elections: u8, crashes: u8, changes: u8) -> Bounds {
    Bounds { crashes, ..bounds(2, elections, changes) }
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_three_become_four_an_election_and_a_crash() {
    let state = with_changes(3, 1, wide(1, 1, 1), &[&[add(4)]]);
    holds_deep("deep: 3 to 4", &state, &[CHANGED, WRITE_LOST, TWO_LEADERS, TRUNCATED]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_four_become_three_any_elections_and_a_crash() {
    let before = with_changes(3, 1, bounds(1, 0, 1), &[&[add(4)]]);
    let state = after_change(&before, wide(ANY, 1, 1), &[&[remove(1)]]);
    let situations = [CHANGED, WRITE_LOST, LEADER_REMOVED, TWO_LEADERS, TRUNCATED];
    holds_deep("deep: 4 to 3", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_a_learner_an_election_and_a_crash() {
    let learner = NodeId(3);
    let changes: [&[Change]; 2] = [&[Change::AddLearner(learner)], &[Change::Promote(learner)]];
    let state = with_changes(2, 1, wide(1, 1, 2), &changes);
    holds_deep("deep: learner, election", &state, &[CHANGED, WRITE_LOST, TWO_LEADERS]);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_three_become_four_and_three_and_a_crash() {
    let state = with_changes(3, 1, wide(0, 1, 2), &[&[add(4)], &[remove(1)]]);
    holds_deep("deep: 3 to 4 to 3", &state, &[CHANGED, WRITE_LOST, LEADER_REMOVED]);
}

/// The followers are equal, because all of them voted for the leader.
fn with_equal_followers(bounds: Bounds, wanted: &[&[Change]]) -> State {
    let rules = Rules { changes: changes(wanted), ..Rules::default() };
    State::with_leader_by_all(3, 1, bounds, rules)
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_three_become_four_and_three_and_an_election() {
    let state = with_equal_followers(wide(1, 0, 2), &[&[add(4)], &[remove(1)]]);
    let situations = [CHANGED, LEADER_REMOVED, TWO_LEADERS, TRUNCATED];
    holds_deep("deep: 3 to 4 to 3, election", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_the_leader_of_three_is_replaced_and_a_member_crashes() {
    let state = with_changes(3, 1, wide(0, 1, 1), &[&[remove(1), add(4)]]);
    let situations = [CHANGED, JOINT_LEFT, WRITE_LOST, LEADER_REMOVED];
    holds_deep("deep: joint, 3 and 3", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_the_leader_of_two_is_replaced_elections_and_crashes() {
    let state = with_changes(2, 1, wide(ANY, 2, 1), &[&[remove(1), add(3)]]);
    let situations = [CHANGED, JOINT_LEFT, WRITE_LOST, LEADER_REMOVED];
    holds_deep("deep: joint, 2 and 2", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_the_leader_of_three_is_replaced_and_an_election() {
    let state = with_equal_followers(wide(1, 0, 1), &[&[remove(1), add(4)]]);
    let situations = [CHANGED, JOINT_LEFT, LEADER_REMOVED, TWO_LEADERS];
    holds_deep("deep: joint, 3 and 3, election", &state, &situations);
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_b_a_witness_and_entries_sent_late() {
    let state = with_witness(wide(ANY, 2, 1), &[&[remove(2)]]);
    let rules = Rules { late_sends: true, ..state.rules().clone() };
    let situations = [CHANGED, WRITE_LOST, TWO_LEADERS, TRUNCATED];
    holds_deep("deep: witness", &state.with_rules(rules), &situations);
}

/// See `wider.rs`.
pub(crate) fn wider() -> Vec<Scene> {
    let proposing = Bounds { proposals: 1, ..wide(1, 1, 1) };
    let joint = with_changes(2, 1, proposing, &[&[remove(1), add(3)]]);
    vec![
        ("wider: B, joint, 2 and 2, a proposal", joint),
        ("wider: B, 3 to 4, two crashes", with_equal_followers(wide(1, 2, 1), &[&[add(4)]])),
    ]
}
