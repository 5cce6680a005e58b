//! Running a node until it stops.

use crate::consensus::Consensus;
use crate::error::{NodeFailure, StartError};
use crate::handle::Handle;
use crate::links::{LinkContext, accept};
use crate::net::listen::PeerListener;
use crate::operations::stop::run_until_signal;
use crate::storage::release::LockRelease;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use std::{fmt, io, thread};
use tokio::runtime;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A running node. Dropping this value does not stop it; [`Handle::stop`] does.
#[must_use = "its handles are the only way to the node"]
pub struct Running<M: StateMachine> {
    pub(crate) handle: Handle<M>,
    pub(crate) node_id: NodeId,
    pub(crate) peer_address: SocketAddr,
    pub(crate) client_address: Option<SocketAddr>,
    pub(crate) runtime: runtime::Handle,
}

impl<M: StateMachine> Running<M> {
    /// A handle of the node.
    pub fn handle(&self) -> Handle<M> {
        self.handle.clone()
    }

    /// The ID of this member.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The address on which the member listens for peers.
    pub fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    /// The address on which the member [listens for clients](crate::Builder::listen_for_clients),
    /// if it does.
    pub fn client_address(&self) -> Option<SocketAddr> {
        self.client_address
    }

    /// The runtime of the node. Tasks on it can use the node without switching threads, but
    /// delay it while they compute.
    pub fn runtime(&self) -> &runtime::Handle {
        &self.runtime
    }

    /// Waits until the node has stopped. Returns an error if it stopped unexpectedly.
    pub async fn wait(&self) -> Result<(), NodeFailure> {
        self.handle.ended().await
    }

    /// Like [`wait`](Self::wait), but [stops gracefully](Handle::stop_gracefully) within eight seconds after SIGTERM or Ctrl-C.
    ///
    /// From this call on, these signals do not end the process, so return from `main` afterwards.
    pub async fn run_until_signal(&self) -> Result<(), NodeFailure> {
        run_until_signal(self.wait(), |limit| self.handle().stop_gracefully(limit)).await
    }

    /// Stops the node; see [`Handle::stop`].
    pub async fn stop(self) {
        self.handle.stop().await;
    }
}

impl<M: StateMachine> fmt::Debug for Running<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running")
            .field("handle", &self.handle)
            .field("peer_address", &self.peer_address)
            .finish_non_exhaustive()
    }
}

/// How long a failed node waits for its threads, which may be blocked by a disk that does not
/// respond.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the node until it stops, then waits until its port and its directory are free, unless
/// it failed and its disk does not respond.
pub(crate) async fn run(
    consensus: Consensus,
    links: Arc<LinkContext>,
    listener: PeerListener,
    directory: LockRelease,
) -> Result<(), NodeFailure> {
    let mut tasks = JoinSet::new();
    tasks.spawn(accept(links, listener));
    let ended = match catch_panic(consensus.run()).await {
        Some(ended) => ended.map_err(NodeFailure::Stopped),
        None => Err(NodeFailure::Panicked),
    };
    // The port is free when these tasks have ended.
    tasks.shutdown().await;
    match &ended {
        Ok(()) => directory.wait().await,
        // The consensus thread has already waited for its threads.
        Err(NodeFailure::Stopped(_)) => {
            let _ = timeout(RELEASE_TIMEOUT / 10, directory.wait()).await;
        }
        Err(_) => {
            if timeout(RELEASE_TIMEOUT, directory.wait()).await.is_err() {
                log::error!(
                    "the data directory is still in use, because its disk does not respond"
                );
            }
        }
    }
    ended
}

/// Runs `future`. Returns `None` if it panics, and drops it.
pub(crate) async fn catch_panic<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = Box::pin(future);
    let polled = poll_fn(|context| {
        // The future is not used after a panic.
        let poll = AssertUnwindSafe(|| future.as_mut().poll(context));
        match catch_unwind(poll) {
            Ok(poll) => poll.map(Some),
            Err(_) => Poll::Ready(None),
        }
    });
    polled.await
}

/// Waits for `future`, which gets a thread of its own, because the caller's thread may belong to a runtime.
pub(crate) fn block_on_own_thread<T: Send>(
    name: &str,
    future: impl Future<Output = T> + Send,
) -> io::Result<T> {
    let run = || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let output = runtime.block_on(future);
        // A resolution of a name may still be running.
        runtime.shutdown_background();
        Ok(output)
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.into()).spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Runs the future of `prepare` on a new thread.
pub(crate) fn on_new_thread<T, F: Future<Output = ()> + Send + 'static>(
    name: String,
    prepare: impl FnOnce(runtime::Handle) -> Result<(T, F), StartError>,
) -> Result<T, StartError> {
    let runtime =
        runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::System)?;
    let prepared = {
        let _within = runtime.enter();
        prepare(runtime.handle().clone())
    };
    let (running, node) = match prepared {
        Ok(prepared) => prepared,
        Err(error) => {
            // Dropping a runtime waits for its threads, which is not allowed on another runtime.
            runtime.shutdown_background();
            return Err(error);
        }
    };
    thread::Builder::new()
        .name(name)
        // Within the runtime, waking a task needs no system call. Waking the future of `block_on` does.
        .spawn(move || {
            let node = runtime.spawn(node);
            if let Err(error) = runtime.block_on(node)
                && let Ok(panic) = error.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
        })
        .map_err(StartError::System)?;
    Ok(running)
}
