//! The operator's part in an upgrade of the application.

use crate::handle::Handle;
use crate::typed::background;
use driftless_node::machine::StateMachine;
use driftless_node::{ClientRequest, RequestError, Upgrade, UpgradeWait};
use std::time::Duration;
use tokio::time::Instant;

/// The proposal of an agreement is repeated after this time, because it may be lost.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

impl<M: StateMachine> Handle<M> {
    /// The version of each member, the agreed one, and what their next agreement waits for.
    pub fn upgrade(&self) -> Upgrade {
        self.shared.views.upgrade.borrow().clone()
    }

    /// Lets the members agree on the version of their program, although they [hold upgrades](crate::Builder::hold_upgrades).
    /// **The previous program cannot start afterwards.**
    ///
    /// The call fails with [`RequestError::NotUpgraded`] unless all members run the same program. It succeeds if they have
    /// agreed already.
    pub async fn complete_upgrade(&self) -> Result<(), RequestError> {
        let deadline = self.deadline();
        let mut upgrades = self.shared.views.upgrade.clone();
        self.read_barrier(deadline).await?;
        loop {
            let waits_for = upgrades.borrow_and_update().waits_for();
            match waits_for {
                None => break,
                Some(UpgradeWait::Members(ids)) => return Err(RequestError::NotUpgraded(ids[0])),
                Some(_) if Instant::now() >= deadline => return Err(RequestError::TimedOut),
                Some(_) => {}
            }
            self.request(0, |token| ClientRequest::CompleteUpgrade { token }).await?;
            background::until(deadline.min(Instant::now() + REPEAT_AFTER), upgrades.changed())
                .await;
        }

        // The migrations have run once this member has applied the agreement.
        self.read_barrier(deadline).await
    }
}
