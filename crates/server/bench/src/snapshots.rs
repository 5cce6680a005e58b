//! Separates the latencies while members write snapshots.

use crate::new_histogram;
use driftless_etcd_client::scrape::fetch;
use driftless_etcd_client::{Connector, Endpoint};
use hdrhistogram::Histogram;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Latencies of requests during a snapshot of any member.
pub struct DuringSnapshots {
    /// Latencies of requests that overlap a snapshot.
    pub latencies_us: Histogram<u64>,
    /// Latencies of all other requests.
    pub otherwise_us: Histogram<u64>,
    /// The number of snapshots.
    pub begun: u32,
    is_active: bool,
    /// The last time at which a snapshot was being written.
    last_seen: Option<Instant>,
}

impl DuringSnapshots {
    pub(crate) fn new() -> Self {
        Self {
            latencies_us: new_histogram(),
            otherwise_us: new_histogram(),
            begun: 0,
            is_active: false,
            last_seen: None,
        }
    }

    /// Adds a request that was sent at `sent_at` and has just been answered.
    pub(crate) fn count(&mut self, sent_at: Instant, took_us: u64) {
        let overlaps = self.is_active || self.last_seen.is_some_and(|seen| seen >= sent_at);
        let histogram = if overlaps { &mut self.latencies_us } else { &mut self.otherwise_us };
        histogram.saturating_record(took_us);
    }

    pub(crate) fn update(&mut self, is_active: bool) {
        self.begun += u32::from(is_active && !self.is_active);
        if is_active {
            self.last_seen = Some(Instant::now());
        }
        self.is_active = is_active;
    }
}

/// Asks all members repeatedly whether they write a snapshot.
pub(crate) async fn poll(endpoints: Vec<Endpoint>, connector: Connector, update: impl Fn(bool)) {
    loop {
        let mut is_active = false;
        for endpoint in &endpoints {
            let fetching =
                async { fetch(connector.open(endpoint).await.ok()?, endpoint.as_str()).await };
            let metrics = timeout(POLL_TIMEOUT, fetching).await.ok().flatten();
            is_active |= metrics.is_some_and(|m| m.get("driftless_snapshot_under_way") > 0);
        }
        update(is_active);
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::DuringSnapshots;
    use std::time::Duration;
    use tokio::time::{Instant, advance};

    #[tokio::test(start_paused = true)]
    async fn requests_during_a_snapshot_are_counted_separately() {
        let second = Duration::from_secs(1);
        let mut during = DuringSnapshots::new();
        during.count(Instant::now(), 1);
        let before = Instant::now();
        advance(second).await;
        during.update(true);
        during.count(Instant::now(), 2);
        advance(second).await;
        during.update(true);
        during.update(false);
        advance(second).await;
        during.count(before, 3);
        during.count(Instant::now(), 4);
        assert_eq!((during.latencies_us.min(), during.latencies_us.max()), (2, 3));
        assert_eq!((during.otherwise_us.min(), during.otherwise_us.max()), (1, 4));
        assert_eq!(during.begun, 1);
    }
}
