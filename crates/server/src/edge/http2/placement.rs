//! Runs a session on its client thread, and moves it to the [fast path](crate::edge::fast_path) and
//! back.

use super::session::{Session, SessionEnd};
use crate::backend::Backend;
use crate::edge::fast_path::FastPath;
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
        let _open = path.as_ref().map(FastPath::open);
        let end = loop {
            let admission = poll_fn(|context| {
                if let Poll::Ready(end) = self.poll(context) {
                    return Poll::Ready(Err(end));
                }
                let path = path.as_ref().filter(|_| self.activity.should_enter());
                let admission = path.and_then(|path| {
                    Some((self.long_batches()?, path.admit(self.activity.now)?, Arc::clone(path)))
                });
                admission.map_or(Poll::Pending, |admission| Poll::Ready(Ok(admission)))
            });
            let (long_batches, _admitted, path) = match admission.await {
                Ok(admission) => admission,
                Err(end) => break end,
            };
            let _counted = Count::one(self.services.metrics(), |it| &it.fast_path_connections);
            let (client_thread, consensus) = (Handle::current(), path.runtime.clone());
            self.move_to(&consensus);
            // The other task ends with this one.
            let mut moved = JoinSet::new();
            let serve = async move {
                let end = self.serve_on_fast_path(&path, &client_thread, long_batches).await;
                (self, end)
            };
            moved.spawn_on(serve, &consensus);
            let end;
            (self, end) = moved.join_next().await?.ok()?;
            self.move_to(&Handle::current());
            if let Some(end) = end {
                break end;
            }
        };
        (end == SessionEnd::Finished).then(|| self.into_io())
    }

    /// Runs on the consensus thread. Returns `None` when the session must leave it.
    async fn serve_on_fast_path(
        &mut self,
        path: &FastPath,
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
            // During a long batch, a read would block this thread. Afterwards, replies can be large.
            if self.long_batches() != Some(long_batches) {
                return Poll::Ready(None);
            }
            // Tasks that calls spawn, such as watches, run on the client thread.
            let _entered = client_thread.enter();
            match self.poll(context) {
                Poll::Pending
                    if self.activity.should_leave()
                        || path.must_leave(self.activity.now, self.had_batch()) =>
                {
                    Poll::Ready(None)
                }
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
