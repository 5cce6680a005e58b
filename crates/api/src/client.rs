//! Clients of the services, for the command line and for tests.
//!
//! Each RPC is a method over a [`tonic::transport::Channel`]. Clones share the connection.

use super::{
    AlarmRequest, AlarmResponse, AuthChangeResponse, AuthDisableRequest, AuthEnableRequest,
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
    AuthRolesResponse, AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserListResponse, AuthUserRevokeRoleRequest,
    AuthenticateRequest, AuthenticateResponse, CampaignRequest, CampaignResponse,
    CompactionRequest, CompactionResponse, DefragmentRequest, DefragmentResponse,
    DeleteRangeRequest, DeleteRangeResponse, DowngradeRequest, DowngradeResponse, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, HealthCheckRequest, HealthCheckResponse,
    LeaderRequest, LeaderResponse, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, LoadRequest,
    LoadResponse, LockRequest, LockResponse, MemberAddRequest, MemberAddResponse,
    MemberListRequest, MemberListResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
    MoveLeaderRequest, MoveLeaderResponse, ProclaimRequest, ProclaimResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RangeStreamResponse, ResignRequest, ResignResponse,
    SnapshotRequest, SnapshotResponse, StandbyRequest, StandbyResponse, StatusRequest,
    StatusResponse, TxnRequest, TxnResponse, UnlockRequest, UnlockResponse, WatchRequest,
    WatchResponse,
};
use http::uri::PathAndQuery;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// A connection for clients, whose calls can have a token.
#[derive(Clone, Debug)]
pub struct ClientChannel(InterceptedService<Channel, Login>);

/// The user of the calls of a connection.
#[derive(Clone, Debug, Default)]
pub enum Login {
    /// None.
    #[default]
    Anonymous,
    /// The user of this token.
    Token(MetadataValue<Ascii>),
    /// The user could not be authenticated, so all calls fail with this error.
    Refused(Status),
}

impl ClientChannel {
    /// A connection with a user.
    pub fn new(channel: Channel, login: Login) -> Self {
        Self(InterceptedService::new(channel, login))
    }
}

impl From<Channel> for ClientChannel {
    fn from(channel: Channel) -> Self {
        Self::new(channel, Login::Anonymous)
    }
}

impl Interceptor for Login {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        match self {
            Self::Anonymous => {}
            Self::Token(token) => drop(request.metadata_mut().insert("token", token.clone())),
            Self::Refused(status) => return Err(status.clone()),
        }
        Ok(request)
    }
}

macro_rules! client {
    (
        $(#[$doc:meta])* $name:ident, $service:literal:
        $( $(#[$method_doc:meta])* $method:ident = $rpc:literal ($request:ty) -> $response:ty; )*
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $name {
            grpc: Grpc<InterceptedService<Channel, Login>>,
        }

        impl $name {
            /// A client over this connection.
            pub fn new(connection: impl Into<ClientChannel>) -> Self {
                Self { grpc: Grpc::new(connection.into().0) }
            }

            /// Sets the maximum size of responses, which is 4 MiB by default.
            #[must_use]
            pub fn max_decoding_message_size(mut self, limit: usize) -> Self {
                self.grpc = self.grpc.max_decoding_message_size(limit);
                self
            }

            async fn ready(&mut self) -> Result<(), Status> {
                self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))
            }

            $(
                $(#[$method_doc])*
                pub async fn $method(
                    &mut self,
                    request: impl IntoRequest<$request>,
                ) -> Result<Response<$response>, Status> {
                    self.ready().await?;
                    let path = PathAndQuery::from_static(concat!("/", $service, "/", $rpc));
                    self.grpc.unary(request.into_request(), path, ProstCodec::default()).await
                }
            )*
        }
    };
}

client! {
    /// `etcdserverpb.KV`.
    KvClient, "etcdserverpb.KV":
    /// Reads a key or a range of keys.
    range = "Range" (RangeRequest) -> RangeResponse;
    /// Stores a value.
    put = "Put" (PutRequest) -> PutResponse;
    /// Deletes a key or a range of keys.
    delete_range = "DeleteRange" (DeleteRangeRequest) -> DeleteRangeResponse;
    /// Executes several operations at one revision, depending on conditions.
    txn = "Txn" (TxnRequest) -> TxnResponse;
    /// Compacts the revisions before the given one.
    compact = "Compact" (CompactionRequest) -> CompactionResponse;
}

impl KvClient {
    /// Reads a range of keys in several responses.
    pub async fn range_stream(
        &mut self,
        request: impl IntoRequest<RangeRequest>,
    ) -> Result<Response<Streaming<RangeStreamResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.KV/RangeStream");
        self.grpc.server_streaming(request.into_request(), path, ProstCodec::default()).await
    }
}

client! {
    /// `etcdserverpb.Watch`.
    WatchClient, "etcdserverpb.Watch":
}

impl WatchClient {
    /// Opens a stream of watchers.
    pub async fn watch(
        &mut self,
        requests: impl IntoStreamingRequest<Message = WatchRequest>,
    ) -> Result<Response<Streaming<WatchResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        self.grpc.streaming(requests.into_streaming_request(), path, ProstCodec::default()).await
    }
}

