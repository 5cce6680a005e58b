//! Warnings about slow requests (`--warning-unary-request-duration`) and slow applies
//! (`--warning-apply-duration`).

use super::client::Client;
use crate::grpc::Method;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

/// An overloaded member must not be slowed down further by its log.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Logs requests that exceed a duration, at a limited rate.
#[derive(Debug)]
pub(super) struct SlowRequests {
    pub(super) threshold: Duration,
    /// The time of the last warning, and the number of slow requests since then.
    last: Mutex<(Option<Instant>, u64)>,
}

impl SlowRequests {
    pub(super) fn new(threshold: Duration) -> Self {
        Self { threshold, last: Mutex::default() }
    }

    #[cold]
    pub(super) fn warn(&self, method: Method, client: &Client, took: Duration, now: Instant) {
        let Some(omitted) = self.admit(now) else { return };
        let from = client.address.map_or_else(String::new, |address| format!(" from {address}"));
        log::warn!(
            "slow request: {}/{}{from} took {took:.1?}, more than {:?} ({omitted} others since the \
             last warning)",
            method.service(),
            method.name(),
            self.threshold
        );
    }

    #[cold]
    pub(super) fn warn_of_apply(&self, took: Duration, commands: usize) {
        let Some(omitted) = self.admit(Instant::now()) else { return };
        log::warn!(
            "apply request took too long: a batch of size {commands} took {took:.1?}, more than \
             {:?} ({omitted} others since the last warning)",
            self.threshold
        );
    }

    /// If a warning is allowed now, returns how many were omitted since the last one.
    fn admit(&self, now: Instant) -> Option<u64> {
        let mut last = self.last.lock();
        if last.0.is_some_and(|last| now < last + WARNING_INTERVAL) {
            last.1 += 1;
            return None;
        }
        Some(std::mem::replace(&mut *last, (Some(now), 0)).1)
    }
}
