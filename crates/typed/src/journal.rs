//! The frozen states that wait for their content, and the batches that a copy has yet to apply.

use crate::app::App;
use crate::encoding::Summary;
use crate::replica::{Output, Replica};
use bytes::Bytes;
use driftless_machine::{Failure, Tick};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};

/// A *position* is the number of batches that a copy has applied.
#[derive(Default)]
pub(crate) struct Journal {
    /// The position of the copy that serves.
    end: u64,
    /// The batches before `end`.
    batches: VecDeque<Arc<Recorded>>,
    /// Oldest first. One that is dropped needs nothing any more.
    freezes: Vec<Weak<Freeze>>,
    /// The position of the original while it is set aside.
    pub(crate) original_at: Option<u64>,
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
    /// `None` until the original has been at this position.
    pub(crate) content: Mutex<Option<Result<Content, String>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Snapshot,
    Comparison,
}

#[derive(Clone)]
pub(crate) enum Content {
    Snapshot(Bytes, Summary),
    Fingerprint(u64),
}

impl Journal {
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn freeze(&mut self, purpose: Purpose) -> Arc<Freeze> {
        let freeze = Arc::new(Freeze { at: self.end, purpose, content: Mutex::new(None) });
        self.freezes.push(Arc::downgrade(&freeze));
        freeze
    }

    /// The frozen states that have no content yet.
    pub(crate) fn waiting(&self) -> Vec<Arc<Freeze>> {
        let freezes = self.freezes.iter().filter_map(Weak::upgrade);
        freezes.filter(|freeze| freeze.content.lock().is_none()).collect()
    }

    /// Adds a batch, and removes those that no copy will need.
    pub(crate) fn record(&mut self, batch: Recorded) {
        self.freezes.retain(|freeze| freeze.strong_count() > 0);
        self.batches.push_back(Arc::new(batch));
        self.end += 1;
        let first_freeze = self.freezes.iter().find_map(Weak::upgrade).map(|freeze| freeze.at);
        let needed = first_freeze.into_iter().chain(self.original_at).min().unwrap_or(self.end);
        let unneeded = self.batches.len().saturating_sub((self.end - needed) as usize);
        self.batches.drain(..unneeded);
    }

    /// The state was replaced, so no earlier position leads to the current one.
    pub(crate) fn forget_batches(&mut self) {
        self.batches.clear();
        self.end += 1;
    }

    pub(crate) fn has_batches_since(&self, position: u64) -> bool {
        self.end - position <= self.batches.len() as u64
    }

    /// The batches after a position at which a state was frozen.
    pub(crate) fn since(&self, position: u64) -> Vec<Arc<Recorded>> {
        let first = self.batches.len() - (self.end - position) as usize;
        self.batches.range(first..).cloned().collect()
    }
}

impl Recorded {
    /// Applies it to another copy. Returns whether that gives the same replies.
    pub(crate) fn replay<A: App>(&self, replica: &mut Replica<A>) -> Result<bool, Failure> {
        let mut output = Output::new(self.commands.len(), None);
        replica.apply(self.version, self.tick, &self.commands, &mut output)?;
        Ok(output.hash == self.reply_hash)
    }
}
