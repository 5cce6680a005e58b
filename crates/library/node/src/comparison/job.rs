//! The work of a comparison on a frozen state, which the environment does in the background.

use crate::port::machine::Machine;
use driftless_log::Disk;
use driftless_log::DiskFile as _;
use driftless_machine::Snapshot;
use driftless_raft::Index;
use std::hash::Hasher as _;
use std::io;
use twox_hash::XxHash64;

/// The number of bytes to read from the state machine at once.
const PIECE_BYTES: usize = 256 << 10;

/// The files with states that differed begin with this.
const ASIDE_PREFIX: &str = "corrupt-";
/// The log removes files with this suffix when it is opened.
const ASIDE_INCOMPLETE: &str = "corrupt.new";

/// The method of the state machine that freezes its state for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freeze {
    /// [`Machine::snapshot`].
    Snapshot,
    /// [`Machine::state_to_compare`].
    StateToCompare,
}

impl Freeze {
    /// Freezes `machine`.
    pub fn of(self, machine: &mut dyn Machine) -> Option<Box<dyn Snapshot>> {
        match self {
            Self::Snapshot => Some(machine.snapshot()),
            Self::StateToCompare => machine.state_to_compare(),
        }
    }
}

/// A job from [`Node::freeze_for_comparison`](crate::Node::freeze_for_comparison), for
/// [`SnapshotPort::compare`](crate::SnapshotPort::compare). A newer job replaces it, and so does a
/// job that loads a snapshot.
pub struct ComparisonJob {
    at: Index,
    frozen: Box<dyn Snapshot>,
    /// `None`: the state is written to a file.
    hasher: Option<XxHash64>,
    piece: Vec<u8>,
}

/// The result of a [`ComparisonJob`].
#[derive(Debug)]
pub struct ComparisonDone {
    pub(super) at: Index,
    pub(super) result: JobResult,
}

#[derive(Debug)]
pub(super) enum JobResult {
    Digest(io::Result<u64>),
    /// The name of the file.
    SetAside(io::Result<String>),
}

impl ComparisonDone {
    /// The entry of the state, and its digest or the reason why there is none. `None` for another job.
    pub(crate) fn digest(&self) -> Option<(Index, &io::Result<u64>)> {
        match &self.result {
            JobResult::Digest(result) => Some((self.at, result)),
            JobResult::SetAside(_) => None,
        }
    }
}

impl ComparisonJob {
    pub(crate) fn digest(at: Index, frozen: Box<dyn Snapshot>) -> Self {
        Self { hasher: Some(XxHash64::with_seed(0)), ..Self::set_aside(at, frozen) }
    }

    pub(super) fn set_aside(at: Index, frozen: Box<dyn Snapshot>) -> Self {
        Self { at, frozen, hasher: None, piece: Vec::new() }
    }

    /// Does a part of the work. Returns the result after the last part.
    pub(crate) fn advance(&mut self, disk: &impl Disk) -> Option<ComparisonDone> {
        let result = if self.hasher.is_some() {
            JobResult::Digest(self.hash_piece().transpose()?)
        } else {
            let written = self.write(disk);
            // On a full disk, the partial file would take up space that the log needs.
            let _ = disk.remove(ASIDE_INCOMPLETE);
            JobResult::SetAside(written)
        };
        Some(ComparisonDone { at: self.at, result })
    }

    /// Reads the next piece. Returns false at the end.
    fn read_piece(&mut self) -> io::Result<bool> {
        self.piece.clear();
        self.frozen.read_chunk(PIECE_BYTES, &mut self.piece)?;
        Ok(!self.piece.is_empty())
    }

    fn hash_piece(&mut self) -> io::Result<Option<u64>> {
        let has_more = match self.read_piece() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => true,
            has_more => has_more?,
        };
        let hasher = self.hasher.as_mut().expect("this job computes a digest");
        hasher.write(&self.piece);
        Ok((!has_more).then(|| hasher.finish()))
    }

    /// Only the first and the latest of these files are kept, because a state machine with a bug may
    /// differ again and again. The files must leave room for the state that replaces this one, so the first of them
    /// is deleted if space is short.
    fn write(&mut self, disk: &impl Disk) -> io::Result<String> {
        let mut names = disk.list("")?;
        names.retain(|name| name.starts_with(ASIDE_PREFIX));
        let mut names = names.into_iter();
        let mut first = names.next();
        for name in names {
            disk.remove(&name)?;
        }

        let mut file = disk.create(ASIDE_INCOMPLETE)?;
        let mut offset = 0;
        while self.read_piece()? {
            let piece_bytes = self.piece.len() as u64;
            let needed = piece_bytes + offset + piece_bytes;
            while available(disk)? < needed {
                disk.remove(&first.take().ok_or(io::ErrorKind::StorageFull)?)?;
                disk.sync_directory("")?;
            }
            file.write_at(&self.piece, offset)?;
            offset += piece_bytes;
        }
        file.sync()?;
        let name = format!("{ASIDE_PREFIX}{:016}", self.at.0);
        disk.rename(ASIDE_INCOMPLETE, &name)?;
        disk.sync_directory("")?;
        Ok(name)
    }
}

/// The free space on the file system of the snapshots.
fn available(disk: &impl Disk) -> io::Result<u64> {
    disk.available_for_snapshots().map_or_else(|| disk.available(), Ok)
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_log::memory::MemoryDisk;

    const STATE_BYTES: usize = 4 * PIECE_BYTES;

    #[test]
    fn the_files_are_bounded_and_leave_room_for_the_next_state() {
        for (room_in_states, kept) in [(9.0, &[1, 4][..]), (2.5, &[4]), (1.5, &[])] {
            let disk = MemoryDisk::new();
            disk.limit_bytes(Some((room_in_states * STATE_BYTES as f64) as u64));
            for at in 1..=4 {
                let state = Box::new(io::Cursor::new(vec![7; STATE_BYTES]));
                assert!(ComparisonJob::set_aside(Index(at), state).advance(&disk).is_some());
            }
            let expected: Vec<_> =
                kept.iter().map(|at| format!("{ASIDE_PREFIX}{at:016}")).collect();
            assert_eq!(disk.names(), expected, "{room_in_states}");
        }
    }
}
