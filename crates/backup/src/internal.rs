//! Items for our other crates. They may change in any version.

use crate::{Backup, BackupError, EtcdMember, NewCluster};
use driftless_takeover::internal::EtcdLog;
use std::path::Path;

/// See `NewCluster::with_label`.
pub fn with_label(cluster: NewCluster, label: &str, revision: i64) -> NewCluster {
    cluster.with_label(label, revision)
}

/// See `Backup::successor_id`.
pub fn successor_id(backup: &Backup, secret: [u8; 32]) -> Result<u64, BackupError> {
    backup.successor_id(secret)
}

/// See `Backup::export`.
pub fn export(backup: &Backup, path: &Path) -> Result<(), BackupError> {
    backup.export(path)
}

/// See `EtcdMember::summary`.
pub fn log_summary(member: &EtcdMember) -> EtcdLog {
    member.summary()
}

/// Whether a continuous backup would take a file with this name for one of its own.
pub fn is_file_of_backup(name: &str) -> bool {
    let name = name.strip_suffix(".part").unwrap_or(name);
    let has_numbers = |prefix, suffix| {
        let numbers = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
        numbers.is_some_and(|it| it.split('-').all(|number| number.parse::<u64>().is_ok()))
    };
    has_numbers("snapshot-", ".db") || has_numbers("revisions-", ".log")
}
