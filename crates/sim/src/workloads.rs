//! The workloads of a simulation: one for a cluster of single members, and one for each hosted group.

use crate::workload::Workload;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;

/// The workload of each group. It is created when the group first needs it.
pub(crate) struct Workloads<'a, W> {
    of_groups: BTreeMap<GroupId, W>,
    /// `None` if no further group can appear.
    create: Option<Box<dyn FnMut() -> W + 'a>>,
}

impl<'a, W> Workloads<'a, W> {
    pub(crate) fn for_one_group(group: GroupId, workload: W) -> Self {
        Self { of_groups: BTreeMap::from([(group, workload)]), create: None }
    }

    pub(crate) fn for_any_group(create: impl FnMut() -> W + 'a) -> Self {
        Self { of_groups: BTreeMap::new(), create: Some(Box::new(create)) }
    }

    pub(crate) fn of(&mut self, group: GroupId) -> &mut W {
        let create = || self.create.as_mut().expect("only hosts have further groups")();
        self.of_groups.entry(group).or_insert_with(create)
    }

    pub(crate) fn process_ends<M: StateMachine>(&mut self, member: NodeId, loses_power: bool)
    where
        W: Workload<M>,
    {
        for workload in self.of_groups.values_mut() {
            workload.process_ends(member, loses_power);
        }
    }

    pub(crate) fn disk_lost<M: StateMachine>(&mut self, member: NodeId)
    where
        W: Workload<M>,
    {
        for workload in self.of_groups.values_mut() {
            workload.disk_lost(member);
        }
    }
}
