//! gRPC statuses with etcd's codes and texts.
//!
//! Clients match the texts, so they are exactly etcd's (`api/v3rpc/rpctypes/error.go`).
//! Clients retry reads only after [`Code::Unavailable`]. So a write with an unknown result returns
//! `Unavailable`, and one that was certainly not executed returns another code, except for the two
//! texts for which etcd returns `Unavailable`.

use driftless::RequestError;
use driftless_etcd_api::error_texts;
use driftless_http2::grpc;
use driftless_kv::auth::AuthError;
use driftless_kv::check::CheckError;
use driftless_kv::{ApplyError, ReadError};
use std::borrow::Cow;

pub use driftless_http2::grpc::Code;

/// The error of an RPC.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", code.name())]
pub struct Status {
    /// The code.
    pub code: Code,
    /// The text.
    pub message: Cow<'static, str>,
}

impl Status {
    /// A status with a fixed text.
    pub(crate) const fn new(code: Code, message: &'static str) -> Self {
        Self { code, message: Cow::Borrowed(message) }
    }

    /// A status with a formatted text.
    pub(crate) fn with(code: Code, message: String) -> Self {
        Self { code, message: Cow::Owned(message) }
    }

    /// The deadline in `grpc-timeout` has passed.
    pub const DEADLINE_EXCEEDED: Self =
        Self::new(Code::DeadlineExceeded, "context deadline exceeded");
    /// A key is empty.
    pub(crate) const EMPTY_KEY: Self =
        Self::new(Code::InvalidArgument, "etcdserver: key is not provided");
    /// `ignore_value` or `ignore_lease` for a missing key, or an empty operation.
    pub(crate) const KEY_NOT_FOUND: Self =
        Self::new(Code::InvalidArgument, "etcdserver: key not found");
    /// A value together with `ignore_value`.
    pub(crate) const VALUE_PROVIDED: Self =
        Self::new(Code::InvalidArgument, "etcdserver: value is provided");
    /// A lease together with `ignore_lease`.
    pub(crate) const LEASE_PROVIDED: Self =
        Self::new(Code::InvalidArgument, "etcdserver: lease is provided");
    /// A transaction has too many operations.
    pub(crate) const TOO_MANY_OPS: Self =
        Self::new(Code::InvalidArgument, "etcdserver: too many operations in txn request");
    /// A transaction writes a key twice.
    pub(crate) const DUPLICATE_KEY: Self =
        Self::new(Code::InvalidArgument, "etcdserver: duplicate key given in txn request");
    /// An unknown sort order or target.
    pub(crate) const INVALID_SORT_OPTION: Self =
        Self::new(Code::InvalidArgument, "etcdserver: invalid sort option");
    /// The request exceeds `--max-request-bytes`.
    pub(crate) const REQUEST_TOO_LARGE: Self =
        Self::new(Code::InvalidArgument, "etcdserver: request is too large");
    /// The revision has been compacted.
    pub(crate) const COMPACTED: Self = Self::new(Code::OutOfRange, error_texts::COMPACTED);
    /// The revision does not exist yet.
    pub(crate) const FUTURE_REV: Self =
        Self::new(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
    /// The disk is full, or the store has reached its quota.
    pub const NO_SPACE: Self =
        Self::new(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
    /// The lease does not exist.
    pub(crate) const LEASE_NOT_FOUND: Self =
        Self::new(Code::NotFound, "etcdserver: requested lease not found");
    /// A lease with this ID exists.
    pub(crate) const LEASE_EXISTS: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: lease already exists");
    /// The TTL exceeds etcd's maximum.
    pub(crate) const LEASE_TTL_TOO_LARGE: Self =
        Self::new(Code::OutOfRange, "etcdserver: too large lease TTL");
    /// Members of an earlier version cannot execute the commands for leases.
    pub(crate) const LEASES_NOT_AGREED: Self =
        Self::new(Code::Unavailable, error_texts::LEASES_NOT_AGREED);
    /// Too many requests are in progress. The code is etcd's.
    pub(crate) const TOO_MANY_REQUESTS: Self =
        Self::new(Code::Unknown, "etcdserver: too many requests");
    /// Authentication is disabled.
    pub(crate) const AUTH_NOT_ENABLED: Self =
        Self::new(Code::FailedPrecondition, error_texts::AUTH_NOT_ENABLED);
    /// A name or a password is wrong.
    pub(crate) const AUTH_FAILED: Self = Self::new(
        Code::InvalidArgument,
        "etcdserver: authentication failed, invalid user ID or password",
    );
    /// A token is unknown or has expired.
    pub(crate) const INVALID_AUTH_TOKEN: Self =
        Self::new(Code::Unauthenticated, "etcdserver: invalid auth token");
    /// The request to grant a permission contains none.
    pub(crate) const PERMISSION_NOT_GIVEN: Self =
        Self::new(Code::InvalidArgument, "etcdserver: permission not given");
    /// Members of an earlier version cannot execute the commands for users and roles.
    pub(crate) const AUTH_NOT_AGREED: Self = Self::new(
        Code::Unavailable,
        "driftless: users and roles are available when all members run this version or a newer one, and \
         are connected",
    );
    /// Members of an earlier version cannot execute the commands of standby clusters.
    pub(crate) const STANDBY_NOT_AGREED: Self = Self::new(
        Code::Unavailable,
        "driftless: a cluster can be a standby when all members run this version or a newer one, and \
         are connected",
    );
    /// A standby cluster accepts only the changes of its source.
    pub(crate) const STANDBY: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: this cluster is a standby of another one, and accepts only its changes: write \
         there, or end this with `driftless follow --switch`",
    );
    /// The cluster is no standby.
    pub(crate) const NOT_STANDBY: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: this cluster is no standby, and accepts writes of its clients",
    );
    /// Only an empty cluster can become a standby.
    pub(crate) const NOT_EMPTY: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: only an empty cluster can become a standby, and this one has data or follows \
         another source: start its members with empty data directories",
    );
    /// No leader is known.
    pub(crate) const NO_LEADER: Self = Self::new(Code::Unavailable, error_texts::NO_LEADER);
    /// There was no answer in time.
    pub const TIMED_OUT: Self = Self::new(Code::Unavailable, "etcdserver: request timed out");
    /// The member does not exist or was removed.
    pub(crate) const MEMBER_NOT_FOUND: Self =
        Self::new(Code::NotFound, "etcdserver: member not found");
    /// A member has one of these peer URLs.
    pub(crate) const PEER_URL_EXISTS: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: Peer URLs already exists");
    /// The peer URLs are invalid.
    pub(crate) const MEMBER_BAD_URLS: Self =
        Self::new(Code::InvalidArgument, "etcdserver: given member URLs are invalid");
    /// The maximum number of learners is reached.
    pub(crate) const TOO_MANY_LEARNERS: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: too many learner members in cluster");
    /// The member to be promoted is not a learner.
    pub(crate) const NOT_LEARNER: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: can only promote a learner member");
    /// The learner to be promoted lags behind.
    pub(crate) const LEARNER_NOT_READY: Self = Self::new(
        Code::FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader",
    );
    /// Too few members have started for this change. The code is etcd's.
    pub(crate) const NOT_ENOUGH_STARTED: Self = Self::new(
        Code::Unknown,
        "etcdserver: re-configuration failed due to not enough started members",
    );
    /// Too few members are up for this change.
    pub(crate) const UNHEALTHY: Self = Self::new(Code::Unavailable, error_texts::UNHEALTHY);
    /// The request must be sent to the leader.
    pub(crate) const NOT_LEADER: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: not leader");
    /// The member cannot become the leader.
    pub(crate) const BAD_TRANSFEREE: Self =
        Self::new(Code::FailedPrecondition, "etcdserver: bad leader transferee");
    /// The new leader lags too far behind.
    pub(crate) const TRANSFEREE_BEHIND: Self = Self::new(
        Code::FailedPrecondition,
        "etcdserver: bad leader transferee: the member lags behind: try again when \
         `driftless status` shows it at the index of the others",
    );
    /// Leadership was not transferred in time. The code is etcd's: after `Unavailable`, its client would start
    /// further transfers, and each one pauses the writes.
    pub(crate) const TRANSFER_TIMED_OUT: Self =
        Self::new(Code::Unknown, error_texts::TRANSFER_TIMED_OUT);
    /// Learners do not support this request.
    pub(crate) const LEARNER: Self = Self::new(Code::FailedPrecondition, error_texts::LEARNER);
    /// Witnesses do not support this request. With this code, clients retry reads at another
    /// member.
    pub(crate) const WITNESS: Self = Self::new(Code::Unavailable, error_texts::WITNESS);
    /// A witness cannot be promoted.
    pub(crate) const WITNESS_STAYS: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: the member is a witness, which cannot become another kind of member: add a \
         data member, then remove the witness",
    );
    /// A witness cannot become the leader.
    pub(crate) const WITNESS_CANNOT_LEAD: Self = Self::new(
        Code::FailedPrecondition,
        "etcdserver: bad leader transferee: the member is a witness, which stores no data and \
         cannot lead",
    );
    /// The change would allow a majority without any data member.
    pub(crate) const TOO_MANY_WITNESSES: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: a majority could then consist of witnesses, which store no data: add data \
         members, or remove a witness first",
    );
    /// A witness with a single data member.
    pub(crate) const WITNESS_TOO_EARLY: Self = Self::new(
        Code::FailedPrecondition,
        "driftless: with one data member and a witness, both would have to be up for every write: \
         first add another data member, and wait until it votes (`driftless member list`)",
    );
    /// A witness needs a name.
    pub(crate) const WITNESS_NAMELESS: Self = Self::new(
        Code::InvalidArgument,
        "driftless: a witness must be added with its name, because it cannot publish it itself",
    );
    /// A member cannot be both a learner and a witness.
    pub(crate) const LEARNER_OR_WITNESS: Self = Self::new(
        Code::InvalidArgument,
        "driftless: a member cannot be both a learner and a witness",
    );
    /// The server is stopping.
    pub(crate) const STOPPED: Self = Self::new(Code::Unavailable, "etcdserver: server stopped");
}

