//! A snapshot that is stored chunk by chunk.
//!
//! It becomes a file with the same bytes, or a checkpoint file if the state machine has those.

use bytes::Bytes;
use driftless_log::{Disk, SnapshotError, SnapshotWriter};
use driftless_machine::internal::{Checkpoint, Conversion, Converter};
use driftless_raft::Position;
use std::sync::Arc;

pub(super) struct Incoming<D: Disk> {
    /// It stays empty during a conversion.
    file: SnapshotWriter<D>,
    received: u64,
    stage: Stage,
}

enum Stage {
    /// The sidecar is incomplete.
    Start {
        bytes: Vec<u8>,
        converter: Arc<dyn Converter>,
    },
    File,
    Conversion {
        sidecar: Bytes,
        conversion: Box<dyn Conversion>,
    },
}

/// A converted snapshot, whose checkpoint file is not written yet.
pub(super) struct Converted {
    pub(super) sidecar: Bytes,
    pub(super) checkpoint: Checkpoint,
}

impl<D: Disk> Incoming<D> {
    /// `file` is new, or has the start of an interrupted transfer.
    pub(super) fn new(mut file: SnapshotWriter<D>, converter: Option<Arc<dyn Converter>>) -> Self {
        file.sync_rarely();
        let received = file.received();
        let stage = match converter {
            Some(converter) if received == 0 => Stage::Start { bytes: Vec::new(), converter },
            _ => Stage::File,
        };
        Self { file, received, stage }
    }

    pub(super) fn last(&self) -> Position {
        self.file.last()
    }

    /// The offset of the next chunk.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// After an error, no further chunk may follow.
    pub(super) fn write(&mut self, chunk: &[u8]) -> Result<(), SnapshotError> {
        self.received += chunk.len() as u64;
        match &mut self.stage {
            Stage::File => self.file.write_chunk(chunk),
            Stage::Conversion { conversion, .. } => {
                conversion.write(chunk).map_err(SnapshotError::Io)
            }
            Stage::Start { bytes, converter } => {
                bytes.extend_from_slice(chunk);
                let Some((sidecar, state)) = split_sidecar(bytes) else { return Ok(()) };

                let sidecar = Bytes::copy_from_slice(sidecar);
                let mut conversion = converter.begin();
                conversion.write(state).map_err(SnapshotError::Io)?;
                self.stage = Stage::Conversion { sidecar, conversion };
                Ok(())
            }
        }
    }

    /// Makes the snapshot file durable, or the data of the returned checkpoint.
    pub(super) fn finish(mut self) -> Result<Option<Converted>, SnapshotError> {
        match self.stage {
            Stage::Conversion { sidecar, conversion } => {
                let checkpoint = conversion.finish().map_err(SnapshotError::Io)?;
                return Ok(Some(Converted { sidecar, checkpoint }));
            }
            // The load reports that the sidecar is incomplete.
            Stage::Start { bytes, .. } => self.file.write_chunk(&bytes)?,
            Stage::File => {}
        }
        self.file.finish().map(|()| None)
    }
}

/// The sidecar and the bytes after it. `None` if it is incomplete.
fn split_sidecar(start: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = start.split_first_chunk()?;
    rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)
}
