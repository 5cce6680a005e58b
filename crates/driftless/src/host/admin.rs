//! The commands of `driftless app` on a host. They name hosts and groups in decimal, as programs do.

use super::error::{GroupError, refusal};
use super::handle::Host;
use super::view::MemberStart;
use crate::admin::connection::{Executing, Reply, Service};
use crate::admin::protocol::AdminError::{self, Negative, Refused};
use crate::admin::protocol::Request;
use crate::admin::service::add;
use driftless_host::{GroupRecord, HOST_ID_MAX, name_hosts};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;
use std::fmt::Write as _;

impl Service for Host {
    fn execute<'a>(&'a self, request: Request<'a>) -> Executing<'a> {
        Box::pin(self.reply_to(request))
    }

    fn own_removal(&self, word: &str) -> Option<String> {
        host_id(word).ok().filter(|id| *id == self.id()).map(removed)
    }
}

impl Host {
    async fn reply_to(&self, request: Request<'_>) -> Result<Reply, AdminError> {
        Ok(Reply::Text(match request {
            Request::Status | Request::Check | Request::MayStop => {
                let survey = self.survey().await?;
                let health = survey.health(self.id());
                let text = format!(
                    "{health}{}\n{}",
                    self.operations.describe(),
                    self.table_of_hosts(&survey)
                );
                if request == Request::Check && !health.is_whole()
                    || request == Request::MayStop && !health.may_stop()
                {
                    return Err(Negative(text));
                }
                text
            }
            Request::Metrics => self.prometheus().await?,
            Request::Export => return Ok(Reply::Backup(self.begin_backup(BTreeSet::new()).await?)),
            Request::ExportWithout(words) => {
                return Ok(Reply::Backup(self.begin_backup(group_ids(words)?).await?));
            }
            Request::Progress => self.operations.describe() + "\n",
            Request::Groups => self.table_of_groups(&self.survey().await?),
            Request::DeleteGroup(group, code) => {
                self.delete_after_confirmation(GroupId(group), code).await?
            }
            Request::PlanRebalance => self.plan_rebalance().await?.to_string(),
            Request::Rebalance => {
                let plan = self.rebalance().await?;
                format!(
                    "Groups that have moved: {}. Groups that were left alone: {}.\n",
                    plan.moves.len(),
                    plan.left_alone.len()
                )
            }
            Request::GrowGroups(voters) => {
                let grown = self.grow_groups(voters).await?.moves.len();
                format!("Groups that have grown: {grown}. No group is smaller than {voters}.\n")
            }
            Request::Add(id, _) if id > HOST_ID_MAX => {
                return Err(Refused("the ID of a host must be below 1,000,000".into()));
            }
            Request::Add(id, address) => add(&self.metadata, NodeId(id), address).await?,
            Request::Remove(word) => {
                self.remove_host(host_id(word)?).await?;
                removed(host_id(word)?)
            }
            Request::HandOver => {
                self.hand_over().await?;
                "This host has handed over its leaderships.\n".to_owned()
            }
            Request::ChooseState => {
                let count = self.choose_states().await?;
                log::warn!("an operator has chosen the state of this host for {count} groups");
                format!("Groups for which the state of this host is chosen: {count}.\n")
            }
            Request::Undrain(word) => {
                self.undrain(host_id(word)?).await?;
                format!("Host {word} can get members again.\n")
            }
            Request::Drain(word) => {
                self.drain(host_id(word)?).await?;
                format!(
                    "The groups have left host {word}. `driftless app remove {word}` removes it.\n"
                )
            }
            Request::MoveGroup(group, words) => {
                let hosts: BTreeSet<NodeId> =
                    words.split(',').map(host_id).collect::<Result<_, _>>()?;
                if hosts.len() < words.split(',').count() {
                    return Err(Refused(format!("{words:?} names a host twice")));
                }
                self.move_with_progress(GroupId(group), hosts.clone()).await?;
                format!("Group {group} is on {}.\n", name_hosts(&hosts))
            }
            Request::PlanRecovery => self.describe_recovery(None).await?,
            Request::Recover(code) => self.recover(None, code).await?,
            Request::InGroup(group, line) => {
                return self.reply_in_group(GroupId(group), Request::parse(line)).await;
            }
            Request::TryUpgrade | Request::CompleteUpgrade => {
                return Err(Refused("hosts have no migrations, and hold no upgrades".into()));
            }
            Request::MoveLeader(_) => {
                return Err(Refused(
                    "a host has many groups: add --group, or use `driftless app hand-over`".into(),
                ));
            }
            Request::Readmit(_) => return Err(Refused(
                "hosts re-admit a new disk by themselves: wait for `driftless app status --check`"
                    .into(),
            )),
        }))
    }

