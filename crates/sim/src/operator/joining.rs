//! New members that add and promote themselves, as with `Builder::join_through`.
//!
//! The process of such a member looks up the others at one member, and records them beside its log. It
//! calls `Node::add_itself` at every start, until the member is a voter and the record is removed.
//! A join takes only a few round trips, so planned faults rarely hit it. Each join therefore has
//! faults of its own. A run ends only when every join is complete.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::cluster::member::Join;
use crate::engine::event::{FaultEnd, FaultEvent, OperatorEvent};
use crate::engine::network::Process;
use crate::operator::Operator;
use crate::random::Random;
use crate::situation::Situation;
use driftless_node::MemberKind;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;

/// The process repeats a lookup after this time.
const LOOKUP_RETRY_US: u64 = 100_000;

/// The largest number of faults that a join adds to those of the scenario.
const FAULTS_MAX: u64 = 3;

impl Operator {
    /// Creates a member that adds itself.
    pub(super) fn create_joining_member(&mut self, cluster: &mut Cluster<'_>, mut random: Random) {
        let Some(id) = self.create_member(cluster, false) else { return };
        cluster.log(|| format!("member {id} will add itself"));
        let faults_left = random.between(0, FAULTS_MAX);
        cluster.member(id).join = Some(Join { has_found_members: false, faults_left, random });
    }

    /// Restarts a joining member with the current addresses, if all members that it has found were
    /// removed or have moved. It cannot reach the cluster without the operator then.
    pub(crate) fn redirect_stranded_members(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
    ) {
        let current = cluster.addresses();
        for id in cluster.joining_members().collect::<Vec<_>>() {
            let member = &cluster.members[&id];
            let is_valid =
                |(peer, address): (&NodeId, _)| *peer != id && current.get(peer) == Some(address);
            if member.running.is_some()
                && !current.contains_key(&id)
                && !member.known_addresses.iter().any(is_valid)
            {
                cluster.log(|| format!("member {id} is restarted with the addresses {current:?}"));
                cluster.count(Situation::JoinRedirected);
                self.stop_process(cluster, clients, id, false);
                cluster.member(id).known_addresses = current.clone();
                cluster.schedule_start(id, 0);
            }
        }
    }
}

/// Looks up the members for `id`, if it needs them. Returns whether it can start now.
pub(crate) fn look_up_members(cluster: &mut Cluster<'_>, id: NodeId) -> bool {
    let join = cluster.member(id).join.as_mut();
    let Some(join) = join.filter(|join| !join.has_found_members) else { return true };
    let pick = join.random.draw();
    // The member that answers may lag.
    let found =
        cluster.any_member(pick, &[id]).map(|asked| cluster.running(asked).node().members());
    let found = found.into_iter().flat_map(|found| found.members);
    let found: BTreeMap<_, _> = found.filter_map(|(id, it)| Some((id, it.address?))).collect();
    if found.is_empty() {
        cluster.after(LOOKUP_RETRY_US, FaultEnd::Start(id));
        return false;
    }
    cluster.log(|| format!("member {id} finds the members {found:?}"));
    let member = cluster.member(id);
    member.known_addresses = found;
    member.join.as_mut().expect("it joins").has_found_members = true;
    true
}

/// Continues the join of a process that has just started, if its member adds itself.
pub(crate) fn continue_join(cluster: &mut Cluster<'_>, process: Process) {
    let id = process.member;
    if cluster.members[&id].join.is_none() {
        return;
    }
    if process.run > 1 && !cluster.committed.is_voter(id) {
        cluster.count(if cluster.committed.contains(id) {
            Situation::RestartedAsLearner
        } else {
            Situation::RestartedBeforeJoin
        });
    }
    schedule_join_fault(cluster, id);
    complete_join_if_voter(cluster, process);
}

/// Removes the record of the join soon, if the member has applied its promotion.
pub(crate) fn complete_join_if_voter(cluster: &mut Cluster<'_>, process: Process) {
    let id = process.member;
    if cluster.members[&id].join.is_none() {
        return;
    }
    let members = cluster.running(process).node().members().members;
    if members.get(&id).is_some_and(|member| member.kind == MemberKind::Voter) {
        let takes_us = cluster.disk_us(id);
        cluster.after(takes_us, OperatorEvent::JoinRecordRemoved(process));
    }
}

/// The process has removed the record of the join.
pub(super) fn complete_join(cluster: &mut Cluster<'_>, process: Process) {
    let id = process.member;
    if cluster.is_running(process) && cluster.member(id).join.take().is_some() {
        cluster.count(Situation::JoinedAsVoter);
        cluster.log(|| format!("member {id} has completed its join"));
    }
}

fn schedule_join_fault(cluster: &mut Cluster<'_>, id: NodeId) {
    let step_us = cluster.scenario.latency_us
        + cluster.scenario.latency_jitter_us
        + cluster.scenario.disk_us_max;
    let Some(join) = cluster.member(id).join.as_mut().filter(|it| it.faults_left > 0) else {
        return;
    };
    join.faults_left -= 1;
    let steps = 4 << join.random.below(4);
    let in_us = join.random.below(steps * step_us);
    cluster.after(in_us, FaultEvent::DuringJoin(id));
}
