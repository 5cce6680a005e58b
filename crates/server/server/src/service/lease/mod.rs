//! `etcdserverpb.Lease`.
//!
//! Grants and revocations are replicated commands. The lessor of the leader ([`manager`]) decides when
//! leases end, so only it can renew them and knows their remaining time. Other members ask it.

mod leader_requests;
mod manager;

use super::auth::{Auth, Credentials, Requirement};
use crate::backend::Backend;
use crate::grpc::encode;
use crate::service::call::{Call, Requests, Responses, decode, off_thread, wait_until_true};
use crate::service::member::LocalMember;
use crate::service::member::mismatched;
use crate::status::{Code, Status};
use driftless_etcd_api as pb;
use driftless_kv::Reader;
use driftless_kv::lease::{LeaseCommand, TTL_MAX};
use driftless_kv::{Command, Response};
use leader_requests::LeaseQuery;
use manager::LeaseManager;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use tokio::time::Instant;

/// The version of the store that added leases.
const STORE_VERSION: u32 = 1;

/// The maximum number of renewals that are confirmed together.
const RENEWALS_MAX: usize = 1_000;

const CANCELED: Status = Status::new(Code::Canceled, "context canceled");

/// Grants, renews and ends leases.
pub(super) struct Leases<B> {
    member: Arc<LocalMember<B>>,
    auth: Arc<Auth<B>>,
    manager: LeaseManager,
}

