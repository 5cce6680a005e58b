//! Snapshot files. Threads other than that of the log may use them.
//!
//! A snapshot is written to a file with the suffix `.part`, synced, and then renamed. So a
//! file without that suffix is complete. It belongs to the group only once a record of the log
//! names it; the previous snapshot must be kept until that record is durable.

mod format;
mod reader;
mod writer;

pub use reader::SnapshotReader;
pub use writer::SnapshotWriter;

use crate::api::SnapshotMeta;
use crate::disk::Disk;
use crate::error::Damage;
use driftless_raft::{GroupId, Position};
use std::io;

pub(crate) const DIRECTORY: &str = "snapshots";
/// An empty file. It says that the log may name a position that only the state machine has stored.
pub(crate) const HAS_CHECKPOINTS: &str = "has-checkpoints";

/// The snapshots of all groups of a node.
#[derive(Clone, Debug)]
pub struct SnapshotStore<D> {
    disk: D,
}

/// Why a snapshot was not read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// There is no such snapshot.
    #[error("there is no such snapshot")]
    NotFound,
    /// The file is damaged.
    #[error("the snapshot is damaged: {0}")]
    Damaged(Damage),
    /// A newer version of the program wrote it.
    #[error(
        "the snapshot has format {found}, but this version reads formats up to {known}: use a \
         newer version"
    )]
    NewerFormat {
        /// The format of the file.
        found: u32,
        /// The newest format that this program can read.
        known: u32,
    },
    /// A read or write failed.
    #[error("disk error: {0}")]
    Io(#[source] io::Error),
}

impl From<io::Error> for SnapshotError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::NotFound } else { Self::Io(error) }
    }
}

impl From<Damage> for SnapshotError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

impl<D: Disk + Clone> SnapshotStore<D> {
    /// The snapshots on `disk`, which [`Self::open`] has checked already.
    pub fn opened(disk: D) -> Self {
        Self { disk }
    }

    /// Opens the snapshots on `disk`. Incomplete snapshots are kept, so that they can be resumed,
    /// unless the group has a complete snapshot that is at least as new.
    pub fn open(disk: D) -> io::Result<Self> {
        disk.sync_directory(DIRECTORY)?;
        let store = Self { disk };
        let mut removed = false;
        let files = store.files()?;
        for file in files.iter().filter(|file| file.is_part) {
            let is_stale = files.iter().any(|whole| {
                !whole.is_part && whole.group == file.group && whole.last >= file.last
            });
            if is_stale {
                store.disk.remove(&file.name())?;
                removed = true;
            }
        }
        if removed {
            store.disk.sync_directory(DIRECTORY)?;
        }
        Ok(store)
    }

    /// Notes durably that a snapshot in the log need not have a file.
    pub fn allow_checkpoints(&self) -> io::Result<()> {
        match self.disk.create(HAS_CHECKPOINTS) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => self.disk.sync_directory(""),
        }
    }

    /// The disk of the snapshots.
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Starts to write a snapshot of `group`. Its length need not be known. `maker` identifies
    /// the member that encoded it: two members may encode the same state differently, so a
    /// file contains only bytes of one of them. An earlier incomplete snapshot of the group is
    /// removed.
    pub fn begin(
        &self,
        group: GroupId,
        meta: &SnapshotMeta,
        maker: u64,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        for file in self.files()?.iter().filter(|file| file.is_part && file.group == group) {
            self.disk.remove(&file.name())?;
        }
        let name = FileName { group, last: meta.last, is_part: true };
        SnapshotWriter::begin(self.disk.clone(), name, meta, maker)
    }

    /// Resumes an incomplete snapshot after [`SnapshotWriter::received`] bytes. `None` if
    /// there is none.
    pub fn resume(
        &self,
        group: GroupId,
        meta: &SnapshotMeta,
        maker: u64,
    ) -> Result<Option<SnapshotWriter<D>>, SnapshotError> {
        let name = FileName { group, last: meta.last, is_part: true };
        SnapshotWriter::resume(self.disk.clone(), name, meta, maker)
    }

    /// Opens the snapshot of `group` at `last`.
    pub fn read(
        &self,
        group: GroupId,
        last: Position,
    ) -> Result<SnapshotReader<D::File>, SnapshotError> {
        SnapshotReader::open(&self.disk, FileName { group, last, is_part: false })
    }

    /// The complete snapshots of `group`, oldest first.
    pub fn list(&self, group: GroupId) -> io::Result<Vec<Position>> {
        let files = self.files()?;
        let whole = files.iter().filter(|file| file.group == group && !file.is_part);
        let mut positions: Vec<Position> = whole.map(|file| file.last).collect();
        positions.sort_unstable();
        Ok(positions)
    }

    /// Removes the snapshots of `group` older than `keep`. To be called once a record that names
    /// `keep` is durable, and when the older snapshots are no longer read.
    pub fn remove_older(&self, group: GroupId, keep: Position) -> io::Result<()> {
        let mut removed = false;
        for file in self.files()? {
            if file.group == group && file.last < keep {
                self.disk.remove(&file.name())?;
                removed = true;
            }
        }
        if removed { self.disk.sync_directory(DIRECTORY) } else { Ok(()) }
    }

    fn files(&self) -> io::Result<Vec<FileName>> {
        Ok(self.disk.list(DIRECTORY)?.iter().filter_map(|name| FileName::parse(name)).collect())
    }
}

/// The parts of a snapshot's file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileName {
    /// The group of the snapshot.
    pub group: GroupId,
    pub(crate) last: Position,
    /// Whether the file is incomplete.
    pub is_part: bool,
}

impl FileName {
    /// The path on the disk.
    pub(crate) fn name(&self) -> String {
        let Self { group, last, is_part } = self;
        let part = if *is_part { ".part" } else { "" };
        format!("{DIRECTORY}/{:016x}-{:016x}-{:016x}{part}", group.0, last.index.0, last.term.0)
    }

    /// Parses a name from a directory listing, with or without the directory.
    pub fn parse(listed: &str) -> Option<Self> {
        let name = listed.strip_prefix("snapshots/").unwrap_or(listed);
        let (stem, is_part) = match name.strip_suffix(".part") {
            Some(stem) => (stem, true),
            None => (name, false),
        };
        let mut words = stem.split('-').map(|digits| u64::from_str_radix(digits, 16));
        let mut next = || words.next()?.ok();
        let (group, index, term) = (next()?, next()?, next()?);
        let parsed = Self { group: GroupId(group), last: Position::new(term, index), is_part };
        (parsed.name().strip_prefix("snapshots/") == Some(name)).then_some(parsed)
    }
}
