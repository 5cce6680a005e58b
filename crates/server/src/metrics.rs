//! Counters of the RPC layer and of the process.

mod process;
mod text;

use crate::access_log::{AccessRecord, AccessSender};
use crate::backend::Backend;
use crate::client::Client;
use crate::grpc::{AuthToken, METHODS, Method, PREFIX_BYTES};
use crate::load::{Label, Load, LoadTables, key_of};
use crate::service::Services;
use crate::status::Code;
use bytes::Bytes;
use driftless_kv::auth::Caller;
pub(crate) use process::process;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
pub(crate) use text::Text;

/// Upper bounds of the latency buckets, in microseconds.
const LATENCY_BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// Counters of the RPC layer and the services.
#[derive(Debug)]
pub struct Metrics {
    calls: Vec<CallMetrics>,
    /// The start time of the process, in seconds since 1970.
    started: f64,
    pub(crate) watch_streams: AtomicI64,
    pub(crate) watchers: AtomicI64,
    pub(crate) slow_watchers: AtomicI64,
    pub(crate) fast_path_connections: AtomicI64,
    pub(crate) events: AtomicU64,
    /// Renewals by this member as the leader.
    pub(crate) leases_renewed: AtomicU64,
    client_bytes_received: AtomicU64,
    client_bytes_sent: AtomicU64,
    pub(crate) load: LoadTables,
    access_log: Option<AccessSender>,
}

#[derive(Debug, Default)]
struct CallMetrics {
    started: AtomicU64,
    handled: [AtomicU64; Code::COUNT],
    latency: [AtomicU64; LATENCY_BOUNDS_US.len() + 1],
    latency_sum_us: AtomicU64,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            calls: METHODS.iter().map(|_| CallMetrics::default()).collect(),
            started: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64()),
            watch_streams: AtomicI64::new(0),
            watchers: AtomicI64::new(0),
            slow_watchers: AtomicI64::new(0),
            fast_path_connections: AtomicI64::new(0),
            events: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
            client_bytes_received: AtomicU64::new(0),
            client_bytes_sent: AtomicU64::new(0),
            load: LoadTables::default(),
            access_log: None,
        }
    }
}

impl Metrics {
    /// Also writes all calls to the access log, if there is one.
    pub(crate) fn with_access_log(access_log: Option<AccessSender>) -> Self {
        Self { access_log, ..Self::default() }
    }
}

/// Measures one call. If it is dropped without a status, the client has cancelled the call.
pub(crate) struct CallTimer {
    metrics: Arc<Metrics>,
    client: Arc<Client>,
    method: Method,
    begun: Instant,
    code: Code,
    /// The user in the access log, if there is one.
    user: TokenUser,
    /// The key, if there is an access log.
    key: Option<Box<[u8]>>,
    /// The prefix of the key.
    prefix: Option<Label>,
    received_bytes: u64,
    sent_bytes: u64,
    /// The messages of a stream.
    stream: Option<Arc<StreamMeter>>,
}

/// The user of the token of a call, for the access log.
enum TokenUser {
    /// There is no token or no access log.
    None,
    /// The token is invalid, or this member has not applied yet what makes it valid.
    Unknown(AuthToken),
    Known(Arc<Caller>),
}

/// Counts the messages of a streaming call.
pub(crate) struct StreamMeter {
    metrics: Arc<Metrics>,
    client: Arc<Client>,
    is_load: bool,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

impl StreamMeter {
    pub(crate) fn received(&self, message: &Bytes) {
        let bytes = message.len() as u64;
        self.metrics.client_bytes_received.fetch_add(bytes, Relaxed);
        self.received_bytes.fetch_add(bytes, Relaxed);
        self.add_load(Load { requests: 1, bytes, time_us: 0 });
    }

    /// Counts messages that are already framed.
    pub(crate) fn sent(&self, frames: &Bytes) {
        let bytes = message_bytes(frames);
        self.metrics.client_bytes_sent.fetch_add(bytes, Relaxed);
        self.sent_bytes.fetch_add(bytes, Relaxed);
        self.add_load(Load { requests: 0, bytes, time_us: 0 });
    }

