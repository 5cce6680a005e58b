//! The queue of the clients that want a lock, or to lead an election.
//!
//! The queue consists of ordinary keys, as in the package `concurrency` of etcd's Go client, so that
//! clients of both kinds can wait in the same one. Each client puts the key `NAME/LEASE`, with the ID of
//! its lease in hexadecimal, and attaches it to the lease. The key with the lowest create revision is
//! that of the owner. Every other client watches only the key before its own, so a deletion wakes only
//! the next client.
//!
//! A client owns the lock if, in one transaction, its key exists, is attached to its lease, and no key
//! in the queue is older. The keys of a lease are deleted in the same step in which it ends.

use super::inner::Locks;
use super::inner::{by_creation, created_at, op};
use crate::grpc::Method;
use crate::service::call::{Call, wait_until_true};
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api::{self as pb, request_op::Request, response_op::Response};
use driftless_kv::lease::name_in_queue;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// The TTL of the lease of a client that has none, as in etcd.
const LEASE_TTL: i64 = 60;
/// The pause before a failed read is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a failed call may take to remove its key before it is answered.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long it tries to do so afterwards. Then the key remains until its lease ends.
const LATE_LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// A client that owns the lock.
pub(super) struct Owner {
    pub(super) lease: i64,
    pub(super) key: Bytes,
    /// The create revision of the key.
    pub(super) revision: i64,
    /// The header of the transaction that added the key to the queue.
    pub(super) joined: Option<pb::ResponseHeader>,
    /// The header of the transaction that confirmed the ownership.
    pub(super) confirmed: Option<pb::ResponseHeader>,
}

/// The key of a client that waits. If its call ends, the key is deleted when this is dropped.
struct Place {
    locks: Locks,
    call: Call,
    prefix: Bytes,
    key: Bytes,
    lease: i64,
    revision: i64,
    /// The revision at which this call wrote the key. A later call with the same lease writes it
    /// again, and then this one must not delete it.
    written: i64,
    is_left: bool,
}

/// Who is before a client in the queue.
enum Turn {
    /// No other client.
    Own(Option<pb::ResponseHeader>),
    /// The client with this key, at this revision of the store.
    After(Bytes, i64),
}

impl Locks {
    /// Adds the client to the queue `name`, and waits until it is the first. If its key or its lease
    /// does not exist then, the result is `expired`.
    pub(super) async fn wait_in_queue(
        &self,
        name: Bytes,
        lease: i64,
        value: Bytes,
        expired: Status,
        call: Call,
    ) -> Result<Owner, Status> {
        let lease = if lease == 0 { self.grant_for_queue(call).await? } else { lease };
        // A task of its own without the client's deadline, because it must know the result to delete
        // the key, also if the client disconnects or does not wait any longer.
        let locks = self.clone();
        let step = Call { client_deadline: None, ..call };
        let joining =
            tokio::spawn(async move { locks.join_queue(&name, lease, value, step).await });
        let joining = async { joining.await.map_err(|_| Status::STOPPED)? };
        let (mut place, joined, turn) = until_deadline(call, joining).await?;
        let mut stopping = self.stopping.clone();
        let turn = async {
            tokio::select! {
                header = place.wait(turn, expired) => header,
                () = wait_until_true(&mut stopping) => Err(Status::STOPPED),
            }
        };
        match until_deadline(call, turn).await {
            Ok(confirmed) => {
                place.is_left = true;
                let (key, revision) = (place.key.clone(), place.revision);
                Ok(Owner { lease, key, revision, joined, confirmed })
            }
            Err(status) => {
                // As in etcd, the key is deleted when the client gets the error, if possible.
                if !place.is_left {
                    let left = timeout(LEAVE_TIMEOUT, place.leave(LEAVE_TIMEOUT)).await;
                    place.is_left = left.unwrap_or(false);
                }
                Err(status)
            }
        }
    }

    async fn grant_for_queue(&self, call: Call) -> Result<i64, Status> {
        let request = pb::LeaseGrantRequest { ttl: LEASE_TTL, id: 0 };
        let granted: pb::LeaseGrantResponse =
            self.inner_call(Method::LeaseGrant, &request, call).await?;
        Ok(granted.id)
    }

    /// Puts the key of the client, unless it exists from an earlier call.
    async fn join_queue(
        &self,
        name: &[u8],
        lease: i64,
        value: Bytes,
        call: Call,
    ) -> Result<(Place, Option<pb::ResponseHeader>, Option<Turn>), Status> {
        let prefix = Bytes::from([name, b"/"].concat());
        let key = Bytes::from([&prefix[..], name_in_queue(lease).as_bytes()].concat());
        let put = pb::PutRequest {
            key: key.clone(),
            value,
            lease,
            prev_kv: true,
            ..pb::PutRequest::default()
        };
        let newest =
            pb::RangeRequest { keys_only: true, ..by_creation(&prefix, pb::SortOrder::Descend) };
        // The order matters: the newest key is read before this one exists.
        let success = vec![op(Request::RequestRange(newest)), op(Request::RequestPut(put.clone()))];
        let txn = pb::TxnRequest {
            compare: vec![created_at(&key, 0)],
            success,
            failure: vec![op(Request::RequestPut(put))],
        };
        let response = self.inner_txn(txn, call).await?;
        let header = response.header;
        let written = header.map_or(0, |header| header.revision);
        let (revision, turn) = match response.responses.into_iter().next().and_then(|r| r.response)
        {
            Some(Response::ResponseRange(newest)) => (written, Some(turn(newest, header))),
            // The place in the queue is that of the earlier call.
            Some(Response::ResponsePut(put)) => {
                (put.prev_kv.map_or(written, |previous| previous.create_revision), None)
            }
            _ => return Err(Status::new(Code::Internal, "the transaction has another response")),
        };
        let place = Place {
            locks: self.clone(),
            call,
            prefix,
            key,
            lease,
            revision,
            written,
            is_left: false,
        };
        Ok((place, header, turn))
    }
}

