//! The virtual time that the work of a process takes, under the faults that slow it down.

use crate::cluster::Cluster;
use crate::cluster::host::start::COMPARE_EVERY_US;
use crate::scenario::Fault;
use driftless_node::raft::NodeId;

/// In an outage, a slow state machine works for this time between two delays. If each batch were slow, timers alone
/// could be more than it can apply.
const UNBLOCKED_US: u64 = 20_000;

impl Cluster<'_> {
    /// The time that the disk takes for a batch.
    pub(crate) fn disk_us(&mut self, id: NodeId) -> u64 {
        let usual_us = match self.random.below(10) {
            0..8 => self.scenario.disk_us_max / 10,
            _ => self.scenario.disk_us_max,
        };
        let slowness = self.members[&id].disk_slowness;
        let own_us = (20 + self.random.below(usual_us)) * slowness;
        own_us
            + self.lasting.disk_us.get(&id).map_or(0, |&max| self.random.between(max * 3 / 4, max))
    }

    /// The time that a state machine in the process of `id` takes for a batch.
    pub(super) fn apply_us(&mut self, id: NodeId) -> u64 {
        let mut blocked_us = 0;
        for planned in &self.delays {
            if let Fault::BlockedMachines { member, for_us } = planned.fault
                && member == id.0
            {
                blocked_us = blocked_us.max(planned.remaining_us(for_us, self.now));
            }
        }
        if let Some(&delay_us) = self.lasting.machine_us.get(&id) {
            let in_cycle_us = (self.now + id.0 * delay_us / 7) % (delay_us + UNBLOCKED_US);
            blocked_us += delay_us.saturating_sub(in_cycle_us);
        }
        self.random.below(200) + blocked_us + self.slow_job_us()
    }

    /// The time of a job that reads or writes a snapshot, or opens a state machine.
    pub(super) fn file_job_us(&mut self, id: NodeId) -> u64 {
        self.disk_us(id) + self.slow_job_us()
    }

    /// Whether the next comparison can overtake each digest of host `id`, which takes as long as a sync.
    pub(super) fn has_slow_digests(&self, id: NodeId) -> bool {
        self.has_hosts() && self.lasting.disk_us.get(&id).is_some_and(|us| *us > COMPARE_EVERY_US)
    }

    /// The additional time of a job that saves a snapshot.
    pub(super) fn slow_snapshot_us(&mut self) -> u64 {
        let mut total_us = 0;
        for planned in &self.delays {
            if let Fault::SlowSnapshots { delay_us_max, for_us } = planned.fault {
                // Members take turns only if a snapshot outlasts a heartbeat.
                let delay_us =
                    2 * self.scenario.heartbeat_interval_us + self.random.below(delay_us_max);
                total_us += delay_us.min(planned.remaining_us(for_us, self.now));
            }
        }
        total_us
    }

    fn slow_job_us(&mut self) -> u64 {
        let mut total_us = 0;
        for planned in &self.delays {
            if let Fault::SlowJobs { one_in, delay_us_max, for_us } = planned.fault
                && self.random.chance(1, one_in)
            {
                total_us +=
                    self.random.below(delay_us_max).min(planned.remaining_us(for_us, self.now));
            }
        }
        total_us
    }
}
