//! `etcdserverpb.KV`.

pub(super) mod range_body;
mod range_stream;
mod writes;

use crate::backend::Backend;
use crate::convert;
use crate::grpc::{RangeFrame, encode};
use crate::service::admission::{Admission, ConnectionId};
use crate::service::budget::{Budget, Holder, Kind, SMALL_BYTES, UNCOUNTED_BYTES};
use crate::service::call::{Call, decode, off_thread};
use crate::service::member::LocalMember;
use crate::service::member::check_root;
use crate::service::member::lacks_user;
use crate::service::member::mismatched;
use crate::service::reply::Reply;
use crate::status::{Code, Status};
use crate::yielding::yield_to_consensus;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_kv::Reader;
use driftless_kv::{
    Command, PinnedRange, PointResponse, RangeParts, RangeRequest, RequestOp, Response, TxnRequest,
    TxnResponse,
};
use prost::Message;
use range_body::{Keys, Measurement};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;

/// The steps of a [`Measurement`] that need no other thread. They are enough for a page of Kubernetes.
const SHORT_STEPS: usize = 2;

/// The maximum size of a response, as in etcd.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// How long a serializable read waits for a revision that this member has not applied.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// As in etcd, an error in a transaction is reported before a missing user, but only up to this size.
const ANONYMOUS_TXN_BYTES_MAX: usize = 64 << 10;

/// Reads and writes of keys.
pub(super) struct Kv<B> {
    member: Arc<LocalMember<B>>,
    long_reads: Admission,
}

impl<B: Backend> Kv<B> {
    pub(super) fn new(member: Arc<LocalMember<B>>, long_reads: Admission) -> Self {
        Self { member, long_reads }
    }

    pub(crate) async fn range(
        &self,
        store: &Reader,
        message: Bytes,
        connection: ConnectionId,
        holder: &Holder,
        call: Call,
    ) -> Result<Reply, Status> {
        // A range that is sent in parts keeps its request.
        let is_short_request = message.len() <= UNCOUNTED_BYTES;
        let range = convert::range(decode(message)?)?;
        self.prepare_read(range.serializable, range.revision, call).await?;
        self.member.metrics().count_range();
        if let Some(frame) = self.small_range(store, &range, &holder.budget)? {
            return Ok(Reply::Kept(holder.budget.hold(Kind::Stream, frame)));
        }
        if is_short_request && (RangeParts::supports(&range) || range.range_end.is_empty()) {
            return Box::pin(self.range_in_parts(store, range, connection, holder, call)).await;
        }
        Box::pin(async move {
            let read = || self.whole_range(store, &range, connection, call);
            Reply::of_read(holder, read().await?, call, read).await
        })
        .await
    }

