//! Runs many simulations in parallel.

use crate::allowance::Allowance;
use crate::property::Failure;
use crate::report::RunReport;
use crate::scenario::Scenario;
use crate::scenario::defaults::DEFAULT_OPTIONS_SEEDS;
use crate::situation::Situation;
use crate::world::Outcome;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// From this many simulations on, every situation must have occurred, unless all of them have default options.
pub const WORLDS_TO_MEET_ALL: u64 = 1_000;

/// A range of seeds to simulate.
///
/// Here, `Clients` is the [`Workload`](crate::Workload) of `examples/registers`.
///
/// ```
/// # #[path = "../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::{Campaign, Situation, World};
///
/// let run = |scenario| World::of_scenario(scenario, Clients::default()).run();
/// let verdict = Campaign::new(0, 2).run_scenarios(run, |_progress| {});
/// assert!(verdict.is_good(), "{:#?}", verdict.failures);
/// assert!(verdict.report.of(Situation::Election) >= 2);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Campaign {
    /// The first seed.
    pub from: u64,
    /// Number of seeds.
    pub seeds: u64,
    /// Number of threads.
    pub threads: NonZeroUsize,
}

/// Progress of a campaign.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Simulations that have ended.
    pub done: u64,
    /// The total number of simulations.
    pub of: u64,
    /// Simulations that failed.
    pub failed: u64,
}

/// The result of a campaign.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    /// The situations that occurred, summed over all simulations.
    pub report: RunReport,
    /// The seeds that failed, in order, with the failure of each.
    pub failures: Vec<(u64, Failure)>,
    /// The seeds that missed a deadline, in order, each with the allowance that forgave it.
    pub forgiven: Vec<(u64, Allowance)>,
    /// Situations that a campaign of this size requires and that never occurred.
    pub missing: Vec<Situation>,
}

impl Verdict {
    /// Adds the outcome of one more seed.
    pub fn add(&mut self, seed: u64, outcome: Outcome) {
        self.report.add(&outcome.report);
        if let Some(failure) = outcome.failure {
            let position = self.failures.partition_point(|(other, _)| *other < seed);
            self.failures.insert(position, (seed, failure));
        }

        for &allowance in Allowance::ALL {
            if allowance.one_in().is_some() && outcome.report.uses_of(allowance) > 0 {
                self.forgiven.push((seed, allowance));
                self.forgiven.sort_unstable();
            }
        }
    }

    /// Whether no simulation failed, no situation is missing, and no allowance has [exceeded](RunReport::exceeded) its rate.
    pub fn is_good(&self) -> bool {
        self.failures.is_empty() && self.missing.is_empty() && self.report.exceeded().is_empty()
    }
}

impl Campaign {
    /// A campaign over `seeds` seeds, beginning with `from`, on all cores.
    pub fn new(from: u64, seeds: u64) -> Self {
        let threads = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        Self { from, seeds, threads }
    }

    /// Calls `run` with the [scenario](Scenario::draw) of each seed, and `on_progress` after each of these
    /// simulations. The result does not depend on the number of threads.
    pub fn run_scenarios(
        &self,
        run: impl Fn(Scenario) -> Outcome + Sync,
        on_progress: impl Fn(Progress) + Sync,
    ) -> Verdict {
        let next = AtomicU64::new(0);
        let ended = Mutex::new((0, Verdict::default()));
        let work = || {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= self.seeds {
                    return;
                }
                let seed = self.from.wrapping_add(number);
                let outcome = run(Scenario::draw(seed));
                let mut ended = ended.lock().unwrap_or_else(PoisonError::into_inner);
                let (done, verdict) = &mut *ended;
                *done += 1;
                verdict.add(seed, outcome);
                let failed = verdict.failures.len() as u64;
                on_progress(Progress { done: *done, of: self.seeds, failed });
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..self.threads.get() {
                scope.spawn(work);
            }
            work();
        });
        let (_, mut verdict) = ended.into_inner().unwrap_or_else(PoisonError::into_inner);
        // Some situations need other options than the default ones, such as reads by lease.
        if self.seeds >= WORLDS_TO_MEET_ALL && !DEFAULT_OPTIONS_SEEDS.contains(&self.from) {
            verdict.missing = verdict.report.missing();
        }
        verdict
    }
}
