//! [`Revisions`]: the changes of a cluster in the order of their revisions, for programs that must
//! not miss any.
//!
//! One member sends them. If the connection is lost, or the member has lost the leader, another one
//! continues with the next revision.

use crate::status::{has_no_leader, is_unanswered};
use crate::{Candidate, Candidates, Cluster, Endpoint, Error, NoAnswer};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::WatchClient;
use driftless_etcd_api::watch_request::RequestUnion;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::StreamExt as _;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

/// The pause before another attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often a watch with a last revision asks how far it has come.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// All changes of one revision.
#[derive(Clone, Debug, PartialEq)]
pub struct RevisionEvents {
    /// The revision.
    pub revision: i64,
    /// The events in order, at least one.
    pub events: Vec<pb::Event>,
}

/// Why there is no next revision.
#[derive(Debug, thiserror::Error)]
pub enum RevisionsError {
    /// The next revisions were compacted before they were received. Begin again with a snapshot.
    #[error("the revisions before {oldest} were compacted")]
    Compacted {
        /// The oldest revision that can still be received.
        oldest: i64,
    },
    /// The watch failed. [`Revisions::next`] can be called again, for example after
    /// [`Error::Unreachable`], and continues with the same revision.
    #[error(transparent)]
    Failed(Error),
}

/// A watch that receives each revision once, completely and in order, also if members fail.
pub struct Revisions<'a> {
    cluster: &'a Cluster,
    /// The operation, for errors.
    what: String,
    /// `start_revision` is the next revision; 0 until a member has reported its current one.
    watch: pb::WatchCreateRequest,
    /// The last revision, if the watch has an end.
    last: Option<i64>,
    /// The number of the current member in the list of endpoints, which begins again at its end.
    endpoint: usize,
    responses: Option<Streaming<pb::WatchResponse>>,
    /// Complete revisions.
    received: VecDeque<RevisionEvents>,
    /// A revision whose events have not all been received.
    incomplete: Option<RevisionEvents>,
    cluster_id: Option<u64>,
    /// When a member last answered.
    last_contact: Option<Instant>,
}

/// Why a watch at one member ended.
enum WatchEnd {
    /// It can continue at another member.
    Lost(NoAnswer),
    Failed(RevisionsError),
}

impl From<RevisionsError> for WatchEnd {
    fn from(error: RevisionsError) -> Self {
        Self::Failed(error)
    }
}

impl<'a> Revisions<'a> {
    /// Watches the keys and revisions that `watch` selects. `what` is the operation, for errors.
    pub fn new(
        cluster: &'a Cluster,
        what: impl Into<String>,
        watch: pb::WatchCreateRequest,
    ) -> Self {
        Self {
            cluster,
            what: what.into(),
            // Very large revisions arrive in several messages.
            watch: pb::WatchCreateRequest { fragment: true, ..watch },
            last: None,
            endpoint: 0,
            responses: None,
            received: VecDeque::new(),
            incomplete: None,
            cluster_id: None,
            last_contact: None,
        }
    }

    /// Waits for the next revision. Reports an error if no member has answered for the timeout of
    /// the cluster.
    pub async fn next(&mut self) -> Result<RevisionEvents, RevisionsError> {
        Ok(self.receive().await?.expect("a watch without a last revision has no end"))
    }

    /// Like [`Self::next`], but returns `None` when all revisions up to `last` were received.
    pub async fn next_until(
        &mut self,
        last: i64,
    ) -> Result<Option<RevisionEvents>, RevisionsError> {
        self.last = Some(last);
        Ok(self.receive().await?.filter(|next| next.revision <= last))
    }

