//! Draws the settings of a scenario, and single faults. `mix.rs` combines them.

use crate::random::Random;
use crate::scenario::{Fault, RequestedChange, Scenario, Target};
use crate::scenario::{MILLI, SECOND};

/// Number of fault kinds. A seed enables or disables each kind as a whole: simulations with a
/// few kinds reach further states than simulations with a little of each.
pub(super) const KINDS: u64 = 25;

impl Scenario {
    /// A scenario with the drawn settings of `seed`, but without faults. Tests add their own.
    ///
    /// Its options are never the default ones. From [`Self::FIRST_DISTANT_SEED`] on, its members are far apart.
    pub fn without_faults(seed: u64) -> Self {
        let random = &mut Random::new(seed);
        let mut scenario = Self::draw_settings(seed, random);
        if seed >= Self::FIRST_DISTANT_SEED {
            scenario.draw_distance(random);
        }
        scenario
    }

    pub(super) fn draw_settings(seed: u64, random: &mut Random) -> Self {
        let members = *random.pick(&[3, 3, 3, 3, 3, 5, 5, 4, 2, 1]).expect("not empty");
        let election_timeout_us = random.between(150, 600) * MILLI;
        let mut scenario = Self {
            seed,
            members,
            clients: random.between(2, 6),
            active_us: random.between(6, 20) * SECOND,
            settle_us: 300 * SECOND,
            think_us_max: *random.pick(&[20, 60, 200]).expect("not empty") * MILLI,
            patience_us: random.between(2, 8) * election_timeout_us,
            election_timeout_us,
            heartbeat_interval_us: election_timeout_us / random.between(4, 8),
            pre_vote: random.chance(7, 8),
            check_quorum: random.chance(7, 8),
            lease_drift_ppm: None,
            zones: if seed % 8 == 5 { 2 } else { 1 },
            quiesce_after_us: (seed % 8 == 2).then_some(election_timeout_us / 4),
            clock_rates_ppm: Vec::new(),
            inflight_messages_max: *random.pick(&[1, 3, 256]).expect("not empty"),
            inflight_bytes_max: *random.pick(&[300, 4_000, 16 << 20]).expect("not empty"),
            message_bytes_max: *random.pick(&[100, 2_000, 1 << 20]).expect("not empty"),
            pending_bytes_max: *random.pick(&[1_500, 64 << 20, 64 << 20]).expect("not empty"),
            latency_us: random.between(50, 2 * MILLI),
            latency_spread_us: 0,
            latency_jitter_us: random.between(50, 10 * MILLI),
            disk_us_max: *random.pick(&[300, 2_000, 15_000]).expect("not empty"),
            snapshot_every_entries: *random.pick(&[20, 60, 200, 1_000]).expect("not empty"),
            retained_entries: *random.pick(&[0, 5, 50]).expect("not empty"),
            snapshot_chunk_bytes: *random.pick(&[64, 500, 4_096]).expect("not empty"),
            cache_bytes_max: *random.pick(&[0, 400, 4_000, 1 << 20]).expect("not empty"),
            segment_bytes: *random.pick(&[16, 32, 64]).expect("not empty") << 10,
            reserve_bytes: 0,
            readmits: random.chance(2, 3),
            loses_disks: false,
            asks_leader: false,
            faults: Vec::new(),
            has_default_options: false,
            outage: Vec::new(),
            host_settings: None,
            sabotage: None,
            unchecked: Vec::new(),
        };
        if scenario.quiesce_after_us.is_some() {
            // Members refuse to start without them in this configuration.
            (scenario.pre_vote, scenario.check_quorum) = (true, true);
        }
        let eighths = if seed.is_multiple_of(4) { 6 } else { 1 };
        scenario.reserve_bytes = scenario.segment_bytes / 8 * eighths;
        // One simulation in four uses leases, some of them with large clock drift.
        if random.chance(1, 4) {
            scenario.lease_drift_ppm =
                Some(*random.pick(&[200, 20_000, 250_000]).expect("not empty"));
        }
        scenario.clock_rates_ppm = (0..members).map(|_| scenario.draw_clock_rate(random)).collect();
        scenario
    }

