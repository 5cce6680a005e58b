//! A long JSON request in the [budget](crate::service::budget), over either version of HTTP.

use super::memory::INPUT_FACTOR;
use crate::service::budget::{CHECK_INTERVAL, Charge, Holder, PROGRESS_BYTES, STALLED_CHECKS};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

pub(super) struct LongJson {
    /// The request has its own holder, because its connection reports only unread responses.
    holder: Arc<Holder>,
    charge: Charge,
    /// One of the places of the connection, until the request is complete.
    place: Option<OwnedSemaphorePermit>,
    next_check: Instant,
    checked_bytes: usize,
    stalled_checks: u8,
}

impl LongJson {
    /// Waits until few other long requests arrive on this connection.
    pub(super) async fn begin(connection: &Holder) -> Self {
        let place = Arc::clone(&connection.long_json_requests).acquire_owned().await.ok();
        let (holder, next_check) = (connection.another(), Instant::now() + CHECK_INTERVAL);
        let charge = holder.charge(0);
        Self { holder, charge, place, next_check, checked_bytes: 0, stalled_checks: 0 }
    }

    pub(super) fn set_bytes(&mut self, bytes: usize) {
        self.charge = self.holder.charge(INPUT_FACTOR * bytes);
    }

    /// The request has arrived. It counts until this is dropped.
    pub(super) fn complete(&mut self) {
        self.place = None;
        self.holder.must_give_back(0);
    }

    /// Returns when the client does not send, and the budget needs the memory. It may be cancelled.
    pub(super) async fn must_give_back(&mut self) {
        while self.place.is_some() {
            sleep_until(self.next_check).await;
            self.next_check = Instant::now() + CHECK_INTERVAL;
            let bytes = self.charge.bytes();
            let arrived = bytes.saturating_sub(std::mem::replace(&mut self.checked_bytes, bytes));
            let is_stalled = arrived < INPUT_FACTOR * PROGRESS_BYTES;
            self.stalled_checks =
                if is_stalled { self.stalled_checks.saturating_add(1) } else { 0 };
            if self.holder.must_give_back(bytes) && self.stalled_checks >= STALLED_CHECKS {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::budget::Budget;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_request_is_refused_only_if_it_is_stalled_and_memory_is_short() {
        for (bytes, step, is_complete, is_refused) in [
            (1 << 30, 100, false, true),
            (1 << 30, PROGRESS_BYTES, false, false),
            (1 << 30, 0, true, false),
            (1 << 20, 0, false, false),
        ] {
            let mut request = LongJson::begin(&Arc::new(Budget::default()).holder()).await;
            if is_complete {
                request.complete();
            }
            let mut was_refused = false;
            for steps in 0..20 {
                request.set_bytes(bytes + steps * step);
                was_refused |= timeout(CHECK_INTERVAL / 2, request.must_give_back()).await.is_ok();
            }
            assert_eq!(was_refused, is_refused);
        }
    }
}
