//! The steps of a leader, against the state of the metadata group.

use super::{Duty, LeaderView, next_duty};
use crate::metadata::{Command, State};
use driftless_node::raft::{Change, GroupId, Membership, NodeId};

const GROUP: GroupId = GroupId(7);
const OLD: NodeId = NodeId(1);
const NEW: NodeId = NodeId(2);

fn created() -> State {
    let mut state = State::default();
    state.apply(Command::Create(GROUP, [OLD].into())).unwrap();
    state
}

fn duty(
    state: &State,
    applied: &Membership,
    in_force: &Membership,
    removed: &[NodeId],
) -> Option<Duty> {
    let view = LeaderView { in_force, applied, removed: &removed.iter().copied().collect() };
    next_duty(GROUP, &view, state.group(GROUP).unwrap(), |_| String::new())
}

fn changes(duty: Option<Duty>) -> Vec<Change> {
    match duty {
        Some(Duty::Change(change)) => change.changes,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_move_adds_a_learner_replaces_the_voter_and_reports_both() {
    let mut state = created();
    state.apply(Command::Move(GROUP, [NEW].into())).unwrap();
    let before = Membership::of([OLD]);
    assert_eq!(changes(duty(&state, &before, &before, &[])), [Change::AddLearner(NEW)]);

    let mut both = before.clone();
    both.learners.insert(NEW);
    assert_eq!(
        changes(duty(&state, &both, &both, &[])),
        [Change::Promote(NEW), Change::Remove(OLD)]
    );

    let after = Membership::of([NEW]);
    assert_eq!(duty(&state, &both, &after, &[]), None, "the removal is not final yet");
    for report in [Command::Remove(GROUP, OLD), Command::Moved(GROUP, 2)] {
        assert_eq!(duty(&state, &after, &after, &[OLD]), Some(Duty::Report(report.clone())));
        state.apply(report).unwrap();
    }
    assert_eq!(duty(&state, &after, &after, &[OLD]), None);
}

#[test]
fn a_new_voter_is_placed_before_its_addition_is_committed() {
    let duty = duty(&created(), &Membership::of([OLD]), &Membership::of([OLD, NEW]), &[]);
    assert_eq!(duty, Some(Duty::Report(Command::Place(GROUP, NEW))));
}
