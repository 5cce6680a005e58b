//! The outage of a run: faults that do not end, under which the cluster must serve.
//!
//! It follows the random faults, often before the members have recovered from those. After each step, *probes*
//! write and read at the members that [owe an answer](crate::progress::working). After the last step, all groups
//! get probes, and [operations] must end. Further rounds of probes show that the leaders stay.
//! Only then do the faults end, so that the final checks cover the outage too.

mod operations;
mod steps;

use crate::allowance::Allowance;
use crate::checks::hosted_groups::describe_group;
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEvent, Phase, SimEvent};
use crate::operator::Operator;
use crate::outage::operations::{LastRequests, operations_ended};
use crate::progress::deadline::{outage_us, round_us};
use crate::progress::hand_over::note_who_cannot_lead;
use crate::progress::working::{has_living_quorum, hosts_run_their_members, owing_replicas};
use crate::property::{Breach, Check, Condition};
use crate::scenario::outage::{OutageStep, StepKind};
use crate::situation::Situation;
use crate::stall::Stall;
use crate::system::System;
use driftless_node::raft::{GroupId, Term};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The number of hosted groups that get probes after a step. The others stay idle.
const PROBED_GROUPS: usize = 3;
/// The rounds of probes after the last step.
const LAST_ROUNDS: u64 = 12;
/// The most leaders of a group in these rounds. Each of its faults may still cause a transfer.
const LEADERS_MAX: usize = 4;
/// Groups quiesce, and the operator's requests have their effect, within this many [rounds](round_us).
const SETTLE_ROUNDS: u64 = 5;

/// Leads a run through its outage.
pub(crate) struct Outage {
    steps: VecDeque<OutageStep>,
    /// Since when the current probes are due. `None` between two rounds of probes.
    probing_since: Option<WorldTime>,
    probed: BTreeSet<GroupId>,

    /// The groups that had a living quorum before the operator's current change.
    must_keep_quorum: Vec<GroupId>,
    /// `None` when all operations have ended.
    last_requests: Option<LastRequests>,
    /// Since when the outage waits for operations.
    operating_since: Option<WorldTime>,
    last_rounds_left: u64,
    /// The terms in which each group had a leader in the last rounds.
    led_terms: BTreeMap<GroupId, BTreeSet<Term>>,
    /// The number of long stalls of connections before the first of these terms.
    long_stalls: u64,
}

impl Outage {
    pub(crate) fn new(steps: Vec<OutageStep>) -> Self {
        Self {
            steps: steps.into(),
            probing_since: None,
            probed: BTreeSet::new(),

            must_keep_quorum: Vec::new(),
            last_requests: Some(LastRequests::default()),
            operating_since: None,
            last_rounds_left: LAST_ROUNDS,
            led_terms: BTreeMap::new(),
            long_stalls: 0,
        }
    }

