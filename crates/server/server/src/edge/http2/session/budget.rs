//! The part of a session in the [budget](crate::service::budget): it counts the requests, and refuses stalled
//! calls when the budget needs their memory.

use super::{STALL_TIMER, Session};
use crate::backend::Backend;
use crate::edge::calls::LONG_BYTES;
use crate::edge::http2::slot::{CallState, Slot, Wakeable};
use crate::edge::memory::INPUT_FACTOR;
use crate::edge::work::{Answer, Work};
use crate::service::Services;
use crate::service::budget::{CHECK_INTERVAL, Charge, Kind, STALLED_CHECKS, UNCOUNTED_BYTES};
use crate::status::Code;
use driftless_http2::{ErrorCode, StreamKey};
use std::pin::Pin;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Sleep, sleep_until};

/// While there are too many requests, a connection with more bytes of them is refused further ones.
const REQUEST_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Holdings {
    /// The sum of the bytes of the requests in all slots.
    request_bytes: usize,
    /// Counts them in large steps, so that short calls do not touch the budget.
    requests: Option<Charge>,
    /// Whether a call that can be refused may wait for the client.
    pub(super) is_waiting: bool,
    next_check: Option<Wakeable<Pin<Box<Sleep>>>>,
}

impl<B, Io, A, F> Session<B, Io, A, F>
where
    B: Backend,
    Io: AsyncRead + AsyncWrite + Unpin,
    A: Fn(Services<B>, Work) -> F,
    F: Future<Output = Answer>,
{
    /// Counts part of a request. Returns `false` if the call was refused instead.
    pub(super) fn hold_request(&mut self, key: StreamKey, bytes: usize, is_ended: bool) -> bool {
        let Slot { state, request, granted, .. } = &mut self.slots[key];
        let held = match state {
            CallState::Receiving(_) => request.bytes + bytes,
            CallState::Streaming { call } => call.unprocessed_bytes() + bytes,
            // The gateway counts the rest of a long request. It executes a write only after the last byte.
            CallState::Gateway(_) => (request.bytes + bytes).min(LONG_BYTES),
            _ => return true,
        };
        // A renewal must not fail because writes wait on its connection.
        let is_short_message =
            matches!(state, CallState::Streaming { .. }) && held <= UNCOUNTED_BYTES;
        if self.holdings.request_bytes > REQUEST_BYTES_MAX
            && !is_short_message
            && *granted == 0
            && self.services.budget().has_too_many_requests()
        {
            self.refuse(key);
            return false;
        }
        request.silent_checks = 0;
        self.holdings.is_waiting |= !is_ended;
        self.set_request_bytes(key, held);
        true
    }

    /// The call of this slot has ended.
    pub(super) fn release_request(&mut self, key: StreamKey) {
        self.holdings.request_bytes -= std::mem::take(&mut self.slots[key].request).bytes;
    }

    fn set_request_bytes(&mut self, key: StreamKey, bytes: usize) {
        self.holdings.request_bytes -= std::mem::replace(&mut self.slots[key].request.bytes, bytes);
        self.holdings.request_bytes += bytes;
    }

    /// To be called after each turn.
    pub(super) fn update_budget(&mut self) {
        let Holdings { request_bytes, requests, is_waiting, next_check } = &mut self.holdings;
        let bytes = INPUT_FACTOR * (*request_bytes - *request_bytes % LONG_BYTES);
        if bytes != requests.as_ref().map_or(0, Charge::bytes) {
            *requests = (bytes > 0).then(|| self.services.budget().charge(Kind::Request, bytes));
        }
        if *is_waiting && next_check.is_none() {
            let timer = Box::pin(sleep_until(self.timeouts.now + CHECK_INTERVAL));
            // The first poll registers its waker.
            next_check.insert(Wakeable::new(timer, &self.woken_calls, STALL_TIMER)).wake();
        }
    }

    /// The timer may have expired: looks for calls that make no progress.
    pub(super) fn check_stalled_calls(&mut self) {
        if self.holdings.next_check.take_if(|timer| timer.poll().is_ready()).is_some() {
            self.holdings.is_waiting = false;
            self.check_requests();
            self.check_reads();
        }
    }

    fn check_requests(&mut self) {
        for key in 0..self.slots.len() {
            let bytes = match &self.slots[key].state {
                CallState::Receiving(_) => self.slots[key].request.bytes,
                CallState::Streaming { call } => call.unprocessed_bytes(),
                _ => continue,
            };
            self.set_request_bytes(key, bytes);
            self.holdings.is_waiting |= bytes > 0;
            // Without a window, it is the client that waits.
            let is_awaited = bytes > 0 && self.connection.receive_window(key) > 0;
            let checks = &mut self.slots[key].request.silent_checks;
            *checks = if is_awaited { checks.saturating_add(1) } else { 0 };
            if *checks >= STALLED_CHECKS
                && self.holdings.requests.is_some()
                && self.services.budget().is_full(Kind::Request)
            {
                self.refuse(key);
            }
        }
    }

    fn check_reads(&mut self) {
        for (key, checks) in self.connection.check_unread() {
            let Some(kind) = self.slots[key].droppable_for else { continue };
            self.holdings.is_waiting = true;
            if checks >= STALLED_CHECKS && self.services.budget().is_needed(kind) {
                self.refuse(key);
            }
        }
    }

    /// Ends a call that has changed nothing. gRPC clients report `Unavailable`, and repeat it. The session
    /// resets no other stream.
    pub(super) fn refuse(&mut self, key: StreamKey) {
        if let CallState::Receiving(call) = &mut self.slots[key].state {
            call.timer.end(Code::Unavailable);
        }
        self.connection.reset(key, ErrorCode::RefusedStream);
        self.drop_call(key);
    }
}
