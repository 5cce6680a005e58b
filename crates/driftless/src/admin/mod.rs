//! The admin socket, through which `driftless app` operates a member of any application.
//!
//! It is a Unix socket in the data directory, for the member's user and root. It has a thread of its
//! own, so it answers while `apply` blocks the consensus thread. A member runs without the socket if
//! it cannot create it.
//!
//! | file | content |
//! |---|---|
//! | `protocol.rs` | the requests and the replies |
//! | `service.rs`, `status.rs` | the member's side |
//! | `client.rs` | the command's side |
//! | `lost_disk.rs` | the mark that lets an unchanged application replace its lost disk |

pub(crate) mod client;
pub(crate) mod lost_disk;
pub(crate) mod protocol;
mod service;
mod status;

use crate::admin::service::Service;
use crate::error::NodeFailure;
use crate::handle::Handle;
use crate::storage::disk::{ADMIN_SOCKET, RealDisk};
use driftless_node::machine::StateMachine;
use rustix::fs::{AtFlags, unlinkat};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixListener;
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
    pub(crate) fn start<M: StateMachine>(
        disk: RealDisk,
        handle: Handle<M>,
        is_replacement: bool,
    ) -> Option<Self> {
        let (id, path) = (handle.status().node_id, disk.path().join(ADMIN_SOCKET));
        let warn = move |error: io::Error| {
            log::warn!(
                "member {id}: cannot listen on {}, so `driftless app` cannot reach this member \
                 until its next start: {error}",
                path.display()
            );
        };
        let (file, listener) = SocketFile::bind(disk).map_err(&warn).ok()?;
        let ((outcome, stopping), (end, ended)) = (watch::channel(None), oneshot::channel());
        let service = Service { handle, is_replacement, stopping };
        let warn_later = warn.clone();
        let run = move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            let served = runtime.and_then(|runtime| {
                let served = runtime.block_on(accept(listener, service));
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

async fn accept<M: StateMachine>(listener: OwnedFd, service: Service<M>) -> io::Result<()> {
    let listener = UnixListener::from_std(listener.into())?;
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            _ = service.stopped() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => drop(connections.spawn(service.clone().serve(stream))),
                Err(_) => sleep(ACCEPT_RETRY).await,
            },
        }
    }
    let _ = timeout(LAST_REPLIES, async { while connections.join_next().await.is_some() {} }).await;
    Ok(())
}

/// The file of the socket, which is removed when this is dropped.
struct SocketFile {
    directory: File,
    /// Keeps the directory locked, so the file cannot be the socket of a later process.
    _disk: RealDisk,
}

impl SocketFile {
    fn bind(disk: RealDisk) -> io::Result<(Self, OwnedFd)> {
        let directory = File::open(disk.path())?;
        let path = socket_path(disk.path(), &directory);
        // This process has the lock, so an existing socket belongs to a process that was killed.
        if is_socket(&path).unwrap_or(false) {
            fs::remove_file(&path)?;
        }
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&SockAddr::unix(&path)?)?;
        let file = Self { directory, _disk: disk };
        // No client can connect before `listen`, so the umask does not matter.
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        socket.listen(128)?;
        socket.set_nonblocking(true)?;
        Ok((file, socket.into()))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = unlinkat(&self.directory, ADMIN_SOCKET, AtFlags::empty());
    }
}

/// A path of the socket that fits into a socket address, which has about 100 bytes. A longer path is
/// replaced by one that is valid while `opened`, the same directory, stays open.
fn socket_path(directory: &Path, opened: &File) -> PathBuf {
    let path = directory.join(ADMIN_SOCKET);
    match SockAddr::unix(&path) {
        Ok(_) => path,
        Err(_) => format!("/proc/self/fd/{}/{ADMIN_SOCKET}", opened.as_raw_fd()).into(),
    }
}

/// Whether `path` itself is a socket. A symbolic link is not followed.
fn is_socket(path: &Path) -> io::Result<bool> {
    Ok(fs::symlink_metadata(path)?.file_type().is_socket())
}
