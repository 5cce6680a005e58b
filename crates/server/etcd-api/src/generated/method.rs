//! The table of calls.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

use crate::call::{CallSpec, Kind};

/// A method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum Method {
    /// Reads a key or a range of keys.
    Range,
    /// Stores a value.
    Put,
    /// Deletes a key or a range of keys.
    DeleteRange,
    /// Executes several operations at one revision, depending on conditions.
    Txn,
    /// Compacts the revisions before the given one.
    Compact,
    /// Reads a range of keys in several responses.
    RangeStream,
    /// Opens a stream of watchers.
    Watch,
    /// Grants a lease.
    LeaseGrant,
    /// Ends a lease and deletes its keys.
    LeaseRevoke,
    /// Renews leases: one response for each request.
    LeaseKeepAlive,
    /// Returns the remaining time of a lease.
    LeaseTimeToLive,
    /// Lists all leases.
    LeaseLeases,
    /// Adds a member.
    MemberAdd,
    /// Removes a member.
    MemberRemove,
    /// Changes the peer URLs of a member.
    MemberUpdate,
    /// Lists the members.
    MemberList,
    /// Makes a learner a voter.
    MemberPromote,
    /// Lists, raises or disarms alarms.
    Alarm,
    /// Returns the state of the member.
    Status,
    /// Releases the space of compacted revisions.
    Defragment,
    /// Hashes the whole store.
    Hash,
    /// Hashes the history of the keys.
    HashKv,
    /// Returns a snapshot file in several responses.
    Snapshot,
    /// Transfers leadership. Must be sent to the leader.
    MoveLeader,
    /// Returns whether members can return to an earlier version.
    Downgrade,
    /// Enables authentication.
    AuthEnable,
    /// Disables authentication.
    AuthDisable,
    /// Returns whether authentication is enabled.
    AuthStatus,
    /// Returns a token for a password.
    Authenticate,
    /// Adds a user.
    UserAdd,
    /// Returns the roles of a user.
    UserGet,
    /// Lists all users.
    UserList,
    /// Deletes a user.
    UserDelete,
    /// Changes a password.
    UserChangePassword,
    /// Gives a role to a user.
    UserGrantRole,
    /// Removes a role from a user.
    UserRevokeRole,
    /// Adds a role.
    RoleAdd,
    /// Returns the permissions of a role.
    RoleGet,
    /// Lists all roles.
    RoleList,
    /// Deletes a role.
    RoleDelete,
    /// Adds a permission to a role.
    RoleGrantPermission,
    /// Removes a permission from a role.
    RoleRevokePermission,
    /// Waits until the client is the leader.
    Campaign,
    /// Changes the leader's value.
    Proclaim,
    /// Returns the leader.
    Leader,
    /// Returns the leader, and then each new leader and each new value.
    Observe,
    /// Ends a leadership.
    Resign,
    /// Waits until the client holds the lock.
    Lock,
    /// Releases a lock.
    Unlock,
    /// Returns the heaviest clients and key prefixes of the last minute.
    Load,
    /// Makes the data of this member that of the cluster, if no majority agrees.
    ChooseState,
    /// Changes a standby cluster, or returns its state.
    Standby,
    /// Returns whether a service is serving.
    HealthCheck,
    /// Returns whether a service is serving, now and after each change.
    HealthWatch,
}

/// All methods, in the order of their numbers.
pub const METHODS: &[Method] = &[
    Method::Range,
    Method::Put,
    Method::DeleteRange,
    Method::Txn,
    Method::Compact,
    Method::RangeStream,
    Method::Watch,
    Method::LeaseGrant,
    Method::LeaseRevoke,
    Method::LeaseKeepAlive,
    Method::LeaseTimeToLive,
    Method::LeaseLeases,
    Method::MemberAdd,
    Method::MemberRemove,
    Method::MemberUpdate,
    Method::MemberList,
    Method::MemberPromote,
    Method::Alarm,
    Method::Status,
    Method::Defragment,
    Method::Hash,
    Method::HashKv,
    Method::Snapshot,
    Method::MoveLeader,
    Method::Downgrade,
    Method::AuthEnable,
    Method::AuthDisable,
    Method::AuthStatus,
    Method::Authenticate,
    Method::UserAdd,
    Method::UserGet,
    Method::UserList,
    Method::UserDelete,
    Method::UserChangePassword,
    Method::UserGrantRole,
    Method::UserRevokeRole,
    Method::RoleAdd,
    Method::RoleGet,
    Method::RoleList,
    Method::RoleDelete,
    Method::RoleGrantPermission,
    Method::RoleRevokePermission,
    Method::Campaign,
    Method::Proclaim,
    Method::Leader,
    Method::Observe,
    Method::Resign,
    Method::Lock,
    Method::Unlock,
    Method::Load,
    Method::ChooseState,
    Method::Standby,
    Method::HealthCheck,
    Method::HealthWatch,
];

