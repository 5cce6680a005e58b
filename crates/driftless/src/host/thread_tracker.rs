//! Waits for the threads of a host without blocking. The data directory is free only after their end.

use std::convert::Infallible;
use std::io;
use tokio::sync::mpsc;

/// Starts threads, and detects when all of them have ended.
///
/// Each thread holds a sender of a channel on which nothing is sent. The channel closes with its last sender.
pub(super) struct ThreadTracker {
    sender: mpsc::Sender<Infallible>,
    receiver: mpsc::Receiver<Infallible>,
}

impl ThreadTracker {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(1);
        Self { sender, receiver }
    }

    /// Starts a thread. It counts as running until `run` has dropped all of its values, also in a panic.
    pub(super) fn spawn(&self, name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let sender = self.sender.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _running = sender;
            run();
        })?;
        Ok(())
    }

    pub(super) async fn wait_for_all(mut self) {
        drop(self.sender);
        self.receiver.recv().await;
    }
}