impl Place {
    /// Waits until this client is the first. `turn` is its turn if it is known.
    async fn wait(
        &mut self,
        mut turn: Option<Turn>,
        expired: Status,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        loop {
            let known = match turn.take() {
                Some(known) => Some(known),
                None => self.find_turn().await?,
            };
            let Some(known) = known else {
                self.is_left = true;
                return Err(expired);
            };
            match known {
                Turn::Own(header) => return Ok(header),
                Turn::After(key, revision) => self.wait_for_deletion(key, revision + 1).await?,
            }
        }
    }

    /// Waits until a key is deleted, or that of this client. May return earlier.
    async fn wait_for_deletion(&self, before: Bytes, start_revision: i64) -> Result<(), Status> {
        let deletions = |key| pb::WatchCreateRequest {
            key,
            start_revision,
            filters: vec![pb::FilterType::Noput as i32],
            ..pb::WatchCreateRequest::default()
        };
        let keys = [deletions(before), deletions(self.key.clone())];
        self.locks.inner_watch(keys, self.call).next().await.map(drop)
    }

    /// Whose turn it is. `None` if the key or the lease of this client does not exist any more.
    /// Tries again while there is no leader.
    async fn find_turn(&self) -> Result<Option<Turn>, Status> {
        let attached = pb::Compare {
            target: pb::CompareTarget::Lease as i32,
            target_union: Some(pb::compare::TargetUnion::Lease(self.lease)),
            ..created_at(&self.key, 0)
        };
        let before = pb::RangeRequest {
            max_create_revision: self.revision - 1,
            keys_only: true,
            ..by_creation(&self.prefix, pb::SortOrder::Descend)
        };
        let txn = pb::TxnRequest {
            compare: vec![created_at(&self.key, self.revision), attached],
            success: vec![op(Request::RequestRange(before))],
            failure: Vec::new(),
        };
        let response = loop {
            match self.locks.inner_txn(txn.clone(), self.call).await {
                Err(status) if self.is_temporary(&status) => sleep(RETRY_PAUSE).await,
                response => break response?,
            }
        };
        let header = response.header;
        Ok(match response.responses.into_iter().next().and_then(|response| response.response) {
            Some(Response::ResponseRange(before)) => Some(turn(before, header)),
            _ => None,
        })
    }

    /// Whether a read may succeed later. A client that requires a leader gets an error if there is none.
    fn is_temporary(&self, status: &Status) -> bool {
        match status {
            status if *status == Status::STOPPED => false,
            status if *status == Status::NO_LEADER => !self.call.require_leader,
            status => status.code == Code::Unavailable || *status == Status::TOO_MANY_REQUESTS,
        }
    }

    /// Deletes the key, unless another call uses it. Returns whether this was successful.
    fn leave(&self, within: Duration) -> impl Future<Output = bool> + Send + use<> {
        let written = pb::Compare {
            target: pb::CompareTarget::Mod as i32,
            target_union: Some(pb::compare::TargetUnion::ModRevision(self.written)),
            ..created_at(&self.key, 0)
        };
        let delete =
            pb::DeleteRangeRequest { key: self.key.clone(), ..pb::DeleteRangeRequest::default() };
        let mut delete = op(Request::RequestDeleteRange(delete));
        if self.written != self.revision {
            // This call has found the key. It may be an abandoned call that arrived after its retry, which then
            // owns the lock if no key is older.
            let pb::RangeRequest { key, range_end, .. } =
                by_creation(&self.prefix, pb::SortOrder::None);
            let is_oldest = pb::Compare {
                result: pb::CompareResult::Greater as i32,
                range_end,
                ..created_at(&key, self.revision - 1)
            };
            let unless_oldest = pb::TxnRequest {
                compare: vec![is_oldest],
                success: Vec::new(),
                failure: vec![delete],
            };
            delete = op(Request::RequestTxn(unless_oldest));
        }
        let txn =
            pb::TxnRequest { compare: vec![written], success: vec![delete], failure: Vec::new() };
        let deadline = Instant::now() + within;
        let call = Call { require_leader: false, ..self.call };
        let locks = self.locks.clone();
        async move {
            while locks.inner_txn(txn.clone(), call).await.is_err() {
                if Instant::now() >= deadline {
                    return false;
                }
                sleep(RETRY_PAUSE).await;
            }
            true
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if self.is_left {
            return;
        }
        // Without a runtime, the process ends.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(self.leave(LATE_LEAVE_TIMEOUT));
        }
    }
}

/// The result of a step, or an error when the client's deadline passes.
async fn until_deadline<T>(
    call: Call,
    step: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match call.client_deadline {
        Some(deadline) => {
            timeout_at(deadline, step).await.unwrap_or(Err(Status::DEADLINE_EXCEEDED))
        }
        None => step.await,
    }
}

/// The turn of a client, given the last key before its own.
fn turn(before: pb::RangeResponse, header: Option<pb::ResponseHeader>) -> Turn {
    match before.kvs.into_iter().next() {
        Some(kv) => Turn::After(kv.key, header.map_or(0, |header| header.revision)),
        None => Turn::Own(header),
    }
}