client! {
    /// `etcdserverpb.Lease`.
    LeaseClient, "etcdserverpb.Lease":
    /// Grants a lease.
    lease_grant = "LeaseGrant" (LeaseGrantRequest) -> LeaseGrantResponse;
    /// Ends a lease and deletes its keys.
    lease_revoke = "LeaseRevoke" (LeaseRevokeRequest) -> LeaseRevokeResponse;
    /// Returns the remaining time of a lease.
    lease_time_to_live = "LeaseTimeToLive" (LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse;
    /// Lists all leases.
    lease_leases = "LeaseLeases" (LeaseLeasesRequest) -> LeaseLeasesResponse;
}

impl LeaseClient {
    /// Renews leases: one response for each request.
    pub async fn lease_keep_alive(
        &mut self,
        requests: impl IntoStreamingRequest<Message = LeaseKeepAliveRequest>,
    ) -> Result<Response<Streaming<LeaseKeepAliveResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
        self.grpc.streaming(requests.into_streaming_request(), path, ProstCodec::default()).await
    }
}

client! {
    /// `etcdserverpb.Cluster`.
    ClusterClient, "etcdserverpb.Cluster":
    /// Lists the members.
    member_list = "MemberList" (MemberListRequest) -> MemberListResponse;
    /// Adds a member.
    member_add = "MemberAdd" (MemberAddRequest) -> MemberAddResponse;
    /// Removes a member.
    member_remove = "MemberRemove" (MemberRemoveRequest) -> MemberRemoveResponse;
    /// Changes the peer URLs of a member.
    member_update = "MemberUpdate" (MemberUpdateRequest) -> MemberUpdateResponse;
    /// Makes a learner a voter.
    member_promote = "MemberPromote" (MemberPromoteRequest) -> MemberPromoteResponse;
}

client! {
    /// `etcdserverpb.Maintenance`.
    MaintenanceClient, "etcdserverpb.Maintenance":
    /// Returns the state of the member.
    status = "Status" (StatusRequest) -> StatusResponse;
    /// Releases the space of compacted revisions.
    defragment = "Defragment" (DefragmentRequest) -> DefragmentResponse;
    /// Hashes the whole store.
    hash = "Hash" (HashRequest) -> HashResponse;
    /// Hashes the history of the keys.
    hash_kv = "HashKV" (HashKvRequest) -> HashKvResponse;
    /// Lists, raises or disarms alarms.
    alarm = "Alarm" (AlarmRequest) -> AlarmResponse;
    /// Transfers leadership. Must be sent to the leader.
    move_leader = "MoveLeader" (MoveLeaderRequest) -> MoveLeaderResponse;
    /// Returns whether members can return to an earlier version.
    downgrade = "Downgrade" (DowngradeRequest) -> DowngradeResponse;
}

client! {
    /// `v3lockpb.Lock`.
    LockClient, "v3lockpb.Lock":
    /// Waits until the client holds the lock.
    lock = "Lock" (LockRequest) -> LockResponse;
    /// Releases a lock.
    unlock = "Unlock" (UnlockRequest) -> UnlockResponse;
}

client! {
    /// `v3electionpb.Election`.
    ElectionClient, "v3electionpb.Election":
    /// Waits until the client is the leader.
    campaign = "Campaign" (CampaignRequest) -> CampaignResponse;
    /// Changes the leader's value.
    proclaim = "Proclaim" (ProclaimRequest) -> ProclaimResponse;
    /// Returns the leader.
    leader = "Leader" (LeaderRequest) -> LeaderResponse;
    /// Ends a leadership.
    resign = "Resign" (ResignRequest) -> ResignResponse;
}

