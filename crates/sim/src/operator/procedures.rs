//! The procedures of `docs/library/hosts.md`. Once the hosts have recovered from all faults, the operator runs one of them, and it must succeed.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::clock::WorldTime;
use crate::engine::event::FaultEnd;
use crate::operator::Operator;
use crate::operator::planned_moves::PlannedMoves;
use crate::property::{Breach, ensure};
use crate::situation::Situation;
use crate::stall::Stall;
use driftless_host::{Command, METADATA_GROUP, host_of, summarise};
use driftless_node::Node;
use driftless_node::raft::{Change, GroupId, NodeId};
use std::collections::{BTreeSet, VecDeque};

/// The length of a pause in election timeouts. The operator waits no longer for `--may-stop`, which small groups never allow.
const PAUSE_TIMEOUTS: u64 = 8;

/// The remaining steps of a procedure.
pub(crate) struct Procedure {
    steps: VecDeque<Step>,
    step_began_at: WorldTime,
    moves: Option<PlannedMoves>,
}

#[derive(Clone)]
enum Step {
    /// Restarts a host with the newer application.
    Upgrade(NodeId),
    Pause,
    Move(GroupId, BTreeSet<NodeId>),
    Rebalance,
    /// A second plan must have no moves.
    CheckBalance,
    Drain(NodeId),
    Remove(NodeId),
}

impl Step {
    fn describe(&self) -> String {
        match self {
            Self::Upgrade(host) => format!("the upgrade of host {host}"),
            Self::Pause => "a pause".to_owned(),
            Self::Move(group, hosts) => {
                format!("the move of group {} to the hosts {}", group.0, list(hosts))
            }
            Self::Rebalance => "the rebalancing".to_owned(),
            Self::CheckBalance => "the check of the balance".to_owned(),
            Self::Drain(host) => format!("the drain of host {host}"),
            Self::Remove(host) => format!("the removal of host {host}"),
        }
    }
}

impl Procedure {
    pub(crate) fn draw(cluster: &mut Cluster<'_>, operator: &Operator) -> Self {
        let hosts: Vec<NodeId> = cluster.committed.iter().collect();
        let mut steps = VecDeque::new();
        match (cluster.random.below(3), operator.groups.pick(&mut cluster.random)) {
            // In the middle of a rolling upgrade, a group that has agreed on the new version moves to the old hosts.
            (0, Some(group)) => {
                let first = cluster.group_records()[&group].hosts();
                let last: BTreeSet<NodeId> =
                    hosts.into_iter().filter(|host| !first.contains(host)).collect();
                steps.extend(first.into_iter().map(Step::Upgrade));
                if !last.is_empty() {
                    steps.extend([Step::Pause, Step::Move(group, last.clone()), Step::Pause]);
                }
                steps.extend(last.into_iter().map(Step::Upgrade));
            }
            // The later checks cut off the first host, and need a majority without it.
            (1, _) if hosts.len() > 3 => {
                let host = *cluster.random.pick(&hosts[1..]).expect("not empty");
                steps.extend([Step::Drain(host), Step::Remove(host)]);
            }
            _ => steps.extend([Step::Rebalance, Step::CheckBalance]),
        }
        cluster.log(|| format!("the operator plans {}", list(steps.iter().map(Step::describe))));
        Self { steps, step_began_at: cluster.now, moves: None }
    }

    /// Names the current step, unless the procedure has ended.
    pub(crate) fn current_step(&self) -> Option<String> {
        match self.moves {
            Some(_) => Some("its planned moves".into()),
            None => self.steps.front().map(Step::describe),
        }
    }

