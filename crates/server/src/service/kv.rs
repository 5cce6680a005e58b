//! `etcdserverpb.KV`.

use super::{Call, Services, decode, off_thread};
use crate::backend::Backend;
use crate::convert;
use crate::grpc::{RangeFrame, encode};
use crate::pb;
use crate::status::{Code, Status};
use crate::yielding::yield_to_consensus;
use bytes::Bytes;
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{
    Command, PointResponse, RangeRequest, RangeResponse, Reply, RequestOp, Response, TxnRequest,
    TxnResponse,
};
use prost::Message;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum size of a response, as in etcd.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// How long a serializable read waits for a revision that this member has not applied.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// As in etcd, an error in a transaction is reported before a missing user, but only up to this size.
const ANONYMOUS_TXN_BYTES_MAX: usize = 64 << 10;

impl<B: Backend> Services<B> {
    /// Returns the framed response.
    pub(super) async fn range(&self, message: Bytes, call: Call) -> Result<Bytes, Status> {
        let range = convert::range(decode(message)?)?;
        self.prepare_read(range.serializable, range.revision, call).await?;
        if range.range_end.is_empty() {
            let encode = |point: PointResponse<'_>| {
                let header = self.header(point.revision);
                let frame = RangeFrame::of_point(&header, &point);
                check_response_size(frame.message_bytes()).map(|()| frame.encode())
            };
            if let Some(frame) = self.reader().point_if_cached(&range, encode) {
                return frame?;
            }
        } else if let Some(response) = self.reader().range_if_short(&range) {
            return self.range_frame(&response?);
        }
        Box::pin(self.range_off_thread(range, call)).await
    }

    async fn range_off_thread(&self, range: RangeRequest, call: Call) -> Result<Bytes, Status> {
        // A single value that is on the disk does not wait for the lists of other clients.
        let is_long = !range.range_end.is_empty();
        let services = self.clone();
        let read = move || {
            let pause = || yield_to_consensus(services.backend());
            services.range_frame(&services.reader().range_with_pauses(&range, pause)?)
        };
        if is_long { self.inner.long_reads.run(call, read).await } else { off_thread(read).await? }
    }

    fn range_frame(&self, response: &RangeResponse) -> Result<Bytes, Status> {
        let header = self.header(response.revision);
        let frame = RangeFrame::new(&header, response);
        check_response_size(frame.message_bytes())?;
        Ok(frame.encode())
    }

    pub(super) async fn put(&self, message: Bytes, call: Call) -> Result<pb::PutResponse, Status> {
        let bytes = message.len();
        let put = convert::put(decode(message)?)?;
        self.check_size(bytes)?;
        self.check_quota()?;
        match self.propose(&Command::Put(put), call).await? {
            Response::Put(response) => {
                let header = self.header(response.revision);
                Ok(convert::put_response(response, header))
            }
            other => Err(mismatched(&other)),
        }
    }

    pub(super) async fn delete_range(
        &self,
        message: Bytes,
        call: Call,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        let bytes = message.len();
        let delete = convert::delete_range(decode(message)?)?;
        self.check_size(bytes)?;
        match self.propose(&Command::DeleteRange(delete), call).await? {
            Response::DeleteRange(response) => {
                let header = self.header(response.revision);
                Ok(convert::delete_range_response(response, header))
            }
            other => Err(mismatched(&other)),
        }
    }

    /// Returns the framed response.
    pub(super) async fn txn(&self, message: Bytes, call: Call) -> Result<Bytes, Status> {
        let bytes = message.len();
        // A decoded transaction can be a hundred times as large as its message.
        if self.lacks_user()
            && let Err(refusal) = Box::pin(self.require_user(call)).await
        {
            if bytes <= ANONYMOUS_TXN_BYTES_MAX {
                convert::txn(decode(message)?, self.limits().txn_ops_max)?;
            }
            return Err(refusal);
        }
        let txn = convert::txn(decode(message)?, self.limits().txn_ops_max)?;
        if !txn.is_read_only() {
            self.check_size(bytes)?;
            if txn.puts() {
                self.check_quota()?;
            }
            return match self.propose(&Command::Txn(txn), call).await? {
                Response::Txn(response) => self.txn_frame(response),
                other => Err(mismatched(&other)),
            };
        }
        let revision = reads(&txn).map(|range| range.revision).max().unwrap_or(0);
        self.prepare_read(is_serializable(&txn), revision, call).await?;
        if let Some(response) = self.reader().txn_if_short(&txn) {
            return self.txn_frame(response?);
        }
        let is_long = is_long(&txn);
        let services = self.clone();
        let read = move || match services.reader().txn(&txn) {
            Some(response) => services.txn_frame(response?),
            None => unreachable!("the store answers read-only transactions"),
        };
        if is_long { self.inner.long_reads.run(call, read).await } else { off_thread(read).await? }
    }

    fn txn_frame(&self, response: TxnResponse) -> Result<Bytes, Status> {
        let header = self.header(response.revision);
        let response = convert::txn_response(response, header);
        check_response_size(response.encoded_len())?;
        Ok(encode(&response))
    }

    pub(super) async fn compact(
        &self,
        request: pb::CompactionRequest,
        call: Call,
    ) -> Result<pb::CompactionResponse, Status> {
        // The store cannot check this command, because members also compact without a user.
        self.read_barrier(call).await?;
        self.check_root()?;
        match self.propose(&Command::Compact(convert::compact(request)), call).await? {
            Response::Compact(response) => {
                Ok(pb::CompactionResponse { header: Some(self.header(response.revision)) })
            }
            other => Err(mismatched(&other)),
        }
    }

    /// Replicates a command with the rights of the user of the current call.
    pub(super) async fn propose(&self, command: &Command, call: Call) -> Result<Response, Status> {
        let needs_user = matches!(
            command,
            Command::Put(_) | Command::DeleteRange(_) | Command::Lease(LeaseCommand::Revoke { .. })
        );
        // The store would refuse it too, but only from the logs of all members.
        if needs_user && self.lacks_user() {
            Box::pin(self.require_user(call)).await?;
        }
        let applied = self
            .backend()
            .propose(command.encode_for(self.reader().caller()), call.deadline)
            .await
            .map_err(|error| call.refusal(error))?;
        match Reply::decode(&applied.reply) {
            Ok(Reply(reply)) => Ok(reply?),
            Err(error) => Err(Status::with(
                Code::Unknown,
                format!("the write was executed, but its response is invalid: {error}"),
            )),
        }
    }

    /// Waits until this member's store can be read at `revision` (0 or less: the latest).
    pub(super) async fn prepare_read(
        &self,
        is_serializable: bool,
        revision: i64,
        call: Call,
    ) -> Result<(), Status> {
        if !is_serializable {
            return self.read_barrier(call).await;
        }
        if revision > self.backend().reader().revision() {
            // Clients that read from several members may know revisions that this one has not applied.
            // The barrier waits for all that exist, according to the leader. Without one, the read
            // fails as in etcd.
            let now = Instant::now();
            let patience = (call.deadline.saturating_duration_since(now) / 2).min(CATCH_UP_MAX);
            let _ = self.backend().read_barrier(now + patience).await;
        }
        Ok(())
    }

    pub(super) async fn read_barrier(&self, call: Call) -> Result<(), Status> {
        self.backend().read_barrier(call.deadline).await.map_err(|error| call.refusal(error))
    }

    fn check_size(&self, bytes: usize) -> Result<(), Status> {
        if bytes > self.limits().request_bytes_max {
            return Err(Status::REQUEST_TOO_LARGE);
        }
        Ok(())
    }
}

