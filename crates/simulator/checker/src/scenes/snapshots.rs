//! A follower that needs a snapshot, because the leader has compacted its log.
//!
//! Each function plays a fixed opening, and returns the state from which the search begins. S1 leads.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::envelope::{Envelope, node_id};
use crate::fingerprint::Shared;
use crate::rules::Rules;
use crate::state::State;
use driftless_raft::{Change, Message, NodeId};

const S1: usize = 0;
const S2: usize = 1;
const S3: usize = 2;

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

    let state = committed_without_s3(state);
    compacted(&state, S1).with_rules(rules).with_bounds(bounds)
}

/// S1 and S2 commit the first change of the rules, if there is one, and a proposal. S3 is cut off.
fn committed_without_s3(state: State) -> State {
    let rules = Rules { links: vec![(S1, S2)], ..state.rules().clone() };
    let has_change = !rules.changes.is_empty();

    let mut state = state.with_rules(rules);
    if has_change {
        state = state.after(Action::Change(S1, 0));
    }
    state.settled().after(Action::Propose(S1)).settled()
}

/// The state after a member has written a snapshot and compacted its log.
pub(crate) fn compacted(state: &State, id: usize) -> State {
    let state = state.after(Action::BeginSnapshot(id)).after(Action::FinishSnapshot(id));
    state.after(Action::Compact(id))
}

/// S3 has installed its snapshot and stored later entries, when the snapshot arrives again.
pub(crate) fn arrives_late() -> State {
    // Deliver messages until the snapshot is in flight, and keep a copy of it.
    let mut state = voter_behind_with_learner(BOUNDS).after(Action::Heartbeat(S1));
    let snapshot = loop {
        if let Some(snapshot) = sent_snapshot(&state) {
            break snapshot;
        }
        let is_progress = |action: &Action| matches!(action, Action::Deliver(_) | Action::Sync(_));
        let next = state.enabled().into_iter().find(is_progress);
        state = state.after(next.expect("the leader sends a snapshot"));
    };

    // S3 installs it, and stores and commits a further entry.
    let more = Bounds { proposals: 1, heartbeats: 1, ..BOUNDS };
    let state = state.settled().with_bounds(more);
    let state = state.after(Action::Propose(S1)).settled();
    let state = state.after(Action::Heartbeat(S1)).settled();

    let state = state.with_message(snapshot);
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
    let state = committed_without_s3(state);
    compacted(&compacted(&state, S1), S2).with_rules(rules)
}

/// The leader may let a follower send the snapshot.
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

    // The leader learns that S3 is behind, and delegates the snapshot to S2.
    let state = state.after(Action::Heartbeat(S1));
    let state = state.settled_until(|state| sent_snapshot(state).is_some());
    let snapshot = sent_snapshot(&state).expect("a follower sends a snapshot");
    assert_eq!((snapshot.value.from, snapshot.value.to), (node_id(S2), node_id(S3)));

    // While the snapshot is held back, time passes, and only S3 renews its promise.
    let state = state.without_messages().after(Action::AdvanceClocks(0));
    let state = state.with_rules(Rules { links: vec![(S1, S3)], ..rules.clone() });
    let state = state.after(Action::Heartbeat(S1)).settled().with_rules(rules);

    let bounds =
        Bounds { term_max: 2, elections: 1, heartbeats: 0, crashes: 1, clock_steps: 1, ..BOUNDS };
    state.with_message(snapshot).with_bounds(bounds)
}
