//! [`MemberSessions`]: work with one member at a time, for commands that copy a cluster.
//!
//! Two answers from the same address need not belong to one history: the cluster may have been restored
//! in between, and have the same ID. And a member that is cut off still sends its snapshot and its
//! leases. So a *session* uses one member, begins with a linearizable read there, and ends as soon as
//! that process or its leader is gone. Each session compares the cluster with the copy again.

use crate::status::is_unanswered;
use crate::{Candidates, Cluster, Endpoint, Error, NoAnswer};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::WatchClient;
use driftless_etcd_api::watch_request::RequestUnion;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tonic::metadata::MetadataValue;
use tonic::{Request, Streaming};

/// The sessions with the members of a cluster, one after the other.
pub struct MemberSessions<'a> {
    cluster: &'a Cluster,
    /// The operation, for errors.
    what: &'static str,
    /// The number of the next member in the list of endpoints, which begins again at its end.
    next: usize,
}

/// Why a session with a member did not begin.
enum NotBegun {
    Refused(Error),
    Unanswered(NoAnswer),
}

impl<'a> MemberSessions<'a> {
    /// `what` is the operation, for errors.
    pub fn new(cluster: &'a Cluster, what: &'static str) -> Self {
        Self { cluster, what, next: 0 }
    }

    /// Runs `work` with the next member that answers, and the header of the linearizable read there. If
    /// the session ends before, `work` is dropped before it gets any later answer.
    pub async fn run<T>(
        &mut self,
        work: impl AsyncFnOnce(&Cluster, pb::ResponseHeader) -> T,
    ) -> Result<T, Error> {
        let mut tried = Vec::new();
        let mut candidates = Candidates::new(self.cluster, self.next);
        while let Some(candidate) = candidates.next().await {
            let endpoint = candidate.endpoint;
            self.next = candidate.number + 1;
            if let Some(reason) = candidate.failure() {
                tried.push((endpoint, NotBegun::Unanswered(reason.clone())));
                continue;
            }
            let member = self.cluster.only(endpoint);
            let mut begun = self.begin(&member, endpoint).await;
            // The users may have changed.
            if let Err(NotBegun::Refused(_)) = begun {
                member.connector().forget_login().await;
                begun = self.begin(&member, endpoint).await;
            }
            let (mut stream, header) = match begun {
                Ok(begun) => begun,
                // Also after a refusal, which may come from a learner.
                Err(failure) => {
                    tried.push((endpoint, failure));
                    continue;
                }
            };
            let ended = async { while let Ok(Some(_)) = stream.message().await {} };
            return tokio::select! {
                biased;
                () = ended => Err(Error::MemberLost {
                    operation: self.what.to_owned(),
                    endpoint: endpoint.clone(),
                }),
                result = work(&member, header) => Ok(result),
            };
        }
        if tried.iter().all(|(_, failure)| matches!(failure, NotBegun::Refused(_)))
            && let Some((_, NotBegun::Refused(refusal))) = tried.pop()
        {
            return Err(refusal);
        }
        let reason = |failure| match failure {
            NotBegun::Refused(error) => NoAnswer::Other(error.to_string()),
            NotBegun::Unanswered(reason) => reason,
        };
        let tried = tried.into_iter().map(|(member, failure)| (member, reason(failure))).collect();
        Err(Error::unreachable(self.what, tried))
    }

    /// Opens a stream that ends with the member or its leader, and then reads.
    async fn begin(
        &self,
        member: &Cluster,
        endpoint: &Endpoint,
    ) -> Result<(Streaming<pb::WatchResponse>, pb::ResponseHeader), NotBegun> {
        let channel = member.connector().connect(endpoint, member.timeout()).await;
        let mut client = WatchClient::new(channel.map_err(NotBegun::Unanswered)?);
        // The stream stays open even if this watch is refused or canceled.
        let watch = pb::WatchCreateRequest { key: "\0".into(), ..Default::default() };
        let watch = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch)) };
        let mut request = Request::new(tokio_stream::once(watch).chain(tokio_stream::pending()));
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let stream = match timeout(member.timeout(), client.watch(request)).await {
            Ok(Ok(stream)) => stream.into_inner(),
            Ok(Err(status)) if !is_unanswered(&status) => {
                return Err(NotBegun::Refused(Error::refused(self.what, endpoint, status)));
            }
            Ok(Err(status)) => return Err(NotBegun::Unanswered(NoAnswer::of_status(&status))),
            Err(_) => return Err(NotBegun::Unanswered(NoAnswer::Other("no answer".to_owned()))),
        };
        match member.current_header(self.what).await {
            Err(error) if error.is_unanswered() => Err(NotBegun::Unanswered(NoAnswer::Other(
                "no majority confirms its state".to_owned(),
            ))),
            header => Ok((stream, header.map_err(NotBegun::Refused)?)),
        }
    }
}
