//! Part of the library: the durable log of a node.
//!
//! This crate is internal: its items may change in any version.
//!
//! One set of segment files serves many groups, and all waiting records share one write and one sync.
//! Snapshots are separate files.
//!
//! The code is synchronous, and has a single owner. It works on a small [`Disk`] trait: a real
//! member runs it on a thread, the simulator on a simulated disk. Both disks contain the same bytes.

#![forbid(unsafe_code)]

pub mod api;
mod cluster;
mod compact;
pub mod disk;
pub mod error;
mod group;
mod identity;
mod log;
pub mod memory;
mod mirrored_file;
mod mutation;
mod notes;
mod open;
mod options;
mod peers;
mod reached;
mod read;
mod read_ahead;
mod repair;
mod rewrite;
mod scan;
mod segment;
mod shared;
pub mod snapshot;
mod space;
mod totals;
pub mod verify;

pub use api::*;
pub use disk::{Disk, DiskFile};
pub use driftless_codec as codec;
pub use error::{AppendError, Damage, OpenError, ReadError};
pub use log::Log;
pub use notes::{Notes, replay_notes};
pub use open::Opened;
pub use options::Options;
pub use rewrite::Copier;
pub use shared::{Compaction, Pin, SharedLog};
pub use snapshot::{SnapshotError, SnapshotReader, SnapshotStore, SnapshotWriter};
pub use verify::{VerifyReport, verify};

#[cfg(test)]
mod tests;
