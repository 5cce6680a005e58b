//! A follower that needs a snapshot, because the leader has compacted its log.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::envelope::{Envelope, node_id};
use crate::fingerprint::Shared;
use crate::rules::Rules;
use crate::state::State;
use driftless_raft::{Change, Message, NodeId};

/// A heartbeat, after which the leader sends the follower the missing entries.
pub(crate) const BOUNDS: Bounds = Bounds { term_max: 1, heartbeats: 1, ..Bounds::NOTHING };

/// The bounds of the actions before a scene in which a follower sends the snapshot.
pub(crate) const BEFORE: Bounds =
    Bounds { proposals: 1, heartbeats: 2, changes: 1, snapshots: 2, ..BOUNDS };

/// S3 has missed a membership change and a proposal, which S1 has committed and compacted.
pub(crate) fn voter_behind_with_learner(bounds: Bounds) -> State {
    let changes = vec![vec![Change::AddLearner(NodeId(4))]];
    let rules = Rules { changes, ..Rules::default() };
    let before = Bounds { proposals: 1, changes: 1, snapshots: 1, ..BOUNDS };
    let state = State::with_leader(3, 1, before, rules.clone());
    let state = state.with_rules(Rules { links: vec![(0, 1)], ..rules.clone() });
    let state = state.after(Action::Change(0, 0)).settled().after(Action::Propose(0)).settled();
    compacted(&state, 0).with_rules(rules).with_bounds(bounds)
}

/// The state after a member has written a snapshot and compacted its log.
pub(crate) fn compacted(state: &State, id: usize) -> State {
    let state = state.after(Action::BeginSnapshot(id)).after(Action::FinishSnapshot(id));
    state.after(Action::Compact(id))
}

/// S3 has installed its snapshot and stored later entries, when the snapshot arrives again.
pub(crate) fn arrives_late() -> State {
    let mut state = voter_behind_with_learner(BOUNDS).after(Action::Heartbeat(0));
    while sent_snapshot(&state).is_none() {
        let mut next = state.enabled().into_iter();
        let next = next.find(|next| matches!(next, Action::Deliver(_) | Action::Sync(_)));
        state = state.after(next.expect("the leader sends a snapshot"));
    }
    let snapshot = sent_snapshot(&state).expect("it was just found");
    let more = Bounds { proposals: 1, heartbeats: 1, ..BOUNDS };
    let state = state.settled().with_bounds(more).after(Action::Propose(0)).settled();
    let state = state.after(Action::Heartbeat(0)).settled().with_message(snapshot);
    state.with_bounds(Bounds { crashes: 1, redeliveries: 1, ..BOUNDS })
}

fn sent_snapshot(state: &State) -> Option<Shared<Envelope>> {
    let is_snapshot =
        |other: &&Shared<Envelope>| matches!(other.value.message, Message::InstallSnapshot { .. });
    state.network.iter().find(is_snapshot).cloned()
}

/// S1 and S2 have committed entries that S3 lacks, compacted them, and have snapshots.
pub(crate) fn both_compacted(state: State) -> State {
    let rules = state.rules().clone();
    let state = state.with_rules(Rules { links: vec![(0, 1)], ..rules.clone() });
    let state = if rules.changes.is_empty() { state } else { state.after(Action::Change(0, 0)) };
    let state = state.settled().after(Action::Propose(0)).settled();
    compacted(&compacted(&state, 0), 1).with_rules(rules)
}

pub(crate) fn delegating() -> Rules {
    Rules { append_heard: true, snapshots_from_followers: true, ..Rules::default() }
}

/// A snapshot is in flight from S2 to S3, which has just answered its leader. The promise of S2 to
/// the leader is about to end.
pub(crate) fn delegated_with_lease() -> State {
    let clock_steps = vec![(vec![1, 3, 3], None)];
    let rules = Rules { lease: true, clock_steps, ..delegating() };
    let before = Bounds { clock_steps: 1, ..BEFORE };
    let state = both_compacted(State::with_leader(3, 0, before, rules.clone()));
    let state = state.after(Action::Heartbeat(0));
    let state = state.settled_until(|state| sent_snapshot(state).is_some());
    let snapshot = sent_snapshot(&state).expect("a follower sends a snapshot");
    assert_eq!((snapshot.value.from, snapshot.value.to), (node_id(1), node_id(2)));
    let state = state.without_messages().after(Action::AdvanceClocks(0));
    let state = state.with_rules(Rules { links: vec![(0, 2)], ..rules.clone() });
    let state = state.after(Action::Heartbeat(0)).settled().with_rules(rules);
    let bounds =
        Bounds { term_max: 2, elections: 1, heartbeats: 0, crashes: 1, clock_steps: 1, ..BOUNDS };
    state.with_message(snapshot).with_bounds(bounds)
}