impl<B: Backend> Leases<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>, auth: Arc<Auth<B>>) -> Self {
        Self { auth, manager: LeaseManager::new(member.backend().reader()), member }
    }

    pub(crate) async fn lease_grant(
        &self,
        store: &Reader,
        request: pb::LeaseGrantRequest,
        call: Call,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        self.member.wait_for_version(STORE_VERSION, call, Status::LEASES_NOT_AGREED).await?;
        self.member.check_quota().await?;
        if request.ttl > TTL_MAX {
            return Err(Status::LEASE_TTL_TOO_LARGE);
        }
        let ttl = request.ttl.max(self.member.limits().lease_ttl_min());
        loop {
            let id = if request.id == 0 { random_id() } else { request.id };
            let grant = Command::Lease(LeaseCommand::Grant { id, ttl });
            let revision = match self.member.propose(store, &grant, call).await {
                Ok(Response::Lease { revision }) => revision,
                Ok(other) => return Err(mismatched(&other)),
                // Another lease has this random ID.
                Err(status) if request.id == 0 && status == Status::LEASE_EXISTS => continue,
                Err(status) => return Err(status),
            };
            let header = Some(self.member.header(revision));
            return Ok(pb::LeaseGrantResponse { header, id, ttl, error: String::new() });
        }
    }

    pub(crate) async fn lease_revoke(
        &self,
        store: &Reader,
        request: pb::LeaseRevokeRequest,
        call: Call,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        self.member.wait_for_version(STORE_VERSION, call, Status::LEASES_NOT_AGREED).await?;
        let revoke = Command::Lease(LeaseCommand::Revoke { id: request.id });
        match self.member.propose(store, &revoke, call).await? {
            Response::Lease { revision } => {
                Ok(pb::LeaseRevokeResponse { header: Some(self.member.header(revision)) })
            }
            other => Err(mismatched(&other)),
        }
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        store: &Reader,
        request: pb::LeaseTimeToLiveRequest,
        call: Call,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        self.member.wait_for_version(STORE_VERSION, call, Status::LEASES_NOT_AGREED).await?;
        self.member.read_barrier(call).await?;
        let id = request.id;
        // Fails without permission, also if the lease is about to end.
        let mut keys = Vec::new();
        if request.keys {
            let store = store.clone();
            keys = off_thread(move || store.lease_keys(id)).await??;
        }
        let mut response = pb::LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() };
        if let Some(lease) = store.lease(id) {
            let query = LeaseQuery { ids: vec![id], renew: false };
            response.ttl = self.ask_lessor(query, call).await?.first().copied().unwrap_or(-1);
            if response.ttl >= 0 {
                response.granted_ttl = lease.ttl;
                response.keys = keys;
            }
        }
        response.header = Some(self.member.header(store.revision()));
        Ok(response)
    }

    pub(crate) async fn lease_leases(
        &self,
        store: &Reader,
        call: Call,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        self.member.wait_for_version(STORE_VERSION, call, Status::LEASES_NOT_AGREED).await?;
        self.member.read_barrier(call).await?;
        let reader = store.clone();
        let ids = off_thread(move || reader.lease_ids()).await??;
        let leases = ids.into_iter().map(|id| pb::LeaseStatus { id }).collect();
        Ok(pb::LeaseLeasesResponse { header: Some(self.member.header(store.revision())), leases })
    }

    /// Renews leases until the client closes its side of the stream.
    pub(crate) async fn lease_keep_alive(
        &self,
        mut requests: impl Requests,
        responses: Responses,
        call: Call,
        credentials: Credentials<'_>,
    ) -> Result<(), Status> {
        self.member.wait_for_leader(call).await?;
        let mut stopping = self.member.stopping();
        tokio::select! {
            ended = self.answer_keep_alives(&mut requests, &responses, call, credentials) => ended,
            () = responses.closed() => Err(CANCELED),
            () = wait_until_true(&mut stopping) => Err(Status::STOPPED),
            () = self.member.leader_lost(), if call.require_leader => Err(Status::NO_LEADER),
        }
    }

    async fn answer_keep_alives(
        &self,
        requests: &mut impl Requests,
        responses: &Responses,
        stream: Call,
        credentials: Credentials<'_>,
    ) -> Result<(), Status> {
        while let Some(mut ids) = next_renewals(requests).await? {
            let deadline = Instant::now() + self.member.limits().request_timeout;
            let call = Call { deadline, client_deadline: None, ..stream };
            self.member.wait_for_version(STORE_VERSION, call, Status::LEASES_NOT_AGREED).await?;
            let mut refused = None;
            if self.member.backend().reader().auth_epoch() != 0 {
                let store = self.auth.authorize(Requirement::Keys, credentials, call).await?;
                // As in etcd, the leases before the first refused one are renewed.
                let checks = ids.iter().map(|id| store.check_renewal(*id));
                let first = checks.enumerate().find(|(_, check)| check.is_err());
                if let Some((number, Err(error))) = first {
                    ids.truncate(number);
                    refused = Some(error);
                }
            }
            // As in etcd, the revision is from before the renewal. A later one could be that of the
            // revocation.
            let header = self.member.header(self.member.backend().reader().revision());
            let query = LeaseQuery { ids: ids.clone(), renew: true };
            let ttls = self.ask_lessor(query, call).await?;
            for (id, ttl) in ids.into_iter().zip(ttls) {
                let response =
                    pb::LeaseKeepAliveResponse { header: Some(header), id, ttl: ttl.max(0) };
                responses.send(encode(&response)).await.map_err(|_| CANCELED)?;
            }
            if let Some(error) = refused {
                return Err(error.into());
            }
        }
        Ok(())
    }
}

/// The leases in the next request, and in all others that have arrived by then. `None` at the end of
/// the stream.
async fn next_renewals(requests: &mut impl Requests) -> Result<Option<Vec<i64>>, Status> {
    let id = |message| decode::<pb::LeaseKeepAliveRequest>(message).map(|request| request.id);
    let Some(first) = requests.next().await? else { return Ok(None) };
    let mut ids = vec![id(first)?];
    while ids.len() < RENEWALS_MAX {
        let next = tokio::select! {
            biased;
            next = requests.next() => next?,
            () = std::future::ready(()) => break,
        };
        match next {
            Some(message) => ids.push(id(message)?),
            None => break,
        }
    }
    Ok(Some(ids))
}

/// A random positive ID, as in etcd.
fn random_id() -> i64 {
    let random = RandomState::new().hash_one(0);
    ((random >> 1) as i64).max(1)
}
