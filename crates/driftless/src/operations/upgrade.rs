//! The operator's part in an upgrade of the application.

use crate::handle::Handle;
use crate::typed::background;
use driftless_node::machine::StateMachine;
use driftless_node::{ClientRequest, RequestError, Upgrade, UpgradeWait};
use std::time::Duration;
use tokio::time::Instant;

/// The request to the leader is repeated after this time, because it may be lost.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

impl<M: StateMachine> Handle<M> {
    /// The version of each member, the agreed one, and what their next agreement waits for.
    pub fn upgrade(&self) -> Upgrade {
        self.shared.views.upgrade.borrow().clone()
    }

    /// Lets the members agree on the version of their program, although they [hold upgrades](crate::Builder::hold_upgrades), or
    /// although its migration has failed before. **The previous program cannot start afterwards.**
    ///
    /// The call fails unless all members run the same program, and succeeds if they have agreed already. The time of this member's
    /// migration does not count for the timeout. After a timeout, the upgrade may still be completed.
    pub async fn complete_upgrade(&self) -> Result<(), RequestError> {
        let mut upgrades = self.shared.views.upgrade.clone();
        // Reads may wait for a comparison of the states, which needs the agreement.
        if self.read_barrier(self.deadline()).await == Err(RequestError::Witness) {
            return Err(RequestError::Witness);
        }
        let earlier_attempts = match upgrades.borrow().waits_for {
            Some(UpgradeWait::FailedMigration { attempts, .. }) => attempts,
            _ => 0,
        };

        let mut deadline = self.deadline();
        loop {
            let waits_for = upgrades.borrow_and_update().waits_for.clone();
            match waits_for {
                None => return self.read_barrier(self.deadline()).await,
                Some(UpgradeWait::Members(ids)) => return Err(RequestError::NotUpgraded(ids[0])),
                Some(UpgradeWait::OtherMigrations(ids)) => {
                    return Err(RequestError::OtherMigrations(ids[0]));
                }
                Some(UpgradeWait::FailedMigration { attempts, .. })
                    if attempts > earlier_attempts =>
                {
                    return Err(RequestError::MigrationFailed);
                }
                Some(UpgradeWait::Migration) => deadline = self.deadline() + REPEAT_AFTER,
                Some(_) if Instant::now() >= deadline => return Err(RequestError::TimedOut),
                Some(_) => {
                    self.request(0, |token| ClientRequest::CompleteUpgrade { token }).await?;
                }
            }

            let changed =
                background::until(Instant::now() + REPEAT_AFTER, upgrades.changed()).await;
            if matches!(changed, Some(Err(_))) {
                return Err(RequestError::Stopped);
            }
        }
    }
}
