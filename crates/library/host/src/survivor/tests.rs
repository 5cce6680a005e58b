//! Examples of the choice and its risk.

mod histories;

use super::*;
use crate::report::Integrity;
use driftless_node::raft::{Change, Position};

/// Each log has the term and the index of its last committed entry, and then those of its later ranges.
fn choose(logs: &[&[(u64, u64)]]) -> Survivor {
    let facts = |ends: &&[(u64, u64)]| LogFacts {
        integrity: Integrity::Intact,
        ends: ends.iter().map(|&(term, index)| Position::new(term, index)).collect(),
        memberships: vec![Membership::of((1..=5).map(NodeId))],
    };
    let logs: Vec<LogFacts> = logs.iter().map(facts).collect();
    Survivor::among(&(1..).map(NodeId).zip(&logs).collect(), |_| true).unwrap()
}

#[test]
fn the_higher_term_wins_over_the_longer_log() {
    let expected =
        Survivor { member: NodeId(1), risk: Risk::MissedCommands, conflicts: vec![NodeId(2)] };
    assert_eq!(choose(&[&[(1, 1), (3, 2)], &[(1, 1), (2, 9)]]), expected);
}

#[test]
fn a_committed_entry_wins_over_the_higher_term() {
    assert_eq!(choose(&[&[(2, 2)], &[(1, 1), (3, 2)]]).member, NodeId(1));
}

#[test]
fn a_majority_loses_nothing() {
    let expected = Survivor { member: NodeId(2), risk: Risk::None, conflicts: Vec::new() };
    assert_eq!(choose(&[&[(1, 3)], &[(1, 1), (1, 4)], &[(1, 2)]]), expected);
}

fn voters(ids: &[u64]) -> Membership {
    Membership::of(ids.iter().copied().map(NodeId))
}

/// All survivors have the same log.
fn recover(memberships: &[&Membership], survivors: &[u64]) -> Survivor {
    let log = LogFacts {
        integrity: Integrity::Intact,
        ends: vec![Position::new(1, 1), Position::new(1, 9)],
        memberships: memberships.iter().copied().cloned().collect(),
    };
    Survivor::among(&survivors.iter().map(|id| (NodeId(*id), &log)).collect(), |_| true).unwrap()
}

#[test]
fn the_new_voters_can_leave_a_joint_membership_without_the_old_voters() {
    let joint = Membership { outgoing: voters(&[1, 2, 3]).voters, ..voters(&[1, 2, 4]) };
    assert_eq!(recover(&[&joint], &[1, 3]).risk, Risk::MissedCommands);
    assert_eq!(recover(&[&joint], &[1, 2]).risk, Risk::None);
}

#[test]
fn one_of_two_voters_may_have_been_removed() {
    assert_eq!(
        recover(&[&voters(&[1, 2])], &[1]).to_string(),
        "MAY LOSE its last commands, and continues from host 1; nothing is lost if that host has missed no change of the voters"
    );
}

#[test]
fn a_leader_that_has_appended_its_removal_has_data() {
    assert_eq!(recover(&[&voters(&[1, 2, 3]), &voters(&[1, 3])], &[2]).member, NodeId(2));
}

#[test]
fn a_witness_counts_but_is_not_chosen() {
    let members = voters(&[1, 2]).changed(&[Change::AddWitness(NodeId(3))]).unwrap();
    let expected = Survivor { member: NodeId(1), risk: Risk::None, conflicts: Vec::new() };
    assert_eq!(recover(&[&members], &[1, 3]), expected);
}

#[test]
fn a_readmitted_learner_does_not_count_as_its_former_self() {
    let before = voters(&[1, 2, 3]);
    let after = before.changed(&[Change::Readmit { id: NodeId(2), incarnation: 7 }]).unwrap();
    let log = |term, memberships| LogFacts {
        integrity: Integrity::Intact,
        ends: vec![Position::new(1, 1), Position::new(term, 2)],
        memberships,
    };
    let logs = [log(2, vec![before.clone()]), log(1, vec![before, after])];
    let survivor = Survivor::among(&(1..).map(NodeId).zip(&logs).collect(), |_| true).unwrap();
    assert_eq!(survivor.risk, Risk::MissedCommands);
}

#[test]
fn the_old_voters_can_overwrite_an_uncommitted_membership() {
    assert_eq!(recover(&[&voters(&[1, 2, 3]), &voters(&[1, 2])], &[1]).risk, Risk::MissedCommands);
}
