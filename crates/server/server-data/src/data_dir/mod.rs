//! The layout of a server's data directory (docs/operators/operations.md).
//!
//! etcd's procedures treat the folder `member` as the whole state of a member, so all files are in
//! it:
//!
//! ```text
//! member/snap          a file where etcd needs a folder, so that etcd refuses to start
//! member/driftless/    the log and the snapshots
//! member/wal/          empty: installers take a directory without it for unused
//! ```
//!
//! Earlier releases have their files in the data directory itself. They stay there until the
//! member first stops gracefully. Meanwhile, `member/driftless` is a file that says so, and
//! the file `upgraded` says that there must be a folder `member`. Both count the starts, so
//! that an older copy of that folder, which contains no data, is not taken for a restore.
//!
//! `inventory.rs` reads these folders, `decisions.rs` says what each command may do with them, and the other
//! files carry that out.

use crate::value_file::{self, Values};
use disk::{create_directory, file_options, sync};
use driftless::internal::{RealDisk, Restoring};
use driftless::{OpenError, RestoreMemberError};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

mod checked;
mod decisions;
mod disk;
mod etcd;
#[cfg(test)]
mod fault_tests;
mod fence;
mod hand_back;
mod inventory;
mod kept;
mod last_start;
mod log_dir;
mod log_records;
#[cfg(test)]
mod operator_tests;
mod owner;
#[cfg(test)]
mod programs;
mod record;
mod refusal;
mod renewal;
mod replacement;
mod replacement_names;
#[cfg(test)]
mod replacement_tests;
mod room;
#[cfg(test)]
mod simulated;
mod takeover;
#[cfg(test)]
mod tests;

pub use etcd::EtcdDir;
pub use hand_back::{HandBack, ResumeError, Resumed};
pub use inventory::{Inventory, Stage};
pub use last_start::LastStart;
pub use owner::Owner;
pub use record::Record;
pub use refusal::Refusal;
pub use renewal::{PendingRenewal, RestoredState};
pub use replacement::{Outcome, Replacement};
pub use room::{Reserved, Room};
pub use takeover::{ClusterEntry, successor_id};

const MEMBER: &str = "member";
const FILES: &str = RealDisk::SERVER_FILES;
const GUARD: &str = "member/snap";
const ETCD_LOG: &str = "member/wal";
const UPGRADED: &str = "upgraded";
const MOVING: &str = "member/moving";
const IDENTITY: &str = "identity";
const LOCK: &str = "lock";

const GUARD_TEXT: &str = "This data directory belongs to Driftless, and etcd cannot read it. This \
                          file keeps etcd from bootstrapping an empty cluster here.\n";
const POINTER_TEXT: &str = "The files of this member are in the parent of the folder `member`.\n";
const UPGRADED_TEXT: &str = "The folder `member` belongs to the files in this directory.\n";

/// Why a member cannot start in a data directory. The server has the messages.
#[derive(Debug)]
pub enum DataDirError {
    /// It belongs to etcd.
    EtcdData,
    /// It has data of both etcd and Driftless.
    MixedData,
    /// The files are where earlier releases have them, and the folder `member` does not match them.
    MemberFolderChanged,
    /// The folder `member` points to files that do not exist.
    FilesMissing,
    /// `driftless hand-back` was interrupted.
    HandingBack,
    /// It cannot be read or written.
    Open(OpenError),
}

/// A data directory that contains no data of etcd, and at most one member's data.
#[derive(Clone)]
pub struct DataDir {
    root: PathBuf,
    /// Whether the files are where earlier releases have them.
    has_released_layout: bool,
}

