//! Automatic compaction: the leader compacts old revisions by etcd's rules
//! (`server/etcdserver/api/v3compactor`).
//!
//! Every member records revisions, so that a new leader can continue at once. After a restart
//! of all members, the period starts again.

use crate::backend::Backend;
use crate::config::AutoCompaction;
use driftless_kv::{ApplyError, Command, CompactionRequest, Reply};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const HOUR: Duration = Duration::from_secs(3600);
/// How often the revisions are checked in the mode `revision`.
const REVISION_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The period has this many steps. A revision is recorded in each one, and a failed compaction is
/// retried in the next one.
const STEPS: u32 = 10;
/// The minimum length of a step.
const STEP_MIN: Duration = Duration::from_millis(10);
/// The timeout of a compaction.
const COMPACT_WITHIN: Duration = Duration::from_secs(10);

/// Compacts by this rule until the future is dropped.
pub(super) async fn compact_automatically<B: Backend>(backend: B, rule: AutoCompaction) {
    match rule {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => compact_by_age(backend, period).await,
        AutoCompaction::Revision(retained) => compact_by_number(backend, retained).await,
    }
}

async fn compact_by_age<B: Backend>(backend: B, period: Duration) {
    let mut history = History::new(period, Instant::now());
    loop {
        history.record(backend.reader().revision());
        sleep(history.step()).await;
        if leads(&backend)
            && let Some(revision) = history.due(Instant::now())
            && compact(&backend, revision).await
        {
            history.compacted(revision, Instant::now());
        }
    }
}

async fn compact_by_number<B: Backend>(backend: B, retained: i64) {
    let mut last = 0;
    loop {
        sleep(REVISION_CHECK_INTERVAL).await;
        let revision = backend.reader().revision() - retained;
        if leads(&backend) && revision > 0 && revision != last && compact(&backend, revision).await
        {
            last = revision;
        }
    }
}

fn leads<B: Backend>(backend: &B) -> bool {
    let status = backend.status();
    status.leader == Some(status.node_id)
}

/// Compacts `revision`. Returns whether it succeeded.
async fn compact<B: Backend>(backend: &B, revision: i64) -> bool {
    let request = CompactionRequest { revision, physical: false };
    let command = Command::Compact(request).encode();
    let failure = match backend.propose(command, Instant::now() + COMPACT_WITHIN).await {
        Ok(applied) => match Reply::decode(&applied.reply) {
            Ok(Reply(Ok(_))) => {
                log::info!("automatic compaction: compacted revisions before {revision}");
                return true;
            }
            // An operator or the previous leader has compacted it.
            Ok(Reply(Err(ApplyError::Compacted))) => return true,
            Ok(Reply(Err(error))) => error.to_string(),
            Err(error) => error.to_string(),
        },
        Err(error) => error.to_string(),
    };
    log::warn!("automatic compaction of revision {revision} failed and will be retried: {failure}");
    false
}

/// The revisions in the current period.
struct History {
    period: Duration,
    /// One revision for each step, oldest first.
    revisions: VecDeque<i64>,
    last_compacted: i64,
    last_success: Instant,
    /// The minimum time between two compactions: the period at first, then at most an hour.
    interval: Duration,
}

impl History {
    fn new(period: Duration, now: Instant) -> Self {
        Self {
            period,
            revisions: VecDeque::new(),
            last_compacted: 0,
            last_success: now,
            interval: period,
        }
    }

    fn step(&self) -> Duration {
        (self.period.min(HOUR) / STEPS).max(STEP_MIN)
    }

    /// Records the current revision.
    fn record(&mut self, revision: i64) {
        self.revisions.push_back(revision);
        let steps = self.period.as_nanos() / self.step().as_nanos();
        if self.revisions.len() as u128 > steps + 1 {
            self.revisions.pop_front();
        }
    }

    /// The revision at the start of the period, if it must be compacted now.
    fn due(&mut self, now: Instant) -> Option<i64> {
        let revision = *self.revisions.front()?;
        let is_early = now.duration_since(self.last_success) < self.interval;
        if is_early || revision == self.last_compacted {
            return None;
        }
        self.interval = self.period.min(HOUR);
        Some(revision)
    }

    fn compacted(&mut self, revision: i64, now: Instant) {
        (self.last_compacted, self.last_success) = (revision, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Minutes and revisions of the compactions in `hours`, with one revision each minute. The
    /// member becomes leader in minute `leads_from`.
    fn compactions(period: Duration, hours: u64, leads_from: u64) -> Vec<(u64, i64)> {
        let start = Instant::now();
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        let mut history = History::new(period, start);
        let step = history.step().as_secs() / 60;
        let mut done = Vec::new();
        for minute in (0..hours * 60).step_by(step as usize) {
            history.record(minute as i64 + 1);
            let now = minute + step;
            if now >= leads_from
                && let Some(revision) = history.due(at(now))
            {
                history.compacted(revision, at(now));
                done.push((now, revision));
            }
        }
        done
    }

    /// As described at `Periodic` in etcd's `periodic.go`: no compaction in the first period,
    /// then at most once an hour, of revisions older than the period and one step.
    #[test]
    fn revisions_older_than_the_period_are_compacted_at_most_hourly() {
        assert_eq!(compactions(HOUR, 4, 0), [(60, 1), (120, 55), (180, 115), (240, 175)]);
        assert_eq!(compactions(HOUR / 2, 2, 0), [(30, 1), (60, 28), (90, 58), (120, 88)]);
        assert_eq!(compactions(3 * HOUR, 6, 0), [(180, 1), (240, 55), (300, 115), (360, 175)]);
    }

    #[test]
    fn a_new_leader_compacts_revisions_from_before_its_term() {
        assert_eq!(compactions(HOUR, 4, 150), [(150, 85), (210, 145)]);
    }
}
