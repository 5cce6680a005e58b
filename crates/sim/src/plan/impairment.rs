//! The faults that a [`Plan`] cannot contain. Programs match on all variants of [`Fault`], so new kinds of
//! faults are added here.

use crate::plan::{Fault, MILLI, Plan, PlannedFault, SECOND};
use crate::random::Random;
use std::ops::Range;

/// The seeds that always have slow snapshots.
pub(super) const SLOW_SNAPSHOT_SEEDS: Range<u64> = 800_000_000..900_000_000;
/// The seeds that always have blocked state machines.
pub(super) const BLOCKED_MACHINE_SEEDS: Range<u64> = 900_000_000..Plan::FIRST_DISTANT_SEED;

/// A fault that impairs the work of processes for a time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Impairment {
    /// Its time, in virtual microseconds. It should end with [`Plan::active_us`] at the latest.
    pub during_us: Range<u64>,
    /// The fault.
    pub kind: ImpairmentKind,
}

/// The kind and the strength of an [`Impairment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImpairmentKind {
    /// Snapshots take as long as those of a large state, so that the members take turns.
    SlowSnapshots {
        /// A snapshot takes two heartbeat intervals, and up to this time.
        delay_us_max: u64,
    },
    /// The state machines of a process finish no batch, as while a long read holds their state.
    BlockedMachines {
        /// The affected member.
        member: u64,
    },
    /// Some batches and some jobs for snapshots are late, as when they wait for a thread.
    SlowJobs {
        /// One in this many jobs is late.
        one_in: u64,
        /// The longest delay.
        delay_us_max: u64,
    },
    /// A state machine fails, and its process is restarted at the end of the time. A single member is down
    /// meanwhile, and a host continues with its other groups.
    FailedMachine {
        /// The affected member.
        member: u64,
    },
}

impl Impairment {
    /// The fault `kind` during this time.
    pub fn new(during_us: Range<u64>, kind: ImpairmentKind) -> Self {
        Self { during_us, kind }
    }

    /// How much longer the fault lasts; 0 outside of its time.
    pub(crate) fn remaining_us(&self, now_us: u64) -> u64 {
        if self.during_us.contains(&now_us) { self.during_us.end - now_us } else { 0 }
    }
}

impl Plan {
    /// The impairments that follow from the range of the plan's seed.
    pub(super) fn impairments_of_seed(&self) -> Vec<Impairment> {
        if SLOW_SNAPSHOT_SEEDS.contains(&self.seed) {
            let kind = ImpairmentKind::SlowSnapshots { delay_us_max: 400 * MILLI };
            vec![Impairment::new(0..self.active_us, kind)]
        } else if BLOCKED_MACHINE_SEEDS.contains(&self.seed) && !self.loses_one_at_a_time() {
            self.draw_blocked_machines(&mut Random::new(
                self.seed ^ u64::from_le_bytes(*b"applying"),
            ))
        } else {
            Vec::new()
        }
    }

    /// Whether the plan checks the loss of single members, which requires that all others work.
    pub(crate) fn loses_one_at_a_time(&self) -> bool {
        let is_single_loss =
            |planned: &PlannedFault| matches!(planned.fault, Fault::LoseOneBesideWitness { .. });
        self.faults.iter().any(is_single_loss)
    }

    /// Up to three times in which about half of the members are blocked together.
    pub(super) fn draw_blocked_machines(&self, random: &mut Random) -> Vec<Impairment> {
        let mut blocked = Vec::new();
        for _ in 0..random.between(1, 3) {
            let from_us = random.between(0, self.active_us);
            let for_us = random.between(500 * MILLI, 6 * SECOND);
            for member in 1..=self.members {
                if random.chance(1, 2) {
                    let until_us = self.active_us.min(from_us + for_us + random.below(SECOND));
                    blocked.push(Impairment::new(
                        from_us..until_us,
                        ImpairmentKind::BlockedMachines { member },
                    ));
                }
            }
        }
        blocked
    }
}
