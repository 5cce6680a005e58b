//! Two data members and a witness: after the loss of any one of them, the others continue and
//! have every acknowledged write.

use crate::support::Clients;
use driftless_sim::scenario::{Fault, PlannedFault, RequestedChange, Target};
use driftless_sim::{RunReport, Scenario, Situation, World};

/// Every sixteenth seed is such a simulation.
fn seeds(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(|number| 16 * number + 15)
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_group_with_a_witness_tolerates_any_single_loss() {
    let mut report = RunReport::default();
    for seed in seeds(40) {
        let outcome = World::of_scenario(Scenario::draw(seed), Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    for situation in [Situation::LostBesideWitness, Situation::SurvivedOneLoss] {
        assert!(report.of(situation) >= 140, "{}: {report}", situation.text());
    }
}

/// Three data voters and a witness may not survive a lost disk. Two requests can lead there together, although
/// neither does alone.
#[test]
fn the_operator_counts_a_requested_witness_before_it_demotes_a_voter() {
    let requests = [RequestedChange::AddWitness, RequestedChange::Demote(Target::Member(2))];
    for (members, demotions) in [(4, 0), (5, 1)] {
        let faults = requests.map(|requested| PlannedFault {
            at_us: 5_000_000,
            fault: Fault::Change { requested, pick: 0, cut_us: 0 },
        });
        let scenario = Scenario {
            members,
            loses_disks: true,
            faults: faults.into(),
            active_us: 10_000_000,
            ..Scenario::without_faults(0)
        };
        let outcome = World::of_scenario(scenario, Clients::default()).run();
        assert_eq!(outcome.failure, None);
        assert_eq!(outcome.report.of(Situation::WitnessAdded), 1, "{members} members");
        assert_eq!(outcome.report.of(Situation::Demoted), demotions, "{members} members");
    }
}
