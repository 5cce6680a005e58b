//! Takes the leaderships or the members away from a host, before it is stopped or removed.

use super::directory::any_group_on;
use super::error::GroupError;
use super::handle::Host;
use super::member_handle::AnyHandle;
use super::tasks::for_each_group;
use driftless_host::internal::{DrainPlan, summarise};
use driftless_node::raft::NodeId;
use tokio::time::Instant;

impl Host {
    /// Transfers each leadership of this host to another voter, so that no group waits for an election when the host stops.
    /// The host leads again after its restart, or after the next election of a group.
    ///
    /// The call fails with the groups in which no voter has taken over.
    pub async fn hand_over(&self) -> Result<(), GroupError> {
        let members = self.view.borrow().started();
        let mut transfers = Vec::new();
        for (group, member) in members {
            let host = self.clone();
            transfers.push((group, async move { hand_over(member.any(), host.deadline()).await }));
        }
        let errors = for_each_group(transfers).await?;
        // No command of a group waits for the directory.
        self.directory.hand_over(self.deadline()).await;
        if errors.is_empty() {
            return Ok(());
        }
        Err(GroupError::Incomplete(format!(
            "this host still leads some groups:\n{}",
            summarise(&errors)
        )))
    }

    /// [Moves](Self::move_group) all groups away from `host`, which may be down. Each group keeps the number of its voters: the
    /// connected host with the fewest members takes the place. Like any move, this removes learners and witnesses.
    ///
    /// The call waits until the moves are complete, and fails with the groups that cannot move. If it is interrupted,
    /// repeat it. The host accepts new groups until it is [removed](Self::remove_host).
    pub async fn drain(&self, host: NodeId) -> Result<(), GroupError> {
        self.refresh_directory().await?;
        self.check_hosts(&[host].into()).await?;
        let DrainPlan { moves, mut obstacles } = self.survey().await?.plan_drain(host);
        log::info!("host {} is being drained: {} groups move", host.0, moves.len());
        let mut work = Vec::new();
        for (group, hosts) in moves {
            let this_host = self.clone();
            work.push((group, async move { this_host.move_group(group, hosts).await }));
        }
        obstacles.extend(for_each_group(work).await?);
        if let Some(group) = self.read_directory(|directory| any_group_on(directory, host)) {
            obstacles.entry(group).or_insert_with(|| "it was placed there meanwhile".into());
        }
        if obstacles.is_empty() {
            return Ok(());
        }
        Err(GroupError::Incomplete(format!(
            "host {} still has members:\n{}",
            host.0,
            summarise(&obstacles)
        )))
    }
}

async fn hand_over(member: &dyn AnyHandle, deadline: Instant) -> Result<(), GroupError> {
    if !member.leads() || member.hand_over(deadline).await || !member.leads() {
        return Ok(());
    }
    Err(GroupError::Incomplete("no other voter has taken over".into()))
}