    /// Whether the outage is still to come.
    pub(crate) fn is_planned(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Leaves out the remaining steps.
    pub(crate) fn cancel(&mut self) {
        self.steps.clear();
    }

    /// Continues the outage, and schedules the next call.
    pub(crate) fn advance(&mut self, system: &mut System<'_>) -> Check {
        system.cluster.phase = Phase::Outage;
        let pause_us = if let Some(since) = self.probing_since {
            self.continue_probes(system, since)?
        } else if let Some(step) = self.steps.pop_front() {
            self.begin_step(system, step)
        } else if let Some(requests) = &mut self.last_requests {
            let System { cluster, operator, .. } = system;
            let since = *self.operating_since.get_or_insert(cluster.now);
            let group = self.probed.first().copied().unwrap_or(cluster.main_group());
            match operations_ended(cluster, operator)
                .and_then(|()| requests.advance(cluster, operator, group))
            {
                Ok(()) => {
                    self.last_requests = None;
                    0
                }
                Err(why) => keep_waiting(cluster, since, why)?,
            }
        } else if self.last_rounds_left > 0 {
            self.last_rounds_left -= 1;
            system.cluster.lasting.busy_groups.clone_from(&self.probed);
            self.check_leaders(&system.cluster)?;
            self.probing_since = Some(system.cluster.now);
            0
        } else {
            system.cluster.after(0, FaultEvent::EndFaults);
            return Ok(());
        };
        note_who_cannot_lead(&mut system.cluster);
        system.cluster.after(pause_us, SimEvent::Outage);
        Ok(())
    }

    /// Returns the time until the probes begin.
    fn begin_step(&mut self, system: &mut System<'_>, step: OutageStep) -> u64 {
        let System { cluster, operator, .. } = system;
        let groups: Vec<GroupId> = if cluster.has_hosts() {
            operator.groups.live.iter().copied().collect()
        } else {
            vec![cluster.main_group()]
        };
        self.probed =
            (0..PROBED_GROUPS).filter_map(|_| cluster.random.pick(&groups).copied()).collect();
        let is_change = matches!(step.kind, StepKind::Change(_));
        if is_change {
            self.must_keep_quorum = groups_with_settled_quorum(cluster, operator, groups);
        }
        steps::execute(system, step);

        let pause_us = if is_change { SETTLE_ROUNDS * round_us(&system.cluster) } else { 1 };
        self.probing_since = Some(system.cluster.now + pause_us);
        pause_us
    }

    /// Returns the time until the next check or the next step.
    fn continue_probes(
        &mut self,
        system: &mut System<'_>,
        since: WorldTime,
    ) -> Result<u64, Breach> {
        let served = self.probe(system, since);
        let cluster = &mut system.cluster;
        for group in self.must_keep_quorum.drain(..) {
            Stall::DeadQuorum.unless(has_living_quorum(cluster, group), || {
                format!(
                    "group {} has no living quorum.{}{}",
                    group.0,
                    cluster.lasting,
                    describe_group(cluster, group)
                )
            })?;
        }
        if let Err(why) = served {
            return keep_waiting(cluster, since, why);
        }
        self.probing_since = None;
        Ok(match self.steps.front() {
            Some(step) if step.follows_idle_time => SETTLE_ROUNDS * round_us(cluster),
            Some(_) => 0,
            None => cluster.random.below(2 * cluster.scenario.election_timeout_us),
        })
    }

    /// Whether all replicas that owe it have served since this time. Sends probes to the others.
    fn probe(&self, system: &mut System<'_>, since: WorldTime) -> Condition {
        let System { cluster, clients, operator } = system;

        let mut served = hosts_run_their_members(cluster);
        let timeout_us = outage_us(cluster) / 3;
        let mut groups = self.probed.clone();
        if self.last_requests.is_some() {
            groups.insert(cluster.main_group());
            if self.steps.is_empty() {
                groups.extend(&operator.groups.live);
            }
        }

        let mut is_owed = false;
        for group in groups {
            for replica in owing_replicas(cluster, group) {
                is_owed = true;
                let has_served = if cluster.has_hosts() && group == cluster.main_group() {
                    operator.probe_metadata(cluster, replica, since)
                } else {
                    clients.probe(cluster, replica, since, timeout_us)
                };
                if served.is_ok() && !has_served {
                    let (name, members) = (cluster.name(replica), describe_group(cluster, group));
                    served =
                        Err(Stall::Service.because(format!("{name} does not answer.{members}")));
                }
            }
        }

        if is_owed && served.is_ok() && cluster.lasting.exist() {
            cluster.count(Situation::ServedUnderFaults);
        }
        served
    }

    fn check_leaders(&mut self, cluster: &Cluster<'_>) -> Check {
        let long_stalls = cluster.report.of(Situation::LongStall);
        if long_stalls > self.long_stalls && !self.led_terms.is_empty() {
            cluster.allow(Allowance::LongStall);
            self.led_terms.clear();
        }
        self.long_stalls = long_stalls;

        for group in self.probed.iter().copied().chain([cluster.main_group()]) {
            if owing_replicas(cluster, group).is_empty() {
                continue;
            }
            let terms = self.led_terms.entry(group).or_default();
            terms.extend(cluster.leader_of(group).map(|leader| leader.raft().term()));
            Stall::Leaders.unless(terms.len() <= LEADERS_MAX, || {
                format!(
                    "group {} had leaders in the terms {}.{}",
                    group.0,
                    list(terms.iter()),
                    cluster.lasting
                )
            })?;
        }
        Ok(())
    }
}

/// Those of `groups` that have a living quorum, and no open change or move that could still take it away.
fn groups_with_settled_quorum(
    cluster: &Cluster<'_>,
    operator: &Operator,
    mut groups: Vec<GroupId>,
) -> Vec<GroupId> {
    let records = cluster.group_records();
    groups.retain(|group| {
        let is_moving = records.get(group).is_some_and(|record| record.moving.is_some());
        if is_moving || !operator.is_idle() {
            cluster.allow(Allowance::OpenChange);
            return false;
        }
        has_living_quorum(cluster, *group)
    });
    groups
}

/// Returns the time until the next check of a condition, or fails if it is overdue.
fn keep_waiting(cluster: &Cluster<'_>, since: WorldTime, why: Breach) -> Result<u64, Breach> {
    let waited_us = cluster.now - since;
    if waited_us >= outage_us(cluster) {
        let waited = format!("\n  The check has waited for {} s.", waited_us / 1_000_000);
        return Err(why.followed_by(&cluster.lasting).followed_by(waited));
    }
    Ok(round_us(cluster) / 4)
}
