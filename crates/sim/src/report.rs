//! What has happened in some runs.

use crate::situation::{Required, Situation};
use std::fmt;

/// The number of occurrences of each situation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    counts: Vec<u64>,
    /// Number of simulations.
    pub worlds: u64,
    /// Number of events in them.
    pub events: u64,
    /// Virtual time in them, in microseconds.
    pub virtual_us: u64,
    /// Client operations whose histories were checked.
    pub operations: u64,
}

impl Default for RunReport {
    fn default() -> Self {
        let counts = vec![0; Situation::ALL.len()];
        Self { counts, worlds: 0, events: 0, virtual_us: 0, operations: 0 }
    }
}

impl RunReport {
    /// For one simulation that is about to begin.
    pub(crate) fn of_one_world() -> Self {
        Self { worlds: 1, ..Self::default() }
    }

    /// Counts one occurrence.
    pub(crate) fn count(&mut self, situation: Situation) {
        self.counts[situation as usize] += 1;
    }

    /// The number of occurrences.
    pub fn of(&self, situation: Situation) -> u64 {
        self.counts[situation as usize]
    }

    /// Adds the counts of another report.
    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        self.worlds += other.worlds;
        self.events += other.events;
        self.virtual_us += other.virtual_us;
        self.operations += other.operations;
    }

    /// The situations that a large campaign requires, and that never occurred.
    pub fn missing(&self) -> Vec<Situation> {
        self.missing_of(Required::OnMembers)
    }

    /// The same for a campaign of hosts.
    #[doc(hidden)]
    pub fn missing_on_hosts(&self) -> Vec<Situation> {
        self.missing_of(Required::OnHosts)
    }

    fn missing_of(&self, required: Required) -> Vec<Situation> {
        let is_missing = |it: &Situation| it.required() == required && self.of(*it) == 0;
        Situation::ALL.iter().copied().filter(is_missing).collect()
    }
}

/// `{:#}` omits the situations that did not occur.
impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} simulations, {} events, {} s of virtual time, {} client operations",
            self.worlds,
            self.events,
            self.virtual_us / 1_000_000,
            self.operations
        )?;
        for &situation in Situation::ALL {
            let count = self.of(situation);
            if count > 0 || !f.alternate() && situation.required() != Required::OnHosts {
                writeln!(f, "{count:>12}  {}", situation.text())?;
            }
        }
        Ok(())
    }
}
