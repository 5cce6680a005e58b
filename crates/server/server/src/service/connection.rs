//! [`Services`]: the services of a member, as one connection uses them.

use super::admission::{Admission, ConnectionId};
use super::auth::{Account, Auth, Credentials, Requirement};
use super::budget::{Budget, Holder};
use super::call::{Recipient, Responses};
use super::cluster::Cluster;
use super::health::Health;
use super::kv::Kv;
use super::lease::Leases;
use super::limits::Limits;
use super::maintenance::Maintenance;
use super::member::{Identity, LocalMember};
use super::tokens::answer_with_time;
use super::watch::{Watches, start_hub};
use crate::backend::{Backend, LeaderRequestHandler};
use crate::diagnosis::Diagnosis;
use crate::grpc::{AuthToken, Method};
use crate::metrics::{CallTimer, Client, ClientMeter, Metrics};
use crate::status::Code;
use std::sync::Arc;
use std::time::Instant;

/// All services of a member. Clones share the state.
pub struct Services<B> {
    /// Each call holds a clone of this pointer, whose counter belongs to one connection, so that threads
    /// do not compete for it.
    connection: Arc<ClientConnection<B>>,
    /// The user of calls without a token: the common name in the certificate of the connection.
    certificate_user: Option<Arc<str>>,
    /// This is for the [`Recipient`] of a streaming call.
    accepts_pieces: bool,
}

struct ClientConnection<B> {
    id: ConnectionId,
    shared: Arc<MemberServices<B>>,
    meter: Arc<ClientMeter>,
    holder: Arc<Holder>,
}

/// The services that all connections share. Each owns its state.
pub(super) struct MemberServices<B> {
    member: Arc<LocalMember<B>>,
    pub(super) auth: Arc<Auth<B>>,
    pub(super) kv: Kv<B>,
    pub(super) watches: Watches<B>,
    pub(super) leases: Leases<B>,
    pub(super) cluster: Cluster<B>,
    pub(super) maintenance: Maintenance<B>,
    pub(super) health: Health<B>,
    diagnosis: Diagnosis<B>,
    budget: Arc<Budget>,
}

impl<B> Clone for Services<B> {
    fn clone(&self) -> Self {
        Self {
            connection: Arc::clone(&self.connection),
            certificate_user: self.certificate_user.clone(),
            accepts_pieces: self.accepts_pieces,
        }
    }
}

impl<B> Services<B> {
    /// The counters of the services.
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        self.member().metrics()
    }

    pub(crate) fn member(&self) -> &LocalMember<B> {
        &self.shared().member
    }

    pub(super) fn connection_id(&self) -> ConnectionId {
        self.connection.id
    }

    pub(crate) fn auth(&self) -> &Auth<B> {
        &self.shared().auth
    }

    pub(crate) fn diagnosis(&self) -> &Diagnosis<B> {
        &self.shared().diagnosis
    }

    /// The access of this connection to the budget for memory.
    pub(crate) fn holder(&self) -> &Arc<Holder> {
        &self.connection.holder
    }

    pub(crate) fn budget(&self) -> &Arc<Budget> {
        &self.shared().budget
    }

    /// Adapts the services to a streaming call whose responses go to a stream of bytes.
    pub(crate) fn accepting_pieces(self) -> Self {
        Self { accepts_pieces: true, ..self }
    }

    /// A clone for the calls that a service makes itself.
    pub(super) fn for_inner_calls(&self) -> Self {
        Self { accepts_pieces: false, ..self.clone() }
    }

    pub(super) fn recipient(&self, responses: Responses) -> Recipient {
        Recipient {
            responses,
            holder: Arc::clone(self.holder()),
            accepts_pieces: self.accepts_pieces,
        }
    }

    pub(super) fn shared(&self) -> &MemberServices<B> {
        &self.connection.shared
    }
}

impl<B: Backend> Services<B> {
    /// Creates the services of a member.
    pub fn new(backend: B, identity: Identity, limits: Limits, metrics: Arc<Metrics>) -> Self {
        let budget = Arc::new(Budget::default());
        let hub = start_hub(&backend, &metrics, Arc::clone(&budget));
        if let Some(history) = backend.wait_history() {
            metrics.explain_with(history);
        }
        let member = Arc::new(LocalMember::new(backend, identity, limits, metrics));
        let auth = Arc::new(Auth::new(Arc::clone(&member)));
        let long_reads = Admission::for_long_reads();
        let shared = MemberServices {
            kv: Kv::new(Arc::clone(&member), long_reads.clone()),
            watches: Watches::new(Arc::clone(&member), Arc::clone(&auth), hub.clone()),
            leases: Leases::new(Arc::clone(&member), Arc::clone(&auth)),
            cluster: Cluster::new(Arc::clone(&member)),
            maintenance: Maintenance::new(Arc::clone(&member), hub, long_reads),
            health: Health::new(Arc::clone(&member)),
            diagnosis: Diagnosis::new(Arc::clone(&member)),
            budget,
            auth,
            member,
        };
        Self::connect(Arc::new(shared), Client::new(None, None))
    }

