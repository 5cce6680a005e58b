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

/// See `EtcdMember::load_in_place`.
pub fn load_in_place(member: &EtcdMember, values_directory: &Path) -> Result<Backup, BackupError> {
    member.load_in_place(values_directory)
}

/// See `continuous::directory::is_own_file`.
pub fn is_file_of_backup(name: &str) -> bool {
    crate::continuous::directory::is_own_file(name)
}
