//! The leases and their changes, as they are reported to a [`Lessor`](super::Lessor).

use super::command::GrantId;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

pub(crate) type ChangeQueue = Mutex<Vec<LeaseChange>>;

/// Called after a change of the leases.
pub(crate) type LeaseHook = Box<dyn Fn() + Send + Sync>;

/// A lease, as replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseState {
    /// The lease.
    pub grant: GrantId,
    /// Its TTL in seconds.
    pub ttl: i64,
    /// The value of the lease clock at which it expires. `None`: it was renewed recently, and its
    /// expiry is not recorded.
    pub expiry_ms: Option<u64>,
}

/// A change of the leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// A lease was granted.
    Granted {
        /// The lease.
        grant: GrantId,
        /// Its TTL in seconds.
        ttl: i64,
    },
    /// A lease was revoked, or has expired.
    Ended(GrantId),
}

/// The leases when a lessor begins, and their later changes.
pub struct ManagedLeases {
    /// The lease clock.
    pub clock_ms: u64,
    /// All leases.
    pub leases: Vec<LeaseState>,
    /// The changes after that.
    pub changes: LeaseChanges,
}

/// The changes of the leases, in order. They are collected until this is dropped, or until the
/// lessor of another leader begins.
pub struct LeaseChanges(pub(crate) Arc<ChangeQueue>);

impl LeaseChanges {
    /// Returns the changes since the last call.
    pub fn take(&self) -> Vec<LeaseChange> {
        std::mem::take(&mut self.0.lock())
    }
}

impl fmt::Debug for LeaseChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeaseChanges").finish_non_exhaustive()
    }
}

impl fmt::Debug for ManagedLeases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (clock_ms, leases) = (self.clock_ms, self.leases.len());
        f.debug_struct("ManagedLeases")
            .field("clock_ms", &clock_ms)
            .field("leases", &leases)
            .finish_non_exhaustive()
    }
}
