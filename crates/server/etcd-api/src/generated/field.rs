//! Field numbers, for code that encodes by hand.
// Generated from `crates/server/etcd-api/api.schema` by `cargo xtask api --write`. Do not edit.

#![allow(missing_docs, reason = "named after the fields")]

pub mod response_header {
    pub const CLUSTER_ID: u32 = 1;
    pub const MEMBER_ID: u32 = 2;
    pub const REVISION: u32 = 3;
    pub const RAFT_TERM: u32 = 4;
}

pub mod key_value {
    pub const KEY: u32 = 1;
    pub const CREATE_REVISION: u32 = 2;
    pub const MOD_REVISION: u32 = 3;
    pub const VERSION: u32 = 4;
    pub const VALUE: u32 = 5;
    pub const LEASE: u32 = 6;
}

pub mod event {
    pub const TYPE: u32 = 1;
    pub const KV: u32 = 2;
    pub const PREV_KV: u32 = 3;
}

pub mod range_request {
    pub const KEY: u32 = 1;
    pub const RANGE_END: u32 = 2;
    pub const LIMIT: u32 = 3;
    pub const REVISION: u32 = 4;
    pub const SORT_ORDER: u32 = 5;
    pub const SORT_TARGET: u32 = 6;
    pub const SERIALIZABLE: u32 = 7;
    pub const KEYS_ONLY: u32 = 8;
    pub const COUNT_ONLY: u32 = 9;
    pub const MIN_MOD_REVISION: u32 = 10;
    pub const MAX_MOD_REVISION: u32 = 11;
    pub const MIN_CREATE_REVISION: u32 = 12;
    pub const MAX_CREATE_REVISION: u32 = 13;
}

pub mod range_response {
    pub const HEADER: u32 = 1;
    pub const KVS: u32 = 2;
    pub const MORE: u32 = 3;
    pub const COUNT: u32 = 4;
}

pub mod range_stream_response {
    pub const RANGE_RESPONSE: u32 = 1;
}

pub mod put_request {
    pub const KEY: u32 = 1;
    pub const VALUE: u32 = 2;
    pub const LEASE: u32 = 3;
    pub const PREV_KV: u32 = 4;
    pub const IGNORE_VALUE: u32 = 5;
    pub const IGNORE_LEASE: u32 = 6;
}

pub mod put_response {
    pub const HEADER: u32 = 1;
    pub const PREV_KV: u32 = 2;
}

pub mod delete_range_request {
    pub const KEY: u32 = 1;
    pub const RANGE_END: u32 = 2;
    pub const PREV_KV: u32 = 3;
}

pub mod delete_range_response {
    pub const HEADER: u32 = 1;
    pub const DELETED: u32 = 2;
    pub const PREV_KVS: u32 = 3;
}

pub mod request_op {
    pub const REQUEST_RANGE: u32 = 1;
    pub const REQUEST_PUT: u32 = 2;
    pub const REQUEST_DELETE_RANGE: u32 = 3;
    pub const REQUEST_TXN: u32 = 4;
}

pub mod response_op {
    pub const RESPONSE_RANGE: u32 = 1;
    pub const RESPONSE_PUT: u32 = 2;
    pub const RESPONSE_DELETE_RANGE: u32 = 3;
    pub const RESPONSE_TXN: u32 = 4;
}

pub mod compare {
    pub const RESULT: u32 = 1;
    pub const TARGET: u32 = 2;
    pub const KEY: u32 = 3;
    pub const VERSION: u32 = 4;
    pub const CREATE_REVISION: u32 = 5;
    pub const MOD_REVISION: u32 = 6;
    pub const VALUE: u32 = 7;
    pub const LEASE: u32 = 8;
    pub const RANGE_END: u32 = 64;
}

pub mod txn_request {
    pub const COMPARE: u32 = 1;
    pub const SUCCESS: u32 = 2;
    pub const FAILURE: u32 = 3;
}

pub mod txn_response {
    pub const HEADER: u32 = 1;
    pub const SUCCEEDED: u32 = 2;
    pub const RESPONSES: u32 = 3;
}

