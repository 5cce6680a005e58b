//! Calls that the services for locks and elections make for their clients.
//!
//! They take the same way as calls of the clients themselves, so the same checks apply to them.

use crate::grpc::{Method, PREFIX_BYTES};
use crate::service::call::{Call, Requests, Responses, decode};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api::{self as pb, watch_request::RequestUnion};
use driftless_http2::grpc::{Encoding, MessageBuffer, MessageFormat};
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// How many responses of a watch may wait.
const QUEUE: usize = 4;

/// A boxed future, because the service of the client's call and the inner one call each other.
pub(crate) type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T, Status>> + Send + 'a>>;

/// Makes calls with the credentials of one client.
pub(crate) trait InnerCalls: Send + Sync {
    fn unary(&self, method: Method, message: Bytes, call: Call) -> Boxed<'_, Bytes>;
    fn watch(&self, requests: WatchRequests, responses: Responses, call: Call) -> Boxed<'_, ()>;
}

/// Locks and elections for one call of a client. Their only state is in the keys of the store.
#[derive(Clone)]
pub(crate) struct Locks {
    pub(crate) calls: Arc<dyn InnerCalls>,
    pub(crate) request_timeout: Duration,
    pub(crate) stopping: watch::Receiver<bool>,
}

impl Locks {
    pub(super) async fn inner_txn(
        &self,
        txn: pb::TxnRequest,
        call: Call,
    ) -> Result<pb::TxnResponse, Status> {
        self.inner_call(Method::Txn, &txn, call).await
    }

    /// Makes a unary call with the options of the client's `call`, and a timeout of its own.
    pub(super) async fn inner_call<M: Message + Default>(
        &self,
        method: Method,
        request: &impl Message,
        call: Call,
    ) -> Result<M, Status> {
        let message = Bytes::from(request.encode_to_vec());
        let frame = self.calls.unary(method, message, call.renewed(self.request_timeout)).await?;
        decode(frame.slice(PREFIX_BYTES..))
    }

    /// Starts to watch keys, each from `start_revision` on.
    pub(super) fn inner_watch<const COUNT: usize>(
        &self,
        ranges: [pb::WatchCreateRequest; COUNT],
        call: Call,
    ) -> InnerWatch<'_> {
        let (responses, frames) = mpsc::channel(QUEUE);
        let format = MessageFormat::new(Encoding::Identity, usize::MAX);
        let requests = WatchRequests(ranges.into());
        InnerWatch {
            stream: self.calls.watch(requests, responses, call),
            frames,
            buffer: MessageBuffer::new(format),
        }
    }
}

/// The requests of an inner watch.
pub(crate) struct WatchRequests(Vec<pb::WatchCreateRequest>);

impl Requests for WatchRequests {
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        // The stream stays open after the last request.
        Ok(self.0.pop().map(|create| {
            let union = Some(RequestUnion::CreateRequest(create));
            pb::WatchRequest { request_union: union }.encode_to_vec().into()
        }))
    }
}

/// A watch within this process. It makes progress only while [`Self::next`] runs.
pub(super) struct InnerWatch<'a> {
    stream: Boxed<'a, ()>,
    frames: mpsc::Receiver<Bytes>,
    buffer: MessageBuffer,
}

impl InnerWatch<'_> {
    /// The next response with events. `None` if events are missing because they were compacted.
    /// Must not be called again after `None` or an error.
    pub(super) async fn next(&mut self) -> Result<Option<pb::WatchResponse>, Status> {
        loop {
            while let Some(message) = self.buffer.next_message()? {
                let response: pb::WatchResponse = decode(message)?;
                if response.canceled && response.compact_revision == 0 {
                    return Err(Status::with(Code::Unknown, response.cancel_reason));
                }
                if response.canceled {
                    return Ok(None);
                }
                if !response.events.is_empty() {
                    return Ok(Some(response));
                }
            }
            tokio::select! {
                biased;
                Some(frames) = self.frames.recv() => self.buffer.push(frames),
                ended = &mut self.stream => return Err(ended.err().unwrap_or(Status::STOPPED)),
            }
        }
    }
}

/// Reads only the oldest or newest of the keys that begin with `prefix`, which ends with a slash.
pub(super) fn by_creation(prefix: &[u8], order: pb::SortOrder) -> pb::RangeRequest {
    let mut range_end = prefix.to_vec();
    if let Some(last) = range_end.last_mut() {
        *last += 1;
    }
    pb::RangeRequest {
        key: Bytes::copy_from_slice(prefix),
        range_end: range_end.into(),
        limit: 1,
        sort_order: order as i32,
        sort_target: pb::SortTarget::Create as i32,
        ..pb::RangeRequest::default()
    }
}

/// The condition that a key was created at this revision; 0: that it does not exist.
pub(super) fn created_at(key: &Bytes, revision: i64) -> pb::Compare {
    pb::Compare {
        result: pb::CompareResult::Equal as i32,
        target: pb::CompareTarget::Create as i32,
        key: key.clone(),
        target_union: Some(pb::compare::TargetUnion::CreateRevision(revision)),
        range_end: Bytes::new(),
    }
}

/// An operation of a transaction.
pub(super) fn op(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// As etcd returns them from these services: refusals have the code `Unknown`, and the usual text.
/// A call whose result is unknown keeps its code, so that clients repeat it.
pub(super) fn without_code(status: Status) -> Status {
    match status.code {
        Code::Unavailable | Code::DeadlineExceeded | Code::Canceled | Code::Unimplemented => status,
        _ => Status { code: Code::Unknown, ..status },
    }
}