impl DataDir {
    fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), has_released_layout: false }
    }

    /// Examines the directory, and completes an interrupted move of its files.
    pub fn open(root: &Path) -> Result<Self, DataDirError> {
        Self::open_at(root, Self::stage_for_start(root)?)
    }

    fn stage_for_start(root: &Path) -> Result<Stage, DataDirError> {
        let inventory =
            Inventory::read(root, None).map_err(|error| DataDirError::Open(error.into()))?;
        if let Some(label) = inventory.unfinished() {
            log::error!("{}", Refusal::Unfinished(label.to_owned()));
            return Err(DataDirError::Open(OpenError::RestoreInterrupted));
        }
        Ok(inventory.stage)
    }

    fn open_at(root: &Path, stage: Stage) -> Result<Self, DataDirError> {
        let this = Self::new(root);
        match stage {
            Stage::Missing | Stage::Empty | Stage::Fenced | Stage::Node => Ok(this),
            Stage::ReleasedLayout => Ok(Self { has_released_layout: true, ..this }),
            Stage::MovingFiles => {
                this.move_files().map_err(DataDirError::Open)?;
                Self::open(root)
            }
            Stage::Etcd | Stage::Fencing => Err(DataDirError::EtcdData),
            Stage::HandingBack => Err(DataDirError::HandingBack),
            Stage::Mixed => Err(DataDirError::MixedData),
            Stage::MemberFolderChanged => Err(DataDirError::MemberFolderChanged),
            Stage::FilesMissing => Err(DataDirError::FilesMissing),
        }
    }

    fn has_log_of_etcd(&self) -> bool {
        // The folder may be the `--wal-dir` of another data directory.
        let is_ours = |name: &String| {
            name.starts_with(log_records::FOLDER) || name.starts_with(replacement_names::PREFIX)
        };
        match disk::names_in(&self.at(ETCD_LOG)) {
            Ok(names) if names.is_empty() => {
                self.at(ETCD_LOG).exists() && !self.at(GUARD).is_file()
            }
            Ok(names) => !names.iter().all(is_ours),
            Err(_) => true,
        }
    }

    /// Creates the empty folder `member/wal`.
    pub fn mark_as_used(&self) -> io::Result<()> {
        create_directory(&self.at(ETCD_LOG))
    }

    /// The directory of the log and the snapshots.
    pub fn files(&self) -> PathBuf {
        if self.has_released_layout { self.root.clone() } else { self.at(FILES) }
    }

    /// Marks the directory as one of Driftless. To be called before the node starts.
    pub fn claim(&self) -> Result<(), DataDirError> {
        if !self.has_released_layout {
            return self.write(GUARD, GUARD_TEXT).map_err(|error| DataDirError::Open(error.into()));
        }
        // A member with data also starts on a full disk.
        if let Err(error) = self.write(GUARD, GUARD_TEXT).and_then(|()| self.advance_count()) {
            let member = self.at(MEMBER);
            log::warn!("cannot create {}, which keeps etcd out: {error}", member.display());
        }
        Ok(())
    }

    /// The number in the last line of a file; 0 if there is none.
    fn count(&self, name: &str) -> u64 {
        let text = fs::read_to_string(self.at(name)).unwrap_or_default();
        text.lines().last().and_then(|line| line.parse().ok()).unwrap_or(0)
    }

    /// After a crash in between, the count in `member` is the higher one.
    fn advance_count(&self) -> io::Result<()> {
        let count = self.count(FILES) + 1;
        for (name, text) in [(FILES, POINTER_TEXT), (UPGRADED, UPGRADED_TEXT)] {
            self.write(name, "")?;
            let mut file = file_options().open(self.at(name))?;
            file.write_all(format!("{text}{count}\n").as_bytes())?;
            file.sync_all()?;
        }
        Ok(())
    }

    /// To be called when the node has stopped. Moves the files of an earlier release into the folder
    /// `member`.
    pub fn stopped(&self) {
        if !self.has_released_layout || !self.at(UPGRADED).exists() {
            return;
        }
        let files = self.at(FILES);
        match self.move_files() {
            Ok(()) => log::info!("the files of this member are now in {}", files.display()),
            Err(error) => log::warn!("cannot move the files to {}: {error}", files.display()),
        }
    }

    /// Every step can be repeated, and `UPGRADED` is removed last.
    fn move_files(&self) -> Result<(), OpenError> {
        let lock = file_options().create(true).truncate(false).open(self.at(LOCK))?;
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| OpenError::Locked)?;
        let (files, mark) = (self.at(FILES), self.at(MOVING));
        self.write(MOVING, "")?;
        if files.is_file() {
            fs::remove_file(&files)?;
        }
        create_directory(&files)?;
        for entry in fs::read_dir(&self.root)? {
            let name = entry?.file_name();
            if name.to_str().is_some_and(is_file_of_log) && !files.join(&name).exists() {
                fs::rename(self.root.join(&name), files.join(&name))?;
            }
        }
        sync(&files)?;
        // The first release would take a directory without this file for a new one.
        fs::write(self.at(IDENTITY), identity_of_newer_format())?;
        File::open(self.at(IDENTITY))?.sync_all()?;
        sync(&self.root)?;
        fs::remove_file(self.at(UPGRADED))?;
        sync(&self.root)?;
        fs::remove_file(mark)?;
        Ok(fs::remove_file(self.at(LOCK))?)
    }

    /// Creates a small file durably, unless it exists.
    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let path = self.at(name);
        if path.exists() {
            return Ok(());
        }
        let parent = path.parent().expect("the name is not empty");
        create_directory(parent)?;
        // Only the name matters.
        let _ = disk::copy(&mut text.as_bytes(), &mut disk::create_file(&path)?);
        sync(parent)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }
}

