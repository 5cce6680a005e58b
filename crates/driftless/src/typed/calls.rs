//! Calls of a typed state machine in the process of a member.

use super::background;
use crate::aborting::{Afterwards, refusing_panics};
use crate::handle::Handle;
use bytes::Bytes;
use driftless_typed::{
    AGREEMENT_WAIT, Admitted, Backend, CallError, Interrupt, Provisional, Typed, admit_own,
    command_error, explain, read_error, read_provisionally, read_until, reply_in, unavailable,
    unconfirmed_read, value_in,
};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

impl<A: Backend> Handle<Typed<A>> {
    /// Applies `command` once on every member, and returns its reply.
    ///
    /// The member retries by itself until the [timeout](Self::with_timeout). After an error, check
    /// [`CallError::may_be_done`] before you call again. Dropping the future does not cancel the command.
    pub async fn call(&self, command: A::Command) -> Result<A::Reply, CallError> {
        let command = refusing_panics(Afterwards::Continue, move || admit_own::<A>(&command))?;
        let deadline = self.deadline();
        let entry = match command.entry(self.versions().agreed) {
            Ok(entry) => entry,
            Err(_) => Box::pin(self.when_agreed(command, deadline)).await?,
        };
        let applied = self.propose_via(entry, deadline, None).await.0;
        let applied = applied.map_err(|error| explain(self.reader(), command_error(error)))?;
        reply_in(&value_in(&applied.reply)?)
    }

    /// Reads a state that contains every command that was acknowledged before this call. If the state is
    /// a struct, commands wait while `read` runs.
    /// `self.reader().read(…)` does not ask the leader, and may be outdated or [unconfirmed](crate::App::confirms_outcomes).
    pub async fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        let deadline = self.deadline();
        let barrier = self.read_barrier(deadline).await;
        barrier.map_err(|error| explain(self.reader(), read_error(error)))?;

        let result = read_provisionally(self.reader(), read)?;
        confirmed(result, deadline).await
    }

    /// Like [`read`](Self::read), for a long read: `read` runs on a thread of its own, and does not block the caller's executor.
    ///
    /// The [timeout](Self::with_timeout) includes the time of `read`. When it ends, or when the future is dropped, the
    /// statements of an application in SQLite are interrupted. The read of a struct runs to its end, and its result is dropped.
    pub async fn read_on_thread<T: Send + 'static>(
        &self,
        read: impl FnOnce(&A) -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let deadline = self.deadline();
        let barrier = self.read_barrier(deadline).await;
        barrier.map_err(|error| explain(self.reader(), read_error(error)))?;

        let interrupt = Interrupt::default();
        let _of_caller = RaiseOnDrop(interrupt.clone());
        let of_timer = RaiseOnDrop(interrupt.clone());
        let reader = self.reader().clone();
        // The timer must also fire while the caller's executor is busy.
        let limited = background::runtime()?.spawn(async move {
            let _of_timer = of_timer;
            let reading = spawn_blocking(move || read_until(&reader, &interrupt, read));
            timeout_at(deadline, reading).await
        });

        match limited.await {
            Ok(Ok(Ok(result))) => confirmed(result?, deadline).await,
            Ok(Err(_)) => Err(unavailable("the read has not ended in time", false)),
            Ok(Ok(Err(error))) | Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// This member may be behind, or the members may have started just now.
    async fn when_agreed(&self, command: Admitted, deadline: Instant) -> Result<Bytes, CallError> {
        self.read_barrier(deadline).await.map_err(read_error)?;
        let until = deadline.min(Instant::now() + AGREEMENT_WAIT);
        let (mut versions, waiting) = (self.watch_versions(), command.clone());
        let waited = background::runtime()?.spawn(async move {
            let agreed = versions.wait_for(|versions| waiting.entry(versions.agreed).is_ok());
            let _ = timeout_at(until, agreed).await;
        });
        let _ = waited.await;
        command.entry(self.versions().agreed)
    }
}

/// Waits until a majority has confirmed the state that a read has seen.
async fn confirmed<T>(result: Provisional<T>, deadline: Instant) -> Result<T, CallError> {
    let waiting = match result.if_confirmed() {
        Ok(result) => return Ok(result),
        Err(waiting) => Box::pin(background::until(deadline, waiting.confirmed())),
    };
    waiting.await.unwrap_or_else(|| Err(unconfirmed_read()))
}

struct RaiseOnDrop(Interrupt);

impl Drop for RaiseOnDrop {
    fn drop(&mut self) {
        self.0.raise();
    }
}
