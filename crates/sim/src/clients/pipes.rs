//! The connections of remote clients. A connection carries bytes in order, in pieces of any size. While
//! faults occur, it may break, or fall silent without either side being told.

use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{Phase, Pipe};
use crate::engine::network::Process;
use crate::random::Random;
use bytes::Bytes;
use driftless_node::raft::NodeId;

/// The ID of the cluster in the hello of a client.
pub(super) const CLUSTER: u64 = 1;
/// The number of remote clients. With hosts, each of them has a caller for each busy group.
pub(super) const CLIENTS: usize = 3;

/// The process that listens at an address for clients, which is the number of its member.
pub(super) fn listener_at(cluster: &Cluster<'_>, address: &str) -> Option<Process> {
    cluster.members.get(&NodeId(address.parse().ok()?))?.process()
}

/// The pieces in which bytes arrive, with their times. An empty one closes the connection.
pub(super) fn carry(
    cluster: &Cluster<'_>,
    random: &mut Random,
    pipe: &mut Pipe,
    mut bytes: Bytes,
) -> Vec<(WorldTime, Bytes)> {
    let (now, has_faults) = (cluster.now, cluster.phase == Phase::Faults);
    let mut pieces = Vec::new();
    while let Some(busy_until) = pipe.busy_until {
        let delay_us = if has_faults && random.chance(1, 100) { 3_000_000 } else { 500 };
        let at = now.max(busy_until + 1) + random.below(delay_us);
        let piece = match random.below(100) {
            0 if has_faults => {
                pipe.busy_until = None;
                break;
            }
            1..3 if has_faults => Bytes::new(),
            3..20 if bytes.len() > 1 => {
                bytes.split_to(1 + random.below(bytes.len() as u64) as usize)
            }
            _ => std::mem::take(&mut bytes),
        };
        pipe.busy_until = (!piece.is_empty()).then_some(at);
        pieces.push((at, piece));
        if bytes.is_empty() {
            break;
        }
    }
    pieces
}
