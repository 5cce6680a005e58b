//! Applies the entries of etcd's write-ahead log that its database does not contain.
//!
//! The result of each request must be the same as in etcd, because the revisions depend on it. So a
//! request that etcd refused when it applied it has no effect here either.

use crate::{BackupError, auth};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use driftless::machine::{AppliedPosition, Batch, StateMachine as _};
use driftless_etcd_api as pb;
use driftless_etcd_api::store as convert;
use driftless_etcd_files::wal::LogEntry;
use driftless_kv::auth::{AuthCommand, Caller, PasswordHash, User};
use driftless_kv::check::{check_delete_range, check_put, check_txn};
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{Command, Store};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The numbers of the requests in `etcdserverpb.InternalRaftRequest`.
pub(crate) mod request {
    /// Changes the attributes of a member, in etcd 3.5.
    pub(crate) const V2: u32 = 2;
    pub(crate) const PUT: u32 = 4;
    pub(crate) const DELETE_RANGE: u32 = 5;
    pub(crate) const TXN: u32 = 6;
    pub(crate) const COMPACTION: u32 = 7;
    pub(crate) const LEASE_GRANT: u32 = 8;
    pub(crate) const LEASE_REVOKE: u32 = 9;
    pub(crate) const ALARM: u32 = 10;
    /// Not a request: its user.
    pub(crate) const HEADER: u32 = 100;
    pub(crate) const AUTH_ENABLE: u32 = 1000;
    pub(crate) const AUTH_DISABLE: u32 = 1011;
    pub(crate) const USER_ADD: u32 = 1100;
    pub(crate) const USER_DELETE: u32 = 1101;
    pub(crate) const USER_CHANGE_PASSWORD: u32 = 1103;
    pub(crate) const USER_GRANT_ROLE: u32 = 1104;
    pub(crate) const USER_REVOKE_ROLE: u32 = 1105;
    pub(crate) const ROLE_ADD: u32 = 1200;
    pub(crate) const ROLE_DELETE: u32 = 1201;
    pub(crate) const ROLE_GRANT_PERMISSION: u32 = 1203;
    pub(crate) const ROLE_REVOKE_PERMISSION: u32 = 1204;
    /// Reads, logins, the remaining time of leases, and data about members and versions.
    pub(crate) const WITHOUT_EFFECT: [u32; 13] =
        [3, 11, HEADER, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900];
}

/// `etcdserverpb.RequestHeader`.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Header {
    /// The user. Empty: none.
    #[prost(string, tag = "2")]
    pub(crate) user: String,
    /// The auth revision at which the user was authenticated.
    #[prost(uint64, tag = "3")]
    pub(crate) auth_revision: u64,
}

/// Applies the entries to the store.
pub(crate) fn replay(
    store: &mut Store,
    entries: &[LogEntry],
    alarms: &[pb::AlarmMember],
) -> Result<(), BackupError> {
    let mut alarms = Alarms::new(alarms);
    if alarms.is_corrupt() {
        return Err(BackupError::Corrupt);
    }
    for entry in entries {
        // Other entries change the members, or begin a term.
        if entry.kind != 0 || entry.data.is_empty() {
            continue;
        }
        let invalid = || BackupError::Entry { index: entry.index };
        let fields = entry.requests().ok_or_else(invalid)?;
        if fields.iter().any(|(number, _)| *number == request::V2) {
            continue;
        }
        let header = fields.iter().find(|(number, _)| *number == request::HEADER);
        let header = header.map_or(Some(Header::default()), |(_, header)| decode(header.clone()));
        let header = header.ok_or_else(invalid)?;
        for (number, message) in fields {
            if let Some(command) = command(number, message, &mut alarms).ok_or_else(invalid)? {
                apply(store, &command, &header);
            }
        }
        if alarms.is_corrupt() {
            return Err(BackupError::Corrupt);
        }
        let reader = store.reader();
        while reader.sweep() | reader.transfer_values() {}
    }
    Ok(())
}

/// Applies a command, unless its user was not allowed to execute it.
fn apply(store: &mut Store, command: &Command, header: &Header) {
    let caller = if store.reader().auth().is_enabled() {
        let Some(caller) = caller(store, command, header) else { return };
        Some(caller)
    } else {
        None
    };
    // The position is not part of the state.
    let through = AppliedPosition { term: 1, index: 1 };
    let commands = [command.encode_for(caller.as_ref())];
    store.apply(&Batch { through, ..Batch::new(&commands) });
}

/// The user on whose behalf the store executes a command while authentication is enabled. `None` if
/// etcd refused the request.
///
/// The rules for writes of keys and for outdated credentials differ, so those of etcd
/// (`server/etcdserver/apply/auth.go`) are checked here.
fn caller(store: &Store, command: &Command, header: &Header) -> Option<Caller> {
    let table = store.reader().auth();
    // No credentials of this revision are outdated.
    let caller = |user: &str| Caller { user: user.to_owned(), revision: u64::MAX };
    let root = || caller("root");
    let is_root = || table.user(&header.user).is_ok_and(User::is_root);
    match command {
        // etcd does not check the users of these requests again.
        Command::Compact(_) | Command::Lease(LeaseCommand::Grant { .. }) => Some(root()),
        // etcd revokes a lease without keys for every caller.
        Command::Lease(LeaseCommand::Revoke { id }) if !is_root() => {
            let keys = store.reader().with_caller(Some(Arc::new(root()))).lease_keys(*id);
            if keys.is_ok_and(|keys| keys.is_empty()) {
                return Some(root());
            }
            (header.auth_revision >= table.revision()).then(|| caller(&header.user))
        }
        Command::Lease(_) | Command::Auth(_) => Some(caller(&header.user)),
        _ => {
            let reader = store.reader().with_caller(Some(Arc::new(caller(&header.user))));
            let is_current = header.auth_revision >= table.revision();
            (is_current && reader.may_write_in_etcd(command)).then(root)
        }
    }
}

