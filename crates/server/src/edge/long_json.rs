//! A long JSON request in the [budget](crate::service::budget), over either version of HTTP.

use super::memory::{Arrival, INPUT_FACTOR};
use crate::service::budget::{Budget, CHECK_INTERVAL, Charge, Holder, Kind};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

pub(super) struct LongJson {
    budget: Arc<Budget>,
    charge: Charge,
    /// One of the places of the connection, until the request is complete.
    place: Option<OwnedSemaphorePermit>,
    next_check: Instant,
    arrival: Arrival,
}

impl LongJson {
    /// Waits until few other long requests arrive on this connection.
    pub(super) async fn begin(connection: &Holder) -> Self {
        let place = Arc::clone(&connection.long_json_requests).acquire_owned().await.ok();
        let budget = Arc::clone(&connection.budget);
        let (charge, next_check) =
            (budget.charge(Kind::Request, 0), Instant::now() + CHECK_INTERVAL);
        Self { budget, charge, place, next_check, arrival: Arrival::default() }
    }

    pub(super) fn set_bytes(&mut self, bytes: usize) {
        self.arrival.add(bytes.saturating_sub(self.charge.bytes() / INPUT_FACTOR));
        self.charge = self.budget.charge(Kind::Request, INPUT_FACTOR * bytes);
    }

    /// The request has arrived. It counts until this is dropped.
    pub(super) fn complete(&mut self) {
        self.place = None;
    }

    /// Returns when the client does not send, and the budget needs the memory. It may be cancelled.
    pub(super) async fn stalled(&mut self) {
        while self.place.is_some() {
            sleep_until(self.next_check).await;
            self.next_check = Instant::now() + CHECK_INTERVAL;
            if self.arrival.is_stalled() && self.budget.is_full(Kind::Request) {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::timeout;

    #[tokio::test(start_paused = true)]
    async fn a_request_is_refused_only_if_it_is_stalled_and_memory_is_short() {
        for (bytes, step, is_complete, is_refused) in [
            (1 << 30, 100, false, true),
            (1 << 30, 16 << 10, false, false),
            (1 << 30, 0, true, false),
            (1 << 20, 0, false, false),
        ] {
            let mut request = LongJson::begin(&Holder::new(Arc::default())).await;
            if is_complete {
                request.complete();
            }
            let mut was_refused = false;
            for steps in 0..20 {
                request.set_bytes(bytes + steps * step);
                was_refused |= timeout(CHECK_INTERVAL / 2, request.stalled()).await.is_ok();
            }
            assert_eq!(was_refused, is_refused);
        }
    }
}
