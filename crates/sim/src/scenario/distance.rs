//! Members far apart: each pair has a latency of its own, links are narrow, and packets are lost.
//!
//! Members use TCP, so a lost packet loses no frame. It stalls the stream until a retransmission
//! arrives. The sender doubles its timeout after each attempt (RFC 6298), so a stall can outlast the
//! loss by as long as the loss lasted. Congestion windows are not simulated.

use crate::random::Random;
use crate::scenario::{Fault, Scenario};
use crate::scenario::{MILLI, SECOND};
use driftless_node::raft::NodeId;

pub(crate) const LATENCY_US_MIN: u64 = 30 * MILLI;
const LATENCY_US_MAX: u64 = 150 * MILLI;

/// Linux retransmits a packet after a round trip and at least this time.
pub(crate) const RETRANSMISSION_US: u64 = 200 * MILLI;

impl Scenario {
    /// From this seed on, members are 30 to 150 ms apart, links are narrow, and packets are lost.
    pub const FIRST_DISTANT_SEED: u64 = 1_000_000_000;

    /// The shortest travel time of a frame between two members, in either direction.
    pub fn latency_between_us(&self, one: NodeId, other: NodeId) -> u64 {
        if self.latency_spread_us == 0 {
            return self.latency_us;
        }
        let pair = one.min(other).0 << 48 | one.max(other).0 << 32;
        self.latency_us + Random::new(self.seed ^ pair).between(0, self.latency_spread_us)
    }

    /// Moves the members apart, and sets timeouts that fit the distance.
    pub(super) fn draw_distance(&mut self, random: &mut Random) {
        let farthest_us = random.between(LATENCY_US_MIN + 10 * MILLI, LATENCY_US_MAX);
        self.latency_us = random.between(LATENCY_US_MIN, farthest_us - 10 * MILLI);
        self.election_timeout_us = random.between(5, 10) * 2 * farthest_us;
        self.heartbeat_interval_us = self.election_timeout_us / random.between(5, 10);
        self.patience_us = random.between(4, 8) * self.election_timeout_us;
        self.quiesce_after_us = self.quiesce_after_us.map(|_| self.election_timeout_us / 4);
        self.active_us *= 2;
        // Each chunk takes a round trip.
        self.snapshot_chunk_bytes = self.snapshot_chunk_bytes.max(500);
        self.latency_spread_us = farthest_us - self.latency_us;
    }

    /// Adds a little loss for the whole run, and bursts of heavy loss.
    pub(super) fn draw_losses(&mut self, random: &mut Random) {
        let percent = *random.pick(&[0, 0, 1, 3]).expect("not empty");
        if percent > 0 {
            self.add(0, Fault::PacketLoss { percent, for_us: self.active_us });
        }
        for _ in 0..random.below(4) {
            let percent = random.between(10, 70);
            let for_us = random.between(MILLI, 3 * SECOND);
            self.add(random.below(self.active_us), Fault::PacketLoss { percent, for_us });
        }
    }
}
