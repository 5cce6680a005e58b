//! The requests of etcd's KV service, with etcd's field names, and [`Command`], the form in
//! which writes are replicated.
//!
//! The types are not validated here, apart from the checks in [`crate::check`]: any command
//! that can be decoded can be applied, and gets a reply.

use crate::alarm::Alarm;
use crate::auth::AuthCommand;
use crate::lease::LeaseCommand;
use crate::renewal::Renewal;
use crate::standby::StandbyCommand;
use bytes::Bytes;

/// The order of the keys in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortOrder {
    /// By key.
    #[default]
    None,
    /// Lowest first.
    Ascend,
    /// Highest first.
    Descend,
}

impl SortOrder {
    /// Converts etcd's number. `None` (of the option) if it is unknown (`invalid sort
    /// option`).
    pub fn from_i32(value: i32) -> Option<Self> {
        Some(match value {
            0 => Self::None,
            1 => Self::Ascend,
            2 => Self::Descend,
            _ => return None,
        })
    }
}

/// The field by which a range is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

impl SortTarget {
    /// Converts etcd's number. `None` if it is unknown (`invalid sort option`).
    pub fn from_i32(value: i32) -> Option<Self> {
        Some(match value {
            0 => Self::Key,
            1 => Self::Version,
            2 => Self::Create,
            3 => Self::Mod,
            4 => Self::Value,
            _ => return None,
        })
    }
}

/// Reads keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RangeRequest {
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// The end of the range, exclusive. Empty: only `key`. `\0`: all keys from `key` on.
    pub range_end: Bytes,
    /// Maximum number of keys to return; 0 (or less): all.
    pub limit: i64,
    /// The revision to read; 0 (or less): the latest.
    pub revision: i64,
    /// The order of the answer.
    pub sort_order: SortOrder,
    /// The sort key.
    pub sort_target: SortTarget,
    /// Whether the member's own state is sufficient, which may be outdated. Only the application uses
    /// this field.
    pub serializable: bool,
    /// Omit the values.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// Omit keys with a lower mod revision; 0: no limit.
    pub min_mod_revision: i64,
    /// Omit keys with a higher mod revision; 0: no limit.
    pub max_mod_revision: i64,
    /// Omit keys with a lower create revision; 0: no limit.
    pub min_create_revision: i64,
    /// Omit keys with a higher create revision; 0: no limit.
    pub max_create_revision: i64,
}

/// Writes one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PutRequest {
    /// The key.
    pub key: Bytes,
    /// The new value.
    pub value: Bytes,
    /// The lease to attach the key to; 0: none.
    pub lease: i64,
    /// Return the previous value.
    pub prev_kv: bool,
    /// Keep the current value.
    pub ignore_value: bool,
    /// Keep the current lease.
    pub ignore_lease: bool,
}

/// Deletes keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeleteRangeRequest {
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`].
    pub range_end: Bytes,
    /// Return the deleted keys and values.
    pub prev_kv: bool,
}

/// An operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RequestOp {
    /// A read.
    Range(RangeRequest),
    /// A write.
    Put(PutRequest),
    /// A deletion.
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    Txn(TxnRequest),
}

/// The operator of a comparison between the stored and the given value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum CompareResult {
    /// Stored = given.
    #[default]
    Equal,
    /// Stored > given.
    Greater,
    /// Stored < given.
    Less,
    /// Stored ≠ given.
    NotEqual,
}

impl CompareResult {
    /// Converts etcd's number. `None` if it is unknown.
    pub fn from_i32(value: i32) -> Option<Self> {
        Some(match value {
            0 => Self::Equal,
            1 => Self::Greater,
            2 => Self::Less,
            3 => Self::NotEqual,
            _ => return None,
        })
    }
}

/// The attribute to compare, and the given value: etcd's `target` and `target_union`.
///
/// If a client sends a `target_union` of another type than its `target`, etcd compares with
/// zero or the empty value. Use that value here.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CompareTarget {
    /// The version.
    Version(i64),
    /// The create revision.
    CreateRevision(i64),
    /// The mod revision.
    ModRevision(i64),
    /// The value, compared by bytes.
    Value(Bytes),
    /// The lease.
    Lease(i64),
}

/// A condition of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Compare {
    /// The operator.
    pub result: CompareResult,
    /// The attribute and the given value.
    pub target: CompareTarget,
    /// The key, or the first key of a range. In a range, the condition must be true for every
    /// key.
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`].
    pub range_end: Bytes,
}

