//! The deterministic host of a Raft member.
//!
//! [`Node`] combines the Raft algorithm, the log, the state machine, client sessions, snapshots,
//! request forwarding and the peer handshake. It is driven by events: it takes an [`Event`] and
//! returns [`Action`]s. It uses no threads, sockets, clocks or files of its own, and never blocks.
//! The production runtime (`driftless`) and the simulator (`driftless-sim`) therefore run the same
//! code.

#![forbid(unsafe_code)]

mod addresses;
mod applied_members;
mod apply;
mod byte_limit;
mod cache;
mod changes;
mod clients;
mod commit_notices;
mod comparison;
mod dialling;
mod effects;
mod envelope;
mod forwarded;
mod founding;
mod leader_replies;
mod leader_requests;
mod leadership;
mod leading;
mod lifecycle;
mod links;
mod log_events;
mod log_port;
mod log_repair;
mod log_space;
mod machine_port;
mod memory_log;
pub mod node;
mod payloads;
mod peer_identities;
mod peers;
pub mod port;
mod proposals;
mod reads;
mod recovery;
mod replication;
mod restored_state;
mod sessions;
mod sidecar;
mod snapshot_port;
mod snapshots;
mod stall_detector;
mod steps;
mod transfer;
mod versions;

pub use cache::CachedEntries;
#[allow(deprecated)]
pub use cache::Stretch;
pub use comparison::{Comparison, ComparisonDone, ComparisonJob};
pub use driftless_codec as codec;
pub use driftless_log as log;
pub use driftless_machine as machine;
pub use driftless_raft as raft;
pub use envelope::command_in;
pub use log_port::run_log_jobs;
pub use log_space::{FreesSpace, FullDisks};
pub use machine_port::{applied_position, apply_detached, apply_inline, try_apply_inline};
pub use memory_log::MemoryLog;
pub use node::{Node, StartError};
pub use payloads::Payloads;
pub use port::*;
pub use recovery::{NoSurvivor, Recovered, recovery};
pub use restored_state::{RestoredState, restored_state, restored_state_of};
pub use snapshot_port::SnapshotPort;

#[cfg(test)]
mod tests;
