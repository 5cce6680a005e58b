//! Copies the leases of the source.
//!
//! A watch reports the lease of a key, but neither its TTL nor its end. So the lists of both clusters are
//! compared regularly. A lease ends in the standby when the deletions of its keys have arrived.

use super::source::{Source, read};
use super::target::Target;
use crate::copy_error::CopyError;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::LeaseClient;
use driftless_etcd_client::Cluster;
use driftless_kv::lease::LeaseState;
use driftless_kv::standby::{SourceLease, StandbyCommand};
use std::collections::BTreeSet;

/// The maximum number of leases in a command.
const COMMAND_LEASES: usize = 10_000;
/// The maximum number of requests on one connection.
const CONNECTION_REQUESTS: usize = 500;

/// The leases of a snapshot. They last their whole TTL again, until [`Leases::copy`] is more precise.
pub(super) async fn load(target: &Target<'_>, leases: &[LeaseState]) -> Result<(), CopyError> {
    let leases: Vec<SourceLease> = leases
        .iter()
        .map(|lease| SourceLease { id: lease.grant.id, ttl: lease.ttl, remaining: None })
        .collect();
    update(target, &leases, &[]).await
}

/// Copies leases that begin and end at the source.
pub(super) struct Leases<'a> {
    source: &'a Source<'a>,
    target: &'a Target<'a>,
    /// The leases whose TTL was copied.
    copied: BTreeSet<i64>,
}

impl<'a> Leases<'a> {
    pub(super) fn new(source: &'a Source<'a>, target: &'a Target<'a>) -> Self {
        Self { source, target, copied: BTreeSet::new() }
    }

    /// Copies new leases, and removes those that have ended.
    pub(super) async fn copy(&mut self) -> Result<(), CopyError> {
        let (existing, ended) = self.compare().await?;
        let new: Vec<i64> = existing.difference(&self.copied).copied().collect();
        if new.is_empty() && ended.is_empty() {
            return Ok(());
        }
        let new = self.times(&new).await?;
        update(self.target, &new, &ended).await?;
        for id in &ended {
            self.copied.remove(id);
        }
        self.copied.extend(new.iter().map(|lease| lease.id));
        Ok(())
    }

    /// Copies all leases with the time that they have left.
    pub(super) async fn copy_remaining_times(&mut self) -> Result<(), CopyError> {
        let (existing, ended) = self.compare().await?;
        let all = self.times(&existing.into_iter().collect::<Vec<_>>()).await?;
        update(self.target, &all, &ended).await
    }

    /// The leases of the source, and those that only the standby has.
    async fn compare(&self) -> Result<(BTreeSet<i64>, Vec<i64>), CopyError> {
        // In this order, so that the first list has all leases of the second one that still exist.
        let copied = ids(self.target.cluster()).await?;
        let existing = ids(self.source.cluster()).await?;
        let ended = copied.difference(&existing).copied().collect();
        Ok((existing, ended))
    }

    /// The times of leases. One that has expired gets a second, because its keys may still be there.
    async fn times(&self, ids: &[i64]) -> Result<Vec<SourceLease>, CopyError> {
        let cluster = self.source.cluster();
        let mut leases = Vec::with_capacity(ids.len());
        for ids in ids.chunks(CONNECTION_REQUESTS) {
            let times = read(cluster, async |channel| {
                let mut client = LeaseClient::new(channel);
                let mut times = Vec::with_capacity(ids.len());
                for id in ids {
                    let request = pb::LeaseTimeToLiveRequest { id: *id, keys: false };
                    let request = cluster.request(request);
                    times.push(client.lease_time_to_live(request).await?.into_inner());
                }
                Ok(times)
            });
            leases.extend(times.await?.into_iter().map(|lease| {
                let remaining = Some(lease.ttl.max(1));
                SourceLease { id: lease.id, ttl: lease.granted_ttl, remaining }
            }));
        }
        Ok(leases)
    }
}

async fn ids(cluster: &Cluster) -> Result<BTreeSet<i64>, CopyError> {
    let answer = read(cluster, async |channel| {
        let mut client = LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
        client.lease_leases(cluster.request(pb::LeaseLeasesRequest {})).await
    });
    Ok(answer.await?.into_inner().leases.into_iter().map(|lease| lease.id).collect())
}

async fn update(
    target: &Target<'_>,
    existing: &[SourceLease],
    ended: &[i64],
) -> Result<(), CopyError> {
    for existing in existing.chunks(COMMAND_LEASES) {
        let (existing, ended) = (existing.to_vec(), Vec::new());
        target.run(StandbyCommand::Leases { existing, ended }).await?;
    }
    for ended in ended.chunks(COMMAND_LEASES) {
        let (existing, ended) = (Vec::new(), ended.to_vec());
        target.run(StandbyCommand::Leases { existing, ended }).await?;
    }
    Ok(())
}
