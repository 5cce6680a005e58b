//! What can fail in a takeover, and is tried while etcd can still start.

use crate::config::{ConfigError, MemberConfig};
use crate::error::{OriginError, ServeError};
use driftless_backup::{BackupError, EtcdMember};
use driftless_member::data_dir::{EtcdDir, Room, check_unused};
use std::io;

/// Fails unless the member's options and folders allow the takeover.
pub(crate) fn check_folders(config: &MemberConfig, directory: &EtcdDir) -> Result<(), ServeError> {
    let unused = config.wal_dir.as_deref().map_or(Ok(()), check_unused);
    unused.map_err(|error| ServeError::Config(ConfigError::Contradiction(error.to_string())))?;
    directory.check_movable().map_err(|error| cannot_write(config, error))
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

/// The space for a state of this size: its snapshot, and its values unless they have a file already.
pub(crate) fn room(config: &MemberConfig, directory: &EtcdDir, bytes: u64) -> io::Result<Room> {
    Room::new(&directory.member(), config.wal_dir.as_deref().filter(|it| it.exists()), bytes)
}

pub(crate) fn failed(config: &MemberConfig, error: BackupError) -> ServeError {
    OriginError::Takeover { directory: config.data_dir.clone(), error: Box::new(error) }.into()
}

pub(crate) fn cannot_write(config: &MemberConfig, error: io::Error) -> ServeError {
    let path = config.data_dir.join("member");
    failed(config, BackupError::Write { path, error })
}
