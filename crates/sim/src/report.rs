//! What has happened in some runs.

use crate::allowance::{Allowance, UsedAllowances};
use crate::situation::{Required, Situation};
use std::fmt;

/// The number of occurrences of each situation, and of each allowance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    counts: Vec<u64>,
    /// The number of runs that have used each allowance.
    uses: [u64; Allowance::ALL.len()],
    with_default_options: Share,
    with_random_options: Share,
    /// Number of simulations.
    pub worlds: u64,
    /// Number of events in them.
    pub events: u64,
    /// Virtual time in them, in microseconds.
    pub virtual_us: u64,
    /// Client operations whose histories were checked.
    pub operations: u64,
}

/// The share of some runs in which members had to serve while faults lasted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Share {
    demanding: u64,
    runs: u64,
}

impl Share {
    fn add(&mut self, other: Self) {
        self.demanding += other.demanding;
        self.runs += other.runs;
    }
}

impl Default for RunReport {
    fn default() -> Self {
        Self {
            counts: vec![0; Situation::ALL.len()],
            uses: [0; Allowance::ALL.len()],
            with_default_options: Share::default(),
            with_random_options: Share::default(),
            worlds: 0,
            events: 0,
            virtual_us: 0,
            operations: 0,
        }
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

    /// The number of runs that have used `allowance`.
    pub fn uses_of(&self, allowance: Allowance) -> u64 {
        self.uses[allowance as usize]
    }

    /// The allowances that were used more often than their highest rates permit.
    pub fn exceeded(&self) -> Vec<Allowance> {
        let all = Allowance::ALL.iter().copied();
        all.filter(|allowance| allowance.is_exceeded_by(self.uses_of(*allowance), self.worlds))
            .collect()
    }

    /// Counts what a single run has owed, at its end.
    pub(crate) fn count_progress(&mut self, has_default_options: bool, used: &UsedAllowances) {
        used.iter().for_each(|allowance| self.uses[allowance as usize] += 1);

        let is_demanding =
            self.of(Situation::ServedUnderFaults) > 0 && self.of(Situation::Forgiven) == 0;
        let share = if has_default_options {
            &mut self.with_default_options
        } else {
            &mut self.with_random_options
        };
        share.add(Share { demanding: u64::from(is_demanding), runs: 1 });
    }

    /// The uses of the allowances, and the share of the runs that have demanded progress under lasting faults.
    /// `{:#}` omits the allowances that were not used.
    pub fn progress(&self) -> impl fmt::Display {
        ProgressText(self)
    }

    /// Adds the counts of another report.
    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        for (mine, theirs) in self.uses.iter_mut().zip(&other.uses) {
            *mine += theirs;
        }
        self.with_default_options.add(other.with_default_options);
        self.with_random_options.add(other.with_random_options);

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

/// `{:#}` omits the situations and allowances that did not occur.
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
        ProgressText(self).fmt(f)
    }
}

struct ProgressText<'a>(&'a RunReport);

impl fmt::Display for ProgressText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(report) = self;
        for &allowance in Allowance::ALL {
            let uses = report.uses_of(allowance);
            if uses > 0 || !f.alternate() {
                writeln!(f, "{uses:>12}  runs used the allowance: {}", allowance.statement())?;
            }
        }

        let shares =
            [("default", report.with_default_options), ("random", report.with_random_options)];
        for (options, Share { demanding, runs }) in shares {
            if runs > 0 {
                let percent = 100.0 * demanding as f64 / runs as f64;
                writeln!(
                    f,
                    "{demanding:>12}  of {runs} runs with {options} options ({percent:.1}%) \
                     had to serve under lasting faults"
                )?;
            }
        }
        Ok(())
    }
}
