//! A connection and its socket.
//!
//! One task reads the input, starts every call whose request is complete, polls the calls that are
//! ready, and writes all their output at once. Unary calls are futures that this task owns, not tasks of
//! their own. The memory of a call is reused for the next.

mod budget;
mod calls;
mod fast_path;
mod memory;
mod plain;
mod timeouts;
mod waste;

pub(super) use memory::Memory;

use super::head::CallHead;
use super::slot::{CallState, Slot, Wakeable};
use crate::backend::Backend;
use crate::edge::limits::ConnectionLimits;
use crate::edge::work::{Answer, Work};
use crate::service::Services;
use budget::Holdings;
use driftless_http2::{Connection, ConnectionError, Event, Limits, WindowBudget, WokenCalls};
use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use timeouts::Timeouts;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;
use waste::Waste;

/// The size of the read buffer.
const READ_BYTES: usize = 64 << 10;

/// How much is read, or written, before other tasks have their turn. Consensus may run on the same thread,
/// and dozens of large responses must not delay it.
const TURN_BYTES: usize = 128 << 10;

/// How long ready calls are polled before other tasks have their turn. New calls get as long again.
const TURN_TIME: Duration = Duration::from_micros(500);
/// The clock is read after this many frames or calls.
const STEPS_PER_CHECK: usize = 4;

/// How many slots a connection without calls keeps.
const SLOTS_KEPT: usize = 64;

/// The numbers of futures that are not calls.
const TIMER: usize = usize::MAX;
const STOP: usize = usize::MAX - 1;
const STALL_TIMER: usize = usize::MAX - 2;

