//! The fields of the messages in JSON.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

#![allow(missing_docs, non_upper_case_globals, reason = "named after the messages")]

use super::method::Method;
use crate::descriptor::{Field, Kind, Label, Message, Scalar};

pub static ResponseHeader: Message = Message { fields: &[
    Field { number: 1, name: "cluster_id", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 2, name: "member_id", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 3, name: "revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "raft_term", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static KeyValue: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "create_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "mod_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "version", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 5, name: "value", label: Label::Single, kind: Kind::Bytes },
    Field { number: 6, name: "lease", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static Event: Message = Message { fields: &[
    Field { number: 1, name: "type", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["PUT", "DELETE"])) },
    Field { number: 2, name: "kv", label: Label::Single, kind: Kind::Message(&KeyValue) },
    Field { number: 3, name: "prev_kv", label: Label::Single, kind: Kind::Message(&KeyValue) },
] };

pub static RangeRequest: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "range_end", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "limit", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 5, name: "sort_order", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["NONE", "ASCEND", "DESCEND"])) },
    Field { number: 6, name: "sort_target", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])) },
    Field { number: 7, name: "serializable", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 8, name: "keys_only", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 9, name: "count_only", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 10, name: "min_mod_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 11, name: "max_mod_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 12, name: "min_create_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 13, name: "max_create_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static RangeResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "kvs", label: Label::Repeated, kind: Kind::Message(&KeyValue) },
    Field { number: 3, name: "more", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 4, name: "count", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static RangeStreamResponse: Message = Message { fields: &[
    Field { number: 1, name: "range_response", label: Label::Single, kind: Kind::Message(&RangeResponse) },
] };

pub static PutRequest: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "value", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "lease", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "prev_kv", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 5, name: "ignore_value", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 6, name: "ignore_lease", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static PutResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "prev_kv", label: Label::Single, kind: Kind::Message(&KeyValue) },
] };

pub static DeleteRangeRequest: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "range_end", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "prev_kv", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static DeleteRangeResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "deleted", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "prev_kvs", label: Label::Repeated, kind: Kind::Message(&KeyValue) },
] };

pub static RequestOp: Message = Message { fields: &[
    Field { number: 1, name: "request_range", label: Label::Oneof, kind: Kind::Message(&RangeRequest) },
    Field { number: 2, name: "request_put", label: Label::Oneof, kind: Kind::Message(&PutRequest) },
    Field { number: 3, name: "request_delete_range", label: Label::Oneof, kind: Kind::Message(&DeleteRangeRequest) },
    Field { number: 4, name: "request_txn", label: Label::Oneof, kind: Kind::Message(&TxnRequest) },
] };

pub static ResponseOp: Message = Message { fields: &[
    Field { number: 1, name: "response_range", label: Label::Oneof, kind: Kind::Message(&RangeResponse) },
    Field { number: 2, name: "response_put", label: Label::Oneof, kind: Kind::Message(&PutResponse) },
    Field { number: 3, name: "response_delete_range", label: Label::Oneof, kind: Kind::Message(&DeleteRangeResponse) },
    Field { number: 4, name: "response_txn", label: Label::Oneof, kind: Kind::Message(&TxnResponse) },
] };

pub static Compare: Message = Message { fields: &[
    Field { number: 1, name: "result", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])) },
    Field { number: 2, name: "target", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])) },
    Field { number: 3, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 4, name: "version", label: Label::Oneof, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 5, name: "create_revision", label: Label::Oneof, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 6, name: "mod_revision", label: Label::Oneof, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 7, name: "value", label: Label::Oneof, kind: Kind::Bytes },
    Field { number: 8, name: "lease", label: Label::Oneof, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 64, name: "range_end", label: Label::Single, kind: Kind::Bytes },
] };

pub static TxnRequest: Message = Message { fields: &[
    Field { number: 1, name: "compare", label: Label::Repeated, kind: Kind::Message(&Compare) },
    Field { number: 2, name: "success", label: Label::Repeated, kind: Kind::Message(&RequestOp) },
    Field { number: 3, name: "failure", label: Label::Repeated, kind: Kind::Message(&RequestOp) },
] };

