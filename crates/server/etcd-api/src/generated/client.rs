//! Client stubs. Clones share their connection.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

use super::messages as pb;
use crate::channel::Stub;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status, Streaming};

pub use crate::channel::{ClientChannel, Login};

/// A client of `etcdserverpb.KV`. Keys, values and transactions.
#[derive(Clone, Debug)]
pub struct KvClient(Stub);

impl KvClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Reads a key or a range of keys.
    pub async fn range(
        &mut self,
        request: impl IntoRequest<pb::RangeRequest>,
    ) -> Result<Response<pb::RangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.KV/Range").await
    }

    /// Stores a value.
    pub async fn put(
        &mut self,
        request: impl IntoRequest<pb::PutRequest>,
    ) -> Result<Response<pb::PutResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.KV/Put").await
    }

    /// Deletes a key or a range of keys.
    pub async fn delete_range(
        &mut self,
        request: impl IntoRequest<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.KV/DeleteRange").await
    }

    /// Executes several operations at one revision, depending on conditions.
    pub async fn txn(
        &mut self,
        request: impl IntoRequest<pb::TxnRequest>,
    ) -> Result<Response<pb::TxnResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.KV/Txn").await
    }

    /// Compacts the revisions before the given one.
    pub async fn compact(
        &mut self,
        request: impl IntoRequest<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.KV/Compact").await
    }

    /// Reads a range of keys in several responses.
    pub async fn range_stream(
        &mut self,
        request: impl IntoRequest<pb::RangeRequest>,
    ) -> Result<Response<Streaming<pb::RangeStreamResponse>>, Status> {
        self.0.server_stream(request.into_request(), "/etcdserverpb.KV/RangeStream").await
    }
}

/// A client of `etcdserverpb.Watch`. Changes of keys.
#[derive(Clone, Debug)]
pub struct WatchClient(Stub);

impl WatchClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Opens a stream of watchers.
    pub async fn watch(
        &mut self,
        requests: impl IntoStreamingRequest<Message = pb::WatchRequest>,
    ) -> Result<Response<Streaming<pb::WatchResponse>>, Status> {
        self.0.bidirectional(requests, "/etcdserverpb.Watch/Watch").await
    }
}

/// A client of `etcdserverpb.Lease`. Keys that expire.
#[derive(Clone, Debug)]
pub struct LeaseClient(Stub);

impl LeaseClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Grants a lease.
    pub async fn lease_grant(
        &mut self,
        request: impl IntoRequest<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Lease/LeaseGrant").await
    }

    /// Ends a lease and deletes its keys.
    pub async fn lease_revoke(
        &mut self,
        request: impl IntoRequest<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Lease/LeaseRevoke").await
    }

    /// Renews leases: one response for each request.
    pub async fn lease_keep_alive(
        &mut self,
        requests: impl IntoStreamingRequest<Message = pb::LeaseKeepAliveRequest>,
    ) -> Result<Response<Streaming<pb::LeaseKeepAliveResponse>>, Status> {
        self.0.bidirectional(requests, "/etcdserverpb.Lease/LeaseKeepAlive").await
    }

    /// Returns the remaining time of a lease.
    pub async fn lease_time_to_live(
        &mut self,
        request: impl IntoRequest<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Lease/LeaseTimeToLive").await
    }

    /// Lists all leases.
    pub async fn lease_leases(
        &mut self,
        request: impl IntoRequest<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Lease/LeaseLeases").await
    }
}

/// A client of `etcdserverpb.Cluster`. The members of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterClient(Stub);

impl ClusterClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Adds a member.
    pub async fn member_add(
        &mut self,
        request: impl IntoRequest<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Cluster/MemberAdd").await
    }

    /// Removes a member.
    pub async fn member_remove(
        &mut self,
        request: impl IntoRequest<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Cluster/MemberRemove").await
    }

    /// Changes the peer URLs of a member.
    pub async fn member_update(
        &mut self,
        request: impl IntoRequest<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Cluster/MemberUpdate").await
    }

    /// Lists the members.
    pub async fn member_list(
        &mut self,
        request: impl IntoRequest<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Cluster/MemberList").await
    }

    /// Makes a learner a voter.
    pub async fn member_promote(
        &mut self,
        request: impl IntoRequest<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Cluster/MemberPromote").await
    }
}

