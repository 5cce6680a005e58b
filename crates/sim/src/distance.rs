//! Members far apart: each pair has a latency of its own, links are narrow, and packets are lost.
//!
//! Members use TCP, so a lost packet loses no frame. It stalls the stream until a retransmission
//! arrives. The sender doubles its timeout after each attempt (RFC 6298), so a stall can outlast the
//! loss by as long as the loss lasted. Congestion windows are not simulated.

use crate::clock::WorldTime;
use crate::fault::{Fault, PlannedFault};
use crate::network::{ConnectionId, End};
use crate::plan::Plan;
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::World;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

const LATENCY_US_MIN: u64 = 30 * MILLI;
const LATENCY_US_MAX: u64 = 150 * MILLI;

/// Linux retransmits a packet after a round trip and at least this time.
const RETRANSMISSION_US: u64 = 200 * MILLI;

/// The situations that a campaign of distant clusters requires.
pub(crate) const REQUIRED: [Situation; 4] = [
    Situation::DistantFrame,
    Situation::QueuedFrame,
    Situation::Retransmitted,
    Situation::LongStall,
];

/// A time in which packets are lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PacketLoss {
    pub(crate) percent: u64,
    pub(crate) until: WorldTime,
}

impl Plan {
    /// From this seed on, members are 30 to 150 ms apart, links are narrow, and packets are lost.
    pub const FIRST_DISTANT_SEED: u64 = 1_000_000_000;

    /// The shortest travel time of a frame between two members, in either direction.
    pub fn latency_us_between(&self, one: NodeId, other: NodeId) -> u64 {
        if self.latency_spread_us == 0 {
            return self.latency_us;
        }
        let pair = one.min(other).0 << 48 | one.max(other).0 << 32;
        self.latency_us + Random::new(self.seed ^ pair).between(0, self.latency_spread_us)
    }

    /// Moves the members apart, and sets timeouts that fit the distance.
    pub(crate) fn draw_distance(&mut self, random: &mut Random) {
        let farthest_us = random.between(LATENCY_US_MIN + 10 * MILLI, LATENCY_US_MAX);
        self.latency_us = random.between(LATENCY_US_MIN, farthest_us - 10 * MILLI);
        self.latency_spread_us = farthest_us - self.latency_us;
        self.election_timeout_us = random.between(5, 10) * 2 * farthest_us;
        self.heartbeat_interval_us = self.election_timeout_us / random.between(5, 10);
        self.patience_us = random.between(4, 8) * self.election_timeout_us;
        self.quiesce_after_us = self.quiesce_after_us.map(|_| self.election_timeout_us / 4);
        self.active_us *= 2;
        // Each chunk takes a round trip.
        self.snapshot_chunk_bytes = self.snapshot_chunk_bytes.max(500);
    }

    /// Adds a bandwidth, a little loss for the whole run, and bursts of heavy loss.
    pub(crate) fn draw_link_faults(&mut self, random: &mut Random) {
        let us_per_kib = *random.pick(&[0, 1, 8, 30]).expect("not empty") * MILLI;
        let percent = *random.pick(&[0, 0, 1, 3]).expect("not empty");
        let mut add = |at_us, fault| self.faults.push(PlannedFault { at_us, fault });
        add(0, Fault::Bandwidth { us_per_kib });
        if percent > 0 {
            add(0, Fault::PacketLoss { percent, for_us: self.active_us });
        }
        for _ in 0..random.below(4) {
            let (percent, for_us) = (random.between(10, 70), random.between(MILLI, 3 * SECOND));
            add(random.below(self.active_us), Fault::PacketLoss { percent, for_us });
        }
        self.faults.sort_by_key(|planned| planned.at_us);
    }
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// The time by which retransmissions delay a frame that is now written to `reader`.
    pub(crate) fn stall_us(&mut self, id: ConnectionId, reader: End) -> u64 {
        let Some(connection) = self.network.get(id) else { return 0 };
        let [one, other] = connection.members();
        let latency_us = self.plan.latency_us_between(one, other);
        let leaves_at = connection.towards[reader as usize].free_at().max(self.now);
        let (mut stall_us, mut timeout_us) = (0, 2 * latency_us + RETRANSMISSION_US);
        while self.is_packet_lost(leaves_at + stall_us) {
            stall_us += timeout_us;
            timeout_us *= 2;
        }
        for (situation, occurs) in [
            (Situation::DistantFrame, latency_us >= LATENCY_US_MIN),
            (Situation::QueuedFrame, leaves_at - self.now > self.plan.heartbeat_interval_us),
            (Situation::Retransmitted, stall_us > 0),
            (Situation::LongStall, stall_us > self.plan.election_timeout_us),
        ] {
            if occurs {
                self.count(situation);
            }
        }
        stall_us
    }

    fn is_packet_lost(&mut self, at: WorldTime) -> bool {
        let losses = self.network.losses.iter().filter(|loss| at < loss.until);
        let percent = losses.map(|loss| loss.percent).max();
        percent.is_some_and(|percent| self.random.chance(percent, 100))
    }
}