pub static TxnResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "succeeded", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 3, name: "responses", label: Label::Repeated, kind: Kind::Message(&ResponseOp) },
] };

pub static CompactionRequest: Message = Message { fields: &[
    Field { number: 1, name: "revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 2, name: "physical", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static CompactionResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static WatchRequest: Message = Message { fields: &[
    Field { number: 1, name: "create_request", label: Label::Oneof, kind: Kind::Message(&WatchCreateRequest) },
    Field { number: 2, name: "cancel_request", label: Label::Oneof, kind: Kind::Message(&WatchCancelRequest) },
    Field { number: 3, name: "progress_request", label: Label::Oneof, kind: Kind::Message(&WatchProgressRequest) },
] };

pub static WatchCreateRequest: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "range_end", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "start_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "progress_notify", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 5, name: "filters", label: Label::Repeated, kind: Kind::Scalar(Scalar::Enum(&["NOPUT", "NODELETE"])) },
    Field { number: 6, name: "prev_kv", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 7, name: "watch_id", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 8, name: "fragment", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static WatchCancelRequest: Message = Message { fields: &[
    Field { number: 1, name: "watch_id", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static WatchProgressRequest: Message = Message { fields: &[
] };

pub static WatchResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "watch_id", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "created", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 4, name: "canceled", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 5, name: "compact_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 6, name: "cancel_reason", label: Label::Single, kind: Kind::String },
    Field { number: 7, name: "fragment", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 11, name: "events", label: Label::Repeated, kind: Kind::Message(&Event) },
] };

pub static LeaseGrantRequest: Message = Message { fields: &[
    Field { number: 1, name: "TTL", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 2, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaseGrantResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "TTL", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "error", label: Label::Single, kind: Kind::String },
] };

pub static LeaseRevokeRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaseRevokeResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static LeaseKeepAliveRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaseKeepAliveResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "TTL", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaseTimeToLiveRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 2, name: "keys", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static LeaseTimeToLiveResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "TTL", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "grantedTTL", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 5, name: "keys", label: Label::Repeated, kind: Kind::Bytes },
] };

pub static LeaseLeasesRequest: Message = Message { fields: &[
] };

pub static LeaseStatus: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaseLeasesResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "leases", label: Label::Repeated, kind: Kind::Message(&LeaseStatus) },
] };

pub static Member: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 2, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 3, name: "peerURLs", label: Label::Repeated, kind: Kind::String },
    Field { number: 4, name: "clientURLs", label: Label::Repeated, kind: Kind::String },
    Field { number: 5, name: "isLearner", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static MemberListRequest: Message = Message { fields: &[
    Field { number: 1, name: "linearizable", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static MemberListResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "members", label: Label::Repeated, kind: Kind::Message(&Member) },
] };

pub static MemberAddRequest: Message = Message { fields: &[
    Field { number: 1, name: "peerURLs", label: Label::Repeated, kind: Kind::String },
    Field { number: 2, name: "isLearner", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static MemberAddResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "member", label: Label::Single, kind: Kind::Message(&Member) },
    Field { number: 3, name: "members", label: Label::Repeated, kind: Kind::Message(&Member) },
] };

pub static MemberRemoveRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static MemberRemoveResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "members", label: Label::Repeated, kind: Kind::Message(&Member) },
] };

pub static MemberUpdateRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 2, name: "peerURLs", label: Label::Repeated, kind: Kind::String },
] };

pub static MemberUpdateResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "members", label: Label::Repeated, kind: Kind::Message(&Member) },
] };

