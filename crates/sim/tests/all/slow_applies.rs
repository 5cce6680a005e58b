//! State machines that do not finish a batch for seconds, together with the other faults.

use crate::drawn::with_random_faults;
use crate::support::Clients;
use driftless_sim::World;
use driftless_sim::internal::{Observation, Observer};

/// Whether a leader has handed over because of its state machine.
struct HasHandedOver(bool);

impl Observer for HasHandedOver {
    fn observe(&mut self, _at_us: u64, what: Observation<'_>) {
        if let Observation::Step { member, notes, .. } = what
            && !notes.is_empty()
            && let Some(election) = member.node.and_then(|node| node.elections().next_back())
        {
            self.0 |= election.reason(|_| String::new()).ends_with("state machine is blocked");
        }
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn simulations_with_blocked_state_machines_succeed() {
    let mut has_handed_over = HasHandedOver(false);
    for scenario in with_random_faults(900_000_000).take(30) {
        let seed = scenario.seed;
        let world = World::of_scenario(scenario, Clients::default());
        assert_eq!(world.observed(&mut has_handed_over).run().failure, None, "seed {seed}");
    }
    assert!(has_handed_over.0);
}
