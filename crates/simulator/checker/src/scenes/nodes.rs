//! Three voters that are configured and driven as in a node.

use super::membership::{changes, remove};
use crate::action::Action;
use crate::bounds::Bounds;
use crate::profile::Profile;
use crate::rules::Rules;
use crate::state::State;

/// Two elections depose a quiesced leader, because both followers must have lost it.
pub(crate) const FAILOVER: Bounds = Bounds { term_max: 2, elections: 2, ..Bounds::NOTHING };

/// The defaults of a node. A step of the clocks is an election timeout.
pub(crate) fn rules() -> Rules {
    Rules {
        pre_vote: true,
        check_quorum: true,
        snapshots_from_followers: true,
        append_heard: true,
        clock_steps: vec![(vec![4; 3], None)],
        changes: changes(&[&[remove(1)], &[remove(2)], &[remove(3)]]),
        ..Rules::default()
    }
}

/// S1 has led for a heartbeat interval without a request. If the profile allows it, the next
/// heartbeat quiesces the cluster.
pub(crate) fn idle(profile: Profile, bounds: Bounds, rules: Rules) -> State {
    let clock_steps = vec![(vec![1; 3], None)];
    let before = Rules { clock_steps, links: Vec::new(), ..rules.clone() };
    let state = State::with_leader_in(profile, 3, 0, Bounds::UNLIMITED, before);
    state.after(Action::AdvanceClocks(0)).with_rules(rules).with_bounds(bounds)
}

/// S1 has just quiesced, and its announcements are in flight.
pub(crate) fn quiesced(profile: Profile, bounds: Bounds, rules: Rules) -> State {
    let state = idle(profile, Bounds::UNLIMITED, rules).after(Action::Heartbeat(0));
    assert!(state.members[0].value.raft.is_quiesced(), "the leader must have quiesced");
    state.with_bounds(bounds)
}

/// S1 has quiesced with its followers, and is then cut off from them.
pub(crate) fn leader_cut_off(bounds: Bounds, rules: Rules) -> State {
    let state = quiesced(Profile::Host, bounds, rules.clone()).settled();
    state.with_rules(Rules { links: vec![(1, 2)], ..rules })
}
