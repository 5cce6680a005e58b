//! The thread for snapshot files, whose long reads and writes must not delay the consensus thread
//! or the log.
//!
//! To load a snapshot, the state machine moves to this thread and back. The node applies no
//! commands meanwhile, but the consensus thread still serves its peers.
//!
//! The digest for a comparison is computed in steps between the other jobs.

use crate::inbox::{Inbox, Message, PanicGuard};
use crate::storage::export_file::{Export, OpenReply};
use crate::storage::release::LockHolder;
use driftless_node::log::Disk;
use driftless_node::machine::Snapshot;
use driftless_node::{
    ComparisonJob, Event, Machine, SnapshotPort, SnapshotTask, bootstrap_in, versions_in,
};
use parking_lot::Mutex;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// A job for the thread.
pub(crate) enum SnapshotWork {
    /// A job of the node. A load takes the state machine along.
    Task { task: Box<SnapshotTask>, machine: Option<Box<dyn Machine>> },
    /// Work for a comparison of the members' states.
    Compare(ComparisonJob),
    /// Open the newest snapshot, for an export.
    Open(OpenReply),
}

/// The consensus thread's side of the thread. Dropping it ends the thread.
pub(crate) struct SnapshotThread {
    work: mpsc::Sender<SnapshotWork>,
    cancel: CancelOnDrop,
    returned: Arc<Mutex<Option<Box<dyn Machine>>>>,
    ended: oneshot::Receiver<()>,
}

impl SnapshotThread {
    /// Starts the thread.
    pub(crate) fn start<D: Disk<File: Send + 'static> + Clone + Send + 'static>(
        name: String,
        mut files: LockHolder<SnapshotPort<D>>,
        inbox: Arc<Inbox>,
    ) -> io::Result<Self> {
        let (work, waiting) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        let returned = Arc::new(Mutex::new(None));
        let back = returned.clone();
        std::thread::Builder::new().name(name).spawn(move || {
            let _end: oneshot::Sender<()> = end;
            let _guard = PanicGuard::new(inbox.clone(), Message::Panicked("the snapshots' thread"));
            serve(files.get_mut(), &waiting, &back, &inbox);
        })?;
        Ok(Self { work, cancel: CancelOnDrop::default(), returned, ended })
    }

    /// Submits a job.
    pub(crate) fn submit(&self, mut work: SnapshotWork) {
        if let SnapshotWork::Task { task, .. } = &mut work {
            task.pace(|content| Box::new(ThrottledSnapshot::new(content, self.cancel.0.clone())));
        }
        // Fails only if the thread panicked, which the consensus thread learns from the inbox.
        let _ = self.work.send(work);
    }

    /// The state machine, after the result of a load.
    pub(crate) fn take_machine(&self) -> Option<Box<dyn Machine>> {
        self.returned.lock().take()
    }

    /// Waits until the jobs are done and the thread has ended. A snapshot that is being
    /// written is abandoned.
    pub(crate) async fn finish(self) {
        let Self { work, cancel, returned, ended } = self;
        drop((work, cancel));
        let _ = ended.await;
        drop(returned);
    }
}

/// Executes the jobs until the node stops.
fn serve<D: Disk<File: Send + 'static> + Clone>(
    port: &mut SnapshotPort<D>,
    waiting: &mpsc::Receiver<SnapshotWork>,
    returned: &Mutex<Option<Box<dyn Machine>>>,
    inbox: &Inbox,
) {
    let mut comparing = None;
    let mut turn_ends = Instant::now();
    while let Some(work) = next_work(waiting, &mut comparing, turn_ends, port, inbox) {
        let began = Instant::now();
        match work {
            SnapshotWork::Compare(job) => {
                comparing = Some(Comparing { job, busy: Duration::ZERO, pause_ends: began });
                continue;
            }
            SnapshotWork::Open(reply) => drop(reply.send(open_newest(port))),
            SnapshotWork::Task { task, mut machine } => {
                if task.loads().is_some() {
                    comparing = None;
                }
                let done = port.run(*task, machine.as_deref_mut()).unwrap_or_else(|error| {
                    log::warn!("an unused snapshot could not be removed: {error}");
                    None
                });
                if machine.is_some() {
                    // Before the event, after which the consensus thread takes it.
                    *returned.lock() = machine;
                }
                inbox.push_events(done.into_iter().map(Event::Snapshot));
            }
        }
        turn_ends = Instant::now() + began.elapsed().min(TURN_MAX);
    }
}

