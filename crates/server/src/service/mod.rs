//! The implementation of each RPC, independent of HTTP and gRPC framing.

mod agreement;
pub(crate) mod auth;
mod cluster;
mod dispatch;
mod health;
mod kv;
mod leader;
mod leader_requests;
mod lease;
mod lock;
mod long_reads;
mod maintenance;
mod range_stream;
mod readiness;
mod reconfig_check;
mod snapshot;
mod space;
mod standby;
mod watch;

pub(crate) use auth::command_without_password;
pub use auth::{AuthOptions, JwtKeys, ParentToken, TokenType};
pub(crate) use cluster::urls_of;
pub(crate) use space::{OutOfSpace, alarm_name};

use crate::backend::Backend;
use crate::client::Client;
use crate::grpc::{AuthToken, CallMetadata};
use crate::metrics::{ClientMeter, Metrics};
use crate::pb;
use crate::status::{Code, Status};
use auth::Authenticator;
use bytes::Bytes;
use dispatch::unimplemented;
use driftless_kv::{Reader, Unloaded};
use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// [`ETCD_VERSION`] as a literal, for `concat!`.
#[macro_export]
macro_rules! etcd_version {
    () => {
        "3.7.0"
    };
}

/// The etcd version with this API.
pub const ETCD_VERSION: &str = etcd_version!();

/// The etcd cluster version: `ETCD_VERSION` without its patch number.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";

/// The default of `--max-request-bytes`.
pub const REQUEST_BYTES_MAX: usize = 3 << 19;

/// The identity of the cluster and this member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub member_id: u64,
    /// The members that were known when this one started, ordered by ID. The current members
    /// are replicated state.
    pub members: Vec<pb::Member>,
}

/// The limits of the services.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of a request, in bytes.
    pub request_bytes_max: usize,
    /// Maximum number of operations at each level of a transaction.
    pub txn_ops_max: usize,
    /// The timeout of a request without a deadline.
    pub request_timeout: Duration,
    /// The interval of progress notifications for watches that request them.
    pub progress_interval: Duration,
    /// The election timeout of this member. It limits the TTL of leases.
    pub election_timeout: Duration,
    /// How long a call that requires a leader waits for one, and how long an open stream waits
    /// for a new one.
    pub leader_patience: Duration,
    /// The quota of the store in bytes; 0: none.
    pub quota_bytes: u64,
    /// Whether to refuse membership changes that could leave no majority of started members.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners.
    pub learners_max: usize,
    /// How users are authenticated.
    pub auth: AuthOptions,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: REQUEST_BYTES_MAX,
            txn_ops_max: crate::convert::TXN_OPS_MAX,
            request_timeout: Duration::from_secs(7),
            progress_interval: Duration::from_secs(600),
            election_timeout: Duration::from_secs(1),
            leader_patience: Duration::from_secs(3),
            quota_bytes: 2 << 30,
            strict_reconfig_check: true,
            learners_max: 1,
            auth: AuthOptions::default(),
        }
    }
}

impl Limits {
    /// The shortest TTL of a lease in seconds, as in etcd: after a failure of the leader, clients can
    /// renew it in time.
    fn lease_ttl_min(&self) -> i64 {
        let ttl_ms = self.election_timeout.as_millis() * 3 / 2;
        i64::try_from(ttl_ms.div_ceil(1_000)).unwrap_or(i64::MAX).max(1)
    }
}

/// How often to look for memory to release, and the pause between two steps.
const TIDY_INTERVAL: Duration = Duration::from_secs(1);
const TIDY_PAUSE: Duration = Duration::from_millis(2);

/// The options of one call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The call must be answered by then.
    pub deadline: Instant,
    /// The caller's own deadline, if it set one.
    pub client_deadline: Option<Instant>,
    /// Whether the call needs a leader: it waits for one, and fails if there is none in time.
    pub require_leader: bool,
    /// Whether the call fails at once without a leader instead of waiting.
    pub refuse_without_leader: bool,
}

impl Call {
    /// A call that starts now.
    pub fn new(metadata: &CallMetadata, limits: &Limits) -> Self {
        Self::started_at(Instant::now(), metadata, limits)
    }

    pub(crate) fn started_at(now: Instant, metadata: &CallMetadata, limits: &Limits) -> Self {
        let client_deadline = metadata.timeout.and_then(|timeout| now.checked_add(timeout));
        let deadline = now + limits.request_timeout;
        Self {
            deadline: client_deadline.map_or(deadline, |client| client.min(deadline)),
            client_deadline,
            require_leader: metadata.require_leader,
            refuse_without_leader: metadata.refuse_without_leader,
        }
    }

    /// The status for a failed request. If the client's own deadline has passed, that is
    /// reported.
    fn refusal(&self, error: driftless::RequestError) -> Status {
        let ran_out =
            matches!(error, driftless::RequestError::TimedOut | driftless::RequestError::NoLeader);
        match self.client_deadline {
            Some(deadline) if ran_out && Instant::now() >= deadline => Status::DEADLINE_EXCEEDED,
            _ => error.into(),
        }
    }
}

/// A stream of messages from a client.
pub trait Requests: Send + 'static {
    /// The next message; `None` at the end of the stream. Returns an error if the connection
    /// breaks.
    fn next(&mut self) -> impl Future<Output = Result<Option<Bytes>, Status>> + Send;
}

/// Framed messages for a client. Sending waits if the client is slow, and fails if it is
/// disconnected.
pub type Responses = mpsc::Sender<Bytes>;

