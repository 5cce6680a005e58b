//! [`Sessions`]: work with one member at a time, for commands that copy a cluster.
//!
//! Two answers from the same address need not belong to one history: the cluster may have been restored
//! in between, and have the same ID. And a member that is cut off still sends its snapshot and its
//! leases. So a *session* uses one member, begins with a linearizable read there, and ends as soon as
//! that process or its leader is gone. Each session compares the cluster with the copy again.

use super::cluster::{Cluster, Endpoint, describe, is_unanswered, refused, unreachable};
use super::keys::current_header;
use crate::failure::Failure;
use driftless_server::pb;
use driftless_server::pb::client::WatchClient;
use driftless_server::pb::watch_request::RequestUnion;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tonic::metadata::MetadataValue;
use tonic::{Request, Streaming};

/// The sessions with the members of a cluster, one after the other.
pub(super) struct Sessions<'a> {
    cluster: &'a Cluster,
    /// The operation, for errors.
    what: &'static str,
    /// The number of the next member in the list of endpoints, which begins again at its end.
    next: usize,
}

impl<'a> Sessions<'a> {
    pub(super) fn new(cluster: &'a Cluster, what: &'static str) -> Self {
        Self { cluster, what, next: 0 }
    }

    /// Runs `work` with the next member that answers, and the header of the linearizable read there. If
    /// the session ends before, `work` is dropped before it gets any later answer.
    pub(super) async fn run<T>(
        &mut self,
        work: impl AsyncFnOnce(&Cluster, pb::ResponseHeader) -> T,
    ) -> Result<T, Failure> {
        let endpoints = self.cluster.endpoints();
        let mut tried = Vec::new();
        for _ in endpoints {
            let endpoint = &endpoints[self.next % endpoints.len()];
            self.next += 1;
            let member = self.cluster.only(endpoint);
            let begin = async || self.begin(&member, endpoint).await;
            let (mut stream, header) = match member.with_new_login(begin).await {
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
                () = ended => Err(Failure::Unreachable(format!(
                    "{}: {endpoint} has stopped, or has lost its leader", self.what
                ))),
                result = work(&member, header) => Ok(result),
            };
        }
        if tried.iter().all(|(_, failure)| matches!(failure, Failure::Failed(_)))
            && let Some((_, refusal)) = tried.pop()
        {
            return Err(refusal);
        }
        let tried: Vec<_> = tried.iter().map(|(member, why)| (*member, why.to_string())).collect();
        Err(unreachable(self.what, &tried))
    }

    /// Opens a stream that ends with the member or its leader, and then reads.
    async fn begin(
        &self,
        member: &Cluster,
        endpoint: &Endpoint,
    ) -> Result<(Streaming<pb::WatchResponse>, pb::ResponseHeader), Failure> {
        let channel = member.connector().connect(endpoint, member.timeout()).await;
        let mut client = WatchClient::new(channel.map_err(Failure::Unreachable)?);
        // The stream stays open even if this watch is refused or canceled.
        let watch = pb::WatchCreateRequest { key: "\0".into(), ..Default::default() };
        let watch = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(watch)) };
        let mut request = Request::new(tokio_stream::once(watch).chain(tokio_stream::pending()));
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let stream = match timeout(member.timeout(), client.watch(request)).await {
            Ok(Ok(stream)) => stream.into_inner(),
            Ok(Err(status)) if !is_unanswered(&status) => {
                return Err(refused(self.what, endpoint, &status));
            }
            Ok(Err(status)) => return Err(Failure::Unreachable(describe(&status))),
            Err(_) => return Err(Failure::Unreachable("no answer".to_owned())),
        };
        match current_header(member, self.what).await {
            Err(Failure::Unreachable(_)) => {
                Err(Failure::Unreachable("no majority confirms its state".to_owned()))
            }
            header => Ok((stream, header?)),
        }
    }
}
