//! Three voters that serve reads, by a quorum round or by a lease.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::rules::Rules;
use crate::state::State;

/// A read and an election.
pub(crate) const BOUNDS: Bounds = Bounds { term_max: 2, elections: 1, reads: 1, ..Bounds::NOTHING };

/// The leader asks a quorum for each read.
pub(crate) fn by_quorum(bounds: Bounds) -> State {
    State::with_leader(3, 0, bounds, Rules { append_heard: true, ..Rules::default() })
}

/// The leader holds a lease. In two units of time a slow clock advances by one, and a fast
/// clock by three.
pub(crate) fn by_lease(bounds: Bounds) -> State {
    let clock_steps = [[1, 3, 3], [3, 1, 1]].map(|steps| (steps.to_vec(), None)).into();
    let rules = Rules { append_heard: true, lease: true, clock_steps, ..Rules::default() };
    State::with_leader(3, 0, bounds, rules)
}

/// The leader holds a lease, and its machine is suspended for longer than the lease lasts.
pub(crate) fn leader_suspended() -> State {
    let state = by_lease(Bounds { clock_steps: 1, ..BOUNDS });
    let clock_steps = vec![(vec![0, 6, 6], Some(0))];
    let rules = Rules { clock_steps, ..state.rules().clone() };
    state.with_rules(rules)
}

/// Only the leader knows that its second entry is committed.
pub(crate) fn commit_known_to_leader_only() -> State {
    let state = by_quorum(Bounds { proposals: 1, ..BOUNDS }).after(Action::Propose(0));
    let is_committed = |state: &State| state.members[0].value.raft.commit_index().0 > 1;
    state.settled_until(is_committed).without_messages().with_bounds(BOUNDS)
}

/// Two reads, a proposal, and no connection to S3.
pub(crate) fn two_connected() -> State {
    let bounds = Bounds { term_max: 1, elections: 0, proposals: 1, reads: 2, ..BOUNDS };
    let state = by_quorum(bounds);
    let rules = Rules { links: vec![(0, 1)], ..state.rules().clone() };
    state.with_rules(rules)
}
