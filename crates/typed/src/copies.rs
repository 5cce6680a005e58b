//! The two copies of the state, which give snapshots without a pause (ADR 10).
//!
//! The *original* answers clients, and only it is encoded or compared. The *check copy* is what a restart
//! would produce: it is decoded from the last snapshot, and applies each batch after the original. If the
//! two disagree, snapshots are in doubt. While a large original is encoded, the check copy serves in its
//! place. The original then catches up, and serves again.

use crate::app::App;
use crate::encoding::{Summary, is_small};
use crate::journal::{Content, Freeze, Journal, Purpose, Recorded};
use crate::panics::catching;
use crate::replica::{Inspect, Output, Replica, unstorable};
use bytes::Bytes;
use driftless_machine::{Failure, Snapshot};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::io;
use std::mem::{replace, take};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// Commands wait while a state of this size is encoded, and both copies are compared.
const SMALL_BYTES: usize = 256 << 10;
/// Commands wait while a copy applies the last so many of them.
const NEAR_COMMANDS: usize = 1_000;

/// The copies of one member. Locks are taken in the order of the fields.
pub(crate) struct Copies<A: App> {
    /// Held while a frozen state is computed.
    reading: Mutex<()>,
    /// Held while a batch is applied.
    second: Mutex<Second<A>>,
    /// `None` after a failure has left the state half changed.
    pub(crate) serving: RwLock<Option<Replica<A>>>,
    /// The consensus thread takes only this lock, which is never held for long.
    journal: Mutex<Journal>,
    /// Whether the check copy of a large state is being replaced, so that none could serve.
    is_checking: AtomicBool,
    /// Whether a restart would begin at a snapshot.
    has_snapshot: AtomicBool,
    doubt: OnceLock<Doubt>,
}

/// The copy that does not serve.
#[derive(Default)]
enum Second<A: App> {
    /// The check copy is being decoded, or has disagreed.
    #[default]
    None,
    /// At the same position as the original.
    CheckCopy(Replica<A>),
    /// At the position of a frozen state. `None` while a reader has it.
    Original(Option<Replica<A>>),
}

struct Doubt {
    why: String,
    /// The first snapshot was wrong, and the log alone restores the state. Otherwise, a restart begins
    /// at a snapshot anyway, and a newer one leaves fewer commands to be replayed wrongly.
    refuses_snapshots: bool,
}

impl<A: App> Copies<A> {
    pub(crate) fn new(original: Replica<A>) -> Self {
        Self {
            reading: Mutex::new(()),
            second: Mutex::new(Second::CheckCopy(Replica::default())),
            serving: RwLock::new(Some(original)),
            journal: Mutex::default(),
            is_checking: AtomicBool::new(false),
            has_snapshot: AtomicBool::new(false),
            doubt: OnceLock::new(),
        }
    }

    /// The evidence that snapshots may be wrong.
    pub(crate) fn doubt(&self) -> Option<&str> {
        self.doubt.get().map(|doubt| &*doubt.why)
    }

    /// Applies a batch, and returns its replies.
    pub(crate) fn apply(
        &self,
        mut batch: Recorded,
        inspect: Option<&Inspect<A>>,
    ) -> Result<Vec<Bytes>, Failure> {
        let mut second = self.second.lock();
        self.hold_frozen_states(&mut second);
        let mut serving = self.serving.write();
        let Some(replica) = serving.as_mut() else { return Ok(Vec::new()) };
        let mut output = Output::new(batch.commands.len(), inspect);
        let applied = replica.apply(batch.version, batch.tick, &batch.commands, &mut output);
        applied.inspect_err(|_| *serving = None)?;
        drop(serving);
        batch.reply_hash = output.hash;
        if let Second::CheckCopy(copy) = &mut *second
            && let Err(mismatch) = check(&batch, copy)
        {
            self.note_doubt(&mismatch.what, false);
            *second = Second::None;
        }
        self.journal.lock().record(batch);
        Ok(output.replies)
    }

    /// Replaces both copies with a snapshot.
    pub(crate) fn restore(&self, snapshot: &[u8]) -> Result<(), String> {
        let _reading = self.reading.lock();
        let mut second = self.settle();
        *second = Second::None;
        let original = Replica::decode(snapshot)?;
        // The old state is freed without the lock.
        let old = self.serving.write().replace(original);
        drop(old);
        // An older snapshot that is read later must not become the check copy.
        self.journal.lock().forget_batches();
        self.has_snapshot.store(true, Relaxed);
        *second = Second::CheckCopy(Replica::decode(snapshot)?);
        Ok(())
    }