    fn add_load(&self, load: Load) {
        if self.is_load {
            self.metrics.load.add(&self.client.label, None, load, Instant::now());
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
    pub(crate) fn begin<B: Backend>(
        services: &Services<B>,
        method: Method,
        token: Option<&AuthToken>,
    ) -> Self {
        let metrics = Arc::clone(services.metrics());
        metrics.calls[method as usize].started.fetch_add(1, Relaxed);
        let user = match token {
            Some(token) if metrics.access_log.is_some() => TokenUser::of(token.clone(), services),
            _ => TokenUser::None,
        };
        Self {
            metrics,
            client: Arc::clone(services.client()),
            method,
            begun: Instant::now(),
            code: Code::Canceled,
            user,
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
        self.metrics.client_bytes_received.fetch_add(self.received_bytes, Relaxed);
        if let Some(key) = key_of(self.method, message) {
            self.prefix = Some(Label::of_key(key));
            self.key = self.metrics.access_log.as_ref().map(|_| AccessSender::key(key));
        }
    }

    /// Counts the response of a unary call, which is already framed.
    pub(crate) fn sent(&mut self, frame: &Bytes) {
        self.sent_bytes = message_bytes(frame);
        self.metrics.client_bytes_sent.fetch_add(self.sent_bytes, Relaxed);
    }

    /// Counts the messages of a streaming call.
    pub(crate) fn stream_meter(&mut self) -> Arc<StreamMeter> {
        let meter = Arc::new(StreamMeter {
            metrics: Arc::clone(&self.metrics),
            client: Arc::clone(&self.client),
            is_load: is_load(self.method),
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        });
        self.stream = Some(Arc::clone(&meter));
        meter
    }

    /// Sets the status of a call that the services have answered. They may have waited for the change that
    /// makes its token valid.
    pub(crate) fn end_answered<B: Backend>(&mut self, services: &Services<B>, code: Code) {
        self.end(code);
        if let TokenUser::Unknown(token) = &self.user {
            self.user = TokenUser::of(token.clone(), services);
        }
    }

    /// Sets the status of the call.
    pub(crate) fn end(&mut self, code: Code) {
        self.code = code;
    }
}

impl TokenUser {
    fn of<B: Backend>(token: AuthToken, services: &Services<B>) -> Self {
        services.token_user(&token).map_or(Self::Unknown(token), Self::Known)
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        let call = &self.metrics.calls[self.method as usize];
        let now = Instant::now();
        let took = now - self.begun;
        let took_us = took.as_micros() as u64;
        call.handled[self.code as usize].fetch_add(1, Relaxed);
        let bucket = LATENCY_BOUNDS_US.partition_point(|bound| *bound < took_us);
        call.latency[bucket].fetch_add(1, Relaxed);
        call.latency_sum_us.fetch_add(took_us, Relaxed);
        if let Some(stream) = &self.stream {
            self.received_bytes = stream.received_bytes.load(Relaxed);
            self.sent_bytes = stream.sent_bytes.load(Relaxed);
        } else if is_load(self.method) {
            let bytes = self.received_bytes + self.sent_bytes;
            let time_us = if waits_for_others(self.method) { 0 } else { took_us };
            let load = Load { requests: 1, bytes, time_us };
            self.metrics.load.add(&self.client.label, self.prefix.as_ref(), load, now);
        }
        if let Some(log) = &self.metrics.access_log {
            log.add(AccessRecord {
                client: Arc::clone(&self.client),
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

/// Counts one item as long as it exists.
#[derive(Debug)]
pub(crate) struct Count {
    metrics: Arc<Metrics>,
    gauge: fn(&Metrics) -> &AtomicI64,
}

impl Count {
    pub(crate) fn one(metrics: &Arc<Metrics>, gauge: fn(&Metrics) -> &AtomicI64) -> Self {
        gauge(metrics).fetch_add(1, Relaxed);
        Self { metrics: Arc::clone(metrics), gauge }
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        (self.gauge)(&self.metrics).fetch_sub(1, Relaxed);
    }
}

pub(crate) fn calls(text: &mut Text, metrics: &Metrics) {
    text.counter(
        "etcd_network_client_grpc_received_bytes_total",
        "Bytes received from clients.",
        metrics.client_bytes_received.load(Relaxed),
    );
    text.counter(
        "etcd_network_client_grpc_sent_bytes_total",
        "Bytes sent to clients.",
        metrics.client_bytes_sent.load(Relaxed),
    );
    text.counter(
        "driftless_access_log_dropped_total",
        "Calls that are missing in the access log, because it could not be written in time.",
        metrics.access_log.as_ref().map_or(0, AccessSender::dropped),
    );
    let used = || {
        METHODS
            .iter()
            .map(|method| (method, &metrics.calls[*method as usize]))
            .filter(|(_, call)| call.started.load(Relaxed) > 0)
    };
    let labels = |method: &Method| {
        format!(
            "grpc_type=\"{}\",grpc_service=\"{}\",grpc_method=\"{}\"",
            method.kind().name(),
            method.service(),
            method.name()
        )
    };
    let name = "grpc_server_started_total";
    text.head(name, "counter", "Total number of RPCs started on the server.");
    for (method, call) in used() {
        let _ = writeln!(text.0, "{name}{{{}}} {}", labels(method), call.started.load(Relaxed));
    }
    let name = "grpc_server_handled_total";
    text.head(name, "counter", "Total number of RPCs completed on the server.");
    for (method, call) in used() {
        for code in Code::all() {
            let count = call.handled[code as usize].load(Relaxed);
            if count > 0 || code == Code::Ok {
                let labels = labels(method);
                let _ =
                    writeln!(text.0, "{name}{{{labels},grpc_code=\"{}\"}} {count}", code.name());
            }
        }
    }
    let name = "grpc_server_handling_seconds";
    text.head(name, "histogram", "Response latency of RPCs on the server, in seconds.");
    for (method, call) in used() {
        let labels = labels(method);
        let mut below = 0;
        for (bound, count) in LATENCY_BOUNDS_US.iter().zip(&call.latency) {
            below += count.load(Relaxed);
            let bound = *bound as f64 / 1e6;
            let _ = writeln!(text.0, "{name}_bucket{{{labels},le=\"{bound}\"}} {below}");
        }
        below += call.latency[LATENCY_BOUNDS_US.len()].load(Relaxed);
        let _ = writeln!(text.0, "{name}_bucket{{{labels},le=\"+Inf\"}} {below}");
        let sum = call.latency_sum_us.load(Relaxed) as f64 / 1e6;
        let _ = writeln!(text.0, "{name}_sum{{{labels}}} {sum}");
        let _ = writeln!(text.0, "{name}_count{{{labels}}} {below}");
    }
}
