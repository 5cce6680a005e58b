//! The deterministic host of a Raft member.
//!
//! [`Node`] combines the Raft algorithm, the log, the state machine, client sessions, snapshots,
//! request forwarding and the peer handshake. It is driven by events: it takes an [`Event`] and
//! returns [`Action`]s. It uses no threads, sockets, clocks or files of its own, and never blocks.
//! The production runtime (`driftless`) and the simulator (`driftless-sim`) therefore run the same
//! code.
//!
//! Each folder has one struct with a part of the node's state, and does not know the `Node`. The
//! files in `node/` handle the events, and connect these parts with the Raft algorithm.

#![forbid(unsafe_code)]

mod apply;
mod comparison;
mod envelope;
mod former_names;
mod membership;
#[doc(hidden)]
pub mod node;
mod peers;
pub mod port;
mod replication;
mod requests;
mod retry;
mod snapshots;
mod storage;
mod timekeeper;

#[doc(hidden)]
pub use apply::replay::Replay;
pub use apply::restored_state::{RestoredState, restored_state, restored_state_of};
#[doc(hidden)]
pub use apply::restored_state::{continued_state, versions_in};
pub use comparison::{Comparison, ComparisonDone, ComparisonJob};
pub use driftless_codec as codec;
pub use driftless_log as log;
pub use driftless_machine as machine;
pub use driftless_raft as raft;
pub use envelope::command_in;
#[doc(hidden)]
#[allow(deprecated)]
pub use former_names::*;
#[doc(inline)]
pub use node::Node;
pub use node::machine_port::{applied_position, apply_detached, apply_inline, try_apply_inline};
pub use port::*;
pub use snapshots::snapshot_port::SnapshotPort;
#[doc(hidden)]
pub use storage::cache::CachedEntries;
pub use storage::log_port::run_log_jobs;
pub use storage::log_space::{FreesSpace, FullDisks};
pub use storage::memory_log::MemoryLog;
#[doc(hidden)]
pub use storage::payloads::Payloads;
pub use storage::recovery::{NoSurvivor, Recovered, recovery};
