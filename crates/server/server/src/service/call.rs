//! One call: its options, its messages, and its work on other threads.

use super::budget::Holder;
use super::limits::Limits;
use crate::grpc::CallMetadata;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_kv::Unloaded;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The options of one call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The call must be answered by then.
    pub deadline: Instant,
    /// The caller's own deadline, if it set one.
    pub client_deadline: Option<Instant>,
    /// Whether the call needs a leader: it waits for one, and fails if there is none in time.
    pub require_leader: bool,
    /// Whether the call fails at once without a leader instead of waiting.
    pub refuse_without_leader: bool,
}

impl Call {
    /// A call that starts now.
    pub fn new(metadata: &CallMetadata, limits: &Limits) -> Self {
        Self::started_at(Instant::now(), metadata, limits)
    }

    pub(crate) fn started_at(now: Instant, metadata: &CallMetadata, limits: &Limits) -> Self {
        let client_deadline = metadata.timeout.and_then(|timeout| now.checked_add(timeout));
        let deadline = now + limits.request_timeout;
        Self {
            deadline: client_deadline.map_or(deadline, |client| client.min(deadline)),
            client_deadline,
            require_leader: metadata.require_leader,
            refuse_without_leader: metadata.refuse_without_leader,
        }
    }

    /// The options for a further step, which gets a timeout of its own.
    pub(super) fn renewed(self, timeout: Duration) -> Self {
        let deadline = Instant::now() + timeout;
        Self { deadline: self.client_deadline.map_or(deadline, |it| it.min(deadline)), ..self }
    }

    /// The status for a failed request that has changed nothing. If the client's own deadline has passed, that
    /// is reported. etcd's Go client repeats any call after that status, unless it has noticed its deadline.
    pub(super) fn refusal(&self, error: driftless::RequestError) -> Status {
        let ran_out =
            matches!(error, driftless::RequestError::TimedOut | driftless::RequestError::NoLeader);
        match self.client_deadline {
            Some(deadline) if ran_out && Instant::now() >= deadline => Status::DEADLINE_EXCEEDED,
            _ => error.into(),
        }
    }
}

/// A stream of messages from a client.
pub trait Requests: Send + 'static {
    /// The next message; `None` at the end of the stream. Returns an error if the connection
    /// breaks.
    fn next(&mut self) -> impl Future<Output = Result<Option<Bytes>, Status>> + Send;
}

/// Framed messages for a client. Sending waits if the client is slow, and fails if it is
/// disconnected.
pub type Responses = mpsc::Sender<Bytes>;

/// The connection of a streaming call.
pub(super) struct Recipient {
    pub(super) responses: Responses,
    pub(super) holder: Arc<Holder>,
    /// Whether it accepts a message in several pieces.
    pub(super) accepts_pieces: bool,
}

/// Waits until a flag is true. If the sender is dropped, it returns too.
pub(super) async fn wait_until_true(flag: &mut tokio::sync::watch::Receiver<bool>) {
    let _ = flag.wait_for(|flag| *flag).await;
}

/// Decodes a client's message.
pub(super) fn decode<M: prost::Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| {
        // Only transactions can contain themselves, and the text is all that prost tells about an error.
        let error = error.to_string();
        if error.ends_with("recursion limit reached") {
            return Status::new(Code::InvalidArgument, "transactions are nested more than 50 deep");
        }
        Status::with(Code::Internal, format!("grpc: error unmarshalling request: {error}"))
    })
}

/// The request of a call that has only one.
pub(super) async fn only_request<M: prost::Message + Default>(
    mut requests: impl Requests,
) -> Result<M, Status> {
    match requests.next().await? {
        Some(message) => decode(message),
        None => Err(Status::new(Code::Internal, "the request contains no message")),
    }
}

/// Runs long work on another thread.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work).await.map_err(|_| Status::STOPPED)
}

/// Completes a read, on another thread if it has to wait for the disk.
pub(super) async fn load<T: Send + 'static>(read: Unloaded<T>) -> Result<T, Status> {
    match read.load_if_cached() {
        Ok(result) => Ok(result),
        Err(read) => off_thread(|| read.load()).await,
    }
}