/// Executes `success` if all conditions in `compare` are true, otherwise `failure`. The
/// transaction is atomic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TxnRequest {
    /// The conditions.
    pub compare: Vec<Compare>,
    /// The operations if all conditions are true.
    pub success: Vec<RequestOp>,
    /// The operations otherwise.
    pub failure: Vec<RequestOp>,
}

impl TxnRequest {
    /// Whether no branch, at any depth, can write. Such a transaction need not be replicated:
    /// [`crate::Reader::txn`] executes it.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            RequestOp::Range(_) => true,
            RequestOp::Put(_) | RequestOp::DeleteRange(_) => false,
            RequestOp::Txn(txn) => txn.is_read_only(),
        })
    }
}

impl TxnRequest {
    /// Whether a branch, at any depth, may store a value.
    pub fn puts(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            RequestOp::Put(_) => true,
            RequestOp::Txn(txn) => txn.puts(),
            RequestOp::Range(_) | RequestOp::DeleteRange(_) => false,
        })
    }
}

/// Removes versions that were overwritten or deleted before a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CompactionRequest {
    /// The oldest revision that can still be read.
    pub revision: i64,
    /// In etcd: respond only after the space has been released. Here the field has no effect,
    /// because space is released gradually.
    pub physical: bool,
}

/// A write in the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Command {
    /// Writes one key.
    Put(PutRequest),
    /// Deletes keys.
    DeleteRange(DeleteRangeRequest),
    /// Executes several operations atomically, depending on conditions.
    Txn(TxnRequest),
    /// Compacts old revisions.
    Compact(CompactionRequest),
    /// Publishes a member's name and client URLs. Does not create a revision.
    Publish(MemberAttributes),
    /// Sets the intended role of a member. Does not create a revision.
    Declare {
        /// The member.
        id: u64,
        /// Its intended role.
        intent: MemberIntent,
    },
    /// Changes leases.
    Lease(LeaseCommand),
    /// Changes users and roles.
    Auth(AuthCommand),
    /// Copies the changes of another cluster.
    Standby(StandbyCommand),
    /// Raises or disarms an alarm. Propose it only after the members have agreed on version 4 of the
    /// store.
    Alarm {
        /// The alarm.
        alarm: Alarm,
        /// Whether it is raised afterwards.
        is_raised: bool,
    },
    /// Renews the revisions and the key for tokens. It needs [`RENEWAL_VERSION`](crate::RENEWAL_VERSION).
    Renew(Renewal),
}

impl Command {
    /// Whether the command is accepted when the store has no space left: it stores no value.
    pub(crate) fn frees_space(&self) -> bool {
        match self {
            Self::Put(_) => false,
            Self::Txn(txn) => !txn.puts(),
            Self::Lease(lease) => lease.frees_space(),
            Self::Standby(standby) => standby.frees_space(),
            Self::Alarm { is_raised, .. } => !is_raised,
            // The data about members is short, and necessary.
            _ => true,
        }
    }
}

/// The role that an operator intended for a member. Its current role is in the membership: a
/// voter starts as a learner, and is one again after it lost its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberIntent {
    /// A voter, as soon as it has caught up. This is the default.
    Voter,
    /// A learner, until it is promoted.
    Learner,
    /// None: the member was removed, and its attributes are deleted.
    Gone,
}

/// The attributes that a member publishes when it has started, like in etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemberAttributes {
    /// The member.
    pub id: u64,
    /// Its name.
    pub name: Bytes,
    /// The URLs for clients.
    pub client_urls: Vec<Bytes>,
}

/// Maximum depth of nested transactions in an encoded command. etcd's limit of 128 operations
/// has the same effect, because each level needs at least one.
pub const TXN_DEPTH_MAX: usize = 128;
