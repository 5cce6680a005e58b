//! The messages.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

use bytes::Bytes;

/// The kinds of [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// A value was stored.
    Put = 0,
    /// A key was deleted.
    Delete = 1,
}

/// The order of the keys in a range response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// By key.
    None = 0,
    /// Lowest first.
    Ascend = 1,
    /// Highest first.
    Descend = 2,
}

/// The sort key of a range response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// The version.
    Version = 1,
    /// The create revision.
    Create = 2,
    /// The mod revision.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// The operator of a [`Compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// Equal.
    Equal = 0,
    /// The key's value is greater.
    Greater = 1,
    /// The key's value is less.
    Less = 2,
    /// Not equal.
    NotEqual = 3,
}

/// The attribute that a [`Compare`] uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The version.
    Version = 0,
    /// The create revision.
    Create = 1,
    /// The mod revision.
    Mod = 2,
    /// The value.
    Value = 3,
    /// The lease.
    Lease = 4,
}

/// A filter for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum FilterType {
    /// Omit puts.
    Noput = 0,
    /// Omit deletions.
    Nodelete = 1,
}

/// The current role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MemberRole {
    /// Unknown: etcd does not report it.
    Unknown = 0,
    /// It votes.
    Voter = 1,
    /// It does not vote: it was added as a learner, or has not caught up yet.
    Learner = 2,
    /// It votes and stores no data.
    Witness = 3,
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

/// The operations that a permission allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum PermissionType {
    /// Reading.
    Read = 0,
    /// Writing and deleting.
    Write = 1,
    /// Both.
    Readwrite = 2,
}

/// Whether a service is serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ServingStatus {
    /// Unknown.
    Unknown = 0,
    /// Serving.
    Serving = 1,
    /// Not serving.
    NotServing = 2,
    /// The service does not exist. Only in replies to `Watch`.
    ServiceUnknown = 3,
}

/// The header of every response.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResponseHeader {
    /// The cluster that answers.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that answers.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The revision of the store when the request was applied; 0 if it does not matter.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The term when the request was applied.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

/// A key with its value and history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision that created it.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision that last changed it.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// Number of changes since it was created, starting from 1.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that the key is attached to; 0: none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// One change of one key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Event {
    /// See [`EventType`].
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The key after the change. For a deletion, only key and `mod_revision`.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
    /// The key before the change, if requested.
    #[prost(message, optional, tag = "3")]
    pub prev_kv: Option<KeyValue>,
}

/// Reads a key or a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The key after the last; empty: only `key`; a single zero byte: no end.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// At most this many keys; 0: all.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read; 0 or less: the current one.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// See [`SortOrder`].
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// See [`SortTarget`].
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Read this member's state, which may be outdated.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Omit the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Return only the number of keys.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Omit keys with a lower mod revision.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Omit keys with a higher mod revision.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Omit keys with a lower create revision.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Omit keys with a higher create revision.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// The response to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys and values.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether more keys exist than `limit` allows.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range, regardless of limit and filters.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// One of several responses to a [`RangeRequest`]. Merged, they are the [`RangeResponse`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RangeStreamResponse {
    /// Some of the keys and values. Only the last response has the other fields.
    #[prost(message, optional, tag = "1")]
    pub range_response: Option<RangeResponse>,
}

/// Stores a value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to; 0: none.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Return the previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keep the value and change only the lease.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keep the lease and change only the value.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// The response to a [`PutRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The previous value, if requested.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes a key or a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Return the deleted keys and values.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// The response to a [`DeleteRangeRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRangeResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// How many keys were deleted.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted keys and values, if requested.
    #[prost(message, repeated, tag = "3")]
    pub prev_kvs: Vec<KeyValue>,
}

/// One operation of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RequestOp {
    /// The operation.
    #[prost(oneof = "request_op::Request", tags = "1, 2, 3, 4")]
    pub request: Option<request_op::Request>,
}

/// The alternatives in [`RequestOp`].
pub mod request_op {
    /// The operation.
    #[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
    pub enum Request {
        /// Read.
        #[prost(message, tag = "1")]
        RequestRange(super::RangeRequest),
        /// Store.
        #[prost(message, tag = "2")]
        RequestPut(super::PutRequest),
        /// Delete.
        #[prost(message, tag = "3")]
        RequestDeleteRange(super::DeleteRangeRequest),
        /// A nested transaction.
        #[prost(message, tag = "4")]
        RequestTxn(super::TxnRequest),
    }
}