    /// A clock rate within the bounds of this scenario.
    pub(super) fn draw_clock_rate(&self, random: &mut Random) -> u64 {
        let bound = self.lease_drift_ppm.map_or(1_000, u64::from);
        match random.below(4) {
            0 => SECOND - bound,
            1 => SECOND + bound,
            _ => SECOND - bound + random.below(2 * bound + 1),
        }
    }

    pub(super) fn draw_fault(&self, kind: u64, for_us: u64, random: &mut Random) -> Fault {
        let member = random.between(1, self.members);
        let target =
            if random.chance(1, 2) { Target::Leader(member) } else { Target::Member(member) };
        let other = 1 + (member + random.below(self.members.max(2) - 1)) % self.members;
        let brief_us = random.between(1, for_us.min(3 * SECOND));
        match kind {
            0 => Fault::Crash { target, for_us: brief_us },
            1 => Fault::PowerCut { target, for_us: brief_us },
            2 | 3 => {
                Fault::PowerCutInWrite { target, operations: random.below(12), for_us: brief_us }
            }
            4 => Fault::PowerCutOfAll { for_us: brief_us },
            // Occasionally longer than any timeout.
            5 if random.chance(1, 4) => Fault::Pause { target, for_us },
            5 => Fault::Pause { target, for_us: brief_us },
            6 => Fault::BreakLinks { one: member, other },
            7 => Fault::Isolate { target, for_us },
            // One bit for each member that may ever exist.
            8 => Fault::Partition { side: random.below(1 << 16), for_us },
            9 => Fault::OneWay { from: member, to: other, for_us },
            10 => Fault::PairCut { one: member, other, for_us },
            11 => Fault::SlowNetwork { factor: random.between(2, 30), for_us: brief_us },
            // A clock that leases rely on stays within the declared drift.
            13 if self.lease_drift_ppm.is_some() => {
                Fault::ClockRate { target, rate_ppm: self.draw_clock_rate(random) }
            }
            // It does not jump either: it keeps running while its machine is suspended.
            12 if self.lease_drift_ppm.is_some() || for_us.is_multiple_of(2) => {
                Fault::Suspend { target, for_us: brief_us }
            }
            12 => Fault::ClockLeap { target, by_us: random.between(1, 3 * SECOND) },
            13 => Fault::ClockRate { target, rate_ppm: random.between(500_000, 2 * SECOND) },
            14 => Fault::SlowDisk { target, factor: random.between(5, 200), for_us: brief_us },
            15 => {
                let spare_bytes = [0, 4_000, 20_000, 80_000][for_us as usize % 4];
                match for_us / 4 % 3 {
                    0 => Fault::FullDiskOfAll { for_us, spare_bytes },
                    _ => Fault::FullDisk { target, for_us, spare_bytes },
                }
            }
            16 => match random.below(4) {
                0 => Fault::WipeDisk { target, is_replacement: random.chance(2, 3) },
                1 => Fault::Rot { target, pick: random.draw() },
                2 => Fault::RotEntries { pick: random.draw() },
                _ => Fault::LoseWrite { target },
            },
            17 => Fault::StallDisk { target, for_us: brief_us },
            18 => Fault::OldDisk { target },
            19 => Fault::Transfer { pick: random.draw(), cut: random.chance(1, 3) },
            20..23 => {
                let (requested, pick) = (draw_requested_change(target, random), random.draw());
                let cut_us = if random.chance(1, 4) { brief_us } else { 0 };
                Fault::Change { requested, pick, cut_us }
            }
            // Once per simulation at most.
            23 if random.chance(1, 6) => Fault::LoseQuorum { pick: random.draw() },
            _ => Fault::FailSync { target },
        }
    }
}

fn draw_requested_change(target: Target, random: &mut Random) -> RequestedChange {
    match random.below(14) {
        0 | 1 => RequestedChange::AddLearner,
        2 => RequestedChange::AddVoter,
        3 => RequestedChange::AddWitness,
        4..7 => RequestedChange::Promote,
        7 => RequestedChange::Demote(target),
        8 | 9 => RequestedChange::Remove(target),
        10 | 11 => RequestedChange::ChangeAddress(target),
        _ => RequestedChange::ReplaceVoters,
    }
}
