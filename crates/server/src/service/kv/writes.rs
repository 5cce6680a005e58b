//! The share of each connection in the queue of Raft.
//!
//! A proposed write cannot be delayed or dropped, and neither can its response. So the writes of a connection
//! wait before they are proposed, behind those of the same connection only.

use super::Kv;
use crate::backend::Backend;
use crate::metrics::{Phase, Waiting};
use crate::service::budget::{Holder, SMALL_BYTES, WRITES_BYTES};
use crate::service::call::Call;
use crate::status::Status;
use bytes::Bytes;
use driftless::RequestError;
use driftless_kv::{Command, DeleteRangeRequest, PutRequest, RangeRequest, Reader};
use driftless_kv::{RequestOp, Response, TxnRequest};
use std::pin::Pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::time::timeout_at;

/// The least that a write counts. A connection has at most 4,096 writes in the queue.
const SMALL_WRITE_BYTES: usize = 2 << 10;

/// The least that a write with a large response counts.
const LARGE_RESPONSE_BYTES: usize = 1 << 20;

/// A response is large with more keys than this, where each 2 KiB count as one more key.
const SMALL_RESPONSE_KEYS: usize = 128;

impl<B: Backend> Kv<B> {
    /// Proposes a command whose request has `bytes`, when the share of its connection allows it.
    pub(super) async fn write(
        &self,
        store: &Reader,
        command: &Command,
        bytes: usize,
        holder: &Holder,
        call: Call,
    ) -> Result<Response, Status> {
        let returned = returned_ranges(command);
        let is_large = !returned.is_empty() && !store.reads_at_most(&returned, SMALL_RESPONSE_KEYS);
        let least = if is_large { LARGE_RESPONSE_BYTES } else { SMALL_WRITE_BYTES };
        let share = bytes.clamp(least, WRITES_BYTES);
        if share <= SMALL_BYTES
            && let Ok(_share) = holder.writes.try_acquire_many(share as u32)
        {
            return self.member.propose(store, command, call).await;
        }
        let wait = async {
            let _waiting = Waiting::begin(Phase::Queue);
            holder.wait_for_room(least).await;
            Arc::clone(&holder.writes).acquire_many_owned(share as u32).await
        };
        let share = Box::pin(timeout_at(call.deadline, wait)).await;
        let share = share.map_err(|_| call.refusal(RequestError::TimedOut))?;
        let (member, store, command) = (Arc::clone(&self.member), store.clone(), command.clone());
        let mut proposal = Proposal(None);
        let pending = proposal.0.insert(Box::pin(async move {
            let _share = share;
            member.propose(&store, &command, call).await
        }));
        let response = pending.await;
        proposal.0 = None;
        response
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
