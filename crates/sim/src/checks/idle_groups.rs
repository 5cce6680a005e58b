//! The last phase of hosts. Groups without clients must cost nothing, and still survive the loss of a host.

use crate::checks::converged;
use crate::checks::hosted_groups::describe_group;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::Phase;
use crate::progress::deadline;
use crate::property::{Breach, Condition};
use crate::situation::Situation;
use crate::stall::Stall;
use crate::system::System;
use driftless_host::{Slot, host_of};
use driftless_node::Memory;
use driftless_node::raft::{NodeId, Raft, Role};

/// No member may work for this many election timeouts, which is longer than any pause before a retry.
const QUIET_TIMEOUTS: u64 = 20;
/// With fewer groups, the spread of their leaders is a matter of chance.
const SPREAD_GROUPS_MIN: usize = 40;
/// The host that is cut off.
const ISOLATED: NodeId = NodeId(1);

/// Each stage waits for a condition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum IdleStage {
    /// No member works, no stream is open, the logs are small, and no memory is used for entries.
    #[default]
    Quiescing,
    /// One host was cut off at this time. The groups that have a quorum without it elect leaders.
    FailingOver(WorldTime),
    /// No member works, although a host has been cut off since this time.
    QuiescingWithoutHost(WorldTime),
    /// The host has returned at this time, and leads groups again.
    Returning(WorldTime),
}

impl IdleStage {
    /// Begins the next stage if the condition of this stage holds. The last stage ends the run.
    pub(super) fn advance(&mut self, system: &mut System<'_>) -> Result<Condition, Breach> {
        let condition = self.condition(system);
        let cluster = &mut system.cluster;
        if let Err(why) = condition {
            let is_late = match *self {
                Self::FailingOver(since) => cluster.now - since > deadline::failover_us(cluster),
                _ => false,
            };
            return if is_late { Err(why) } else { Ok(Err(why)) };
        }
        cluster.log(|| format!("the stage {self:?} has ended"));
        match self {
            Self::Quiescing if cluster.members.len() >= 3 => {
                // No connection breaks, so the hosts must notice the silence themselves.
                for other in cluster.all_members() {
                    cluster.network.cut(ISOLATED, other);
                    cluster.network.cut(other, ISOLATED);
                }
                *self = Self::FailingOver(cluster.now);
            }
            Self::FailingOver(since) => *self = Self::QuiescingWithoutHost(*since),
            Self::QuiescingWithoutHost(_) => {
                cluster.reconnect_all();
                *self = Self::Returning(cluster.now);
            }
            Self::Quiescing | Self::Returning(_) => cluster.phase = Phase::Ended,
        }
        Ok(Ok(()))
    }

    fn condition(self, system: &mut System<'_>) -> Condition {
        match self {
            Self::Quiescing => {
                quiesced(&system.cluster, 0)?;
                Stall::Resources.unless(system.clients.stream_count() == 0, || {
                    "idle clients keep their streams.".into()
                })?;
                converged(system)?;
                let health = system.cluster.survey().health(ISOLATED);
                Stall::Verdict.unless(health.is_whole(), || health.to_string())?;
                resources_freed(&system.cluster)
            }
            Self::FailingOver(_) => failed_over(&system.cluster),
            Self::QuiescingWithoutHost(since) => quiesced(&system.cluster, since),
            Self::Returning(since) => {
                quiesced(&system.cluster, since)?;
                converged(system)?;
                leaders_spread(&mut system.cluster)
            }
        }
    }
}

/// Whether no member has worked for a while, which began at `since` at the earliest.
fn quiesced(cluster: &Cluster<'_>, since: WorldTime) -> Condition {
    let from = cluster.now.saturating_sub(QUIET_TIMEOUTS * cluster.scenario.election_timeout_us);
    match cluster.hosted.working_since(from) {
        Some(group) => Err(Stall::Quiescence.because(format!(
            "group {} still works.{}",
            group.0,
            describe_group(cluster, group)
        ))),
        None => {
            Stall::Run.unless(from >= since, || "the host has only just left or returned.".into())
        }
    }
}

fn resources_freed(cluster: &Cluster<'_>) -> Condition {
    let records = cluster.group_records().into_values();
    let set_aside: Vec<Slot> =
        records.flat_map(|record| record.recoveries.set_aside).map(|old| old.slot).collect();
    for (process, host) in cluster.hosts() {
        let id = process.member;
        let memory = host.core.memory();
        Stall::Resources.unless(memory == Memory::default(), || {
            format!(
                "host {id} keeps {} bytes of entries in memory.",
                memory.pending + memory.cached
            )
        })?;
        let members = host.members.len() as u64 + 1;
        // A member that could take no snapshot keeps its entries instead.
        let state_bytes = (members * (6 << 10)).max(host.log.rewritten_bytes());
        let bytes_max = 5 * cluster.scenario.segment_bytes + (32 << 10) + 2 * state_bytes;
        let bytes = host.log.used_bytes();
        Stall::Resources
            .unless(bytes <= bytes_max, || format!("the log of host {id} has {bytes} bytes."))?;
        for name in cluster.members[&id].disk.memory.names() {
            let is_orphan = slot_of_snapshot(&name).is_some_and(|slot| {
                host.core.group_in(slot).is_none() && !set_aside.contains(&slot)
            });
            Stall::Resources
                .unless(!is_orphan, || format!("host {id} keeps {name} of an erased member."))?;
        }
    }
    Ok(())
}

fn slot_of_snapshot(file_name: &str) -> Option<Slot> {
    let digits = file_name.strip_prefix("snapshots/")?.get(..16)?;
    u64::from_str_radix(digits, 16).ok().map(Slot)
}

fn failed_over(cluster: &Cluster<'_>) -> Condition {
    for group in cluster.workload_groups() {
        let connected =
            cluster.replicas(group).filter(|(replica, _)| replica.process.member != ISOLATED);
        let connected: Vec<&Raft> = connected.map(|(_, node)| node.raft()).collect();
        let is_connected = |id| connected.iter().any(|raft| raft.id() == id);
        let has_quorum = connected.iter().any(|raft| raft.membership().is_quorum(is_connected));
        let has_leader = connected.iter().any(|raft| raft.role() == Role::Leader);
        Stall::Failover.unless(has_leader || !has_quorum, || {
            format!(
                "host {ISOLATED} is cut off from group {}.{}",
                group.0,
                describe_group(cluster, group)
            )
        })?;
    }
    Ok(())
}

/// The host that has returned leads a third of its share at least, among its groups of three voters without a better rank.
fn leaders_spread(cluster: &mut Cluster<'_>) -> Condition {
    let mut groups = 0;
    let mut led = 0;
    for leader in cluster.workload_groups().into_iter().filter_map(|group| cluster.leader_of(group))
    {
        let voters = &leader.raft().membership().voters;
        let has_best_rank = voters
            .iter()
            .all(|id| cluster.election_rank(host_of(*id)) >= cluster.election_rank(ISOLATED));
        if voters.len() == 3 && has_best_rank && voters.iter().any(|id| host_of(*id) == ISOLATED) {
            groups += 1;
            led += usize::from(host_of(leader.raft().id()) == ISOLATED);
        }
    }
    if groups >= SPREAD_GROUPS_MIN {
        Stall::Balance.unless(9 * led >= groups, || {
            format!("host {ISOLATED} leads {led} of {groups} groups.")
        })?;
        cluster.count(Situation::LeadersSpread);
    }
    Ok(())
}
