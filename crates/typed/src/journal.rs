//! The frozen states that wait for their content, and the batches that the twin has yet to apply.

use crate::app::App;
use crate::replica::{Output, Replica};
use bytes::Bytes;
use driftless_machine::Tick;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// A *position* is the number of batches that a copy has applied.
#[derive(Default)]
pub(crate) struct Journal {
    /// The position before the first of `batches`.
    begin: u64,
    batches: VecDeque<Arc<Recorded>>,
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

    /// The frozen states that have no content yet.
    pub(crate) fn waiting(&self) -> Vec<Arc<Freeze>> {
        let freezes = self.freezes.iter().filter_map(Weak::upgrade);
        freezes.filter(|freeze| freeze.content.lock().is_none()).collect()
    }

    pub(crate) fn record(&mut self, batch: Recorded) {
        self.batches.push_back(Arc::new(batch));
    }

    /// Removes the batches before a position, and returns them to be freed without the lock.
    pub(crate) fn forget_before(&mut self, position: u64) -> Vec<Arc<Recorded>> {
        let count = position.min(self.end()) - self.begin;
        self.begin += count;
        self.batches.drain(..count as usize).collect()
    }

    /// The batches that lead from one position to another one, or to the end.
    pub(crate) fn between(&self, from: u64, until: u64) -> Vec<Arc<Recorded>> {
        let [from, until] = [from, until].map(|it| (it.min(self.end()) - self.begin) as usize);
        self.batches.range(from..until).cloned().collect()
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
