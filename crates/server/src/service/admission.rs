//! The queue for a scarce resource, such as the threads for long reads.
//!
//! In a plain queue under overload, every call gets its turn just before its deadline, and none succeeds.
//! This one refuses a call at once if it would not be done in time, so the resource serves only calls that
//! succeed.

use super::call::Call;
use crate::metrics::{Phase, Waiting};
use crate::status::Status;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// The longest time for which a call waits.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// A call is admitted if it has this much more time than it is expected to need.
const MARGIN: f64 = 1.25;

pub(super) struct Admission {
    capacity: u32,
    free: Arc<Semaphore>,
    /// The amount that calls wait for.
    wanted: AtomicU64,
    pace: Arc<Mutex<Pace>>,
}

struct Pace {
    /// The moving average of the time for which a permit is held.
    held: Duration,
    /// When a permit was last returned, or the resource was last unused. Clients that do not read
    /// their responses return none.
    moved: Instant,
}

/// A part of the resource, until this is dropped.
pub(super) struct Permit {
    _amount: OwnedSemaphorePermit,
    since: Instant,
    pace: Arc<Mutex<Pace>>,
}

/// The place of a call in the queue, until this is dropped.
struct Place<'a>(&'a AtomicU64, u64);

impl Admission {
    /// `held` is the first estimate of the time for which a call needs its part.
    pub(super) fn new(capacity: usize, held: Duration) -> Self {
        let capacity = capacity.max(1);
        Self {
            capacity: capacity as u32,
            free: Arc::new(Semaphore::new(capacity)),
            wanted: AtomicU64::new(0),
            pace: Arc::new(Mutex::new(Pace { held, moved: Instant::now() })),
        }
    }

    /// Takes `amount`, or else everything, if it is free and no other call waits.
    pub(super) fn try_enter(&self, amount: usize) -> Option<Permit> {
        let taken = Arc::clone(&self.free).try_acquire_many_owned(self.limited(amount));
        taken.ok().map(|amount| self.permit(amount))
    }

    /// Waits for it, in the order of arrival, if the call can be done by the deadline of its client.
    pub(super) async fn enter(&self, amount: usize, call: Call) -> Result<Permit, Status> {
        if let Some(permit) = self.try_enter(amount) {
            return Ok(permit);
        }
        let (now, amount) = (Instant::now(), self.limited(amount));
        let deadline = call.client_deadline.into_iter().fold(now + WAIT_MAX, Instant::min);
        let place = Place(&self.wanted, amount.into());
        let wanted = self.wanted.fetch_add(place.1, Relaxed) + place.1;
        let held = {
            let pace = self.pace.lock();
            pace.held.max(now.saturating_duration_since(pace.moved))
        };
        let turns = 1.0 + wanted as f64 / f64::from(self.capacity);
        if held.mul_f64(turns * MARGIN) > deadline.saturating_duration_since(now) {
            return Err(Status::TOO_MANY_REQUESTS);
        }
        let _waiting = Waiting::begin(Phase::Queue);
        let taken = timeout_at(deadline - held, Arc::clone(&self.free).acquire_many_owned(amount));
        let taken = taken.await.map_err(|_| Status::TOO_MANY_REQUESTS)?;
        Ok(self.permit(taken.map_err(|_| Status::STOPPED)?))
    }

    fn limited(&self, amount: usize) -> u32 {
        amount.min(self.capacity as usize) as u32
    }

    fn permit(&self, amount: OwnedSemaphorePermit) -> Permit {
        let since = Instant::now();
        if amount.num_permits() + self.free.available_permits() == self.capacity as usize {
            self.pace.lock().moved = since;
        }
        Permit { _amount: amount, since, pace: Arc::clone(&self.pace) }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut pace = self.pace.lock();
        *pace = Pace { held: (3 * pace.held + self.since.elapsed()) / 4, moved: Instant::now() };
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::grpc::CallMetadata;
    use crate::service::limits::Limits;
    use tokio::task::JoinSet;
    use tokio::time::sleep;

    pub(in crate::service) fn call(timeout: Duration) -> Call {
        let metadata = CallMetadata { timeout: Some(timeout), ..CallMetadata::default() };
        Call::new(&metadata, &Limits::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_resource_that_is_never_returned_refuses_at_once() {
        let admission = Admission::new(1, Duration::ZERO);
        let _stalled = admission.try_enter(1);
        sleep(Duration::from_secs(5)).await;
        let began = Instant::now();
        let refused = admission.enter(1, call(Duration::from_secs(5))).await.err();
        assert_eq!((refused, began.elapsed()), (Some(Status::TOO_MANY_REQUESTS), Duration::ZERO));
    }

    /// Clients repeat work of 100 ms on one thread for a minute, which allows 600 successes.
    #[tokio::test(start_paused = true)]
    async fn overload_keeps_the_rate_of_success_and_refusals_are_immediate() {
        const WORK: Duration = Duration::from_millis(100);
        const TIMEOUT: Duration = Duration::from_secs(5);
        for (clients, first_estimate) in [(10, WORK), (60, WORK), (200, WORK), (200, WORK / 20)] {
            let admission = Arc::new(Admission::new(1, first_estimate));
            let end = Instant::now() + Duration::from_secs(60);
            let mut running = JoinSet::new();
            for _ in 0..clients {
                let admission = Arc::clone(&admission);
                running.spawn(async move {
                    let (mut in_time, mut late) = (0, 0);
                    while Instant::now() < end {
                        let began = Instant::now();
                        if let Ok(_turn) = admission.enter(1, call(TIMEOUT)).await {
                            sleep(WORK).await;
                            in_time += u32::from(began.elapsed() <= TIMEOUT);
                        } else {
                            late += u32::from(!began.elapsed().is_zero());
                            sleep(Duration::from_secs(1)).await;
                        }
                    }
                    (in_time, late)
                });
            }
            let (in_time, late): (Vec<u32>, Vec<u32>) =
                running.join_all().await.into_iter().unzip();
            let (in_time, late) = (in_time.iter().sum::<u32>(), late.iter().sum::<u32>());
            assert!(in_time > 570, "{clients} clients: {in_time}");
            // With a wrong first estimate, a client waits in vain once at most.
            assert!(late <= if first_estimate == WORK { 0 } else { clients }, "{clients}: {late}");
        }
    }
}