pub static MemberPromoteRequest: Message = Message { fields: &[
    Field { number: 1, name: "ID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static MemberPromoteResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "members", label: Label::Repeated, kind: Kind::Message(&Member) },
] };

pub static StatusRequest: Message = Message { fields: &[
] };

pub static StatusResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "version", label: Label::Single, kind: Kind::String },
    Field { number: 3, name: "dbSize", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "leader", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 5, name: "raftIndex", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 6, name: "raftTerm", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 7, name: "raftAppliedIndex", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 8, name: "errors", label: Label::Repeated, kind: Kind::String },
    Field { number: 9, name: "dbSizeInUse", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 10, name: "isLearner", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 11, name: "storageVersion", label: Label::Single, kind: Kind::String },
    Field { number: 12, name: "dbSizeQuota", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 13, name: "downgradeInfo", label: Label::Single, kind: Kind::Message(&DowngradeInfo) },
] };

pub static DowngradeInfo: Message = Message { fields: &[
    Field { number: 1, name: "enabled", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 2, name: "targetVersion", label: Label::Single, kind: Kind::String },
] };

pub static DefragmentRequest: Message = Message { fields: &[
] };

pub static DefragmentResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static HashRequest: Message = Message { fields: &[
] };

pub static HashResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "hash", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
] };

pub static HashKvRequest: Message = Message { fields: &[
    Field { number: 1, name: "revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static HashKvResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "hash", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
    Field { number: 3, name: "compact_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "hash_revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static SnapshotRequest: Message = Message { fields: &[
] };

pub static SnapshotResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "remaining_bytes", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 3, name: "blob", label: Label::Single, kind: Kind::Bytes },
    Field { number: 4, name: "version", label: Label::Single, kind: Kind::String },
] };

pub static AlarmRequest: Message = Message { fields: &[
    Field { number: 1, name: "action", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["GET", "ACTIVATE", "DEACTIVATE"])) },
    Field { number: 2, name: "memberID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 3, name: "alarm", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["NONE", "NOSPACE", "CORRUPT"])) },
] };

pub static AlarmMember: Message = Message { fields: &[
    Field { number: 1, name: "memberID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 2, name: "alarm", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["NONE", "NOSPACE", "CORRUPT"])) },
] };

pub static AlarmResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "alarms", label: Label::Repeated, kind: Kind::Message(&AlarmMember) },
] };

pub static MoveLeaderRequest: Message = Message { fields: &[
    Field { number: 1, name: "targetID", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static MoveLeaderResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static DowngradeRequest: Message = Message { fields: &[
    Field { number: 1, name: "action", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["VALIDATE", "ENABLE", "CANCEL"])) },
    Field { number: 2, name: "version", label: Label::Single, kind: Kind::String },
] };

pub static DowngradeResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "version", label: Label::Single, kind: Kind::String },
] };

pub static MemberVersions: Message = Message { fields: &[
    Field { number: 1, name: "protocol_agreed", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
    Field { number: 2, name: "protocol_supported", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
    Field { number: 3, name: "store_agreed", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
    Field { number: 4, name: "store_supported", label: Label::Single, kind: Kind::Scalar(Scalar::Uint32) },
] };

pub static AuthEnableRequest: Message = Message { fields: &[
] };

pub static AuthDisableRequest: Message = Message { fields: &[
] };

pub static AuthStatusRequest: Message = Message { fields: &[
] };

pub static AuthUserListRequest: Message = Message { fields: &[
] };

pub static AuthRoleListRequest: Message = Message { fields: &[
] };

pub static AuthUserGetRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
] };

pub static AuthUserDeleteRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
] };

pub static AuthRoleAddRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
] };

pub static AuthRoleGetRequest: Message = Message { fields: &[
    Field { number: 1, name: "role", label: Label::Single, kind: Kind::String },
] };

pub static AuthRoleDeleteRequest: Message = Message { fields: &[
    Field { number: 1, name: "role", label: Label::Single, kind: Kind::String },
] };

pub static AuthChangeResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static AuthStatusResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "enabled", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 3, name: "authRevision", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static AuthenticateRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "password", label: Label::Single, kind: Kind::String },
] };

pub static AuthenticateResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "token", label: Label::Single, kind: Kind::String },
] };

