//! Grants, renews and revokes leases.

use crate::{Cluster, Error};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::LeaseClient;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tonic::Status;

/// The pause before a failed renewal is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A lease that is renewed as long as [`Self::keep_alive`] runs, for example for a lock.
#[derive(Debug)]
pub struct LeaseSession {
    cluster: Cluster,
    lease: i64,
    ttl: Duration,
    /// When the last successful renewal was sent.
    renewed: Cell<Instant>,
}

impl LeaseSession {
    /// Grants a lease of at least `ttl` seconds. It owns `cluster`, because renewals run at the same
    /// time as other calls.
    pub async fn start(cluster: Cluster, ttl: i64) -> Result<Self, Error> {
        let renewed = Cell::new(Instant::now());
        let (lease, ttl) = cluster.grant_lease(ttl).await?;
        Ok(Self { cluster, lease, ttl: Duration::from_secs(ttl.unsigned_abs()), renewed })
    }

    /// The ID of the lease.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Renews the lease. Returns when it has ended, or may have.
    pub async fn keep_alive(&self) -> Error {
        loop {
            let renewed = self.renewed.get();
            // Like etcd's clients.
            sleep_until(renewed + self.ttl / 3).await;
            let sent = Instant::now();
            match timeout_at(renewed + self.ttl, self.cluster.renew_lease(self.lease)).await {
                Ok(Ok(1..)) => self.renewed.set(sent),
                Ok(Ok(_)) | Err(_) => return Error::LeaseEnded,
                Ok(Err(error)) if error.is_unanswered() => sleep(RETRY_PAUSE).await,
                Ok(Err(error)) => return error,
            }
        }
    }

    /// Ends the lease, which deletes its keys and releases its locks.
    pub async fn end(&self) -> Result<(), Error> {
        self.cluster.revoke_lease(self.lease).await.map(drop)
    }
}

impl Cluster {
    /// Grants a lease. Returns its ID and its TTL, which may be longer.
    pub async fn grant_lease(&self, ttl: i64) -> Result<(i64, i64), Error> {
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let granted = self
            .write("lease grant", async |channel| {
                LeaseClient::new(channel).lease_grant(self.request(request)).await
            })
            .await?
            .into_inner();
        Ok((granted.id, granted.ttl))
    }

    /// Ends a lease. Returns the revision at which its keys were deleted.
    pub async fn revoke_lease(&self, id: i64) -> Result<i64, Error> {
        let request = pb::LeaseRevokeRequest { id };
        let revoked = self
            .write(&format!("lease revoke {id:x}"), async |channel| {
                LeaseClient::new(channel).lease_revoke(self.request(request)).await
            })
            .await?;
        Ok(revoked.into_inner().header.map_or(0, |header| header.revision))
    }

    /// Renews a lease and returns its TTL; 0 if it does not exist.
    pub async fn renew_lease(&self, id: i64) -> Result<i64, Error> {
        self.read(&format!("lease keep-alive {id:x}"), async |channel| {
            let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
            let mut client = LeaseClient::new(channel);
            let answer = client.lease_keep_alive(self.request(request)).await?;
            match answer.into_inner().message().await? {
                Some(response) => Ok(response.ttl),
                None => Err(Status::unavailable("the stream ended without a response")),
            }
        })
        .await
    }
}
