//! Faults in the state of a member, which the members must find by comparing their states.

use crate::cluster::Cluster;
use crate::cluster::changed_programs::ChangedPrograms;
use crate::engine::event::{FaultEnd, FaultEvent, Phase};
use crate::engine::network::Replica;
use crate::random::Random;
use crate::system::System;
use driftless_node::Machine;

/// The time that a graceful stop may take.
const STOP_US: u64 = 1_000_000;

/// Changes a state machine behind its member's back.
pub(crate) type Spoil<'a> = Box<dyn FnMut(&mut dyn Machine, u64) + 'a>;

/// The faults of a simulation in which members compare their states.
pub(super) struct Divergence<'a> {
    spoil: Spoil<'a>,
    random: Random,
    /// The number of faults so far.
    planted: u64,
}

impl<'a> Divergence<'a> {
    /// Lets the members compare their states, and schedules the first fault.
    pub(super) fn new(cluster: &mut Cluster<'_>, spoil: Spoil<'a>) -> Self {
        cluster.comparison_interval_us.get_or_insert(8 * cluster.scenario.election_timeout_us);
        let random = Random::new(cluster.scenario.seed ^ 0x6469_7665_7267);
        let mut divergence = Self { spoil, random, planted: 0 };
        divergence.schedule(cluster);
        divergence
    }

    fn schedule(&mut self, cluster: &mut Cluster<'_>) {
        // Some simulations have no such fault, and their members must not report any.
        let delay_us = self.random.below(cluster.scenario.active_us * 5 / 4);
        cluster.after(delay_us, FaultEvent::Diverge);
    }

    /// Changes the state of a random member. If programs change, it may stop that member gracefully instead.
    pub(super) fn diverge(&mut self, System { cluster, operator, .. }: &mut System<'_>) {
        if cluster.phase != Phase::Faults {
            return;
        }
        let group = if cluster.has_hosts() {
            operator.groups.pick(&mut self.random)
        } else {
            Some(cluster.main_group())
        };
        let replicas = group.map_or_default(|group| cluster.data_replicas(group));
        if let Some(&replica) = self.random.pick(&replicas) {
            if cluster.changed_programs.are_enabled && self.random.chance(1, 2) {
                // A member that prepares its stop refuses requests, as a diverged one does.
                cluster.has_spoiled_state = true;
                operator.prepare_stop(cluster, replica);
                cluster.after(STOP_US, FaultEnd::Restart(replica.process));
            } else {
                self.plant(cluster, replica, "state");
            }
        }
        self.schedule(cluster);
    }

    /// Changes the replays of half of the members that have just restarted.
    pub(super) fn change_programs(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.phase != Phase::Faults {
            return;
        }
        for replica in ChangedPrograms::take_replaying(cluster) {
            if self.random.chance(1, 2) {
                self.plant(cluster, replica, "replay");
                ChangedPrograms::change(cluster, replica);
            }
        }
    }

    fn plant(&mut self, cluster: &mut Cluster<'_>, replica: Replica, what: &str) {
        self.planted += 1;
        cluster.has_spoiled_state = true;
        cluster.with_machine(replica, |machine| (self.spoil)(machine, self.planted));
        cluster.log_about(replica, |name| format!("the {what} of {name} is changed"));
    }
}
