//! [`Checker`]: asks a member for the state that a watch does not report, which is users and leases.

use super::WHAT;
use crate::continuous::{Check, Moment, UsersVersion, now_ms};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{AuthClient, ClientChannel, KvClient, LeaseClient};
use driftless_etcd_client::Cluster;
use driftless_etcd_client::Error;
use std::cell::Cell;
use std::collections::BTreeMap;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Code, Status};

/// Listing the leases takes at most this fraction of the time.
const LISTING_SHARE: u32 = 20;
/// The number of requests for TTLs that are sent together.
const TTL_REQUESTS: usize = 256;

pub(super) struct Checker<'a> {
    member: &'a Cluster,
    next_listing: Cell<Instant>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(member: &'a Cluster) -> Self {
        Self { member, next_listing: Cell::new(Instant::now()) }
    }

    /// `known_ttl` saves the request for the TTL of a lease. The last check lists the leases in any case.
    pub(super) async fn check(
        &self,
        known_ttl: impl Fn(i64) -> Option<i64>,
        is_last: bool,
    ) -> Result<Check, Error> {
        let time_ms = now_ms();
        let read = pb::RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
        let read = self.call(async |channel| {
            KvClient::new(channel).range(self.member.request(read.clone())).await
        });
        let revision = read.await?.into_inner().header.unwrap_or_default().revision;
        let users = self.users().await?;
        let mut leases = None;
        if (is_last || Instant::now() >= self.next_listing.get())
            && let Some(ids) = self.lease_ids().await?
        {
            let new: Vec<i64> = ids.iter().copied().filter(|id| known_ttl(*id).is_none()).collect();
            let all = leases.insert(self.ttls(&new).await?);
            all.extend(ids.into_iter().filter_map(|id| Some((id, known_ttl(id)?))));
        }
        Ok(Check { moment: Moment { revision, time_ms }, users, leases })
    }

    /// The TTLs of those leases that have not ended.
    pub(super) async fn ttls(&self, ids: &[i64]) -> Result<BTreeMap<i64, i64>, Error> {
        let mut ttls = BTreeMap::new();
        for ids in ids.chunks(TTL_REQUESTS) {
            let answers = self.call(async |channel| {
                let mut calls = JoinSet::new();
                for id in ids {
                    let mut client = LeaseClient::new(channel.clone());
                    let request = pb::LeaseTimeToLiveRequest { id: *id, keys: false };
                    let request = self.member.request(request);
                    calls.spawn(async move { client.lease_time_to_live(request).await });
                }
                calls.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()
            });
            let leases = answers.await?.into_iter().map(tonic::Response::into_inner);
            ttls.extend(leases.filter(|it| it.granted_ttl > 0).map(|it| (it.id, it.granted_ttl)));
        }
        Ok(ttls)
    }

    async fn users(&self) -> Result<Option<(UsersVersion, i64)>, Error> {
        let answer = self.call(async |channel| {
            let request = self.member.request(pb::AuthStatusRequest {});
            match AuthClient::new(channel).auth_status(request).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                answer => Ok(Some(answer?.into_inner())),
            }
        });
        Ok(answer.await?.map(|status| {
            let version = UsersVersion::new(status.auth_revision, status.enabled);
            (version, status.header.unwrap_or_default().revision)
        }))
    }

    /// `None` while not all members support leases.
    async fn lease_ids(&self) -> Result<Option<Vec<i64>>, Error> {
        let began = Instant::now();
        let answer = self.call(async |channel| {
            let mut client = LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
            match client.lease_leases(self.member.request(pb::LeaseLeasesRequest {})).await {
                Err(status)
                    if status.message() == driftless_etcd_api::error_texts::LEASES_NOT_AGREED =>
                {
                    Ok(None)
                }
                answer => Ok(Some(answer?.into_inner().leases)),
            }
        });
        let leases = answer.await?;
        // A short list takes no longer than the other requests.
        if leases.as_ref().is_none_or(|leases| leases.len() > TTL_REQUESTS) {
            self.next_listing.set(began + began.elapsed() * LISTING_SHARE);
        }
        Ok(leases.map(|leases| leases.iter().map(|lease| lease.id).collect()))
    }

    async fn call<T>(
        &self,
        call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Error> {
        self.member.read(WHAT, call).await
    }
}
