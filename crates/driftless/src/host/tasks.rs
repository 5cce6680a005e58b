//! The timers and tasks of a host's operations. They run on the background thread, because the caller's runtime need
//! not have any.

use super::error::GroupError;
use crate::typed::background;
use driftless_node::RequestError;
use driftless_node::raft::GroupId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::runtime;
use tokio::task::{JoinError, JoinSet};

/// How many groups an operation works on at once, so that the other groups keep serving.
pub(super) const GROUPS_AT_ONCE: usize = 64;

pub(super) fn runtime() -> Result<runtime::Handle, RequestError> {
    background::runtime().map_err(|_| RequestError::Busy)
}

pub(super) async fn sleep(duration: Duration) -> Result<(), RequestError> {
    let timer = {
        let runtime = runtime()?;
        let _within = runtime.enter();
        tokio::time::sleep(duration)
    };
    timer.await;
    Ok(())
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RequestError> {
    Ok(joined(runtime()?.spawn_blocking(work).await))
}

/// Runs the work of each group, and returns the errors. Dropping the future ends the work.
pub(super) async fn for_each_group<F>(
    work: Vec<(GroupId, F)>,
) -> Result<BTreeMap<GroupId, String>, RequestError>
where
    F: Future<Output = Result<(), GroupError>> + Send + 'static,
{
    let runtime = runtime()?;
    let mut waiting = work.into_iter();
    let mut running = JoinSet::new();
    let mut errors = BTreeMap::new();
    loop {
        for (group, work) in waiting.by_ref().take(GROUPS_AT_ONCE - running.len()) {
            running.spawn_on(async move { (group, work.await) }, &runtime);
        }
        let Some((group, result)) = running.join_next().await.map(joined) else {
            return Ok(errors);
        };
        match result {
            Ok(()) | Err(GroupError::Deleted(_)) => {}
            Err(GroupError::Request(RequestError::Stopped)) => return Err(RequestError::Stopped),
            Err(error) => _ = errors.insert(group, error.to_string()),
        }
    }
}

/// The background thread never ends, so a task fails only by a panic.
pub(super) fn joined<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