/// A transaction can read a large value any number of times, so a small request may have a response
/// that no client accepts.
fn check_response_size(length: usize) -> Result<(), Status> {
    if length > RESPONSE_BYTES_MAX {
        // The text of gRPC servers.
        let text = format!(
            "grpc: trying to send message larger than max ({length} vs. {RESPONSE_BYTES_MAX})"
        );
        return Err(Status::with(Code::ResourceExhausted, text));
    }
    Ok(())
}

/// Whether a transaction may read so many keys that it would delay other requests.
fn is_long(txn: &TxnRequest) -> bool {
    const KEYS_MAX: i64 = 100;
    let keys_max = |range: &RangeRequest| match range.limit {
        _ if range.range_end.is_empty() => 1,
        // At an earlier revision, counting the remaining keys takes long too.
        limit if limit > 0 && range.revision <= 0 => limit,
        _ => i64::MAX,
    };
    reads(txn).map(keys_max).fold(0, i64::saturating_add) > KEYS_MAX
}

/// Whether a transaction consists only of serializable reads. One that only compares does not
/// count, although etcd answers it from this member's state, which may be outdated.
fn is_serializable(txn: &TxnRequest) -> bool {
    let mut reads = reads(txn).peekable();
    reads.peek().is_some() && reads.all(|range| range.serializable)
}

/// The reads in all branches.
fn reads(txn: &TxnRequest) -> Box<dyn Iterator<Item = &RangeRequest> + '_> {
    let ops = txn.success.iter().chain(&txn.failure);
    Box::new(ops.flat_map(|op| match op {
        RequestOp::Range(range) => Box::new(std::iter::once(range)),
        RequestOp::Txn(nested) => reads(nested),
        RequestOp::Put(_) | RequestOp::DeleteRange(_) => Box::new(std::iter::empty()),
    }))
}

/// The response does not match the request. This is a bug, but no reason to stop the process.
pub(super) fn mismatched(response: &Response) -> Status {
    Status::with(
        Code::Unknown,
        format!("the write was executed, but its response has the wrong type: {response:?}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(range_end: &'static str, limit: i64, revision: i64) -> RequestOp {
        let (key, range_end) = ("a".into(), range_end.into());
        RequestOp::Range(RangeRequest { key, range_end, limit, revision, ..Default::default() })
    }

    #[test]
    fn transactions_are_long_if_they_may_read_many_keys() {
        let txn = |success| TxnRequest { success, ..TxnRequest::default() };
        for (ops, expected) in [
            (vec![range("", 0, 0)], false),
            (vec![range("", 0, 5); 100], false),
            (vec![range("", 0, 0); 101], true),
            (vec![range("b", 0, 0)], true),
            (vec![range("b", 60, 0)], false),
            (vec![range("b", 60, 5)], true),
            (vec![range("b", 60, 0), RequestOp::Txn(txn(vec![range("b", 60, 0)]))], true),
        ] {
            assert_eq!(is_long(&txn(ops.clone())), expected, "{ops:?}");
        }
    }
}
