//! Snapshot files. Threads other than that of the log may use them.
//!
//! A snapshot is written to a file with the suffix `.part`, synced, and then renamed. So a
//! file without that suffix is complete. It belongs to the group only once a record of the log
//! names it; the previous snapshot must be kept until that record is durable.
//!
//! A *checkpoint file* has the name of a snapshot, but refers to other files of its member, so it cannot be sent. A
//! *copy* is a snapshot with the suffix `.copy`, which is only sent: no record names it.

mod format;
mod reader;
mod writer;

pub(crate) use format::copy_bytes_of;
pub use reader::SnapshotReader;
pub use writer::SnapshotWriter;

use crate::api::SnapshotMeta;
use crate::disk::Disk;
use crate::error::Damage;
use driftless_raft::{GroupId, Position};
use format::Origin;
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

    /// Opens the snapshots on `disk`, and removes the copies. Incomplete snapshots are kept, so that they can be resumed,
    /// unless the group has a complete snapshot that is at least as new.
    pub fn open(disk: D) -> io::Result<Self> {
        disk.sync_directory(DIRECTORY)?;
        let store = Self { disk };
        let mut removed = false;
        let files = store.files()?;
        for file in files.iter().filter(|file| file.kind != FileKind::Whole) {
            let is_stale = file.kind == FileKind::Copy
                || files.iter().any(|whole| {
                    whole.kind == FileKind::Whole
                        && whole.group == file.group
                        && whole.last >= file.last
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
        self.begin_file(FileName::whole(group, meta.last), meta, Origin::Snapshot { maker })
    }

    /// Like [`Self::begin`], for a copy. The previous copy of the group is removed.
    pub fn begin_copy(
        &self,
        group: GroupId,
        meta: &SnapshotMeta,
        maker: u64,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        self.remove_copies(group)?;
        let name = FileName { group, last: meta.last, kind: FileKind::Copy };
        self.begin_file(name, meta, Origin::Snapshot { maker })
    }

    /// Like [`Self::begin`], for a checkpoint file. The log leaves `copy_bytes` free for a copy of its state.
    pub fn begin_checkpoint(
        &self,
        group: GroupId,
        meta: &SnapshotMeta,
        copy_bytes: u64,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        self.begin_file(FileName::whole(group, meta.last), meta, Origin::Checkpoint { copy_bytes })
    }

    fn begin_file(
        &self,
        name: FileName,
        meta: &SnapshotMeta,
        origin: Origin,
    ) -> Result<SnapshotWriter<D>, SnapshotError> {
        for file in self.files_of(name.group)?.filter(|file| file.kind == FileKind::Part) {
            self.disk.remove(&file.name())?;
        }
        SnapshotWriter::begin(self.disk.clone(), name, meta, origin)
    }

    /// Resumes an incomplete snapshot after [`SnapshotWriter::received`] bytes. `None` if
    /// there is none.
    pub fn resume(
        &self,
        group: GroupId,
        meta: &SnapshotMeta,
        maker: u64,
    ) -> Result<Option<SnapshotWriter<D>>, SnapshotError> {
        SnapshotWriter::resume(self.disk.clone(), FileName::whole(group, meta.last), meta, maker)
    }

    /// Opens the snapshot of `group` at `last`.
    pub fn read(
        &self,
        group: GroupId,
        last: Position,
    ) -> Result<SnapshotReader<D::File>, SnapshotError> {
        SnapshotReader::open(&self.disk, FileName::whole(group, last))
    }

    /// Opens a snapshot or a copy of `group` that another member can load: the one at `preferred`, or else the newest.
    pub fn read_to_send(
        &self,
        group: GroupId,
        preferred: Option<Position>,
    ) -> Result<SnapshotReader<D::File>, SnapshotError> {
        let mut files: Vec<_> =
            self.files_of(group)?.filter(|file| file.kind != FileKind::Part).collect();
        files.sort_by_key(|it| (Some(it.last) == preferred, it.last, it.kind == FileKind::Copy));
        for file in files.into_iter().rev() {
            let reader = SnapshotReader::open(&self.disk, file)?;
            if !reader.is_checkpoint() {
                return Ok(reader);
            }
        }
        Err(SnapshotError::NotFound)
    }

    /// The complete snapshots of `group`, oldest first.
    pub fn list(&self, group: GroupId) -> io::Result<Vec<Position>> {
        let whole = self.files_of(group)?.filter(|file| file.kind == FileKind::Whole);
        let mut positions: Vec<Position> = whole.map(|file| file.last).collect();
        positions.sort_unstable();
        Ok(positions)
    }

    /// Removes the snapshots of `group` older than `keep`. To be called once a record that names
    /// `keep` is durable, and when the older snapshots are no longer read.
    pub fn remove_older(&self, group: GroupId, keep: Position) -> io::Result<()> {
        self.remove_if(group, |file| file.kind != FileKind::Copy && file.last < keep)
    }

    /// Removes the copy of `group`.
    pub fn remove_copies(&self, group: GroupId) -> io::Result<()> {
        self.remove_if(group, |file| file.kind == FileKind::Copy)
    }

    fn remove_if(&self, group: GroupId, is_unused: impl Fn(&FileName) -> bool) -> io::Result<()> {
        let mut removed = false;
        for file in self.files_of(group)?.filter(is_unused) {
            self.disk.remove(&file.name())?;
            removed = true;
        }
        if removed { self.disk.sync_directory(DIRECTORY) } else { Ok(()) }
    }

    fn files_of(&self, group: GroupId) -> io::Result<impl Iterator<Item = FileName>> {
        Ok(self.files()?.into_iter().filter(move |file| file.group == group))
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
    /// The kind of the file, by its suffix.
    pub kind: FileKind,
}

/// The kinds of files among the snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A snapshot or a checkpoint file, which the log may name.
    Whole,
    /// An incomplete file.
    Part,
    /// A snapshot that is only sent.
    Copy,
}

impl FileName {
    pub(crate) fn whole(group: GroupId, last: Position) -> Self {
        Self { group, last, kind: FileKind::Whole }
    }

    /// The path on the disk.
    pub(crate) fn name(&self) -> String {
        let Self { group, last, kind } = self;
        let suffix = match kind {
            FileKind::Whole => "",
            FileKind::Part => ".part",
            FileKind::Copy => ".copy",
        };
        format!("{DIRECTORY}/{:016x}-{:016x}-{:016x}{suffix}", group.0, last.index.0, last.term.0)
    }

    /// The path on the disk until the file is complete.
    fn name_of_part(&self) -> String {
        Self { kind: FileKind::Part, ..*self }.name()
    }

    /// Parses a name from a directory listing, with or without the directory.
    pub fn parse(listed: &str) -> Option<Self> {
        let name = listed.strip_prefix("snapshots/").unwrap_or(listed);
        let (stem, kind) = match name.split_once('.') {
            None => (name, FileKind::Whole),
            Some((stem, "part")) => (stem, FileKind::Part),
            Some((stem, _)) => (stem, FileKind::Copy),
        };
        let mut words = stem.split('-').map(|digits| u64::from_str_radix(digits, 16));
        let mut next = || words.next()?.ok();
        let (group, index, term) = (next()?, next()?, next()?);
        let parsed = Self { group: GroupId(group), last: Position::new(term, index), kind };
        (parsed.name().strip_prefix("snapshots/") == Some(name)).then_some(parsed)
    }
}
