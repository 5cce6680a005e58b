//! Scenarios for two data members and a witness, which lose one member at a time.

use crate::random::Random;
use crate::scenario::{Fault, PlannedFault, RequestedChange, Scenario, Target};
use crate::scenario::{MILLI, SECOND};

/// After this time a running member has usually received all entries that it missed.
pub(crate) const UP_TO_DATE_AFTER_US: u64 = 4 * SECOND;

impl Scenario {
    /// Whether the scenario checks the loss of single members, which requires that all others work.
    pub(crate) fn loses_one_at_a_time(&self) -> bool {
        let is_single_loss =
            |planned: &PlannedFault| matches!(planned.fault, Fault::LoseOneBesideWitness { .. });
        self.faults.iter().any(is_single_loss)
    }

    /// Changes the scenario to two data members and a witness, one of which loses power at a time.
    /// Connections are slow, so that an entry reaches the other data member later than its
    /// position reaches the witness.
    pub(super) fn lose_one_at_a_time(&mut self, random: &mut Random) {
        self.members = 2;
        self.clock_rates_ppm = vec![SECOND; 2];
        self.loses_disks = false;
        self.election_timeout_us = random.between(300, 1_000) * MILLI;
        self.heartbeat_interval_us = self.election_timeout_us / random.between(5, 10);
        self.patience_us = 4 * self.election_timeout_us;
        self.think_us_max = *random.pick(&[20, 60, 100]).expect("not empty") * MILLI;
        self.latency_us = random.between(1, 15) * MILLI;
        self.latency_jitter_us = random.between(1, 5) * MILLI;
        self.inflight_messages_max = 256;
        self.inflight_bytes_max = 16 << 20;
        self.snapshot_every_entries = 1_000;
        self.retained_entries = 200;
        let bandwidth = Fault::Bandwidth { us_per_kib: random.between(5, 25) * MILLI };
        let (requested, pick) = (RequestedChange::AddWitness, random.draw());
        let add_witness = Fault::Change { requested, pick, cut_us: 0 };
        self.faults = vec![
            PlannedFault { at_us: 0, fault: bandwidth },
            PlannedFault { at_us: 4 * SECOND, fault: add_witness },
        ];
        let mut at_us = 11 * SECOND;
        for _ in 0..4 {
            let for_us = 10 * self.election_timeout_us;
            // Usually the leader, whose loss is the hardest to survive.
            let member = random.between(1, 3);
            let target =
                if random.chance(3, 4) { Target::Leader(member) } else { Target::Member(member) };
            self.faults.push(PlannedFault {
                at_us,
                fault: Fault::LoseOneBesideWitness { target, for_us },
            });
            at_us += for_us + UP_TO_DATE_AFTER_US + random.between(SECOND, 3 * SECOND);
        }
        self.active_us = at_us;
    }
}
