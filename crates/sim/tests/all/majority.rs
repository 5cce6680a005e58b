//! With default options, a healthy majority serves within seconds, and a failover is quick.

use crate::support::Clients;
use driftless_node::raft::{Role, Term};
use driftless_sim::internal::{DEFAULT_OPTIONS_SEEDS, Observation, Observer, WORLDS_TO_MEET_ALL};
use driftless_sim::scenario::{Fault, PlannedFault, Target};
use driftless_sim::{
    Allowance, AllowanceKind, Campaign, Outcome, RunReport, Scenario, Situation, World,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// The scenario without its random faults, so that a campaign can run many seeds.
fn shortened(mut scenario: Scenario) -> Scenario {
    scenario.faults.clear();
    scenario.active_us = 3 * SECOND;
    scenario
}

/// Runs the first seeds, until one fails.
fn campaign(seeds: u64, adapt: fn(Scenario) -> Scenario) {
    let has_failed = AtomicBool::new(false);
    let verdict = Campaign::new(DEFAULT_OPTIONS_SEEDS.start, seeds).run_scenarios(
        |scenario| {
            // Hosts with a hundred groups would take most of the time.
            if scenario.seed % 17 == 3 || has_failed.load(Relaxed) {
                return Outcome { report: RunReport::default(), trace: 0, failure: None };
            }
            World::of_groups(adapt(shortened(scenario)), Clients::default).run()
        },
        |progress| has_failed.store(progress.failed > 0, Relaxed),
    );
    assert_eq!(verdict.failures, []);
    assert_eq!(verdict.report.exceeded(), []);
    assert!(verdict.report.of(Situation::ProbeServed) > 0);
    for &allowance in
        Allowance::ALL.iter().filter(|allowance| allowance.kind() == AllowanceKind::Extreme)
    {
        assert_eq!(verdict.report.uses_of(allowance), 0, "{allowance:?}");
    }
}

#[test]
fn only_a_campaign_with_random_options_requires_all_situations() {
    let do_nothing = |_| Outcome { report: RunReport::default(), trace: 0, failure: None };
    let verdict = |from| Campaign::new(from, WORLDS_TO_MEET_ALL).run_scenarios(do_nothing, |_| {});

    assert!(verdict(DEFAULT_OPTIONS_SEEDS.start).is_good());
    assert!(!verdict(0).is_good());
}

#[test]
fn a_healthy_majority_of_members_serves() {
    campaign(60, |scenario| scenario);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_healthy_majority_of_hosts_serves() {
    campaign(100, Scenario::on_hosts);
}

/// A full leader hands over only to a member that has had space for ten seconds, which it measures with its own clock.
#[test]
fn a_full_leader_with_a_slow_clock_hands_over_after_all_disks_were_full() {
    campaign(10, |mut scenario| {
        let target = Target::Leader(1);
        let faults = [
            (SECOND, Fault::ClockRate { target, rate_ppm: 500_000 }),
            (2 * SECOND, Fault::FullDiskOfAll { for_us: 500 * MILLI, spare_bytes: 0 }),
            (2_900 * MILLI, Fault::FullDisk { target, for_us: SECOND, spare_bytes: 0 }),
        ];
        scenario.faults = faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into();
        scenario
    });
}

#[test]
fn half_of_all_seeds_have_default_options() {
    let count = (0..2_000).filter(|seed| Scenario::draw(*seed).has_default_options).count();
    assert!((930..1_070).contains(&count), "{count}");
}

/// Measures the time from a fault until a later leader has committed an entry.
struct Failover {
    fault_at_us: u64,
    term_before: Term,
    took_us: Option<u64>,
}

impl Observer for Failover {
    fn observe(&mut self, at_us: u64, what: Observation<'_>) {
        let Observation::Step { member, .. } = what else { return };
        let raft = member.node.unwrap().raft();
        let committed = raft.log_terms().term_at(raft.commit_index());
        if at_us < self.fault_at_us {
            self.term_before = self.term_before.max(raft.term());
        } else if raft.role() == Role::Leader && committed > Some(self.term_before) {
            self.took_us.get_or_insert(at_us - self.fault_at_us);
        }
    }
}

fn median_failover_us(fault: Fault) -> u64 {
    let mut times_us = Vec::new();
    for seed in DEFAULT_OPTIONS_SEEDS.take(21) {
        let mut scenario = shortened(Scenario::draw(seed));
        let fault_at_us = SECOND + seed % 21 * 5 * MILLI;
        scenario.faults.push(PlannedFault { at_us: fault_at_us, fault });
        scenario.active_us = 5 * SECOND;
        scenario.think_us_max = 200 * MILLI;
        scenario.zones = 1;

        let mut failover = Failover { fault_at_us, term_before: Term(0), took_us: None };
        let outcome =
            World::of_scenario(scenario, Clients::default()).observed(&mut failover).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        times_us.push(failover.took_us.unwrap_or(u64::MAX));
    }
    times_us.sort_unstable();
    println!("failovers in microseconds: {times_us:?}");
    times_us[times_us.len() / 2]
}

#[test]
fn the_median_failover_after_a_killed_leader_takes_a_tenth_of_an_election_timeout_at_most() {
    let median_us =
        median_failover_us(Fault::Crash { target: Target::Leader(1), for_us: 4 * SECOND });
    assert!((10 * MILLI..100 * MILLI).contains(&median_us), "{median_us}");
}

#[test]
fn the_median_failover_after_a_silent_leader_takes_little_more_than_an_election_timeout() {
    let median_us =
        median_failover_us(Fault::Pause { target: Target::Leader(1), for_us: 4 * SECOND });
    assert!((900 * MILLI..1_500 * MILLI).contains(&median_us), "{median_us}");
}
