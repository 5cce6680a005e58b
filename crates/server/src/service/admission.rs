//! The queue for a scarce resource, such as the threads for long reads.
//!
//! In a plain queue under overload, every call gets its turn just before its deadline, and none succeeds.
//! This one refuses a call at once if it would not be done in time, so the resource serves only calls that
//! succeed.

use super::call::Call;
use crate::metrics::{Phase, Waiting};
use crate::status::Status;
use driftless::RequestError;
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
    /// The moving average of the time for which a permit is held.
    held_us: Arc<AtomicU64>,
}

/// A part of the resource, until this is dropped.
pub(super) struct Permit {
    _amount: OwnedSemaphorePermit,
    since: Instant,
    held_us: Arc<AtomicU64>,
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
            held_us: Arc::new(AtomicU64::new(held.as_micros() as u64)),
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
        let held = Duration::from_micros(self.held_us.load(Relaxed));
        let turns = 1.0 + wanted as f64 / f64::from(self.capacity);
        if held.mul_f64(turns * MARGIN) > deadline.saturating_duration_since(now) {
            return Err(Status::TOO_MANY_REQUESTS);
        }
        let _waiting = Waiting::begin(Phase::Queue);
        match timeout_at(deadline - held, Arc::clone(&self.free).acquire_many_owned(amount)).await {
            Ok(taken) => Ok(self.permit(taken.map_err(|_| Status::STOPPED)?)),
            Err(_) => Err(call.refusal(RequestError::TimedOut)),
        }
    }

    fn limited(&self, amount: usize) -> u32 {
        amount.min(self.capacity as usize) as u32
    }

    fn permit(&self, amount: OwnedSemaphorePermit) -> Permit {
        Permit { _amount: amount, since: Instant::now(), held_us: Arc::clone(&self.held_us) }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let (mean, last) = (self.held_us.load(Relaxed), self.since.elapsed().as_micros() as u64);
        self.held_us.store((3 * mean + last) / 4, Relaxed);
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
