//! Two data members and a witness: the cluster survives the loss of any one of them.
//!
//! Raft alone does not guarantee that. A witness votes by its log and cannot lead: if it holds an
//! entry that only the lost data member has stored, no other member can be elected. The check needs
//! its own simulations, in which one member at a time is lost and all others work, so that a
//! missing leader can have no other cause.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::network::Process;
use crate::faults::processes::crash;
use crate::progress::deadline;
use crate::property::{Check, ensure};
use crate::scenario::witnesses::UP_TO_DATE_AFTER_US;
use crate::situation::Situation;
use crate::system::System;
use driftless_node::raft::{Index, Membership, NodeId};
use std::collections::BTreeMap;

/// Watches whether the cluster continues after the loss of a single member.
#[derive(Default)]
pub(super) struct SingleLoss {
    lost_member: Option<LostMember>,
    /// When each process first had all committed entries, after its start or its last stall.
    caught_up_at: BTreeMap<Process, WorldTime>,
    acknowledgements: BTreeMap<NodeId, Acknowledgement>,
}

/// The last entry that a follower has acknowledged to the leader.
struct Acknowledgement {
    last: Index,
    /// Since when the leader waits for the next acknowledgement, of an entry or of a heartbeat.
    next_due_since: WorldTime,
}

/// A lost member; the others must continue without it.
#[derive(Clone, Copy, Debug)]
struct LostMember {
    member: NodeId,
    /// Whether it was the leader.
    was_leader: bool,
    /// Since when an entry waits for its commit. Clients may only read for a while.
    blocked_since: Option<WorldTime>,
    /// When it restarts.
    until: WorldTime,
    /// The commit index when it was lost.
    committed: Index,
    /// When the others committed the next entry.
    progress_at: Option<WorldTime>,
}

impl SingleLoss {
    /// `id` loses power, if all members of a cluster with a witness are up to date.
    pub(super) fn begin(&mut self, system: &mut System<'_>, id: NodeId, for_us: u64) -> Check {
        if system.cluster.has_hosts() {
            // Simulated hosts have no witnesses, so there is nothing to watch.
            crash(system, id, true, for_us);
            return Ok(());
        }
        let membership = system.cluster.committed.clone();
        if !membership.is_voter(id)
            || !is_healthy_witness_group(&system.cluster, &membership)
            || !self.have_all_caught_up(&system.cluster)
        {
            system
                .cluster
                .log(|| "no member is lost: there is no witness, or a member is behind".into());
            return Ok(());
        }
        system.cluster.enforce(check_all_data_members(&system.cluster, &membership), ())?;
        system.cluster.count(Situation::LostBesideWitness);
        self.lost_member = Some(LostMember {
            member: id,
            was_leader: system.cluster.leader() == Some(id),
            blocked_since: None,
            until: system.cluster.now + for_us,
            committed: system.cluster.invariants.commit_index(),
            progress_at: None,
        });
        crash(system, id, true, for_us);
        Ok(())
    }

    /// Whether the data members have caught up, early enough for the leader to know it. Over a narrow link, that
    /// takes as long as the backlog needs.
    fn have_all_caught_up(&self, cluster: &Cluster<'_>) -> bool {
        cluster.data_replicas(cluster.main_group()).iter().all(|replica| {
            let at = self.caught_up_at.get(&replica.process);
            at.is_some_and(|at| at + cluster.scenario.election_timeout_us <= cluster.now)
        })
    }

    /// Another fault has begun, so the others need not continue.
    pub(super) fn cancel(&mut self) {
        self.lost_member = None;
    }

    /// Records when a member has caught up, and when the others commit the first entry after a loss.
    pub(super) fn record_progress(&mut self, cluster: &Cluster<'_>) {
        if cluster.witnesses.is_empty() {
            return;
        }
        self.record_stalls(cluster);
        for member in cluster.members.values() {
            if let Some(process) = member.process()
                && cluster.invariants.holds_all_committed(member.durable.log_terms())
            {
                self.caught_up_at.entry(process).or_insert(cluster.now);
            }
        }
        let Some(lost) = &mut self.lost_member else { return };
        let leader = cluster.leader_of(cluster.main_group());
        if leader.is_some_and(|node| node.raft().last().index > lost.committed) {
            lost.blocked_since.get_or_insert(cluster.now);
        }
        if cluster.invariants.commit_index() > lost.committed {
            lost.progress_at.get_or_insert(cluster.now);
        }
    }

