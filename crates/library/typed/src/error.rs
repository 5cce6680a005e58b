//! Why a call of a typed state machine has failed.

use driftless_node::RequestError;
use serde::{Deserialize, Serialize};

/// Why a command or a query has no result. [`may_be_done`](Self::may_be_done) says whether a command
/// may have been applied nevertheless.
// Members send these to clients by their names, and snapshots contain some.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The request cannot be encoded or decoded, or [`App::check`](crate::App::check) has refused it.
    #[error("the request is invalid: {0}")]
    Invalid(String),
    /// The `apply` or the query of an application in SQLite has returned this error. Nothing was changed.
    #[error("{0}")]
    Failed(String),
    /// The request is larger than the member accepts.
    #[error("the request has {bytes} bytes, but the limit is {bytes_max}")]
    TooLarge {
        /// The size of the request.
        bytes: u64,
        /// The largest accepted size.
        bytes_max: u64,
    },
    /// Some members may not know the command: see [`App::since`](crate::App::since).
    #[error(
        "the command needs version {needed}, but the members have agreed only on version {agreed}: \
         upgrade and start all members"
    )]
    NotAgreed {
        /// The first version with this command.
        needed: u32,
        /// The version that all members have.
        agreed: u32,
    },
    /// Too many requests are pending at the member.
    #[error("too many requests are pending: try again in a moment")]
    Busy,
    /// Disks are full, and the command does not [free space](crate::App::frees_space).
    #[error("the leader's disk is full, or too many others are: free space; reads still work")]
    DiskFull,
    /// The cluster has as many sessions as it allows.
    #[error(
        "the cluster has reached its limit of {sessions_max} sessions: share one client in each \
         process, or raise the limit"
    )]
    TooManySessions {
        /// The limit.
        sessions_max: u64,
    },
    /// The cluster no longer knows whether it has applied this request, so it does not apply it.
    #[error("the request is too old: the cluster no longer knows whether it was applied")]
    Expired,
    /// The command was applied, but its reply is no longer stored or cannot be delivered.
    #[error("the command was applied, but {0}")]
    ReplyLost(String),
    /// The client and the members do not fit together, or an address is wrong. A retry does not help.
    #[error("{0}")]
    Refused(String),
    /// No member has served the request in time.
    #[error("{why}{}", if *may_be_done { "; the command may still be applied" } else { "" })]
    Unavailable {
        /// The last cause.
        why: String,
        /// Whether the command may have reached the log.
        may_be_done: bool,
    },
}

impl CallError {
    /// Whether the command may have been applied, or may still be.
    pub fn may_be_done(&self) -> bool {
        matches!(
            self,
            Self::Expired | Self::ReplyLost(_) | Self::Unavailable { may_be_done: true, .. }
        )
    }
}

/// The error for a command that a member has not applied, or not answered.
pub fn command_error(error: RequestError) -> CallError {
    match error {
        RequestError::Busy => CallError::Busy,
        RequestError::DiskFull => CallError::DiskFull,
        RequestError::TooLarge { bytes, bytes_max } => {
            CallError::TooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
        }
        RequestError::TimedOut => unavailable("no majority has answered in time", true),
        // This includes a lost reply, which the session of a client may still have.
        error => unavailable(error, error.may_be_done()),
    }
}

/// The error for a failed read, which has no effect.
pub fn read_error(error: RequestError) -> CallError {
    match command_error(error) {
        CallError::Unavailable { why, .. } => unavailable(why, false),
        error => error,
    }
}

/// A [`CallError::Unavailable`].
pub fn unavailable(why: impl std::fmt::Display, may_be_done: bool) -> CallError {
    CallError::Unavailable { why: why.to_string(), may_be_done }
}
