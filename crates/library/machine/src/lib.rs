//! Part of the library: the trait of a deterministic state machine, which users implement.
//!
//! This crate is internal. Applications use its items as `driftless::machine`.

#![forbid(unsafe_code)]

mod batch;
#[doc(hidden)]
pub mod internal;
mod outcomes;
mod state;

pub use batch::{AppliedPosition, Batch, BatchContext, Tick};
pub use state::{Durable, Failure, RestoreError, Snapshot, SyncJob};

use bytes::Bytes;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

/// A deterministic state machine: the same commands in the same order must give the same state
/// and the same replies on every member. Do not use clocks, random numbers or iteration in hash order.
///
/// The first five methods are required. `docs/library/bytes.md` explains when to add the others.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/state_machine.md"))]
#[expect(unused_variables, reason = "the documentation shows the names")]
#[rustfmt::skip]
pub trait StateMachine: Send + 'static {
    /// Reads the state from any thread while commands are applied.
    type Reader: Clone + Send + Sync + 'static;

    /// Returns the state that is on the machine's own disk, or `Durable::default()`. Called once, before any batch.
    fn open(&mut self) -> Durable;
    /// Applies the commands, and returns one reply for each, in order. An invalid command needs a reply too.
    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes>;
    /// Returns a handle for reads.
    fn reader(&self) -> Self::Reader;
    /// Freezes the state at once. Another thread reads it while more commands are applied.
    fn snapshot(&mut self) -> Box<dyn Snapshot>;
    /// Replaces the state with that of a snapshot, atomically, even if the process crashes.
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError>;

    /// Like `apply`, unless that could take long. Then it changes nothing and returns `None`, and another thread calls `apply`.
    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> { Some(self.apply(batch)) }
    /// Whether a command frees space. While disks are nearly full, the members accept only these commands.
    fn frees_space(command: &Bytes) -> bool where Self: Sized { false }
    /// The newest version of the commands and their effects that this program supports: see [`BatchContext::version`].
    fn newest_version(&self) -> u32 { 0 }

    /// Offers a folder for the machine's files, before `open`. It may not exist yet. Hosts and `LocalCluster` offer none.
    fn use_directory(&mut self, directory: &Path) {}
    /// Returns a job that syncs the machine's disk, which then replaces snapshots. Return one always or never, and do not wait.
    fn sync_job(&mut self) -> Option<SyncJob> { None }
    /// The approximate size of a snapshot, so that a large one is written less often. It must not wait.
    fn snapshot_bytes(&self) -> u64 { 0 }
    /// Why the machine cannot continue, once `open`, `apply` or `restore` has failed for good. The member then stops.
    fn failure(&self) -> Option<Failure> { None }

    /// The first version that uses agreed time: see [`BatchContext::tick`].
    fn time_since(&self) -> Option<u32> { None }
    /// How long after the last applied tick the next timer is due. The leader appends a tick then.
    fn next_timer(&self) -> Option<Duration> { None }

    /// Freezes the state like `snapshot`, so that the members can compare it. Equal states must give equal bytes.
    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> { None }
    /// A hash of a reply. A member whose hashes differ from those of a majority refuses requests, and gets their state.
    fn reply_digest(&self, reply: &Bytes) -> Option<u64> { None }

    #[doc(hidden)]
    fn abilities() -> internal::Abilities<Self> where Self: Sized { internal::Abilities::default() }
}
