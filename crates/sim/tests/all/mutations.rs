//! Mutations of the simulated environment. Each must be detected within a maximum number of
//! simulations. For those that are listed in `docs/contributors/faults.md` the test prints a row
//! for `cargo xtask mutations`.

use crate::drawn::with_random_faults;
use crate::support::Clients;
use driftless_sim::internal::shrink;
use driftless_sim::scenario::{Fault, PlannedFault, Sabotage, Target};
use driftless_sim::{Property, Scenario, World};

/// Adds a mutation, and the settings and faults that it needs to have an effect.
fn mutated(drawn: Scenario, sabotage: Sabotage) -> Scenario {
    // A simulation that does not recover from its mutation should end soon.
    let settle_us = 20_000_000;
    let mut scenario = Scenario { sabotage: Some(sabotage), settle_us, ..drawn };
    match sabotage {
        Sabotage::HideWipe if scenario.members > 2 => {
            // Usually the peers detect it, or the leader soon restores the entries. So all disks are lost in turn.
            for member in 1..=scenario.members {
                let fault =
                    Fault::WipeDisk { target: Target::Member(member), is_replacement: false };
                let at_us = scenario.active_us * member / (scenario.members + 1);
                scenario.add(at_us, fault);
                leave_with_laggards(&mut scenario, member, at_us);
            }
        }
        Sabotage::StopClocks => suspend_leaders(&mut scenario),
        Sabotage::CompleteByIndex => isolate_leaders(&mut scenario, 60),
        // Without pre-votes there are rival candidates.
        Sabotage::Misroute => {
            scenario.pre_vote = false;
            isolate_leaders(&mut scenario, 1);
        }
        _ => {}
    }
    scenario
}

/// From `at_us` on, `member` reaches only members that have missed the last entries. They are a majority together.
fn leave_with_laggards(scenario: &mut Scenario, member: u64, at_us: u64) {
    const LAG_US: u64 = 1_500_000;
    for distance in 0..scenario.members - 1 {
        let target = Target::Member((member + distance) % scenario.members + 1);
        let lags = distance < (scenario.members - 1) / 2;
        let (at_us, for_us) =
            if lags { (at_us.saturating_sub(LAG_US), LAG_US) } else { (at_us, 2 * LAG_US) };
        scenario.add(at_us, Fault::Isolate { target, for_us });
    }
}

/// Causes one election after another, with writes of the last leader still in progress on slow
/// disks.
fn isolate_leaders(scenario: &mut Scenario, disk_slowness: u64) {
    scenario.think_us_max = 20_000;
    scenario.disk_us_max = 15_000;
    scenario.election_timeout_us = 150_000;
    scenario.heartbeat_interval_us = 30_000;
    for second in 1..scenario.active_us / 1_000_000 {
        let at_us = second * 1_000_000;
        let target = Target::Leader(1);
        let fault = Fault::Isolate { target, for_us: 500_000 };
        scenario.add(at_us, fault);
        for target in (1..=scenario.members).map(Target::Member) {
            let fault = Fault::SlowDisk { target, factor: disk_slowness, for_us: 1_000_000 };
            scenario.add(at_us, fault);
        }
    }
}

/// Suspends leaders that hold a lease for as long as it takes to elect others.
fn suspend_leaders(scenario: &mut Scenario) {
    scenario.lease_drift_ppm = Some(200);
    scenario.clock_rates_ppm.fill(1_000_000);
    let is_clock_rate = |planned: &PlannedFault| matches!(planned.fault, Fault::ClockRate { .. });
    scenario.faults.retain(|planned| !is_clock_rate(planned));
    for second in (1..scenario.active_us / 1_000_000).step_by(3) {
        let fault = Fault::Suspend { target: Target::Leader(1), for_us: 2_000_000 };
        scenario.add(second * 1_000_000, fault);
    }
}