/// Converts a request. The outer `None` means that it is invalid or not supported, the inner one that
/// it does not change the store.
#[expect(clippy::option_option, reason = "both can be missing")]
fn command(number: u32, message: Bytes, alarms: &mut Alarms) -> Option<Option<Command>> {
    // While the space is exhausted, etcd refuses requests that need more.
    let is_full = alarms.has(pb::AlarmType::Nospace);
    Some(match number {
        request::PUT => {
            let put = convert::put(decode(message)?);
            check_put(&put).ok()?;
            (!is_full).then_some(Command::Put(put))
        }
        request::DELETE_RANGE => {
            let delete = convert::delete_range(decode(message)?);
            check_delete_range(&delete).ok()?;
            Some(Command::DeleteRange(delete))
        }
        request::TXN => {
            let txn = convert::txn(decode(message)?).ok()?;
            check_txn(&txn, usize::MAX).ok()?;
            (!is_full || !txn.puts()).then_some(Command::Txn(txn))
        }
        request::COMPACTION => Some(Command::Compact(convert::compact(decode(message)?))),
        request::LEASE_GRANT => {
            let pb::LeaseGrantRequest { id, ttl } = decode(message)?;
            (!is_full).then_some(Command::Lease(LeaseCommand::Grant { id, ttl }))
        }
        request::LEASE_REVOKE => {
            let pb::LeaseRevokeRequest { id } = decode(message)?;
            Some(Command::Lease(LeaseCommand::Revoke { id }))
        }
        request::ALARM => {
            alarms.apply(decode(message)?);
            None
        }
        _ => auth_command(number, message)?.map(Command::Auth),
    })
}

/// Converts a change of users and roles, like [`command`].
#[expect(clippy::option_option, reason = "as in `command`")]
fn auth_command(number: u32, message: Bytes) -> Option<Option<AuthCommand>> {
    Some(Some(match number {
        request::AUTH_ENABLE => AuthCommand::Enable { token_key: auth::NO_TOKEN_KEY },
        request::USER_ADD => {
            let pb::AuthUserAddRequest { name, password, options, hashed_password } =
                decode(message)?;
            let has_password = !options.is_some_and(|options| options.no_password);
            let password =
                if has_password { Some(hash(&password, &hashed_password)?) } else { None };
            AuthCommand::AddUser { name, password }
        }
        request::USER_CHANGE_PASSWORD => {
            let pb::AuthUserChangePasswordRequest { name, password, hashed_password } =
                decode(message)?;
            let password = hash(&password, &hashed_password)?;
            AuthCommand::ChangePassword { name, password }
        }
        request::AUTH_DISABLE => AuthCommand::Disable,
        request::USER_DELETE => {
            let pb::AuthUserDeleteRequest { name } = decode(message)?;
            AuthCommand::DeleteUser { name }
        }
        request::USER_GRANT_ROLE => {
            let pb::AuthUserGrantRoleRequest { user, role } = decode(message)?;
            AuthCommand::GrantRole { user, role }
        }
        request::USER_REVOKE_ROLE => {
            let pb::AuthUserRevokeRoleRequest { name, role } = decode(message)?;
            AuthCommand::RevokeRole { user: name, role }
        }
        request::ROLE_ADD => {
            let pb::AuthRoleAddRequest { name } = decode(message)?;
            AuthCommand::AddRole { name }
        }
        request::ROLE_DELETE => {
            let pb::AuthRoleDeleteRequest { role } = decode(message)?;
            AuthCommand::DeleteRole { name: role }
        }
        request::ROLE_GRANT_PERMISSION => {
            let pb::AuthRoleGrantPermissionRequest { name, perm } = decode(message)?;
            let Some(permission) = perm else { return Some(None) };
            AuthCommand::GrantPermission {
                role: name,
                permission: convert::key_permission(permission)?,
            }
        }
        request::ROLE_REVOKE_PERMISSION => {
            let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = decode(message)?;
            AuthCommand::RevokePermission { role, key, range_end }
        }
        _ => return request::WITHOUT_EFFECT.contains(&number).then_some(None),
    }))
}

/// The hash of a new password. `None` if the request contains the password itself, as in etcd 3.4: each
/// member then had another hash.
fn hash(password: &str, hashed: &str) -> Option<PasswordHash> {
    if !password.is_empty() && hashed.is_empty() {
        return None;
    }
    String::from_utf8(STANDARD.decode(hashed).ok()?).ok().map(PasswordHash)
}

fn decode<M: Message + Default>(message: Bytes) -> Option<M> {
    M::decode(message).ok()
}

/// The active alarms: their members and types.
struct Alarms(BTreeSet<(u64, i32)>);

impl Alarms {
    fn new(active: &[pb::AlarmMember]) -> Self {
        Self(active.iter().map(|alarm| (alarm.member_id, alarm.alarm)).collect())
    }

    fn apply(&mut self, request: pb::AlarmRequest) {
        let alarm = (request.member_id, request.alarm);
        if request.action == pb::AlarmAction::Activate as i32 {
            self.0.insert(alarm);
        } else if request.action == pb::AlarmAction::Deactivate as i32 {
            self.0.remove(&alarm);
        }
    }

    fn has(&self, kind: pb::AlarmType) -> bool {
        self.0.iter().any(|(_, active)| *active == kind as i32)
    }

    fn is_corrupt(&self) -> bool {
        self.has(pb::AlarmType::Corrupt)
    }
}
