//! The assertions about searches.

use crate::{Limits, SearchReport, State, search, search_deep};
use std::cell::Cell;

/// A name, and the first state.
pub(crate) type Scene = (&'static str, State);

/// For searches that run with the tests.
pub(crate) const STATES_MAX: usize = 3_000_000;
/// For `cargo xtask check --deep`: about ten gibibytes, and an hour.
const DEEP_STATES_MAX: usize = 300_000_000;

/// Asserts that the search ends without a violation, and reaches all of these situations.
pub(crate) fn holds(name: &str, state: &State, situations: &[&str]) {
    check(name, &search(state, Limits::states(STATES_MAX)), situations);
}

/// Checks that a deep search within wide bounds finds no violation, and reaches the situations.
pub(crate) fn holds_deep(name: &str, state: &State, situations: &[&str]) {
    println!("{name}: {}", state.bounds());
    let proceed = &progress();
    let limits = Limits { states_max: DEEP_STATES_MAX, proceed, ..Limits::NONE };
    check(name, &search_deep(state, limits), situations);
}

fn check(name: &str, report: &SearchReport, situations: &[&str]) {
    holds_so_far(name, report);
    assert!(report.exhausted, "{name}: the search did not end within its limits");
    for situation in situations {
        assert!(has_reached(report, situation), "{name}: never reached: {situation}");
    }
}

pub(crate) fn has_reached(report: &SearchReport, situation: &str) -> bool {
    report.coverage.get(situation).is_some_and(|&times| times > 0)
}

/// Asserts that the search has found no violation so far.
pub(crate) fn holds_so_far(name: &str, report: &SearchReport) {
    print(name, report);
    if let Some(counterexample) = &report.counterexample {
        println!("{}", counterexample.narration());
        panic!("{name}: {}", counterexample.violation);
    }
}

pub(crate) fn print(name: &str, report: &SearchReport) {
    println!(
        "{name}: {} states ({} maximal), {} actions deep, exhausted: {}; {} renamings, at most {} \
         wide, {} bytes a state",
        report.states,
        report.maximal,
        report.depth,
        report.exhausted,
        report.symmetry,
        report.widest,
        report.bytes / report.states.max(1),
    );
    println!("  actions: {:?}", report.actions);
    println!("  situations: {:?}", report.coverage);
    if let Some(counterexample) = &report.counterexample {
        println!("  {} after {} actions", counterexample.violation, counterexample.steps.len());
    }
}

/// Prints the progress of a long search, once for each depth.
pub(crate) fn progress() -> impl Fn(&SearchReport) -> bool {
    let printed = Cell::new(0);
    move |report| {
        if printed.replace(report.depth) != report.depth {
            let SearchReport { depth, states, maximal, bytes, .. } = report;
            println!("  {depth} deep: {states} states, {maximal} maximal, {} MB", bytes >> 20);
        }
        true
    }
}
