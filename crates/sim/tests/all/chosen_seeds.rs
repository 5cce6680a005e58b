//! Lets a developer choose the seeds of a campaign.

use std::ops::Range;

pub(crate) fn print_if_alone(line: &str, seeds: &Range<u64>) {
    if seeds.end - seeds.start == 1 {
        println!("{line}");
    }
}

/// `DRIFTLESS_TEST_SEEDS=FIRST..UNTIL` chooses other seeds. A single seed prints its events.
pub(crate) fn seeds(usual: Range<u64>) -> Range<u64> {
    let Ok(chosen) = std::env::var("DRIFTLESS_TEST_SEEDS") else { return usual };
    let (first, until) = chosen.split_once("..").unwrap();
    first.parse().unwrap()..until.parse().unwrap()
}
