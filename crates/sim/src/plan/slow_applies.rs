//! State machines that do not finish a batch for seconds, as while a long read holds their state.

use crate::plan::{Fault, MILLI, Plan, PlannedFault, SECOND};
use crate::random::Random;
use driftless_node::raft::NodeId;
use std::ops::Range;

/// The seeds that have this fault.
const SEEDS: Range<u64> = 900_000_000..Plan::FIRST_DISTANT_SEED;

/// The times in which members finish no batch. They end with the plan's faults at the latest.
#[derive(Debug, Default)]
pub(crate) struct SlowApplies(Vec<(NodeId, Range<u64>)>);

impl SlowApplies {
    pub(crate) fn of(plan: &Plan) -> Self {
        // The check of a single loss requires that all other members work.
        let is_single_loss =
            |it: &PlannedFault| matches!(it.fault, Fault::LoseOneBesideWitness { .. });
        if !SEEDS.contains(&plan.seed) || plan.faults.iter().any(is_single_loss) {
            return Self::default();
        }
        let mut blocked = Vec::new();
        let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"applying"));
        for _ in 0..random.between(1, 3) {
            let from_us = random.between(0, plan.active_us);
            let for_us = random.between(500 * MILLI, 6 * SECOND);
            for member in (1..=plan.members).map(NodeId) {
                if random.chance(1, 2) {
                    let until_us = from_us + for_us + random.below(SECOND);
                    blocked.push((member, from_us..until_us.min(plan.active_us)));
                }
            }
        }
        Self(blocked)
    }

    /// The additional time of a batch that `member` begins at `now_us`.
    pub(crate) fn delay_us(&self, member: NodeId, now_us: u64) -> u64 {
        let current = self.0.iter().filter(|(id, time)| *id == member && time.contains(&now_us));
        current.map(|(_, time)| time.end - now_us).max().unwrap_or(0)
    }
}