/// Runs simulations with a mutation until one of them violates an expected property. Returns
/// its scenario.
fn detect(
    sabotage: Sabotage,
    unchecked: &[Property],
    seeds: u64,
    is_expected: impl Fn(Property) -> bool,
) -> (Scenario, Property) {
    let mut others = Vec::new();
    for drawn in with_random_faults(0).take(seeds as usize) {
        let scenario = Scenario { unchecked: unchecked.to_vec(), ..mutated(drawn, sabotage) };
        match World::of_scenario(scenario.clone(), Clients::default()).run().failure {
            Some(failure) if is_expected(failure.property) => return (scenario, failure.property),
            failure => others.extend(failure.map(|failure| failure.property)),
        }
    }
    panic!(
        "{sabotage:?} was not detected with {seeds} seeds; unchecked: {unchecked:?}; other \
         violations: {others:?}"
    );
}

/// A mutation, and the expected results.
struct Mutation {
    sabotage: Sabotage,
    /// Its numbers in `docs/contributors/faults.md`, with the description of each.
    rows: &'static [(u8, &'static str)],
    /// The properties that may be violated first.
    violates: &'static [Property],
    /// The maximum number of seeds until it is detected.
    seeds: u64,
}

const fn mutation(
    sabotage: Sabotage,
    rows: &'static [(u8, &'static str)],
    violates: &'static [Property],
    seeds: u64,
) -> Mutation {
    Mutation { sabotage, rows, violates, seeds }
}

const ACKNOWLEDGES_EARLY: &[(u8, &str)] = &[
    (4, "a record is reported as durable before it is written, and a follower acknowledges it"),
    (5, "a record is reported as durable before it is written, and a leader counts itself"),
    (38, "a record is reported as durable before it is written, and its entries are applied"),
];

const MUTATIONS: &[Mutation] = &[
    mutation(Sabotage::DropSyncs, &[], &[Property::Starts, Property::DurableSurvives], 20),
    mutation(
        Sabotage::ForgetVote,
        &[(2, "the vote is not persisted, and lost at a restart")],
        &[Property::HardStateMonotonic, Property::ElectionSafety],
        20,
    ),
    mutation(
        Sabotage::ForgetTerm,
        &[(3, "the term is not persisted, and lost at a restart")],
        &[Property::HardStateMonotonic, Property::ElectionSafety],
        20,
    ),
    mutation(
        Sabotage::ReadWithoutBarrier,
        &[(19, "reads are served without confirming the leadership")],
        &[Property::Linearizable],
        20,
    ),
    mutation(Sabotage::ApplyTwice, &[], &[Property::Linearizable, Property::SameState], 20),
    mutation(Sabotage::SkipApply, &[], &[Property::Linearizable, Property::SameState], 20),
    mutation(
        Sabotage::AcknowledgeEarly,
        ACKNOWLEDGES_EARLY,
        &[Property::CommittedIsDurable, Property::AppliedIsDurable],
        20,
    ),
    mutation(Sabotage::SwallowAnswer, &[], &[Property::AnsweredOnce], 20),
    mutation(
        Sabotage::HideDrift,
        &[(22, "leases ignore clock drift: one clock runs four times slower than the others")],
        &[Property::OneLease],
        200,
    ),
    mutation(
        Sabotage::StopClocks,
        &[(22, "clocks stop while a machine is suspended, so its lease does not expire")],
        &[Property::OneLease],
        100,
    ),
    mutation(Sabotage::OneZone, &[], &[Property::CommittedIsDurable], 100),
    mutation(
        Sabotage::HideWipe,
        &[(28, "a member with a wiped disk returns under its old incarnation")],
        &[Property::LeaderCompleteness, Property::CommittedIsDurable],
        200,
    ),
    mutation(
        Sabotage::PurgeEarly,
        &[(24, "the log is purged before the snapshot is durable, and the power fails in between")],
        &[Property::Starts, Property::DurableSurvives],
        100,
    ),
    mutation(
        Sabotage::SnapshotWithOldSidecar,
        &[(25, "a snapshot lacks the newest sessions and members")],
        &[Property::StateMachineSafety, Property::AppliedAtMostOnce],
        20,
    ),
    mutation(
        Sabotage::SnapshotWithoutMembership,
        &[(25, "a snapshot contains the founding membership instead of the current one")],
        &[Property::MembershipInForce],
        100,
    ),
    mutation(
        Sabotage::CompleteByIndex,
        &[(26, "the log matches completed writes by their index")],
        &[Property::CommittedIsDurable, Property::AppliedIsDurable],
        400,
    ),
    mutation(
        Sabotage::CompleteAhead,
        &[(27, "a write is reported as complete when the previous one completes")],
        &[Property::CommittedIsDurable, Property::AppliedIsDurable],
        20,
    ),
    mutation(
        Sabotage::Misroute,
        &[(35, "votes also reach members that they are not addressed to")],
        &[Property::ElectionSafety],
        100,
    ),
    mutation(
        Sabotage::ForgetMembership,
        &[(16, "a restart restores the founding membership")],
        &[Property::MembershipInForce],
        100,
    ),
];

