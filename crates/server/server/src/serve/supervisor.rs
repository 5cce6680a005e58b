//! Notifies the service manager (`Type=notify`, sd_notify(3)) that the member is ready, needs
//! more time to load its state, or stops.
//!
//! The `sd-notify` crate cannot reach sockets in the abstract namespace.

use parking_lot::Mutex;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

/// The time that each request adds to the start timeout. The next request is sent well before it
/// expires.
const EXTENSION: Duration = Duration::from_secs(30);
const EXTENSION_INTERVAL: Duration = Duration::from_secs(10);

/// The service manager that started this process, if there is one.
#[derive(Clone, Default)]
pub(super) struct Supervisor {
    socket: Option<Arc<UnixDatagram>>,
    /// Dropped when the member has started.
    starting: Arc<Mutex<Option<Sender<()>>>>,
}

impl Supervisor {
    /// Connects to `$NOTIFY_SOCKET`. Requests more time for the start until the member is
    /// ready.
    pub(super) fn of_environment() -> Self {
        let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        let connected = address(name.as_encoded_bytes()).and_then(|address| {
            let socket = UnixDatagram::unbound()?;
            socket.connect_addr(&address)?;
            Ok(Arc::new(socket))
        });
        match connected {
            Ok(socket) => {
                let starting = extend_start_timeout(Arc::clone(&socket));
                Self { socket: Some(socket), starting: Arc::new(Mutex::new(Some(starting))) }
            }
            Err(error) => {
                log::warn!(
                    "cannot connect to the service manager at $NOTIFY_SOCKET ({}): {error}",
                    name.display()
                );
                Self::default()
            }
        }
    }

    /// Lets the start time out, unless the member becomes ready before.
    pub(super) fn stop_extending(&self) {
        if let Some(starting) = &*self.starting.lock() {
            let _ = starting.send(());
        }
    }

    /// Notifies the service manager that the member is ready, unless it knows that.
    pub(super) fn ready(&self) {
        if self.starting.lock().take().is_some() {
            self.notify("READY=1");
        }
    }

    /// Notifies the service manager that the member stops.
    pub(super) fn notify_stopping(&self) {
        drop(self.starting.lock().take());
        self.notify("STOPPING=1");
    }

    fn notify(&self, state: &str) {
        if let Some(socket) = &self.socket {
            notify(socket, state);
        }
    }
}

fn notify(socket: &UnixDatagram, state: &str) {
    if let Err(error) = socket.send(state.as_bytes()) {
        log::warn!("cannot notify the service manager ({state}): {error}");
    }
}

/// Requests more time for the start until the returned sender is used or dropped. Uses a separate thread,
/// because opening a large log blocks the main one.
fn extend_start_timeout(socket: Arc<UnixDatagram>) -> Sender<()> {
    let (starting, started) = channel();
    let state = format!("EXTEND_TIMEOUT_USEC={}", EXTENSION.as_micros());
    notify(&socket, &state);
    thread::spawn(move || {
        while started.recv_timeout(EXTENSION_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            notify(&socket, &state);
        }
    });
    starting
}

/// The address of the socket `name`: a path, or `@` and a name in the abstract namespace.
fn address(name: &[u8]) -> io::Result<SocketAddr> {
    use std::os::unix::ffi::OsStrExt as _;
    match name {
        [b'@', name @ ..] => crate::system::abstract_address(name),
        path => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(path)),
    }
}
