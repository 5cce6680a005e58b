//! Reduces a failing simulation: removes faults as long as it still fails.

use crate::property::Failure;
use crate::scenario::Scenario;
use crate::world::Outcome;

/// A failing simulation with as few faults as could be found.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The remaining faults, counted from 0, for [`Scenario::with_faults`].
    pub faults: Vec<usize>,
    /// The failure with these faults.
    pub failure: Failure,
    /// Number of simulations that were tried.
    pub tried: u64,
}

/// Removes faults, first many at once and then one by one, as long as the simulation violates
/// the same property. A failure of progress also keeps its kind, such as a move that does not end, and a panic
/// keeps its message. Calls `run` at most about `worlds_max` times.
///
/// Returns `None` if the scenario does not fail at all.
pub fn shrink(
    scenario: &Scenario,
    run: impl Fn(Scenario) -> Outcome,
    worlds_max: u64,
) -> Option<Shrunk> {
    remove_faults(&scenario.fault_times_us(), worlds_max, &|kept| run(scenario.with_faults(kept)))
}

/// `times_us` has the beginning of each fault, and `run` simulates the faults with the given numbers.
fn remove_faults(
    times_us: &[u64],
    worlds_max: u64,
    run: &dyn Fn(&[usize]) -> Outcome,
) -> Option<Shrunk> {
    let mut tried = 0;
    let mut fails = |faults: &[usize], as_before: Option<&str>| {
        if tried >= worlds_max {
            return None;
        }
        tried += 1;
        let failure = run(faults).failure?;
        as_before.is_none_or(|kind| kind == failure.kind()).then_some(failure)
    };
    let mut kept: Vec<usize> = (0..times_us.len()).collect();
    let mut failure = fails(&kept, None)?;
    let kind = failure.kind();
    // Faults after the failure cannot have caused it.
    kept.retain(|number| times_us[*number] <= failure.at_us);
    match fails(&kept, Some(&kind)) {
        Some(same) => failure = same,
        None => kept = (0..times_us.len()).collect(),
    }
    let mut size = kept.len().div_ceil(2);
    while size > 0 {
        let mut from = 0;
        let mut smaller = false;
        while from < kept.len() {
            let until = (from + size).min(kept.len());
            let without = [&kept[..from], &kept[until..]].concat();
            if let Some(still) = fails(&without, Some(&kind)) {
                (kept, failure, smaller) = (without, still, true);
            } else {
                from = until;
            }
        }
        if !(smaller && size == 1) {
            size /= 2;
        }
    }
    Some(Shrunk { faults: kept, failure, tried })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stall::Stall;
    use crate::{Property, RunReport};

    #[test]
    fn a_failure_of_progress_keeps_its_kind() {
        let run = |faults: &[usize]| {
            let stall = if faults.contains(&2) { Stall::Move } else { Stall::Service };
            let detail = faults.len().to_string();
            let failure = Some(Failure {
                property: Property::Liveness,
                stall: Some(stall),
                at_us: 0,
                detail,
            });
            Outcome { report: RunReport::default(), trace: 0, failure }
        };
        assert_eq!(remove_faults(&[0; 5], u64::MAX, &run).unwrap().faults, [2]);
    }

    #[test]
    fn a_panic_keeps_its_message_but_not_its_numbers() {
        let run = |faults: &[usize]| {
            let what = if faults.contains(&2) { "is not committed" } else { "is missing" };
            let detail = format!("entry {} {what}\n  left: {faults:?}", 4 * faults.len());
            let failure =
                Some(Failure { property: Property::NoPanic, stall: None, at_us: 0, detail });
            Outcome { report: RunReport::default(), trace: 0, failure }
        };
        assert_eq!(remove_faults(&[0; 5], u64::MAX, &run).unwrap().faults, [2]);
    }
}
