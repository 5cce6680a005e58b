//! Snapshots without a pause (ADR 10). The journal has the last snapshot and the batches since then. A
//! new snapshot is made from these alone, by the thread that reads it, on a second copy of the state.

use crate::app::App;
use crate::replica::{Output, Replica, catching};
use bytes::{Buf, BufMut, Bytes};
use driftless_machine::{Batch, Snapshot, Tick};
use parking_lot::Mutex;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

/// The size at which a segment is complete. Larger ones would be copied as they grow.
const SEGMENT_BYTES: usize = 256 << 10;

/// The way from the last snapshot to the current state.
#[derive(Default)]
pub(crate) struct Journal {
    /// Each completed snapshot replaces its beginning.
    history: Arc<Mutex<History>>,
    open: Segment,
}

#[derive(Clone, Default)]
struct History {
    /// `None`: the initial state.
    snapshot: Option<Bytes>,
    /// The number of segments that the snapshot covers.
    covered: usize,
    segments: Vec<Arc<Segment>>,
    /// The hash of the first replies that the second copy has not reproduced.
    mismatch: Option<u64>,
}

#[derive(Default)]
struct Segment {
    batches: Vec<Recorded>,
    /// The commands of the batches, each after its length.
    commands: Vec<u8>,
}

#[derive(Clone)]
struct Recorded {
    version: u32,
    tick: Option<Tick>,
    commands: usize,
    last_entry: u64,
    reply_hash: u64,
}

impl Journal {
    /// A journal that begins with a snapshot.
    pub(crate) fn after(snapshot: Bytes) -> Self {
        let history = History { snapshot: Some(snapshot), ..History::default() };
        Self { history: Arc::new(Mutex::new(history)), open: Segment::default() }
    }

    pub(crate) fn record(
        &mut self,
        version: u32,
        tick: Option<Tick>,
        batch: &Batch<'_>,
        reply_hash: u64,
    ) {
        let (commands, last_entry) = (batch.commands.len(), batch.through.index);
        self.open.batches.push(Recorded { version, tick, commands, last_entry, reply_hash });
        for command in batch.commands {
            self.open.commands.put_u32_le(command.len() as u32);
            self.open.commands.put_slice(command);
        }
        if self.open.commands.len() + size_of_val(&*self.open.batches) >= SEGMENT_BYTES {
            self.complete_segment();
        }
    }

    fn complete_segment(&mut self) {
        if !self.open.batches.is_empty() {
            let Segment { batches, commands } = &mut self.open;
            let exact = Segment { batches: batches.clone(), commands: commands.clone() };
            batches.clear();
            commands.clear();
            self.history.lock().segments.push(Arc::new(exact));
        }
    }

    /// The current state, which is computed when it is read.
    pub(crate) fn freeze<A: App>(&mut self, content: Content) -> Box<dyn Snapshot> {
        self.complete_segment();
        let (shared, history) = (self.history.clone(), Some(self.history.lock().clone()));
        Box::new(Frozen::<A> {
            shared,
            history,
            content,
            unread: Ok(Bytes::new()),
            app: PhantomData,
        })
    }
}

/// What is read from a frozen state.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Snapshot,
    Fingerprint,
}

struct Frozen<A> {
    shared: Arc<Mutex<History>>,
    /// `None` after the first read.
    history: Option<History>,
    content: Content,
    unread: Result<Bytes, String>,
    app: PhantomData<A>,
}

impl<A: App> Snapshot for Frozen<A> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(history) = self.history.take() {
            let computed = catching(|| self.compute(history));
            self.unread = computed.unwrap_or_else(|message| Err(format!("a panic: {message}")));
        }
        let unread = self.unread.as_mut().map_err(|why| io::Error::other(why.clone()))?;
        out.extend_from_slice(&unread.split_to(bytes_max.min(unread.len())));
        Ok(())
    }
}

impl<A: App> Frozen<A> {
    fn compute(&self, mut history: History) -> Result<Bytes, String> {
        let covered = history.covered + history.segments.len();
        let replica = history.replay::<A>()?;
        let unstorable = |why| format!("the state cannot be stored: {why}");
        let fingerprint = replica.fingerprint().map_err(unstorable)?;
        let snapshot = Bytes::from(replica.encode().map_err(unstorable)?);
        drop(replica);
        // The snapshot replaces entries of the log, so it must not lose anything.
        let decoded = Replica::<A>::fingerprint_of(&snapshot);
        if decoded != Ok(fingerprint) {
            let why = decoded.err().unwrap_or_else(|| "it is decoded as another one".into());
            return Err(unstorable(format!("{why}; check its types and their serde attributes")));
        }
        let mut shared = self.shared.lock();
        shared.mismatch = shared.mismatch.or(history.mismatch);
        if covered > shared.covered {
            // `history` still has what is removed here, and frees it without the lock.
            let newly_covered = covered - shared.covered;
            shared.segments.drain(..newly_covered);
            (shared.snapshot, shared.covered) = (Some(snapshot.clone()), covered);
        }
        Ok(match self.content {
            Content::Snapshot => snapshot,
            // A member whose two copies differ must differ from the other members too.
            Content::Fingerprint => {
                let words = std::iter::once(fingerprint).chain(shared.mismatch);
                words.flat_map(u64::to_le_bytes).collect()
            }
        })
    }
}

impl History {
    fn replay<A: App>(&mut self) -> Result<Replica<A>, String> {
        let mut replica =
            self.snapshot.as_deref().map_or(Ok(Replica::default()), Replica::decode)?;
        let mut output = Output::new(0, None);
        for segment in &self.segments {
            let mut rest = segment.commands.as_slice();
            for batch in &segment.batches {
                let commands = (0..batch.commands).map(|_| {
                    let length = rest.get_u32_le() as usize;
                    rest.split_off(..length).expect("the journal has the whole command")
                });
                output.replies.clear();
                output.hash = 0;
                let entry = batch.last_entry;
                replica.apply(batch.version, batch.tick, commands, &mut output).map_err(
                    |failure| {
                        format!(
                            "the batch up to entry {entry} fails a second time: {}",
                            failure.why
                        )
                    },
                )?;
                if output.hash != batch.reply_hash && self.mismatch.is_none() {
                    self.mismatch = Some(batch.reply_hash);
                    log::error!(
                        "the state machine is not deterministic: the batch up to entry {entry} gives \
                         other replies when it is applied again; look for a clock, random numbers, \
                         the order of a HashMap, or a field that is not serialized"
                    );
                }
            }
        }
        Ok(replica)
    }
}
