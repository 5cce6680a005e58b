//! The permissions of a caller: the rules for all commands and reads.

use crate::auth::{AuthError, AuthTable, Caller, KeyRights, User};
use crate::command::{Command, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use crate::key_value::RangeEnd;
use crate::lease::LeaseCommand;
use crate::lease::table::LeaseTable;
use crate::reader::Reader;
use crate::store::StoreState;

impl AuthTable {
    /// Checks that a request has a valid user.
    pub fn check_user(&self, caller: Option<&Caller>) -> Result<(), AuthError> {
        self.find(caller).map(drop)
    }

    /// Checks that the user of a request has the role `root`.
    pub fn check_root(&self, caller: Option<&Caller>) -> Result<(), AuthError> {
        match self.find(caller)? {
            Some(user) if !user.is_root() => Err(AuthError::PermissionDenied),
            _ => Ok(()),
        }
    }

    /// The user of a request. `None` while authentication is disabled.
    fn find(&self, caller: Option<&Caller>) -> Result<Option<&User>, AuthError> {
        if !self.is_enabled() {
            return Ok(None);
        }
        let caller = caller.ok_or(AuthError::UserEmpty)?;
        let user = self.user(&caller.user)?;
        if caller.revision < user.since() { Err(AuthError::OldRevision) } else { Ok(Some(user)) }
    }
}

/// The rights of a caller in one state of the store.
pub(crate) struct Rights<'a> {
    /// `None`: everything.
    keys: Option<&'a KeyRights>,
    leases: &'a LeaseTable,
    existence: Existence,
}

/// Whether a user who may write a key, but not read it, can find out whether it exists.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Existence {
    /// A write whose answer depends on it needs the permission to read, too.
    Hidden,
    /// As in etcd.
    Shown,
}

impl StoreState {
    /// The rights of the user of a request.
    #[inline]
    pub(crate) fn rights(&self, caller: Option<&Caller>) -> Result<Rights<'_>, AuthError> {
        let table = &*self.auth.table;
        let keys = if table.is_enabled() {
            match table.find(caller) {
                Ok(user) => user.filter(|user| !user.is_root()).map(|user| table.key_rights(user)),
                // As in etcd.
                Err(AuthError::UserNotFound) => return Err(AuthError::PermissionDenied),
                Err(error) => return Err(error),
            }
        } else {
            None
        };
        Ok(Rights { keys, leases: &self.leases, existence: Existence::Hidden })
    }

    /// Checks that a command may be executed on behalf of this caller.
    #[expect(clippy::match_same_arms, reason = "each has its own reason")]
    pub(crate) fn check_command(
        &self,
        caller: Option<&Caller>,
        command: &Command,
    ) -> Result<(), AuthError> {
        match command {
            Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) => {
                self.rights(caller)?.write_of_keys(command)
            }
            Command::Auth(_) | Command::Standby(_) | Command::Alarm { .. } => {
                self.auth.table.check_root(caller)
            }
            Command::Lease(lease) => match lease {
                LeaseCommand::Grant { .. } => self.auth.table.check_user(caller),
                LeaseCommand::Revoke { id } => self.rights(caller)?.write_lease(*id),
                // Only the lessor of a member proposes these.
                LeaseCommand::TakeOver { .. }
                | LeaseCommand::Checkpoint(_)
                | LeaseCommand::Expire(_) => Ok(()),
            },
            // Members compact automatically. The server checks the user of a client that compacts.
            Command::Compact(_) => Ok(()),
            // Only members propose these.
            Command::Publish(_) | Command::Declare { .. } | Command::Renew(_) => Ok(()),
        }
    }
}

impl Reader {
    /// Whether etcd executes a put, a deletion or a transaction for this user. Used to apply its log.
    ///
    /// This store refuses more: it also hides from the user which keys exist.
    pub fn may_write_in_etcd(&self, command: &Command) -> bool {
        let state = self.shared().state.read();
        let rights = state.rights(self.caller());
        let rights = rights.map(|rights| Rights { existence: Existence::Shown, ..rights });
        rights.is_ok_and(|rights| rights.write_of_keys(command).is_ok())
    }
}

impl Rights<'_> {
    fn write_of_keys(&self, command: &Command) -> Result<(), AuthError> {
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.delete_range(delete),
            Command::Txn(txn) => self.txn(txn),
            _ => Err(AuthError::PermissionDenied),
        }
    }

    #[inline]
    pub(crate) fn read(&self, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        let end = RangeEnd::from_range_end(range_end);
        allowed(self.keys.is_none_or(|keys| keys.read.contains(key, end)))
    }

    fn write(&self, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        let end = RangeEnd::from_range_end(range_end);
        allowed(self.keys.is_none_or(|keys| keys.write.contains(key, end)))
    }

    /// A user that can end or renew a lease decides about its keys. So this needs the
    /// permission to write all of them.
    pub(crate) fn write_lease(&self, id: i64) -> Result<(), AuthError> {
        let Some(keys) = self.keys else { return Ok(()) };
        allowed(
            self.leases.attached_keys(id).is_none_or(|attached| keys.write.contains_all(attached)),
        )
    }

    /// Needs the permission to read all keys of a lease.
    pub(crate) fn read_lease(&self, id: i64) -> Result<(), AuthError> {
        let Some(keys) = self.keys else { return Ok(()) };
        allowed(
            self.leases.attached_keys(id).is_none_or(|attached| keys.read.contains_all(attached)),
        )
    }

    /// Needs the permission to read all keys of all leases.
    pub(crate) fn read_all_leases(&self) -> Result<(), AuthError> {
        let Some(keys) = self.keys else { return Ok(()) };
        allowed(self.leases.all_attached_keys().all(|attached| keys.read.contains_all(attached)))
    }

    fn put(&self, put: &PutRequest) -> Result<(), AuthError> {
        self.write(&put.key, &[])?;
        if put.lease != 0 {
            // The key will be deleted with the lease, so the user must be able to revoke it.
            self.write_lease(put.lease)?;
        }
        // With one of the last two options, the put fails if the key does not exist.
        let shows_existence = put.ignore_value || put.ignore_lease;
        if put.prev_kv || shows_existence && self.existence == Existence::Hidden {
            self.read(&put.key, &[])
        } else {
            Ok(())
        }
    }

    fn delete_range(&self, delete: &DeleteRangeRequest) -> Result<(), AuthError> {
        self.write(&delete.key, &delete.range_end)?;
        // The answer contains the number of deleted keys.
        if delete.prev_kv || self.existence == Existence::Hidden {
            self.read(&delete.key, &delete.range_end)
        } else {
            Ok(())
        }
    }

    /// Both branches are checked, because the response shows which one was executed.
    pub(crate) fn txn(&self, txn: &TxnRequest) -> Result<(), AuthError> {
        if self.keys.is_none() {
            return Ok(());
        }
        for compare in &txn.compare {
            self.read(&compare.key, &compare.range_end)?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            RequestOp::Range(range) => self.read(&range.key, &range.range_end),
            RequestOp::Put(put) => self.put(put),
            RequestOp::DeleteRange(delete) => self.delete_range(delete),
            RequestOp::Txn(nested) => self.txn(nested),
        })
    }
}

fn allowed(is_allowed: bool) -> Result<(), AuthError> {
    if is_allowed { Ok(()) } else { Err(AuthError::PermissionDenied) }
}