pub mod compaction_request {
    pub const REVISION: u32 = 1;
    pub const PHYSICAL: u32 = 2;
}

pub mod compaction_response {
    pub const HEADER: u32 = 1;
}

pub mod watch_request {
    pub const CREATE_REQUEST: u32 = 1;
    pub const CANCEL_REQUEST: u32 = 2;
    pub const PROGRESS_REQUEST: u32 = 3;
}

pub mod watch_create_request {
    pub const KEY: u32 = 1;
    pub const RANGE_END: u32 = 2;
    pub const START_REVISION: u32 = 3;
    pub const PROGRESS_NOTIFY: u32 = 4;
    pub const FILTERS: u32 = 5;
    pub const PREV_KV: u32 = 6;
    pub const WATCH_ID: u32 = 7;
    pub const FRAGMENT: u32 = 8;
}

pub mod watch_cancel_request {
    pub const WATCH_ID: u32 = 1;
}

pub mod watch_response {
    pub const HEADER: u32 = 1;
    pub const WATCH_ID: u32 = 2;
    pub const CREATED: u32 = 3;
    pub const CANCELED: u32 = 4;
    pub const COMPACT_REVISION: u32 = 5;
    pub const CANCEL_REASON: u32 = 6;
    pub const FRAGMENT: u32 = 7;
    pub const EVENTS: u32 = 11;
}

pub mod lease_grant_request {
    pub const TTL: u32 = 1;
    pub const ID: u32 = 2;
}

pub mod lease_grant_response {
    pub const HEADER: u32 = 1;
    pub const ID: u32 = 2;
    pub const TTL: u32 = 3;
    pub const ERROR: u32 = 4;
}

pub mod lease_revoke_request {
    pub const ID: u32 = 1;
}

pub mod lease_revoke_response {
    pub const HEADER: u32 = 1;
}

pub mod lease_keep_alive_request {
    pub const ID: u32 = 1;
}

pub mod lease_keep_alive_response {
    pub const HEADER: u32 = 1;
    pub const ID: u32 = 2;
    pub const TTL: u32 = 3;
}

pub mod lease_time_to_live_request {
    pub const ID: u32 = 1;
    pub const KEYS: u32 = 2;
}

pub mod lease_time_to_live_response {
    pub const HEADER: u32 = 1;
    pub const ID: u32 = 2;
    pub const TTL: u32 = 3;
    pub const GRANTED_TTL: u32 = 4;
    pub const KEYS: u32 = 5;
}

pub mod lease_status {
    pub const ID: u32 = 1;
}

pub mod lease_leases_response {
    pub const HEADER: u32 = 1;
    pub const LEASES: u32 = 2;
}

pub mod member {
    pub const ID: u32 = 1;
    pub const NAME: u32 = 2;
    pub const PEER_URLS: u32 = 3;
    pub const CLIENT_URLS: u32 = 4;
    pub const IS_LEARNER: u32 = 5;
    pub const ROLE: u32 = 1001;
}

pub mod member_list_request {
    pub const LINEARIZABLE: u32 = 1;
}

pub mod member_list_response {
    pub const HEADER: u32 = 1;
    pub const MEMBERS: u32 = 2;
}

pub mod member_add_request {
    pub const PEER_URLS: u32 = 1;
    pub const IS_LEARNER: u32 = 2;
    pub const IS_WITNESS: u32 = 1001;
    pub const NAME: u32 = 1002;
}

pub mod member_add_response {
    pub const HEADER: u32 = 1;
    pub const MEMBER: u32 = 2;
    pub const MEMBERS: u32 = 3;
}

pub mod member_remove_request {
    pub const ID: u32 = 1;
}

pub mod member_remove_response {
    pub const HEADER: u32 = 1;
    pub const MEMBERS: u32 = 2;
}

pub mod member_update_request {
    pub const ID: u32 = 1;
    pub const PEER_URLS: u32 = 2;
}

pub mod member_update_response {
    pub const HEADER: u32 = 1;
    pub const MEMBERS: u32 = 2;
}