/// The response to one operation of a transaction.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ResponseOp {
    /// The response.
    #[prost(oneof = "response_op::Response", tags = "1, 2, 3, 4")]
    pub response: Option<response_op::Response>,
}

/// The alternatives in [`ResponseOp`].
pub mod response_op {
    /// The response.
    #[derive(Clone, PartialEq, Eq, prost::Oneof)]
    pub enum Response {
        /// To a read.
        #[prost(message, tag = "1")]
        ResponseRange(super::RangeResponse),
        /// To a put.
        #[prost(message, tag = "2")]
        ResponsePut(super::PutResponse),
        /// To a deletion.
        #[prost(message, tag = "3")]
        ResponseDeleteRange(super::DeleteRangeResponse),
        /// To a nested transaction.
        #[prost(message, tag = "4")]
        ResponseTxn(super::TxnResponse),
    }
}

/// A condition of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Compare {
    /// See [`CompareResult`].
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// See [`CompareTarget`].
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The value to compare with.
    #[prost(oneof = "compare::TargetUnion", tags = "4, 5, 6, 7, 8")]
    pub target_union: Option<compare::TargetUnion>,
    /// As in [`RangeRequest::range_end`]: every key in the range must match.
    #[prost(bytes = "bytes", tag = "64")]
    pub range_end: Bytes,
}

/// The alternatives in [`Compare`].
pub mod compare {
    /// The value to compare with.
    #[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
    pub enum TargetUnion {
        /// A version.
        #[prost(int64, tag = "4")]
        Version(i64),
        /// A create revision.
        #[prost(int64, tag = "5")]
        CreateRevision(i64),
        /// A mod revision.
        #[prost(int64, tag = "6")]
        ModRevision(i64),
        /// A value.
        #[prost(bytes = "bytes", tag = "7")]
        Value(super::Bytes),
        /// A lease.
        #[prost(int64, tag = "8")]
        Lease(i64),
    }
}

/// Several operations at one revision, depending on conditions.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct TxnRequest {
    /// The conditions, all of which must hold.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// The operations if they are true.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// The operations if one is false.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// The response to a [`TxnRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether the conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// One response for each operation.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// Compacts the revisions before the given one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct CompactionRequest {
    /// The oldest revision that remains readable.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Respond only after the space has been released.
    #[prost(bool, tag = "2")]
    pub physical: bool,
}

/// The response to a [`CompactionRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CompactionResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// A client's message on a watch stream.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchRequest {
    /// The message.
    #[prost(oneof = "watch_request::RequestUnion", tags = "1, 2, 3")]
    pub request_union: Option<watch_request::RequestUnion>,
}

/// The alternatives in [`WatchRequest`].
pub mod watch_request {
    /// The message.
    #[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
    pub enum RequestUnion {
        /// Create a watcher.
        #[prost(message, tag = "1")]
        CreateRequest(super::WatchCreateRequest),
        /// Cancel a watcher.
        #[prost(message, tag = "2")]
        CancelRequest(super::WatchCancelRequest),
        /// Request the progress of the stream.
        #[prost(message, tag = "3")]
        ProgressRequest(super::WatchProgressRequest),
    }
}

/// Creates a watcher for a key or a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCreateRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`].
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision to watch, inclusive; 0: the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Send progress notifications.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// See [`FilterType`].
    #[prost(enumeration = "FilterType", repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Include the previous value in each event.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The ID for the watcher; 0: chosen by the server.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Allow large revisions to be split into several responses.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// Cancels a watcher.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCancelRequest {
    /// The watcher.
    #[prost(int64, tag = "1")]
    pub watch_id: i64,
}

/// Requests the progress of the stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchProgressRequest {
}

/// A server's message on a watch stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The watcher; -1: the whole stream.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// The watcher was created.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watcher was cancelled; no events follow.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// If the watcher was cancelled because its next events were compacted: the oldest remaining
    /// revision.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why it was cancelled.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether more events of the same revision follow.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events in order.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// Grants a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseGrantRequest {
    /// The requested TTL in seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// The ID for the lease; 0: chosen by the server.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// The response to a [`LeaseGrantRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseGrantResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The ID of the lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Its TTL in seconds, which may be longer than requested.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// Not used: errors are statuses.
    #[prost(string, tag = "4")]
    pub error: String,
}

