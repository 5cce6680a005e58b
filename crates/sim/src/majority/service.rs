//! Checks that each healthy voter and each typed client gets a write and a read in time.

use crate::allowance::Allowance;
use crate::checks::hosted_groups::describe_group;
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::clock::WorldTime;
use crate::engine::network::Replica;
use crate::majority::healthy::Healthy;
use crate::majority::quorum::{healthy_voters, leading_process};
use crate::progress::deadline;
use crate::property::{Breach, Condition};
use crate::scenario::outage::MemberFault;
use crate::situation::Situation;
use crate::stall::Stall;
use crate::system::System;
use driftless_node::raft::GroupId;

pub(super) enum Service {
    Done,
    Pending,
    /// The healthy members are no quorum any more, for a cause that has an allowance.
    NeedsMember,
}

/// Checks the requests that were sent `since` that time, and sends those that are missing. Fails after the deadline.
pub(super) fn check(
    system: &mut System<'_>,
    healthy: &Healthy,
    since: WorldTime,
    without_quorum_us: u64,
) -> Result<Service, Breach> {
    let mut voters = Ok(());
    let mut clients = Ok(());
    for &group in &healthy.groups {
        match probe_voters(system, healthy, group, since) {
            Ok(()) => clients = clients.and(probe_typed_clients(system, group, since)),
            late => voters = voters.and(late),
        }
    }

    // Only typed clients get more time than the majority.
    let cluster = &mut system.cluster;
    let (why, detours_us) = match (voters, clients) {
        (Ok(()), Ok(())) => {
            if cluster.lasting.exist() {
                cluster.count(Situation::ServedUnderFaults);
            }
            return Ok(Service::Done);
        }
        (Err(why), _) => (why, 0),
        (Ok(()), Err(why)) => {
            let without_address_us = system.clients.readdressed_at().saturating_sub(since);
            (why, without_address_us + without_quorum_us + deadline::client_detours_us(cluster))
        }
    };

    // A slow clock delays only the failure, so that it never lengthens the time without a quorum.
    let waited_us = cluster.now - since;
    if waited_us >= deadline::majority_us(cluster) + detours_us
        && let Some(allowance) = healthy.allowance_to_grow(cluster)
    {
        cluster.allow(allowance);
        return Ok(Service::NeedsMember);
    }

    let deadline_us = deadline::majority_on_slowest_clock_us(cluster);
    if waited_us >= deadline_us + detours_us {
        let members = format!("\n  The healthy members are {}.", list(&healthy.members));
        return Err(why.followed_by(&cluster.lasting).followed_by(members));
    }
    if waited_us >= deadline_us {
        cluster.allow(Allowance::ClientDetours);
    }
    Ok(Service::Pending)
}

fn probe_voters(
    system: &mut System<'_>,
    healthy: &Healthy,
    group: GroupId,
    since: WorldTime,
) -> Condition {
    let System { cluster, clients, operator } = system;
    let voters = healthy_voters(cluster, group, &healthy.members);
    Stall::Majority.unless(!voters.is_empty(), || {
        format!("group {} lacks voters.{}", group.0, describe_group(cluster, group))
    })?;

    // One voter at a time, because the requests at another voter could reveal a fault to the leader.
    for &voter in &voters {
        let replica = receiver_for(cluster, voter, &voters);
        let has_served = if cluster.has_hosts() && group == cluster.main_group() {
            operator.probe_metadata(cluster, replica, since)
        } else {
            clients.probe(cluster, replica, since, cluster.scenario.patience_us)
        };
        Stall::Majority.unless(has_served, || {
            let name = cluster.name(replica);
            format!("{name} does not answer.{}", describe_group(cluster, group))
        })?;

        if replica != voter {
            cluster.allow(Allowance::CutOffFromLeader);
        }
    }
    Ok(())
}

fn probe_typed_clients(system: &mut System<'_>, group: GroupId, since: WorldTime) -> Condition {
    Stall::Majority.unless(system.clients.probe_remotely(group, since), || {
        let members = describe_group(&system.cluster, group);
        format!("a typed client of group {} gets no answer.{members}", group.0)
    })
}

/// The replica that must serve the clients of `voter`. Members forward requests only to the leader itself, so the
/// clients of a voter that is cut off from it use the leader. A leader whose state machine hangs still commits, and may
/// wait long for a successor. Those clients then use one of the other healthy `voters`.
fn receiver_for(cluster: &Cluster<'_>, voter: Replica, voters: &[Replica]) -> Replica {
    let Some(leader) = leading_process(cluster, voter.group) else { return voter };
    let reaches_leader = |replica: &Replica| {
        let id = replica.process.member;
        !cluster.network.is_cut(leader, id) && !cluster.network.is_cut(id, leader)
    };
    if reaches_leader(&voter) {
        return voter;
    }

    if cluster.lasting.failed.get(&leader) == Some(&MemberFault::HungMachine)
        && let Some(other) = voters.iter().find(|other| reaches_leader(other))
    {
        return *other;
    }
    cluster.replica_on(leader, voter.group).expect("the leader runs")
}