/// A client of `etcdserverpb.Maintenance`. The state and the upkeep of a member.
#[derive(Clone, Debug)]
pub struct MaintenanceClient(Stub);

impl MaintenanceClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Lists, raises or disarms alarms.
    pub async fn alarm(
        &mut self,
        request: impl IntoRequest<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/Alarm").await
    }

    /// Returns the state of the member.
    pub async fn status(
        &mut self,
        request: impl IntoRequest<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/Status").await
    }

    /// Releases the space of compacted revisions.
    pub async fn defragment(
        &mut self,
        request: impl IntoRequest<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/Defragment").await
    }

    /// Hashes the whole store.
    pub async fn hash(
        &mut self,
        request: impl IntoRequest<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/Hash").await
    }

    /// Hashes the history of the keys.
    pub async fn hash_kv(
        &mut self,
        request: impl IntoRequest<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/HashKV").await
    }

    /// Returns a snapshot file in several responses.
    pub async fn snapshot(
        &mut self,
        request: impl IntoRequest<pb::SnapshotRequest>,
    ) -> Result<Response<Streaming<pb::SnapshotResponse>>, Status> {
        self.0.server_stream(request.into_request(), "/etcdserverpb.Maintenance/Snapshot").await
    }

    /// Transfers leadership. Must be sent to the leader.
    pub async fn move_leader(
        &mut self,
        request: impl IntoRequest<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/MoveLeader").await
    }

    /// Returns whether members can return to an earlier version.
    pub async fn downgrade(
        &mut self,
        request: impl IntoRequest<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Maintenance/Downgrade").await
    }
}

/// A client of `etcdserverpb.Auth`. Users, roles and permissions.
#[derive(Clone, Debug)]
pub struct AuthClient(Stub);

impl AuthClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Enables authentication.
    pub async fn auth_enable(
        &mut self,
        request: impl IntoRequest<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/AuthEnable").await
    }

    /// Disables authentication.
    pub async fn auth_disable(
        &mut self,
        request: impl IntoRequest<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/AuthDisable").await
    }

    /// Returns whether authentication is enabled.
    pub async fn auth_status(
        &mut self,
        request: impl IntoRequest<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/AuthStatus").await
    }

    /// Returns a token for a password.
    pub async fn authenticate(
        &mut self,
        request: impl IntoRequest<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/Authenticate").await
    }

    /// Adds a user.
    pub async fn user_add(
        &mut self,
        request: impl IntoRequest<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserAdd").await
    }

    /// Returns the roles of a user.
    pub async fn user_get(
        &mut self,
        request: impl IntoRequest<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthRolesResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserGet").await
    }

    /// Lists all users.
    pub async fn user_list(
        &mut self,
        request: impl IntoRequest<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserList").await
    }

    /// Deletes a user.
    pub async fn user_delete(
        &mut self,
        request: impl IntoRequest<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserDelete").await
    }

    /// Changes a password.
    pub async fn user_change_password(
        &mut self,
        request: impl IntoRequest<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserChangePassword").await
    }

    /// Gives a role to a user.
    pub async fn user_grant_role(
        &mut self,
        request: impl IntoRequest<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserGrantRole").await
    }

    /// Removes a role from a user.
    pub async fn user_revoke_role(
        &mut self,
        request: impl IntoRequest<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/UserRevokeRole").await
    }

    /// Adds a role.
    pub async fn role_add(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleAdd").await
    }

    /// Returns the permissions of a role.
    pub async fn role_get(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleGet").await
    }

    /// Lists all roles.
    pub async fn role_list(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRolesResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleList").await
    }

    /// Deletes a role.
    pub async fn role_delete(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleDelete").await
    }

    /// Adds a permission to a role.
    pub async fn role_grant_permission(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleGrantPermission").await
    }

    /// Removes a permission from a role.
    pub async fn role_revoke_permission(
        &mut self,
        request: impl IntoRequest<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthChangeResponse>, Status> {
        self.0.unary(request.into_request(), "/etcdserverpb.Auth/RoleRevokePermission").await
    }
}

/// A client of `v3electionpb.Election`. Leader elections among clients.
#[derive(Clone, Debug)]
pub struct ElectionClient(Stub);

