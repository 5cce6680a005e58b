//! Scenarios with the shipped options on a local network. Their faults end in a [healthy majority](crate::majority).

use crate::random::Random;
use crate::scenario::{MILLI, SECOND, Scenario};
use driftless_node::NodeOptions;
use driftless_node::raft::NodeId;
use std::ops::Range;

/// The seeds that always have default options.
pub const DEFAULT_OPTIONS_SEEDS: Range<u64> = 700_000_000..800_000_000;

/// Whether the scenario of `seed` has default options. Below their range, half of all seeds do, but none of the
/// sixteenth that checks a witness.
pub(super) fn has_default_options(seed: u64) -> bool {
    if seed >= DEFAULT_OPTIONS_SEEDS.start {
        return DEFAULT_OPTIONS_SEEDS.contains(&seed);
    }
    seed % 16 != 15 && Random::new(seed ^ u64::from_le_bytes(*b"defaults")).chance(8, 15)
}

impl Scenario {
    /// Replaces the drawn options, except for the zones, the sizes of files and the interval of snapshots.
    pub(super) fn use_default_options(&mut self, random: &mut Random) {
        self.has_default_options = true;
        let options = NodeOptions::new(NodeId(1));
        self.election_timeout_us = options.raft.election_timeout_us;
        self.heartbeat_interval_us = options.raft.heartbeat_interval_us;
        self.pre_vote = options.raft.pre_vote;
        self.check_quorum = options.raft.check_quorum;
        self.lease_drift_ppm = options.raft.lease_drift_ppm;
        self.quiesce_after_us = options.raft.quiesce_after_us;
        self.inflight_messages_max = options.raft.inflight_messages_max;
        self.inflight_bytes_max = options.raft.inflight_bytes_max;
        self.message_bytes_max = options.raft.message_bytes_max;
        self.pending_bytes_max = options.pending_bytes_max;
        self.snapshot_chunk_bytes = options.snapshot_chunk_bytes;
        self.cache_bytes_max = options.cache_bytes_max;
        self.readmits = options.readmit_lost_disks;

        self.members = *random.pick(&[3, 3, 3, 3, 5, 5, 4]).expect("not empty");
        self.clock_rates_ppm = (0..self.members).map(|_| self.draw_clock_rate(random)).collect();
        self.patience_us = 5 * SECOND;
        self.latency_us = random.between(50, MILLI);
        self.latency_jitter_us = random.between(50, 2 * MILLI);
    }
}