pub static UserAddOptions: Message = Message { fields: &[
    Field { number: 1, name: "no_password", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
] };

pub static AuthUserAddRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "password", label: Label::Single, kind: Kind::String },
    Field { number: 3, name: "options", label: Label::Single, kind: Kind::Message(&UserAddOptions) },
    Field { number: 4, name: "hashedPassword", label: Label::Single, kind: Kind::String },
] };

pub static AuthUserChangePasswordRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "password", label: Label::Single, kind: Kind::String },
    Field { number: 3, name: "hashedPassword", label: Label::Single, kind: Kind::String },
] };

pub static AuthUserGrantRoleRequest: Message = Message { fields: &[
    Field { number: 1, name: "user", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "role", label: Label::Single, kind: Kind::String },
] };

pub static AuthUserRevokeRoleRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "role", label: Label::Single, kind: Kind::String },
] };

pub static AuthRolesResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "roles", label: Label::Repeated, kind: Kind::String },
] };

pub static AuthUserListResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "users", label: Label::Repeated, kind: Kind::String },
] };

pub static Permission: Message = Message { fields: &[
    Field { number: 1, name: "permType", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["READ", "WRITE", "READWRITE"])) },
    Field { number: 2, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "range_end", label: Label::Single, kind: Kind::Bytes },
] };

pub static AuthRoleGetResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "perm", label: Label::Repeated, kind: Kind::Message(&Permission) },
] };

pub static AuthRoleGrantPermissionRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "perm", label: Label::Single, kind: Kind::Message(&Permission) },
] };

pub static AuthRoleRevokePermissionRequest: Message = Message { fields: &[
    Field { number: 1, name: "role", label: Label::Single, kind: Kind::String },
    Field { number: 2, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "range_end", label: Label::Single, kind: Kind::Bytes },
] };

pub static CampaignRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "lease", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 3, name: "value", label: Label::Single, kind: Kind::Bytes },
] };

pub static CampaignResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "leader", label: Label::Single, kind: Kind::Message(&LeaderKey) },
] };

pub static LeaderKey: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "key", label: Label::Single, kind: Kind::Bytes },
    Field { number: 3, name: "rev", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 4, name: "lease", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LeaderRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::Bytes },
] };

pub static LeaderResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "kv", label: Label::Single, kind: Kind::Message(&KeyValue) },
] };

pub static ResignRequest: Message = Message { fields: &[
    Field { number: 1, name: "leader", label: Label::Single, kind: Kind::Message(&LeaderKey) },
] };

pub static ResignResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static ProclaimRequest: Message = Message { fields: &[
    Field { number: 1, name: "leader", label: Label::Single, kind: Kind::Message(&LeaderKey) },
    Field { number: 2, name: "value", label: Label::Single, kind: Kind::Bytes },
] };

pub static ProclaimResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static LockRequest: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "lease", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
] };

pub static LockResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "key", label: Label::Single, kind: Kind::Bytes },
] };

pub static UnlockRequest: Message = Message { fields: &[
    Field { number: 1, name: "key", label: Label::Single, kind: Kind::Bytes },
] };

pub static UnlockResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static LoadRequest: Message = Message { fields: &[
] };

pub static LoadResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "clients", label: Label::Repeated, kind: Kind::Message(&LoadRow) },
    Field { number: 3, name: "prefixes", label: Label::Repeated, kind: Kind::Message(&LoadRow) },
] };

