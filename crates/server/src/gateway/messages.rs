//! The fields of etcd's messages, with their public numbers.
//!
//! Only fields of etcd are here. The additional ones (`docs/operators/beyond-etcd.md`) are not in
//! JSON, so that responses are the same as etcd's.

#![expect(non_upper_case_globals, reason = "the messages have their names in the API")]

use super::schema::{Field, Kind, Label, Message, Scalar};

macro_rules! messages {
    ($( $message:ident { $( $number:literal $field:ident: $($kind:ident)+; )* } )*) => {
        $(
            pub(super) static $message: Message = Message {
                fields: &[$(
                    Field {
                        number: $number,
                        name: stringify!($field),
                        label: label!($($kind)+),
                        kind: kind!($($kind)+),
                    },
                )*],
            };
        )*

        /// All messages, by name.
        #[cfg(test)]
        pub(super) const ALL: &[(&str, &Message)] = &[$( (stringify!($message), &$message), )*];
    };
}

macro_rules! label {
    (repeated $($kind:ident)+) => {
        Label::Repeated
    };
    (oneof $($kind:ident)+) => {
        Label::Oneof
    };
    ($($kind:ident)+) => {
        Label::Single
    };
}

macro_rules! kind {
    (repeated $($kind:ident)+) => { kind!($($kind)+) };
    (oneof $($kind:ident)+) => { kind!($($kind)+) };
    (enum $values:ident) => { Kind::Scalar(Scalar::Enum($values)) };
    (bool) => { Kind::Scalar(Scalar::Bool) };
    (int64) => { Kind::Scalar(Scalar::Int64) };
    (uint64) => { Kind::Scalar(Scalar::Uint64) };
    (uint32) => { Kind::Scalar(Scalar::Uint32) };
    (string) => { Kind::String };
    (bytes) => { Kind::Bytes };
    ($message:ident) => { Kind::Message(&$message) };
}

const EventType: &[&str] = &["PUT", "DELETE"];
const SortOrder: &[&str] = &["NONE", "ASCEND", "DESCEND"];
const SortTarget: &[&str] = &["KEY", "VERSION", "CREATE", "MOD", "VALUE"];
const CompareResult: &[&str] = &["EQUAL", "GREATER", "LESS", "NOT_EQUAL"];
const CompareTarget: &[&str] = &["VERSION", "CREATE", "MOD", "VALUE", "LEASE"];
const FilterType: &[&str] = &["NOPUT", "NODELETE"];
const AlarmType: &[&str] = &["NONE", "NOSPACE", "CORRUPT"];
const AlarmAction: &[&str] = &["GET", "ACTIVATE", "DEACTIVATE"];
const DowngradeAction: &[&str] = &["VALIDATE", "ENABLE", "CANCEL"];
const PermissionType: &[&str] = &["READ", "WRITE", "READWRITE"];