/// Ends a lease and deletes its keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseRevokeRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to a [`LeaseRevokeRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseRevokeResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Renews a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseKeepAliveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to a [`LeaseKeepAliveRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseKeepAliveResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Its new TTL in seconds; 0: it does not exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Requests the remaining time of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseTimeToLiveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Return the keys that are attached to it.
    #[prost(bool, tag = "2")]
    pub keys: bool,
}

/// The response to a [`LeaseTimeToLiveRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseTimeToLiveResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The remaining time in seconds; -1: the lease does not exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The TTL that was granted, in seconds.
    #[prost(int64, tag = "4")]
    pub granted_ttl: i64,
    /// The attached keys, if requested.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub keys: Vec<Bytes>,
}

/// Lists all leases.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseLeasesRequest {
}

/// A lease in a [`LeaseLeasesResponse`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseStatus {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to a [`LeaseLeasesRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaseLeasesResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All leases.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<LeaseStatus>,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Member {
    /// The member ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The URLs for other members.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// The URLs for clients. Empty until the member has started once.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// Whether it was added as a learner and has not been promoted.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
    /// The current [`MemberRole`]. etcd has no such field: its voters vote from the start, and a
    /// member that lost its disk cannot return.
    #[prost(enumeration = "MemberRole", tag = "1001")]
    pub role: i32,
}

/// Requests the list of members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberListRequest {
    /// Whether the list must be linearizable, and not only what this member knows.
    #[prost(bool, tag = "1")]
    pub linearizable: bool,
}

/// The response to a [`MemberListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberListResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Adds a member.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberAddRequest {
    /// The URLs for other members.
    #[prost(string, repeated, tag = "1")]
    pub peer_urls: Vec<String>,
    /// Whether to add a learner.
    #[prost(bool, tag = "2")]
    pub is_learner: bool,
    /// Whether to add a witness. etcd has no such field and ignores it, so it would add a voter.
    #[prost(bool, tag = "1001")]
    pub is_witness: bool,
    /// The name until the member starts. A witness needs it, because it cannot publish one itself.
    /// etcd has no such field: its members publish their names when they start.
    #[prost(string, tag = "1002")]
    pub name: String,
}

/// The response to a [`MemberAddRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberAddResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The new member, with its ID.
    #[prost(message, optional, tag = "2")]
    pub member: Option<Member>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
}

/// Removes a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberRemoveRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The response to a [`MemberRemoveRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberRemoveResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Changes the peer URLs of a member.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberUpdateRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The new URLs.
    #[prost(string, repeated, tag = "2")]
    pub peer_urls: Vec<String>,
}

/// The response to a [`MemberUpdateRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberUpdateResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Promotes a learner.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberPromoteRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The response to a [`MemberPromoteRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberPromoteResponse {
    /// See [`ResponseHeader`]; its revision is 0.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// All members, after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Requests the state of a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct StatusRequest {
}

/// The response to a [`StatusRequest`].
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
    /// The current [`MemberRole`]. etcd has no such field.
    #[prost(enumeration = "MemberRole", tag = "1001")]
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
pub struct DefragmentRequest {
}

/// The response to a [`DefragmentRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DefragmentResponse {
    /// Omitted, as in etcd.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Requests a hash of the whole store.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashRequest {
}

/// The response to a [`HashRequest`].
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

/// The response to a [`HashKvRequest`].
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
pub struct SnapshotRequest {
}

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

/// Lists, raises or disarms alarms.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmRequest {
    /// See [`AlarmAction`].
    #[prost(enumeration = "AlarmAction", tag = "1")]
    pub action: i32,
    /// The member; 0: all members.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// See [`AlarmType`].
    #[prost(enumeration = "AlarmType", tag = "3")]
    pub alarm: i32,
}

/// An active alarm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmMember {
    /// The member that it concerns.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// See [`AlarmType`].
    #[prost(enumeration = "AlarmType", tag = "2")]
    pub alarm: i32,
}

/// The response to an [`AlarmRequest`].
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

