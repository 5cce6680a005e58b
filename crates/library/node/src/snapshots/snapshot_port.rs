//! The executor of snapshot jobs. Single members, hosts, the simulator and the tests of the node all use it.
//!
//! A file contains the sidecar (its length, then its bytes), followed by the data of the state machine.

use super::incoming::{Converted, Incoming};
use super::streamed_copy::StreamedCopy;
use super::task::{Frozen, SnapshotTask};
use crate::comparison::{ComparisonDone, ComparisonJob};
use crate::port::machine::Machine;
use crate::port::{SavedState, SnapshotChunk, SnapshotDone, SnapshotFailure, SnapshotJob, Unused};
use bytes::Bytes;
use driftless_log::{
    Disk, SnapshotError, SnapshotMeta, SnapshotReader, SnapshotStore, SnapshotWriter,
};
use driftless_machine::internal::{Checkpoint, Converter, Release};
use driftless_machine::{Snapshot, SyncJob};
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
    pub fn convert_for(&mut self, machine: &mut dyn Machine) {
        self.converter = machine.checkpoint_files().map(|files| files.converter());
    }

    /// Executes a task, and returns the result for the node, if it has one. A task that [loads](SnapshotTask::loads)
    /// needs `machine`.
    ///
    /// An error means that unused files remain. The node need not learn that, because a later task removes them.
    pub fn run(
        &mut self,
        task: SnapshotTask,
        machine: Option<&mut dyn Machine>,
    ) -> io::Result<Option<SnapshotDone>> {
        let SnapshotTask { job, frozen } = task;
        assert_eq!(frozen.is_some(), job.saves_state(), "`begin` has frozen what the job needs");

        let done = match job {
            SnapshotJob::Checkpoint(state) | SnapshotJob::OpenTransfer(state) => {
                self.save(state, frozen.expect("it was checked above"))
            }
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
                SnapshotDone::Chunk { to, result: self.read_chunk(to, snapshot, offset, bytes_max) }
            }
            SnapshotJob::Receive(chunk) => self.receive(chunk).unwrap_or_else(|failure| {
                self.writing = None;
                SnapshotDone::WriteFailed(failure)
            }),
            SnapshotJob::Load { meta } => {
                let machine = machine.expect("the environment lends the state machine to a load");
                let result = self.load(&meta, machine);
                SnapshotDone::Loaded { result, condition: machine.condition() }
            }
            SnapshotJob::Discard(unused) => return self.discard(unused).map(|()| None),
        };
        Ok(Some(done))
    }

    fn save(&mut self, state: SavedState, frozen: Frozen) -> SnapshotDone {
        let SavedState { meta, sidecar, maker, .. } = state;
        let is_whole = !matches!(frozen, Frozen::Sync { .. } | Frozen::CheckpointFile(_));

        let saved = match frozen {
            Frozen::SnapshotFile(mut content) => {
                self.save_snapshot(&meta, &sidecar, maker, content.as_mut())
            }
            Frozen::CopyFile(mut content) => {
                self.make_room();
                write_file(self.store.begin_copy(self.group, &meta, maker), &sidecar, &mut *content)
            }
            Frozen::CheckpointFile(checkpoint) => {
                self.make_room();
                self.write_checkpoint(&meta, &sidecar, checkpoint, |_| {})
            }
            Frozen::Sync { job, may_repeat } => self.sync(job, may_repeat),
            Frozen::Stream(content) => {
                let start = [&(sidecar.len() as u64).to_le_bytes(), &sidecar[..]].concat().into();
                self.streamed = Some(StreamedCopy::new(meta.clone(), maker, start, content));
                Ok(())
            }
        };
        SnapshotDone::Saved { result: saved.map(|()| meta), is_whole }
    }

    fn sync(&self, job: SyncJob, may_repeat: bool) -> Result<(), SnapshotFailure> {
        self.store.allow_checkpoints()?;
        let failure = if may_repeat { SnapshotFailure::Io } else { SnapshotFailure::Sync };
        job().map_err(failure)
    }

    /// Writes a file with a whole state.
    pub fn save_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        content: &mut dyn Snapshot,
    ) -> Result<(), SnapshotFailure> {
        self.make_room();
        write_file(self.store.begin(self.group, meta, maker), sidecar, content)
    }

    /// Writes a checkpoint file. It replaces an earlier file at the same position.
    fn write_checkpoint(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        Checkpoint { mut content, copy_bytes, release }: Checkpoint,
        set_pace: fn(&mut SnapshotWriter<D>),
    ) -> Result<(), SnapshotFailure> {
        let mut writer = self.store.begin_checkpoint(self.group, meta, copy_bytes);
        if let Ok(writer) = &mut writer {
            set_pace(writer);
        }
        let result = write_file(writer, sidecar, content.as_mut());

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

    /// Saves a snapshot for a member that has not started yet.
    pub fn save_first(
        &mut self,
        meta: &SnapshotMeta,
        sidecar: &[u8],
        maker: u64,
        state: FirstState<'_>,
    ) -> Result<(), SnapshotFailure> {
        match state {
            FirstState::Snapshot(content) => {
                let mut writer = self.store.begin(self.group, meta, maker)?;
                writer.sync_rarely();
                write_file(Ok(writer), sidecar, content)
            }
            FirstState::Checkpoint(checkpoint) => {
                self.write_checkpoint(meta, sidecar, checkpoint, SnapshotWriter::sync_rarely)
            }
        }
    }

    /// Does a part of the work of `job`. Returns the result after the last part.
    pub fn compare(&self, job: &mut ComparisonJob) -> Option<ComparisonDone> {
        job.advance(self.store.disk())
    }

    /// Loads the file at `meta.last` into the state machine, and returns its sidecar.
    pub fn load(
        &mut self,
        meta: &SnapshotMeta,
        machine: &mut dyn Machine,
    ) -> Result<Bytes, SnapshotFailure> {
        let mut reader = match self.store.read(self.group, meta.last) {
            Err(SnapshotError::NotFound) => return Err(SnapshotFailure::Missing),
            opened => opened?,
        };
        if machine.profile().needs_verified_snapshot {
            reader.verify()?;
        }

        let sidecar = read_sidecar(&mut reader)?;
        if reader.is_checkpoint() {
            let files = machine.checkpoint_files().ok_or(SnapshotFailure::OfServer)?;
            self.checkpoints.push((meta.last, files.load(&mut reader)?));
        } else {
            machine.restore(&mut reader)?;
        }
        Ok(sidecar)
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
    ) -> Result<SnapshotChunk, SnapshotFailure> {
        assert!(bytes_max > 0, "a transfer must advance");

        let result = self.read_from_copy_or_file(to, snapshot, offset, bytes_max);
        let has_ended = result.as_ref().map_or(true, |chunk| chunk.done);
        if has_ended {
            self.sending.remove(&to);
        }
        result
    }

    fn read_from_copy_or_file(
        &mut self,
        to: NodeId,
        snapshot: Position,
        mut offset: u64,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, SnapshotFailure> {
        let open = self.sending.get(&to).map(|sending| sending.reader.meta().last);
        let continues_file = offset > 0 && open == Some(snapshot);

        // The offset belongs to `snapshot`, so the transfer of any other state begins at 0.
        if !continues_file {
            self.sending.remove(&to);
            if let Some(copy) = &mut self.streamed {
                let offset = if copy.meta.last == snapshot { offset } else { 0 };
                return Ok(copy.read_chunk(to, offset, bytes_max)?);
            }
            let reader = self.store.read_to_send(self.group, (offset > 0).then_some(snapshot))?;
            offset = if reader.meta().last == snapshot { offset } else { 0 };
            self.sending.insert(to, OpenTransfer { reader, is_active: true });
        }

        let OpenTransfer { reader, is_active } =
            self.sending.get_mut(&to).expect("it was inserted above");
        *is_active = true;
        let bytes = reader.read_chunk_at(offset, bytes_max)?;
        Ok(SnapshotChunk {
            meta: reader.meta().clone(),
            maker: reader.maker().expect("a checkpoint file is never sent"),
            offset,
            done: offset + bytes.len() as u64 >= reader.len(),
            bytes: bytes.into(),
        })
    }

    /// Writes a received chunk. A chunk that does not start at the end of the file is ignored,
    /// and the result says where the file ends.
    fn receive(&mut self, chunk: SnapshotChunk) -> Result<SnapshotDone, SnapshotFailure> {
        let SnapshotChunk { meta, maker, offset, bytes, done } = chunk;
        let same = matches!(&self.writing, Some((by, writer))
            if *by == maker && writer.last() == meta.last);

        // Rule IS.2: create a new snapshot file for the first chunk, or resume the file of an
        // interrupted transfer.
        if !same {
            self.writing = None;
            let file = match self.store.resume(self.group, &meta, maker)? {
                Some(file) => file,
                None => self.store.begin(self.group, &meta, maker)?,
            };
            self.writing = Some((maker, Incoming::new(file, self.converter.clone())));
        }

        let (_, writer) = self.writing.as_mut().expect("it was inserted above");
        // Rule IS.3: write the data into the snapshot file at the given offset.
        if writer.received() != offset {
            return Ok(SnapshotDone::Written { meta, received: writer.received(), done: false });
        }
        writer.write(&bytes)?;
        let received = writer.received();

        // Rule IS.5: save the snapshot file, and discard any older or partial snapshot (older ones
        // once the log no longer needs them).
        if done && let Some((_, writer)) = self.writing.take() {
            self.complete(&meta, writer)?;
        }
        Ok(SnapshotDone::Written { meta, received, done })
    }

    /// Makes a snapshot durable, after its last chunk.
    fn complete(
        &mut self,
        meta: &SnapshotMeta,
        incoming: Incoming<D>,
    ) -> Result<(), SnapshotFailure> {
        if let Some(Converted { sidecar, checkpoint }) = incoming.finish()? {
            self.write_checkpoint(meta, &sidecar, checkpoint, SnapshotWriter::sync_rarely)?;
        }
        Ok(())
    }

    fn discard(&mut self, unused: Unused) -> io::Result<()> {
        match unused {
            Unused::Before(keep) => {
                self.release_checkpoints(|last| last < keep);
                self.store.remove_older(self.group, keep)
            }
            Unused::Copy => {
                self.streamed = None;
                self.store.remove_copies(self.group)
            }
            Unused::OpenFiles => {
                self.sending.clear();
                Ok(())
            }
        }
    }
}

fn write_file<D: Disk>(
    writer: Result<SnapshotWriter<D>, SnapshotError>,
    sidecar: &[u8],
    frozen: &mut dyn Snapshot,
) -> Result<(), SnapshotFailure> {
    let mut writer = writer?;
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
) -> Result<(), SnapshotFailure> {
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
