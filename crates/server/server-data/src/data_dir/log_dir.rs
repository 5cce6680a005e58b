//! `--wal-dir`: the segments of the log in a folder outside the data directory.
//!
//! The two folders name each other, so that every tool finds the log, and notices a wrong option, a missing
//! volume or a copy:
//!
//! ```text
//! member/driftless/log-folder    the path of the folder with the segments
//! member/driftless/log-id        a random ID of the log
//! WAL_DIR/driftless/owner        the same ID, and the data directory that has last used the log
//! ```
//!
//! Release 0.1.4 has written only the first file; the next start adds the others. The identity and the file
//! `reached` stay in the data directory. With them, the log refuses segments of another member and outdated ones.

use super::decisions::LogStep;
use super::disk::{self, create_directory, file_options, naming, remove, rename, replace, sync};
use super::log_records::{DATA_SIDE, DataSide, FOLDER, LOG_SIDE, LogSide, STAGED, segments_in};
use super::{DataDir, Inventory, LOCK, Refusal, checked};
use driftless::internal::RealDisk;
use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

impl DataDir {
    /// Makes the log use `wal_dir`, and moves it there if it is in the data directory. To be called
    /// before the log is opened or created. It can be repeated after a crash.
    pub fn place_log(&self, wal_dir: Option<&Path>) -> Result<(), Refusal> {
        if wal_dir.is_some() && self.has_released_layout {
            log::warn!(
                "--wal-dir: the log stays in the data directory while this member can be rolled back to \
                 an earlier release (docs/operators/upgrades.md)"
            );
            return Ok(());
        }
        let _lock = wal_dir.map(|_| lock(&self.files())).transpose()?;
        let inventory = Inventory::read(&self.root, wal_dir)?;
        self.move_log(&inventory)?;
        // A hand-back needs this option from the moment at which the member has data.
        if inventory.given_inside.is_some() && !inventory.has_identity {
            self.record_log(wal_dir)?;
        }
        Ok(())
    }

    /// Checks that a recovery would write to this member's own log, and records a new path of that log.
    pub fn prepare_recovery(root: &Path, wal_dir: Option<&Path>) -> Result<(), Refusal> {
        match Inventory::read(root, wal_dir)?.check_recovery()? {
            Some(moved) => Self::new(root).place_log(Some(moved)),
            None => Ok(()),
        }
    }

    /// Takes the [`LogStep`]. No member may run.
    pub(super) fn move_log(&self, inventory: &Inventory) -> Result<(), Refusal> {
        let (files, step) = (self.files(), inventory.log_step()?);
        let (LogStep::Copy(wal_dir) | LogStep::Rename(wal_dir) | LogStep::Record(wal_dir)) = step
        else {
            return Ok(());
        };
        let (folder, staged) = (wal_dir.join(FOLDER), wal_dir.join(STAGED));
        if matches!(step, LogStep::Copy(_)) {
            copy_segments(&files, &staged)?;
            tie(&files, &staged, &inventory.root)?;
        }
        if RealDisk::log_folder(&files)?.as_ref() != Some(&folder) {
            let path = files.join(RealDisk::LOG_FOLDER);
            replace(&path, &path.with_extension("new"), folder.as_os_str().as_bytes())?;
            log::info!("the log of this member is now in {}", folder.display());
        }
        sync(&files)?;
        if !matches!(step, LogStep::Record(_)) {
            remove(&folder.join(LOG_SIDE))?;
            rename(&staged, &folder)?;
        }
        // The originals are removed only when the record and the copies are durable.
        sync(wal_dir)?;
        segments_in(&files)?.iter().try_for_each(|name| remove(&files.join(name)))?;
        Ok(sync(&files)?)
    }

    /// Updates the records that only other commands need. To be called when the log has opened, because that
    /// shows it to be this member's.
    pub fn record_log(&self, wal_dir: Option<&Path>) -> io::Result<()> {
        let inventory = Inventory::read(&self.root, wal_dir)?;
        if let Some(named) = &inventory.named {
            return tie(&self.files(), &named.path.join(FOLDER), &inventory.root);
        }
        let wal_dir_inside =
            inventory.given_inside.filter(|it| it != Path::new("wal") && !self.has_released_layout);
        update_data_side(&self.files(), &DataSide { log_id: None, wal_dir_inside })
    }
}

/// Gives both folders the same ID, and names the data directory in the folder of the log.
fn tie(files: &Path, folder: &Path, root: &Path) -> io::Result<()> {
    let owner = LogSide::read(folder);
    let known =
        DataSide::read(files).and_then(|it| it.log_id).or(owner.as_ref().map(|it| it.log_id));
    let log_id = known.map_or_else(getrandom::u64, Ok)?;
    update_data_side(files, &DataSide { log_id: Some(log_id), wal_dir_inside: None })?;
    let wanted = LogSide { log_id, data_dir: root.to_string_lossy().into_owned() };
    if owner.as_ref() != Some(&wanted) {
        checked::write(&folder.join(LOG_SIDE), &wanted)?;
    }
    sync(folder)
}

fn update_data_side(files: &Path, wanted: &DataSide) -> io::Result<()> {
    if DataSide::read(files).unwrap_or_default() != *wanted {
        checked::write(&files.join(DATA_SIDE), wanted)?;
    }
    if *wanted == DataSide::default() { Ok(()) } else { sync(files) }
}

fn lock(files: &Path) -> io::Result<File> {
    create_directory(files)?;
    let path = files.join(LOCK);
    let lock = file_options().create(true).truncate(false).open(&path).map_err(naming(&path))?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| io::Error::other("the data directory is in use by another process"))?;
    Ok(lock)
}

fn copy_segments(from: &Path, to: &Path) -> io::Result<()> {
    remove(to)?;
    create_directory(to)?;
    for name in segments_in(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        let mut original = File::open(&from).map_err(naming(&from))?;
        disk::copy(&mut original, &mut disk::create_file(&to)?).map_err(naming(&to))?;
        sync(&to)?;
    }
    Ok(())
}
