//! The operations in which Driftless chooses the hosts: creating a group, draining a host, rebalancing, and growing groups.

use super::error::{GroupError, refusal};
use super::handle::{Host, Placer};
use super::progress::Operation;
use super::tasks::{self, GROUPS_AT_ONCE};
use driftless_host::{Command, MovePlan, Moves, NewGroups, Reply, Survey, summarise};
use driftless_node::RequestError;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Rebalancing is never urgent, so it copies fewer states at once than a drain.
const REBALANCED_AT_ONCE: usize = 8;
/// A survey takes time for each group of the cluster, so an operation makes at most one in this time.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before a creation looks for enough hosts again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Host {
    /// Creates a group with this number of voters, and chooses their hosts. It spreads them over the
    /// [zones](crate::Zone), and then prefers the hosts with the fewest members. It avoids hosts that are down, full or being removed.
    ///
    /// Nothing changes if the group exists, whichever voters it has. So every host may create all groups at each of its starts.
    ///
    /// The call waits until there are enough hosts, which has no time limit unless [`with_timeout`](Self::with_timeout) has set one.
    pub async fn create_group_anywhere(
        &self,
        group: GroupId,
        voters: usize,
    ) -> Result<(), GroupError> {
        self.check_group_id(group)?;
        if voters == 0 {
            return Err(GroupError::Invalid("a group needs at least one voter".into()));
        }
        let deadline = self.long_deadline();
        self.wait_until_serving(deadline).await?;
        let mut has_warned = false;
        loop {
            match self.try_to_create(group, voters).await {
                Err(
                    error @ (GroupError::Incomplete(_)
                    | GroupError::Request(RequestError::NoLeader | RequestError::TimedOut)),
                ) if Instant::now() < deadline => {
                    if !std::mem::replace(&mut has_warned, true) {
                        log::warn!("the creation of group {} waits: {error}", group.0);
                    }
                    tasks::sleep(RETRY_PAUSE).await?;
                }
                result => return result,
            }
        }
    }

    /// [Moves](Self::move_group) all groups away from `host`, which may be down. Each group keeps the number of its voters, and gets
    /// its new hosts [as a new group does](Self::create_group_anywhere). Like any move, this removes learners and witnesses.
    ///
    /// The call moves all groups that can move, and then fails with those that remain. If it is interrupted,
    /// repeat it. Once it has succeeded, the host gets no members until you [`undrain`](Self::undrain) it.
    pub async fn drain(&self, host: NodeId) -> Result<(), GroupError> {
        self.refresh_metadata().await?;
        self.check_hosts(&[host].into()).await?;
        let operation = self.operations.begin_drain(host);
        let survey = self.survey().await?;
        let plan = survey.plan_drain(host);
        let mut reasons = self.execute_plan(&operation, &plan, GROUPS_AT_ONCE, survey).await?;
        reasons.extend(plan.left_alone);
        let remaining: BTreeMap<GroupId, String> = self.read_metadata(|metadata| {
            let groups = metadata.groups().filter(|(_, record)| record.on(host).is_some());
            let meanwhile = || "it was placed there meanwhile".to_owned();
            groups
                .map(|(group, _)| (group, reasons.remove(&group).unwrap_or_else(meanwhile)))
                .collect()
        });
        if remaining.is_empty() {
            return self.close_drained(host).await;
        }
        Err(GroupError::Incomplete(format!(
            "host {} still has members:\n{}",
            host.0,
            summarise(&remaining)
        )))
    }

    /// An empty host would be the first choice for all new members.
    async fn close_drained(&self, host: NodeId) -> Result<(), GroupError> {
        if self.is_retired(host) {
            return Ok(());
        }
        let applied =
            self.metadata.propose(Command::Retire(host).encode(), self.deadline()).await?;
        if Reply::decode(&applied.reply) == Reply::Exists {
            let why = format!("host {} has got a new member meanwhile: repeat the drain", host.0);
            return Err(GroupError::Incomplete(why));
        }
        self.wait_for_propagation(applied.position.index).await
    }

    /// Lets a host get members again after a [`drain`](Self::drain). Do not call it while the host is being removed.
    pub async fn undrain(&self, host: NodeId) -> Result<(), GroupError> {
        self.refresh_metadata().await?;
        self.check_hosts(&[host].into()).await?;
        while self.is_retired(host) {
            let applied =
                self.metadata.propose(Command::Keep(host).encode(), self.deadline()).await?;
            self.wait_for_propagation(applied.position.index).await?;
        }
        Ok(())
    }

    fn is_retired(&self, host: NodeId) -> bool {
        self.read_metadata(|metadata| metadata.retired_among(&[host].into())).is_some()
    }

    /// The moves that [`rebalance`](Self::rebalance) would make now.
    pub async fn plan_rebalance(&self) -> Result<MovePlan, GroupError> {
        Ok(self.survey_for_rebalance().await?.0)
    }

    /// [Moves](Self::move_group) groups, a few at a time, so that the voters of each are spread over the [zones](crate::Zone), and the hosts have about
    /// equally many members. It leaves groups alone that have witnesses, learners or a member that does not run.
    ///
    /// Returns the plan that it has executed, or fails with the groups whose moves have failed. If the future is dropped,
    /// no further move begins. A repeated call makes the remaining moves. The call fails while this host runs a [`drain`](Self::drain).
    pub async fn rebalance(&self) -> Result<MovePlan, GroupError> {
        let (plan, survey) = self.survey_for_rebalance().await?;
        let operation = self.operations.begin("rebalancing".into());
        let failures = self.execute_plan(&operation, &plan, REBALANCED_AT_ONCE, survey).await?;
        if failures.is_empty() {
            return Ok(plan);
        }
        Err(GroupError::Incomplete(format!(
            "some groups have not moved:\n{}Moves that have begun stay ordered: repair or drain the hosts that they wait for",
            summarise(&failures)
        )))
    }

    /// Adds voters to each group that has fewer than `voters`, for example after a cluster has grown from one host to
    /// three. The new members get their hosts [as in a new group](Self::create_group_anywhere). No group shrinks.
    ///
    /// Returns the plan that it has executed, or fails with the groups that are still smaller. A repeated call continues.
    pub async fn grow_groups(&self, voters: usize) -> Result<MovePlan, GroupError> {
        self.check_no_drain()?;
        self.refresh_metadata().await?;
        let survey = self.survey().await?;
        let (plan, survey) = tasks::blocking(move || (survey.plan_growth(voters), survey)).await?;
        let operation = self.operations.begin("growing the groups".into());
        let mut reasons = self.execute_plan(&operation, &plan, REBALANCED_AT_ONCE, survey).await?;
        reasons.extend(plan.left_alone.clone());
        if reasons.is_empty() {
            return Ok(plan);
        }
        Err(GroupError::Incomplete(format!(
            "some groups have fewer than {voters} voters:\n{}",
            summarise(&reasons)
        )))
    }

    async fn survey_for_rebalance(&self) -> Result<(MovePlan, Survey), GroupError> {
        self.check_no_drain()?;
        self.refresh_metadata().await?;
        let survey = self.survey().await?;
        Ok(tasks::blocking(|| (survey.plan_rebalance(), survey)).await?)
    }

    /// Other plans would choose the drained host first, because it has the fewest members.
    fn check_no_drain(&self) -> Result<(), GroupError> {
        let Some(NodeId(host)) = self.operations.drained_host() else { return Ok(()) };
        Err(GroupError::Incomplete(format!(
            "host {host} is being drained: wait for that, remove the host, and then repeat this command"
        )))
    }

    /// Returns the groups whose moves have failed.
    async fn execute_plan(
        &self,
        operation: &Operation,
        plan: &MovePlan,
        at_once: usize,
        survey: Survey,
    ) -> Result<BTreeMap<GroupId, String>, GroupError> {
        log::info!("{} moves {} groups", operation.name(), plan.moves.len());
        let clock = self.metadata.shared.clock;
        let runtime = tasks::runtime()?;
        let mut moves = Moves::new(plan, at_once, &survey, clock.now());
        let mut running = JoinSet::new();
        let mut next_survey = Box::pin(self.survey_later());
        loop {
            if let Some(failures) = moves.outcome() {
                return Ok(failures.clone());
            }
            while let Some((group, hosts)) = moves.begin_next() {
                if !operation.is_drain() {
                    self.check_no_drain()?;
                }
                let host = self.clone();
                running.spawn_on(
                    async move { (group, host.move_group(group, hosts).await) },
                    &runtime,
                );
            }
            tokio::select! {
                Some(ended) = running.join_next() => match tasks::joined(ended) {
                    (group, Ok(()) | Err(GroupError::Deleted(_))) => moves.end(group, Ok(())),
                    (_, Err(GroupError::Request(RequestError::Stopped))) => return Err(RequestError::Stopped.into()),
                    (group, Err(error)) => moves.end(group, Err(error.to_string())),
                },
                survey = &mut next_survey => {
                    let survey = survey?;
                    moves.review(&survey, clock.now());
                    operation.report(moves.progress(&survey));
                    next_survey.set(self.survey_later());
                }
            }
        }
    }

    pub(super) async fn survey_later(&self) -> Result<Survey, RequestError> {
        tasks::sleep(SURVEY_INTERVAL).await?;
        self.survey_once().await
    }

    async fn try_to_create(&self, group: GroupId, voters: usize) -> Result<(), GroupError> {
        match self.read_metadata(|metadata| metadata.group(group).map(drop)) {
            Err(Reply::Unknown) => {}
            known => return known.map_err(|reply| refusal(group, reply)),
        }
        let command = Command::Create(group, self.choose_hosts(group, voters).await?);
        let applied = self.metadata.propose(command.encode(), self.deadline()).await?;
        match Reply::decode(&applied.reply) {
            // Another caller may have been faster, with other hosts.
            Reply::Done | Reply::Exists => self.wait_for_propagation(applied.position.index).await,
            Reply::Retired => Err(GroupError::Incomplete("a chosen host is being removed".into())),
            reply => Err(refusal(group, reply)),
        }
    }

    async fn choose_hosts(
        &self,
        group: GroupId,
        voters: usize,
    ) -> Result<BTreeSet<NodeId>, GroupError> {
        let mut shared = self.placer.lock().await;
        let hosts = self.hosts().members.into_keys();
        let connected: Vec<NodeId> =
            hosts.filter(|host| self.metadata.reached_for(*host).is_some()).collect();
        let placer = match &mut *shared {
            Some(placer)
                if Instant::now() < placer.valid_until && placer.connected == connected =>
            {
                placer
            }
            outdated => {
                let new_groups = NewGroups::new(self.survey_once().await?);
                outdated.insert(Placer {
                    new_groups,
                    valid_until: Instant::now() + SURVEY_INTERVAL,
                    connected,
                })
            }
        };
        placer.new_groups.place(group, voters).map_err(GroupError::Incomplete)
    }
}