thread_local! {
    /// The read buffer, which all connections of a thread share.
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionEnd {
    /// The peer has closed the connection, or does not respond.
    Lost,
    /// All output was sent.
    Finished,
}

pub(super) struct Session<B, Io, A, F> {
    io: Io,
    services: Services<B>,
    /// Starts the work for a request.
    answer: A,
    limits: ConnectionLimits,
    connection: Connection<CallHead>,
    /// The calls, by the keys of their streams.
    slots: Vec<Slot<F>>,
    window_budget: WindowBudget,
    memory: Memory,
    holdings: Holdings,
    /// The number of short calls since the last expensive one.
    short_calls: usize,
    is_on_fast_path: bool,
    /// The beginning of a frame that is not complete. With `has_backlog`, complete frames precede it.
    partial: Vec<u8>,
    has_backlog: bool,
    /// The number of frames and ready calls in this turn.
    steps: usize,
    error: Option<ConnectionError>,
    /// `None` until the first reset. So long, the time of calls is not measured.
    waste: Option<Waste>,

    woken_calls: Arc<WokenCalls>,
    /// The calls that were woken, and wait to be polled.
    ready: VecDeque<usize>,
    stop: Wakeable<Pin<Box<dyn Future<Output = ()> + Send>>>,
    timeouts: Timeouts,
}

impl<B, Io, A, F> Session<B, Io, A, F>
where
    B: Backend,
    Io: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Services<B>, Work) -> F,
    F: Future<Output = Answer>,
{
    pub(super) fn new(
        io: Io,
        services: Services<B>,
        memory: Memory,
        answer: A,
        limits: ConnectionLimits,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let woken_calls = Arc::new(WokenCalls::default());
        let protocol_limits = Limits {
            streams_max: limits.streams_max,
            header_bytes_max: limits.header_bytes_max as usize,
        };
        let stop: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(stop);
        let stop = Wakeable::new(stop, &woken_calls, STOP);
        // The first poll registers its waker.
        stop.wake();
        Self {
            io,
            services,
            answer,
            connection: Connection::new(protocol_limits).allowing_cancellations(),
            timeouts: Timeouts::new(&limits, &woken_calls),
            limits,
            slots: Vec::new(),
            window_budget: WindowBudget::default(),
            memory,
            holdings: Holdings::default(),
            short_calls: 0,
            is_on_fast_path: false,
            has_backlog: false,
            steps: 0,
            partial: Vec::new(),
            error: None,
            waste: None,
            stop,
            woken_calls,
            ready: VecDeque::new(),
        }
    }

    /// Whether further calls must wait until the session has left the fast path.
    fn must_leave_fast_path(&self) -> bool {
        self.is_on_fast_path && self.short_calls < fast_path::RECENT_CALLS
    }

    /// Whether this turn has taken `time`. To be called after each step.
    fn has_used(&mut self, time: Duration) -> bool {
        self.steps += 1;
        self.steps.is_multiple_of(STEPS_PER_CHECK) && self.timeouts.now.elapsed() >= time
    }

    /// Does everything that can be done now.
    fn poll(&mut self, now: Instant, context: &mut Context<'_>) -> Poll<SessionEnd> {
        self.timeouts.now = now;
        self.steps = 0;
        self.woken_calls.set_task(context.waker());
        self.woken_calls.move_to(&mut self.ready);

        // Writing comes last, so that the responses of old and new calls share one write.
        if self.poll_ready_calls().is_err() {
            return Poll::Ready(SessionEnd::Lost);
        }
        let Ok(is_more_to_read) = self.read(context) else {
            return Poll::Ready(SessionEnd::Lost);
        };
        let was_blocked = !self.connection.wants_input();
        let Ok(is_more_to_write) = self.write(context) else {
            return Poll::Ready(SessionEnd::Lost);
        };
        let is_unblocked = was_blocked && self.connection.wants_input();

        let is_over = self.error.is_some() || self.connection.is_finished();
        if is_over && self.connection.output().is_empty() {
            let is_lost = self.timeouts.is_shutdown_unconfirmed;
            return Poll::Ready(if is_lost { SessionEnd::Lost } else { SessionEnd::Finished });
        }

        self.timeouts.schedule(&self.connection, &self.limits);
        if self.slots.len() > SLOTS_KEPT && self.connection.open_streams() == 0 {
            self.slots.truncate(SLOTS_KEPT);
        }
        self.count_memory();
        self.update_budget();

        let is_more_to_poll = !self.ready.is_empty();
        if is_more_to_poll || is_more_to_read || is_more_to_write || is_unblocked {
            // Other tasks have their turn first.
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Polls at least one of the calls that are ready, and others for [`TURN_TIME`]. Fails if a timeout
    /// has ended the connection.
    fn poll_ready_calls(&mut self) -> Result<(), SessionEnd> {
        loop {
            let Some(number) = self.ready.pop_front() else { return Ok(()) };
            match number {
                // The future `stop` has completed, and must not be polled again.
                STOP if self.timeouts.shutdown_since.is_some() => {}
                STOP => {
                    if self.stop.poll().is_ready() {
                        self.timeouts.shutdown_since = Some(self.timeouts.now);
                        self.connection.shut_down();
                    }
                }
                TIMER => self.timeouts.check(&mut self.connection, &self.limits)?,
                STALL_TIMER => self.check_stalled_calls(),
                key => self.poll_call(key),
            }
            if self.ready.is_empty() || self.must_leave_fast_path() || self.has_used(TURN_TIME) {
                return Ok(());
            }
        }
    }

    /// Reads and processes input. Returns whether there may be more.
    fn read(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        if self.timeouts.is_paused() {
            return Ok(false);
        }
        let mut bytes = 0;
        if self.connection.wants_input() && std::mem::take(&mut self.has_backlog) {
            self.process_input(&[]);
        }
        while self.error.is_none() && self.connection.wants_input() {
            if bytes >= TURN_BYTES || self.has_backlog {
                return Ok(true);
            }

            let mut read_buffer = READ_BUFFER.take();
            read_buffer.resize(READ_BYTES, 0);
            let mut buffer = ReadBuf::new(&mut read_buffer);
            let polled = Pin::new(&mut self.io).poll_read(context, &mut buffer);
            let length = buffer.filled().len();
            if length > 0 {
                self.process_input(&read_buffer[..length]);
            }
            READ_BUFFER.set(read_buffer);

            match polled {
                Poll::Pending => return Ok(false),
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Ready(Ok(())) if length == 0 => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                Poll::Ready(Ok(())) => bytes += length,
            }
        }
        Ok(false)
    }

    /// Processes frames until the turn ends, and keeps the remaining bytes, which may include whole frames.
    fn process_input(&mut self, bytes: &[u8]) {
        if self.partial.is_empty() {
            let rest = self.process_frames(bytes);
            self.partial.extend_from_slice(rest);
        } else {
            let mut partial = std::mem::take(&mut self.partial);
            partial.extend_from_slice(bytes);
            let rest = self.process_frames(&partial);
            self.partial.extend_from_slice(rest);
        }
        self.timeouts.input_received(self.connection.is_in_header_block());
    }

    /// Processes complete frames until the turn ends, but at least one. Returns the other bytes.
    fn process_frames<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        let now = self.timeouts.now.into_std();
        loop {
            let began = self.waste.as_ref().map(|_| Instant::now());
            let event = self.connection.next_event(&mut bytes, now);
            let called = match &event {
                Ok(Some(Event::Request { key, .. } | Event::Data { key, .. })) => Some(*key),
                _ => None,
            };
            match event {
                Ok(Some(Event::Request { key, head, is_ended })) => {
                    while self.slots.len() <= key {
                        self.slots.push(Slot::new(&self.woken_calls, self.slots.len()));
                    }
                    self.slots[key].spent = Duration::ZERO;
                    if let Err(error) = self.count_call(key, &head) {
                        self.error = Some(error);
                        return &[];
                    }
                    self.start_call(key, head, is_ended);
                }
                Ok(Some(Event::Data { key, bytes, is_ended })) => {
                    self.count_data(key, bytes.len(), is_ended);
                    if self.hold_request(key, bytes.len(), is_ended) {
                        self.receive_data(key, bytes, is_ended);
                    }
                }
                Ok(Some(Event::Reset { key })) => self.cancel_call(key),
                Ok(None) => return bytes,
                Err(error) => {
                    log::debug!("closing an HTTP/2 connection: {}", error.reason);
                    self.error = Some(error);
                    return &[];
                }
            }

            if let Some((began, key)) = began.zip(called) {
                // A longer time means that the thread was suspended.
                self.slots[key].spent += began.elapsed().min(TURN_TIME);
            }
            if !bytes.is_empty() && (self.must_leave_fast_path() || self.has_used(2 * TURN_TIME)) {
                self.has_backlog = true;
                return bytes;
            }
        }
    }

    /// The stream of a call was reset. The time since its last answer was wasted.
    fn cancel_call(&mut self, key: usize) {
        let now = self.timeouts.now;
        let spent = self.slots.get(key).map_or(Duration::ZERO, |slot| match slot.state {
            CallState::Streaming { .. } if !slot.spent.is_zero() => slot.spent + Waste::TASK_TIME,
            _ => slot.spent,
        });
        let waste = self.waste.get_or_insert_with(|| Waste::new(now));
        self.timeouts.paused_until = waste.add(spent, now);
        self.drop_call(key);
    }

    /// Writes output. Returns whether there may be more.
    fn write(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut bytes = 0;
        loop {
            self.connection.fill_output();
            for key in self.connection.take_writable() {
                self.poll_call(key);
            }
            let output = self.connection.output();
            if output.is_empty() {
                // With TLS, the socket may not have accepted all encrypted data.
                return match Pin::new(&mut self.io).poll_flush(context) {
                    Poll::Pending => {
                        self.timeouts.write_blocked_since.get_or_insert(self.timeouts.now);
                        Ok(false)
                    }
                    Poll::Ready(flushed) => {
                        self.timeouts.write_blocked_since = None;
                        flushed.map(|()| false)
                    }
                };
            }

            if bytes >= TURN_BYTES {
                return Ok(true);
            }
            match Pin::new(&mut self.io).poll_write(context, output) {
                Poll::Pending => {
                    self.timeouts.write_blocked_since.get_or_insert(self.timeouts.now);
                    return Ok(false);
                }
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(sent)) => {
                    bytes += sent;
                    self.timeouts.write_blocked_since = None;
                    self.connection.advance_output(sent);
                }
            }
        }
    }
}
