//! The state that all services share: the identity, the limits and the store of this member, and
//! whether it may answer calls.

mod agreement;
mod elections;
mod leader;
mod members;
mod readiness;
mod space;
mod store;

pub(crate) use members::urls_of;
pub(crate) use store::{check_root, lacks_user, mismatched};

use super::call::Call;
use super::limits::Limits;
use crate::backend::Backend;
use crate::metrics::Metrics;
use driftless_etcd_api as pb;
use readiness::Readiness;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio::time::Instant;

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

/// This member, as its services see it.
pub(crate) struct LocalMember<B> {
    backend: B,
    identity: Identity,
    limits: Limits,
    metrics: Arc<Metrics>,
    stopping: watch::Sender<bool>,
    readiness: Readiness,
    /// Whether this member was added as a learner and still is one. It supports only a few calls.
    is_learner: AtomicBool,
    /// Whether this member is a witness. It supports even fewer calls.
    is_witness: AtomicBool,
    /// The term in which this member began to stop; the maximum before that.
    last_term: AtomicU64,
}

impl<B> LocalMember<B> {
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }
}

impl<B: Backend> LocalMember<B> {
    pub(crate) fn new(
        backend: B,
        identity: Identity,
        limits: Limits,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            is_witness: AtomicBool::new(backend.status().is_witness),
            is_learner: AtomicBool::new(false),
            last_term: AtomicU64::new(u64::MAX),
            stopping: watch::Sender::new(false),
            readiness: Readiness::default(),
            backend,
            identity,
            limits,
            metrics,
        }
    }

    /// Becomes true when streams must end.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// The replicated store.
    pub(crate) fn backend(&self) -> &B {
        &self.backend
    }

    /// The identity of the cluster and this member.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The limits of the services.
    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Ends all streams. New calls are still answered.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether this member was added as a learner and still is one.
    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Whether this member is a witness.
    pub(crate) fn is_witness(&self) -> bool {
        self.is_witness.load(Ordering::Relaxed)
    }

    /// A response header with this revision.
    pub(crate) fn header(&self, revision: i64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.identity.cluster_id,
            member_id: self.identity.member_id,
            revision,
            raft_term: self.backend().term().0,
        }
    }

    /// The deadline for a message of a stream.
    pub(crate) fn message_call(&self) -> Call {
        Call {
            deadline: Instant::now() + self.limits().request_timeout,
            client_deadline: None,
            require_leader: false,
            refuse_without_leader: false,
        }
    }

    /// Whether this member has the data of a standby cluster.
    pub(crate) fn is_standby(&self) -> bool {
        self.backend().reader().standby_status().source.is_some()
    }
}