    async fn reply_in_group(
        &self,
        group: GroupId,
        request: Option<Request<'_>>,
    ) -> Result<Reply, AdminError> {
        let record = self
            .read_metadata(|metadata| metadata.group(group).cloned())
            .map_err(|reply| refusal(group, reply))?;
        match request {
            Some(Request::Status) => self.status_of_group(group, &record).await.map(Reply::Text),
            Some(Request::PlanRecovery) => {
                self.describe_recovery(Some(group)).await.map(Reply::Text)
            }
            Some(Request::Recover(code)) => self.recover(Some(group), code).await.map(Reply::Text),
            Some(Request::MoveLeader(word)) => {
                let Some(target) = record.on(host_id(word)?) else {
                    return Err(Refused(format!(
                        "group {} is on {}, and not on host {word}",
                        group.0,
                        name_hosts(&record.hosts())
                    )));
                };
                self.ask_member(group, Request::MoveLeader(&format!("0x{}", target.member)))
                    .await?;
                Ok(Reply::Text(format!("Host {word} leads group {}.\n", group.0)))
            }
            Some(request @ (Request::Metrics | Request::Export | Request::ChooseState)) => {
                self.ask_member(group, request).await
            }
            _ => Err(Refused("this command does not apply to one group".into())),
        }
    }

    async fn ask_member(&self, group: GroupId, request: Request<'_>) -> Result<Reply, AdminError> {
        self.member(group).await?.any().admin_service().execute(request).await
    }

    async fn status_of_group(
        &self,
        group: GroupId,
        record: &GroupRecord,
    ) -> Result<String, AdminError> {
        let verdict =
            self.health().await?.problems.remove(&group).unwrap_or_else(|| "it is whole".into());
        let mut text = format!("group {} on {}: {verdict}\n", group.0, name_hosts(&record.hosts()));
        let has_member =
            matches!(self.view.borrow().members.get(&group), Some(MemberStart::Started(_)));
        if has_member
            && let Reply::Text(of_member) = self.ask_member(group, Request::Status).await?
        {
            let _ = write!(text, "\n{of_member}");
        }
        Ok(text)
    }

    /// Shows what would be deleted, with a code. Deletes the group if `confirmed` is that code.
    async fn delete_after_confirmation(
        &self,
        group: GroupId,
        confirmed: Option<u32>,
    ) -> Result<String, AdminError> {
        self.refresh_metadata().await?;
        let deleted = format!("Group {} is deleted.\n", group.0);
        let hosts = match self
            .read_metadata(|metadata| metadata.group(group).map(GroupRecord::hosts))
            .map_err(|reply| refusal(group, reply))
        {
            Err(GroupError::Deleted(_)) => return Ok(deleted),
            hosts => name_hosts(&hosts?),
        };
        // With the addresses, the code of one cluster deletes nothing in another.
        let addresses: Vec<_> =
            self.hosts().members.into_values().filter_map(|host| host.address).collect();
        let code = crc32c::crc32c(format!("{} {}", group.0, addresses.join(" ")).as_bytes());
        if confirmed == Some(code) {
            self.delete_group(group).await?;
            log::warn!("an operator has deleted group {}", group.0);
            return Ok(deleted);
        }
        let verdict =
            self.health().await?.problems.remove(&group).unwrap_or_else(|| "it is whole".into());
        Err(Refused(format!(
            "nothing was changed. Group {} is on {hosts}: {verdict}\n\
             To erase all of its data, and its ID for good, repeat this command with --confirm {code}",
            group.0
        )))
    }

    async fn move_with_progress(
        &self,
        group: GroupId,
        hosts: BTreeSet<NodeId>,
    ) -> Result<(), GroupError> {
        let operation = self.operations.begin(format!("the move of group {}", group.0));
        let mut moving = std::pin::pin!(self.move_group(group, hosts));
        loop {
            let survey = tokio::select! {
                moved = &mut moving => return moved,
                survey = self.survey_later() => survey?,
            };
            operation.report(
                survey
                    .awaited_by_move(group)
                    .unwrap_or_else(|| "its leader changes the members".into())
                    + "\n",
            );
        }
    }
}

fn group_ids(words: &str) -> Result<BTreeSet<GroupId>, AdminError> {
    let id = |word: &str| {
        word.parse().map(GroupId).map_err(|_| Refused(format!("{word:?} is not the ID of a group")))
    };
    words.split(',').map(id).collect()
}

fn host_id(word: &str) -> Result<NodeId, AdminError> {
    word.parse()
        .map(NodeId)
        .map_err(|_| Refused(format!("{word:?} is not the ID of a host: write it in decimal")))
}

fn removed(id: NodeId) -> String {
    format!("Host {} is removed. Its data directory can be deleted once it has stopped.\n", id.0)
}

impl From<GroupError> for AdminError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Request(error) => error.into(),
            GroupError::Elsewhere(group, hosts) => Refused(format!(
                "group {} is on {}: run this command there",
                group.0,
                name_hosts(&hosts)
            )),
            GroupError::Unknown(group) => Refused(format!("there is no group {}", group.0)),
            error => Refused(error.to_string()),
        }
    }
}