pub mod member_promote_request {
    pub const ID: u32 = 1;
}

pub mod member_promote_response {
    pub const HEADER: u32 = 1;
    pub const MEMBERS: u32 = 2;
}

pub mod status_response {
    pub const HEADER: u32 = 1;
    pub const VERSION: u32 = 2;
    pub const DB_SIZE: u32 = 3;
    pub const LEADER: u32 = 4;
    pub const RAFT_INDEX: u32 = 5;
    pub const RAFT_TERM: u32 = 6;
    pub const RAFT_APPLIED_INDEX: u32 = 7;
    pub const ERRORS: u32 = 8;
    pub const DB_SIZE_IN_USE: u32 = 9;
    pub const IS_LEARNER: u32 = 10;
    pub const STORAGE_VERSION: u32 = 11;
    pub const DB_SIZE_QUOTA: u32 = 12;
    pub const DOWNGRADE_INFO: u32 = 13;
    pub const ROLE: u32 = 1001;
    pub const VERSIONS: u32 = 1002;
}

pub mod downgrade_info {
    pub const ENABLED: u32 = 1;
    pub const TARGET_VERSION: u32 = 2;
}

pub mod defragment_response {
    pub const HEADER: u32 = 1;
}

pub mod hash_response {
    pub const HEADER: u32 = 1;
    pub const HASH: u32 = 2;
}

pub mod hash_kv_request {
    pub const REVISION: u32 = 1;
}

pub mod hash_kv_response {
    pub const HEADER: u32 = 1;
    pub const HASH: u32 = 2;
    pub const COMPACT_REVISION: u32 = 3;
    pub const HASH_REVISION: u32 = 4;
}

pub mod snapshot_response {
    pub const HEADER: u32 = 1;
    pub const REMAINING_BYTES: u32 = 2;
    pub const BLOB: u32 = 3;
    pub const VERSION: u32 = 4;
}

pub mod alarm_request {
    pub const ACTION: u32 = 1;
    pub const MEMBER_ID: u32 = 2;
    pub const ALARM: u32 = 3;
}

pub mod alarm_member {
    pub const MEMBER_ID: u32 = 1;
    pub const ALARM: u32 = 2;
}

pub mod alarm_response {
    pub const HEADER: u32 = 1;
    pub const ALARMS: u32 = 2;
}

pub mod move_leader_request {
    pub const TARGET_ID: u32 = 1;
}

pub mod move_leader_response {
    pub const HEADER: u32 = 1;
}

pub mod downgrade_request {
    pub const ACTION: u32 = 1;
    pub const VERSION: u32 = 2;
}

pub mod downgrade_response {
    pub const HEADER: u32 = 1;
    pub const VERSION: u32 = 2;
}

pub mod member_versions {
    pub const PROTOCOL_AGREED: u32 = 1;
    pub const PROTOCOL_SUPPORTED: u32 = 2;
    pub const STORE_AGREED: u32 = 3;
    pub const STORE_SUPPORTED: u32 = 4;
}

pub mod auth_user_get_request {
    pub const NAME: u32 = 1;
}

pub mod auth_user_delete_request {
    pub const NAME: u32 = 1;
}

pub mod auth_role_add_request {
    pub const NAME: u32 = 1;
}

pub mod auth_role_get_request {
    pub const ROLE: u32 = 1;
}

pub mod auth_role_delete_request {
    pub const ROLE: u32 = 1;
}

pub mod auth_change_response {
    pub const HEADER: u32 = 1;
}

pub mod auth_status_response {
    pub const HEADER: u32 = 1;
    pub const ENABLED: u32 = 2;
    pub const AUTH_REVISION: u32 = 3;
}

pub mod authenticate_request {
    pub const NAME: u32 = 1;
    pub const PASSWORD: u32 = 2;
}

pub mod authenticate_response {
    pub const HEADER: u32 = 1;
    pub const TOKEN: u32 = 2;
}

pub mod user_add_options {
    pub const NO_PASSWORD: u32 = 1;
}

