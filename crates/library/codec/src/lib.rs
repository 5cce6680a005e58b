//! Part of the library: the encoding of peer frames and log records.
//!
//! This crate is internal: its items may change in any version.
//!
//! Formats are versioned. Every length is checked before it is used, or memory is allocated for it.

#![forbid(unsafe_code)]

mod announcements;
mod append;
mod bootstrap_id;
mod carried;
mod change;
pub mod entries;
pub mod entry;
mod founders;
pub mod frame;
mod frame_encoding;
mod frame_parts;
mod hello;
mod host_frame;
mod leader_requests;
mod lookup;
pub mod membership;
mod message;
mod outcomes;
mod peer_address;
pub mod record;
mod repair_reply;
mod version;
pub mod wire;

pub use announcements::{ApplyProbe, Fitness, SnapshotClaim};
pub use bootstrap_id::BootstrapId;
pub use bootstrap_id::{is_successor_address, successor_address};
pub use bytes::Bytes;
pub use driftless_raft as raft;
pub use entries::Entries;
pub use entry::{Entry, EntryKind};
pub use founders::Founders;
pub use frame::PeerFrame;
pub use host_frame::{HostFrame, HostHeartbeat};
pub use outcomes::{OutcomeHash, Outcomes};
pub use peer_address::{ADDRESS_BYTES_MAX, PeerAddress};
pub use version::{Version, Versions};
