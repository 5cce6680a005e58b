//! The admin socket, through which `driftless app` operates a member or a host of any application.
//!
//! It is a Unix socket in the data directory, for the member's user and root. It has a thread of its
//! own, so it answers while `apply` blocks the consensus thread. A member runs without the socket if
//! it cannot create it.
//!
//! | file | content |
//! |---|---|
//! | `protocol.rs` | the requests and the replies |
//! | `connection.rs` | the serving side |
//! | `service.rs`, `status.rs` | the operations on a member; `host/admin.rs` has those on a host |
//! | `client.rs` | the command's side |
//! | `marks.rs` | the marks that let an unchanged application replace its lost disk, or start from a backup |

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod marks;
pub(crate) mod protocol;
pub(crate) mod service;
mod status;
mod verdict;

use crate::admin::connection::{Service, serve, stopped};
use crate::error::NodeFailure;
use crate::storage::disk::{ADMIN_SOCKET, RealDisk};
use crate::system::{SocketFile, UnixListener};
use driftless_node::raft::NodeId;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Further connections wait in the backlog of the socket.
const CONNECTIONS_MAX: usize = 32;
/// The pause after `accept` has failed, for example at the limit of open files.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How long a member that stops waits until its last replies are written.
const LAST_REPLIES: Duration = Duration::from_secs(1);

/// `None` while the member runs.
type Outcome = Option<Result<(), NodeFailure>>;

/// The thread that serves the socket. It also ends if this value is dropped.
pub(crate) struct AdminThread {
    outcome: watch::Sender<Outcome>,
    ended: oneshot::Receiver<()>,
}

impl AdminThread {
    /// Listens in the directory of `disk`. Logs a warning and returns `None` if that fails.
    pub(crate) fn start(disk: RealDisk, id: NodeId, service: Arc<dyn Service>) -> Option<Self> {
        let path = disk.path().join(ADMIN_SOCKET);
        let warn = move |error: io::Error| {
            log::warn!(
                "member {id}: cannot listen on {}, so `driftless app` cannot reach this process: \
                 {error}",
                path.display()
            );
        };
        let (file, bound) = SocketFile::bind(disk.path(), ADMIN_SOCKET).map_err(&warn).ok()?;
        let file = LockedSocketFile { _file: file, _disk: disk };
        let ((outcome, stopping), (end, ended)) = (watch::channel(None), oneshot::channel());
        let warn_later = warn.clone();
        let run = move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            let served = runtime.and_then(|runtime| {
                let served = runtime.block_on(async {
                    accept(UnixListener::from_std(bound)?, service, stopping).await;
                    Ok(())
                });
                // An export may still wait for the disk.
                runtime.shutdown_background();
                served
            });
            served.unwrap_or_else(warn_later);
            drop(file);
            drop(end);
        };
        std::thread::Builder::new().name(format!("admin-{id}")).spawn(run).map_err(warn).ok()?;
        Some(Self { outcome, ended })
    }

    /// Answers the open requests, and waits until the socket is removed and the directory is free.
    pub(crate) async fn finish(self, outcome: &Result<(), NodeFailure>) {
        self.outcome.send_replace(Some(outcome.clone()));
        if outcome.is_ok() {
            let _ = self.ended.await;
        } else {
            // The disk of a failed member may never respond.
            let _ = timeout(5 * LAST_REPLIES, self.ended).await;
        }
    }
}

async fn accept(
    listener: UnixListener,
    service: Arc<dyn Service>,
    stopping: watch::Receiver<Outcome>,
) {
    let mut connections = JoinSet::new();
    loop {
        let next = poll_fn(|context| listener.poll_accept(context));
        tokio::select! {
            _ = stopped(stopping.clone()) => break,
            Some(_) = connections.join_next() => {}
            accepted = next, if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve(service.clone(), stopping.clone(), stream))),
                Err(_) => sleep(ACCEPT_RETRY).await,
            },
        }
    }
    let _ = timeout(LAST_REPLIES, async { while connections.join_next().await.is_some() {} }).await;
}

/// The file of the socket, which is removed when this is dropped.
struct LockedSocketFile {
    // Dropped first.
    _file: SocketFile,
    /// Keeps the directory locked, so the file cannot be the socket of a later process.
    _disk: RealDisk,
}