impl From<grpc::Status> for Status {
    fn from(status: grpc::Status) -> Self {
        Self { code: status.code, message: status.message }
    }
}

impl From<Status> for grpc::Status {
    fn from(status: Status) -> Self {
        Self { code: status.code, message: status.message }
    }
}

impl From<CheckError> for Status {
    fn from(error: CheckError) -> Self {
        match error {
            CheckError::KeyNotProvided => Self::EMPTY_KEY,
            CheckError::ValueProvided => Self::VALUE_PROVIDED,
            CheckError::LeaseProvided => Self::LEASE_PROVIDED,
            CheckError::TooManyOps => Self::TOO_MANY_OPS,
            CheckError::DuplicateKey => Self::DUPLICATE_KEY,
            CheckError::InvalidSortOption => Self::INVALID_SORT_OPTION,
            other => Self::with(Code::InvalidArgument, format!("etcdserver: {other}")),
        }
    }
}

impl From<ApplyError> for Status {
    fn from(error: ApplyError) -> Self {
        match error {
            ApplyError::Compacted => Self::COMPACTED,
            ApplyError::FutureRev => Self::FUTURE_REV,
            ApplyError::LeaseNotFound => Self::LEASE_NOT_FOUND,
            ApplyError::LeaseExists => Self::LEASE_EXISTS,
            ApplyError::KeyNotFound => Self::KEY_NOT_FOUND,
            ApplyError::Auth(error) => error.into(),
            ApplyError::ResponseTooLarge => {
                Self::with(Code::ResourceExhausted, format!("driftless: {error}"))
            }
            ApplyError::NoSpace => Self::NO_SPACE,
            ApplyError::Corrupt => Self::new(Code::DataLoss, "etcdserver: corrupt cluster"),
            ApplyError::Standby => Self::STANDBY,
            ApplyError::NotStandby => Self::NOT_STANDBY,
            ApplyError::NotEmpty => Self::NOT_EMPTY,
            ApplyError::Diverged { .. } => {
                Self::with(Code::FailedPrecondition, format!("driftless: {error}"))
            }
            other => Self::with(Code::Unknown, format!("etcdserver: {other}")),
        }
    }
}

