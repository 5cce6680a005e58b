//! The admission of writes. A write waits before its proposal, because its response cannot be dropped later.
//!
//! A write needs room for its response in the [budget](crate::service::budget), and a part of its connection's share
//! in the queue of Raft.

use super::Kv;
use crate::backend::Backend;
use crate::metrics::{Phase, Waiting};
use crate::service::admission::until;
use crate::service::budget::{
    Holder, Kind, MEDIUM_BYTES, SHARE_OF_ONE_BYTES, SMALL_BYTES, Size, UNCOUNTED_BYTES,
    WRITES_BYTES,
};
use crate::service::call::Call;
use crate::status::Status;
use bytes::Bytes;
use driftless::RequestError;
use driftless_kv::{Command, DeleteRangeRequest, PutRequest, RangeRequest, Reader};
use driftless_kv::{RequestOp, Response, TxnRequest};
use std::pin::Pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// The least that a write counts. A connection has at most 4,096 writes in the queue.
const SMALL_WRITE_BYTES: usize = 2 << 10;

/// A larger write keeps its share if its call is cancelled.
const LARGE_WRITE_BYTES: usize = 64 << 10;

/// The unit of [`Reader::reads_at_most`], which also counts each key as one.
const BYTES_PER_KEY: usize = 2 << 10;

/// The cost of a range itself, in that unit.
const KEYS_PER_RANGE: usize = 8;

impl<B: Backend> Kv<B> {
    /// Proposes a command whose request has `bytes`.
    pub(super) async fn write(
        &self,
        store: &Reader,
        command: &Command,
        bytes: usize,
        holder: &Holder,
        call: Call,
    ) -> Result<Response, Status> {
        let response = response_size(store, command);
        let share = bytes.clamp(SMALL_WRITE_BYTES, WRITES_BYTES);
        if share <= LARGE_WRITE_BYTES
            && response.is_none()
            && let Ok(_share) = holder.writes.try_acquire_many(share as u32)
        {
            return self.member.propose(store, command, call).await;
        }
        let wait = async {
            let _waiting = Waiting::begin(Phase::Queue);
            let mut room = None;
            // The response may be smaller than the estimate.
            for size in [Size::Small, Size::Medium, Size::Large] {
                if Some(size) <= response {
                    // A write that waits must not hold the room of smaller ones.
                    drop(room.take());
                    room = Some(holder.reserve(Kind::Write(size), reserved_bytes(size)).await);
                }
            }
            let share = Arc::clone(&holder.writes).acquire_many_owned(share as u32);
            let share = timeout(self.member.limits().request_timeout, share).await.ok()?;
            Some((room, share.expect("the semaphore is never closed")))
        };
        let admission = Box::pin(until(call.client_deadline, wait)).await?;
        let admission = admission.ok_or_else(|| call.refusal(RequestError::TimedOut))?;
        // The waiting was not the cluster's fault.
        let call = call.renewed(self.member.limits().request_timeout);
        let (member, store, command) = (Arc::clone(&self.member), store.clone(), command.clone());
        let mut proposal = Proposal(None);
        let pending = proposal.0.insert(Box::pin(async move {
            let _admission = admission;
            member.propose(&store, &command, call).await
        }));
        let response = pending.await;
        proposal.0 = None;
        response
    }
}

/// The size that the response to a command would have now. `None` if the budget would not count it.
fn response_size(store: &Reader, command: &Command) -> Option<Size> {
    let returned = returned_ranges(command);
    let has_at_most = |bytes: usize| {
        store.reads_at_most(&returned, bytes / BYTES_PER_KEY + KEYS_PER_RANGE * returned.len())
    };
    if returned.is_empty() || has_at_most(UNCOUNTED_BYTES) {
        None
    } else if has_at_most(SMALL_BYTES) {
        Some(Size::Small)
    } else if has_at_most(MEDIUM_BYTES) {
        Some(Size::Medium)
    } else {
        Some(Size::Large)
    }
}

/// The bytes that a write reserves in the budget until it has its response.
fn reserved_bytes(size: Size) -> usize {
    match size {
        Size::Small => SMALL_BYTES,
        Size::Medium => MEDIUM_BYTES,
        Size::Large => 8 * SHARE_OF_ONE_BYTES,
    }
}

/// A write that keeps its share if its call is cancelled, because it stays in the queue. Small writes that
/// find room need none of this: the defence against resets limits their rate.
struct Proposal(Option<Pin<Box<Pending>>>);

type Pending = dyn Future<Output = Result<Response, Status>> + Send;

impl Drop for Proposal {
    fn drop(&mut self) {
        if let (Some(pending), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(pending);
        }
    }
}

/// The ranges whose values the response to a command may contain.
fn returned_ranges(command: &Command) -> Vec<RangeRequest> {
    match command {
        Command::Put(put) => of_put(put).into_iter().collect(),
        Command::DeleteRange(delete) => of_delete(delete).into_iter().collect(),
        Command::Txn(txn) => of_txn(txn),
        _ => Vec::new(),
    }
}

fn of_txn(txn: &TxnRequest) -> Vec<RangeRequest> {
    let mut ranges = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            RequestOp::Range(range) => ranges.push(range.clone()),
            RequestOp::Put(put) => ranges.extend(of_put(put)),
            RequestOp::DeleteRange(delete) => ranges.extend(of_delete(delete)),
            RequestOp::Txn(nested) => ranges.extend(of_txn(nested)),
        }
    }
    ranges
}

fn of_put(put: &PutRequest) -> Option<RangeRequest> {
    put.prev_kv.then(|| range(&put.key, &Bytes::new()))
}

fn of_delete(delete: &DeleteRangeRequest) -> Option<RangeRequest> {
    delete.prev_kv.then(|| range(&delete.key, &delete.range_end))
}

fn range(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() }
}
