//! Passes each call to the service that implements its RPC, if this kind of member supports it and
//! the user may make it.

use super::auth::{Requirement, is_checked_again, requirement};
use super::{Call, Requests, Responses, Services, decode};
use crate::backend::Backend;
use crate::grpc::{AuthToken, Method, encode};
use crate::pb;
use crate::status::{Code, Status};
use bytes::Bytes;

impl<B: Backend> Services<B> {
    /// Handles a unary call. Returns the framed response.
    pub async fn unary(
        &self,
        method: Method,
        message: Bytes,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<Bytes, Status> {
        self.wait_for_leader(call).await?;
        if !self.is_ready() {
            Box::pin(self.wait_until_ready(method, call)).await?;
        }
        self.check_kind(method, &message)?;
        if token.as_ref().is_some_and(|token| self.is_call_of_parent(method, token)) {
            return Box::pin(self.answer(method, message, call)).await;
        }
        let requirement = requirement(method, &message);
        let epoch = self.backend().reader().auth_epoch();
        let authorized;
        let services = if token.is_none() && epoch == 0 {
            self
        } else {
            authorized = Box::pin(self.authorize(requirement, token.as_ref(), call)).await?;
            &authorized
        };
        let answer = services.answer(method, message, call).await;
        if is_checked_again(method, requirement) && self.backend().reader().auth_epoch() != epoch {
            self.try_authorize(requirement, token.as_ref())?;
        }
        answer
    }

    /// Handles a call that the client may make.
    async fn answer(&self, method: Method, message: Bytes, call: Call) -> Result<Bytes, Status> {
        match method {
            Method::Range => self.range(message, call).await,
            Method::Put => self.put(message, call).await.map(|m| encode(&m)),
            // The future of each call is as large as the largest one that is not boxed.
            Method::Txn => Box::pin(self.txn(message, call)).await,
            _ => Box::pin(self.answer_other(method, message, call)).await,
        }
    }

    /// Handles the less frequent calls.
    async fn answer_other(
        &self,
        method: Method,
        message: Bytes,
        call: Call,
    ) -> Result<Bytes, Status> {
        match method {
            Method::DeleteRange => self.delete_range(message, call).await.map(|m| encode(&m)),
            Method::Compact => self.compact(decode(message)?, call).await.map(|m| encode(&m)),
            Method::LeaseGrant => {
                Box::pin(self.lease_grant(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::LeaseRevoke => {
                Box::pin(self.lease_revoke(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::LeaseTimeToLive => {
                Box::pin(self.lease_time_to_live(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::LeaseLeases => Box::pin(self.lease_leases(call)).await.map(|m| encode(&m)),
            Method::MemberList => {
                self.member_list(decode(message)?, call).await.map(|m| encode(&m))
            }
            Method::MemberAdd => self.member_add(decode(message)?, call).await.map(|m| encode(&m)),
            Method::MemberRemove => {
                self.member_remove(decode(message)?, call).await.map(|m| encode(&m))
            }
            Method::MemberUpdate => {
                self.member_update(decode(message)?, call).await.map(|m| encode(&m))
            }
            Method::MemberPromote => {
                self.member_promote(decode(message)?, call).await.map(|m| encode(&m))
            }
            Method::MoveLeader => {
                self.move_leader(decode(message)?, call).await.map(|m| encode(&m))
            }
            Method::Status => Ok(encode(&self.member_status())),
            Method::Alarm => self.alarm(decode(message)?).map(|m| encode(&m)),
            Method::Defragment => self.defragment(call).await.map(|m| encode(&m)),
            Method::Hash => self.hash().await.map(|m| encode(&m)),
            Method::HashKv => self.hash_kv(decode(message)?).await.map(|m| encode(&m)),
            Method::Downgrade => {
                Box::pin(self.downgrade(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Load => Ok(encode(&self.heaviest_load())),
            Method::Standby => {
                Box::pin(self.standby(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Lock => Box::pin(self.lock(decode(message)?, call)).await.map(|m| encode(&m)),
            Method::Unlock => {
                Box::pin(self.unlock(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Campaign => {
                Box::pin(self.campaign(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Proclaim => {
                Box::pin(self.proclaim(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Leader => {
                Box::pin(self.leader(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::Resign => {
                Box::pin(self.resign(decode(message)?, call)).await.map(|m| encode(&m))
            }
            Method::AuthEnable
            | Method::AuthDisable
            | Method::AuthStatus
            | Method::Authenticate
            | Method::UserAdd
            | Method::UserGet
            | Method::UserList
            | Method::UserDelete
            | Method::UserChangePassword
            | Method::UserGrantRole
            | Method::UserRevokeRole
            | Method::RoleAdd
            | Method::RoleGet
            | Method::RoleList
            | Method::RoleDelete
            | Method::RoleGrantPermission
            | Method::RoleRevokePermission => {
                Box::pin(self.answer_auth(method, message, call)).await
            }
            Method::HealthCheck => self.health_check(&decode(message)?).map(|m| encode(&m)),
            other => Err(unimplemented(other)),
        }
    }

    /// Handles a streaming call until it ends. An error becomes its status.
    pub async fn stream(
        &self,
        method: Method,
        requests: impl Requests,
        responses: Responses,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<(), Status> {
        let requirement = requirement(method, &Bytes::new());
        if requirement != Requirement::KeysOfMessages {
            self.wait_for_leader(call).await?;
        }
        self.wait_until_ready(method, call).await?;
        self.check_kind(method, &Bytes::new())?;
        let services = self.authorize(requirement, token.as_ref(), call).await?;
        tokio::select! {
            biased;
            status = self.found_corrupt(), if method != Method::HealthWatch => Err(status),
            ended = services.answer_stream(method, requests, responses, call, token) => ended,
        }
    }

    /// Handles a streaming call that the client may make.
    async fn answer_stream(
        &self,
        method: Method,
        requests: impl Requests,
        responses: Responses,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<(), Status> {
        match method {
            // A watch is served while it waits for a leader, like one that is already open.
            Method::Watch => self.watch(requests, responses, call, token).await,
            Method::RangeStream => self.range_stream(requests, responses, call).await,
            Method::Snapshot => Box::pin(self.snapshot(requests, responses, call)).await,
            Method::LeaseKeepAlive => self.lease_keep_alive(requests, responses, call, token).await,
            Method::HealthWatch => self.health_watch(requests, responses).await,
            Method::Observe => Box::pin(self.observe(requests, responses, call)).await,
            other => Err(unimplemented(other)),
        }
    }

    /// Refuses calls that this kind of member does not support.
    fn check_kind(&self, method: Method, message: &Bytes) -> Result<(), Status> {
        if self.is_witness() && !serves_as_witness(method) {
            return Err(Status::WITNESS);
        }
        if self.is_learner() && !serves_as_learner(method, message) {
            return Err(Status::LEARNER);
        }
        Ok(())
    }
}

/// The calls that a learner supports in etcd, and health checks.
fn serves_as_learner(method: Method, message: &Bytes) -> bool {
    match method {
        Method::Status
        | Method::Load
        | Method::Snapshot
        | Method::HealthCheck
        | Method::HealthWatch => true,
        Method::Range => {
            decode::<pb::RangeRequest>(message.clone()).is_ok_and(|range| range.serializable)
        }
        _ => false,
    }
}

/// The calls that need no data. (A witness knows the members, but not whether its list is
/// current.)
fn serves_as_witness(method: Method) -> bool {
    matches!(
        method,
        Method::Status | Method::MemberList | Method::HealthCheck | Method::HealthWatch
    )
}

/// The status of a call that this version does not support.
pub(super) fn unimplemented(method: Method) -> Status {
    Status::with(
        Code::Unimplemented,
        format!("driftless does not serve {}/{} yet", method.service(), method.name()),
    )
}