pub mod auth_user_add_request {
    pub const NAME: u32 = 1;
    pub const PASSWORD: u32 = 2;
    pub const OPTIONS: u32 = 3;
    pub const HASHED_PASSWORD: u32 = 4;
}

pub mod auth_user_change_password_request {
    pub const NAME: u32 = 1;
    pub const PASSWORD: u32 = 2;
    pub const HASHED_PASSWORD: u32 = 3;
}

pub mod auth_user_grant_role_request {
    pub const USER: u32 = 1;
    pub const ROLE: u32 = 2;
}

pub mod auth_user_revoke_role_request {
    pub const NAME: u32 = 1;
    pub const ROLE: u32 = 2;
}

pub mod auth_roles_response {
    pub const HEADER: u32 = 1;
    pub const ROLES: u32 = 2;
}

pub mod auth_user_list_response {
    pub const HEADER: u32 = 1;
    pub const USERS: u32 = 2;
}

pub mod permission {
    pub const PERM_TYPE: u32 = 1;
    pub const KEY: u32 = 2;
    pub const RANGE_END: u32 = 3;
}

pub mod auth_role_get_response {
    pub const HEADER: u32 = 1;
    pub const PERM: u32 = 2;
}

pub mod auth_role_grant_permission_request {
    pub const NAME: u32 = 1;
    pub const PERM: u32 = 2;
}

pub mod auth_role_revoke_permission_request {
    pub const ROLE: u32 = 1;
    pub const KEY: u32 = 2;
    pub const RANGE_END: u32 = 3;
}

pub mod campaign_request {
    pub const NAME: u32 = 1;
    pub const LEASE: u32 = 2;
    pub const VALUE: u32 = 3;
}

pub mod campaign_response {
    pub const HEADER: u32 = 1;
    pub const LEADER: u32 = 2;
}

pub mod leader_key {
    pub const NAME: u32 = 1;
    pub const KEY: u32 = 2;
    pub const REV: u32 = 3;
    pub const LEASE: u32 = 4;
}

pub mod leader_request {
    pub const NAME: u32 = 1;
}

pub mod leader_response {
    pub const HEADER: u32 = 1;
    pub const KV: u32 = 2;
}

pub mod resign_request {
    pub const LEADER: u32 = 1;
}

pub mod resign_response {
    pub const HEADER: u32 = 1;
}

pub mod proclaim_request {
    pub const LEADER: u32 = 1;
    pub const VALUE: u32 = 2;
}

pub mod proclaim_response {
    pub const HEADER: u32 = 1;
}

pub mod lock_request {
    pub const NAME: u32 = 1;
    pub const LEASE: u32 = 2;
}

pub mod lock_response {
    pub const HEADER: u32 = 1;
    pub const KEY: u32 = 2;
    pub const FENCING_TOKEN: u32 = 1001;
}

pub mod unlock_request {
    pub const KEY: u32 = 1;
}

pub mod unlock_response {
    pub const HEADER: u32 = 1;
}

pub mod load_response {
    pub const HEADER: u32 = 1;
    pub const CLIENTS: u32 = 2;
    pub const PREFIXES: u32 = 3;
}

pub mod load_row {
    pub const NAME: u32 = 1;
    pub const REQUESTS: u32 = 2;
    pub const BYTES: u32 = 3;
    pub const TIME_US: u32 = 4;
}

pub mod choose_state_request {
    pub const MEMBER_ID: u32 = 1;
}

pub mod choose_state_response {
    pub const HEADER: u32 = 1;
}

pub mod standby_request {
    pub const COMMAND: u32 = 1;
}

pub mod standby_response {
    pub const HEADER: u32 = 1;
    pub const IS_STANDBY: u32 = 2;
    pub const SOURCE: u32 = 3;
    pub const IS_LOADING: u32 = 4;
    pub const REVISION: u32 = 5;
    pub const EVENTS: u32 = 6;
}

pub mod health_check_request {
    pub const SERVICE: u32 = 1;
}

pub mod health_check_response {
    pub const STATUS: u32 = 1;
}
