//! The sums of the counters that each member of a host has.

use crate::metrics::{Counters, Metrics};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

type Counter = fn(&Counters) -> &AtomicU64;
type Metric = fn(&mut Metrics) -> &mut u64;

const SUMMED: [(Counter, Metric); 10] = [
    (|it| &it.proposals, |it| &mut it.proposals),
    (|it| &it.proposals_failed, |it| &mut it.proposals_failed),
    (|it| &it.reads, |it| &mut it.reads),
    (|it| &it.applied, |it| &mut it.applied),
    (|it| &it.leader_changes, |it| &mut it.leader_changes),
    (|it| &it.elections_won, |it| &mut it.elections_won),
    (|it| &it.snapshots_saved, |it| &mut it.snapshots_saved),
    (|it| &it.snapshots_failed, |it| &mut it.snapshots_failed),
    (|it| &it.snapshots_sent, |it| &mut it.snapshots_sent),
    (|it| &it.snapshots_received, |it| &mut it.snapshots_received),
];

#[derive(Clone, Copy, Default)]
pub(super) struct Totals([u64; SUMMED.len()]);

impl Totals {
    pub(super) fn add(&mut self, member: &Counters) {
        for (total, (counter, _)) in self.0.iter_mut().zip(SUMMED) {
            *total += counter(member).load(Relaxed);
        }
    }

    pub(super) fn write_to(self, metrics: &mut Metrics) {
        for (total, (_, metric)) in self.0.into_iter().zip(SUMMED) {
            *metric(metrics) = total;
        }
    }
}
