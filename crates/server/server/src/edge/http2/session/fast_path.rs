//! The fast path: the consensus thread serves a connection itself, which saves two wake-ups for each
//! request (ADR 7).
//!
//! A connection runs on the consensus thread while its recent and open calls are all short, if one of
//! that thread's places is free.

use super::{Session, SessionEnd};
use crate::backend::Backend;
use crate::edge::http2::slot::CallState;
use crate::edge::runtimes::FastPath;
use crate::edge::socket::Socket;
use crate::edge::work::{Answer, Work};
use crate::grpc::Method;
use crate::metrics::Count;
use crate::service::Services;
use driftless_tls::Stream;
use std::future::poll_fn;
use std::task::Poll;
use tokio::runtime::Handle;
use tokio::sync::SemaphorePermit;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How many calls count as recent. A connection with mixed calls moves at most once for this many.
pub(super) const RECENT_CALLS: usize = 16;

/// Whether a small request of this RPC takes little time, or passes its work to another thread.
pub(super) fn is_short(method: Method) -> bool {
    matches!(
        method,
        Method::Range
            | Method::Put
            | Method::DeleteRange
            | Method::Txn
            | Method::Compact
            | Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::Status
            | Method::HealthCheck
    )
}

impl<B, A, F> Session<B, Stream<Socket>, A, F>
where
    B: Backend,
    A: Fn(Services<B>, Work) -> F + Send + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    /// Runs the session until it ends. Returns its socket if all output was sent.
    pub(in crate::edge::http2) async fn serve(
        mut self: Box<Self>,
        path: Option<&FastPath>,
    ) -> Option<Stream<Socket>> {
        let end = loop {
            let admitted = poll_fn(|context| match self.poll(Instant::now(), context) {
                Poll::Ready(end) => Poll::Ready(Err(end)),
                Poll::Pending => self.try_enter(path).map(Ok).map_or(Poll::Pending, Poll::Ready),
            });
            let Admission { consensus, long_batches, _place } = match admitted.await {
                Ok(admission) => admission,
                Err(end) => break end,
            };
            let _counted = Count::one(self.services.metrics(), |it| &it.fast_path_connections);
            let client_thread = Handle::current();
            self.move_to(consensus);
            // The other task ends with this one.
            let mut moved = JoinSet::new();
            let serve = async move {
                let end = self.serve_on_fast_path(&client_thread, long_batches).await;
                (self, end)
            };
            moved.spawn_on(serve, consensus);
            let end;
            (self, end) = moved.join_next().await?.ok()?;
            self.move_to(&Handle::current());
            if let Some(end) = end {
                break end;
            }
        };
        (end == SessionEnd::Finished).then_some(self.io)
    }

    /// Applies the rule, after a turn on the client thread.
    fn try_enter<'p>(&mut self, path: Option<&'p FastPath>) -> Option<Admission<'p>> {
        let path = path.filter(|_| self.short_calls >= RECENT_CALLS)?;
        // After a refusal, the count starts again, so that not every turn pays for an attempt.
        self.short_calls = 0;
        let place = path.places.try_acquire().ok()?;
        let mut calls = self.slots.iter().filter(|slot| !matches!(slot.state, CallState::Idle));
        let short_calls = calls.try_fold(0, |count, slot| slot.is_short.then_some(count + 1))?;
        // A stream without a call has a response that waits for the client's window.
        if self.connection.open_streams() > short_calls {
            return None;
        }
        let long_batches = self.long_batches()?;
        self.short_calls = RECENT_CALLS;
        Some(Admission { consensus: &path.runtime, long_batches, _place: place })
    }

    /// Runs on the consensus thread. Returns `None` when the session must leave it.
    async fn serve_on_fast_path(
        &mut self,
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
                self.slots.iter_mut().for_each(|slot| slot.is_short = false);
                return Poll::Ready(None);
            }
            // Tasks that calls spawn, such as watches, run on the client thread.
            let _entered = client_thread.enter();
            match self.poll(Instant::now(), context) {
                Poll::Pending if self.must_leave_fast_path() => Poll::Ready(None),
                polled => polled.map(Some),
            }
        })
        .await;
        (self.is_on_fast_path, self.short_calls) = (false, 0);
        end
    }

    fn long_batches(&self) -> Option<u64> {
        self.services.backend().reader().long_batches()
    }

    fn move_to(&mut self, runtime: &Handle) {
        let _entered = runtime.enter();
        // Fails if there is no file descriptor left. The other thread then still watches the socket.
        let _ = self.io.get_mut().move_here();
    }
}

/// The permission to run on the consensus thread.
struct Admission<'p> {
    consensus: &'p Handle,
    /// The number of long batches that the store has applied so far.
    long_batches: u64,
    _place: SemaphorePermit<'p>,
}
