//! Tries new seeds with all three kinds of campaign, and sorts the failures by their kinds.

use driftless_sim::{Failure, Property, Scenario};
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The section of the manual that lists the known kinds of failures.
const OPEN_HEADING: &str = "\n## Open failures\n";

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

    fn run(self, seed: u64) -> Option<Failure> {
        let scenario = Scenario::draw(seed);
        let outcome = match self {
            Self::Members => crate::run(scenario, None, None),
            Self::Hosts => crate::run_bank(scenario.on_hosts(), None),
            Self::Typed => crate::run_bank(scenario, None),
        };
        outcome.failure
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

/// The result of a search.
#[derive(Debug, Default)]
pub struct Findings {
    runs: BTreeMap<Subject, u64>,
    /// The failures of each kind, by their seeds.
    failures: BTreeMap<String, BTreeMap<u64, Failure>>,
}

/// Runs the seeds from `first` on, on all cores, for as long as `continues` returns true for the next seed.
pub fn search(first: u64, continues: &(dyn Fn(u64) -> bool + Sync)) -> Findings {
    let next = AtomicU64::new(first);
    let findings = Mutex::new(Findings::default());
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in seeds.take_while(|seed| continues(*seed)) {
            let failure = Subject::of(seed).run(seed);
            findings.lock().expect("a run catches its panics").add(seed, failure);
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
    fn add(&mut self, seed: u64, failure: Option<Failure>) {
        *self.runs.entry(Subject::of(seed)).or_default() += 1;
        if let Some(failure) = failure {
            self.failures.entry(failure.kind()).or_default().insert(seed, failure);
        }
    }

    /// The kinds that fail the search: all except the failures of progress that `manual` lists as open.
    pub fn unexpected_kinds(&self, manual: &str) -> Vec<&str> {
        let rest = manual.split_once(OPEN_HEADING).map_or("", |(_, rest)| rest);
        let section = rest.split_once("\n#").map_or(rest, |(section, _)| section);
        let mut unexpected = Vec::new();
        for (kind, failures) in &self.failures {
            let is_of_progress = failures.values().all(|it| it.property == Property::Liveness);
            if !is_of_progress || !section.contains(&format!("| {kind} |")) {
                unexpected.push(kind.as_str());
            }
        }
        unexpected
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, failures) in &self.failures {
            writeln!(f, "{kind} ({}):", failures.len())?;
            for seed in failures.keys() {
                writeln!(f, "  {} {seed}", Subject::of(*seed).command())?;
            }
            if let Some((seed, failure)) = failures.first_key_value() {
                writeln!(f, "seed {seed}: {failure}\n")?;
            }
        }
        let runs = |subject| self.runs.get(&subject).copied().unwrap_or(0);
        write!(
            f,
            "{} seeds of members, {} of hosts and {} of a typed state machine: {} failed",
            runs(Subject::Members),
            runs(Subject::Hosts),
            runs(Subject::Typed),
            self.failures.values().map(BTreeMap::len).sum::<usize>()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_sim::Stall;

    const MOVE: &str = "A move does not end";

    fn findings(failures: &[(Property, Option<Stall>)]) -> Findings {
        let mut findings = Findings::default();
        for (seed, &(property, stall)) in (2..).zip(failures) {
            findings.add(
                seed,
                Some(Failure { property, stall, at_us: 0, detail: format!("group {seed}") }),
            );
        }
        findings
    }

    #[test]
    fn only_a_listed_failure_of_progress_is_expected() {
        let other = "A re-admission does not end";
        let unsafe_kind = "ElectionSafety is violated";
        let found = findings(&[
            (Property::Liveness, Some(Stall::Move)),
            (Property::Liveness, Some(Stall::Readmission)),
            (Property::ElectionSafety, None),
        ]);
        let manual =
            format!("| {other} |{OPEN_HEADING}| {MOVE} |\n| {unsafe_kind} |\n## Next\n| {other} |");
        assert_eq!(found.unexpected_kinds(&manual), [other, unsafe_kind]);
        assert_eq!(found.unexpected_kinds("").len(), 3);
    }

    #[test]
    fn failures_of_one_kind_stand_together_with_their_commands() {
        let text = findings(&[(Property::Liveness, Some(Stall::Move)); 2]).to_string();
        let expected = format!(
            "{MOVE} (2):\n  driftless sim --hosts --seed 2\n  cargo xtask seeds --typed 3\n"
        );
        assert!(text.starts_with(&expected), "{text}");
    }
}
