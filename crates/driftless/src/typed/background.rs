//! The thread for the connections and timers of typed calls, so that callers may use any executor.

use driftless_typed::{CallError, unavailable};
use parking_lot::Mutex;
use std::io;
use tokio::runtime;

/// The runtime of that thread. It starts with the first call, and lasts as long as the process.
pub(crate) fn runtime() -> Result<runtime::Handle, CallError> {
    static RUNTIME: Mutex<Option<runtime::Handle>> = Mutex::new(None);
    let mut started = RUNTIME.lock();
    let handle = started.clone().map_or_else(start, Ok);
    let handle =
        handle.map_err(|error| unavailable(format!("no thread starts: {error}"), false))?;
    Ok(started.insert(handle).clone())
}

fn start() -> io::Result<runtime::Handle> {
    let (sender, started) = std::sync::mpsc::channel();
    // A runtime must not be dropped within another one, so only the new thread has it.
    std::thread::Builder::new().name("driftless-calls".into()).spawn(move || {
        match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = sender.send(Ok(runtime.handle().clone()));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => drop(sender.send(Err(error))),
        }
    })?;
    started.recv().map_err(io::Error::other)?
}

/// Runs `future` until `deadline`. The timer belongs to the background thread, because the caller's runtime need not have any.
pub(crate) async fn until<T>(
    deadline: tokio::time::Instant,
    future: impl Future<Output = T>,
) -> Option<T> {
    let Ok(runtime) = runtime() else { return Some(future.await) };
    let limited = {
        let _within = runtime.enter();
        tokio::time::timeout_at(deadline, future)
    };
    limited.await.ok()
}
