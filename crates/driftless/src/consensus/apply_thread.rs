//! The thread for batches that the state machine declines to apply on the consensus thread, because
//! they could take long. The state machine moves to this thread and back.

use crate::inbox::{Inbox, Message, PanicGuard};
use driftless_node::Event;
use std::io;
use std::sync::{Arc, mpsc};
use tokio::sync::oneshot;

/// Applies a batch, and returns the event with the replies.
pub(crate) type ApplyWork<M> = Box<dyn FnOnce(&mut M) -> Event + Send>;

/// The consensus thread's side of the thread. Dropping it ends the thread.
pub(crate) struct ApplyThread<M> {
    work: mpsc::Sender<(M, ApplyWork<M>)>,
    returned: mpsc::Receiver<M>,
    ended: oneshot::Receiver<()>,
}

impl<M: Send + 'static> ApplyThread<M> {
    /// Starts the thread.
    pub(crate) fn start(name: String, inbox: Arc<Inbox>) -> io::Result<Self> {
        let (work, waiting) = mpsc::channel::<(M, ApplyWork<M>)>();
        let (back, returned) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        std::thread::Builder::new().name(name).spawn(move || {
            let _end: oneshot::Sender<()> = end;
            let _guard = PanicGuard::new(inbox.clone(), Message::Panicked("the state machine"));
            for (mut machine, work) in waiting {
                inbox.wait_for_budget();
                let applied = work(&mut machine);
                // Before the event, after which the consensus thread takes it. Fails if the
                // consensus thread has ended.
                let _ = back.send(machine);
                inbox.push_events(std::iter::once(applied));
            }
        })?;
        Ok(Self { work, returned, ended })
    }

    /// Submits a batch.
    pub(crate) fn submit(&self, machine: M, work: ApplyWork<M>) {
        // Fails only if the thread panicked, which the consensus thread learns from the inbox.
        let _ = self.work.send((machine, work));
    }

    /// The state machine, after an [`Event::Applied`].
    pub(crate) fn take_machine(&self) -> Option<M> {
        self.returned.try_recv().ok()
    }

    /// Waits until the batch is applied and the thread has ended.
    pub(crate) async fn finish(self) {
        drop(self.work);
        let _ = self.ended.await;
    }
}
