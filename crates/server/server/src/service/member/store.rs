//! Writes and read barriers for a call. `store` is the reader with the rights of its user.

use super::LocalMember;
use crate::backend::Backend;
use crate::service::call::Call;
use crate::status::{Code, Status};
use driftless_kv::auth::AuthError;
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{Command, Reader, Reply, Response};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// How long a refused call waits for changes that this member has not applied.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// As in etcd.
const SLOW_READ: Duration = Duration::from_millis(500);

const TOO_MANY_DELETED: Status = Status::new(
    Code::ResourceExhausted,
    "driftless: the deleted keys and values would exceed 256 MiB, so nothing was deleted: omit prev_kv, or delete \
     a smaller range",
);

impl<B: Backend> LocalMember<B> {
    /// Replicates a command with the rights of the user of `store`.
    pub(crate) async fn propose(
        &self,
        store: &Reader,
        command: &Command,
        call: Call,
    ) -> Result<Response, Status> {
        let needs_user = matches!(
            command,
            Command::Put(_) | Command::DeleteRange(_) | Command::Lease(LeaseCommand::Revoke { .. })
        );
        // The store would refuse it too, but only from the logs of all members.
        if needs_user && lacks_user(store) {
            Box::pin(self.require_user(store, call)).await?;
        }
        if store.returns_too_many_deleted(command) {
            return Err(TOO_MANY_DELETED);
        }
        if call.client_deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Err(Status::DEADLINE_EXCEEDED);
        }
        // Not `Call::refusal`: the command may have been executed.
        let command = command.encode_for(store.caller());
        let applied = self.backend().propose(command, call.deadline).await?;
        match Reply::decode(&applied.reply) {
            Ok(Reply(reply)) => Ok(reply?),
            Err(error) => Err(Status::with(
                Code::Unknown,
                format!("the write was executed, but its response is invalid: {error}"),
            )),
        }
    }

    pub(crate) async fn read_barrier(&self, call: Call) -> Result<(), Status> {
        let began = Instant::now();
        let confirmed = self.backend().read_barrier(call.deadline).await;
        if began.elapsed() > SLOW_READ {
            self.metrics().slow_read_indexes.fetch_add(1, Relaxed);
        }
        confirmed.map_err(|error| {
            self.metrics().failed_read_indexes.fetch_add(1, Relaxed);
            call.refusal(error)
        })
    }

    /// See [`Backend::barrier_for_operator`].
    pub(crate) async fn barrier_for_operator(&self, call: Call) -> Result<(), Status> {
        self.backend()
            .barrier_for_operator(call.deadline)
            .await
            .map_err(|error| call.refusal(error))
    }

    /// Another member may have confirmed a change that allows the call, such as a new user. Without a
    /// majority, the call is decided by what this member knows.
    pub(crate) async fn catch_up(&self, call: Call) {
        let deadline = call.deadline.min(Instant::now() + CATCH_UP_MAX);
        let _ = self.backend().read_barrier(deadline).await;
    }

    /// Refuses a call that [lacks a user](lacks_user), unless authentication was just disabled.
    pub(crate) async fn require_user(&self, store: &Reader, call: Call) -> Result<(), Status> {
        self.catch_up(call).await;
        if lacks_user(store) { Err(AuthError::UserEmpty.into()) } else { Ok(()) }
    }
}

/// Whether authentication is enabled, and the call has no user.
pub(crate) fn lacks_user(store: &Reader) -> bool {
    store.caller().is_none() && store.auth_epoch() != 0
}

/// Checks again, after a read barrier, that the user has the role `root`.
pub(crate) fn check_root(store: &Reader) -> Result<(), Status> {
    Ok(store.auth().check_root(store.caller())?)
}

/// The response does not match the request. This is a bug, but no reason to stop the process.
pub(crate) fn mismatched(response: &Response) -> Status {
    Status::with(
        Code::Unknown,
        format!("the write was executed, but its response has the wrong type: {response:?}"),
    )
}
