//! Reads the state of the source, apart from its changes.

use crate::BackupError;
use crate::copy_error::CopyError;
use crate::download;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{
    AuthClient, ClientChannel, ClusterClient, MaintenanceClient, StandbyClient,
};
use driftless_etcd_client::{Cluster, Endpoint, Error};
use driftless_etcd_client::{Revisions, RevisionsError};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

/// The command, for messages.
const WHAT: &str = "follow";

/// How long to wait whether a watch reports a compaction. etcd does so at once.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether authentication is enabled, and the number of changes of users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AuthVersion {
    is_enabled: bool,
    revision: u64,
}

/// The cluster that is copied.
pub(super) struct Source<'a> {
    cluster: &'a Cluster,
    cluster_id: u64,
}

impl<'a> Source<'a> {
    pub(super) async fn new(cluster: &'a Cluster) -> Result<Self, CopyError> {
        let cluster_id = cluster_id(cluster).await?;
        Ok(Self { cluster, cluster_id })
    }

    /// The source as the member of a session answers for it.
    pub(super) fn at<'b>(
        &self,
        member: &'b Cluster,
        header: &pb::ResponseHeader,
    ) -> Result<Source<'b>, CopyError> {
        let (cluster_id, found) = (self.cluster_id, header.cluster_id);
        if found != cluster_id {
            let (operation, endpoint) = (WHAT.to_owned(), member.endpoints()[0].clone());
            return Err(
                Error::OtherCluster { operation, endpoint, found, expected: cluster_id }.into()
            );
        }
        Ok(Source { cluster: member, cluster_id })
    }

    pub(super) fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    pub(super) fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Its members, for messages.
    pub(super) fn name(&self) -> String {
        let endpoints = self.cluster.endpoints().iter().map(Endpoint::to_string);
        endpoints.collect::<Vec<_>>().join(",")
    }

    /// The revision of its last write.
    pub(super) async fn revision(&self) -> Result<i64, CopyError> {
        Ok(self.header().await?.revision)
    }

    /// The header of a linearizable read.
    pub(super) async fn header(&self) -> Result<pb::ResponseHeader, CopyError> {
        Ok(self.cluster.with_new_login(async || self.cluster.current_header(WHAT).await).await?)
    }

    /// Whether this is the cluster that would copy it. The cluster ID does not tell, because a new cluster
    /// may have that of the source.
    pub(super) async fn is(&self, target: &Cluster) -> Result<bool, CopyError> {
        let serves_standby = read(self.cluster, async |channel| {
            let request = self.cluster.request(pb::StandbyRequest::default());
            match StandbyClient::new(channel).standby(request).await {
                // With the same options, the members of etcd have the same IDs as those of Driftless.
                Err(status) if status.code() == Code::Unimplemented => Ok(false),
                answer => answer.map(|_| true),
            }
        });
        Ok(serves_standby.await?
            && !member_ids(self.cluster).await?.is_disjoint(&member_ids(target).await?))
    }

    /// Receives a snapshot with all writes up to now, and reads it.
    pub(super) async fn snapshot<T: Send + 'static>(
        &self,
        read: fn(&Path) -> Result<T, BackupError>,
    ) -> Result<T, CopyError> {
        self.revision().await?;
        let directory = tempfile::tempdir().map_err(CopyError::TemporaryDirectory)?;
        let file = directory.path().join("source.db");
        let receive = async || download::receive(self.cluster, WHAT, &file).await;
        download::with_new_login(self.cluster, receive).await?;
        let read = move || read(&file);
        let read = tokio::task::spawn_blocking(read).await;
        let read = read.map_err(|error| CopyError::SourceSnapshot(error.into()))?;
        read.map_err(|error| CopyError::SourceSnapshot(error.into()))
    }

    /// The oldest revision that can be read; `None` if it was never compacted.
    ///
    /// etcd has no call for it, but reports it to a watch that begins earlier.
    pub(super) async fn compact_revision(&self) -> Result<Option<i64>, CopyError> {
        let watch =
            pb::WatchCreateRequest { key: "\0".into(), start_revision: 1, ..Default::default() };
        let ask = async || {
            let mut revisions = Revisions::new(self.cluster, WHAT, watch.clone());
            match timeout(COMPACTION_TIMEOUT, revisions.next()).await {
                Ok(Err(RevisionsError::Compacted { oldest })) => Ok(Some(oldest)),
                Ok(Err(RevisionsError::Failed(failure))) => Err(failure),
                Ok(Ok(_)) | Err(_) => Ok(None),
            }
        };
        Ok(self.cluster.with_new_login(ask).await?)
    }
}

/// Reads from one of the members.
pub(super) async fn read<T>(
    cluster: &Cluster,
    call: impl AsyncFn(ClientChannel) -> Result<T, Status>,
) -> Result<T, CopyError> {
    Ok(cluster.with_new_login(async || cluster.read(WHAT, &call).await).await?)
}

pub(super) async fn cluster_id(cluster: &Cluster) -> Result<u64, CopyError> {
    let answer = read(cluster, async |channel| {
        MaintenanceClient::new(channel).status(cluster.request(pb::StatusRequest {})).await
    });
    Ok(answer.await?.into_inner().header.map_or(0, |header| header.cluster_id))
}

async fn member_ids(cluster: &Cluster) -> Result<BTreeSet<u64>, CopyError> {
    let answer = read(cluster, async |channel| {
        let request = cluster.request(pb::MemberListRequest { linearizable: true });
        ClusterClient::new(channel).member_list(request).await
    });
    Ok(answer.await?.into_inner().members.iter().map(|member| member.id).collect())
}

pub(super) async fn auth_version(cluster: &Cluster) -> Result<AuthVersion, CopyError> {
    let answer = read(cluster, async |channel| {
        AuthClient::new(channel).auth_status(cluster.request(pb::AuthStatusRequest {})).await
    });
    let pb::AuthStatusResponse { enabled, auth_revision, .. } = answer.await?.into_inner();
    Ok(AuthVersion { is_enabled: enabled, revision: auth_revision })
}
