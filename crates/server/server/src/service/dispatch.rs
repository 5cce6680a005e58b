//! Passes each call to the service that implements its RPC, if this kind of member supports it and
//! the user may make it.
//!
//! The matches on [`Unary`] and [`Streaming`] have no default, so a new call in the schema does not
//! compile without a handler here.

use super::auth::{Requirement, is_checked_again, requirement, unimplemented};
use super::call::{Call, Requests, Responses, decode};
use super::connection::{MemberServices, Services};
use super::lock::{Boxed, InnerCalls, Locks, WatchRequests};
use super::reply::Reply;
use crate::backend::Backend;
use crate::grpc::{AuthToken, Method, encode};
use crate::status::Status;
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::method::{Streaming, Unary};
use driftless_kv::Reader;
use std::sync::Arc;

impl<B: Backend> Services<B> {
    /// Handles a unary call. Returns the framed response.
    pub async fn unary(
        &self,
        method: Method,
        message: Bytes,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<Bytes, Status> {
        self.reply(method, message, call, token).await?.into_frame().await
    }

    /// Handles a unary call for a connection.
    pub(crate) async fn reply(
        &self,
        method: Method,
        message: Bytes,
        call: Call,
        token: Option<AuthToken>,
    ) -> Result<Reply, Status> {
        let (member, token) = (self.member(), token.as_ref());
        member.wait_for_leader(call).await?;
        if !member.is_ready() {
            Box::pin(member.wait_until_ready(method, call)).await?;
        }
        self.check_kind(method, &message)?;

        let without_user = self.backend().reader();
        if token.is_some_and(|token| self.limits().auth.parent_token.allows(method, token)) {
            return Box::pin(self.answer(without_user, method, message, call, None)).await;
        }

        let requirement = requirement(method, &message);
        let epoch = without_user.auth_epoch();
        let authorized;
        let store = if token.is_none() && epoch == 0 {
            without_user
        } else {
            authorized =
                Box::pin(self.auth().authorize(requirement, self.credentials(token), call)).await?;
            &authorized
        };

        // The permission may end while the call waits, so a change of users or roles repeats the check.
        let answer = self.answer(store, method, message, call, token).await;
        if is_checked_again(method, requirement) && without_user.auth_epoch() != epoch {
            self.auth().try_authorize(requirement, self.credentials(token))?;
        }
        answer
    }

    /// Handles a call that the client may make. `store` has the rights of its user.
    async fn answer(
        &self,
        store: &Reader,
        method: Method,
        message: Bytes,
        call: Call,
        token: Option<&AuthToken>,
    ) -> Result<Reply, Status> {
        let MemberServices { auth, kv, leases, cluster, maintenance, health, .. } = self.shared();
        let (connection, holder) = (self.connection_id(), self.holder());
        // This future is as large as the largest one that is not boxed, so only the two most frequent
        // calls are not.
        match Unary::of(method).ok_or_else(|| unimplemented(method))? {
            Unary::Range => kv.range(store, message, connection, holder, call).await,
            Unary::Put => kv.put(store, message, holder, call).await,
            Unary::Txn => Box::pin(kv.txn(store, message, connection, holder, call)).await,
            Unary::DeleteRange => Box::pin(kv.delete_range(store, message, holder, call)).await,
            Unary::Compact => framed(kv.compact(store, decode(message)?, call)).await,
            Unary::LeaseGrant => framed(leases.lease_grant(store, decode(message)?, call)).await,
            Unary::LeaseRevoke => framed(leases.lease_revoke(store, decode(message)?, call)).await,
            Unary::LeaseTimeToLive => {
                let request = decode(message)?;
                let read = move |call| encoded(leases.lease_time_to_live(store, request, call));
                self.repeatable_reply(call, read).await
            }
            Unary::LeaseLeases => {
                self.repeatable_reply(call, |call| encoded(leases.lease_leases(store, call))).await
            }
            Unary::MemberList => framed(cluster.member_list(decode(message)?, call)).await,
            Unary::MemberAdd => framed(cluster.member_add(store, decode(message)?, call)).await,
            Unary::MemberRemove => {
                framed(cluster.member_remove(store, decode(message)?, call)).await
            }
            Unary::MemberUpdate => {
                framed(cluster.member_update(store, decode(message)?, call)).await
            }
            Unary::MemberPromote => {
                framed(cluster.member_promote(store, decode(message)?, call)).await
            }
            Unary::MoveLeader => framed(cluster.move_leader(decode(message)?, call)).await,
            Unary::Status => Ok(kept(&maintenance.member_status())),
            Unary::Alarm => framed(maintenance.alarm(store, decode(message)?, call)).await,
            Unary::Defragment => framed(maintenance.defragment(call)).await,
            Unary::Hash => framed(maintenance.hash(connection, call)).await,
            Unary::HashKv => framed(maintenance.hash_kv(decode(message)?, connection, call)).await,
            Unary::Downgrade => framed(maintenance.downgrade(decode(message)?, call)).await,
            Unary::Load => Ok(kept(&maintenance.heaviest_load())),
            Unary::ChooseState => framed(maintenance.choose_state(decode(message)?, call)).await,
            Unary::Standby => framed(maintenance.standby(store, decode(message)?, call)).await,
            Unary::Lock => framed(self.locks(token).lock(decode(message)?, call)).await,
            Unary::Unlock => framed(self.locks(token).unlock(decode(message)?, call)).await,
            Unary::Campaign => framed(self.locks(token).campaign(decode(message)?, call)).await,
            Unary::Proclaim => framed(self.locks(token).proclaim(decode(message)?, call)).await,
            Unary::Leader => {
                let (locks, request) = (self.locks(token), decode::<pb::LeaderRequest>(message)?);
                self.repeatable_reply(call, |call| encoded(locks.leader(request.clone(), call)))
                    .await
            }
            Unary::Resign => framed(self.locks(token).resign(decode(message)?, call)).await,
            Unary::UserGet | Unary::UserList | Unary::RoleGet | Unary::RoleList => {
                let read =
                    |call| auth.answer_auth(store, method, message.clone(), connection, call);
                self.repeatable_reply(call, read).await
            }
            Unary::AuthEnable
            | Unary::AuthDisable
            | Unary::AuthStatus
            | Unary::Authenticate
            | Unary::UserAdd
            | Unary::UserDelete
            | Unary::UserChangePassword
            | Unary::UserGrantRole
            | Unary::UserRevokeRole
            | Unary::RoleAdd
            | Unary::RoleDelete
            | Unary::RoleGrantPermission
            | Unary::RoleRevokePermission => {
                let answer = Box::pin(auth.answer_auth(store, method, message, connection, call));
                answer.await.map(Reply::Kept)
            }
            Unary::HealthCheck => Ok(kept(&health.health_check(&decode(message)?)?)),
        }
    }

    /// Runs the handler of a call that changes nothing, and may have a large response. The member may drop that
    /// response to free memory, and then runs the handler again.
    fn repeatable_reply<'a, F: Future<Output = Result<Bytes, Status>> + Send>(
        &'a self,
        call: Call,
        handler: impl Fn(Call) -> F + Send + Sync + 'a,
    ) -> Boxed<'a, Reply> {
        Box::pin(async move {
            let again = || handler(call.renewed(self.limits().request_timeout));
            Reply::of_read(self.holder(), handler(call).await?, call, again).await
        })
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
        let (member, token) = (self.member(), token.as_ref());
        // New streams of watches and renewals do not wait for a leader, like those that are already open.
        if requirement != Requirement::KeysOfMessages {
            member.wait_for_leader(call).await?;
        }
        member.wait_until_ready(method, call).await?;
        self.check_kind(method, &Bytes::new())?;
        let store = self.auth().authorize(requirement, self.credentials(token), call).await?;
        tokio::select! {
            biased;
            status = member.found_corrupt(), if method != Method::HealthWatch => Err(status),
            ended = self.answer_stream(&store, method, requests, responses, call, token) => ended,
        }
    }

    /// Handles a streaming call that the client may make.
    async fn answer_stream(
        &self,
        store: &Reader,
        method: Method,
        requests: impl Requests,
        responses: Responses,
        call: Call,
        token: Option<&AuthToken>,
    ) -> Result<(), Status> {
        let MemberServices { kv, watches, leases, maintenance, health, .. } = self.shared();
        let credentials = self.credentials(token);
        match Streaming::of(method).ok_or_else(|| unimplemented(method))? {
            Streaming::Watch => {
                watches.watch(requests, self.recipient(responses), call, credentials).await
            }
            Streaming::RangeStream => {
                let recipient = self.recipient(responses);
                kv.range_stream(store, requests, recipient, self.connection_id(), call).await
            }
            Streaming::Snapshot => {
                Box::pin(maintenance.snapshot(store, requests, responses, self.budget(), call))
                    .await
            }
            Streaming::LeaseKeepAlive => {
                leases.lease_keep_alive(requests, responses, call, credentials).await
            }
            Streaming::HealthWatch => health.health_watch(requests, responses).await,
            Streaming::Observe => {
                Box::pin(self.locks(token).observe(requests, responses, call)).await
            }
        }
    }

    /// The service for locks and elections, which makes calls with the credentials of this one.
    fn locks(&self, token: Option<&AuthToken>) -> Locks {
        Locks {
            calls: Arc::new(ClientCalls {
                services: self.for_inner_calls(),
                token: token.cloned(),
            }),
            request_timeout: self.limits().request_timeout,
            stopping: self.member().stopping(),
        }
    }

    /// Refuses calls that this kind of member does not support.
    fn check_kind(&self, method: Method, message: &Bytes) -> Result<(), Status> {
        if self.member().is_witness() && !serves_as_witness(method) {
            return Err(Status::WITNESS);
        }
        if self.member().is_learner() && !serves_as_learner(method, message) {
            return Err(Status::LEARNER);
        }
        Ok(())
    }
}

