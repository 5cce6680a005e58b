//! Drawn scenarios for tests that need random faults, but not the checks under lasting faults.

use driftless_sim::Scenario;

/// The scenarios from the seed `first` on whose options are drawn, without their outages.
pub(crate) fn with_random_faults(first: u64) -> impl Iterator<Item = Scenario> {
    let drawn = (first..).map(Scenario::draw).filter(|scenario| !scenario.has_default_options);
    drawn.map(|scenario| Scenario { outage: Vec::new(), ..scenario })
}

/// The same without the scenarios that check a witness, in which nothing else may fail.
pub(crate) fn open_to_further_faults(first: u64) -> impl Iterator<Item = Scenario> {
    with_random_faults(first).filter(|scenario| scenario.seed % 16 != 15)
}
