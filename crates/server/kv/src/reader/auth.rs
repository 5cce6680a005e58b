//! Reads users and roles, and reads the store on behalf of a user.

use super::Reader;
use crate::auth::{AuthError, AuthTable, Caller};
use crate::reply::ReadError;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Reader {
    /// A reader for the requests of this user. Reads that the user may not make are refused.
    ///
    /// A reader without a user refuses the reads of keys while authentication is enabled.
    #[must_use]
    pub fn with_caller(&self, caller: Option<Arc<Caller>>) -> Self {
        let mut reader = self.clone();
        reader.caller = caller;
        reader
    }

    /// The user of this reader.
    pub fn caller(&self) -> Option<&Caller> {
        self.caller.as_deref()
    }

    /// The users and roles.
    pub fn auth(&self) -> Arc<AuthTable> {
        Arc::clone(&self.shared().state.read().auth.table)
    }

    /// Changes with every change of users and roles: the auth revision, or 0 while authentication is
    /// disabled. It is never older than data that was read before.
    pub fn auth_epoch(&self) -> u64 {
        self.auth_epoch.load(Ordering::Acquire)
    }

    /// Checks that the user may read all keys of a range. For watches, which read
    /// [`Reader::events`].
    pub fn check_range(&self, key: &[u8], range_end: &[u8]) -> Result<(), AuthError> {
        self.shared().state.read().rights(self.caller())?.read(key, range_end)
    }

    /// Checks that the user may renew a lease, which keeps its keys.
    pub fn check_renewal(&self, id: i64) -> Result<(), AuthError> {
        self.shared().state.read().rights(self.caller())?.write_lease(id)
    }

    /// The keys that are attached to a lease, in order.
    pub fn lease_keys(&self, id: i64) -> Result<Vec<Bytes>, ReadError> {
        let state = self.shared().state.read();
        state.rights(self.caller())?.read_lease(id)?;
        Ok(state.leases.keys(id).map(Bytes::copy_from_slice).collect())
    }

    /// The IDs of all leases, in order. As in etcd, the user must be able to read the keys of all of
    /// them.
    pub fn lease_ids(&self) -> Result<Vec<i64>, ReadError> {
        let records = {
            let state = self.shared().state.read();
            state.rights(self.caller())?.read_all_leases()?;
            state.leases.records.clone()
        };
        let mut ids: Vec<i64> = records.iter().map(|(grant, _)| grant.id).collect();
        ids.sort_unstable();
        Ok(ids)
    }
}
