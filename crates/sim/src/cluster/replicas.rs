//! Finds the node and the state machine of a group in a process. Clients and checks use these methods, so
//! they need not know whether the process is a single member or a host.

use crate::cluster::Cluster;
use crate::cluster::running::{Program, Running};
use crate::engine::clock::WorldTime;
use crate::engine::network::{Process, Replica};
use crate::erased::AnyReader;
use crate::invariants::InvariantChecker;
use crate::property::Breach;
use driftless_node::Machine;
use driftless_node::Node;
use driftless_node::raft::{GroupId, NodeId, Role};

impl Cluster<'_> {
    pub(crate) fn main_replica(&self, process: Process) -> Replica {
        Replica { process, group: self.main_group() }
    }

    /// The replica of `group` that runs in the process of `id`.
    pub(crate) fn replica_on(&self, id: NodeId, group: GroupId) -> Option<Replica> {
        let replica = Replica { process: self.members.get(&id)?.process()?, group };
        self.node(replica).map(|_| replica)
    }

    /// The running replicas of `group`, each with its node.
    pub(crate) fn replicas(&self, group: GroupId) -> impl Iterator<Item = (Replica, &Node)> {
        self.members.values().filter_map(move |member| {
            let replica = Replica { process: member.process()?, group };
            Some((replica, self.node(replica)?))
        })
    }

    /// The running replicas that store the state of `group`: its voters and learners, without witnesses.
    pub(crate) fn data_replicas(&self, group: GroupId) -> Vec<Replica> {
        let membership = match self.leader_of(group) {
            _ if group == self.main_group() => &self.committed,
            Some(leader) => leader.raft().membership(),
            None => return Vec::new(),
        };
        let replica_of = |id| self.replicas(group).find(|(_, node)| node.raft().id() == id);
        let members = membership.iter().filter(|id| !self.witnesses.contains(id));
        members.filter_map(replica_of).map(|(replica, _)| replica).collect()
    }

    /// The leader of `group` with the highest term.
    pub(crate) fn leader_of(&self, group: GroupId) -> Option<&Node> {
        let nodes = self.replicas(group).map(|(_, node)| node);
        nodes
            .filter(|node| node.raft().role() == Role::Leader)
            .max_by_key(|node| node.raft().term())
    }

    /// The groups that run the workload. Those of hosts are taken from the metadata of the first host.
    pub(crate) fn workload_groups(&self) -> Vec<GroupId> {
        if self.has_hosts() {
            self.group_records().into_keys().collect()
        } else {
            vec![self.main_group()]
        }
    }

    /// The node of a replica, if the replica runs.
    pub(crate) fn node(&self, replica: Replica) -> Option<&Node> {
        match &self.process_of(replica)?.program {
            Program::Single(single) => Some(&single.node),
            Program::Host(host) => host.node(replica.group),
        }
    }

    /// The reader of a running replica's state machine.
    pub(crate) fn reader(&self, replica: Replica) -> AnyReader {
        match &self.process_of(replica).expect("the replica is running").program {
            Program::Single(single) => AnyReader::of(single.machine.as_ref()),
            Program::Host(host) => {
                AnyReader::of(host.members[&replica.group].machine.lock().machine.as_ref())
            }
        }
    }

    /// Lets `work` use the state machine of a running replica.
    pub(crate) fn with_machine<T>(
        &mut self,
        replica: Replica,
        work: impl FnOnce(&mut dyn Machine) -> T,
    ) -> T {
        match &mut self.running(replica.process).program {
            Program::Single(single) => work(single.machine.as_mut()),
            Program::Host(host) => {
                work(host.members[&replica.group].machine.lock().machine.as_mut())
            }
        }
    }

    /// The time since which the replica has been running without a pause.
    pub(crate) fn responsive_since(&self, replica: Replica) -> Option<WorldTime> {
        self.node(replica)?;
        let running = self.process_of(replica).filter(|running| !running.paused)?;
        let hosted = running.as_host().and_then(|host| host.members.get(&replica.group));
        Some(running.responsive_since.max(hosted.map_or(0, |member| member.started_at)))
    }

    /// The checker of a group's invariants.
    pub(crate) fn checker(&mut self, group: GroupId) -> &mut InvariantChecker {
        if group == self.main_group() { &mut self.invariants } else { self.hosted.checker(group) }
    }

    /// Adds the group to the text of a breach, if the cluster has several groups.
    pub(crate) fn in_group<T>(
        &self,
        group: GroupId,
        check: Result<T, Breach>,
    ) -> Result<T, Breach> {
        check.map_err(|breach| if self.has_hosts() { breach.in_group(group) } else { breach })
    }

    /// The name of a replica in the event log.
    pub(crate) fn name(&self, replica: Replica) -> String {
        let id = replica.process.member;
        if !self.has_hosts() {
            format!("member {id}")
        } else if replica.group == self.main_group() {
            format!("the metadata group on host {id}")
        } else {
            format!("group {} on host {id}", replica.group.0)
        }
    }

    /// Writes a line about a replica to the event log. `what` gets the name of the replica.
    pub(crate) fn log_about(&mut self, replica: Replica, what: impl FnOnce(String) -> String) {
        if self.has_event_log() {
            let name = self.name(replica);
            self.log(|| what(name));
        }
    }

    fn process_of(&self, replica: Replica) -> Option<&Running> {
        let running = self.members[&replica.process.member].running.as_ref()?;
        (running.process == replica.process).then_some(running)
    }
}
