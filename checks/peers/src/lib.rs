//! Compares consensus in Driftless and raft-rs: three members in memory on one thread, from the
//! proposal until all members have applied the entry. Each module describes its conditions.

#![forbid(unsafe_code)]

pub mod algorithm;
pub mod raft_rs;
pub mod whole_node;

use driftless_node::codec::Bytes;

/// Number of members in each cluster.
pub const MEMBERS: u64 = 3;

/// Size of each command.
pub const PAYLOAD_BYTES: usize = 256;

/// The log is compacted after this many entries.
pub const COMPACT_EVERY: u64 = 20_000;

/// A cluster with a leader.
pub trait Cluster {
    /// Proposes `count` commands together, and returns when all members have applied them.
    fn replicate(&mut self, count: u64);

    /// Number and size of the commands that each member has applied.
    fn applied(&self) -> Vec<(u64, u64)>;
}

/// A batch of commands, which are slices of one buffer.
fn commands(count: u64) -> impl Iterator<Item = Bytes> {
    let buffer = Bytes::from(vec![7; count as usize * PAYLOAD_BYTES]);
    let starts = (0..buffer.len()).step_by(PAYLOAD_BYTES);
    starts.map(move |from| buffer.slice(from..from + PAYLOAD_BYTES))
}
