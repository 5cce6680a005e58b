//! Checkpoint files: snapshots that refer to data in the state machine's own files, instead of containing it.
//!
//! The member stores, loads and removes such a file like any snapshot, but never sends it. For a follower, it encodes a
//! whole snapshot while it sends it.

use crate::{RestoreError, Snapshot};
use std::io::Read;

/// A state machine that can write checkpoint files.
pub trait CheckpointFiles {
    /// The member writes such files once all members have agreed on this version. Earlier programs cannot load them.
    fn since_version(&self) -> u32;

    /// Freezes the state between two batches. This call must not wait.
    fn freeze(&mut self) -> Checkpoint;

    /// Freezes the state like [`StateMachine::snapshot`](crate::StateMachine::snapshot), for followers. This call must not wait.
    fn freeze_copy(&mut self) -> Box<dyn Forkable>;

    /// Loads a checkpoint file, before any batch. It changes nothing if it fails.
    fn load(&mut self, file: &mut dyn Read) -> Result<Release, RestoreError>;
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
    /// About the size of a whole snapshot. The member keeps that much disk space free, so that it can receive one.
    pub copy_bytes: u64,
    /// To be called when no restart can load the file.
    pub release: Release,
}

/// Lets a state machine overwrite the data that only one checkpoint file refers to. If it is dropped instead, the data stays.
pub type Release = Box<dyn FnOnce() + Send>;
