//! Commands that members of earlier versions cannot execute.

use super::LocalMember;
use crate::backend::Backend;
use crate::service::call::Call;
use crate::status::Status;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a request waits for the agreement. The members of a new cluster agree as soon as all are
/// connected, and its first clients may be faster.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl<B: Backend> LocalMember<B> {
    /// Waits until all members can execute the commands that this version of the store has added. The
    /// request is refused if they do not agree in time.
    pub(crate) async fn wait_for_version(
        &self,
        version: u32,
        call: Call,
        refusal: Status,
    ) -> Result<(), Status> {
        let is_agreed = || self.backend().versions().agreed.machine >= version;
        if is_agreed() {
            return Ok(());
        }
        // A restarted member does not know the agreement before it has applied its log.
        self.read_barrier(call).await?;
        let end = call.deadline.min(Instant::now() + AGREEMENT_TIMEOUT);
        while !is_agreed() {
            if Instant::now() >= end {
                return Err(refusal);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
