//! Measures calls for the metrics, the load tables, the access log and the log of slow requests.

use super::counters::Metrics;
use super::phases::{Phase, Phases};
use super::slow_requests::{Request, Text};
use crate::grpc::peek::{is_range, key_of};
use crate::grpc::{AuthToken, Method, PREFIX_BYTES};
use crate::metrics::access_log::{AccessRecord, AccessSender};
use crate::metrics::client::Client;
use crate::metrics::load::{Label, Load};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_kv::auth::Caller;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

/// The metrics for one connection. Its calls share this, so that threads do not compete for the
/// reference count of the metrics.
pub(crate) struct ClientMeter {
    metrics: Arc<Metrics>,
    client: Arc<Client>,
}

impl ClientMeter {
    pub(crate) fn new(metrics: &Arc<Metrics>, client: Client) -> Self {
        Self { metrics: Arc::clone(metrics), client: Arc::new(client) }
    }
}

/// Measures one call. If it is dropped without a status, the client has cancelled the call.
pub(crate) struct CallTimer {
    meter: Arc<ClientMeter>,
    method: Method,
    begun: Instant,
    code: Code,
    user: TokenUser,
    phases: Phases,
    /// The key for the log of slow requests, and whether a range begins there.
    slow_key: Option<(Text, bool)>,
    /// Whether this timer logs the call if it is slow.
    warns: bool,
    /// The key, if there is an access log.
    key: Option<Box<[u8]>>,
    /// The prefix of the key.
    prefix: Option<Label>,
    received_bytes: u64,
    sent_bytes: u64,
    /// The messages of a stream.
    stream: Option<Arc<StreamMeter>>,
}

/// The user of the token of a call, for the logs.
enum TokenUser {
    /// There is no token.
    None,
    /// No log needs the user so far, or the token is not valid on this member yet.
    Unknown(AuthToken),
    Known(Arc<Caller>),
}

/// Counts the messages of a streaming call.
pub(crate) struct StreamMeter {
    meter: Arc<ClientMeter>,
    method: Method,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

impl StreamMeter {
    pub(crate) fn received(&self, message: &Bytes) {
        let bytes = message.len() as u64;
        self.meter.metrics.calls.received(self.method, bytes);
        self.received_bytes.fetch_add(bytes, Relaxed);
        self.add_load(Load { requests: 1, bytes, time_us: 0 });
    }

    /// Counts one message that is already framed.
    pub(crate) fn sent(&self, frame: &Bytes) {
        self.sent_piece(1, message_bytes(frame));
    }

    /// Counts a piece in which this number of messages begins. Its bytes exclude their prefixes.
    pub(crate) fn sent_piece(&self, messages: u64, bytes: u64) {
        self.meter.metrics.calls.sent(self.method, messages, bytes);
        self.sent_bytes.fetch_add(bytes, Relaxed);
        self.add_load(Load { requests: 0, bytes, time_us: 0 });
    }

    fn add_load(&self, load: Load) {
        if is_load(self.method) {
            self.meter.metrics.load.add(&self.meter.client.label, None, load, Instant::now());
        }
    }
}

fn message_bytes(frame: &Bytes) -> u64 {
    frame.len().saturating_sub(PREFIX_BYTES) as u64
}

/// Whether calls of a method count as load: not those that look at the state of the member.
fn is_load(method: Method) -> bool {
    !matches!(
        method,
        Method::Status
            | Method::Load
            | Method::MemberList
            | Method::Alarm
            | Method::HealthCheck
            | Method::HealthWatch
    )
}

/// Whether a call waits for other clients, so that its duration says nothing about its cost.
fn waits_for_others(method: Method) -> bool {
    matches!(method, Method::Lock | Method::Campaign)
}

impl CallTimer {
    pub(crate) fn begin(
        begun: Instant,
        meter: &Arc<ClientMeter>,
        method: Method,
        token: Option<&AuthToken>,
    ) -> Self {
        meter.metrics.calls.started(method);
        let user = token.cloned().map_or(TokenUser::None, TokenUser::Unknown);
        Self {
            meter: Arc::clone(meter),
            method,
            begun,
            code: Code::Canceled,
            user,
            phases: Phases::new(begun),
            slow_key: None,
            warns: !waits_for_others(method),
            key: None,
            prefix: None,
            received_bytes: 0,
            sent_bytes: 0,
            stream: None,
        }
    }

    /// Counts the message of a unary call.
    pub(crate) fn received(&mut self, message: &Bytes) {
        self.received_bytes = message.len() as u64;
        self.meter.metrics.calls.received(self.method, self.received_bytes);
        if let Some(key) = key_of(self.method, message) {
            self.prefix = Some(Label::of_key(key));
            self.slow_key = Some((Text::new(key), is_range(self.method, message)));
            self.key = self.meter.metrics.access_log.as_ref().map(|_| AccessSender::key(key));
        }
    }

