//! Compares the deep search with the plain search: both reach the same members and histories, and
//! their counterexamples have the same length.

use super::lost_disks::small_with_redelivery;
use super::stories::scenes;
use crate::coverage::Coverage;
use crate::deep::{self, MEMBERS_MAX};
use crate::profile::Profile;
use crate::scenes::nodes;
use crate::symmetry::Symmetry;
use crate::{Limits, ReplayError, State, replay, search, search_deep};
use std::collections::BTreeSet;

fn small_scenes() -> impl Iterator<Item = State> {
    scenes().into_iter().filter(|scene| scene.members.len() <= MEMBERS_MAX)
}

/// The fingerprints of the members and histories of all states. Of states with the same `key`, only one is expanded.
fn all(start: &State, key: fn(&mut Symmetry, &State) -> u64) -> BTreeSet<u64> {
    let start = start.clone().with_crashes_ruled_out();
    let mut symmetry = Symmetry::of(&start);
    let mut found = BTreeSet::from([symmetry.members_fingerprint(&start)]);
    let mut visited = BTreeSet::from([key(&mut symmetry, &start)]);
    let mut frontier = vec![start];
    while let Some(state) = frontier.pop() {
        for action in state.enabled() {
            let reached = state.successor(action, &mut Coverage::new()).unwrap();
            if visited.insert(key(&mut symmetry, &reached)) {
                found.insert(symmetry.members_fingerprint(&reached));
                frontier.push(reached);
            }
        }
    }
    found
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_deep_search_reaches_all_members_and_histories_in_ci() {
    for scene in small_scenes().chain([small_with_redelivery()]) {
        let right = scene.with_mutation(None);
        let (found, all) = (deep::visited(&right), all(&right, Symmetry::fingerprint));
        assert!(found == all, "{} of {} within {}", found.len(), all.len(), right.bounds());
    }
}

#[test]
fn symmetry_loses_no_state_of_a_quiesced_cluster() {
    let scene = nodes::quiesced(Profile::Host, nodes::FAILOVER, nodes::rules());
    assert_eq!(Symmetry::of(&scene).size(), 2);
    assert_eq!(deep::visited(&scene), all(&scene, |_, state| state.fingerprint()));
}

#[test]
fn the_deep_search_finds_counterexamples_as_short() {
    for scene in small_scenes() {
        let plain = search(&scene, Limits::states(400_000)).counterexample.unwrap();
        let deep = search_deep(&scene, Limits::states(400_000)).counterexample;
        let deep = deep.unwrap_or_else(|| panic!("not found: {}", plain.violation));
        assert_eq!(deep.steps.len(), plain.steps.len(), "{}", plain.violation);
        assert_eq!(deep.violation.invariant, plain.violation.invariant);
        let story = deep.story();
        let again = replay(&story, scene.rules()).err();
        assert_eq!(again, Some(ReplayError::Violation(deep.violation)), "of this story:\n{story}");
    }
}
