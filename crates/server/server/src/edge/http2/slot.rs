//! The calls of a connection.

use crate::edge::body::BodyWriter;
use crate::edge::calls::StreamCall;
use crate::edge::gateway::Part;
use crate::edge::page::AllowedOrigin;
use crate::edge::work::{Sending, UnaryCall, Work};
use crate::service::budget::Kind;
use driftless_http2::{CallWaker, WokenCalls};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::mpsc;

/// A future that is polled when it was woken, not whenever its task is.
pub(super) struct Wakeable<T> {
    pub(super) future: T,
    call_waker: Arc<CallWaker>,
    waker: Waker,
}

/// The place of a call. Its memory is reused for later calls.
pub(super) struct Slot<F> {
    pub(super) state: CallState,
    /// The future of the call, if the state is [`CallState::Running`].
    pub(super) future: Option<Pin<Box<Option<F>>>>,
    /// Whether the consensus thread may run the call.
    pub(super) is_short: bool,
    /// Set only for a call that changes nothing. It is dropped if its client stalls while this kind is full.
    pub(super) droppable_for: Option<Kind>,
    /// How much the window of a large request was enlarged; 0 once the request was processed.
    pub(super) granted: usize,
    /// The memory of the call, while the connection has shown no user.
    pub(super) held_bytes: usize,
    /// The time that the input of the call has taken since its last answer, if that is measured.
    pub(super) spent: Duration,
    pub(super) request: Request,
    pub(super) call_waker: Arc<CallWaker>,
    pub(super) waker: Waker,
}

/// The part of its request that a call holds in memory.
#[derive(Default)]
pub(super) struct Request {
    pub(super) bytes: usize,
    /// The number of checks since its last byte.
    pub(super) silent_checks: u8,
}

pub(super) enum CallState {
    /// There is no call, or its response is complete.
    Idle,
    /// The request of a unary call is not complete.
    Receiving(Box<UnaryCall>),
    /// The body of a request that needs none is not complete. It is answered afterwards, because some
    /// clients cannot handle an earlier response.
    Waiting { is_head: bool, work: Box<Work> },
    /// The future of the call is polled.
    Running { is_head: bool },
    /// A range waits until the client has room for its next part.
    Sending(Sending),
    /// A streaming call.
    Streaming { call: StreamCall },
    /// A call through the JSON gateway.
    Gateway(Box<GatewayCall>),
}

/// The connection's side of a call through the JSON gateway.
pub(super) struct GatewayCall {
    pub(super) body: BodyWriter,
    pub(super) parts: mpsc::Receiver<Part>,
    pub(super) origin: AllowedOrigin,
    /// Whether part of the response was sent.
    pub(super) has_begun: bool,
}

impl<T> Wakeable<T> {
    pub(super) fn new(future: T, calls: &Arc<WokenCalls>, number: usize) -> Self {
        let call_waker = CallWaker::new(calls, number);
        Self { future, waker: Waker::from(Arc::clone(&call_waker)), call_waker }
    }
}

impl<T: Future + Unpin> Wakeable<T> {
    pub(super) fn wake(&self) {
        self.waker.wake_by_ref();
    }

    pub(super) fn poll(&mut self) -> Poll<T::Output> {
        self.call_waker.reset();
        Pin::new(&mut self.future).poll(&mut Context::from_waker(&self.waker))
    }
}

impl<F> Slot<F> {
    pub(super) fn new(calls: &Arc<WokenCalls>, number: usize) -> Self {
        let call_waker = CallWaker::new(calls, number);
        let waker = Waker::from(Arc::clone(&call_waker));
        Self {
            state: CallState::Idle,
            future: None,
            is_short: false,
            droppable_for: None,
            granted: 0,
            held_bytes: 0,
            spent: Duration::ZERO,
            request: Request::default(),
            call_waker,
            waker,
        }
    }
}
