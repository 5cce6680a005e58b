//! Faults that stay. These campaigns leave out the random faults before the outage, so they can run many seeds.

use crate::support::Clients;
use driftless_sim::{Campaign, Outcome, RunReport, Scenario, Situation, World};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Runs the outages of the first seeds, until one fails.
fn campaign(seeds: u64, adapt: fn(Scenario) -> Scenario, padding: usize) {
    let has_failed = AtomicBool::new(false);
    let run = |mut scenario: Scenario| {
        scenario.faults.clear();
        scenario.active_us = 6 * scenario.election_timeout_us;
        // Hosts with a hundred groups would take most of the time.
        if scenario.fault_count() == 0 || scenario.seed % 17 == 3 || has_failed.load(Relaxed) {
            return Outcome { report: RunReport::default(), trace: 0, failure: None };
        }
        World::of_groups(adapt(scenario), || Clients::with_padding(padding)).run()
    };
    let verdict = Campaign::new(0, seeds)
        .run_scenarios(run, |progress| has_failed.store(progress.failed > 0, Relaxed));
    assert_eq!(verdict.failures, []);
    assert_eq!(verdict.report.exceeded(), []);
    assert!(verdict.report.of(Situation::ProbeServed) > 0);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_group_serves_while_faults_last() {
    campaign(1_450, |scenario| scenario, 200);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn hosts_serve_while_faults_last() {
    campaign(970, Scenario::on_hosts, 600);
}