    /// The current state, which is computed when it is read or before it changes.
    pub(crate) fn freeze(self: &Arc<Self>, purpose: Purpose) -> Box<dyn Snapshot> {
        let freeze = Some(self.journal.lock().freeze(purpose));
        Box::new(Frozen { copies: self.clone(), freeze, unread: Ok(Bytes::new()) })
    }

    /// Whether commands would wait for a state that is frozen now.
    pub(crate) fn is_checking(&self) -> bool {
        self.is_checking.load(Relaxed)
    }

    /// Makes sure that the next batch does not change a state that is frozen.
    fn hold_frozen_states(&self, second: &mut Second<A>) {
        let waiting = self.journal.lock().waiting();
        match second {
            // The frozen state for which it was set aside was dropped unread.
            Second::Original(aside) if waiting.is_empty() => {
                if let Some(mut original) = aside.take() {
                    let at = self.journal.lock().original_at.expect("it is set aside");
                    let agrees = self.replay(&mut original, at, u64::MAX);
                    self.serve_again(second, original, agrees);
                }
            }
            Second::Original(_) => {}
            _ if waiting.is_empty() => {}
            _ => self.encode_or_set_aside(second, &waiting),
        }
    }

    fn encode_or_set_aside(&self, second: &mut Second<A>, waiting: &[Arc<Freeze>]) {
        let serving = self.serving.read();
        let Some(original) = serving.as_ref() else { return };
        match take(second) {
            Second::CheckCopy(copy)
                if catching(|| is_small(original, SMALL_BYTES)) == Ok(false) =>
            {
                drop(serving);
                *second = Second::Original(self.serving.write().replace(copy));
                self.journal.lock().original_at = Some(waiting[0].at);
                return;
            }
            Second::CheckCopy(copy) => {
                if catching(|| copy.fingerprint() != original.fingerprint()) == Ok(true) {
                    self.note_doubt("has reached another state", false);
                } else {
                    *second = Second::CheckCopy(copy);
                }
            }
            _ => {}
        }
        for freeze in waiting {
            fill(freeze, original);
        }
    }