    /// `do_all_agree` says whether all groups have converged, and no request is open.
    pub(crate) fn advance(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        operator: &mut Operator,
        do_all_agree: bool,
    ) -> Result<(), Breach> {
        if let Some(moves) = &mut self.moves {
            if let Some(failures) = moves.advance(cluster, operator) {
                Stall::Procedure.unless(failures.is_empty(), || summarise(failures))?;
                self.moves = None;
            }
            return Ok(());
        }
        let Some(step) = self.steps.front().cloned() else { return Ok(()) };
        let has_paused = cluster.now - self.step_began_at
            > PAUSE_TIMEOUTS * cluster.scenario.election_timeout_us;
        match step {
            Step::Upgrade(host) if has_paused || hosts_that_may_stop(cluster)?.contains(&host) => {
                cluster.upgraded_hosts.insert(host);
                if let Some(process) = cluster.members[&host].process() {
                    cluster.after(0, FaultEnd::Restart(process));
                }
            }
            Step::Pause if has_paused => {}
            Step::Move(group, hosts) => operator.repeat_move(cluster, group, hosts),
            Step::Rebalance if is_healthy(cluster) => {
                let survey = cluster.survey();
                self.moves = Some(PlannedMoves::new(cluster, &survey.plan_rebalance(), &survey));
            }
            Step::CheckBalance if do_all_agree => {
                let plan = cluster.survey().plan_rebalance();
                Stall::Procedure.unless(plan.moves.is_empty(), || {
                    format!("rebalancing is not complete. {plan}")
                })?;
            }
            Step::Drain(host) if is_healthy(cluster) => self.moves = Some(drain(cluster, host)?),
            Step::Remove(host) if !cluster.committed.contains(host) => {
                cluster.count(Situation::HostRemoved);
                operator.on_member_removed(cluster, clients, host)?;
            }
            Step::Remove(host) if do_all_agree => {
                request_removal(cluster, operator, host);
                return Ok(());
            }
            _ => return Ok(()),
        }
        self.steps.pop_front();
        self.step_began_at = cluster.now;
        Ok(())
    }
}

fn is_healthy(cluster: &Cluster<'_>) -> bool {
    cluster.survey().health(NodeId(1)).is_whole()
}

/// The drain may leave only the groups that are on all hosts.
fn drain(cluster: &mut Cluster<'_>, host: NodeId) -> Result<PlannedMoves, Breach> {
    let survey = cluster.survey();
    let plan = survey.plan_drain(host);
    let records = cluster.group_records();
    let is_everywhere = |group| records[group].placed.len() == cluster.committed.voters.len();
    Stall::Procedure.unless(plan.left_alone.keys().all(is_everywhere), || {
        format!("a drain is not complete. {plan}")
    })?;
    Ok(PlannedMoves::new(cluster, &plan, &survey))
}

/// Takes the next step towards the removal of a drained host. The groups that are on all hosts must shrink first.
fn request_removal(cluster: &mut Cluster<'_>, operator: &mut Operator, host: NodeId) {
    if cluster.survey().metadata().retired_among(&[host].into()).is_some() {
        if let Some(receiver) = cluster.replica_on(NodeId(1), METADATA_GROUP) {
            operator.repeat_change(cluster, receiver, Change::Remove(host));
        }
        return;
    }
    for (group, record) in cluster.group_records() {
        let mut hosts = record.hosts();
        if hosts.len() == cluster.committed.voters.len() && hosts.remove(&host) {
            operator.repeat_move(cluster, group, hosts);
        }
    }
    operator.change_metadata(cluster, Command::Retire(host));
}

/// The hosts on which `status --may-stop` succeeds. Checks that none of them runs a member that a quorum needs.
pub(super) fn hosts_that_may_stop(cluster: &Cluster<'_>) -> Result<Vec<NodeId>, Breach> {
    let survey = cluster.survey();
    let hosts: Vec<NodeId> =
        cluster.committed.iter().filter(|host| survey.health(*host).may_stop()).collect();
    for (group, record) in survey.metadata().groups() {
        for &host in &hosts {
            let runs = |id| cluster.replicas(group).any(|(_, node)| node.raft().id() == id);
            let can_do_without = |node: &Node| {
                node.raft().membership().is_quorum(|id| host_of(id) != host && runs(id))
            };
            let has_member = record.on(host).is_some_and(|placed| runs(placed.member));
            let is_spare =
                !has_member || cluster.replicas(group).any(|(_, node)| can_do_without(node));
            ensure!(
                is_spare,
                ChangeIsDone,
                "host {host} may stop, although group {} needs it",
                group.0
            );
        }
    }
    Ok(hosts)
}
