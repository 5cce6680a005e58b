//! The frozen states that wait for their content, and the batches that the twin has yet to apply.

use crate::app::App;
use crate::replica::{Output, Replica};
use bytes::Bytes;
use driftless_machine::Tick;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// A *position* is the number of batches that a copy has applied.
///
/// The reader of a frozen state must not allocate while it has locked the journal. After it has freed a
/// large state, the allocator can take 200 ms for the next request.
#[derive(Default)]
pub(crate) struct Journal {
    /// The position of the twin.
    begin: u64,
    batches: VecDeque<Recorded>,
    /// Oldest first. One that is dropped needs nothing any more.
    freezes: Vec<Weak<Freeze>>,
}

/// A batch, as the copy that serves has applied it.
pub(crate) struct Recorded {
    pub(crate) version: u32,
    pub(crate) tick: Option<Tick>,
    pub(crate) commands: Vec<Bytes>,
    pub(crate) last_entry: u64,
    pub(crate) reply_hash: u64,
}

/// The request for the state at one position.
pub(crate) struct Freeze {
    pub(crate) at: u64,
    pub(crate) purpose: Purpose,
    /// `None` until it is computed.
    pub(crate) content: Mutex<Option<Result<Bytes, String>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Snapshot,
    Comparison,
}

impl Journal {
    /// The position of the copy that serves.
    pub(crate) fn end(&self) -> u64 {
        self.begin + self.batches.len() as u64
    }

    pub(crate) fn freeze(&mut self, purpose: Purpose) -> Arc<Freeze> {
        let freeze = Arc::new(Freeze { at: self.end(), purpose, content: Mutex::new(None) });
        self.freezes.retain(|freeze| freeze.strong_count() > 0);
        self.freezes.push(Arc::downgrade(&freeze));
        freeze
    }

    /// The oldest frozen state that has no content yet.
    pub(crate) fn next_frozen(&self) -> Option<Arc<Freeze>> {
        self.freezes.iter().filter_map(Weak::upgrade).find(|it| it.content.lock().is_none())
    }

    /// Whether the twin is at the position of the copy that serves.
    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The number of batches between the twin and the next frozen state, or else the end. After
    /// [`Journal::skip`], the frozen states must get their content first.
    pub(crate) fn backlog(&self) -> u64 {
        self.next_frozen().map_or(self.end(), |frozen| frozen.at) - self.begin
    }

    pub(crate) fn record(&mut self, batch: Recorded) {
        self.batches.push_back(batch);
    }

    /// The next batch of the backlog.
    pub(crate) fn take(&mut self) -> Option<Recorded> {
        let batch = (self.backlog() > 0).then(|| self.batches.pop_front())??;
        self.begin += 1;
        Some(batch)
    }

    /// Moves the twin to the end. Returns the batches, to be freed without the lock.
    pub(crate) fn skip(&mut self) -> VecDeque<Recorded> {
        self.begin = self.end();
        std::mem::take(&mut self.batches)
    }
}

impl Recorded {
    /// Applies it to another copy. That copy is of no use if the result is false.
    pub(crate) fn gives_same_replies<A: App>(&self, replica: &mut Replica<A>) -> bool {
        let mut output = Output::new(self.commands.len(), None);
        replica.apply(self.version, self.tick, &self.commands, &mut output).is_ok()
            && output.hash == self.reply_hash
    }
}