pub(crate) static CALLS: [CallSpec; METHODS.len()] = [
    CallSpec {
        path: "/etcdserverpb.KV/Range",
        service: "etcdserverpb.KV",
        name: "Range",
        kind: Kind::Unary,
        routes: &["kv/range"],
    },
    CallSpec {
        path: "/etcdserverpb.KV/Put",
        service: "etcdserverpb.KV",
        name: "Put",
        kind: Kind::Unary,
        routes: &["kv/put"],
    },
    CallSpec {
        path: "/etcdserverpb.KV/DeleteRange",
        service: "etcdserverpb.KV",
        name: "DeleteRange",
        kind: Kind::Unary,
        routes: &["kv/deleterange"],
    },
    CallSpec {
        path: "/etcdserverpb.KV/Txn",
        service: "etcdserverpb.KV",
        name: "Txn",
        kind: Kind::Unary,
        routes: &["kv/txn"],
    },
    CallSpec {
        path: "/etcdserverpb.KV/Compact",
        service: "etcdserverpb.KV",
        name: "Compact",
        kind: Kind::Unary,
        routes: &["kv/compaction"],
    },
    CallSpec {
        path: "/etcdserverpb.KV/RangeStream",
        service: "etcdserverpb.KV",
        name: "RangeStream",
        kind: Kind::ServerStream,
        routes: &[],
    },
    CallSpec {
        path: "/etcdserverpb.Watch/Watch",
        service: "etcdserverpb.Watch",
        name: "Watch",
        kind: Kind::Bidirectional,
        routes: &["watch"],
    },
    CallSpec {
        path: "/etcdserverpb.Lease/LeaseGrant",
        service: "etcdserverpb.Lease",
        name: "LeaseGrant",
        kind: Kind::Unary,
        routes: &["lease/grant"],
    },
    CallSpec {
        path: "/etcdserverpb.Lease/LeaseRevoke",
        service: "etcdserverpb.Lease",
        name: "LeaseRevoke",
        kind: Kind::Unary,
        routes: &["lease/revoke", "kv/lease/revoke"],
    },
    CallSpec {
        path: "/etcdserverpb.Lease/LeaseKeepAlive",
        service: "etcdserverpb.Lease",
        name: "LeaseKeepAlive",
        kind: Kind::Bidirectional,
        routes: &["lease/keepalive"],
    },
    CallSpec {
        path: "/etcdserverpb.Lease/LeaseTimeToLive",
        service: "etcdserverpb.Lease",
        name: "LeaseTimeToLive",
        kind: Kind::Unary,
        routes: &["lease/timetolive", "kv/lease/timetolive"],
    },
    CallSpec {
        path: "/etcdserverpb.Lease/LeaseLeases",
        service: "etcdserverpb.Lease",
        name: "LeaseLeases",
        kind: Kind::Unary,
        routes: &["lease/leases", "kv/lease/leases"],
    },
    CallSpec {
        path: "/etcdserverpb.Cluster/MemberAdd",
        service: "etcdserverpb.Cluster",
        name: "MemberAdd",
        kind: Kind::Unary,
        routes: &["cluster/member/add"],
    },
    CallSpec {
        path: "/etcdserverpb.Cluster/MemberRemove",
        service: "etcdserverpb.Cluster",
        name: "MemberRemove",
        kind: Kind::Unary,
        routes: &["cluster/member/remove"],
    },
    CallSpec {
        path: "/etcdserverpb.Cluster/MemberUpdate",
        service: "etcdserverpb.Cluster",
        name: "MemberUpdate",
        kind: Kind::Unary,
        routes: &["cluster/member/update"],
    },
    CallSpec {
        path: "/etcdserverpb.Cluster/MemberList",
        service: "etcdserverpb.Cluster",
        name: "MemberList",
        kind: Kind::Unary,
        routes: &["cluster/member/list"],
    },
    CallSpec {
        path: "/etcdserverpb.Cluster/MemberPromote",
        service: "etcdserverpb.Cluster",
        name: "MemberPromote",
        kind: Kind::Unary,
        routes: &["cluster/member/promote"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Alarm",
        service: "etcdserverpb.Maintenance",
        name: "Alarm",
        kind: Kind::Unary,
        routes: &["maintenance/alarm"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Status",
        service: "etcdserverpb.Maintenance",
        name: "Status",
        kind: Kind::Unary,
        routes: &["maintenance/status"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Defragment",
        service: "etcdserverpb.Maintenance",
        name: "Defragment",
        kind: Kind::Unary,
        routes: &["maintenance/defragment"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Hash",
        service: "etcdserverpb.Maintenance",
        name: "Hash",
        kind: Kind::Unary,
        routes: &["maintenance/hash"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/HashKV",
        service: "etcdserverpb.Maintenance",
        name: "HashKV",
        kind: Kind::Unary,
        routes: &["maintenance/hashkv"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Snapshot",
        service: "etcdserverpb.Maintenance",
        name: "Snapshot",
        kind: Kind::ServerStream,
        routes: &["maintenance/snapshot"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/MoveLeader",
        service: "etcdserverpb.Maintenance",
        name: "MoveLeader",
        kind: Kind::Unary,
        routes: &["maintenance/transfer-leadership"],
    },
    CallSpec {
        path: "/etcdserverpb.Maintenance/Downgrade",
        service: "etcdserverpb.Maintenance",
        name: "Downgrade",
        kind: Kind::Unary,
        routes: &["maintenance/downgrade"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/AuthEnable",
        service: "etcdserverpb.Auth",
        name: "AuthEnable",
        kind: Kind::Unary,
        routes: &["auth/enable"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/AuthDisable",
        service: "etcdserverpb.Auth",
        name: "AuthDisable",
        kind: Kind::Unary,
        routes: &["auth/disable"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/AuthStatus",
        service: "etcdserverpb.Auth",
        name: "AuthStatus",
        kind: Kind::Unary,
        routes: &["auth/status"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/Authenticate",
        service: "etcdserverpb.Auth",
        name: "Authenticate",
        kind: Kind::Unary,
        routes: &["auth/authenticate"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserAdd",
        service: "etcdserverpb.Auth",
        name: "UserAdd",
        kind: Kind::Unary,
        routes: &["auth/user/add"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserGet",
        service: "etcdserverpb.Auth",
        name: "UserGet",
        kind: Kind::Unary,
        routes: &["auth/user/get"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserList",
        service: "etcdserverpb.Auth",
        name: "UserList",
        kind: Kind::Unary,
        routes: &["auth/user/list"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserDelete",
        service: "etcdserverpb.Auth",
        name: "UserDelete",
        kind: Kind::Unary,
        routes: &["auth/user/delete"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserChangePassword",
        service: "etcdserverpb.Auth",
        name: "UserChangePassword",
        kind: Kind::Unary,
        routes: &["auth/user/changepw"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserGrantRole",
        service: "etcdserverpb.Auth",
        name: "UserGrantRole",
        kind: Kind::Unary,
        routes: &["auth/user/grant"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/UserRevokeRole",
        service: "etcdserverpb.Auth",
        name: "UserRevokeRole",
        kind: Kind::Unary,
        routes: &["auth/user/revoke"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleAdd",
        service: "etcdserverpb.Auth",
        name: "RoleAdd",
        kind: Kind::Unary,
        routes: &["auth/role/add"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleGet",
        service: "etcdserverpb.Auth",
        name: "RoleGet",
        kind: Kind::Unary,
        routes: &["auth/role/get"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleList",
        service: "etcdserverpb.Auth",
        name: "RoleList",
        kind: Kind::Unary,
        routes: &["auth/role/list"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleDelete",
        service: "etcdserverpb.Auth",
        name: "RoleDelete",
        kind: Kind::Unary,
        routes: &["auth/role/delete"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleGrantPermission",
        service: "etcdserverpb.Auth",
        name: "RoleGrantPermission",
        kind: Kind::Unary,
        routes: &["auth/role/grant"],
    },
    CallSpec {
        path: "/etcdserverpb.Auth/RoleRevokePermission",
        service: "etcdserverpb.Auth",
        name: "RoleRevokePermission",
        kind: Kind::Unary,
        routes: &["auth/role/revoke"],
    },
    CallSpec {
        path: "/v3electionpb.Election/Campaign",
        service: "v3electionpb.Election",
        name: "Campaign",
        kind: Kind::Unary,
        routes: &["election/campaign"],
    },
    CallSpec {
        path: "/v3electionpb.Election/Proclaim",
        service: "v3electionpb.Election",
        name: "Proclaim",
        kind: Kind::Unary,
        routes: &["election/proclaim"],
    },
    CallSpec {
        path: "/v3electionpb.Election/Leader",
        service: "v3electionpb.Election",
        name: "Leader",
        kind: Kind::Unary,
        routes: &["election/leader"],
    },
    CallSpec {
        path: "/v3electionpb.Election/Observe",
        service: "v3electionpb.Election",
        name: "Observe",
        kind: Kind::ServerStream,
        routes: &["election/observe"],
    },
    CallSpec {
        path: "/v3electionpb.Election/Resign",
        service: "v3electionpb.Election",
        name: "Resign",
        kind: Kind::Unary,
        routes: &["election/resign"],
    },
    CallSpec {
        path: "/v3lockpb.Lock/Lock",
        service: "v3lockpb.Lock",
        name: "Lock",
        kind: Kind::Unary,
        routes: &["lock/lock"],
    },
    CallSpec {
        path: "/v3lockpb.Lock/Unlock",
        service: "v3lockpb.Lock",
        name: "Unlock",
        kind: Kind::Unary,
        routes: &["lock/unlock"],
    },
    CallSpec {
        path: "/driftless.Maintenance/Load",
        service: "driftless.Maintenance",
        name: "Load",
        kind: Kind::Unary,
        routes: &[],
    },
    CallSpec {
        path: "/driftless.Maintenance/ChooseState",
        service: "driftless.Maintenance",
        name: "ChooseState",
        kind: Kind::Unary,
        routes: &[],
    },
    CallSpec {
        path: "/driftless.Maintenance/Standby",
        service: "driftless.Maintenance",
        name: "Standby",
        kind: Kind::Unary,
        routes: &[],
    },
    CallSpec {
        path: "/grpc.health.v1.Health/Check",
        service: "grpc.health.v1.Health",
        name: "Check",
        kind: Kind::Unary,
        routes: &[],
    },
    CallSpec {
        path: "/grpc.health.v1.Health/Watch",
        service: "grpc.health.v1.Health",
        name: "Watch",
        kind: Kind::ServerStream,
        routes: &[],
    },
];

/// The method at a path (`/package.Service/Method`).
pub fn find(path: &str) -> Option<Method> {
    match path {
        "/etcdserverpb.KV/Range" => Some(Method::Range),
        "/etcdserverpb.KV/Put" => Some(Method::Put),
        "/etcdserverpb.KV/DeleteRange" => Some(Method::DeleteRange),
        "/etcdserverpb.KV/Txn" => Some(Method::Txn),
        "/etcdserverpb.KV/Compact" => Some(Method::Compact),
        "/etcdserverpb.KV/RangeStream" => Some(Method::RangeStream),
        "/etcdserverpb.Watch/Watch" => Some(Method::Watch),
        "/etcdserverpb.Lease/LeaseGrant" => Some(Method::LeaseGrant),
        "/etcdserverpb.Lease/LeaseRevoke" => Some(Method::LeaseRevoke),
        "/etcdserverpb.Lease/LeaseKeepAlive" => Some(Method::LeaseKeepAlive),
        "/etcdserverpb.Lease/LeaseTimeToLive" => Some(Method::LeaseTimeToLive),
        "/etcdserverpb.Lease/LeaseLeases" => Some(Method::LeaseLeases),
        "/etcdserverpb.Cluster/MemberAdd" => Some(Method::MemberAdd),
        "/etcdserverpb.Cluster/MemberRemove" => Some(Method::MemberRemove),
        "/etcdserverpb.Cluster/MemberUpdate" => Some(Method::MemberUpdate),
        "/etcdserverpb.Cluster/MemberList" => Some(Method::MemberList),
        "/etcdserverpb.Cluster/MemberPromote" => Some(Method::MemberPromote),
        "/etcdserverpb.Maintenance/Alarm" => Some(Method::Alarm),
        "/etcdserverpb.Maintenance/Status" => Some(Method::Status),
        "/etcdserverpb.Maintenance/Defragment" => Some(Method::Defragment),
        "/etcdserverpb.Maintenance/Hash" => Some(Method::Hash),
        "/etcdserverpb.Maintenance/HashKV" => Some(Method::HashKv),
        "/etcdserverpb.Maintenance/Snapshot" => Some(Method::Snapshot),
        "/etcdserverpb.Maintenance/MoveLeader" => Some(Method::MoveLeader),
        "/etcdserverpb.Maintenance/Downgrade" => Some(Method::Downgrade),
        "/etcdserverpb.Auth/AuthEnable" => Some(Method::AuthEnable),
        "/etcdserverpb.Auth/AuthDisable" => Some(Method::AuthDisable),
        "/etcdserverpb.Auth/AuthStatus" => Some(Method::AuthStatus),
        "/etcdserverpb.Auth/Authenticate" => Some(Method::Authenticate),
        "/etcdserverpb.Auth/UserAdd" => Some(Method::UserAdd),
        "/etcdserverpb.Auth/UserGet" => Some(Method::UserGet),
        "/etcdserverpb.Auth/UserList" => Some(Method::UserList),
        "/etcdserverpb.Auth/UserDelete" => Some(Method::UserDelete),
        "/etcdserverpb.Auth/UserChangePassword" => Some(Method::UserChangePassword),
        "/etcdserverpb.Auth/UserGrantRole" => Some(Method::UserGrantRole),
        "/etcdserverpb.Auth/UserRevokeRole" => Some(Method::UserRevokeRole),
        "/etcdserverpb.Auth/RoleAdd" => Some(Method::RoleAdd),
        "/etcdserverpb.Auth/RoleGet" => Some(Method::RoleGet),
        "/etcdserverpb.Auth/RoleList" => Some(Method::RoleList),
        "/etcdserverpb.Auth/RoleDelete" => Some(Method::RoleDelete),
        "/etcdserverpb.Auth/RoleGrantPermission" => Some(Method::RoleGrantPermission),
        "/etcdserverpb.Auth/RoleRevokePermission" => Some(Method::RoleRevokePermission),
        "/v3electionpb.Election/Campaign" => Some(Method::Campaign),
        "/v3electionpb.Election/Proclaim" => Some(Method::Proclaim),
        "/v3electionpb.Election/Leader" => Some(Method::Leader),
        "/v3electionpb.Election/Observe" => Some(Method::Observe),
        "/v3electionpb.Election/Resign" => Some(Method::Resign),
        "/v3lockpb.Lock/Lock" => Some(Method::Lock),
        "/v3lockpb.Lock/Unlock" => Some(Method::Unlock),
        "/driftless.Maintenance/Load" => Some(Method::Load),
        "/driftless.Maintenance/ChooseState" => Some(Method::ChooseState),
        "/driftless.Maintenance/Standby" => Some(Method::Standby),
        "/grpc.health.v1.Health/Check" => Some(Method::HealthCheck),
        "/grpc.health.v1.Health/Watch" => Some(Method::HealthWatch),
        _ => None,
    }
}

/// The methods without streams, so that a server can match them exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the constant of each method has its text")]
pub enum Unary {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compact,
    LeaseGrant,
    LeaseRevoke,
    LeaseTimeToLive,
    LeaseLeases,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    Alarm,
    Status,
    Defragment,
    Hash,
    HashKv,
    MoveLeader,
    Downgrade,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    UserAdd,
    UserGet,
    UserList,
    UserDelete,
    UserChangePassword,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    Campaign,
    Proclaim,
    Leader,
    Resign,
    Lock,
    Unlock,
    Load,
    ChooseState,
    Standby,
    HealthCheck,
}

impl Unary {
    /// `None` for a method of the other kind.
    pub fn of(method: Method) -> Option<Self> {
        match method {
            Method::Range => Some(Self::Range),
            Method::Put => Some(Self::Put),
            Method::DeleteRange => Some(Self::DeleteRange),
            Method::Txn => Some(Self::Txn),
            Method::Compact => Some(Self::Compact),
            Method::LeaseGrant => Some(Self::LeaseGrant),
            Method::LeaseRevoke => Some(Self::LeaseRevoke),
            Method::LeaseTimeToLive => Some(Self::LeaseTimeToLive),
            Method::LeaseLeases => Some(Self::LeaseLeases),
            Method::MemberAdd => Some(Self::MemberAdd),
            Method::MemberRemove => Some(Self::MemberRemove),
            Method::MemberUpdate => Some(Self::MemberUpdate),
            Method::MemberList => Some(Self::MemberList),
            Method::MemberPromote => Some(Self::MemberPromote),
            Method::Alarm => Some(Self::Alarm),
            Method::Status => Some(Self::Status),
            Method::Defragment => Some(Self::Defragment),
            Method::Hash => Some(Self::Hash),
            Method::HashKv => Some(Self::HashKv),
            Method::MoveLeader => Some(Self::MoveLeader),
            Method::Downgrade => Some(Self::Downgrade),
            Method::AuthEnable => Some(Self::AuthEnable),
            Method::AuthDisable => Some(Self::AuthDisable),
            Method::AuthStatus => Some(Self::AuthStatus),
            Method::Authenticate => Some(Self::Authenticate),
            Method::UserAdd => Some(Self::UserAdd),
            Method::UserGet => Some(Self::UserGet),
            Method::UserList => Some(Self::UserList),
            Method::UserDelete => Some(Self::UserDelete),
            Method::UserChangePassword => Some(Self::UserChangePassword),
            Method::UserGrantRole => Some(Self::UserGrantRole),
            Method::UserRevokeRole => Some(Self::UserRevokeRole),
            Method::RoleAdd => Some(Self::RoleAdd),
            Method::RoleGet => Some(Self::RoleGet),
            Method::RoleList => Some(Self::RoleList),
            Method::RoleDelete => Some(Self::RoleDelete),
            Method::RoleGrantPermission => Some(Self::RoleGrantPermission),
            Method::RoleRevokePermission => Some(Self::RoleRevokePermission),
            Method::Campaign => Some(Self::Campaign),
            Method::Proclaim => Some(Self::Proclaim),
            Method::Leader => Some(Self::Leader),
            Method::Resign => Some(Self::Resign),
            Method::Lock => Some(Self::Lock),
            Method::Unlock => Some(Self::Unlock),
            Method::Load => Some(Self::Load),
            Method::ChooseState => Some(Self::ChooseState),
            Method::Standby => Some(Self::Standby),
            Method::HealthCheck => Some(Self::HealthCheck),
            _ => None,
        }
    }
}

/// The methods with streams, so that a server can match them exhaustively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the constant of each method has its text")]
pub enum Streaming {
    RangeStream,
    Watch,
    LeaseKeepAlive,
    Snapshot,
    Observe,
    HealthWatch,
}

impl Streaming {
    /// `None` for a method of the other kind.
    pub fn of(method: Method) -> Option<Self> {
        match method {
            Method::RangeStream => Some(Self::RangeStream),
            Method::Watch => Some(Self::Watch),
            Method::LeaseKeepAlive => Some(Self::LeaseKeepAlive),
            Method::Snapshot => Some(Self::Snapshot),
            Method::Observe => Some(Self::Observe),
            Method::HealthWatch => Some(Self::HealthWatch),
            _ => None,
        }
    }
}
