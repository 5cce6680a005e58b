//! The steps of a takeover that can fail. They are tried while etcd can still start.

use crate::config::{ConfigError, MemberConfig};
use crate::error::{OriginError, ServeError};
use driftless::{OpenError, StartError};
use driftless_backup::{BackupError, EtcdMember};
use driftless_etcd_files::wal::{Digest, digests};
use driftless_server_data::data_dir::{EtcdDir, Inventory, Room};
use driftless_takeover::{Files, History, Mark, View};
use std::io;

/// Fails unless the member's options and folders allow the takeover. Returns a warning about them.
pub(crate) fn check_folders(
    config: &MemberConfig,
    directory: &EtcdDir,
) -> Result<Option<String>, ServeError> {
    let inventory = Inventory::read(&config.data_dir, config.wal_dir.as_deref());
    let inventory = inventory.map_err(|error| cannot_open(config, error.into()))?;
    if !directory.has_node().map_err(|error| cannot_open(config, error))? {
        let unused = inventory.check_no_log();
        unused
            .map_err(|error| ServeError::Config(ConfigError::Contradiction(error.to_string())))?;
    }
    directory.check_movable().map_err(|error| cannot_write(config, error))?;
    Ok(inventory.warning_of_takeover())
}

/// Fails unless this program understands all of etcd's files. It does not read the keys.
pub(crate) fn check_files(
    config: &MemberConfig,
    directory: &EtcdDir,
    files: &EtcdMember,
) -> Result<(), ServeError> {
    if files.members.is_empty() {
        return Err(OriginError::EtcdNotJoined { directory: config.data_dir.clone() }.into());
    }
    let log = directory.log(config.wal_dir.as_deref());
    files.check_takeover(&directory.database(), &log).map_err(|error| failed(config, error))
}

/// The view with which the member begins, from its directory alone.
pub(crate) fn first_view(directory: &EtcdDir, etcd: &EtcdMember, files: &Files) -> View {
    let mut history = History::new(etcd.committed());
    directory.record().add_earlier_history(files.log.last, &mut history);
    View::new(etcd.log.metadata.node_id, files, history)
}

/// The marks of the entries in etcd's log, in batches, the newest first.
pub(crate) fn marks_of_log(
    config: &MemberConfig,
    directory: &EtcdDir,
) -> impl Iterator<Item = Vec<(u64, Mark)>> + use<> {
    let mut logs = vec![digests(&directory.log(config.wal_dir.as_deref()), false)];
    if directory.record().lacks_earlier_marks() {
        // The donor's log may have replaced their other entries.
        let earlier = directory.earlier_logs(config.wal_dir.as_deref());
        logs.extend(earlier.iter().map(|log| digests(log, true)));
    }
    let mark = |(index, digest)| match digest {
        Digest::Request(digest) => (index, Mark::Request(digest)),
        Digest::Translated(digest) => (index, Mark::Translated(digest)),
        Digest::Other => (index, Mark::Other),
    };
    logs.into_iter().flatten().map(move |batch| batch.into_iter().map(mark).collect())
}

/// The space for a state of this size: its snapshot, and as much again, which the log keeps free for the next one.
pub(crate) fn space_reservation(
    config: &MemberConfig,
    directory: &EtcdDir,
    state_bytes: u64,
) -> io::Result<Room> {
    let wal_dir = config.wal_dir.as_deref().filter(|it| it.exists());
    Room::new(&directory.member(), wal_dir, 2 * state_bytes)
}

pub(crate) fn failed(config: &MemberConfig, error: BackupError) -> ServeError {
    OriginError::Takeover { directory: config.data_dir.clone(), error: Box::new(error) }.into()
}

pub(crate) fn cannot_open(config: &MemberConfig, error: OpenError) -> ServeError {
    ServeError::Start(StartError::Data { directory: config.data_dir.clone(), error })
}

pub(crate) fn cannot_write(config: &MemberConfig, error: io::Error) -> ServeError {
    let path = config.data_dir.join("member");
    failed(config, BackupError::Write { path, error })
}
