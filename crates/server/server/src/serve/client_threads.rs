//! The threads that serve clients. Consensus has its own thread, so that requests of clients do not
//! delay it.

use crate::backend::CLIENT_RUNTIME;
use crate::edge::{FastPath, Runtimes};
use std::io;
use std::num::NonZero;
use std::thread::available_parallelism;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// How many connections the consensus thread serves with `--client-threads=0`. The message of a peer
/// waits for one turn of each, which takes at most about a millisecond.
const SHARED_PLACES: usize = 64;

/// The threads that each client thread may start for reads of the disk. Long reads and password hashes have
/// their own limits, which together are below two threads for each core.
const DISK_THREADS: usize = 4;

/// The threads that serve clients. They stop when this is dropped.
pub(super) struct ClientThreads {
    threads: Vec<ClientThread>,
    /// How many connections the consensus thread serves.
    places: usize,
}

struct ClientThread {
    runtime: Handle,
    /// The thread stops when this is dropped.
    _end: oneshot::Sender<()>,
}

impl ClientThreads {
    /// Starts `count` threads. With 0, one for each of at most two cores is started, for the work that
    /// does not suit the fast path.
    pub(super) fn start(count: usize) -> io::Result<Self> {
        let cores = available_parallelism().map_or(1, NonZero::get);
        let (count, places) = if count == 0 { (cores.min(2), SHARED_PLACES) } else { (count, 1) };
        let threads = (0..count).map(ClientThread::start).collect::<io::Result<_>>()?;
        Ok(Self { threads, places })
    }

    /// The runtime for listeners and background tasks.
    pub(super) fn first(&self) -> &Handle {
        &self.threads[0].runtime
    }

    /// The runtimes that serve clients. The current one must run the node.
    pub(super) fn runtimes(&self) -> Runtimes {
        let threads = self.threads.iter().map(|thread| thread.runtime.clone()).collect();
        Runtimes::new(threads, Some(FastPath::new(self.places)))
    }
}

impl ClientThread {
    fn start(number: usize) -> io::Result<Self> {
        let blocking_max = DISK_THREADS + 2 * available_parallelism().map_or(1, NonZero::get);
        let runtime = Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(blocking_max)
            .build()?;
        let handle = runtime.handle().clone();
        let (end, ended) = oneshot::channel();
        std::thread::Builder::new().name(format!("clients-{number}")).spawn(move || {
            CLIENT_RUNTIME.set(Some(runtime.handle().clone()));
            // Returns an error when the sender is dropped.
            let _ = runtime.block_on(ended);
            runtime.shutdown_background();
        })?;
        Ok(Self { runtime: handle, _end: end })
    }
}
