//! The state of a state machine as the member saves and loads it, and the failures.

use crate::batch::AppliedPosition;
use bytes::Bytes;

/// The state that a state machine has on its own disk.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    /// The last entry whose effect is durable.
    pub position: AppliedPosition,
    /// The node's state at that position, from the last batch ([`sidecar`](crate::Batch::sidecar)). Empty for
    /// a state machine without a disk.
    pub sidecar: Bytes,
}

/// A snapshot that is being written. The state is frozen; it is read in chunks, from any
/// thread, while the state machine applies more commands.
pub trait Snapshot: Send {
    /// Appends the next bytes to `out`, about `bytes_max` of them. Appends nothing after the
    /// end.
    ///
    /// In a comparison, this may fail with [`Interrupted`](std::io::ErrorKind::Interrupted) after work that has given
    /// no bytes. The member repeats the call after a pause.
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> std::io::Result<()>;
}

/// For a state that is small enough to be encoded at once.
impl Snapshot for std::io::Cursor<Vec<u8>> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> std::io::Result<()> {
        use std::io::Read;
        self.take(bytes_max as u64).read_to_end(out).map(drop)
    }
}

/// Runs on another thread while further batches are applied. When it succeeds, the batches before its
/// [creation](crate::StateMachine::sync_job) must survive a power cut. An error stops the member.
pub type SyncJob = Box<dyn FnOnce() -> std::io::Result<()> + Send>;

/// Why a state machine cannot continue. The member stops and names the entry. It uses no reply of that batch, and takes no
/// snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The command of the batch that has failed, counted from 0. `None`: a tick or a snapshot.
    pub command: Option<usize>,
    /// The cause and the remedy.
    pub why: String,
}

/// Why a snapshot could not be restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The data is not a valid snapshot of this state machine.
    #[error("the snapshot is damaged at byte {offset}: {what}")]
    Damaged {
        /// How many bytes were read before the damage was detected.
        offset: u64,
        /// A description of the damage.
        what: &'static str,
    },
    /// A newer version of this state machine wrote the snapshot.
    #[error(
        "the snapshot has format {found}, but this version reads formats up to {known}: \
         use a newer version"
    )]
    NewerVersion {
        /// The format of the snapshot.
        found: u32,
        /// The newest format that this program can read.
        known: u32,
    },
    /// A read failed.
    #[error("the snapshot could not be read: {0}")]
    Io(std::io::Error),
}

impl From<std::io::Error> for RestoreError {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}
