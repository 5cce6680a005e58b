//! Chooses the healthy members, and the groups that they must serve.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::describe::list;
use crate::faults::processes::crash;
use crate::majority::outsiders;
use crate::majority::quorum::{healthy_voters, leading_process, witness_is_ahead};
use crate::observer::EventKind;
use crate::property::Breach;
use crate::system::System;
use driftless_node::raft::{GroupId, Membership, NodeId};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Healthy {
    pub(super) members: BTreeSet<NodeId>,
    /// The groups that must serve.
    pub(super) groups: Vec<GroupId>,
    /// The memberships of these groups for which the members were chosen.
    chosen_for: Vec<Membership>,
}

impl Healthy {
    /// The members must suffice for the main group and, on hosts, for one other group.
    pub(super) fn pick_groups(&mut self, system: &mut System<'_>) {
        let System { cluster, operator, .. } = system;
        self.groups = vec![cluster.main_group()];
        self.groups.extend(operator.groups.pick(&mut cluster.random));
    }

    pub(super) fn suffice(&self, cluster: &mut Cluster<'_>) -> bool {
        self.groups.iter().all(|group| !healthy_voters(cluster, *group, &self.members).is_empty())
    }

    /// If the members have ceased to suffice, and another member could be healed: the allowance for its cause.
    pub(super) fn allowance_to_grow(&self, cluster: &mut Cluster<'_>) -> Option<Allowance> {
        let has_others = cluster.current_members().any(|id| !self.members.contains(&id));
        if self.suffice(cluster) || !has_others {
            None
        } else if self.possible_memberships(cluster) != self.chosen_for {
            Some(Allowance::OvertakenMajority)
        } else {
            let is_ahead = witness_is_ahead(cluster, cluster.main_group(), &self.members);
            is_ahead.then_some(Allowance::WitnessAhead)
        }
    }

    fn possible_memberships(&self, cluster: &mut Cluster<'_>) -> Vec<Membership> {
        let mut possible = Vec::new();
        for &group in &self.groups {
            possible.extend(cluster.checker(group).memberships_possible(&Membership::default()));
        }
        possible
    }

    /// Heals one more member if that is needed and possible. Returns whether it has done so.
    pub(super) fn heal_if_needed(&mut self, system: &mut System<'_>) -> Result<bool, Breach> {
        self.chosen_for = self.possible_memberships(&mut system.cluster);
        Ok(!self.suffice(&mut system.cluster) && self.heal_one(system)?)
    }

    /// Returns false if all members are healthy. The leader mostly comes last, so that it stays outside.
    pub(super) fn heal_one(&mut self, system: &mut System<'_>) -> Result<bool, Breach> {
        let cluster = &mut system.cluster;
        let mut others: Vec<NodeId> =
            cluster.current_members().filter(|id| !self.members.contains(id)).collect();
        if others.len() > 1 && cluster.random.chance(3, 4) {
            let leader = self.groups.last().and_then(|group| leading_process(cluster, *group));
            others.retain(|id| Some(*id) != leader);
        }
        let Some(&id) = cluster.random.pick(&others) else { return Ok(false) };

        self.members.insert(id);
        outsiders::heal(system, id, &self.members)?;
        Ok(true)
    }

    /// Drops each member that is not needed, and adds each further group for which the others suffice.
    pub(super) fn keep_needed(&mut self, system: &mut System<'_>) {
        let System { cluster, operator, .. } = system;
        for id in self.members.clone() {
            self.members.remove(&id);
            if !self.suffice(cluster) {
                self.members.insert(id);
            }
        }

        for &group in &operator.groups.live {
            if !self.groups.contains(&group)
                && !healthy_voters(cluster, group, &self.members).is_empty()
            {
                self.groups.push(group);
            }
        }
        self.chosen_for = self.possible_memberships(cluster);
        cluster.announce(EventKind::Phase, || {
            format!("the healthy majority is {}", list(&self.members))
        });
    }

    pub(super) fn restart_one(&self, system: &mut System<'_>) {
        let members: Vec<NodeId> = self.members.iter().copied().collect();
        let id = *system.cluster.random.pick(&members).expect("a member was healed");
        let loses_power = system.cluster.random.chance(1, 2);
        system.cluster.announce(EventKind::Fault, || format!("healthy member {id} restarts"));
        crash(system, id, loses_power, 0);
    }
}
