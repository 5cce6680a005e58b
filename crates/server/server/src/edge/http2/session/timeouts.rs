//! The timeouts of a connection, which share one timer.

use super::{SessionEnd, TIMER};
use crate::edge::http2::head::CallHead;
use crate::edge::http2::slot::Wakeable;
use crate::edge::limits::ConnectionLimits;
use driftless_http2::{Connection, WokenCalls};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// How long a peer may take to confirm a shutdown: an idle one must not delay the server's stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(100);

/// The beginning of everything that has a timeout; `None` for what is not in progress.
pub(super) struct Timeouts {
    /// The time of the current poll.
    pub(super) now: Instant,
    pub(super) shutdown_since: Option<Instant>,
    pub(super) write_blocked_since: Option<Instant>,
    /// Whether the peer has not confirmed the shutdown in time.
    pub(super) is_shutdown_unconfirmed: bool,
    /// No input is read until then.
    pub(super) paused_until: Option<Instant>,
    opened: Instant,
    last_input: Instant,
    ping_since: Option<Instant>,
    header_block_since: Option<Instant>,
    timer: Wakeable<Pin<Box<Sleep>>>,
}

impl Timeouts {
    pub(super) fn new(limits: &ConnectionLimits, calls: &Arc<WokenCalls>) -> Self {
        let now = Instant::now();
        let timer = Box::pin(sleep_until(after(now, limits.first_word)));
        let timer = Wakeable::new(timer, calls, TIMER);
        // The first poll registers its waker.
        timer.wake();
        Self {
            now,
            shutdown_since: None,
            write_blocked_since: None,
            is_shutdown_unconfirmed: false,
            paused_until: None,
            opened: now,
            last_input: now,
            ping_since: None,
            header_block_since: None,
            timer,
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused_until.is_some_and(|until| until > self.now)
    }

    /// The peer has sent something, and may be in the middle of a header block.
    pub(super) fn input_received(&mut self, is_in_header_block: bool) {
        self.last_input = self.now;
        self.ping_since = None;
        self.header_block_since = match self.header_block_since {
            _ if !is_in_header_block => None,
            since => since.or(Some(self.now)),
        };
    }

    /// The timer may have expired: acts on what is overdue. Fails if the connection has to be closed.
    pub(super) fn check(
        &mut self,
        connection: &mut Connection<CallHead>,
        limits: &ConnectionLimits,
    ) -> Result<(), SessionEnd> {
        if self.timer.poll().is_pending() {
            return Ok(());
        }
        let is_overdue = |since: Option<Instant>, timeout: Duration| {
            since.is_some_and(|since| self.now.saturating_duration_since(since) >= timeout)
        };
        let opening = (!connection.is_established()).then_some(self.opened);
        if is_overdue(opening, limits.first_word)
            || is_overdue(self.header_block_since, limits.first_word)
            || is_overdue(self.write_blocked_since, limits.write_timeout)
            || is_overdue(self.ping_since, limits.ping_timeout)
        {
            return Err(SessionEnd::Lost);
        }
        if connection.awaits_shutdown_confirmation()
            && is_overdue(self.shutdown_since, SHUTDOWN_TIMEOUT)
        {
            self.is_shutdown_unconfirmed = true;
            connection.refuse_new_requests();
        }
        if self.ping_since.is_none()
            && !limits.ping_interval.is_zero()
            && is_overdue(Some(self.last_input), limits.ping_interval)
        {
            connection.ping();
            self.ping_since = Some(self.now);
        }
        Ok(())
    }

    /// Sets the timer to the next timeout. A timer that expires too early is not moved, because that
    /// would cost more than an additional check.
    pub(super) fn schedule(
        &mut self,
        connection: &Connection<CallHead>,
        limits: &ConnectionLimits,
    ) {
        let opening = (!connection.is_established()).then_some(self.opened);
        let ping = match self.ping_since {
            Some(since) => after(since, limits.ping_timeout),
            // As in etcd, an interval of 0 disables pings.
            None if limits.ping_interval.is_zero() => after(self.last_input, Duration::MAX),
            None => after(self.last_input, limits.ping_interval),
        };
        let due = [
            opening.map(|since| after(since, limits.first_word)),
            self.header_block_since.map(|since| after(since, limits.first_word)),
            self.write_blocked_since.map(|since| after(since, limits.write_timeout)),
            self.shutdown_since
                .filter(|_| connection.awaits_shutdown_confirmation())
                .map(|since| after(since, SHUTDOWN_TIMEOUT)),
            self.paused_until.filter(|_| self.is_paused()),
        ]
        .into_iter()
        .flatten()
        .fold(ping, Instant::min);
        if due < self.timer.future.deadline() || self.timer.future.is_elapsed() {
            self.timer.future.as_mut().reset(due);
            // A poll registers the waker.
            if self.timer.poll().is_ready() {
                self.timer.wake();
            }
        }
    }
}

/// A configured timeout may exceed the range of an [`Instant`]: a year is enough.
fn after(since: Instant, timeout: Duration) -> Instant {
    since + timeout.min(Duration::from_hours(365 * 24))
}
