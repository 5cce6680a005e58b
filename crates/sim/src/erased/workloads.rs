//! The workloads of a simulation: one for a cluster of single members, and one for each hosted group.

use crate::erased::remote_app::RemoteApp;
use crate::erased::workload::AnyWorkload;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;

/// The workload of each group. It is created when the group first needs it.
pub(crate) struct Workloads<'a> {
    of_groups: BTreeMap<GroupId, GroupWorkload<'a>>,
    create: Box<dyn FnMut() -> GroupWorkload<'a> + 'a>,
}

pub(crate) struct GroupWorkload<'a> {
    pub(crate) workload: Box<dyn AnyWorkload + 'a>,
    /// Only a typed state machine has remote clients.
    pub(crate) remote_app: Option<Box<dyn RemoteApp + 'a>>,
}

impl<'a> Workloads<'a> {
    pub(crate) fn new(create: Box<dyn FnMut() -> GroupWorkload<'a> + 'a>) -> Self {
        Self { of_groups: BTreeMap::new(), create }
    }

    pub(crate) fn of(&mut self, group: GroupId) -> &mut dyn AnyWorkload {
        &mut *self.entry(group).workload
    }

    pub(crate) fn take_remote_app(&mut self, group: GroupId) -> Option<Box<dyn RemoteApp + 'a>> {
        self.entry(group).remote_app.take()
    }

    pub(crate) fn process_ends(&mut self, member: NodeId, loses_power: bool) {
        for group in self.of_groups.values_mut() {
            group.workload.process_ends(member, loses_power);
        }
    }

    pub(crate) fn disk_lost(&mut self, member: NodeId) {
        for group in self.of_groups.values_mut() {
            group.workload.disk_lost(member);
        }
    }

    fn entry(&mut self, group: GroupId) -> &mut GroupWorkload<'a> {
        self.of_groups.entry(group).or_insert_with(&mut self.create)
    }
}
