//! Runs a session on its client thread, and moves it to the [fast path](crate::edge::fast_path) and
//! back.

use super::session::{Session, SessionEnd};
use crate::backend::Backend;
use crate::edge::fast_path::{Admission, Candidate, FastPath};
use crate::edge::socket::Socket;
use crate::edge::{Answer, Work};
use crate::metrics::Count;
use crate::service::Services;
use driftless_tls::Stream;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::Instant;

impl<B, A, F> Session<B, Stream<Socket>, A, F>
where
    B: Backend,
    A: Fn(Services<B>, Work) -> F + Send + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    /// Runs the session until it ends. Returns its socket if all output was sent.
    pub(super) async fn serve(
        mut self: Box<Self>,
        path: Option<Arc<FastPath>>,
    ) -> Option<Stream<Socket>> {
        let mut candidate = path.map(|path| path.open(self.activity.now));
        let end = loop {
            let admission = poll_fn(|context| {
                if let Poll::Ready(end) = self.poll(Instant::now(), context) {
                    return Poll::Ready(Err(end));
                }
                let admission = candidate.as_mut().and_then(|it| self.ask_for_admission(it));
                admission.map_or(Poll::Pending, |admission| Poll::Ready(Ok(admission)))
            });
            let (long_batches, admission) = match admission.await {
                Ok(admission) => admission,
                Err(end) => break end,
            };
            let mut admitted = candidate.take().expect("only a candidate is admitted");
            let _counted = Count::one(self.services.metrics(), |it| &it.fast_path_connections);
            let (client_thread, consensus) = (Handle::current(), admission.runtime().clone());
            self.move_to(&consensus);
            // The other task ends with this one.
            let mut moved = JoinSet::new();
            let serve = async move {
                let path = (&mut admitted, &admission);
                let end = self.serve_on_fast_path(path, &client_thread, long_batches).await;
                (self, Some(admitted), end)
            };
            moved.spawn_on(serve, &consensus);
            let end;
            (self, candidate, end) = moved.join_next().await?.ok()?;
            self.move_to(&Handle::current());
            if let Some(end) = end {
                break end;
            }
        };
        (end == SessionEnd::Finished).then(|| self.into_io())
    }

    /// To be called after each turn on the client thread. Also returns the number of long batches.
    fn ask_for_admission(&self, candidate: &mut Candidate) -> Option<(u64, Admission)> {
        candidate.report_turn(self.activity.now, self.activity.calls_of_turn);
        if !self.activity.should_enter() {
            return None;
        }
        Some((self.long_batches()?, candidate.admit(self.activity.now)?))
    }

    /// Runs on the consensus thread. Returns `None` when the session must leave it.
    async fn serve_on_fast_path(
        &mut self,
        (candidate, admission): (&mut Candidate, &Admission),
        client_thread: &Handle,
        long_batches: u64,
    ) -> Option<SessionEnd> {
        self.is_on_fast_path = true;
        let mut has_yielded = false;
        let end = poll_fn(|context| {
            // Tasks run in the order of their wake-ups, so the node runs before the next poll.
            has_yielded = !has_yielded && self.services.backend().wake_if_due();
            if has_yielded {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let now = Instant::now();
            // During a long batch, a read would block this thread. Afterwards, replies can be large.
            if self.long_batches() != Some(long_batches) || admission.has_ended(now.into_std()) {
                return Poll::Ready(None);
            }
            // Tasks that calls spawn, such as watches, run on the client thread.
            let _entered = client_thread.enter();
            let polled = self.poll(now, context);
            candidate.report_turn(self.activity.now, self.activity.calls_of_turn);
            match polled {
                Poll::Pending if self.activity.should_leave() => Poll::Ready(None),
                polled => polled.map(Some),
            }
        })
        .await;
        self.is_on_fast_path = false;
        self.activity.mark_expensive();
        end
    }

    fn long_batches(&self) -> Option<u64> {
        self.services.backend().reader().long_batches()
    }

    fn move_to(&mut self, runtime: &Handle) {
        let _entered = runtime.enter();
        // Fails if there is no file descriptor left. The other thread then still watches the socket.
        let _ = self.io_mut().get_mut().move_here();
    }
}
