//! Two data members and a witness: after the loss of any one of them, the others continue and
//! have every acknowledged write.

use crate::support::Clients;
use driftless_sim::{Plan, RunReport, Situation, World};

/// Every sixteenth seed is such a simulation.
fn seeds(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(|number| 16 * number + 15)
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_group_with_a_witness_tolerates_any_single_loss() {
    let mut report = RunReport::default();
    for seed in seeds(40) {
        let outcome = World::new(Plan::draw(seed), Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    for situation in [Situation::LostBesideWitness, Situation::SurvivedOneLoss] {
        assert!(report.of(situation) >= 140, "{}: {report}", situation.text());
    }
}