    /// A burst of commands can stall a follower on a narrow link. The leader may then continue with the witness
    /// (rule WI.2), so that follower must catch up again.
    fn record_stalls(&mut self, cluster: &Cluster<'_>) {
        let Some(leader) = cluster.leader_of(cluster.main_group()) else { return };
        let (raft, now) = (leader.raft(), cluster.now);
        let config = raft.config();
        // The leader counts heartbeats, and the first of them may be due at once.
        let heartbeats = (config.election_timeout_us / 2 / config.heartbeat_interval_us).max(2);
        let stall_us = (heartbeats - 1) * config.heartbeat_interval_us;
        for (id, progress) in raft.followers() {
            let last = progress.match_index();
            let known = self.acknowledgements.get(&id);
            match known.filter(|known| known.last == last && last < raft.last().index) {
                Some(known) if now - known.next_due_since >= stall_us => {
                    self.caught_up_at.retain(|process, _| process.member != id);
                }
                Some(_) => {}
                None => {
                    let next_due_since = if last < raft.last().index {
                        now
                    } else {
                        // The leader also counts the unanswered heartbeats from before its next entry.
                        let heartbeat = progress.heard_at().after(config.heartbeat_interval_us);
                        cluster.members[&raft.id()].clock.when(heartbeat).min(now)
                    };
                    self.acknowledgements.insert(id, Acknowledgement { last, next_due_since });
                }
            }
        }
    }

    /// `id` is about to start. If it was the only lost member, the others must have continued.
    pub(super) fn end(&mut self, cluster: &mut Cluster<'_>, id: NodeId) -> Check {
        let Some(lost) = self.lost_member.take_if(|lost| lost.member == id) else {
            return Ok(());
        };
        // Members restart earlier when the faults end.
        if cluster.now >= lost.until {
            match check_progress_without(cluster, lost) {
                Ok(()) => {
                    cluster.count(Situation::ServedUnderFaults);
                    cluster.count(Situation::SurvivedOneLoss);
                }
                late => {
                    cluster.enforce(late, ())?;
                    cluster.allow(Allowance::LargeCommands);
                }
            }
        }
        Ok(())
    }
}

/// Whether the cluster has a witness and a leader, and all its members have run for a while.
fn is_healthy_witness_group(cluster: &Cluster<'_>, membership: &Membership) -> bool {
    let runs = |id: &NodeId| {
        let running = cluster.members.get(id).and_then(|member| member.running.as_ref());
        running.is_some_and(|running| {
            !running.paused && running.responsive_since + UP_TO_DATE_AFTER_US <= cluster.now
        })
    };
    !membership.is_joint()
        && membership.voters.iter().any(|&id| membership.is_witness(id))
        && membership.voters.iter().all(runs)
        && cluster.leader().is_some()
}

fn check_all_data_members(cluster: &Cluster<'_>, membership: &Membership) -> Check {
    for id in membership.voters.iter().filter(|id| !membership.is_witness(**id)) {
        let log_terms = cluster.members[id].durable.log_terms();
        ensure!(
            cluster.invariants.holds_all_committed(log_terms),
            OnAllDataMembers,
            "entry {} is committed, and data member {id} has stored entries up to {}",
            cluster.invariants.commit_index(),
            log_terms.last().index
        );
    }
    Ok(())
}

fn check_progress_without(cluster: &Cluster<'_>, lost: LostMember) -> Check {
    if cluster.has_spoiled_state {
        cluster.allow(Allowance::ChangedState);
        return Ok(());
    }

    let LostMember { member, was_leader, blocked_since, progress_at, .. } = lost;
    let logs = cluster.members.values().map(|other| {
        let kind = if cluster.witnesses.contains(&other.id) { "witness" } else { "data member" };
        format!("{kind} {} holds entries up to {}", other.id, other.durable.log_terms().last())
    });
    let Some(progress_at) = progress_at else {
        let logs = logs.collect::<Vec<_>>().join(", ");
        ensure!(
            false,
            SurvivesOneLoss,
            "the others did not continue without member {member}: {logs}"
        );
        return Ok(());
    };
    let waited_us = blocked_since.map_or(0, |since| progress_at.saturating_sub(since));
    ensure!(
        was_leader || waited_us <= deadline::lost_follower_us(cluster),
        SurvivesOneLoss,
        "member {member} did not lead, and its loss blocked writes for {waited_us} us"
    );
    Ok(())
}