/// The response to a [`MoveLeaderRequest`], after the transfer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MoveLeaderResponse {
    /// Omitted, as in etcd.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Prepares members for an earlier version of the server.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DowngradeRequest {
    /// See [`DowngradeAction`].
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

/// The versions that a member supports, and those that all members have agreed to use.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberVersions {
    /// The protocol version in use.
    #[prost(uint32, tag = "1")]
    pub protocol_agreed: u32,
    /// The newest protocol version that this member supports.
    #[prost(uint32, tag = "2")]
    pub protocol_supported: u32,
    /// The version of the store's commands in use.
    #[prost(uint32, tag = "3")]
    pub store_agreed: u32,
    /// The newest store version that this member supports.
    #[prost(uint32, tag = "4")]
    pub store_supported: u32,
}

/// Enables authentication.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthEnableRequest {
}

/// Disables authentication.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthDisableRequest {
}

/// Asks whether authentication is enabled.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthStatusRequest {
}

/// Lists the names of all users.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserListRequest {
}

/// Lists the names of all roles.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleListRequest {
}

/// Asks for the roles of a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserGetRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Deletes a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserDeleteRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Adds a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleAddRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub name: String,
}

/// Asks for the permissions of a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleGetRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub role: String,
}

/// Deletes a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleDeleteRequest {
    /// The name.
    #[prost(string, tag = "1")]
    pub role: String,
}

/// The response to every request that changes users or roles: all these messages have the same
/// field.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthChangeResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// The response to an [`AuthStatusRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AuthStatusResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether authentication is enabled.
    #[prost(bool, tag = "2")]
    pub enabled: bool,
    /// The auth revision, which changes with users and roles.
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// Requests a token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthenticateRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its password.
    #[prost(string, tag = "2")]
    pub password: String,
}

impl std::fmt::Debug for AuthenticateRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthenticateRequest").finish_non_exhaustive()
    }
}

/// The response to an [`AuthenticateRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthenticateResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The token, for the metadata `token` of further calls.
    #[prost(string, tag = "2")]
    pub token: String,
}

impl std::fmt::Debug for AuthenticateResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthenticateResponse").finish_non_exhaustive()
    }
}

/// The options of a new user.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct UserAddOptions {
    /// The user is authenticated only by a certificate.
    #[prost(bool, tag = "1")]
    pub no_password: bool,
}

/// Adds a user.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthUserAddRequest {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its password.
    #[prost(string, tag = "2")]
    pub password: String,
    /// Its options.
    #[prost(message, optional, tag = "3")]
    pub options: Option<UserAddOptions>,
    /// Instead of the password, its hash by bcrypt in base64.
    #[prost(string, tag = "4")]
    pub hashed_password: String,
}

impl std::fmt::Debug for AuthUserAddRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthUserAddRequest").finish_non_exhaustive()
    }
}

/// Changes a password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[prost(skip_debug)]
pub struct AuthUserChangePasswordRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new password.
    #[prost(string, tag = "2")]
    pub password: String,
    /// Instead of the password, its hash by bcrypt in base64.
    #[prost(string, tag = "3")]
    pub hashed_password: String,
}

impl std::fmt::Debug for AuthUserChangePasswordRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthUserChangePasswordRequest").finish_non_exhaustive()
    }
}

/// Gives a role to a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserGrantRoleRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The name of the role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// Removes a role from a user.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthUserRevokeRoleRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The name of the role.
    #[prost(string, tag = "2")]
    pub role: String,
}

/// The response to an [`AuthUserGetRequest`] or an [`AuthRoleListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRolesResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The names of the roles.
    #[prost(string, repeated, tag = "2")]
    pub roles: Vec<String>,
}

/// The response to an [`AuthUserListRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthUserListResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The names of the users.
    #[prost(string, repeated, tag = "2")]
    pub users: Vec<String>,
}

/// The permission for a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Permission {
    /// The operations that the permission allows.
    #[prost(enumeration = "PermissionType", tag = "1")]
    pub perm_type: i32,
    /// The key, or the first key of a range.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The end of the range, as in a range request.
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

/// The response to an [`AuthRoleGetRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuthRoleGetResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The permissions.
    #[prost(message, repeated, tag = "2")]
    pub perm: Vec<Permission>,
}

