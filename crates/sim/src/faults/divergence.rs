//! Faults in the state of a member, which the members must find by comparing their states.

use crate::cluster::Cluster;
use crate::engine::event::{FaultEvent, Phase};
use crate::erased::AnyMachine;
use crate::random::Random;
use driftless_node::raft::NodeId;

/// Changes a state machine behind its member's back.
pub(crate) type Spoil<'a> = Box<dyn FnMut(&mut AnyMachine, u64) + 'a>;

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
        cluster.comparison_interval_us = Some(8 * cluster.scenario.election_timeout_us);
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

    /// Changes the state of a random member.
    pub(super) fn diverge(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.phase != Phase::Faults {
            return;
        }
        let has_data = |id: &NodeId| !cluster.witnesses.contains(id);
        let ids: Vec<NodeId> = cluster.committed.iter().filter(has_data).collect();
        if let Some(&id) = self.random.pick(&ids)
            && let Some(replica) = cluster.replica_on(id, cluster.main_group())
        {
            self.planted += 1;
            cluster.has_spoiled_state = true;
            cluster.with_machine(replica, |machine| (self.spoil)(machine, self.planted));
            cluster.log(|| format!("the state of member {id} is changed"));
        }
        self.schedule(cluster);
    }
}
