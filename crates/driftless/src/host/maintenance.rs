//! Takes the leaderships away from a host, before it is stopped.

use super::error::GroupError;
use super::handle::Host;
use super::member_handle::AnyHandle;
use super::tasks::for_each_group;
use driftless_host::internal::summarise;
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
}

async fn hand_over(member: &dyn AnyHandle, deadline: Instant) -> Result<(), GroupError> {
    if !member.leads() || member.hand_over(deadline).await || !member.leads() {
        return Ok(());
    }
    Err(GroupError::Incomplete("no other voter has taken over".into()))
}
