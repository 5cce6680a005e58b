//! Draws the scenario of a seed: a subset of all kinds of faults, and the strength of each kind.
//!
//! Runs with a few kinds reach further states than runs with a little of each. The kinds are chosen
//! independently, so any two of them meet in a campaign. This drawing may change in any release.

use crate::random::Random;
use crate::scenario::defaults::{DEFAULT_OPTIONS_SEEDS, has_default_options};
use crate::scenario::draw::KINDS;
use crate::scenario::{Fault, MILLI, SECOND, Scenario};
use std::ops::Range;

/// The seeds that always have slow snapshots.
const SLOW_SNAPSHOT_SEEDS: Range<u64> = DEFAULT_OPTIONS_SEEDS.end..900_000_000;
/// The seeds that always have blocked state machines.
const BLOCKED_MACHINE_SEEDS: Range<u64> = 900_000_000..Scenario::FIRST_DISTANT_SEED;

/// A kind of [`Fault`] that a seed has chosen.
#[derive(Clone, Copy)]
struct ChosenKind {
    number: u64,
    /// The longest time of one fault.
    for_us_max: u64,
}

impl Scenario {
    /// Draws the scenario of `seed`, which combines any kinds of faults. Half of all seeds have the default options.
    ///
    /// Another release may draw another scenario. So a regression test keeps the fields, and not the seed.
    pub fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed ^ u64::from_le_bytes(*b"scenario"));
        // Some settings follow from the remainders of the seed, which would tie them to each other.
        let mut scenario = Self { seed, ..Self::draw_settings(random.draw(), random) };
        scenario.zones = if random.chance(1, 8) { 2 } else { 1 };
        scenario.asks_leader = random.chance(1, 4);

        if has_default_options(seed) {
            scenario.use_default_options(random);
            scenario.draw_faults(random);
            scenario.draw_machine_faults(random);
            return scenario;
        }

        // The check of a witness needs runs in which nothing else fails.
        if seed < SLOW_SNAPSHOT_SEEDS.start && seed % 16 == 15 {
            scenario.zones = 1;
            scenario.quiesce_after_us = None;
            scenario.lose_one_at_a_time(random);
            // The narrow link must have room for a restarted member to catch up before the next loss.
            scenario.think_us_max = scenario.think_us_max.max(60 * MILLI);
            return scenario;
        }

        scenario.draw_network(random);
        scenario.draw_faults(random);
        scenario.draw_machine_faults(random);
        // Without these two settings, a member behind a broken link can disrupt the others for ever. The runs with a
        // healthy majority check zones.
        let Self { pre_vote, check_quorum, zones, .. } = scenario;
        if pre_vote && check_quorum && zones == 1 && random.chance(2, 3) {
            scenario.draw_outage(random);
        }
        scenario
    }

    fn draw_network(&mut self, random: &mut Random) {
        let is_in_range = self.seed >= Self::FIRST_DISTANT_SEED;
        if random.chance(1, 4) || is_in_range {
            self.draw_distance(random);
        }
        if random.chance(1, 4) || is_in_range {
            self.draw_losses(random);
        }
        if random.chance(1, 4) || is_in_range {
            let (at_us, for_us) = self.draw_time(random);
            let us_per_kib = *random.pick(&[1, 8, 30]).expect("not empty") * MILLI;
            self.add(at_us, Fault::Bandwidth { us_per_kib });
            self.add(at_us + for_us, Fault::Bandwidth { us_per_kib: 0 });
        }
    }

    /// Adds the faults of processes, links, clocks and disks, and the requests of the operator.
    fn draw_faults(&mut self, random: &mut Random) {
        let fifths = random.between(1, 3);
        // A frequent kind is in this list several times.
        let mut kinds = Vec::new();
        for number in 0..KINDS {
            if random.chance(fifths, 5) {
                let for_us_max = self.active_us / random.pick(&[2, 3, 3, 12]).expect("not empty");
                let frequency = random.between(1, 4) as usize;
                kinds.extend(std::iter::repeat_n(ChosenKind { number, for_us_max }, frequency));
            }
        }

        let pause_us_max = random.between(200, 3_000) * MILLI;
        let mut at_us = random.between(0, 2 * SECOND);
        while at_us < self.active_us
            && let Some(kind) = random.pick(&kinds)
        {
            let for_us = random.between(MILLI, kind.for_us_max);
            self.add(at_us, self.draw_fault(kind.number, for_us, random));
            at_us += random.between(MILLI, pause_us_max);
        }
    }

    /// Adds the faults of state machines and snapshots.
    fn draw_machine_faults(&mut self, random: &mut Random) {
        if random.chance(1, 4) || SLOW_SNAPSHOT_SEEDS.contains(&self.seed) {
            let delay_us_max = random.between(100, 2_000) * MILLI;
            let (at_us, for_us) = self.draw_time(random);
            self.add(at_us, Fault::SlowSnapshots { delay_us_max, for_us });
        }
        if random.chance(1, 4) || BLOCKED_MACHINE_SEEDS.contains(&self.seed) {
            let others = self.faults.len();
            while self.faults.len() == others {
                self.draw_blocked_machines(random);
            }
        }
        if random.chance(1, 4) {
            let one_in = *random.pick(&[10, 50, 200]).expect("not empty");
            let delay_us_max = random.between(20, 3_000) * MILLI;
            let (at_us, for_us) = self.draw_time(random);
            self.add(at_us, Fault::SlowJobs { one_in, delay_us_max, for_us });
        }
        if random.chance(1, 4) {
            let at_us = random.between(self.active_us / 8, self.active_us * 2 / 3);
            let member = random.between(1, self.members);
            let for_us = random.between(at_us, self.active_us) - at_us;
            self.add(at_us, Fault::FailedMachine { member, for_us });
        }
    }

    /// Adds up to three times in which about half of the members are blocked together.
    fn draw_blocked_machines(&mut self, random: &mut Random) {
        for _ in 0..random.between(1, 3) {
            let at_us = random.between(0, self.active_us);
            let common_us = random.between(500 * MILLI, 6 * SECOND);
            for member in 1..=self.members {
                if random.chance(1, 2) {
                    let for_us = (common_us + random.below(SECOND)).min(self.active_us - at_us);
                    self.add(at_us, Fault::BlockedMachines { member, for_us });
                }
            }
        }
    }

    /// The beginning and the length of a long fault: the whole run in half of the cases.
    fn draw_time(&self, random: &mut Random) -> (u64, u64) {
        if random.chance(1, 2) {
            return (0, self.active_us);
        }
        let at_us = random.below(self.active_us / 2);
        (at_us, random.between(at_us + SECOND, self.active_us) - at_us)
    }
}
