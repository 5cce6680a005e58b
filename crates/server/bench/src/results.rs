//! The measurements of a benchmark.

use crate::new_histogram;
use crate::snapshots::DuringSnapshots;
use driftless_etcd_client::describe;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// The results of all clients during the measurement.
pub struct Results {
    pub(crate) begin: Instant,
    pub(crate) end: Instant,
    /// The latencies of successful requests.
    pub latencies_us: Histogram<u64>,
    /// Successful reads.
    pub reads: u64,
    /// Reads of keys that do not exist.
    pub misses: u64,
    /// How often each error occurred.
    pub errors: BTreeMap<String, u64>,
    /// With `Load::separates_snapshots`.
    pub during_snapshots: Option<DuringSnapshots>,
    /// The CPU time of each process in `Load::pids`.
    pub cpu: Vec<(u32, Duration)>,
}

impl Results {
    pub(crate) fn new(begin: Instant, end: Instant) -> Self {
        Self {
            begin,
            end,
            latencies_us: new_histogram(),
            reads: 0,
            misses: 0,
            errors: BTreeMap::new(),
            during_snapshots: None,
            cpu: Vec::new(),
        }
    }

    pub(crate) fn count(&mut self, sent_at: Instant, answer: Result<Reply, Status>) {
        let now = Instant::now();
        if now < self.begin || now >= self.end {
            return;
        }
        match answer {
            Ok(answer) => {
                let took_us = (now - sent_at).as_micros().max(1) as u64;
                self.latencies_us.saturating_record(took_us);
                if let Some(during) = &mut self.during_snapshots {
                    during.count(sent_at, took_us);
                }
                self.reads += u64::from(answer != Reply::Stored);
                self.misses += u64::from(answer == Reply::Missing);
            }
            Err(status) => *self.errors.entry(describe(&status)).or_default() += 1,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reply {
    Stored,
    Found,
    Missing,
}
