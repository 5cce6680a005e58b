//! The promise of Raft: a healthy majority serves within seconds, whatever has happened to the other members.
//!
//! After the random faults of a run with default options, members are healed until they [suffice](quorum) for a
//! group. All others keep their faults or get [new ones](outsiders), and none of these faults ends. The healthy
//! voters must then serve, and again after a restart. At last all members are healed, and a [learner] that falls
//! behind must not be promoted. The idea is that of TigerBeetle's liveness mode.

mod learner;
mod outsiders;
mod quorum;

use crate::checks::Condition;
use crate::checks::hosted_groups::describe_group;
use crate::checks::open_failures::{quorum_stall, typed_client_stall};
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEvent, Phase, SimEvent};
use crate::engine::network::Replica;
use crate::faults::processes::crash;
use crate::majority::learner::LaggingLearner;
use crate::majority::quorum::healthy_voters;
use crate::observer::EventKind;
use crate::property::{Breach, Check};
use crate::scenario::outage::MemberFault;
use crate::stall::Stall;
use crate::system::System;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;

/// The healthy voters must serve within this many election timeouts. The simulated logs are so short that this
/// includes the time to catch up.
const SERVICE_TIMEOUTS: u64 = 15;
/// A typed client leaves a process without a leader after this time.
const CLIENT_FAILOVER_US: u64 = 2_000_000;
/// The time between two checks.
const CHECK_US: u64 = 100_000;
/// A healed host gets this time to start its members, before the next host is healed.
const HOST_START_US: u64 = 500_000;

/// Leads a run from its random faults through the lasting ones.
#[derive(Default)]
pub(crate) struct HealthyMajority {
    stage: Stage,
    healthy: BTreeSet<NodeId>,
    /// The groups that must serve.
    groups: Vec<GroupId>,
    has_chosen: bool,
    has_restarted: bool,
    /// How long the healthy members were no quorum, because a change of members had overtaken their choice.
    outage_us: u64,
}

#[derive(Default)]
enum Stage {
    #[default]
    NotBegun,
    Healing,
    /// The healthy voters must serve requests that are sent from this time on.
    Serving(WorldTime),
    Restart,
    Learner(LaggingLearner),
    Ended,
}

impl HealthyMajority {
    /// Whether this check is still to come. Members whose states differ refuse requests, so they have none.
    pub(crate) fn is_planned(&self, cluster: &Cluster<'_>) -> bool {
        matches!(self.stage, Stage::NotBegun)
            && cluster.scenario.has_default_options
            && !cluster.has_spoiled_state
    }

    /// Continues the check, and schedules the next call.
    pub(crate) fn advance(&mut self, system: &mut System<'_>) -> Check {
        let pause_us = match &mut self.stage {
            Stage::NotBegun => self.begin(system),
            Stage::Healing => self.heal_or_choose(system)?,
            &mut Stage::Serving(since) => self.check_service(system, since)?,
            Stage::Restart => {
                self.has_restarted = true;
                self.restart_one(system);
                self.stage = Stage::Serving(system.cluster.now);
                CHECK_US
            }
            Stage::Learner(learner) => {
                if learner.advance(system)? {
                    self.stage = Stage::Ended;
                }
                CHECK_US
            }
            Stage::Ended => {
                system.cluster.after(0, FaultEvent::EndFaults);
                return Ok(());
            }
        };
        system.cluster.after(pause_us, SimEvent::Majority);
        Ok(())
    }

    fn begin(&mut self, system: &mut System<'_>) -> u64 {
        let System { cluster, operator, .. } = system;
        cluster.phase = Phase::Outage;
        cluster.lasting.has_load = cluster.random.chance(1, 2);
        outsiders::keep_faults(cluster);

        self.groups = vec![cluster.main_group()];
        self.groups.extend(operator.groups.pick(&mut cluster.random));
        self.stage = Stage::Healing;
        0
    }

    /// Heals one more member, or lets the healed members serve if they suffice. The majority is chosen only once.
    fn heal_or_choose(&mut self, system: &mut System<'_>) -> Result<u64, Breach> {
        if self.suffices(&mut system.cluster) || !self.heal_one(system)? {
            if !self.has_chosen {
                self.has_chosen = true;
                self.choose(system);
            }
            self.stage = Stage::Serving(system.cluster.now);
            return Ok(0);
        }
        Ok(if system.cluster.has_hosts() { HOST_START_US } else { 0 })
    }

    fn suffices(&self, cluster: &mut Cluster<'_>) -> bool {
        self.groups.iter().all(|group| !healthy_voters(cluster, *group, &self.healthy).is_empty())
    }

    /// Returns false if all members are healthy. The leader mostly comes last, so that it stays outside.
    fn heal_one(&mut self, system: &mut System<'_>) -> Result<bool, Breach> {
        let cluster = &mut system.cluster;
        let mut others: Vec<NodeId> =
            cluster.current_members().filter(|id| !self.healthy.contains(id)).collect();
        if others.len() > 1 && cluster.random.chance(3, 4) {
            let leader = self.groups.last().and_then(|group| leading_process(cluster, *group));
            others.retain(|id| Some(*id) != leader);
        }
        let Some(&id) = cluster.random.pick(&others) else { return Ok(false) };

        self.healthy.insert(id);
        outsiders::heal(system, id, &self.healthy)?;
        Ok(true)
    }

