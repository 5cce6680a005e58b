//! The steps of a host: it handles any number of events, and returns their actions when it is flushed.

use crate::cluster::Cluster;
use crate::cluster::running::Running;
use crate::engine::clock::wall_clock;
use crate::engine::network::{Process, Replica};
use crate::property::Breach;
use driftless_host::{GroupRecord, HostAction, HostEvent, State, Survey, host_of};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;

impl Cluster<'_> {
    pub(crate) fn step_host(&mut self, process: Process, event: HostEvent) {
        let now = self.members[&process.member].clock.at(self.now);
        self.host(process).core.handle(now, event);
    }

    pub(crate) fn flush_host(&mut self, process: Process) -> Vec<HostAction> {
        let now = self.members[&process.member].clock.at(self.now);
        let wall_clock = wall_clock(process.member, self.now);
        let mut actions = Vec::new();
        let core = &mut self.host(process).core;
        while core.flush_part(1, now, wall_clock, &mut actions) {}
        core.flush(now, wall_clock, &mut actions);
        actions
    }

    pub(in crate::cluster) fn check_hosted_step(
        &mut self,
        replica: Replica,
    ) -> Result<bool, Breach> {
        let host =
            self.members[&replica.process.member].running.as_ref().and_then(Running::as_host);
        let node = host.and_then(|host| host.node(replica.group)).expect("the replica is running");
        self.hosted.check_step(replica.group, node.raft(), self.now)
    }

    /// The host that leads the group with the most commands.
    pub(in crate::cluster) fn busiest_leader(&self) -> Option<NodeId> {
        let members = self.hosts().flat_map(|(_, host)| &host.members);
        let (group, _) = members.max_by_key(|(_, member)| member.applied)?;
        Some(host_of(self.leader_of(*group)?.raft().id()))
    }

    /// The reports of all running hosts at this moment.
    pub(crate) fn survey(&self) -> Survey {
        let mut survey = Survey::default();
        if let Some((_, first)) = self.hosts().next() {
            let added = self.hosts().filter(|(process, _)| self.committed.contains(process.member));
            let reports = added.map(|(process, host)| (process.member, host.core.report()));
            survey.add_round(first.core.metadata().read(State::clone), reports.collect());
        }
        survey
    }

    /// The groups in the metadata of the first host that runs.
    pub(crate) fn group_records(&self) -> BTreeMap<GroupId, GroupRecord> {
        let Some((_, host)) = self.hosts().next() else { return BTreeMap::new() };
        host.core
            .metadata()
            .read(|state| state.groups().map(|(id, record)| (id, record.clone())).collect())
    }
}
