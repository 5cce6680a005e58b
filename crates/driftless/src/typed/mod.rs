//! Typed state machines in a running member: calls in its own process, and clients in others.

mod client;
mod link;
pub(crate) mod port;
mod route;
mod service;
mod wire;

pub use client::{Client, InvalidRequestId, RequestId};
pub use port::ClientPort;

use crate::handle::Handle;
use bytes::Bytes;
use driftless_node::RequestError;
use driftless_typed::internal::{Origin, decode_tolerantly, encode_request, value_in};
use driftless_typed::{App, CallError, Typed};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a command waits for the members to agree on its version.
const AGREEMENT_WAIT: Duration = Duration::from_secs(1);

impl<A: App> Handle<Typed<A>> {
    /// Applies `command` once on every member, and returns its reply.
    ///
    /// The member retries by itself until the [timeout](Self::with_timeout). After an error, check
    /// [`CallError::may_be_done`] before you call again. Dropping the future does not cancel the command.
    pub async fn call(&self, command: A::Command) -> Result<A::Reply, CallError> {
        let mut encoded = Vec::new();
        encode_request(&command, &mut encoded)?;
        let deadline = self.deadline();
        let entry = self.admit(&encoded, None, deadline).await?;
        let applied = self.propose(entry, deadline).await.map_err(command_error)?;
        reply_in(&value_in(&applied.reply)?)
    }

    /// Reads a state that contains every command that was acknowledged before this call. Commands wait
    /// while `read` runs. `self.reader().read(…)` does not ask the leader, and may be outdated.
    pub async fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        self.read_barrier(self.deadline()).await.map_err(read_error)?;
        self.reader().read(read)
    }

    /// The entry for an encoded command, if every member can apply it.
    async fn admit(
        &self,
        command: &[u8],
        origin: Option<Origin>,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let admit = || Typed::<A>::admit(command, origin, self.versions().agreed.machine);
        let needed = match admit() {
            Err(CallError::NotAgreed { needed, .. }) => needed,
            admitted => return admitted,
        };
        // This member may be behind, or the members may have started just now.
        Box::pin(async {
            self.read_barrier(deadline).await.map_err(read_error)?;
            let mut versions = self.watch_versions();
            let agreed = versions.wait_for(|versions| versions.agreed.machine >= needed);
            let _ = timeout_at(deadline.min(Instant::now() + AGREEMENT_WAIT), agreed).await;
            admit()
        })
        .await
    }
}

/// Decodes the reply to a command.
fn reply_in<T: DeserializeOwned>(value: &Bytes) -> Result<T, CallError> {
    decode_tolerantly(value)
        .map_err(|why| CallError::ReplyLost(format!("this program cannot decode its reply: {why}")))
}

fn command_error(error: RequestError) -> CallError {
    match error {
        RequestError::Busy => CallError::Busy,
        RequestError::DiskFull => CallError::DiskFull,
        RequestError::TooLarge { bytes, bytes_max } => {
            CallError::TooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
        }
        RequestError::TimedOut => unavailable("no majority has answered in time", true),
        // This includes a lost reply, which the session of a client may still have.
        error => unavailable(error, error.may_be_done()),
    }
}

fn read_error(error: RequestError) -> CallError {
    without_effect(command_error(error))
}

/// The error of a request that changes nothing.
fn without_effect(error: CallError) -> CallError {
    match error {
        CallError::Unavailable { why, .. } => unavailable(why, false),
        error => error,
    }
}

fn unavailable(why: impl std::fmt::Display, may_be_done: bool) -> CallError {
    CallError::Unavailable { why: why.to_string(), may_be_done }
}
