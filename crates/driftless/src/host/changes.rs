//! Creates, moves and deletes groups, and removes hosts.
//!
//! Each change is a command to the metadata group. The hosts act on it when they apply it, so a committed change
//! of a group is completed even if its caller has crashed.

use super::error::{GroupError, refusal};
use super::handle::Host;
use super::metadata::{any_group_on, hosts_of, move_target, was_created_on};
use super::view::View;
use driftless_host::{Command, METADATA_GROUP, Reply, State, VERSION};
use driftless_node::RequestError;
use driftless_node::raft::{GroupId, Index, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long a change of the groups waits until all connected hosts know of it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(1);

impl Host {
    /// Creates a group with a voter on each of `hosts`. A host that is down starts its member later.
    ///
    /// Nothing changes if the group was created with the same hosts before, even if it has moved since,
    /// or if it began with an export or a backup. So every host may create all groups at each of its starts.
    pub async fn create_group(
        &self,
        group: GroupId,
        hosts: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), GroupError> {
        let hosts: BTreeSet<NodeId> = hosts.into_iter().collect();
        self.wait_until_serving(self.deadline()).await?;
        if self.read_metadata(|metadata| was_created_on(metadata, group, &hosts)) {
            return Ok(());
        }
        self.check_new_group(group, &hosts).await?;
        self.change_group(group, &hosts, &Command::Create(group, hosts.clone())).await
    }

    /// Makes `hosts` the voters of a group, and removes all of its other members. The group serves
    /// meanwhile. New members are learners until they have stored and applied the commands from before the move.
    ///
    /// The call waits until the move is complete, which has no time limit unless
    /// [`with_timeout`](Self::with_timeout) has set one. The hosts complete the move in any case, also
    /// across restarts. A later move of the group replaces it, and this call then fails.
    pub async fn move_group(
        &self,
        group: GroupId,
        hosts: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), GroupError> {
        let hosts: BTreeSet<NodeId> = hosts.into_iter().collect();
        let deadline = self.long_deadline();
        self.check_hosts(&hosts).await?;
        self.change_group(group, &hosts, &Command::Move(group, hosts.clone())).await?;

        // The move ends when it is complete, when it is replaced, or when the group is deleted.
        let has_ended = |_: &View, metadata: &State| move_target(metadata, group) != Some(&hosts);
        self.wait_until(deadline, has_ended).await?;
        self.read_metadata(|metadata| check_move_is_complete(metadata, group, &hosts))?;
        self.wait_for_propagation(self.metadata.status().applied_index).await
    }

    /// Deletes a group with its data, on a host that is down at its next start. Its handles end as
    /// [removed](crate::NodeFailure::is_removal), and its ID cannot be used again.
    pub async fn delete_group(&self, group: GroupId) -> Result<(), GroupError> {
        self.change_group(group, &BTreeSet::new(), &Command::Delete(group)).await
    }

    /// Removes a host, once all groups have left it. It stops, and its ID cannot be used again.
    ///
    /// After an error that [may be done](RequestError::may_be_done), the host may refuse new groups for good,
    /// so repeat the call.
    pub async fn remove_host(&self, host: NodeId) -> Result<(), GroupError> {
        let deadline = self.deadline();
        self.wait_until_serving(deadline).await?;
        self.metadata.read_barrier(deadline).await?;
        let hosts = self.hosts();
        if hosts.removed.contains(&host) {
            return Ok(());
        }
        if !hosts.members.contains_key(&host) {
            return Err(GroupError::Invalid(format!("there is no host {}", host.0)));
        }
        self.retire_host(host, deadline).await?;
        let Err(error) = self.metadata.remove(host, deadline).await else { return Ok(()) };
        if !error.may_be_done() {
            // The host remains, so it must accept groups again.
            let kept = self.metadata.propose(Command::Keep(host).encode(), self.deadline()).await;
            if kept.is_err() {
                // The host may still be retired. This error tells the caller to repeat the call.
                return Err(RequestError::TimedOut.into());
            }
        }
        Err(error.into())
    }

    /// Lets the metadata group check that `host` has no members, and refuse new ones there. A check by the
    /// caller would not be enough, because another host could place a group before the removal.
    async fn retire_host(&self, host: NodeId, deadline: Instant) -> Result<(), GroupError> {
        let applied = self.metadata.propose(Command::Retire(host).encode(), deadline).await?;
        let why = match Reply::decode(&applied.reply) {
            Reply::Done => return Ok(()),
            Reply::Retired => format!("host {} is the last host: stop it instead", host.0),
            _ => {
                let group = match self.read_metadata(|metadata| any_group_on(metadata, host)) {
                    Some(group) => format!("group {}", group.0),
                    None => "a group".to_owned(),
                };
                format!(
                    "host {} has a member of {group}: move its groups first, for example with `drain`",
                    host.0
                )
            }
        };
        Err(GroupError::Invalid(why))
    }

    pub(super) async fn check_new_group(
        &self,
        group: GroupId,
        hosts: &BTreeSet<NodeId>,
    ) -> Result<(), GroupError> {
        self.check_group_id(group)?;
        self.check_hosts(hosts).await
    }

    pub(super) fn check_group_id(&self, group: GroupId) -> Result<(), GroupError> {
        if group == METADATA_GROUP {
            let why = "the highest group ID is reserved: choose another ID";
            return Err(GroupError::Invalid(why.into()));
        }
        if self.kinds.of(group).is_none() {
            let why = format!("no range of `Groups` contains the ID {}", group.0);
            return Err(GroupError::Invalid(why));
        }
        Ok(())
    }

    /// Waits until all hosts have agreed on the newest commands of the metadata group.
    pub(super) async fn wait_for_version(&self) -> Result<(), GroupError> {
        self.refresh_metadata().await?;
        let is_agreed = |_: &View, _: &State| self.metadata.versions().agreed.machine >= VERSION;
        self.wait_until(self.deadline(), is_agreed).await.map_err(|_| {
            GroupError::Invalid("the hosts have not agreed on their version yet: all hosts must have run at the same time once, so start or remove the missing ones".into())
        })
    }

    /// Checks that a group can be placed on `hosts`.
    pub(super) async fn check_hosts(&self, hosts: &BTreeSet<NodeId>) -> Result<(), GroupError> {
        if hosts.is_empty() {
            return Err(GroupError::Invalid("a group needs at least one host".into()));
        }
        if self.first_unknown_host(hosts).is_some() {
            // That host may have joined a moment ago.
            self.refresh_metadata().await?;
        }
        let Some(unknown) = self.first_unknown_host(hosts) else { return Ok(()) };
        if self.hosts().removed.contains(&unknown) {
            return Err(GroupError::Invalid(format!("host {} was removed", unknown.0)));
        }
        Err(GroupError::Invalid(format!(
            "there is no host {}: check the ID; a new host must first join with `join_through`",
            unknown.0
        )))
    }

    fn first_unknown_host(&self, hosts: &BTreeSet<NodeId>) -> Option<NodeId> {
        let known = self.metadata.shared.views.members.borrow();
        hosts.iter().copied().find(|host| !known.members.contains_key(host))
    }

    /// Proposes `command`, which places `group` on `hosts`.
    pub(super) async fn change_group(
        &self,
        group: GroupId,
        hosts: &BTreeSet<NodeId>,
        command: &Command,
    ) -> Result<(), GroupError> {
        let applied = self.metadata.propose(command.encode(), self.deadline()).await?;
        match Reply::decode(&applied.reply) {
            Reply::Done => self.wait_for_propagation(applied.position.index).await,
            Reply::Retired => {
                let host = match self.read_metadata(|metadata| metadata.retired_among(hosts)) {
                    Some(host) => format!("host {}", host.0),
                    None => "a host".to_owned(),
                };
                let why =
                    format!("{host} is drained or being removed: choose another, or `undrain` it");
                Err(GroupError::Invalid(why))
            }
            reply => Err(refusal(group, reply)),
        }
    }

    /// Waits until the hosts have applied the metadata group up to `index`, so that the application finds its
    /// change on whichever host it uses next.
    pub(super) async fn wait_for_propagation(&self, index: Index) -> Result<(), GroupError> {
        let is_applied_here = |view: &View, _: &State| {
            view.progress.is_some_and(|progress| progress.this_host >= index)
        };
        self.wait_until(self.deadline(), is_applied_here).await?;
        let is_applied_everywhere = |view: &View, _: &State| {
            view.progress.is_some_and(|progress| progress.all_hosts >= index)
        };
        // The change is committed, so a slow host is no reason to fail.
        let _ = self.wait_until(Instant::now() + PROPAGATION_TIMEOUT, is_applied_everywhere).await;
        Ok(())
    }
}

/// Checks that a move that has ended has left `group` on exactly these hosts.
fn check_move_is_complete(
    metadata: &State,
    group: GroupId,
    hosts: &BTreeSet<NodeId>,
) -> Result<(), GroupError> {
    let record = metadata.group(group).map_err(|reply| refusal(group, reply))?;
    if record.moving.is_none() && hosts.iter().eq(&hosts_of(metadata, group)) {
        return Ok(());
    }
    Err(GroupError::Invalid(format!("a later change of group {} has replaced this move", group.0)))
}