impl ElectionClient {
    /// Returns the leader, and then each new leader and each new value.
    pub async fn observe(
        &mut self,
        request: impl IntoRequest<LeaderRequest>,
    ) -> Result<Response<Streaming<LeaderResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/v3electionpb.Election/Observe");
        self.grpc.server_streaming(request.into_request(), path, ProstCodec::default()).await
    }
}

client! {
    /// `driftless.Maintenance`, which etcd does not have.
    LoadClient, "driftless.Maintenance":
    /// Returns the heaviest clients and key prefixes of the last minute.
    load = "Load" (LoadRequest) -> LoadResponse;
}

client! {
    /// The calls of `driftless.Maintenance` for standby clusters.
    StandbyClient, "driftless.Maintenance":
    /// Changes a standby cluster, or returns its state.
    standby = "Standby" (StandbyRequest) -> StandbyResponse;
}

impl MaintenanceClient {
    /// Returns a snapshot file in several responses.
    pub async fn snapshot(
        &mut self,
        request: impl IntoRequest<SnapshotRequest>,
    ) -> Result<Response<Streaming<SnapshotResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Snapshot");
        self.grpc.server_streaming(request.into_request(), path, ProstCodec::default()).await
    }
}

client! {
    /// `etcdserverpb.Auth`.
    AuthClient, "etcdserverpb.Auth":
    /// Enables authentication.
    auth_enable = "AuthEnable" (AuthEnableRequest) -> AuthChangeResponse;
    /// Disables authentication.
    auth_disable = "AuthDisable" (AuthDisableRequest) -> AuthChangeResponse;
    /// Returns whether authentication is enabled.
    auth_status = "AuthStatus" (AuthStatusRequest) -> AuthStatusResponse;
    /// Returns a token for a password.
    authenticate = "Authenticate" (AuthenticateRequest) -> AuthenticateResponse;
    /// Adds a user.
    user_add = "UserAdd" (AuthUserAddRequest) -> AuthChangeResponse;
    /// Returns the roles of a user.
    user_get = "UserGet" (AuthUserGetRequest) -> AuthRolesResponse;
    /// Lists all users.
    user_list = "UserList" (AuthUserListRequest) -> AuthUserListResponse;
    /// Deletes a user.
    user_delete = "UserDelete" (AuthUserDeleteRequest) -> AuthChangeResponse;
    /// Changes a password.
    user_change_password = "UserChangePassword" (AuthUserChangePasswordRequest) -> AuthChangeResponse;
    /// Gives a role to a user.
    user_grant_role = "UserGrantRole" (AuthUserGrantRoleRequest) -> AuthChangeResponse;
    /// Removes a role from a user.
    user_revoke_role = "UserRevokeRole" (AuthUserRevokeRoleRequest) -> AuthChangeResponse;
    /// Adds a role.
    role_add = "RoleAdd" (AuthRoleAddRequest) -> AuthChangeResponse;
    /// Returns the permissions of a role.
    role_get = "RoleGet" (AuthRoleGetRequest) -> AuthRoleGetResponse;
    /// Lists all roles.
    role_list = "RoleList" (AuthRoleListRequest) -> AuthRolesResponse;
    /// Deletes a role.
    role_delete = "RoleDelete" (AuthRoleDeleteRequest) -> AuthChangeResponse;
    /// Adds a permission to a role.
    role_grant_permission = "RoleGrantPermission"
        (AuthRoleGrantPermissionRequest) -> AuthChangeResponse;
    /// Removes a permission from a role.
    role_revoke_permission = "RoleRevokePermission"
        (AuthRoleRevokePermissionRequest) -> AuthChangeResponse;
}

client! {
    /// `grpc.health.v1.Health`.
    HealthClient, "grpc.health.v1.Health":
    /// Returns whether a service is serving.
    check = "Check" (HealthCheckRequest) -> HealthCheckResponse;
}

impl HealthClient {
    /// Returns whether a service is serving, now and after each change.
    pub async fn watch(
        &mut self,
        request: impl IntoRequest<HealthCheckRequest>,
    ) -> Result<Response<Streaming<HealthCheckResponse>>, Status> {
        self.ready().await?;
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Watch");
        self.grpc.server_streaming(request.into_request(), path, ProstCodec::default()).await
    }
}
