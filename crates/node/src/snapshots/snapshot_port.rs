//! Executes snapshot jobs, on the snapshot thread and in the simulator. A file contains the
//! sidecar (its length, then its bytes), followed by the data of the state machine.

use super::incoming::{Converted, Incoming};
use super::streamed_copy::StreamedCopy;
use crate::comparison::{ComparisonDone, ComparisonJob};
use crate::port::{SnapshotChunk, SnapshotDone};
use bytes::Bytes;
use driftless_log::{
    Disk, SnapshotError, SnapshotMeta, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use driftless_machine::{
    Checkpoint, Converter, Forkable, Release, Snapshot, StateMachine, SyncJob,
};
use driftless_raft::{GroupId, NodeId, Position};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

#[cfg(test)]
mod tests;

/// The number of bytes to read from a state machine or a file at once.
const PIECE_BYTES: usize = 256 << 10;
/// A longer sidecar is not valid.
const SIDECAR_BYTES_MAX: u64 = 1 << 30;

/// An error of the disk, or of the state machine.
type SaveError = Box<dyn std::error::Error + Send + Sync>;

/// The snapshot files of one group, and the transfers in progress.
pub struct SnapshotPort<D: Disk + Clone> {
    store: SnapshotStore<D>,
    group: GroupId,
    sending: BTreeMap<NodeId, OpenTransfer<D::File>>,
    /// The snapshot that is being received, and its maker.
    writing: Option<(u64, Incoming<D>)>,
    converter: Option<Arc<dyn Converter>>,
    /// If there is one, new transfers read it.
    streamed: Option<StreamedCopy>,
    /// The checkpoint files that a restart may load. The state machine keeps their data until they are released.
    checkpoints: Vec<(Position, Release)>,
}

/// The state with which a new member starts.
pub enum FirstState<'a> {
    /// A whole snapshot.
    Snapshot(&'a mut dyn Snapshot),
    /// A checkpoint whose data goes to the directory of that member.
    Checkpoint(Checkpoint),
}

/// A snapshot that is being sent to a peer. Its file may have been removed meanwhile.
struct OpenTransfer<F> {
    reader: SnapshotReader<F>,
    /// Whether a chunk was read since this member last began to save a snapshot.
    is_active: bool,
}

impl<D: Disk + Clone> SnapshotPort<D> {
    /// Uses the files of `group` in `store`.
    pub fn new(store: SnapshotStore<D>, group: GroupId) -> Self {
        Self {
            store,
            group,
            sending: BTreeMap::new(),
            writing: None,
            converter: None,
            streamed: None,
            checkpoints: Vec::new(),
        }
    }

    /// From now on, received snapshots become checkpoint files, if `machine` has those.
    pub fn convert_for(&mut self, machine: &mut impl StateMachine) {
        self.converter = machine.checkpoint_files().map(|files| files.converter());
    }

    /// Saves the state of a frozen state machine.
    pub fn save(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        frozen: &mut dyn Snapshot,
    ) -> SnapshotDone {
        self.make_room();
        let writer = self.store.begin(self.group, meta, maker);
        SnapshotDone::Saved { result: write_file(writer, meta, sidecar, frozen) }
    }

    /// Like [`Self::save`], but the file is only for followers and exports.
    pub fn save_copy(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        frozen: &mut dyn Snapshot,
    ) -> SnapshotDone {
        self.make_room();
        let writer = self.store.begin_copy(self.group, meta, maker);
        SnapshotDone::Saved { result: write_file(writer, meta, sidecar, frozen) }
    }

    /// Like [`Self::save_copy`], but without a file, and only for followers.
    pub fn stream_copy(
        &mut self,
        meta: SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        frozen: Box<dyn Forkable>,
    ) -> SnapshotDone {
        let start = [&(sidecar.len() as u64).to_le_bytes(), sidecar].concat().into();
        self.streamed = Some(StreamedCopy::new(meta.clone(), maker, start, frozen));
        SnapshotDone::Saved { result: Ok(meta) }
    }

    /// Saves a checkpoint file. It replaces an earlier file at the same position.
    pub fn save_checkpoint(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        checkpoint: Checkpoint,
    ) -> SnapshotDone {
        self.make_room();
        let result = self.write_checkpoint(meta, sidecar, checkpoint, |_| {});
        SnapshotDone::Synced { result }
    }

    fn write_checkpoint(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        Checkpoint { mut content, copy_bytes, release }: Checkpoint,
        set_pace: fn(&mut SnapshotWriter<D>),
    ) -> Result<SnapshotMeta, String> {
        let mut writer = self.store.begin_checkpoint(self.group, meta, copy_bytes);
        writer.iter_mut().for_each(set_pace);
        let result = write_file(writer, meta, sidecar, content.as_mut());

        if result.is_ok() {
            self.release_checkpoints(|last| last == meta.last);
        }
        // After a failure, the file may have its name nevertheless. The log may have named that position already.
        if result.is_ok() || !self.is_surely_missing(meta.last) {
            self.checkpoints.push((meta.last, release));
        } else {
            release();
        }
        result
    }

    fn is_surely_missing(&self, last: Position) -> bool {
        self.store.list(self.group).is_ok_and(|there| !there.contains(&last))
    }

    fn release_checkpoints(&mut self, is_unused: impl Fn(Position) -> bool) {
        for (_, release) in self.checkpoints.extract_if(.., |(last, _)| is_unused(*last)) {
            release();
        }
    }

    /// Closes the files that a new snapshot replaces.
    fn make_room(&mut self) {
        // A new file replaces one that was partly received.
        self.writing = None;
        // If no chunk was read since the last snapshot, the transfer has ended. Its file would
        // occupy the disk as long as it is open, even if it was removed.
        self.sending.retain(|_, sending| std::mem::take(&mut sending.is_active));
    }

    /// Makes the batches of a state machine durable, up to `meta.last`.
    pub fn sync(&self, meta: SnapshotMeta, job: SyncJob) -> SnapshotDone {
        let synced = self.store.allow_checkpoints().and_then(|()| job());
        SnapshotDone::Synced { result: synced.map(|()| meta).map_err(|error| error.to_string()) }
    }

    /// Closes the files of abandoned transfers, which occupy the disk even if they were removed.
    pub fn end_transfers(&mut self) {
        self.sending.clear();
    }

    /// Saves a snapshot for a member that has not started yet.
    pub fn save_first(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        state: FirstState<'_>,
    ) -> Result<(), SaveError> {
        match state {
            FirstState::Snapshot(frozen) => {
                let mut writer = self.store.begin(self.group, meta, maker)?;
                writer.sync_rarely();
                write_snapshot(writer, sidecar, frozen)
            }
            FirstState::Checkpoint(checkpoint) => {
                self.write_checkpoint(meta, sidecar, checkpoint, SnapshotWriter::sync_rarely)?;
                Ok(())
            }
        }
    }

    /// Does a part of the work of `job`. Returns the result after the last part.
    pub fn compare(&self, job: &mut ComparisonJob) -> Option<ComparisonDone> {
        job.advance(self.store.disk())
    }

    /// Loads the snapshot at `meta.last` into the state machine.
    pub fn load<M: StateMachine>(&mut self, meta: &SnapshotMeta, machine: &mut M) -> SnapshotDone {
        SnapshotDone::Loaded { result: self.try_load(meta, machine) }
    }

    fn try_load(
        &mut self,
        meta: &SnapshotMeta,
        machine: &mut impl StateMachine,
    ) -> Result<Option<Bytes>, String> {
        let mut reader = match self.store.read(self.group, meta.last) {
            Err(SnapshotError::NotFound) => return Ok(None),
            opened => opened.map_err(|error| error.to_string())?,
        };
        if machine.needs_verified_snapshot() {
            reader.verify().map_err(|error| error.to_string())?;
        }
        let sidecar = read_sidecar(&mut reader).map_err(|error| error.to_string())?;
        if reader.is_checkpoint() {
            let files = machine.checkpoint_files().ok_or("it refers to the files of a server")?;
            let release = files.load(&mut reader).map_err(|error| error.to_string())?;
            self.checkpoints.push((meta.last, release));
        } else {
            machine.restore(&mut reader).map_err(|error| error.to_string())?;
        }
        Ok(Some(sidecar))
    }

    /// Opens and verifies the newest snapshot. Returns its sidecar, and the file at the data of the state machine.
    pub fn open_newest(&self) -> Result<(Bytes, SnapshotReader<D::File>), SnapshotError> {
        let mut reader = self.store.read_to_send(self.group, None)?;
        reader.verify()?;
        Ok((read_sidecar(&mut reader)?, reader))
    }

    /// Reads a chunk of a snapshot for `to`. A new transfer reads the newest snapshot. A transfer
    /// in progress always continues with its file. An interrupted transfer continues with
    /// `snapshot`, if that still exists.
    pub fn read_chunk(
        &mut self,
        to: NodeId,
        snapshot: Position,
        offset: u64,
        bytes_max: usize,
    ) -> SnapshotDone {
        let result = self.try_read_chunk(to, snapshot, offset, bytes_max);
        if result.as_ref().map_or(true, |chunk| chunk.done) {
            self.sending.remove(&to);
        }
        SnapshotDone::Chunk { to, result }
    }

    fn try_read_chunk(
        &mut self,
        to: NodeId,
        snapshot: Position,
        mut offset: u64,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, String> {
        let open = self.sending.get(&to).map(|sending| sending.reader.meta().last);
        let continues = offset > 0 && open == Some(snapshot);
        if let Some(copy) = self.streamed.as_mut().filter(|_| !continues) {
            self.sending.remove(&to);
            let offset = if copy.meta.last == snapshot { offset } else { 0 };
            return copy.read_chunk(to, offset, bytes_max).map_err(|error| error.to_string());
        }

        if !continues {
            let resumed = (offset > 0).then_some(snapshot);
            let reader = self.store.read_to_send(self.group, resumed);
            let reader = reader.map_err(|error| error.to_string())?;
            offset = if reader.meta().last == snapshot { offset } else { 0 };
            self.sending.insert(to, OpenTransfer { reader, is_active: true });
        }
        let OpenTransfer { reader, is_active } =
            self.sending.get_mut(&to).expect("it was inserted above");
        *is_active = true;
        let bytes = reader.read_chunk_at(offset, bytes_max).map_err(|error| error.to_string())?;
        let done = offset + bytes.len() as u64 >= reader.len();
        let (meta, maker) = (reader.meta().clone(), reader.maker().expect("it is no checkpoint"));
        Ok(SnapshotChunk { meta, maker, offset, bytes: bytes.into(), done })
    }

    /// Writes a received chunk. A chunk that does not start at the end of the file is ignored,
    /// and the result says where the file ends.
    pub fn write_chunk(
        &mut self,
        meta: SnapshotMeta,
        maker: u64,
        offset: u64,
        bytes: &[u8],
        done: bool,
    ) -> SnapshotDone {
        match self.try_write_chunk(&meta, maker, offset, bytes, done) {
            Ok((received, done)) => SnapshotDone::Written { meta, received, done },
            Err(error) => {
                self.writing = None;
                SnapshotDone::WriteFailed { meta, error: error.to_string() }
            }
        }
    }

    fn try_write_chunk(
        &mut self,
        meta: &SnapshotMeta,
        maker: u64,
        offset: u64,
        bytes: &[u8],
        done: bool,
    ) -> Result<(u64, bool), SaveError> {
        let same = matches!(&self.writing, Some((by, writer))
            if *by == maker && writer.last() == meta.last);
        // Rule IS.2: create a new snapshot file for the first chunk, or resume the file of an
        // interrupted transfer.
        if !same {
            self.writing = None;
            let file = match self.store.resume(self.group, meta, maker)? {
                Some(file) => file,
                None => self.store.begin(self.group, meta, maker)?,
            };
            self.writing = Some((maker, Incoming::new(file, self.converter.clone())));
        }
        let (_, writer) = self.writing.as_mut().expect("it was inserted above");
        // Rule IS.3: write the data into the snapshot file at the given offset.
        if writer.received() != offset {
            return Ok((writer.received(), false));
        }
        writer.write(bytes)?;
        let received = writer.received();
        // Rule IS.5: save the snapshot file, and discard any older or partial snapshot (older ones
        // once the log no longer needs them).
        if done && let Some((_, writer)) = self.writing.take() {
            self.complete(meta, writer)?;
        }
        Ok((received, done))
    }

    /// Makes a snapshot durable, after its last chunk.
    fn complete(&mut self, meta: &SnapshotMeta, incoming: Incoming<D>) -> Result<(), SaveError> {
        if let Some(Converted { sidecar, checkpoint }) = incoming.finish()? {
            self.write_checkpoint(meta, &sidecar, checkpoint, SnapshotWriter::sync_rarely)?;
        }
        Ok(())
    }

    /// Removes the snapshots before `keep`. If this fails, the next call tries again.
    pub fn remove_older(&mut self, keep: Position) -> io::Result<()> {
        self.release_checkpoints(|last| last < keep);
        self.store.remove_older(self.group, keep)
    }

    /// Removes the copy. If this fails, the next copy or the next start removes it.
    pub fn remove_copy(&mut self) -> io::Result<()> {
        self.streamed = None;
        self.store.remove_copies(self.group)
    }
}

fn write_file<D: Disk>(
    writer: Result<SnapshotWriter<D>, SnapshotError>,
    meta: &SnapshotMeta,
    sidecar: &[u8],
    frozen: &mut dyn Snapshot,
) -> Result<SnapshotMeta, String> {
    let result = writer.map_err(Into::into).and_then(|it| write_snapshot(it, sidecar, frozen));
    result.map(|()| meta.clone()).map_err(|error| error.to_string())
}

fn write_snapshot<D: Disk>(
    mut writer: SnapshotWriter<D>,
    sidecar: &[u8],
    frozen: &mut dyn Snapshot,
) -> Result<(), SaveError> {
    match write_state(&mut writer, sidecar, frozen) {
        Ok(()) => Ok(writer.finish()?),
        Err(error) => {
            // On a full disk, the partial file would take up space that others need.
            let _ = writer.abandon();
            Err(error)
        }
    }
}

fn write_state<D: Disk>(
    writer: &mut SnapshotWriter<D>,
    sidecar: &[u8],
    frozen: &mut dyn Snapshot,
) -> Result<(), SaveError> {
    writer.write_chunk(&(sidecar.len() as u64).to_le_bytes())?;
    writer.write_chunk(sidecar)?;
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    loop {
        piece.clear();
        frozen.read_chunk(PIECE_BYTES, &mut piece)?;
        if piece.is_empty() {
            return Ok(());
        }
        writer.write_chunk(&piece)?;
    }
}

/// Reads the beginning of a snapshot file. The data of the state machine follows.
pub fn read_sidecar(file: &mut impl Read) -> io::Result<Bytes> {
    let mut length = [0; 8];
    file.read_exact(&mut length)?;
    let length = u64::from_le_bytes(length);
    let mut sidecar = Vec::new();
    file.take(length.min(SIDECAR_BYTES_MAX)).read_to_end(&mut sidecar)?;
    if sidecar.len() as u64 != length {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the sidecar is incomplete"));
    }
    Ok(sidecar.into())
}