/// A data directory that is reserved for a restore. No member starts in it before the restore is
/// complete, even if this process is killed. If this is dropped before, the directory is as it was.
pub struct RestoreTarget {
    /// Completes the restore.
    pub restoring: Restoring,
    /// The value file of the new member.
    pub values: Values,
    /// Dropped after `restoring`.
    _created: Created,
}

/// The paths that a restore has created around the files, from the inside out.
struct Created {
    files: PathBuf,
    paths: Vec<PathBuf>,
}

impl RestoreTarget {
    /// Reserves a directory that is missing, empty, or left by an interrupted restore.
    pub fn reserve(root: &Path) -> Result<Self, RestoreMemberError> {
        let directory = DataDir::new(root);
        let failed = |error| RestoreMemberError::Write { directory: root.to_owned(), error };
        let inventory = Inventory::read(root, None).map_err(failed)?;
        let in_member = disk::names_in(&directory.at(MEMBER)).map_err(failed)?;
        // `Restoring` accepts the files of a node only if a restore has left them.
        if !matches!(inventory.stage, Stage::Missing | Stage::Empty | Stage::Node)
            || inventory.has_other_files
            || !inventory.replacements.is_empty()
            || in_member
                .iter()
                .any(|it| !["snap", "driftless", "wal", "lost+found"].contains(&it.as_str()))
        {
            return Err(RestoreMemberError::NotEmpty(root.to_owned()));
        }
        let paths = [directory.at(GUARD), directory.at(MEMBER), root.to_owned()];
        let paths = paths.into_iter().filter(|path| !path.exists()).collect();
        let created = Created { files: directory.files(), paths };
        let restoring = Restoring::begin(&created.files).map_err(|error| match error {
            RestoreMemberError::NotEmpty(_) => RestoreMemberError::NotEmpty(root.to_owned()),
            error => error,
        })?;
        directory.write(GUARD, GUARD_TEXT).map_err(failed)?;
        Ok(Self::new(restoring, created))
    }

    fn new(restoring: Restoring, created: Created) -> Self {
        Self { values: value_file::of_new_member(restoring.path()), restoring, _created: created }
    }

    /// The directory with the files of the new member.
    pub fn directory(&self) -> &Path {
        self.restoring.path()
    }
}

impl Drop for Created {
    fn drop(&mut self) {
        if !self.files.exists() {
            for path in &self.paths {
                let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
            }
        }
    }
}

/// Whether the log has this file or folder (docs/contributors/log-format.md), and needs it after a
/// restart.
fn is_file_of_log(name: &str) -> bool {
    [IDENTITY, "boots", "peers", "addresses", "reached", "filling", "snapshots"]
        .contains(&name.strip_suffix(".new").unwrap_or(name))
        || [last_start::LAST_START, renewal::RENEWAL, value_file::VALUES, value_file::SUSPECT]
            .contains(&name)
        || ["segment-", "free-", "corrupt-"].iter().any(|prefix| name.starts_with(prefix))
}

/// A small file of the log without content, in format 2. Both releases refuse it, and say that a
/// newer version is needed.
fn identity_of_newer_format() -> Vec<u8> {
    let mut bytes = [&b"DRIFTtwn"[..], &2_u32.to_le_bytes(), &0_u32.to_le_bytes()].concat();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(IDENTITY.as_bytes()), &bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}