/// Adds a permission to a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleGrantPermissionRequest {
    /// The name of the role.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The permission.
    #[prost(message, optional, tag = "2")]
    pub perm: Option<Permission>,
}

/// Removes a permission from a role.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthRoleRevokePermissionRequest {
    /// The name of the role.
    #[prost(string, tag = "1")]
    pub role: String,
    /// The key of the permission.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// Its `range_end`.
    #[prost(bytes = "bytes", tag = "3")]
    pub range_end: Bytes,
}

/// Waits until the client is the leader of an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CampaignRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease of the client. Its leadership ends with it. 0: a new lease of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
    /// The value that others see while the client leads.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

/// The response to a [`CampaignRequest`], when the client is the leader.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CampaignResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Identifies the leadership in later requests.
    #[prost(message, optional, tag = "2")]
    pub leader: Option<LeaderKey>,
}

/// Identifies a leadership.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderKey {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The key that exists as long as the client leads.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The create revision of the key, which is higher for each later leader.
    #[prost(int64, tag = "3")]
    pub rev: i64,
    /// The lease of the leader.
    #[prost(int64, tag = "4")]
    pub lease: i64,
}

/// Requests the leader of an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
}

/// The leader of an election.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeaderResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leader's key and value.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
}

/// Ends a leadership.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ResignRequest {
    /// The leadership.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
}

/// The response to a [`ResignRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ResignResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Changes the leader's value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ProclaimRequest {
    /// The leadership.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
    /// The new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The response to a [`ProclaimRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ProclaimResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Acquires a lock.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LockRequest {
    /// The name of the lock.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease of the client. The lock is released when it ends. 0: a new lease of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
}

/// The response to a [`LockRequest`], when the client holds the lock.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LockResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The key that exists as long as the client holds the lock.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The create revision of the key, which is higher for each later holder. etcd has no such
    /// field.
    #[prost(int64, tag = "1001")]
    pub fencing_token: i64,
}

/// Releases a lock.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct UnlockRequest {
    /// The key of the [`LockResponse`].
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
}

/// The response to an [`UnlockRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UnlockResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Requests the heaviest clients and key prefixes of the last minute.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LoadRequest {
}

/// The response to a [`LoadRequest`]: the load of one member, the heaviest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LoadResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The load of each client: the common name in its certificate, or its IP address.
    #[prost(message, repeated, tag = "2")]
    pub clients: Vec<LoadRow>,
    /// The load of each key prefix.
    #[prost(message, repeated, tag = "3")]
    pub prefixes: Vec<LoadRow>,
}

/// The load of a client or a key prefix.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LoadRow {
    /// The client or the prefix.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The number of requests.
    #[prost(uint64, tag = "2")]
    pub requests: u64,
    /// Bytes of requests and responses.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The sum of the durations of the requests, in microseconds.
    #[prost(uint64, tag = "4")]
    pub time_us: u64,
}

/// Makes the data of a member that of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ChooseStateRequest {
    /// The member. Any other member refuses the call.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
}

/// The response to a [`ChooseStateRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChooseStateResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Changes a standby cluster, or returns its state.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct StandbyRequest {
    /// A `StandbyCommand` of `driftless-kv`, as `Command::encode` returns it. Empty: only the state
    /// is returned.
    #[prost(bytes = "bytes", tag = "1")]
    pub command: Bytes,
}

/// The response to a [`StandbyRequest`]: the state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StandbyResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether the cluster is a standby. Otherwise it accepts writes.
    #[prost(bool, tag = "2")]
    pub is_standby: bool,
    /// The ID of the source cluster.
    #[prost(uint64, tag = "3")]
    pub source: u64,
    /// Whether a part of the snapshot is missing.
    #[prost(bool, tag = "4")]
    pub is_loading: bool,
    /// The last complete revision.
    #[prost(int64, tag = "5")]
    pub revision: i64,
    /// The number of changes of the next revision that the cluster has.
    #[prost(uint64, tag = "6")]
    pub events: u64,
}

/// Asks whether a service is serving.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckRequest {
    /// The service; empty: the server as a whole.
    #[prost(string, tag = "1")]
    pub service: String,
}

/// The response to a [`HealthCheckRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckResponse {
    /// See [`ServingStatus`].
    #[prost(enumeration = "ServingStatus", tag = "1")]
    pub status: i32,
}