pub static LoadRow: Message = Message { fields: &[
    Field { number: 1, name: "name", label: Label::Single, kind: Kind::Bytes },
    Field { number: 2, name: "requests", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 3, name: "bytes", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 4, name: "time_us", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static ChooseStateRequest: Message = Message { fields: &[
    Field { number: 1, name: "member_id", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static ChooseStateResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
] };

pub static StandbyRequest: Message = Message { fields: &[
    Field { number: 1, name: "command", label: Label::Single, kind: Kind::Bytes },
] };

pub static StandbyResponse: Message = Message { fields: &[
    Field { number: 1, name: "header", label: Label::Single, kind: Kind::Message(&ResponseHeader) },
    Field { number: 2, name: "is_standby", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 3, name: "source", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
    Field { number: 4, name: "is_loading", label: Label::Single, kind: Kind::Scalar(Scalar::Bool) },
    Field { number: 5, name: "revision", label: Label::Single, kind: Kind::Scalar(Scalar::Int64) },
    Field { number: 6, name: "events", label: Label::Single, kind: Kind::Scalar(Scalar::Uint64) },
] };

pub static HealthCheckRequest: Message = Message { fields: &[
    Field { number: 1, name: "service", label: Label::Single, kind: Kind::String },
] };

pub static HealthCheckResponse: Message = Message { fields: &[
    Field { number: 1, name: "status", label: Label::Single, kind: Kind::Scalar(Scalar::Enum(&["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"])) },
] };

/// All messages, by name.
pub static ALL: &[(&str, &Message)] = &[
    ("ResponseHeader", &ResponseHeader),
    ("KeyValue", &KeyValue),
    ("Event", &Event),
    ("RangeRequest", &RangeRequest),
    ("RangeResponse", &RangeResponse),
    ("RangeStreamResponse", &RangeStreamResponse),
    ("PutRequest", &PutRequest),
    ("PutResponse", &PutResponse),
    ("DeleteRangeRequest", &DeleteRangeRequest),
    ("DeleteRangeResponse", &DeleteRangeResponse),
    ("RequestOp", &RequestOp),
    ("ResponseOp", &ResponseOp),
    ("Compare", &Compare),
    ("TxnRequest", &TxnRequest),
    ("TxnResponse", &TxnResponse),
    ("CompactionRequest", &CompactionRequest),
    ("CompactionResponse", &CompactionResponse),
    ("WatchRequest", &WatchRequest),
    ("WatchCreateRequest", &WatchCreateRequest),
    ("WatchCancelRequest", &WatchCancelRequest),
    ("WatchProgressRequest", &WatchProgressRequest),
    ("WatchResponse", &WatchResponse),
    ("LeaseGrantRequest", &LeaseGrantRequest),
    ("LeaseGrantResponse", &LeaseGrantResponse),
    ("LeaseRevokeRequest", &LeaseRevokeRequest),
    ("LeaseRevokeResponse", &LeaseRevokeResponse),
    ("LeaseKeepAliveRequest", &LeaseKeepAliveRequest),
    ("LeaseKeepAliveResponse", &LeaseKeepAliveResponse),
    ("LeaseTimeToLiveRequest", &LeaseTimeToLiveRequest),
    ("LeaseTimeToLiveResponse", &LeaseTimeToLiveResponse),
    ("LeaseLeasesRequest", &LeaseLeasesRequest),
    ("LeaseStatus", &LeaseStatus),
    ("LeaseLeasesResponse", &LeaseLeasesResponse),
    ("Member", &Member),
    ("MemberListRequest", &MemberListRequest),
    ("MemberListResponse", &MemberListResponse),
    ("MemberAddRequest", &MemberAddRequest),
    ("MemberAddResponse", &MemberAddResponse),
    ("MemberRemoveRequest", &MemberRemoveRequest),
    ("MemberRemoveResponse", &MemberRemoveResponse),
    ("MemberUpdateRequest", &MemberUpdateRequest),
    ("MemberUpdateResponse", &MemberUpdateResponse),
    ("MemberPromoteRequest", &MemberPromoteRequest),
    ("MemberPromoteResponse", &MemberPromoteResponse),
    ("StatusRequest", &StatusRequest),
    ("StatusResponse", &StatusResponse),
    ("DowngradeInfo", &DowngradeInfo),
    ("DefragmentRequest", &DefragmentRequest),
    ("DefragmentResponse", &DefragmentResponse),
    ("HashRequest", &HashRequest),
    ("HashResponse", &HashResponse),
    ("HashKvRequest", &HashKvRequest),
    ("HashKvResponse", &HashKvResponse),
    ("SnapshotRequest", &SnapshotRequest),
    ("SnapshotResponse", &SnapshotResponse),
    ("AlarmRequest", &AlarmRequest),
    ("AlarmMember", &AlarmMember),
    ("AlarmResponse", &AlarmResponse),
    ("MoveLeaderRequest", &MoveLeaderRequest),
    ("MoveLeaderResponse", &MoveLeaderResponse),
    ("DowngradeRequest", &DowngradeRequest),
    ("DowngradeResponse", &DowngradeResponse),
    ("MemberVersions", &MemberVersions),
    ("AuthEnableRequest", &AuthEnableRequest),
    ("AuthDisableRequest", &AuthDisableRequest),
    ("AuthStatusRequest", &AuthStatusRequest),
    ("AuthUserListRequest", &AuthUserListRequest),
    ("AuthRoleListRequest", &AuthRoleListRequest),
    ("AuthUserGetRequest", &AuthUserGetRequest),
    ("AuthUserDeleteRequest", &AuthUserDeleteRequest),
    ("AuthRoleAddRequest", &AuthRoleAddRequest),
    ("AuthRoleGetRequest", &AuthRoleGetRequest),
    ("AuthRoleDeleteRequest", &AuthRoleDeleteRequest),
    ("AuthChangeResponse", &AuthChangeResponse),
    ("AuthStatusResponse", &AuthStatusResponse),
    ("AuthenticateRequest", &AuthenticateRequest),
    ("AuthenticateResponse", &AuthenticateResponse),
    ("UserAddOptions", &UserAddOptions),
    ("AuthUserAddRequest", &AuthUserAddRequest),
    ("AuthUserChangePasswordRequest", &AuthUserChangePasswordRequest),
    ("AuthUserGrantRoleRequest", &AuthUserGrantRoleRequest),
    ("AuthUserRevokeRoleRequest", &AuthUserRevokeRoleRequest),
    ("AuthRolesResponse", &AuthRolesResponse),
    ("AuthUserListResponse", &AuthUserListResponse),
    ("Permission", &Permission),
    ("AuthRoleGetResponse", &AuthRoleGetResponse),
    ("AuthRoleGrantPermissionRequest", &AuthRoleGrantPermissionRequest),
    ("AuthRoleRevokePermissionRequest", &AuthRoleRevokePermissionRequest),
    ("CampaignRequest", &CampaignRequest),
    ("CampaignResponse", &CampaignResponse),
    ("LeaderKey", &LeaderKey),
    ("LeaderRequest", &LeaderRequest),
    ("LeaderResponse", &LeaderResponse),
    ("ResignRequest", &ResignRequest),
    ("ResignResponse", &ResignResponse),
    ("ProclaimRequest", &ProclaimRequest),
    ("ProclaimResponse", &ProclaimResponse),
    ("LockRequest", &LockRequest),
    ("LockResponse", &LockResponse),
    ("UnlockRequest", &UnlockRequest),
    ("UnlockResponse", &UnlockResponse),
    ("LoadRequest", &LoadRequest),
    ("LoadResponse", &LoadResponse),
    ("LoadRow", &LoadRow),
    ("ChooseStateRequest", &ChooseStateRequest),
    ("ChooseStateResponse", &ChooseStateResponse),
    ("StandbyRequest", &StandbyRequest),
    ("StandbyResponse", &StandbyResponse),
    ("HealthCheckRequest", &HealthCheckRequest),
    ("HealthCheckResponse", &HealthCheckResponse),
];

/// The request and the response of a method.
#[allow(clippy::match_same_arms, reason = "one arm for each method")]
pub fn of(method: Method) -> (&'static Message, &'static Message) {
    match method {
        Method::Range => (&RangeRequest, &RangeResponse),
        Method::Put => (&PutRequest, &PutResponse),
        Method::DeleteRange => (&DeleteRangeRequest, &DeleteRangeResponse),
        Method::Txn => (&TxnRequest, &TxnResponse),
        Method::Compact => (&CompactionRequest, &CompactionResponse),
        Method::RangeStream => (&RangeRequest, &RangeStreamResponse),
        Method::Watch => (&WatchRequest, &WatchResponse),
        Method::LeaseGrant => (&LeaseGrantRequest, &LeaseGrantResponse),
        Method::LeaseRevoke => (&LeaseRevokeRequest, &LeaseRevokeResponse),
        Method::LeaseKeepAlive => (&LeaseKeepAliveRequest, &LeaseKeepAliveResponse),
        Method::LeaseTimeToLive => (&LeaseTimeToLiveRequest, &LeaseTimeToLiveResponse),
        Method::LeaseLeases => (&LeaseLeasesRequest, &LeaseLeasesResponse),
        Method::MemberAdd => (&MemberAddRequest, &MemberAddResponse),
        Method::MemberRemove => (&MemberRemoveRequest, &MemberRemoveResponse),
        Method::MemberUpdate => (&MemberUpdateRequest, &MemberUpdateResponse),
        Method::MemberList => (&MemberListRequest, &MemberListResponse),
        Method::MemberPromote => (&MemberPromoteRequest, &MemberPromoteResponse),
        Method::Alarm => (&AlarmRequest, &AlarmResponse),
        Method::Status => (&StatusRequest, &StatusResponse),
        Method::Defragment => (&DefragmentRequest, &DefragmentResponse),
        Method::Hash => (&HashRequest, &HashResponse),
        Method::HashKv => (&HashKvRequest, &HashKvResponse),
        Method::Snapshot => (&SnapshotRequest, &SnapshotResponse),
        Method::MoveLeader => (&MoveLeaderRequest, &MoveLeaderResponse),
        Method::Downgrade => (&DowngradeRequest, &DowngradeResponse),
        Method::AuthEnable => (&AuthEnableRequest, &AuthChangeResponse),
        Method::AuthDisable => (&AuthDisableRequest, &AuthChangeResponse),
        Method::AuthStatus => (&AuthStatusRequest, &AuthStatusResponse),
        Method::Authenticate => (&AuthenticateRequest, &AuthenticateResponse),
        Method::UserAdd => (&AuthUserAddRequest, &AuthChangeResponse),
        Method::UserGet => (&AuthUserGetRequest, &AuthRolesResponse),
        Method::UserList => (&AuthUserListRequest, &AuthUserListResponse),
        Method::UserDelete => (&AuthUserDeleteRequest, &AuthChangeResponse),
        Method::UserChangePassword => (&AuthUserChangePasswordRequest, &AuthChangeResponse),
        Method::UserGrantRole => (&AuthUserGrantRoleRequest, &AuthChangeResponse),
        Method::UserRevokeRole => (&AuthUserRevokeRoleRequest, &AuthChangeResponse),
        Method::RoleAdd => (&AuthRoleAddRequest, &AuthChangeResponse),
        Method::RoleGet => (&AuthRoleGetRequest, &AuthRoleGetResponse),
        Method::RoleList => (&AuthRoleListRequest, &AuthRolesResponse),
        Method::RoleDelete => (&AuthRoleDeleteRequest, &AuthChangeResponse),
        Method::RoleGrantPermission => (&AuthRoleGrantPermissionRequest, &AuthChangeResponse),
        Method::RoleRevokePermission => (&AuthRoleRevokePermissionRequest, &AuthChangeResponse),
        Method::Campaign => (&CampaignRequest, &CampaignResponse),
        Method::Proclaim => (&ProclaimRequest, &ProclaimResponse),
        Method::Leader => (&LeaderRequest, &LeaderResponse),
        Method::Observe => (&LeaderRequest, &LeaderResponse),
        Method::Resign => (&ResignRequest, &ResignResponse),
        Method::Lock => (&LockRequest, &LockResponse),
        Method::Unlock => (&UnlockRequest, &UnlockResponse),
        Method::Load => (&LoadRequest, &LoadResponse),
        Method::ChooseState => (&ChooseStateRequest, &ChooseStateResponse),
        Method::Standby => (&StandbyRequest, &StandbyResponse),
        Method::HealthCheck => (&HealthCheckRequest, &HealthCheckResponse),
        Method::HealthWatch => (&HealthCheckRequest, &HealthCheckResponse),
    }
}