/// Boxes the future of a handler whose response is small, and encodes that.
fn framed<'a, M: prost::Message>(
    handler: impl Future<Output = Result<M, Status>> + Send + 'a,
) -> Boxed<'a, Reply> {
    Box::pin(async move { Ok(kept(&handler.await?)) })
}

async fn encoded<M: prost::Message>(
    handler: impl Future<Output = Result<M, Status>>,
) -> Result<Bytes, Status> {
    Ok(encode(&handler.await?))
}

fn kept(response: &impl prost::Message) -> Reply {
    Reply::Kept(encode(response))
}

/// Calls on behalf of a client. They pass the same checks as its own.
struct ClientCalls<B> {
    services: Services<B>,
    token: Option<AuthToken>,
}

impl<B: Backend> InnerCalls for ClientCalls<B> {
    fn unary(&self, method: Method, message: Bytes, call: Call) -> Boxed<'_, Bytes> {
        Box::pin(self.services.unary(method, message, call, self.token.clone()))
    }

    fn watch(&self, requests: WatchRequests, responses: Responses, call: Call) -> Boxed<'_, ()> {
        Box::pin(self.services.stream(Method::Watch, requests, responses, call, self.token.clone()))
    }
}

/// The calls that a learner supports in etcd, our own `Load` and `ChooseState`, and health checks.
fn serves_as_learner(method: Method, message: &Bytes) -> bool {
    match method {
        Method::Status
        | Method::Load
        | Method::ChooseState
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
