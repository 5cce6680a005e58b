//! Snapshots that take as long as those of a large state, so that the members take turns.

use crate::plan::{MILLI, Plan};
use crate::random::Random;
use std::ops::Range;

/// The seeds that have this fault.
const SEEDS: Range<u64> = 800_000_000..900_000_000;

/// The additional time of a snapshot that a member begins to save at `now_us`. The fault ends with the
/// others of the plan.
pub(crate) fn delay_us(plan: &Plan, now_us: u64, random: &mut Random) -> u64 {
    if !SEEDS.contains(&plan.seed) {
        return 0;
    }
    let delay_us = 2 * plan.heartbeat_interval_us + random.below(400 * MILLI);
    delay_us.min(plan.active_us.saturating_sub(now_us))
}
