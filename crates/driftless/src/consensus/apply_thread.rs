//! The thread for batches that the state machine declines to apply on the consensus thread, because
//! they could take long. Such a state machine is frozen there too. It moves to this thread and back.

use crate::inbox::{Inbox, Message, PanicGuard};
use driftless_node::machine::Snapshot;
use driftless_node::{BatchOutcome, Event, Freeze, Machine};
use std::io;
use std::sync::{Arc, mpsc};
use tokio::sync::oneshot;

/// Applies a batch.
pub(crate) type ApplyWork = Box<dyn FnOnce(&mut dyn Machine) -> BatchOutcome + Send>;

enum Work {
    Apply(ApplyWork),
    Freeze(Freeze, mpsc::Sender<Box<dyn Snapshot>>),
}

/// The consensus thread's side of the thread. Dropping it ends the thread.
pub(crate) struct ApplyThread {
    work: mpsc::Sender<(Box<dyn Machine>, Work)>,
    returned: mpsc::Receiver<Box<dyn Machine>>,
    ended: oneshot::Receiver<()>,
}

impl ApplyThread {
    /// Starts the thread.
    pub(crate) fn start(name: String, inbox: Arc<Inbox>) -> io::Result<Self> {
        let (work, waiting) = mpsc::channel::<(Box<dyn Machine>, Work)>();
        let (back, returned) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        std::thread::Builder::new().name(name).spawn(move || {
            let _end: oneshot::Sender<()> = end;
            let _guard = PanicGuard::new(inbox.clone(), Message::Panicked("the state machine"));
            for (mut machine, work) in waiting {
                let message = match work {
                    Work::Apply(apply) => {
                        inbox.wait_for_budget();
                        Message::Event(Box::new(Event::Applied(apply(machine.as_mut()))))
                    }
                    Work::Freeze(freeze, frozen) => {
                        let _ = freeze.of(machine.as_mut()).map(|it| frozen.send(it));
                        Message::Frozen
                    }
                };
                // Before the message, after which the consensus thread takes it. Fails if the
                // consensus thread has ended.
                let _ = back.send(machine);
                inbox.push(message);
            }
        })?;
        Ok(Self { work, returned, ended })
    }

    /// Submits a batch.
    pub(crate) fn submit(&self, machine: Box<dyn Machine>, work: ApplyWork) {
        // Fails only if the thread panicked, which the consensus thread learns from the inbox.
        let _ = self.work.send((machine, Work::Apply(work)));
    }

    /// Freezes the state machine on this thread. The first read of the result waits for that.
    pub(crate) fn freeze(&self, machine: Box<dyn Machine>, freeze: Freeze) -> Box<dyn Snapshot> {
        let (sender, arriving) = mpsc::channel();
        let _ = self.work.send((machine, Work::Freeze(freeze, sender)));
        Box::new(Promised { arriving, frozen: None })
    }

    /// The state machine, after an [`Event::Applied`] or a [`Message::Frozen`].
    pub(crate) fn take_machine(&self) -> Option<Box<dyn Machine>> {
        self.returned.try_recv().ok()
    }

    /// Waits until the batch is applied and the thread has ended.
    pub(crate) async fn finish(self) {
        drop(self.work);
        let _ = self.ended.await;
    }
}

/// A state that the apply thread is freezing.
struct Promised {
    arriving: mpsc::Receiver<Box<dyn Snapshot>>,
    frozen: Option<Box<dyn Snapshot>>,
}

impl Snapshot for Promised {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.frozen = self.frozen.take().or_else(|| self.arriving.recv().ok());
        let missing = || io::Error::other("the state machine has not frozen its state");
        self.frozen.as_mut().ok_or_else(missing)?.read_chunk(bytes_max, out)
    }
}
