//! Checkpoint files: snapshots that refer to data in the state machine's own files, instead of containing it.
//!
//! The member stores, loads and removes such a file like any snapshot, but never sends it. For a follower, it encodes a
//! whole snapshot while it sends it. The follower converts that to a checkpoint file while it receives it.

use crate::state::{RestoreError, Snapshot};
use std::io::{self, Read};
use std::sync::Arc;

/// A state machine that can write checkpoint files.
pub trait CheckpointFiles {
    /// Freezes the state between two batches. This call must not wait.
    fn freeze(&mut self) -> Checkpoint;

    /// Freezes the state like [`StateMachine::snapshot`](crate::StateMachine::snapshot), for followers. This call must not wait.
    fn freeze_copy(&mut self) -> Box<dyn Forkable>;

    /// Loads a checkpoint file before any batch, or the result of a [`Conversion`] once. It changes nothing if it fails.
    fn load(&mut self, file: &mut dyn Read) -> Result<Release, RestoreError>;

    /// The member uses it only after it has tried to load its newest file, whose data could be overwritten otherwise.
    fn converter(&self) -> Arc<dyn Converter>;
}

/// Converts snapshots to checkpoint files on any thread. The state does not change before such a file is loaded.
pub trait Converter: Send + Sync {
    /// Begins a conversion.
    fn begin(&self) -> Box<dyn Conversion>;
}

/// A snapshot that is being converted. If it is dropped, its data is freed.
pub trait Conversion: Send {
    /// Adds the next bytes. After an error, no further ones may follow.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the data durable, after the last bytes.
    fn finish(self: Box<Self>) -> io::Result<Checkpoint>;
}

/// A snapshot that can be read several times.
pub trait Forkable: Snapshot {
    /// A further reader of the bytes that this one has not read yet.
    fn fork(&self) -> Box<dyn Forkable>;
}

/// A frozen state.
pub struct Checkpoint {
    /// The content of the file. Once it has ended, all data that it refers to is durable.
    pub content: Box<dyn Snapshot>,
    /// The disk space that the member keeps free, so that it can receive a whole snapshot. Copies that it sends may borrow it.
    pub copy_bytes: u64,
    /// To be called when no restart can load the file.
    pub release: Release,
}

/// Lets a state machine overwrite the data that only one checkpoint file refers to. If it is dropped instead, the data stays.
pub type Release = Box<dyn FnOnce() + Send>;
