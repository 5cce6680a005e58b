//! Tries new seeds with all three kinds of campaign, and sorts the failures by their kinds.

use driftless_sim::{Allowance, Failure, Outcome, RunReport, Scenario, Verdict};
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The kind of cluster that a seed simulates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Members,
    Hosts,
    Typed,
}

impl Subject {
    /// Hosts get the fewest seeds, because their runs are the longest. The period is a prime that no scenario uses.
    fn of(seed: u64) -> Self {
        match seed % 43 {
            0..3 => Self::Hosts,
            3..13 => Self::Typed,
            _ => Self::Members,
        }
    }

    fn run(self, seed: u64) -> Outcome {
        let scenario = Scenario::draw(seed);
        match self {
            Self::Members => crate::run(scenario, None, None),
            Self::Hosts => crate::run_bank(scenario.on_hosts(), None),
            Self::Typed => crate::run_bank(scenario, None),
        }
    }

    /// The command that repeats a run, without its seed.
    fn command(self) -> &'static str {
        match self {
            Self::Members => "driftless sim --seed",
            Self::Hosts => "driftless sim --hosts --seed",
            Self::Typed => "cargo xtask seeds --typed",
        }
    }
}

/// The result of a search. Each subject has its own verdict, so that the many runs of members do not dilute a rate of
/// the few runs of hosts.
#[derive(Debug, Default)]
pub struct Findings(BTreeMap<Subject, Verdict>);

/// Runs the seeds from `first` on, on all cores, for as long as `continues` returns true for the next seed.
pub fn search(first: u64, continues: &(dyn Fn(u64) -> bool + Sync)) -> Findings {
    let next = AtomicU64::new(first);
    let findings = Mutex::new(Findings::default());
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in seeds.take_while(|seed| continues(*seed)) {
            let outcome = Subject::of(seed).run(seed);
            // A search is long, so the causes can be examined while it continues.
            if let Some(failure) = &outcome.failure {
                eprintln!("seed {seed} fails: {}", failure.kind());
            }
            findings.lock().expect("a run catches its panics").add(seed, outcome);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, NonZeroUsize::get) {
            scope.spawn(work);
        }
    });
    findings.into_inner().expect("a run catches its panics")
}

impl Findings {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.0.entry(Subject::of(seed)).or_default().add(seed, outcome);
    }

    /// Whether no run has failed, and no allowance has exceeded its rate.
    pub fn is_good(&self) -> bool {
        self.0.values().all(Verdict::is_good)
    }

    fn write_forgiven(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_allowance: BTreeMap<Allowance, Vec<u64>> = BTreeMap::new();
        for &(seed, allowance) in self.0.values().flat_map(|verdict| &verdict.forgiven) {
            by_allowance.entry(allowance).or_default().push(seed);
        }

        for (allowance, seeds) in by_allowance {
            let is_exceeded =
                self.0.values().any(|verdict| verdict.report.exceeded().contains(&allowance));
            let label = if is_exceeded { "forgiven TOO OFTEN" } else { "forgiven" };
            writeln!(f, "{label} ({}): {}", seeds.len(), allowance.statement())?;
            write_commands(f, seeds)?;
            writeln!(f)?;
        }
        Ok(())
    }

    fn write_failures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut by_kind: BTreeMap<String, BTreeMap<u64, &Failure>> = BTreeMap::new();
        for (seed, failure) in self.0.values().flat_map(|verdict| &verdict.failures) {
            by_kind.entry(failure.kind()).or_default().insert(*seed, failure);
        }

        for (kind, failures) in by_kind {
            writeln!(f, "{kind} ({}):", failures.len())?;
            write_commands(f, failures.keys().copied())?;
            if let Some((seed, failure)) = failures.first_key_value() {
                writeln!(f, "seed {seed}: {failure}\n")?;
            }
        }
        Ok(())
    }
}

fn write_commands(f: &mut fmt::Formatter<'_>, seeds: impl IntoIterator<Item = u64>) -> fmt::Result {
    seeds.into_iter().try_for_each(|seed| writeln!(f, "  {} {seed}", Subject::of(seed).command()))
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut total = RunReport::default();
        self.0.values().for_each(|verdict| total.add(&verdict.report));
        writeln!(f, "{}", total.progress())?;
        self.write_forgiven(f)?;
        self.write_failures(f)?;

        let runs = |subject| self.0.get(&subject).map_or(0, |verdict| verdict.report.worlds);
        write!(
            f,
            "{} seeds of members, {} of hosts and {} of a typed state machine: {} failed",
            runs(Subject::Members),
            runs(Subject::Hosts),
            runs(Subject::Typed),
            self.0.values().map(|verdict| verdict.failures.len()).sum::<usize>()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_sim::{Property, Stall};

    #[test]
    fn failures_of_one_kind_stand_together_with_their_commands() {
        let mut findings = Findings::default();
        for seed in [2, 3] {
            let failure = Failure {
                property: Property::Liveness,
                stall: Some(Stall::Move),
                at_us: 0,
                detail: format!("group {seed}"),
            };
            let outcome =
                Outcome { report: RunReport::default(), trace: 0, failure: Some(failure) };
            findings.add(seed, outcome);
        }

        let text = findings.to_string();
        let expected = "A move does not end (2):\n  driftless sim --hosts --seed 2\n  cargo xtask seeds --typed 3\n";
        assert!(text.contains(expected), "{text}");
        assert!(!findings.is_good());
    }
}
