//! The graceful stop of a member or a host: without an election, and without a replay at the next start.

use crate::error::NodeFailure;
use crate::handle::Handle;
use crate::system::stop_signal;
use crate::typed::background::{self, until};
use driftless_node::machine::StateMachine;
use driftless_node::{ClientRequest, RequestError};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// A stop that abandons a snapshot has at least this much time to release its files and ports.
const RELEASE_TIME_MIN: Duration = Duration::from_millis(500);
/// The limit for a stop after a signal. Docker kills a process ten seconds after SIGTERM.
const AFTER_SIGNAL: Duration = Duration::from_secs(8);

impl<M: StateMachine> Handle<M> {
    /// Hands over any leadership, saves the state, and then [stops](Self::stop) the member. So the others need no election
    /// timeout, and the next program continues from this state, whatever its `apply` would make of the log.
    ///
    /// The handover may take half of `limit`. If the state is not saved within `limit`, the member stops anyway, and its
    /// next start replays the log. The call then does not wait for a state that is still being encoded, but
    /// [`ended`](Self::ended) does. A limit below one second can be exceeded by up to half a second.
    pub async fn stop_gracefully(self, limit: Duration) {
        let times = StopTimes::of(self.with_timeout(limit).deadline());
        until(times.handed_over, self.hand_over(times.handed_over)).await;
        let saved = until(times.saved, self.prepare_stop()).await;
        times.finish(saved.is_some(), self.stop()).await;
    }

    /// Ends the service of this member, and waits until its state is saved.
    pub(crate) async fn prepare_stop(&self) -> Result<(), RequestError> {
        self.request(0, |token| ClientRequest::PrepareStop { token }).await.map(drop)
    }
}

/// Waits until a member or a host has `ended`. After a signal, it calls `stop` with a time limit instead.
pub(crate) async fn run_until_signal<F: Future<Output = ()>>(
    ended: impl Future<Output = Result<(), NodeFailure>>,
    stop: impl FnOnce(Duration) -> F,
) -> Result<(), NodeFailure> {
    tokio::select! {
        ended = ended => ended,
        () = signalled() => {
            stop(AFTER_SIGNAL).await;
            Ok(())
        }
    }
}

/// The background thread handles the signals, because the caller's runtime may have no driver for them.
async fn signalled() {
    let waited = async {
        let runtime = background::runtime().map_err(io::Error::other)?;
        runtime.spawn(stop_signal()).await?
    };
    if let Err(error) = waited.await {
        log::warn!("a signal will end this process without a graceful stop: {error}");
        std::future::pending::<()>().await;
    }
}

/// When each step of a graceful stop ends at the latest.
pub(crate) struct StopTimes {
    pub(crate) handed_over: Instant,
    pub(crate) saved: Instant,
    stopped: Instant,
}

impl StopTimes {
    pub(crate) fn of(deadline: Instant) -> Self {
        let limit = deadline.saturating_duration_since(Instant::now());
        let release_time = (limit / 10).max(RELEASE_TIME_MIN).min(limit / 2);
        Self {
            handed_over: deadline - limit / 2,
            saved: deadline - release_time,
            stopped: deadline,
        }
    }

    /// Runs the last step. `is_in_time` says whether the saving has ended.
    pub(crate) async fn finish(self, is_in_time: bool, stop: impl Future<Output = ()>) {
        if is_in_time {
            return stop.await;
        }
        log::warn!(
            "the state is not saved within the time for the stop, so the next start replays the log"
        );
        until(self.stopped.max(Instant::now() + RELEASE_TIME_MIN), stop).await;
    }
}
