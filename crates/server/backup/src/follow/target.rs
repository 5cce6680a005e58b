//! Changes the standby cluster. Each command can be repeated, so a lost reply or a change of leader only
//! delays it.

use super::event::{FollowEvent, FollowWarning, Reporter};
use super::source::{cluster_id, read};
use crate::copy_error::CopyError;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClientChannel, KvClient, StandbyClient};
use driftless_etcd_client::{Candidates, Cluster, Endpoint, Error, describe, is_unanswered};
use driftless_kv::Command;
use driftless_kv::auth::AuthError;
use driftless_kv::standby::{StandbyCommand, StandbyPosition, StandbyStatus};
use std::cell::{Cell, RefCell};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The standby cluster.
pub(super) struct Target<'a> {
    cluster: &'a Cluster,
    cluster_id: u64,
    report: Reporter<'a>,
    /// The state after the last command.
    status: Cell<StandbyStatus>,
    channel: RefCell<Option<ClientChannel>>,
    /// The number of the current member in the list of endpoints, which begins again at its end.
    endpoint: Cell<usize>,
}

impl<'a> Target<'a> {
    pub(super) async fn new(cluster: &'a Cluster, report: Reporter<'a>) -> Result<Self, CopyError> {
        let cluster_id = cluster_id(cluster).await?;
        let answer = read(cluster, async |channel| {
            StandbyClient::new(channel)
                .standby(cluster.request(pb::StandbyRequest::default()))
                .await
        });
        let status = Cell::new(status(&answer.await?.into_inner()));
        let (channel, endpoint) = (RefCell::new(None), Cell::new(0));
        Ok(Self { cluster, cluster_id, report, status, channel, endpoint })
    }

    pub(super) fn report(&self, event: FollowEvent) -> Result<(), CopyError> {
        (self.report)(event).map_err(CopyError::Output)
    }

    pub(super) fn warn(&self, warning: FollowWarning) {
        // Following goes on without the warning.
        let _ = self.report(FollowEvent::Warning(warning));
    }

    pub(super) fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    pub(super) fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The state after the last command.
    pub(super) fn status(&self) -> StandbyStatus {
        self.status.get()
    }

    /// The last complete revision.
    pub(super) fn revision(&self) -> i64 {
        self.status().position.revision
    }

    /// Executes a command, and returns the state afterwards. While no member answers, it tries again.
    pub(super) async fn run(&self, command: StandbyCommand) -> Result<StandbyStatus, CopyError> {
        let changes_users = matches!(command, StandbyCommand::Users(_));
        let command = Command::Standby(command).encode();
        let (mut has_reported, mut has_new_login) = (false, false);
        loop {
            if self.channel.borrow().is_none() {
                self.skip_silent_members().await;
            }
            let endpoint = self.current_endpoint();
            let reason = match self.attempt(endpoint, &command).await {
                Ok(Ok(response)) => {
                    self.status.set(status(&response));
                    if changes_users {
                        self.log_in_again().await;
                    }
                    return Ok(self.status());
                }
                Ok(Err(status)) if needs_login(&status) && !has_new_login => {
                    has_new_login = true;
                    self.log_in_again().await;
                    continue;
                }
                Ok(Err(status)) if !is_unanswered(&status) => {
                    return Err(Error::refused("follow", endpoint, status).into());
                }
                Ok(Err(status)) => describe(&status),
                Err(reason) => reason,
            };
            if !has_reported {
                has_reported = true;
                self.warn(FollowWarning::StandbyUnanswered { endpoint: endpoint.clone(), reason });
            }
            self.channel.take();
            self.endpoint.set(self.endpoint.get() + 1);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Compacts the revisions before this one, if they exist.
    pub(super) async fn compact(&self, revision: i64) -> Result<(), CopyError> {
        if revision <= 0 {
            return Ok(());
        }
        let request = pb::CompactionRequest { revision, physical: false };
        let compacted = read(self.cluster, async |channel| {
            match KvClient::new(channel).compact(self.cluster.request(request)).await {
                Err(status) if status.message() == driftless_etcd_api::error_texts::COMPACTED => {
                    Ok(())
                }
                other => other.map(drop),
            }
        });
        compacted.await
    }

    async fn skip_silent_members(&self) {
        let mut candidates = Candidates::new(self.cluster, self.endpoint.get());
        while let Some(candidate) = candidates.next().await {
            if candidate.failure().is_none() {
                return self.endpoint.set(candidate.number);
            }
        }
    }

    fn current_endpoint(&self) -> &'a Endpoint {
        let endpoints = self.cluster.endpoints();
        &endpoints[self.endpoint.get() % endpoints.len()]
    }

    /// The outer error means that the command was not sent.
    async fn attempt(
        &self,
        endpoint: &Endpoint,
        command: &Bytes,
    ) -> Result<Result<pb::StandbyResponse, Status>, String> {
        let open = self.channel.borrow().clone();
        let channel = if let Some(channel) = open {
            channel
        } else {
            let connecting = self.cluster.connector().connect(endpoint, self.cluster.timeout());
            connecting.await.map_err(|reason| reason.to_string())?
        };
        *self.channel.borrow_mut() = Some(channel.clone());
        let request = self.cluster.request(pb::StandbyRequest { command: command.clone() });
        let mut client = StandbyClient::new(channel);
        // The client enforces the deadline of the request. This timeout is for a lost connection.
        let answer = timeout(self.cluster.timeout() * 2, client.standby(request)).await;
        Ok(answer
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")))
            .map(tonic::Response::into_inner))
    }

    /// The users may have changed, or the token has expired.
    async fn log_in_again(&self) {
        self.cluster.connector().forget_login().await;
        self.channel.take();
    }
}

/// Whether the token is missing, unknown or too old.
fn needs_login(status: &Status) -> bool {
    let is = |error: AuthError| status.message().ends_with(&error.to_string());
    status.code() == Code::Unauthenticated || is(AuthError::UserEmpty) || is(AuthError::OldRevision)
}

fn status(response: &pb::StandbyResponse) -> StandbyStatus {
    let pb::StandbyResponse { is_standby, source, is_loading, revision, events, .. } = *response;
    let position = StandbyPosition { revision, events };
    StandbyStatus { source: is_standby.then_some(source), is_loading, position }
}
