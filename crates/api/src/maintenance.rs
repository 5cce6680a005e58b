//! The messages of `etcdserverpb.Maintenance`, as far as it is served.

use super::{MemberVersions, ResponseHeader};
use bytes::Bytes;

/// Requests the state of a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct StatusRequest {}

/// The answer to a [`StatusRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatusResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The etcd version with this API.
    #[prost(string, tag = "2")]
    pub version: String,
    /// Size of the store in bytes.
    #[prost(int64, tag = "3")]
    pub db_size: i64,
    /// The leader's ID; 0: none.
    #[prost(uint64, tag = "4")]
    pub leader: u64,
    /// The commit index.
    #[prost(uint64, tag = "5")]
    pub raft_index: u64,
    /// The term.
    #[prost(uint64, tag = "6")]
    pub raft_term: u64,
    /// The last applied index.
    #[prost(uint64, tag = "7")]
    pub raft_applied_index: u64,
    /// Problems of the member.
    #[prost(string, repeated, tag = "8")]
    pub errors: Vec<String>,
    /// Size of the data in the store, in bytes.
    #[prost(int64, tag = "9")]
    pub db_size_in_use: i64,
    /// Whether the member is currently a learner.
    #[prost(bool, tag = "10")]
    pub is_learner: bool,
    /// The etcd version with an equivalent store.
    #[prost(string, tag = "11")]
    pub storage_version: String,
    /// The quota of the store; -1: none.
    #[prost(int64, tag = "12")]
    pub db_size_quota: i64,
    /// Whether a downgrade is under way.
    #[prost(message, optional, tag = "13")]
    pub downgrade_info: Option<DowngradeInfo>,
    /// The current [`MemberRole`](super::MemberRole). etcd has no such field.
    #[prost(enumeration = "super::MemberRole", tag = "1001")]
    pub role: i32,
    /// See [`MemberVersions`]. etcd has no such field.
    #[prost(message, optional, tag = "1002")]
    pub versions: Option<MemberVersions>,
}

/// Whether a downgrade is under way.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DowngradeInfo {
    /// Whether it is.
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    /// The target version.
    #[prost(string, tag = "2")]
    pub target_version: String,
}

/// Releases the space of compacted revisions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct DefragmentRequest {}

/// The answer to a [`DefragmentRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DefragmentResponse {
    /// Omitted, as in etcd.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Requests a hash of the whole store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashRequest {}

/// The answer to a [`HashRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The hash: equal on members with the same content.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
}

/// Requests a hash of the history of the keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashKvRequest {
    /// The last revision to include; 0: all.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// The answer to a [`HashKvRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HashKvResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The hash: equal on members that hold the same.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
    /// The revision of the last compaction.
    #[prost(int64, tag = "3")]
    pub compact_revision: i64,
    /// The last revision in the hash.
    #[prost(int64, tag = "4")]
    pub hash_revision: i64,
}

/// Requests a snapshot file.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct SnapshotRequest {}

/// A part of a snapshot file. The last one is the SHA-256 checksum of all others.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SnapshotResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of bytes that follow.
    #[prost(uint64, tag = "2")]
    pub remaining_bytes: u64,
    /// The next bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub blob: Bytes,
    /// The etcd version with an equivalent store.
    #[prost(string, tag = "4")]
    pub version: String,
}

/// The type of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmType {
    /// None; in a request: all types.
    None = 0,
    /// The store has reached its quota.
    Nospace = 1,
    /// The members have different data.
    Corrupt = 2,
}

/// An operation on alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmAction {
    /// List them.
    Get = 0,
    /// Raise one.
    Activate = 1,
    /// Disarm one.
    Deactivate = 2,
}

/// Lists, raises or disarms alarms.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmRequest {
    /// An [`AlarmAction`].
    #[prost(enumeration = "AlarmAction", tag = "1")]
    pub action: i32,
    /// The member; 0: all members.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// An [`AlarmType`].
    #[prost(enumeration = "AlarmType", tag = "3")]
    pub alarm: i32,
}

/// An active alarm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmMember {
    /// The member that it concerns.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// An [`AlarmType`].
    #[prost(enumeration = "AlarmType", tag = "2")]
    pub alarm: i32,
}

/// The answer to an [`AlarmRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AlarmResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The alarms.
    #[prost(message, repeated, tag = "2")]
    pub alarms: Vec<AlarmMember>,
}

/// Transfers leadership. Must be sent to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MoveLeaderRequest {
    /// The new leader.
    #[prost(uint64, tag = "1")]
    pub target_id: u64,
}

/// The answer to a [`MoveLeaderRequest`], after the transfer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MoveLeaderResponse {
    /// Omitted, as in etcd.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// An operation on the version of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum DowngradeAction {
    /// Returns whether the cluster can be downgraded.
    Validate = 0,
    /// Begins a downgrade.
    Enable = 1,
    /// Cancels a downgrade.
    Cancel = 2,
}

/// Prepares members for an earlier version of the server.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DowngradeRequest {
    /// A [`DowngradeAction`].
    #[prost(enumeration = "DowngradeAction", tag = "1")]
    pub action: i32,
    /// The etcd version to return to.
    #[prost(string, tag = "2")]
    pub version: String,
}

/// The response to a [`DowngradeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DowngradeResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The current version of the cluster, without the patch number.
    #[prost(string, tag = "2")]
    pub version: String,
}