// Messages that consist of a header, or of nothing, are in this list once.
messages! {
    Empty {}

    HeaderOnly {
        1 header: ResponseHeader;
    }

    ResponseHeader {
        1 cluster_id: uint64;
        2 member_id: uint64;
        3 revision: int64;
        4 raft_term: uint64;
    }

    KeyValue {
        1 key: bytes;
        2 create_revision: int64;
        3 mod_revision: int64;
        4 version: int64;
        5 value: bytes;
        6 lease: int64;
    }

    Event {
        1 type: enum EventType;
        2 kv: KeyValue;
        3 prev_kv: KeyValue;
    }

    RangeRequest {
        1 key: bytes;
        2 range_end: bytes;
        3 limit: int64;
        4 revision: int64;
        5 sort_order: enum SortOrder;
        6 sort_target: enum SortTarget;
        7 serializable: bool;
        8 keys_only: bool;
        9 count_only: bool;
        10 min_mod_revision: int64;
        11 max_mod_revision: int64;
        12 min_create_revision: int64;
        13 max_create_revision: int64;
    }

    RangeResponse {
        1 header: ResponseHeader;
        2 kvs: repeated KeyValue;
        3 more: bool;
        4 count: int64;
    }

    PutRequest {
        1 key: bytes;
        2 value: bytes;
        3 lease: int64;
        4 prev_kv: bool;
        5 ignore_value: bool;
        6 ignore_lease: bool;
    }

    PutResponse {
        1 header: ResponseHeader;
        2 prev_kv: KeyValue;
    }

    DeleteRangeRequest {
        1 key: bytes;
        2 range_end: bytes;
        3 prev_kv: bool;
    }

    DeleteRangeResponse {
        1 header: ResponseHeader;
        2 deleted: int64;
        3 prev_kvs: repeated KeyValue;
    }

    RequestOp {
        1 request_range: oneof RangeRequest;
        2 request_put: oneof PutRequest;
        3 request_delete_range: oneof DeleteRangeRequest;
        4 request_txn: oneof TxnRequest;
    }

    ResponseOp {
        1 response_range: oneof RangeResponse;
        2 response_put: oneof PutResponse;
        3 response_delete_range: oneof DeleteRangeResponse;
        4 response_txn: oneof TxnResponse;
    }

    Compare {
        1 result: enum CompareResult;
        2 target: enum CompareTarget;
        3 key: bytes;
        4 version: oneof int64;
        5 create_revision: oneof int64;
        6 mod_revision: oneof int64;
        7 value: oneof bytes;
        8 lease: oneof int64;
        64 range_end: bytes;
    }

    TxnRequest {
        1 compare: repeated Compare;
        2 success: repeated RequestOp;
        3 failure: repeated RequestOp;
    }

    TxnResponse {
        1 header: ResponseHeader;
        2 succeeded: bool;
        3 responses: repeated ResponseOp;
    }

    CompactionRequest {
        1 revision: int64;
        2 physical: bool;
    }

    WatchRequest {
        1 create_request: oneof WatchCreateRequest;
        2 cancel_request: oneof WatchCancelRequest;
        3 progress_request: oneof Empty;
    }

    WatchCreateRequest {
        1 key: bytes;
        2 range_end: bytes;
        3 start_revision: int64;
        4 progress_notify: bool;
        5 filters: repeated enum FilterType;
        6 prev_kv: bool;
        7 watch_id: int64;
        8 fragment: bool;
    }

    WatchCancelRequest {
        1 watch_id: int64;
    }

    WatchResponse {
        1 header: ResponseHeader;
        2 watch_id: int64;
        3 created: bool;
        4 canceled: bool;
        5 compact_revision: int64;
        6 cancel_reason: string;
        7 fragment: bool;
        11 events: repeated Event;
    }

    LeaseGrantRequest {
        1 TTL: int64;
        2 ID: int64;
    }

    LeaseGrantResponse {
        1 header: ResponseHeader;
        2 ID: int64;
        3 TTL: int64;
        4 error: string;
    }

    LeaseId {
        1 ID: int64;
    }

    LeaseKeepAliveResponse {
        1 header: ResponseHeader;
        2 ID: int64;
        3 TTL: int64;
    }

    LeaseTimeToLiveRequest {
        1 ID: int64;
        2 keys: bool;
    }

    LeaseTimeToLiveResponse {
        1 header: ResponseHeader;
        2 ID: int64;
        3 TTL: int64;
        4 grantedTTL: int64;
        5 keys: repeated bytes;
    }

    LeaseLeasesResponse {
        1 header: ResponseHeader;
        2 leases: repeated LeaseId;
    }

    Member {
        1 ID: uint64;
        2 name: string;
        3 peerURLs: repeated string;
        4 clientURLs: repeated string;
        5 isLearner: bool;
    }

    MemberAddRequest {
        1 peerURLs: repeated string;
        2 isLearner: bool;
    }

    MemberAddResponse {
        1 header: ResponseHeader;
        2 member: Member;
        3 members: repeated Member;
    }

    MemberId {
        1 ID: uint64;
    }

    MemberUpdateRequest {
        1 ID: uint64;
        2 peerURLs: repeated string;
    }

    MemberListRequest {
        1 linearizable: bool;
    }

    Members {
        1 header: ResponseHeader;
        2 members: repeated Member;
    }

    AlarmRequest {
        1 action: enum AlarmAction;
        2 memberID: uint64;
        3 alarm: enum AlarmType;
    }

    AlarmMember {
        1 memberID: uint64;
        2 alarm: enum AlarmType;
    }

    AlarmResponse {
        1 header: ResponseHeader;
        2 alarms: repeated AlarmMember;
    }

    StatusResponse {
        1 header: ResponseHeader;
        2 version: string;
        3 dbSize: int64;
        4 leader: uint64;
        5 raftIndex: uint64;
        6 raftTerm: uint64;
        7 raftAppliedIndex: uint64;
        8 errors: repeated string;
        9 dbSizeInUse: int64;
        10 isLearner: bool;
        11 storageVersion: string;
        12 dbSizeQuota: int64;
        13 downgradeInfo: DowngradeInfo;
    }

    DowngradeInfo {
        1 enabled: bool;
        2 targetVersion: string;
    }

    HashResponse {
        1 header: ResponseHeader;
        2 hash: uint32;
    }

    HashKvRequest {
        1 revision: int64;
    }

    HashKvResponse {
        1 header: ResponseHeader;
        2 hash: uint32;
        3 compact_revision: int64;
        4 hash_revision: int64;
    }

    SnapshotResponse {
        1 header: ResponseHeader;
        2 remaining_bytes: uint64;
        3 blob: bytes;
        4 version: string;
    }

    MoveLeaderRequest {
        1 targetID: uint64;
    }

    DowngradeRequest {
        1 action: enum DowngradeAction;
        2 version: string;
    }

    DowngradeResponse {
        1 header: ResponseHeader;
        2 version: string;
    }

    AuthStatusResponse {
        1 header: ResponseHeader;
        2 enabled: bool;
        3 authRevision: uint64;
    }

    AuthenticateRequest {
        1 name: string;
        2 password: string;
    }

    AuthenticateResponse {
        1 header: ResponseHeader;
        2 token: string;
    }

    UserAddOptions {
        1 no_password: bool;
    }

    UserAddRequest {
        1 name: string;
        2 password: string;
        3 options: UserAddOptions;
        4 hashedPassword: string;
    }

    UserName {
        1 name: string;
    }

    UserChangePasswordRequest {
        1 name: string;
        2 password: string;
        3 hashedPassword: string;
    }

    UserGrantRoleRequest {
        1 user: string;
        2 role: string;
    }

    UserRevokeRoleRequest {
        1 name: string;
        2 role: string;
    }

    Roles {
        1 header: ResponseHeader;
        2 roles: repeated string;
    }

    UserListResponse {
        1 header: ResponseHeader;
        2 users: repeated string;
    }

    RoleAddRequest {
        1 name: string;
    }

    RoleName {
        1 role: string;
    }

    Permission {
        1 permType: enum PermissionType;
        2 key: bytes;
        3 range_end: bytes;
    }

    RoleGetResponse {
        1 header: ResponseHeader;
        2 perm: repeated Permission;
    }

    RoleGrantPermissionRequest {
        1 name: string;
        2 perm: Permission;
    }

    RoleRevokePermissionRequest {
        1 role: string;
        2 key: bytes;
        3 range_end: bytes;
    }

    CampaignRequest {
        1 name: bytes;
        2 lease: int64;
        3 value: bytes;
    }

    LeaderKey {
        1 name: bytes;
        2 key: bytes;
        3 rev: int64;
        4 lease: int64;
    }

    CampaignResponse {
        1 header: ResponseHeader;
        2 leader: LeaderKey;
    }

    ProclaimRequest {
        1 leader: LeaderKey;
        2 value: bytes;
    }

    LeaderRequest {
        1 name: bytes;
    }

    LeaderResponse {
        1 header: ResponseHeader;
        2 kv: KeyValue;
    }

    ResignRequest {
        1 leader: LeaderKey;
    }

    LockRequest {
        1 name: bytes;
        2 lease: int64;
    }

    LockResponse {
        1 header: ResponseHeader;
        2 key: bytes;
    }

    UnlockRequest {
        1 key: bytes;
    }
}
