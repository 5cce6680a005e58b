//! Matches each acknowledged write with its event at every API server, and measures both.

use super::API_SERVERS;
use crate::{LATENCY_US_MAX, new_histogram};
use driftless_etcd_api as pb;
use driftless_etcd_client::describe;
use hdrhistogram::Histogram;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// The measurements of a run. Each latency counts from the time at which the request was due.
pub struct Outcome {
    /// The latencies of writes. A failed one counts as a minute.
    pub writes_us: Histogram<u64>,
    /// The time until an API server has the event of a write.
    pub events_us: Histogram<u64>,
    /// The latencies of the pages of lists.
    pub pages_us: Histogram<u64>,
    /// The number of writes that have failed.
    pub failed_writes: u64,
    /// The longest time in which no write was acknowledged.
    pub longest_pause: Duration,
    /// The number of compactions.
    pub compactions: u64,
    /// How often each error occurred, including in the warm-up.
    pub errors: BTreeMap<String, u64>,
    /// Events of acknowledged writes that an API server has not received.
    pub missing_events: u64,
    /// Events that were repeated, out of order or without their previous value, and pages with a wrong
    /// count.
    pub wrong_answers: u64,
    /// The CPU time of all processes in `Load::pids`, and of their busiest thread.
    pub cpu: Option<(Duration, Duration)>,
    /// The CPU time of this process.
    pub generator_cpu: Duration,
}

pub(super) struct Ledger {
    /// The time of the measurement.
    measured: Range<Instant>,
    /// The writes whose acknowledgement or events are missing, by revision.
    open: BTreeMap<i64, Write>,
    /// When the last write was acknowledged, within the measurement.
    acknowledged: Instant,
    outcome: Outcome,
}

#[derive(Default)]
struct Write {
    /// Set when it is acknowledged, which may be after its events.
    due: Option<Instant>,
    received: [Option<Instant>; API_SERVERS],
}

impl Ledger {
    pub(super) fn new(measured: Range<Instant>) -> Self {
        let outcome = Outcome {
            writes_us: new_histogram(),
            events_us: new_histogram(),
            pages_us: new_histogram(),
            failed_writes: 0,
            longest_pause: Duration::ZERO,
            compactions: 0,
            errors: BTreeMap::new(),
            missing_events: 0,
            wrong_answers: 0,
            cpu: None,
            generator_cpu: Duration::ZERO,
        };
        Self { acknowledged: measured.start, measured, open: BTreeMap::new(), outcome }
    }

    pub(super) fn writes(&self) -> u64 {
        self.outcome.writes_us.len()
    }

    pub(super) fn written(&mut self, due: Instant, now: Instant, result: &Result<i64, Status>) {
        if self.measured.contains(&due) {
            let took_us = if result.is_ok() { micros(due, now) } else { LATENCY_US_MAX };
            self.outcome.writes_us.saturating_record(took_us);
            self.outcome.failed_writes += u64::from(result.is_err());
        }
        match result {
            Ok(revision) => {
                self.end_pause(now);
                self.update(*revision, |write| write.due = Some(due));
            }
            Err(status) => self.failed(status),
        }
    }

    fn end_pause(&mut self, now: Instant) {
        let now = now.clamp(self.measured.start, self.measured.end);
        let pause = now - std::mem::replace(&mut self.acknowledged, now);
        self.outcome.longest_pause = self.outcome.longest_pause.max(pause);
    }

    /// A watcher of `server` has received an event. `seen` is the revision of its last one.
    pub(super) fn received(
        &mut self,
        server: usize,
        seen: &mut i64,
        event: &pb::Event,
        now: Instant,
    ) {
        let (revision, version) =
            event.kv.as_ref().map_or((0, 0), |kv| (kv.mod_revision, kv.version));
        // Only the end of a lease changes several keys at one revision.
        let is_expiry = event.prev_kv.as_ref().is_some_and(|previous| previous.lease != 0);
        let is_in_order = revision > *seen || revision == *seen && is_expiry;
        let has_previous = match &event.prev_kv {
            Some(previous) => version == 0 || version == previous.version + 1,
            None => version == 1,
        };
        self.outcome.wrong_answers += u64::from(!is_in_order || !has_previous);
        *seen = revision.max(*seen);
        if !is_expiry {
            self.update(revision, |write| write.received[server] = Some(now));
        }
    }

    fn update(&mut self, revision: i64, change: impl FnOnce(&mut Write)) {
        let write = self.open.entry(revision).or_default();
        change(write);
        let Some(due) = write.due.filter(|_| !write.received.contains(&None)) else { return };
        for received in write.received.iter().flatten().filter(|_| self.measured.contains(&due)) {
            self.outcome.events_us.saturating_record(micros(due, *received));
        }
        self.open.remove(&revision);
    }

    pub(super) fn listed(&mut self, due: Instant, now: Instant, has_right_count: bool) {
        if self.measured.contains(&due) {
            self.outcome.pages_us.saturating_record(micros(due, now));
        }
        self.outcome.wrong_answers += u64::from(!has_right_count);
    }

    pub(super) fn compacted(&mut self, now: Instant) {
        self.outcome.compactions += u64::from(self.measured.contains(&now));
    }

    pub(super) fn failed(&mut self, status: &Status) {
        *self.outcome.errors.entry(describe(status)).or_default() += 1;
    }

    pub(super) fn missing_events(&self) -> u64 {
        let acknowledged = self.open.values().filter(|write| write.due.is_some());
        acknowledged.flat_map(|write| write.received).filter(Option::is_none).count() as u64
    }

    /// A missing event counts as a minute.
    pub(super) fn close(mut self) -> Outcome {
        self.end_pause(self.measured.end);
        let missing_events = self.missing_events();
        (0..missing_events).for_each(|_| self.outcome.events_us.saturating_record(LATENCY_US_MAX));
        Outcome { missing_events, ..self.outcome }
    }
}

fn micros(from: Instant, until: Instant) -> u64 {
    until.saturating_duration_since(from).as_micros().max(1) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Revisions 2 to 4 update one key. The last API server receives these revisions, the others all.
    fn audit(revisions: &[i64], has_previous: bool) -> (u64, u64) {
        let begin = Instant::now();
        let mut ledger = Ledger::new(begin..begin + Duration::from_secs(1));
        let kv = |at| Some(pb::KeyValue { mod_revision: at, version: at, ..Default::default() });
        // An event may arrive before the acknowledgement, or after it.
        ledger.written(begin, begin, &Ok(2));
        for (server, revisions) in [&[2, 3, 4], &[2, 3, 4], revisions].into_iter().enumerate() {
            let mut seen = 1;
            for &at in revisions {
                let prev_kv = kv(at - 1).filter(|_| has_previous);
                ledger.received(
                    server,
                    &mut seen,
                    &pb::Event { r#type: 0, kv: kv(at), prev_kv },
                    begin,
                );
            }
        }
        ledger.written(begin, begin, &Ok(3));
        ledger.written(begin, begin, &Ok(4));
        let outcome = ledger.close();
        (outcome.missing_events, outcome.wrong_answers)
    }

    #[test]
    fn lost_repeated_and_reordered_events_are_found() {
        assert_eq!(audit(&[2, 3, 4], true), (0, 0));
        assert_eq!(audit(&[2, 4], true), (1, 0));
        assert_eq!(audit(&[2, 3, 3, 4], true), (0, 1));
        assert_eq!(audit(&[2, 4, 3], true), (0, 1));
        assert_eq!(audit(&[2, 3, 4], false), (0, 9));
    }
}