    /// The framed response, if it is small and needs no other thread.
    fn small_range(
        &self,
        store: &Reader,
        range: &RangeRequest,
        budget: &Budget,
    ) -> Result<Option<Bytes>, Status> {
        let is_small = |bytes| {
            bytes <= UNCOUNTED_BYTES || bytes <= SMALL_BYTES && !budget.is_full(Kind::Stream)
        };
        if range.range_end.is_empty() {
            let encode = |point: PointResponse<'_>| {
                let header = self.member.header(point.revision);
                let frame = RangeFrame::of_point(&header, &point);
                is_small(frame.message_bytes()).then(|| frame.encode())
            };
            return Ok(store.point_if_cached(range, encode).transpose()?.flatten());
        }
        let Some(response) = store.range_if_short(range).transpose()? else { return Ok(None) };
        let header = self.member.header(response.revision);
        let frame = RangeFrame::new(&header, &response);
        Ok(is_small(frame.message_bytes()).then(|| frame.encode()))
    }

    /// Pins and measures a range in the order of its keys. They are read while the response is sent.
    async fn range_in_parts(
        &self,
        store: &Reader,
        range: RangeRequest,
        connection: ConnectionId,
        holder: &Holder,
        call: Call,
    ) -> Result<Reply, Status> {
        let is_one_key = range.range_end.is_empty();
        let range = PinnedRange::new(store, range)?;
        let keys = Keys::new(range.clone(), Arc::clone(&holder.budget));

        // A short range is measured here. A long one continues on another thread, which other calls do not wait for.
        let mut measurement = Measurement::new(range);
        for _ in 0..SHORT_STEPS {
            measurement.step()?;
        }
        if !measurement.has_ended() {
            let member = Arc::clone(&self.member);
            let finish = move |is_wanted: &dyn Fn() -> bool| {
                while !measurement.has_ended() {
                    yield_to_consensus(member.backend());
                    if !is_wanted() {
                        return None;
                    }
                    if let Err(status) = measurement.step() {
                        return Some(Err(status));
                    }
                }
                Some(Ok(measurement))
            };
            measurement = self
                .long_reads
                .run_while_wanted(connection, call.client_deadline, finish)
                .await??;
        }

        let body = measurement.into_body(keys, |revision| self.member.header(revision))?;
        if is_one_key && body.bytes() <= UNCOUNTED_BYTES {
            // A small value from the disk does not move its connection off the fast path.
            return body.into_frame().await.map(Reply::Kept);
        }
        Ok(Reply::Range(Box::new(body)))
    }

    /// The framed response to a range, built at once. Used if the range is not in ascending key order, or if its
    /// request is too large to keep.
    async fn whole_range(
        &self,
        store: &Reader,
        range: &RangeRequest,
        connection: ConnectionId,
        call: Call,
    ) -> Result<Bytes, Status> {
        let (member, store, range) = (Arc::clone(&self.member), store.clone(), range.clone());
        self.read_off_thread(true, connection, call, move |is_wanted| {
            let proceed = &mut || {
                yield_to_consensus(member.backend());
                is_wanted()
            };
            let response = store.range_while(&range, proceed)?;
            Some(response.map_err(Status::from).and_then(|response| {
                let header = member.header(response.revision);
                let frame = RangeFrame::new(&header, &response);
                check_response_size(frame.message_bytes()).map(|()| frame.encode())
            }))
        })
        .await
    }

    /// Runs `read`, which returns a framed response, or `None` once its argument says that the client has gone.
    async fn read_off_thread(
        &self,
        is_long: bool,
        connection: ConnectionId,
        call: Call,
        read: impl FnOnce(&dyn Fn() -> bool) -> Option<Result<Bytes, Status>> + Send + 'static,
    ) -> Result<Bytes, Status> {
        if is_long {
            self.long_reads.run_while_wanted(connection, call.client_deadline, read).await?
        } else {
            off_thread(|| read(&|| true)).await?.expect("a read that is wanted has a result")
        }
    }

    pub(crate) async fn put(
        &self,
        store: &Reader,
        message: Bytes,
        holder: &Holder,
        call: Call,
    ) -> Result<Reply, Status> {
        let bytes = message.len();
        let put = convert::put(decode(message)?)?;
        self.check_size(bytes)?;
        self.member.check_quota().await?;
        match self.write(store, &Command::Put(put), bytes, holder, call).await? {
            Response::Put(response) => {
                let header = self.member.header(response.revision);
                Ok(Reply::of_write(
                    &holder.budget,
                    encode(&convert::put_response(response, header)),
                ))
            }
            other => Err(mismatched(&other)),
        }
    }

    pub(crate) async fn delete_range(
        &self,
        store: &Reader,
        message: Bytes,
        holder: &Holder,
        call: Call,
    ) -> Result<Reply, Status> {
        let bytes = message.len();
        let delete = convert::delete_range(decode(message)?)?;
        self.check_size(bytes)?;
        match self.write(store, &Command::DeleteRange(delete), bytes, holder, call).await? {
            Response::DeleteRange(response) => {
                let header = self.member.header(response.revision);
                let frame = encode(&convert::delete_range_response(response, header));
                Ok(Reply::of_write(&holder.budget, frame))
            }
            other => Err(mismatched(&other)),
        }
    }

    pub(crate) async fn txn(
        &self,
        store: &Reader,
        message: Bytes,
        connection: ConnectionId,
        holder: &Holder,
        call: Call,
    ) -> Result<Reply, Status> {
        let bytes = message.len();
        // A decoded transaction can be a hundred times as large as its message, so the user is checked first.
        if lacks_user(store)
            && let Err(refusal) = Box::pin(self.member.require_user(store, call)).await
        {
            // As in etcd, a small transaction that is invalid reports its own error instead.
            if bytes <= ANONYMOUS_TXN_BYTES_MAX {
                convert::txn(decode(message)?, self.member.limits().txn_ops_max)?;
            }
            return Err(refusal);
        }

        let txn = convert::txn(decode(message)?, self.member.limits().txn_ops_max)?;
        if !txn.is_read_only() {
            self.check_size(bytes)?;
            if txn.puts() {
                self.member.check_quota().await?;
            }
            return match self.write(store, &Command::Txn(txn), bytes, holder, call).await? {
                Response::Txn(response) => {
                    Ok(Reply::of_write(&holder.budget, txn_frame(&self.member, response)?))
                }
                other => Err(mismatched(&other)),
            };
        }

        self.member.metrics().outcomes.reading_txns.fetch_add(1, Relaxed);
        let revision = reads(&txn).map(|range| range.revision).max().unwrap_or(0);
        self.prepare_read(is_serializable(&txn), revision, call).await?;
        // The read runs again if the budget has no room for its response yet.
        let read = || self.read_txn(store, &txn, connection, call);
        Reply::of_read(holder, read().await?, call, read).await
    }

    /// The framed response to a transaction that only reads.
    async fn read_txn(
        &self,
        store: &Reader,
        txn: &TxnRequest,
        connection: ConnectionId,
        call: Call,
    ) -> Result<Bytes, Status> {
        if let Some(response) = store.txn_if_short(txn) {
            return read_txn_frame(&self.member, txn, response?);
        }
        let is_long = is_long(txn);
        let (member, store, txn) = (Arc::clone(&self.member), store.clone(), txn.clone());
        self.read_off_thread(is_long, connection, call, move |is_wanted| {
            let response = store.txn_while(&txn, &mut || is_wanted())?;
            Some(response.map_err(Status::from).and_then(|it| read_txn_frame(&member, &txn, it)))
        })
        .await
    }

    pub(crate) async fn compact(
        &self,
        store: &Reader,
        request: pb::CompactionRequest,
        call: Call,
    ) -> Result<pb::CompactionResponse, Status> {
        // The store cannot check this command, because members also compact without a user.
        self.member.read_barrier(call).await?;
        check_root(store)?;
        match self.member.propose(store, &Command::Compact(convert::compact(request)), call).await?
        {
            Response::Compact(response) => {
                Ok(pb::CompactionResponse { header: Some(self.member.header(response.revision)) })
            }
            other => Err(mismatched(&other)),
        }
    }

    /// Waits until this member's store can be read at `revision` (0 or less: the latest).
    pub(crate) async fn prepare_read(
        &self,
        is_serializable: bool,
        revision: i64,
        call: Call,
    ) -> Result<(), Status> {
        if !is_serializable {
            return self.member.read_barrier(call).await;
        }
        if revision > self.member.backend().reader().revision() {
            // Clients that read from several members may know revisions that this one has not applied.
            // The barrier waits for all that exist, according to the leader. Without one, the read
            // fails as in etcd.
            let now = Instant::now();
            let timeout = (call.deadline.saturating_duration_since(now) / 2).min(CATCH_UP_MAX);
            let _ = self.member.backend().read_barrier(now + timeout).await;
        }
        Ok(())
    }

    fn check_size(&self, bytes: usize) -> Result<(), Status> {
        if bytes > self.member.limits().request_bytes_max {
            return Err(Status::REQUEST_TOO_LARGE);
        }
        Ok(())
    }
}

fn txn_frame(member: &LocalMember<impl Backend>, response: TxnResponse) -> Result<Bytes, Status> {
    let header = member.header(response.revision);
    let response = convert::txn_response(response, header);
    check_response_size(response.encoded_len())?;
    Ok(encode(&response))
}

/// Also counts the transaction, which the store does only for commands.
fn read_txn_frame<B: Backend>(
    member: &LocalMember<B>,
    txn: &TxnRequest,
    response: TxnResponse,
) -> Result<Bytes, Status> {
    member.metrics().count_read_txn(txn, &response);
    txn_frame(member, response)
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
        // At an earlier revision, many keys may not exist yet.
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
