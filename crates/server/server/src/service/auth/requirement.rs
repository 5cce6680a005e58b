//! The rights that a client needs for each method while authentication is enabled.
//!
//! The `match` has no default, so a new method does not compile without a decision here.

use crate::grpc::Method;
use crate::service::call::decode;
use bytes::Bytes;
use driftless_etcd_api as pb;

/// The rights that a client needs for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    /// Nothing, not even a user.
    Nothing,
    /// Any user.
    User,
    /// A user with the role `root`.
    Root,
    /// Permissions for the keys in the request. The store checks them: it refuses commands and reads of
    /// keys without a user, and those that the user may not make.
    Keys,
    /// Permissions for the keys in each message of the stream, because they may change while it is open.
    KeysOfMessages,
}

/// Whether the requirement is checked again when the answer is complete, because the answer may come
/// from a later state than the first check. That is so unless the store checks the call itself, or the
/// call has changed something and must not be reported as refused.
pub(crate) fn is_checked_again(method: Method, requirement: Requirement) -> bool {
    matches!(requirement, Requirement::User | Requirement::Root)
        && (method, requirement) != (Method::Alarm, Requirement::Root)
        && !matches!(
            method,
            Method::Compact
                | Method::LeaseGrant
                | Method::MemberAdd
                | Method::MemberRemove
                | Method::MemberUpdate
                | Method::MemberPromote
                | Method::MoveLeader
                | Method::ChooseState
                | Method::Standby
                | Method::AuthEnable
                | Method::AuthDisable
                | Method::UserAdd
                | Method::UserDelete
                | Method::UserChangePassword
                | Method::UserGrantRole
                | Method::UserRevokeRole
                | Method::RoleAdd
                | Method::RoleDelete
                | Method::RoleGrantPermission
                | Method::RoleRevokePermission
        )
}

/// The rights that a client needs for a call of this method. `message` is empty for streams.
#[expect(clippy::match_same_arms, reason = "methods with the same reason are together")]
pub(crate) fn requirement(method: Method, message: &Bytes) -> Requirement {
    match method {
        Method::Range
        | Method::Put
        | Method::DeleteRange
        | Method::Txn
        | Method::RangeStream
        | Method::LeaseRevoke => Requirement::Keys,
        Method::Watch | Method::LeaseKeepAlive => Requirement::KeysOfMessages,
        // They consist of transactions and reads, which the store checks.
        Method::Campaign
        | Method::Proclaim
        | Method::Leader
        | Method::Observe
        | Method::Resign
        | Method::Lock
        | Method::Unlock => Requirement::Keys,
        // The store also checks the keys of leases, if the response depends on them.
        Method::LeaseGrant | Method::LeaseTimeToLive | Method::LeaseLeases => Requirement::User,
        Method::MemberList | Method::Status => Requirement::User,
        Method::Alarm => {
            let action = decode::<pb::AlarmRequest>(message.clone()).map(|alarm| alarm.action);
            let reads = action == Ok(pb::AlarmAction::Get as i32);
            if reads { Requirement::User } else { Requirement::Root }
        }
        Method::MemberAdd
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote
        | Method::MoveLeader
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::Snapshot
        // It deletes the history of all keys.
        | Method::Compact
        // Key prefixes are part of the answer.
        | Method::Load
        | Method::ChooseState
        | Method::Standby
        | Method::Downgrade => Requirement::Root,
        // Users may read their own roles, and the permissions of these.
        Method::UserGet | Method::RoleGet => Requirement::User,
        Method::AuthEnable
        | Method::AuthDisable
        | Method::UserAdd
        | Method::UserList
        | Method::UserDelete
        | Method::UserChangePassword
        | Method::UserGrantRole
        | Method::UserRevokeRole
        | Method::RoleAdd
        | Method::RoleList
        | Method::RoleDelete
        | Method::RoleGrantPermission
        | Method::RoleRevokePermission => Requirement::Root,
        Method::Authenticate | Method::AuthStatus => Requirement::Nothing,
        Method::HealthCheck | Method::HealthWatch => Requirement::Nothing,
    }
}