pub(crate) fn open_newest<D: Disk<File: Send + 'static> + Clone>(
    port: &SnapshotPort<D>,
) -> io::Result<Export> {
    let (sidecar, reader) = port.open_newest().map_err(io::Error::other)?;
    let agreed = versions_in(&sidecar).ok_or_else(|| io::Error::other("the sidecar is invalid"))?;
    let bootstrap = bootstrap_in(&sidecar);
    Ok(Export { last: reader.meta().last, agreed, bootstrap, state: Box::new(reader) })
}

/// A comparison gets a turn as long as the previous job, up to this time. A single step between checkpoints that follow
/// each other would keep its state frozen for minutes.
const TURN_MAX: Duration = Duration::from_millis(250);

/// A comparison in progress.
struct Comparing {
    job: ComparisonJob,
    /// The time of its steps so far.
    busy: Duration,
    /// A pause follows each step. Any number of short jobs fit into it, so a transfer does not wait before each chunk.
    pause_ends: Instant,
}

/// Waits for the next job; `None` when the node stops. Meanwhile, and at least until `turn_ends`, works on `comparing`
/// with pauses as long as the work.
fn next_work(
    waiting: &mpsc::Receiver<SnapshotWork>,
    comparing: &mut Option<Comparing>,
    turn_ends: Instant,
    port: &SnapshotPort<impl Disk + Clone>,
    inbox: &Inbox,
) -> Option<SnapshotWork> {
    while let Some(Comparing { job, busy, pause_ends }) = comparing {
        let began = Instant::now();
        if began >= *pause_ends {
            let done = port.compare(job);
            let took = began.elapsed();
            (*busy, *pause_ends) = (*busy + took, Instant::now() + took.min(PAUSE_MAX));
            if let Some(done) = done {
                inbox.push(Message::Compared { done: Box::new(done), busy: *busy });
                *comparing = None;
                break;
            }
        }

        let pause = pause_ends.saturating_duration_since(Instant::now());
        if *pause_ends < turn_ends {
            std::thread::sleep(pause);
            continue;
        }
        match waiting.recv_timeout(pause) {
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            received => return received.ok(),
        }
    }
    waiting.recv().ok()
}

/// Cancels the current snapshot when it is dropped, even if the consensus thread panics.
#[derive(Default)]
pub(crate) struct CancelOnDrop(pub(crate) Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes a frozen state with pauses as long as the work: no request waits for a snapshot, but
/// all of them need the disk and the CPU. Stops early if the node stops.
pub(crate) struct ThrottledSnapshot {
    frozen: Box<dyn Snapshot>,
    cancel: Arc<AtomicBool>,
    /// When the current chunk was started.
    began: Option<Instant>,
}

/// The longest pause between two chunks of about a quarter of a MiB.
const PAUSE_MAX: Duration = Duration::from_millis(20);

impl ThrottledSnapshot {
    pub(crate) fn new(frozen: Box<dyn Snapshot>, cancel: Arc<AtomicBool>) -> Self {
        Self { frozen, cancel, began: None }
    }
}

impl Snapshot for ThrottledSnapshot {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if self.cancel.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node is stopping, so the snapshot is abandoned"));
        }
        if let Some(began) = self.began {
            std::thread::sleep(began.elapsed().min(PAUSE_MAX));
        }
        self.began = Some(Instant::now());
        self.frozen.read_chunk(bytes_max, out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_aborted_when_the_node_stops() {
        let cancel = Arc::new(AtomicBool::new(false));
        let frozen = Box::new(io::Cursor::new(vec![7; 10]));
        let mut throttled = ThrottledSnapshot::new(frozen, cancel.clone());
        let mut out = Vec::new();
        throttled.read_chunk(4, &mut out).unwrap();
        assert_eq!(out, [7; 4]);
        cancel.store(true, Ordering::Relaxed);
        assert!(throttled.read_chunk(4, &mut out).is_err());
        assert_eq!(out.len(), 4);
    }
}
