//! Draws the scenario of a seed: a subset of all kinds of faults, and the strength of each kind.
//!
//! Runs with a few kinds reach further states than runs with a little of each. The kinds are chosen
//! independently, so any two of them meet in a campaign. This drawing may change in any release.

use crate::plan::defaults::has_default_options;
use crate::plan::distance::Distance;
use crate::plan::draw::KINDS;
use crate::plan::impairment::{
    BLOCKED_MACHINE_SEEDS, Impairment, ImpairmentKind, SLOW_SNAPSHOT_SEEDS,
};
use crate::plan::scenario::Scenario;
use crate::plan::{Fault, MILLI, Plan, PlannedFault, SECOND};
use crate::random::Random;
use std::ops::Range;

/// A kind of [`Fault`] that a seed has chosen.
#[derive(Clone, Copy)]
struct ChosenKind {
    number: u64,
    /// The longest time of one fault.
    for_us_max: u64,
}

impl Scenario {
    /// Draws the scenario of `seed`, which combines any kinds of faults. A kind that [`Plan::draw`] has in a
    /// range of seeds is always among them in that range.
    ///
    /// Another release may draw another scenario. So a regression test keeps the fields, and not the seed.
    pub fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed ^ u64::from_le_bytes(*b"scenario"));
        // Some settings follow from the remainders of the seed, which would tie them to each other.
        let mut plan = Plan { seed, ..Plan::draw_settings(random.draw(), random) };
        plan.zones = if random.chance(1, 8) { 2 } else { 1 };
        plan.asks_leader = random.chance(1, 4);
        let mut scenario = Self {
            plan,
            distance: Distance::default(),
            impairments: Vec::new(),
            outage: Vec::new(),
            host_settings: None,
            has_default_options: has_default_options(seed),
        };

        if scenario.has_default_options {
            scenario.plan.use_default_options(random);
            scenario.draw_planned_faults(random);
            scenario.draw_impairments(random);
            return scenario;
        }

        // The check of a witness needs runs in which nothing else fails.
        if seed < SLOW_SNAPSHOT_SEEDS.start && seed % 16 == 15 {
            scenario.plan.zones = 1;
            scenario.plan.quiesce_after_us = None;
            scenario.plan.lose_one_at_a_time(random);
            // The narrow link must have room for a restarted member to catch up before the next loss.
            scenario.plan.think_us_max = scenario.plan.think_us_max.max(60 * MILLI);
            return scenario;
        }
        scenario.draw_network(random);
        scenario.draw_planned_faults(random);
        scenario.draw_impairments(random);
        // Without these two settings, a member behind a broken link can disrupt the others for ever. The runs with a
        // healthy majority check zones.
        let Plan { pre_vote, check_quorum, zones, .. } = scenario.plan;
        if pre_vote && check_quorum && zones == 1 && random.chance(2, 3) {
            scenario.outage = scenario.plan.draw_outage(random);
        }
        scenario.plan.faults.sort_by_key(|planned| planned.at_us);
        scenario
    }

    fn draw_network(&mut self, random: &mut Random) {
        let Self { plan, distance, .. } = self;
        let is_in_range = plan.seed >= Plan::FIRST_DISTANT_SEED;
        if random.chance(1, 4) || is_in_range {
            distance.latency_spread_us = plan.draw_distance(random);
        }
        if random.chance(1, 4) || is_in_range {
            distance.losses = plan.draw_losses(random);
        }
        if random.chance(1, 4) || is_in_range {
            let during_us = draw_time(plan, random);
            let us_per_kib = *random.pick(&[1, 8, 30]).expect("not empty") * MILLI;
            plan.faults.push(PlannedFault {
                at_us: during_us.start,
                fault: Fault::Bandwidth { us_per_kib },
            });
            plan.faults.push(PlannedFault {
                at_us: during_us.end,
                fault: Fault::Bandwidth { us_per_kib: 0 },
            });
        }
    }

    fn draw_planned_faults(&mut self, random: &mut Random) {
        let plan = &mut self.plan;
        let fifths = random.between(1, 3);
        // A frequent kind is in this list several times.
        let mut kinds = Vec::new();
        for number in 0..KINDS {
            if random.chance(fifths, 5) {
                let for_us_max = plan.active_us / random.pick(&[2, 3, 3, 12]).expect("not empty");
                let frequency = random.between(1, 4) as usize;
                kinds.extend(std::iter::repeat_n(ChosenKind { number, for_us_max }, frequency));
            }
        }
        let pause_us_max = random.between(200, 3_000) * MILLI;
        let mut at_us = random.between(0, 2 * SECOND);
        while at_us < plan.active_us
            && let Some(kind) = random.pick(&kinds)
        {
            let fault =
                plan.draw_fault(kind.number, random.between(MILLI, kind.for_us_max), random);
            plan.loses_disks |= fault.loses_disk();
            plan.faults.push(PlannedFault { at_us, fault });
            at_us += random.between(MILLI, pause_us_max);
        }
    }

    fn draw_impairments(&mut self, random: &mut Random) {
        let Self { plan, impairments, .. } = self;
        if random.chance(1, 4) || SLOW_SNAPSHOT_SEEDS.contains(&plan.seed) {
            let kind =
                ImpairmentKind::SlowSnapshots { delay_us_max: random.between(100, 2_000) * MILLI };
            impairments.push(Impairment::new(draw_time(plan, random), kind));
        }
        if random.chance(1, 4) || BLOCKED_MACHINE_SEEDS.contains(&plan.seed) {
            let mut blocked = Vec::new();
            while blocked.is_empty() {
                blocked = plan.draw_blocked_machines(random);
            }
            impairments.extend(blocked);
        }
        if random.chance(1, 4) {
            let one_in = *random.pick(&[10, 50, 200]).expect("not empty");
            let kind = ImpairmentKind::SlowJobs {
                one_in,
                delay_us_max: random.between(20, 3_000) * MILLI,
            };
            impairments.push(Impairment::new(draw_time(plan, random), kind));
        }
        if random.chance(1, 4) {
            let from_us = random.between(plan.active_us / 8, plan.active_us * 2 / 3);
            let kind = ImpairmentKind::FailedMachine { member: random.between(1, plan.members) };
            impairments
                .push(Impairment::new(from_us..random.between(from_us, plan.active_us), kind));
        }
    }
}

/// The time of a lasting fault: the whole run in half of the cases.
fn draw_time(plan: &Plan, random: &mut Random) -> Range<u64> {
    if random.chance(1, 2) {
        return 0..plan.active_us;
    }
    let from_us = random.below(plan.active_us / 2);
    from_us..random.between(from_us + SECOND, plan.active_us)
}
