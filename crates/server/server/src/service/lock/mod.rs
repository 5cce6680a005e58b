//! `v3lockpb.Lock`. See [`queue`] for the keys of a lock.

mod election;
mod inner;
mod queue;

pub(super) use inner::{Boxed, InnerCalls, Locks, WatchRequests};

use crate::grpc::Method;
use crate::service::call::Call;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api as pb;
use inner::without_code;

/// The text is etcd's.
const EXPIRED: Status = Status::new(Code::Unknown, "mutex: session is expired");

impl Locks {
    /// Waits until the client holds the lock.
    pub(crate) async fn lock(
        &self,
        request: pb::LockRequest,
        call: Call,
    ) -> Result<pb::LockResponse, Status> {
        let owner = self
            .wait_in_queue(request.name, request.lease, Bytes::new(), EXPIRED, call)
            .await
            .map_err(without_code)?;
        Ok(pb::LockResponse {
            header: owner.confirmed,
            key: owner.key,
            fencing_token: owner.revision,
        })
    }

    pub(crate) async fn unlock(
        &self,
        request: pb::UnlockRequest,
        call: Call,
    ) -> Result<pb::UnlockResponse, Status> {
        let delete = pb::DeleteRangeRequest { key: request.key, ..Default::default() };
        let deleted = self.inner_call(Method::DeleteRange, &delete, call).await;
        let pb::DeleteRangeResponse { header, .. } = deleted.map_err(without_code)?;
        Ok(pb::UnlockResponse { header })
    }
}