    /// Gives each frozen state its content, and lets the original serve.
    fn settle(&self) -> MutexGuard<'_, Second<A>> {
        let mut second = self.second.lock();
        loop {
            self.hold_frozen_states(&mut second);
            let Second::Original(aside) = &mut *second else { return second };
            let mut original = aside.take().expect("there is one reader at a time");
            drop(second);
            let at = self.journal.lock().original_at.expect("it is set aside");
            let agrees;
            (second, agrees) = self.catch_up(&mut original, at, true);
            self.serve_again(&mut second, original, agrees);
        }
    }

    /// Brings a copy to the position of the one that serves. Commands wait only for the last part, or
    /// if they arrive as fast as the copy applies them.
    fn catch_up(
        &self,
        copy: &mut Replica<A>,
        mut at: u64,
        is_original: bool,
    ) -> (MutexGuard<'_, Second<A>>, Result<(), Mismatch>) {
        let (mut agrees, mut behind_before) = (Ok(()), usize::MAX);
        loop {
            let second = self.second.lock();
            let journal = self.journal.lock();
            let frozen = journal.waiting().into_iter().next().filter(|_| is_original);
            let behind = journal.since(at).iter().map(|it| it.commands.len()).sum();
            let until = frozen.as_ref().map_or(journal.end(), |frozen| frozen.at);
            drop(journal);
            if frozen.is_none() && (behind <= NEAR_COMMANDS || behind >= behind_before) {
                return (second, agrees.and(self.replay(copy, at, until)));
            }
            drop(second);
            let replayed = self.replay(copy, at, until);
            if replayed.as_ref().is_err_and(|mismatch| mismatch.is_half_changed) {
                return (self.second.lock(), replayed);
            }
            (agrees, at) = (agrees.and(replayed), until);
            behind_before = if frozen.is_some() { usize::MAX } else { behind };
            frozen.inspect(|frozen| fill(frozen, copy));
        }
    }

    /// Applies the batches between two positions, also after one that has given other replies.
    fn replay(&self, copy: &mut Replica<A>, from: u64, until: u64) -> Result<(), Mismatch> {
        let (batches, mut agrees) = (self.journal.lock().since(from), Ok(()));
        for (batch, _) in batches.iter().zip(from..until) {
            match check(batch, copy) {
                Err(mismatch) if mismatch.is_half_changed => return Err(mismatch),
                checked => agrees = agrees.and(checked),
            }
        }
        agrees
    }

    fn serve_again(
        &self,
        second: &mut Second<A>,
        original: Replica<A>,
        agrees: Result<(), Mismatch>,
    ) {
        let mut serving = self.serving.write();
        let is_usable = !agrees.as_ref().is_err_and(|mismatch| mismatch.is_half_changed);
        let copy = serving.as_mut().filter(|_| is_usable).map(|copy| replace(copy, original));
        drop(serving);
        *second = copy.filter(|_| agrees.is_ok()).map_or(Second::None, Second::CheckCopy);
        let mut journal = self.journal.lock();
        journal.original_at = None;
        if let Err(mismatch) = agrees {
            self.note_doubt(&mismatch.what, false);
            // Only an original that has failed leaves any, and their position is past.
            for freeze in journal.waiting() {
                *freeze.content.lock() = Some(Err(mismatch.what.clone()));
            }
        }
    }

    fn read(&self, freeze: &Freeze) -> Result<Bytes, String> {
        let _reading = self.reading.lock();
        let is_snapshot = freeze.purpose == Purpose::Snapshot;
        if let Some(doubt) = self.doubt.get().filter(|it| it.refuses_snapshots && is_snapshot) {
            return Err(doubt.why.clone());
        }
        let mut second = self.settle();
        let content = freeze.content.lock().clone();
        match content.unwrap_or_else(|| Err("the state machine has failed".into()))? {
            Content::Fingerprint(fingerprint) => Ok(fingerprint.to_le_bytes().to_vec().into()),
            Content::Snapshot(snapshot, summary) => {
                self.is_checking.store(snapshot.len() > SMALL_BYTES, Relaxed);
                let is_current = self.journal.lock().has_batches_since(freeze.at);
                // It is freed first, so that there are never three copies.
                let outdated = is_current.then(|| take(&mut *second));
                drop((second, outdated));
                let checked =
                    self.check_snapshot(&snapshot, summary, is_current.then_some(freeze.at));
                self.is_checking.store(false, Relaxed);
                checked.map(|()| snapshot)
            }
        }
    }

    /// Decodes a snapshot, before it replaces entries of the log. The result is the next check copy.
    fn check_snapshot(
        &self,
        snapshot: &[u8],
        summary: Summary,
        at: Option<u64>,
    ) -> Result<(), String> {
        let decoded = catching(|| Replica::decode_again(snapshot, summary)).and_then(|it| it);
        let mut copy = decoded.map_err(|why| unstorable::<A>(&why))?;
        if let Some(at) = at.filter(|_| self.doubt().is_none()) {
            let (mut second, agrees) = self.catch_up(&mut copy, at, false);
            if let Err(mismatch) = agrees {
                drop(second);
                return Err(self.note_doubt(&mismatch.what, !self.has_snapshot.load(Relaxed)));
            }
            *second = Second::CheckCopy(copy);
        }
        self.has_snapshot.store(true, Relaxed);
        Ok(())
    }

    fn note_doubt(&self, what: &str, refuses_snapshots: bool) -> String {
        let why = format!(
            "a second copy of `{}`, which is what a restart would produce, {what}. Correct the program \
             before you restart it: rebuild the fields that are not serialized in \
             `App::after_restore`, and let `apply` use no clock, no other random numbers and not the \
             order of a HashMap",
            std::any::type_name::<A>()
        );
        self.doubt.get_or_init(|| Doubt { why, refuses_snapshots }).why.clone()
    }
}

/// How a copy has applied a batch differently.
struct Mismatch {
    what: String,
    is_half_changed: bool,
}

fn check<A: App>(batch: &Recorded, copy: &mut Replica<A>) -> Result<(), Mismatch> {
    let (what, is_half_changed) = match batch.replay(copy) {
        Ok(true) => return Ok(()),
        Ok(false) => ("gives other replies to", false),
        Err(_) => ("disagrees on a panic in", true),
    };
    let what = format!("{what} the commands up to entry {}", batch.last_entry);
    Err(Mismatch { what, is_half_changed })
}

fn fill<A: App>(freeze: &Freeze, original: &Replica<A>) {
    let content = catching(|| match freeze.purpose {
        Purpose::Snapshot => original.encode().map(|(bytes, it)| Content::Snapshot(bytes, it)),
        Purpose::Comparison => original.fingerprint().map(Content::Fingerprint),
    });
    *freeze.content.lock() = Some(content.and_then(|it| it).map_err(|why| unstorable::<A>(&why)));
}

struct Frozen<A: App> {
    copies: Arc<Copies<A>>,
    /// `None` after the first read.
    freeze: Option<Arc<Freeze>>,
    unread: Result<Bytes, String>,
}

impl<A: App> Snapshot for Frozen<A> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        if let Some(freeze) = self.freeze.take() {
            self.unread = self.copies.read(&freeze);
        }
        let unread = self.unread.as_mut().map_err(|why| io::Error::other(why.clone()))?;
        out.extend_from_slice(&unread.split_to(bytes_max.min(unread.len())));
        Ok(())
    }
}