impl ElectionClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Waits until the client is the leader.
    pub async fn campaign(
        &mut self,
        request: impl IntoRequest<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        self.0.unary(request.into_request(), "/v3electionpb.Election/Campaign").await
    }

    /// Changes the leader's value.
    pub async fn proclaim(
        &mut self,
        request: impl IntoRequest<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        self.0.unary(request.into_request(), "/v3electionpb.Election/Proclaim").await
    }

    /// Returns the leader.
    pub async fn leader(
        &mut self,
        request: impl IntoRequest<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        self.0.unary(request.into_request(), "/v3electionpb.Election/Leader").await
    }

    /// Returns the leader, and then each new leader and each new value.
    pub async fn observe(
        &mut self,
        request: impl IntoRequest<pb::LeaderRequest>,
    ) -> Result<Response<Streaming<pb::LeaderResponse>>, Status> {
        self.0.server_stream(request.into_request(), "/v3electionpb.Election/Observe").await
    }

    /// Ends a leadership.
    pub async fn resign(
        &mut self,
        request: impl IntoRequest<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        self.0.unary(request.into_request(), "/v3electionpb.Election/Resign").await
    }
}

/// A client of `v3lockpb.Lock`. Distributed locks.
#[derive(Clone, Debug)]
pub struct LockClient(Stub);

impl LockClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Waits until the client holds the lock.
    pub async fn lock(
        &mut self,
        request: impl IntoRequest<pb::LockRequest>,
    ) -> Result<Response<pb::LockResponse>, Status> {
        self.0.unary(request.into_request(), "/v3lockpb.Lock/Lock").await
    }

    /// Releases a lock.
    pub async fn unlock(
        &mut self,
        request: impl IntoRequest<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        self.0.unary(request.into_request(), "/v3lockpb.Lock/Unlock").await
    }
}

/// A client of `driftless.Maintenance`. The load of a member. etcd has no such service.
#[derive(Clone, Debug)]
pub struct LoadClient(Stub);

impl LoadClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Returns the heaviest clients and key prefixes of the last minute.
    pub async fn load(
        &mut self,
        request: impl IntoRequest<pb::LoadRequest>,
    ) -> Result<Response<pb::LoadResponse>, Status> {
        self.0.unary(request.into_request(), "/driftless.Maintenance/Load").await
    }
}

/// A client of `driftless.Maintenance`. The data of diverged members. etcd has no such service.
#[derive(Clone, Debug)]
pub struct StateClient(Stub);

impl StateClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Makes the data of this member that of the cluster, if no majority agrees.
    pub async fn choose_state(
        &mut self,
        request: impl IntoRequest<pb::ChooseStateRequest>,
    ) -> Result<Response<pb::ChooseStateResponse>, Status> {
        self.0.unary(request.into_request(), "/driftless.Maintenance/ChooseState").await
    }
}

/// A client of `driftless.Maintenance`. Standby clusters. etcd has no such service.
#[derive(Clone, Debug)]
pub struct StandbyClient(Stub);

impl StandbyClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Changes a standby cluster, or returns its state.
    pub async fn standby(
        &mut self,
        request: impl IntoRequest<pb::StandbyRequest>,
    ) -> Result<Response<pb::StandbyResponse>, Status> {
        self.0.unary(request.into_request(), "/driftless.Maintenance/Standby").await
    }
}

/// A client of `grpc.health.v1.Health`. gRPC's health checks.
#[derive(Clone, Debug)]
pub struct HealthClient(Stub);

impl HealthClient {
    /// A client over this connection.
    pub fn new(connection: impl Into<ClientChannel>) -> Self {
        Self(Stub::new(connection.into()))
    }

    /// Sets the maximum size of responses, which is 4 MiB by default.
    #[must_use]
    pub fn max_decoding_message_size(self, limit: usize) -> Self {
        Self(self.0.max_decoding_message_size(limit))
    }

    /// Returns whether a service is serving.
    pub async fn check(
        &mut self,
        request: impl IntoRequest<pb::HealthCheckRequest>,
    ) -> Result<Response<pb::HealthCheckResponse>, Status> {
        self.0.unary(request.into_request(), "/grpc.health.v1.Health/Check").await
    }

    /// Returns whether a service is serving, now and after each change.
    pub async fn watch(
        &mut self,
        request: impl IntoRequest<pb::HealthCheckRequest>,
    ) -> Result<Response<Streaming<pb::HealthCheckResponse>>, Status> {
        self.0.server_stream(request.into_request(), "/grpc.health.v1.Health/Watch").await
    }
}
