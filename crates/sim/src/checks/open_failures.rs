//! Recognises the open failures of `docs/contributors/simulation.md`. They have kinds of their own, so that a search
//! can accept them and no others.

use crate::checks::service::works;
use crate::cluster::Cluster;
use crate::scenario::outage::MemberFault;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, NodeId, Position, Raft};

/// This many terms without a commit show that the members elect leaders, but lose them again.
const SHORT_TERMS_MIN: u64 = 5;

/// With this many uncommitted entries, a call through a tiny window times out long before its commit.
const BACKLOG_MIN: u64 = 50;

/// The kind of the failure if `group` does not serve.
pub(crate) fn service_stall(cluster: &Cluster<'_>, group: GroupId) -> Stall {
    let Cluster { scenario, lasting, .. } = cluster;
    let logs = || cluster.replicas(group).map(|(it, node)| (it.process.member, node.raft().last()));
    let working = || logs().filter(|(id, _)| works(cluster, *id));
    let has_slow_disk = |id| has_slow_disk(cluster, id);
    let is_distant_winner = |(id, last): (NodeId, Position)| {
        2 * lasting.link_us(id) > scenario.election_timeout_us
            && working().all(|(id, it)| it.term < last.term && has_slow_disk(id))
    };
    let has_loss_with_many_groups = lasting.loss_percent.is_some()
        && cluster.scenario.host_settings.is_some_and(|hosts| hosts.groups >= 100);
    let is_slow_pair = working().count() == 2 && working().all(|(id, _)| has_slow_disk(id));
    let mut working_replicas =
        cluster.replicas(group).filter(|(it, _)| works(cluster, it.process.member));
    let has_short_terms = working_replicas.all(|(_, node)| {
        let raft = node.raft();
        let committed = raft.log_terms().term_at(raft.commit_index());
        committed.is_some_and(|term| raft.term().0 >= term.0 + SHORT_TERMS_MIN)
    });
    let is_behind = |(_, last): (NodeId, Position)| working().any(|(_, other)| other > last);
    if cluster.has_hosts() && logs().any(is_distant_winner) {
        Stall::DistantWinner
    } else if has_loss_with_many_groups && has_tiny_window(cluster) && working().any(is_behind) {
        Stall::TinyWindow
    } else if has_loss_with_many_groups && is_slow_pair && has_short_terms {
        Stall::ShortTerms
    } else {
        Stall::Service
    }
}

/// The kind of the failure if the members do not agree after the faults.
pub(crate) fn agreement_stall(cluster: &Cluster<'_>) -> Stall {
    let is_distant = cluster.has_hosts() && cluster.scenario.latency_spread_us > 0;
    let is_at_rest = |raft: &Raft| raft.commit_index() == raft.last().index;
    let metadata = cluster.leader_of(cluster.main_group());
    let is_metadata_at_rest = metadata.is_some_and(|node| is_at_rest(node.raft()));
    if !is_distant || !has_tiny_window(cluster) || !is_metadata_at_rest {
        return Stall::Agreement;
    }
    let mut leaders = cluster.workload_groups().into_iter().filter_map(|it| cluster.leader_of(it));
    let has_backlog = |raft: &Raft| raft.last().index.0 >= raft.commit_index().0 + BACKLOG_MIN;
    if leaders.any(|node| has_backlog(node.raft())) { Stall::Backlog } else { Stall::Agreement }
}

fn has_tiny_window(cluster: &Cluster<'_>) -> bool {
    cluster.scenario.inflight_messages_max == 1 && cluster.scenario.message_bytes_max <= 100
}

/// The kind of the failure if the leader of `group` changes too often.
pub(crate) fn leaders_stall(cluster: &Cluster<'_>, group: GroupId) -> Stall {
    let Some(leader) = cluster.leader_of(group) else { return Stall::Leaders };
    let membership = leader.raft().membership();
    let process = |id| if cluster.has_hosts() { host_of(id) } else { id };
    let is_fast = |id| !has_slow_disk(cluster, process(id));
    let answers = |id| cluster.members.contains_key(&process(id)) && works(cluster, process(id));
    let needs_slow_disk = !membership.is_quorum(|id| answers(id) && is_fast(id));
    if needs_slow_disk && membership.is_quorum(|id| id != leader.raft().id() && is_fast(id)) {
        Stall::WrongGuess
    } else {
        Stall::Leaders
    }
}

/// Whether a sync of `id` can take longer than an election timeout.
pub(crate) fn has_slow_disk(cluster: &Cluster<'_>, id: NodeId) -> bool {
    cluster.lasting.disk_us.get(&id).is_some_and(|us| *us > cluster.scenario.election_timeout_us)
}

/// The kind of the failure if the healthy voters of `group` serve, but a typed client gets no answer.
pub(crate) fn typed_client_stall(cluster: &Cluster<'_>, group: GroupId) -> Stall {
    let hangs = |id| cluster.lasting.failed.get(&id) == Some(&MemberFault::HungMachine);
    let leader_hangs = cluster.leader_of(group).is_some_and(|it| hangs(host_of(it.raft().id())));
    let hung_members = cluster.replicas(group).filter(|(it, _)| hangs(it.process.member)).count();
    if leader_hangs && hung_members > 1 { Stall::HungLeaderAgain } else { Stall::Majority }
}

/// The kind of the failure if the members of `group` with intact data are no quorum.
pub(crate) fn quorum_stall(cluster: &Cluster<'_>, group: GroupId) -> Stall {
    let members: Vec<&Raft> = cluster.replicas(group).map(|(_, node)| node.raft()).collect();
    let lost_disks = members.iter().filter(|member| !member.may_vote()).count();
    if lost_disks > 1 && members.iter().any(|member| has_missed_promotion(member, &members)) {
        Stall::MissedPromotion
    } else {
        Stall::Majority
    }
}

/// Whether `member` knows of its re-admission, but only `others` know that it is a voter again.
fn has_missed_promotion(member: &Raft, others: &[&Raft]) -> bool {
    let id = member.id();
    let Some(incarnation) = member.membership().readmitted.get(&id) else { return false };
    let counts_member = |other: &&Raft| {
        let membership = other.membership();
        membership.is_voter(id) && membership.readmitted.get(&id) == Some(incarnation)
    };
    !member.may_vote() && others.iter().any(counts_member)
}