    /// The replicated store.
    pub(crate) fn backend(&self) -> &B {
        self.member().backend()
    }

    /// The identity of the cluster and this member.
    pub fn identity(&self) -> &Identity {
        self.member().identity()
    }

    /// The limits of the services.
    pub fn limits(&self) -> &Limits {
        self.member().limits()
    }

    /// Sets whether the store contains all writes that were acknowledged before the start. Until
    /// then, all calls except health checks wait. (etcd serves no requests until then.)
    pub fn set_has_state(&self, has_state: bool) {
        self.member().set_has_state(has_state);
    }

    /// Ends all streams. New calls are still answered.
    pub fn stop(&self) {
        self.member().stop();
    }

    /// Background work: the leader has future voters promoted when they have caught up, and removes
    /// the attributes of former members. Every member updates its own role.
    pub async fn attend_members(&self) {
        self.shared().cluster.attend_members().await;
    }

    /// Background work: ends leases that are not renewed, while this member is the leader. Returns
    /// when the node has stopped.
    pub async fn manage_leases(&self) {
        self.shared().leases.manage_leases().await;
    }

    /// Background work: releases the memory of compacted revisions, until it is dropped.
    pub async fn reclaim_compacted(&self) {
        self.shared().maintenance.reclaim_compacted().await;
    }

    /// Answers the requests of other members. To be registered with [`Backend::answer_requests`].
    pub fn leader_request_handler(&self) -> LeaderRequestHandler {
        let shared = Arc::clone(&self.connection.shared);
        Arc::new(move |request| {
            let shared = Arc::clone(&shared);
            Box::pin(async move {
                match shared
                    .diagnosis
                    .answer_member(&request)
                    .or_else(|| answer_with_time(&request))
                {
                    Some(reply) => reply,
                    None => shared.leases.answer_member(request).await,
                }
            })
        })
    }

    /// A clone for the calls of one connection. If the options say so, the common name in the
    /// certificate of the client is the user of calls without a token.
    pub(crate) fn for_connection(&self, client: Client) -> Self {
        Self::connect(Arc::clone(&self.connection.shared), client)
    }

    fn connect(shared: Arc<MemberServices<B>>, client: Client) -> Self {
        let is_user = shared.member.limits().auth.certificate_users;
        let certificate_user = client.common_name.as_deref().filter(|_| is_user).map(Into::into);
        let meter = Arc::new(ClientMeter::new(shared.member.metrics(), client));
        let (id, holder) =
            (ConnectionId::unique(), Arc::new(Holder::new(Arc::clone(&shared.budget))));
        let connection = Arc::new(ClientConnection { id, shared, meter, holder });
        Self { connection, certificate_user, accepts_pieces: false }
    }

    /// A clone without the user of a certificate. The JSON gateway uses it, as in etcd: browsers
    /// present certificates also for requests of other web pages.
    pub(crate) fn without_certificate_user(&self) -> Self {
        Self { certificate_user: None, ..self.clone() }
    }

    /// The credentials of a call on this connection.
    pub(super) fn credentials<'a>(&'a self, token: Option<&'a AuthToken>) -> Credentials<'a> {
        Credentials { token, certificate_user: self.certificate_user.as_deref() }
    }

    /// Whether the user of `token` may see clients and key prefixes, as with the call `Load`. As in the
    /// gateway, a certificate names no user. A member that is not ready may lack its permissions.
    pub(crate) fn may_see_load(&self, token: Option<&AuthToken>) -> bool {
        let credentials = Credentials { token, certificate_user: None };
        self.member().is_ready()
            && !self.member().is_witness()
            && self.auth().try_authorize(Requirement::Root, credentials).is_ok()
    }

    /// See [`Auth::exempt_user`].
    pub(crate) fn exempt_user(&self, account: &Account, token: Option<&AuthToken>) -> bool {
        self.auth().exempt_user(account, self.credentials(token))
    }

    /// Begins to measure a call of this connection.
    pub(crate) fn begin_timer(
        &self,
        now: Instant,
        method: Method,
        token: Option<&AuthToken>,
    ) -> CallTimer {
        let mut timer = CallTimer::begin(now, &self.connection.meter, method, token);
        timer.identify_user(|token| self.auth().token_user(token));
        timer
    }

    /// Sets the status of an answered call. It may have waited for the change that makes its token valid.
    pub(crate) fn end_timer(&self, timer: &mut CallTimer, code: Code) {
        timer.end(code);
        timer.identify_user(|token| self.auth().token_user(token));
    }
}

/// The text of `/metrics`.
pub fn render_metrics<B: Backend>(services: &Services<B>) -> String {
    let member = services.member();
    let report = services.diagnosis().report(false, None);
    let client_bytes = services.shared().budget.used_bytes();
    crate::metrics::render(
        member.backend(),
        member.metrics(),
        &member.condition(),
        &report,
        client_bytes,
    )
}