    async fn receive(&mut self) -> Result<Option<RevisionEvents>, RevisionsError> {
        loop {
            if let Some(revision) = self.received.pop_front() {
                return Ok(Some(revision));
            }
            if self.last.is_some_and(|last| self.watch.start_revision > last) {
                return Ok(None);
            }
            let Some(responses) = &mut self.responses else {
                self.connect().await?;
                continue;
            };
            let end = match responses.message().await {
                Ok(Some(response)) => match self.process(response) {
                    Ok(()) => continue,
                    Err(error) => WatchEnd::Failed(error),
                },
                Ok(None) => WatchEnd::Lost(NoAnswer::Other("the stream ended".to_owned())),
                Err(status) => self.ended(status),
            };
            self.responses = None;
            self.incomplete = None;
            self.last_contact = Some(Instant::now());
            self.endpoint += 1;
            if let WatchEnd::Failed(error) = end {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Starts the watch at the first member that accepts it.
    async fn connect(&mut self) -> Result<(), RevisionsError> {
        let cluster = self.cluster;
        loop {
            let mut tried = Vec::new();
            let mut candidates = Candidates::new(cluster, self.endpoint);
            while let Some(member) = candidates.next().await {
                self.endpoint = member.number;
                let Err(end) = self.watch_at(&member).await else { return Ok(()) };
                self.endpoint += 1;
                match end {
                    WatchEnd::Failed(error) => return Err(error),
                    WatchEnd::Lost(reason) => tried.push((member.endpoint, reason)),
                }
            }
            if self.last_contact.is_none_or(|contact| contact.elapsed() > cluster.timeout()) {
                return Err(RevisionsError::Failed(Error::unreachable(&self.what, tried)));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn current_endpoint(&self) -> &'a Endpoint {
        let endpoints = self.cluster.endpoints();
        &endpoints[self.endpoint % endpoints.len()]
    }

    async fn watch_at(&mut self, member: &Candidate<'_>) -> Result<(), WatchEnd> {
        let max_wait = self.cluster.timeout();
        let channel = member.connect().await.map_err(WatchEnd::Lost)?;
        let create = RequestUnion::CreateRequest(self.watch.clone());
        let create = pb::WatchRequest { request_union: Some(create) };
        // Without events, only a report of the progress shows that the watch has passed its last revision.
        let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        let progress = std::iter::repeat(pb::WatchRequest { request_union: Some(progress) });
        let progress = progress.take(if self.last.is_some() { usize::MAX } else { 0 });
        let progress = tokio_stream::iter(progress).throttle(PROGRESS_INTERVAL);
        let requests = tokio_stream::once(create).chain(progress).chain(tokio_stream::pending());
        let mut request = Request::new(requests);
        // A member that has lost the leader then ends the watch, instead of sending nothing.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let started = timeout(max_wait, async {
            let mut responses = client.watch(request).await?.into_inner();
            Ok((responses.message().await?, responses))
        });
        let (first, responses) = match started.await {
            Ok(Ok((Some(first), responses))) => (first, responses),
            Ok(Ok((None, _))) => {
                return Err(WatchEnd::Lost(NoAnswer::Other("the stream ended".to_owned())));
            }
            Ok(Err(status)) => {
                if has_no_leader(&status) {
                    self.last_contact = Some(Instant::now());
                }
                return Err(self.ended(status));
            }
            Err(_) => return Err(WatchEnd::Lost(NoAnswer::Other("no answer".to_owned()))),
        };
        self.process(first)?;
        self.responses = Some(responses);
        Ok(())
    }

    fn ended(&self, status: Status) -> WatchEnd {
        if is_unanswered(&status) {
            WatchEnd::Lost(NoAnswer::of_status(&status))
        } else {
            let failure = Error::refused(&self.what, self.current_endpoint(), status);
            WatchEnd::Failed(RevisionsError::Failed(failure))
        }
    }

    fn process(&mut self, response: pb::WatchResponse) -> Result<(), RevisionsError> {
        if response.compact_revision > 0 {
            return Err(RevisionsError::Compacted { oldest: response.compact_revision });
        }
        if response.canceled {
            let reason = match &*response.cancel_reason {
                "" => "the watch was canceled without a reason",
                reason => reason,
            };
            let (operation, endpoint) = (self.what.clone(), self.current_endpoint().clone());
            let error = Error::WatchCanceled { operation, endpoint, reason: reason.to_owned() };
            return Err(RevisionsError::Failed(error));
        }
        let header = response.header.unwrap_or_default();
        let cluster_id = *self.cluster_id.get_or_insert(header.cluster_id);
        if cluster_id != header.cluster_id {
            let (operation, endpoint) = (self.what.clone(), self.current_endpoint().clone());
            let (found, expected) = (header.cluster_id, cluster_id);
            return Err(RevisionsError::Failed(Error::OtherCluster {
                operation,
                endpoint,
                found,
                expected,
            }));
        }
        // Without events, it reports that all revisions up to this one were sent. The first response
        // only does so if the watch starts now.
        let is_progress = response.events.is_empty() && !response.created;
        if is_progress || self.watch.start_revision == 0 {
            self.watch.start_revision = self.watch.start_revision.max(header.revision + 1);
        }
        for event in response.events {
            let revision = event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            match &mut self.incomplete {
                Some(current) if current.revision == revision => current.events.push(event),
                _ => {
                    self.complete();
                    self.incomplete = Some(RevisionEvents { revision, events: vec![event] });
                }
            }
        }
        if !response.fragment {
            self.complete();
        }
        Ok(())
    }

    /// The events of the last revision have all been received.
    fn complete(&mut self) {
        if let Some(revision) = self.incomplete.take() {
            self.watch.start_revision = revision.revision + 1;
            self.received.push_back(revision);
        }
    }
}