/// All services of a member. Clones share the state.
pub struct Services<B> {
    /// Each call holds a clone of the outer pointer, whose counter belongs to one connection, so
    /// that threads do not compete for it.
    inner: Arc<Connected<B>>,
    /// The user of calls without a token: the common name in the certificate of the connection.
    certificate_user: Option<Arc<str>>,
    /// The store with the rights of the user of the current call, while authentication is enabled.
    user_reader: Option<Reader>,
    /// The token of the current call, for the calls that it consists of.
    token: Option<AuthToken>,
}

/// The services for one connection.
struct Connected<B> {
    shared: Arc<Inner<B>>,
    meter: Arc<ClientMeter>,
}

impl<B> Deref for Connected<B> {
    type Target = Inner<B>;

    fn deref(&self) -> &Inner<B> {
        &self.shared
    }
}

impl<B> Clone for Services<B> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            certificate_user: self.certificate_user.clone(),
            user_reader: self.user_reader.clone(),
            token: self.token.clone(),
        }
    }
}

impl<B> Services<B> {
    /// The counters of the services.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.inner.metrics
    }

    /// Counts the calls of this connection.
    pub(crate) fn meter(&self) -> &Arc<ClientMeter> {
        &self.inner.meter
    }
}

struct Inner<B> {
    backend: B,
    identity: Identity,
    limits: Limits,
    metrics: Arc<Metrics>,
    watches: watch::Hub,
    long_reads: long_reads::LongReads,
    leases: lease::LeaseManager,
    auth: Authenticator,
    stopping: tokio::sync::watch::Sender<bool>,
    readiness: readiness::Readiness,
    /// Whether this member was added as a learner and still is one. It supports only a few
    /// calls.
    is_learner: AtomicBool,
    /// Whether this member is a witness. It supports even fewer calls.
    is_witness: AtomicBool,
}

impl<B: Backend> Services<B> {
    /// Creates the services of a member.
    pub fn new(backend: B, identity: Identity, limits: Limits, metrics: Arc<Metrics>) -> Self {
        let watches = watch::Hub::new(&backend, &metrics);
        let leases = lease::LeaseManager::new(backend.reader());
        let stopping = tokio::sync::watch::Sender::new(false);
        let is_learner = AtomicBool::new(false);
        let is_witness = AtomicBool::new(backend.status().is_witness);
        let auth = Authenticator::new(&limits.auth);
        let inner = Inner {
            backend,
            identity,
            limits,
            metrics,
            watches,
            long_reads: long_reads::LongReads::new(),
            leases,
            auth,
            stopping,
            readiness: readiness::Readiness::default(),
            is_learner,
            is_witness,
        };
        let client = Client::new(None, None);
        Self::for_one(Arc::new(inner), client)
    }

    fn for_one(shared: Arc<Inner<B>>, client: Client) -> Self {
        let is_user = shared.limits.auth.certificate_users;
        let certificate_user = client.common_name.as_deref().filter(|_| is_user).map(Into::into);
        let meter = Arc::new(ClientMeter::new(&shared.metrics, client));
        let inner = Arc::new(Connected { shared, meter });
        Self { inner, certificate_user, user_reader: None, token: None }
    }

    /// A clone for the calls of one connection. If the options say so, the common name in the
    /// certificate of the client is the user of calls without a token.
    pub(crate) fn for_connection(&self, client: Client) -> Self {
        Self::for_one(Arc::clone(&self.inner.shared), client)
    }

    /// Releases the memory of compacted revisions, until it is dropped. Writes do this too,
    /// but a store that has reached its quota accepts none.
    pub async fn tidy(&self) {
        loop {
            self.inner.watches.release_history();
            while self.backend().reader().sweep() {
                tokio::time::sleep(TIDY_PAUSE).await;
            }
            tokio::time::sleep(TIDY_INTERVAL).await;
        }
    }

    /// The replicated store.
    pub fn backend(&self) -> &B {
        &self.inner.backend
    }

    /// The identity of the cluster and this member.
    pub fn identity(&self) -> &Identity {
        &self.inner.identity
    }

    /// The limits of the services.
    pub fn limits(&self) -> &Limits {
        &self.inner.limits
    }

    /// Ends all streams. New calls are still answered.
    pub fn stop(&self) {
        self.inner.stopping.send_replace(true);
    }

    /// Whether this member was added as a learner and still is one.
    pub(crate) fn is_learner(&self) -> bool {
        self.inner.is_learner.load(Ordering::Relaxed)
    }

    /// Whether this member is a witness.
    pub(crate) fn is_witness(&self) -> bool {
        self.inner.is_witness.load(Ordering::Relaxed)
    }

    /// A response header with this revision.
    fn header(&self, revision: i64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.inner.identity.cluster_id,
            member_id: self.inner.identity.member_id,
            revision,
            raft_term: self.backend().term().0,
        }
    }
}

/// Waits until a flag is true. If the sender is dropped, it returns too.
async fn wait_until_true(flag: &mut tokio::sync::watch::Receiver<bool>) {
    let _ = flag.wait_for(|flag| *flag).await;
}

/// Decodes a client's message.
fn decode<M: prost::Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| {
        Status::with(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
    })
}

/// The request of a call that has only one.
async fn only_request<M: prost::Message + Default>(
    mut requests: impl Requests,
) -> Result<M, Status> {
    match requests.next().await? {
        Some(message) => decode(message),
        None => Err(Status::new(Code::Internal, "the request contains no message")),
    }
}

/// Runs long work on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Status::STOPPED)
}

/// Completes a read, on another thread if it has to wait for the disk.
async fn load<T: Send + 'static>(read: Unloaded<T>) -> Result<T, Status> {
    match read.load_if_cached() {
        Ok(result) => Ok(result),
        Err(read) => off_thread(|| read.load()).await,
    }
}