    /// Counts the response of a unary call, whose frame has this size.
    pub(crate) fn sent(&mut self, frame_bytes: usize) {
        self.sent_bytes = frame_bytes.saturating_sub(PREFIX_BYTES) as u64;
        self.meter.metrics.calls.sent(self.method, 1, self.sent_bytes);
    }

    /// Runs `poll`, which polls the future of a unary call, and notes what the call waits for.
    #[inline]
    pub(crate) fn around_poll<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        self.phases.around_poll(poll)
    }

    /// For a long response of a unary call, the log of slow requests includes the time until the result of
    /// this is dropped.
    pub(crate) fn until_sent(&mut self) -> Option<Box<Unsent>> {
        if self.sent_bytes <= LONG_RESPONSE_BYTES || !std::mem::take(&mut self.warns) {
            return None;
        }
        self.phases.enter(Phase::Send, Instant::now());
        Some(Box::new(Unsent { request: self.request(), meter: Arc::clone(&self.meter) }))
    }

    fn request(&self) -> Request {
        Request {
            method: self.method,
            key: self.slow_key.map(|(key, _)| key),
            is_range: self.slow_key.is_some_and(|(_, is_range)| is_range),
            caller: match &self.user {
                TokenUser::Known(caller) => Some(Arc::clone(caller)),
                TokenUser::None | TokenUser::Unknown(_) => None,
            },
            code: self.code,
            received_bytes: self.received_bytes,
            sent_bytes: self.sent_bytes,
            begun: self.begun,
            phases: self.phases,
        }
    }

    /// Counts the messages of a streaming call.
    pub(crate) fn stream_meter(&mut self) -> Arc<StreamMeter> {
        self.warns = false;
        let meter = Arc::new(StreamMeter {
            meter: Arc::clone(&self.meter),
            method: self.method,
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        });
        self.stream = Some(Arc::clone(&meter));
        meter
    }

    /// Looks for the user of the token, if a log may need it and it is not known yet.
    pub(crate) fn identify_user(&mut self, find: impl FnOnce(&AuthToken) -> Option<Arc<Caller>>) {
        if let TokenUser::Unknown(token) = &self.user
            && (self.meter.metrics.access_log.is_some()
                || self.sent_bytes > LONG_RESPONSE_BYTES
                || self.warns && self.begun.elapsed() > self.meter.metrics.slow_requests.threshold)
            && let Some(caller) = find(token)
        {
            self.user = TokenUser::Known(caller);
        }
    }

    /// Counts the error of a unary call; `None` if its client has cancelled it.
    pub(crate) fn count_error(&self, status: Option<&Status>) {
        self.meter.metrics.outcomes.add_error(self.method, status, self.begun.elapsed());
    }

    /// Sets the status of the call.
    pub(crate) fn end(&mut self, code: Code) {
        self.code = code;
    }
}

/// A shorter response fits into the buffers of a connection.
const LONG_RESPONSE_BYTES: u64 = 64 << 10;

/// A response that the client has not read yet.
pub(crate) struct Unsent {
    request: Request,
    meter: Arc<ClientMeter>,
}

impl Unsent {
    /// The response has ended early, with this status.
    pub(crate) fn fail(&mut self, code: Code) {
        self.request.code = code;
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        let (now, slow) = (Instant::now(), &self.meter.metrics.slow_requests);
        if now - self.request.begun > slow.threshold {
            slow.warn(&self.request, &self.meter.client, now);
        }
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let now = Instant::now();
        let took = now - self.begun;
        let took_us = took.as_micros() as u64;
        self.meter.metrics.calls.handled(self.method, self.code, took_us);
        if let Some(stream) = &self.stream {
            self.received_bytes = stream.received_bytes.load(Relaxed);
            self.sent_bytes = stream.sent_bytes.load(Relaxed);
        } else if is_load(self.method) {
            let bytes = self.received_bytes + self.sent_bytes;
            let time_us = if waits_for_others(self.method) { 0 } else { took_us };
            let load = Load { requests: 1, bytes, time_us };
            self.meter.metrics.load.add(&self.meter.client.label, self.prefix.as_ref(), load, now);
        }
        let slow = &self.meter.metrics.slow_requests;
        if took > slow.threshold && self.warns {
            slow.warn(&self.request(), &self.meter.client, now);
        }
        if let Some(log) = &self.meter.metrics.access_log {
            log.add(AccessRecord {
                client: Arc::clone(&self.meter.client),
                caller: match std::mem::replace(&mut self.user, TokenUser::None) {
                    TokenUser::Known(caller) => Some(caller),
                    TokenUser::None | TokenUser::Unknown(_) => None,
                },
                method: self.method,
                key: self.key.take(),
                code: self.code,
                took,
                received_bytes: self.received_bytes,
                sent_bytes: self.sent_bytes,
            });
        }
    }
}
