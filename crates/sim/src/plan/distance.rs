//! Members far apart: each pair has a latency of its own, links are narrow, and packets are lost.
//!
//! Members use TCP, so a lost packet loses no frame. It stalls the stream until a retransmission
//! arrives. The sender doubles its timeout after each attempt (RFC 6298), so a stall can outlast the
//! loss by as long as the loss lasted. Congestion windows are not simulated.

use crate::plan::{Fault, Plan, PlannedFault};
use crate::plan::{MILLI, SECOND};
use crate::random::Random;
use driftless_node::raft::NodeId;

pub(crate) const LATENCY_US_MIN: u64 = 30 * MILLI;
const LATENCY_US_MAX: u64 = 150 * MILLI;

/// Linux retransmits a packet after a round trip and at least this time.
pub(crate) const RETRANSMISSION_US: u64 = 200 * MILLI;

/// The network of a simulation, beyond its [`Plan`].
// Programs for the releases list all fields of a plan, and all variants of `Fault` and `Situation`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Distance {
    /// Each pair of members has its own shortest travel time, which exceeds the plan's by up to this.
    pub latency_spread_us: u64,
    /// They end with the plan's faults at the latest.
    pub losses: Vec<PacketLoss>,
}

/// A time in which packets between all members are lost.
#[derive(Clone, Copy, Debug)]
pub struct PacketLoss {
    /// When it begins.
    pub at_us: u64,
    /// How long it lasts.
    pub for_us: u64,
    /// The probability of a loss, for each attempt to send a frame.
    pub percent: u64,
}

impl Distance {
    /// The shortest travel time of a frame between two members, in either direction.
    pub fn latency_us(&self, plan: &Plan, one: NodeId, other: NodeId) -> u64 {
        if self.latency_spread_us == 0 {
            return plan.latency_us;
        }
        let pair = one.min(other).0 << 48 | one.max(other).0 << 32;
        plan.latency_us + Random::new(plan.seed ^ pair).between(0, self.latency_spread_us)
    }
}

impl Plan {
    /// From this seed on, members are 30 to 150 ms apart, links are narrow, and packets are lost.
    pub const FIRST_DISTANT_SEED: u64 = 1_000_000_000;

    /// Moves the members apart, and sets timeouts that fit the distance. Returns the spread of latencies.
    pub(super) fn draw_distance(&mut self, random: &mut Random) -> u64 {
        let farthest_us = random.between(LATENCY_US_MIN + 10 * MILLI, LATENCY_US_MAX);
        self.latency_us = random.between(LATENCY_US_MIN, farthest_us - 10 * MILLI);
        self.election_timeout_us = random.between(5, 10) * 2 * farthest_us;
        self.heartbeat_interval_us = self.election_timeout_us / random.between(5, 10);
        self.patience_us = random.between(4, 8) * self.election_timeout_us;
        self.quiesce_after_us = self.quiesce_after_us.map(|_| self.election_timeout_us / 4);
        self.active_us *= 2;
        // Each chunk takes a round trip.
        self.snapshot_chunk_bytes = self.snapshot_chunk_bytes.max(500);
        farthest_us - self.latency_us
    }

    /// Adds a bandwidth, and returns packet losses.
    pub(super) fn draw_link_faults(&mut self, random: &mut Random) -> Vec<PacketLoss> {
        let us_per_kib = *random.pick(&[0, 1, 8, 30]).expect("not empty") * MILLI;
        self.faults.insert(0, PlannedFault { at_us: 0, fault: Fault::Bandwidth { us_per_kib } });
        self.draw_losses(random)
    }

    /// A little loss for the whole run, and bursts of heavy loss.
    pub(super) fn draw_losses(&self, random: &mut Random) -> Vec<PacketLoss> {
        let percent = *random.pick(&[0, 0, 1, 3]).expect("not empty");
        let mut losses = Vec::from_iter((percent > 0).then_some(PacketLoss {
            at_us: 0,
            for_us: self.active_us,
            percent,
        }));
        for _ in 0..random.below(4) {
            let (percent, for_us) = (random.between(10, 70), random.between(MILLI, 3 * SECOND));
            losses.push(PacketLoss { at_us: random.below(self.active_us), for_us, percent });
        }
        losses
    }
}
