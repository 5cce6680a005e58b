//! Suite I: a small search after each [`Input`] that only informs a member.

use super::expect::{STATES_MAX, holds_so_far};
use crate::profile::{Profile, inform};
use crate::scenes::membership::{after_change, with_changes};
use crate::scenes::nodes::{idle, rules};
use crate::{Action, Bounds, Limits, Rules, State, search};
use driftless_raft::{Change, Input, NodeId, Promotion};

const HEARTBEAT: Bounds = Bounds { term_max: 2, heartbeats: 1, ..Bounds::NOTHING };

/// A scene in which `input` matters to the leader S1. A new input of this kind needs a scene here, and a test below.
fn scene_for(input: &Input) -> State {
    match input {
        Input::Connected(_) => {
            let without_s3 = Rules { links: vec![(0, 1)], ..rules() };
            let bounds = Bounds { proposals: 1, heartbeats: 2, clock_steps: 1, ..HEARTBEAT };
            idle(Profile::Quiescing, bounds, without_s3)
        }
        Input::TooOld(_) => informed(with_learner(), Input::Promotion(Promotion::All)),
        Input::Promotion(_) => with_learner(),
        Input::Successors(_) => {
            // The ranks show in the coverage which member is elected.
            let ranked = Rules { election_ranks: vec![2, 1, 0], ..rules() };
            informed(idle(Profile::Node, HEARTBEAT, ranked), Input::Resign)
        }
        Input::Resign => idle(Profile::Node, Bounds { reads: 1, ..HEARTBEAT }, rules()),
        Input::AllowForRetransmissions => {
            idle(Profile::Plain, Bounds { clock_steps: 1, ..HEARTBEAT }, rules())
        }
        Input::WriteHardState => {
            State::with_leader(3, 0, Bounds { crashes: 1, ..HEARTBEAT }, Rules::default())
        }
        _ => panic!("{input:?} has no scene"),
    }
}

/// The voters S1 and S2, and the learner S3, which has all entries.
fn with_learner() -> State {
    let bounds = Bounds { term_max: 1, changes: 1, ..Bounds::NOTHING };
    let before = with_changes(2, 1, bounds, &[&[Change::AddLearner(NodeId(3))]]);
    let state = after_change(&before, Bounds::UNLIMITED, &[]);
    state.after(Action::Heartbeat(0)).settled().with_bounds(Bounds {
        proposals: 1,
        heartbeats: 0,
        ..HEARTBEAT
    })
}

fn informed(mut state: State, input: Input) -> State {
    state.alter(0, |member| inform(&mut member.raft, input));
    state
}

/// Asserts that no invariant is violated after `input`, and that the input has changed what can happen.
fn holds_after(input: Input) {
    let name = format!("{input:?}");
    let reachable = |state: &State| {
        let report = search(state, Limits::states(STATES_MAX));
        holds_so_far(&name, &report);
        assert!(report.exhausted, "{name}: the search did not end within its limits");
        report.coverage
    };

    let scene = scene_for(&input);
    assert_ne!(reachable(&scene), reachable(&informed(scene, input)), "{name} has no effect");
}

#[test]
fn a_leader_knows_its_connections() {
    holds_after(Input::Connected([NodeId(2)].into()));
}

#[test]
fn a_learner_is_too_old() {
    holds_after(Input::TooOld([NodeId(3)].into()));
}

#[test]
fn a_leader_promotes_by_itself() {
    holds_after(Input::Promotion(Promotion::All));
}

#[test]
fn a_leader_prefers_a_successor() {
    holds_after(Input::Successors(vec![NodeId(3), NodeId(2)]));
}

#[test]
fn a_leader_resigns() {
    holds_after(Input::Resign);
}

#[test]
fn a_leader_allows_for_retransmissions() {
    holds_after(Input::AllowForRetransmissions);
}

#[test]
fn a_leader_writes_its_commit_index() {
    holds_after(Input::WriteHardState);
}