impl From<AuthError> for Status {
    fn from(error: AuthError) -> Self {
        let code = match error {
            AuthError::PermissionDenied => Code::PermissionDenied,
            AuthError::UserEmpty
            | AuthError::RoleEmpty
            | AuthError::InvalidManagement
            | AuthError::OldRevision => Code::InvalidArgument,
            _ => Code::FailedPrecondition,
        };
        Self::with(code, format!("etcdserver: {error}"))
    }
}

impl From<ReadError> for Status {
    fn from(error: ReadError) -> Self {
        ApplyError::from(error).into()
    }
}

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Busy => Self::TOO_MANY_REQUESTS,
            RequestError::TooLarge { .. } => Self::REQUEST_TOO_LARGE,
            RequestError::DiskFull => Self::NO_SPACE,
            RequestError::NoLeader => Self::NO_LEADER,
            RequestError::TimedOut => Self::TIMED_OUT,
            RequestError::Stopped => Self::STOPPED,
            RequestError::Witness => Self::WITNESS,
            RequestError::NothingToChoose | RequestError::DigestsMissing => {
                Self::with(Code::FailedPrecondition, format!("driftless: {error}"))
            }
            // Not etcd's `DataLoss`, after which clients would not try another member.
            RequestError::Corrupt | RequestError::Undecided => {
                Self::with(Code::Unavailable, format!("driftless: alarm CORRUPT: {error}"))
            }
            other => Self::with(Code::Unavailable, format!("etcdserver: {other}")),
        }
    }
}
