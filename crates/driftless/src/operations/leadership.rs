//! The operations of a leader: listing its followers, and running tasks of the application while it
//! leads.

use crate::consensus::leadership::Follower;
use crate::handle::Handle;
use driftless_node::machine::StateMachine;
use driftless_node::raft::Term;
use driftless_node::{Election, RequestError};
use std::time::{Duration, SystemTime};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The pause after a read barrier of a new leader has failed.
const BARRIER_RETRY: Duration = Duration::from_millis(50);

impl<M: StateMachine> Handle<M> {
    /// The progress of all other members, ordered by ID. `None` unless this member leads.
    pub fn followers(&self) -> Option<Vec<Follower>> {
        let leadership = &self.shared.views.leadership;
        // After a panic, the last value remains.
        leadership.has_changed().ok()?;
        leadership.borrow().as_ref().map(|leadership| leadership.followers.clone())
    }

    /// The last 16 changes of leader that this member has seen since its start, oldest first, and
    /// when it learnt of each. [`watch_status`](Self::watch_status) notifies of further changes.
    pub fn elections(&self) -> Vec<(SystemTime, Election)> {
        self.shared.views.elections.borrow().clone()
    }

    /// Calls `task` whenever this member becomes the leader, and drops its future when that
    /// leadership ends. `task` gets the term. It starts once this member has applied all commands
    /// of earlier leaders.
    ///
    /// A deposed leader does not know at once that another leader was elected, so two tasks can run
    /// for up to two election timeouts. The task with the higher term is newer.
    ///
    /// The returned task runs on the current runtime, until the node stops, `task` panics, or you
    /// abort it. Dropping the `JoinHandle` does not end it.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn while_leading<F>(
        &self,
        mut task: impl FnMut(Term) -> F + Send + 'static,
    ) -> JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let handle = self.clone();
        tokio::spawn(async move {
            let mut leadership = handle.shared.views.leadership.clone();
            loop {
                let term = leadership.borrow_and_update().as_ref().map(|it| it.term);
                let lead = async {
                    if let Some(term) = term
                        && handle.catch_up().await
                    {
                        task(term).await;
                    }
                    std::future::pending::<()>().await;
                };
                tokio::select! {
                    biased;
                    changed = leadership.changed() => if changed.is_err() { return },
                    () = lead => {}
                }
            }
        })
    }

    /// Waits for a read barrier. Returns false if the node has stopped.
    async fn catch_up(&self) -> bool {
        loop {
            match self.read_barrier(self.deadline()).await {
                Ok(()) => return true,
                Err(RequestError::Stopped) => return false,
                Err(_) => sleep(BARRIER_RETRY).await,
            }
        }
    }
}