#[test]
#[ignore = "long: .ci/run runs it"]
fn every_mutation_is_detected() {
    for Mutation { sabotage, rows, violates, seeds } in MUTATIONS {
        let (scenario, property) =
            detect(*sabotage, &[], *seeds, |property| violates.contains(&property));
        let seed = scenario.seed;
        println!("{sabotage:?} violates {property:?} with seed {seed}, within {seeds} runs");
        if rows.is_empty() {
            continue;
        }
        let settle_us = Scenario::draw(seed).settle_us;
        let unmutated = Scenario { sabotage: None, settle_us, ..scenario };
        let unmutated = World::of_scenario(unmutated, Clients::default()).run();
        assert_eq!(unmutated.failure, None, "without {sabotage:?}");
        for (number, description) in *rows {
            println!(
                "mutation\t{number}\t{description}\tsimulator: {property:?}\t{seeds} seeds\t\
                 seed {seed}\tthe same seed passes"
            );
        }
    }
}

/// The properties that need the global state of the simulation.
const GLOBAL_PROPERTIES: &[Property] = &[
    Property::AppliedIsDurable,
    Property::AppliedAtMostOnce,
    Property::CommittedIsDurable,
    Property::DurableSurvives,
    Property::ElectionSafety,
    Property::HardStateMonotonic,
    Property::LeaderAppendOnly,
    Property::LeaderCompleteness,
    Property::LogMatching,
    Property::MembershipInForce,
    Property::OneLease,
    Property::OneMembershipOpen,
    Property::ReadIsFresh,
    Property::SameState,
    Property::StateMachineSafety,
];

/// Without the global properties, a mutation that loses writes or returns stale data is visible
/// in the clients' history.
#[test]
#[ignore = "long: .ci/run runs it"]
fn mutations_are_visible_in_client_histories() {
    let mutations =
        [Sabotage::AcknowledgeEarly, Sabotage::HideWipe, Sabotage::SkipApply, Sabotage::HideDrift];
    for sabotage in mutations {
        detect(sabotage, GLOBAL_PROPERTIES, 1_000, |property| property == Property::Linearizable);
    }
}

/// Each of these properties detects the mutation while all other global properties are disabled.
#[test]
fn a_mutation_is_detected_by_several_properties() {
    for detecting in [
        Property::AppliedIsDurable,
        Property::CommittedIsDurable,
        Property::LeaderCompleteness,
        Property::StateMachineSafety,
    ] {
        let others = GLOBAL_PROPERTIES.iter().copied().filter(|other| *other != detecting);
        let others: Vec<_> = others.collect();
        detect(Sabotage::AcknowledgeEarly, &others, 100, |property| property == detecting);
    }
}

#[test]
fn a_failing_simulation_shrinks() {
    let (scenario, property) = detect(Sabotage::DropSyncs, &[], 20, |_| true);
    let run = |scenario| World::of_scenario(scenario, Clients::default()).run();
    let shrunk = shrink(&scenario, run, u64::MAX).expect("the simulation fails");
    assert_eq!(shrunk.failure.property, property);
    assert!(shrunk.faults.len() < scenario.faults.len(), "{shrunk:?} of {:?}", scenario.faults);
    let failure = |faults: &[usize]| {
        World::of_scenario(scenario.with_faults(faults), Clients::default()).run().failure
    };
    assert_eq!(failure(&shrunk.faults).expect("the shrunk simulation fails"), shrunk.failure);
    for without in &shrunk.faults {
        let fewer: Vec<_> = shrunk.faults.iter().copied().filter(|it| it != without).collect();
        let otherwise = failure(&fewer).is_none_or(|failure| failure.property != property);
        assert!(otherwise, "fault {without} is not needed: {shrunk:?}");
    }
}