    /// Keeps only the members that are needed, and lets all others fail.
    fn choose(&mut self, system: &mut System<'_>) {
        let System { cluster, operator, .. } = system;
        for id in self.healthy.clone() {
            self.healthy.remove(&id);
            if !self.suffices(cluster) {
                self.healthy.insert(id);
            }
        }
        for &group in &operator.groups.live {
            if !self.groups.contains(&group)
                && !healthy_voters(cluster, group, &self.healthy).is_empty()
            {
                self.groups.push(group);
            }
        }
        cluster.announce(EventKind::Phase, || {
            format!("the healthy majority is {}", list(&self.healthy))
        });

        outsiders::fail_all_but(system, &self.healthy);
        if system.cluster.random.chance(1, 3) {
            self.restart_one(system);
        }
    }

    fn restart_one(&self, system: &mut System<'_>) {
        let healthy: Vec<NodeId> = self.healthy.iter().copied().collect();
        let id = *system.cluster.random.pick(&healthy).expect("a member was healed");
        let loses_power = system.cluster.random.chance(1, 2);
        system.cluster.announce(EventKind::Fault, || format!("healthy member {id} restarts"));
        crash(system, id, loses_power, 0);
    }

    /// Returns the time until the next check or the next stage.
    fn check_service(&mut self, system: &mut System<'_>, since: WorldTime) -> Result<u64, Breach> {
        let timeout_us = system.cluster.scenario.election_timeout_us;
        let mut served = Ok(());
        let mut have_voters_served = true;
        for &group in &self.groups {
            let by_voters = self.probe_voters(system, group, since);
            have_voters_served &= by_voters.is_ok();
            served = served.and(by_voters.and_then(|()| probe_typed_clients(system, group, since)));
        }
        let Err(why) = served else {
            if !self.has_restarted {
                self.stage = Stage::Restart;
                return Ok(system.cluster.random.below(3 * timeout_us));
            }
            while self.heal_one(system)? {}
            self.stage = LaggingLearner::draw(system).map_or(Stage::Ended, Stage::Learner);
            return Ok(0);
        };

        let extra_us = if have_voters_served { self.typed_delay_us(system, since) } else { 0 };
        let waited_us = system.cluster.now - since;
        let service_us = SERVICE_TIMEOUTS * timeout_us;
        if waited_us < service_us + extra_us {
            return Ok(CHECK_US);
        }

        // A change of members that was under way may need a further voter.
        let can_grow = !self.suffices(&mut system.cluster)
            && system.cluster.current_members().any(|id| !self.healthy.contains(&id));

        // A slow clock delays only the failure, so that it never lengthens an outage.
        if !can_grow && waited_us < on_slowest_clock_us(&system.cluster, service_us) + extra_us {
            return Ok(CHECK_US);
        }
        if !can_grow {
            let healthy = list(&self.healthy);
            return Err(why
                .followed_by(&system.cluster.lasting)
                .followed_by(format!("\n  The healthy members are {healthy}.")));
        }
        self.outage_us += waited_us;
        self.stage = Stage::Healing;
        Ok(0)
    }

    /// The time that does not count for typed clients. A client cannot be served before it has the address of a healthy
    /// voter. It also doubles its wait during an outage, so it may stay as long again with a former leader. And it
    /// may try each process that was never added, and each with a full disk, even after the ten seconds for which a
    /// full leader waits before it hands over.
    fn typed_delay_us(&self, system: &System<'_>, since: WorldTime) -> u64 {
        let System { cluster, clients, .. } = system;
        let running = cluster.members.values().filter(|process| process.running.is_some());
        let is_full = |id| cluster.lasting.failed.get(&id) == Some(&MemberFault::FullDisk);
        let is_detour = |id| !cluster.committed.contains(id) || is_full(id);
        let detours = running.filter(|process| is_detour(process.id)).count();

        let unaddressed_us = clients.readdressed_at().saturating_sub(since);
        unaddressed_us + self.outage_us + detours as u64 * CLIENT_FAILOVER_US
    }

    /// Whether each healthy voter of `group` has served since this time. Sends the requests that are missing.
    fn probe_voters(&self, system: &mut System<'_>, group: GroupId, since: WorldTime) -> Condition {
        let System { cluster, clients, operator } = system;
        let voters = healthy_voters(cluster, group, &self.healthy);
        if voters.is_empty() {
            let why = format!("group {} lacks voters.{}", group.0, describe_group(cluster, group));
            return Err(quorum_stall(cluster, group).because(why));
        }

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
        }
        Ok(())
    }
}

/// How long the slowest clock takes for this duration. A failed leader keeps its clock, and times its hand-over with it.
fn on_slowest_clock_us(cluster: &Cluster<'_>, duration_us: u64) -> u64 {
    const EXACT_PPM: u64 = 1_000_000;
    let running = cluster.members.values().filter(|process| process.running.is_some());
    let slowest_ppm = running.map(|process| process.clock.rate_ppm()).fold(EXACT_PPM, u64::min);
    duration_us * EXACT_PPM / slowest_ppm
}

fn probe_typed_clients(system: &mut System<'_>, group: GroupId, since: WorldTime) -> Condition {
    let stall = typed_client_stall(&system.cluster, group);
    stall.unless(system.clients.probe_remotely(group, since), || {
        let members = describe_group(&system.cluster, group);
        format!("a typed client of group {} gets no answer.{members}", group.0)
    })
}

fn leading_process(cluster: &Cluster<'_>, group: GroupId) -> Option<NodeId> {
    cluster.leader_of(group).map(|leader| host_of(leader.raft().id()))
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
