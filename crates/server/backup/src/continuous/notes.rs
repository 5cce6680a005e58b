//! [`Notes`]: what the log says about the state that a watch does not report.

use crate::BackupError;
use crate::database::DatabaseFile;
use driftless_etcd_files::schema::RawAuth;
use prost::Message;

/// Further fields of a [`LogRecord`](super::LogRecord). Logs of earlier releases lack them.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Notes {
    /// The leases that have ended since the last record without events.
    #[prost(int64, repeated, tag = "5")]
    pub(super) ended_leases: Vec<i64>,
    /// Whether the record names all leases.
    #[prost(bool, tag = "6")]
    pub(super) has_all_leases: bool,
    /// A [`UsersVersion`]; 0: the cluster does not tell it. As the last field, it keeps a record from
    /// ending with zeros, which look like an incomplete write.
    #[prost(uint64, tag = "7")]
    pub(super) users: u64,
}

/// Identifies the users, the roles and whether authentication is enabled, within one history. It
/// increases with each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsersVersion(u64);

impl UsersVersion {
    /// The users have changed near this moment.
    pub(super) const UNKNOWN: Self = Self(1);

    /// To enable authentication is the only change that does not increase the auth revision.
    pub(crate) fn new(auth_revision: u64, is_enabled: bool) -> Self {
        Self(auth_revision.saturating_mul(2).saturating_add(2 + u64::from(is_enabled)))
    }

    pub(super) fn of_snapshot(file: &DatabaseFile) -> Result<Self, BackupError> {
        let buckets = file.read(RawAuth::read)?;
        Ok(Self::new(buckets.revision(), buckets.is_enabled()))
    }
}

impl Notes {
    pub(super) fn of(users: Option<UsersVersion>) -> Self {
        Self { users: users.map_or(0, |version| version.0), ..Self::default() }
    }

    pub(super) fn users_version(&self) -> Option<UsersVersion> {
        (self.users != 0).then_some(UsersVersion(self.users))
    }
}
