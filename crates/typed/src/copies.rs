//! The copies of the state, which give snapshots without a pause (ADR 10).
//!
//! One copy serves, and its *twin* applies each batch after it. Neither is decoded, except when the member
//! loads a snapshot. To freeze the state, the two change places, and the one that has answered is encoded.
//! A *check copy* is what a restart would produce: it is decoded from the last snapshot, and accompanies
//! the twin. If any of them disagree, snapshots are in doubt.

use crate::app::App;
use crate::journal::{Freeze, Journal, Purpose, Recorded};
use crate::panics::catching;
use crate::replica::{Inspect, Output, Replica, unstorable};
use bytes::Bytes;
use driftless_machine::{Failure, Snapshot};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::io;
use std::mem::{replace, swap};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The check copy of a larger snapshot applies only the commands that arrive while it is taken.
const CHECKED_BYTES_MAX: usize = 16 << 20;
/// With each batch, a twin that is behind applies this many.
const CATCH_UP_BATCHES: u64 = 3;

/// The copies of one member. Locks are taken in the order of the fields.
pub(crate) struct Copies<A: App> {
    /// Held while frozen states are computed.
    reading: Mutex<()>,
    /// Held while a batch is applied.
    place: Mutex<Place<A>>,
    /// `None` after a failure has left the state half changed.
    pub(crate) serving: RwLock<Option<Replica<A>>>,
    /// The consensus thread takes only this lock, which is never held for long.
    journal: Mutex<Journal>,
    /// Whether a restart would begin at a snapshot.
    has_snapshot: AtomicBool,
    doubt: OnceLock<Doubt>,
}

/// Where the twin is.
enum Place<A: App> {
    Here(Box<Twin<A>>),
    /// The reader of a frozen state has it.
    Away,
    /// It has disagreed with the copy that serves, which is then encoded while commands wait.
    Lost,
}

struct Twin<A: App> {
    replica: Replica<A>,
    check: Option<Replica<A>>,
    /// The position of both.
    at: u64,
    /// Whether it has served up to that position.
    has_answered: bool,
}

struct Doubt {
    why: String,
    /// The first snapshot was wrong, and the log alone restores the state. Otherwise, a restart begins
    /// at a snapshot anyway, and a newer one leaves fewer commands to be replayed wrongly.
    refuses_snapshots: bool,
}

impl<A: App> Copies<A> {
    pub(crate) fn new(serving: Replica<A>) -> Self {
        let twin = Twin { replica: Replica::default(), check: None, at: 0, has_answered: false };
        Self {
            reading: Mutex::new(()),
            place: Mutex::new(Place::Here(twin.into())),
            serving: RwLock::new(Some(serving)),
            journal: Mutex::default(),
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
        let mut place = self.place.lock();
        self.hold_frozen_states(&mut place);
        let mut serving = self.serving.write();
        let Some(replica) = serving.as_mut() else { return Ok(Vec::new()) };
        let mut output = Output::new(batch.commands.len(), inspect);
        let applied = replica.apply(batch.version, batch.tick, &batch.commands, &mut output);
        applied.inspect_err(|_| *serving = None)?;
        drop(serving);
        batch.reply_hash = output.hash;
        self.journal.lock().record(batch);
        if let Place::Here(twin) = &mut *place {
            let frozen_at = self.journal.lock().waiting().first().map_or(u64::MAX, |it| it.at);
            if !self.advance(twin, frozen_at.min(twin.at + CATCH_UP_BATCHES)) {
                *place = Place::Lost;
            }
        }
        if matches!(*place, Place::Lost) {
            self.journal.lock().forget_before(u64::MAX);
        }
        Ok(output.replies)
    }

    /// Replaces all copies with a snapshot.
    pub(crate) fn restore(&self, snapshot: &[u8]) -> Result<(), String> {
        let _reading = self.reading.lock();
        self.fill_frozen_states();
        let mut place = self.place.lock();
        *place = Place::Lost;
        let replica = Replica::decode(snapshot)?;
        // The old state is freed without the lock.
        let old = self.serving.write().replace(replica);
        drop(old);
        self.has_snapshot.store(true, Relaxed);
        let at = self.journal.lock().end();
        // Both are what a restart would produce.
        let twin =
            Twin { replica: Replica::decode(snapshot)?, check: None, at, has_answered: false };
        *place = Place::Here(twin.into());
        Ok(())
    }

    /// The current state, which is computed when it is read.
    pub(crate) fn freeze(self: &Arc<Self>, purpose: Purpose) -> Box<dyn Snapshot> {
        let freeze = Some(self.journal.lock().freeze(purpose));
        Box::new(Frozen { copies: self.clone(), freeze, unread: Ok(Bytes::new()) })
    }

    /// Lets the copy that serves step aside, if its state is frozen. A twin that is away or behind will
    /// stop at that position instead.
    fn hold_frozen_states(&self, place: &mut Place<A>) {
        let journal = self.journal.lock();
        let (end, waiting) = (journal.end(), journal.waiting());
        drop(journal);
        match place {
            Place::Here(twin) if twin.at == end && !twin.has_answered && !waiting.is_empty() => {
                if let Some(serving) = self.serving.write().as_mut() {
                    swap(serving, &mut twin.replica);
                    twin.has_answered = true;
                }
            }
            Place::Lost => {
                for freeze in waiting {
                    let serving = self.serving.read();
                    let content = match serving.as_ref().filter(|_| freeze.at == end) {
                        Some(replica) => self.content(freeze.purpose, replica, &mut None),
                        None => Err(self.doubt().unwrap_or("the state machine has failed").into()),
                    };
                    *freeze.content.lock() = Some(content);
                }
            }
            Place::Here(_) | Place::Away => {}
        }
    }

    /// Gives each frozen state its content. Commands do not wait meanwhile.
    fn fill_frozen_states(&self) {
        let mut place = self.place.lock();
        self.hold_frozen_states(&mut place);
        let Place::Here(mut twin) = replace(&mut *place, Place::Away) else {
            return *place = Place::Lost;
        };
        let is_usable = MutexGuard::unlocked(&mut place, || self.work_with(&mut twin));
        *place = if is_usable { Place::Here(twin) } else { Place::Lost };
        if !is_usable {
            self.hold_frozen_states(&mut place);
        }
    }

    /// Returns false if the twin has disagreed.
    fn work_with(&self, twin: &mut Twin<A>) -> bool {
        let mut is_large = false;
        let waiting = self.journal.lock().waiting();
        for freeze in waiting {
            if !self.advance(twin, freeze.at) {
                return false;
            }
            self.compare(twin);
            let content = self.content(freeze.purpose, &twin.replica, &mut twin.check);
            is_large |= content.as_ref().is_ok_and(|it| it.len() > CHECKED_BYTES_MAX);
            *freeze.content.lock() = Some(content);
        }
        if !self.catch_up(twin) {
            return false;
        }
        if is_large {
            self.compare(twin);
            twin.check = None;
            return self.catch_up(twin);
        }
        true
    }

    /// Brings the twin forward while it gains on the copy that serves. The next batches do the rest.
    fn catch_up(&self, twin: &mut Twin<A>) -> bool {
        let mut behind_before = u64::MAX;
        loop {
            let journal = self.journal.lock();
            let until = journal.waiting().first().map_or(journal.end(), |frozen| frozen.at);
            drop(journal);
            let behind = until - twin.at;
            if behind == 0 || behind >= replace(&mut behind_before, behind) {
                return true;
            }
            if !self.advance(twin, until) {
                return false;
            }
        }
    }

    /// Applies the batches up to a position. Returns false if the twin disagrees.
    fn advance(&self, twin: &mut Twin<A>, until: u64) -> bool {
        let batches = self.journal.lock().between(twin.at, until);
        for batch in &batches {
            let replies =
                || format!("other replies to the commands up to entry {}", batch.last_entry);
            if !batch.gives_same_replies(&mut twin.replica) {
                self.note_doubt(&format!("a second copy gives {}", replies()), false);
                return false;
            }
            if twin.check.take_if(|check| !batch.gives_same_replies(check)).is_some() {
                self.note_doubt(&format!("a restart would give {}", replies()), true);
            }
            (twin.at, twin.has_answered) = (twin.at + 1, false);
        }
        let needed_no_more = self.journal.lock().forget_before(twin.at);
        drop((batches, needed_no_more));
        true
    }

    fn compare(&self, twin: &mut Twin<A>) {
        let differs = |check: &mut Replica<A>| {
            catching(|| check.fingerprint() != twin.replica.fingerprint()) == Ok(true)
        };
        if twin.check.take_if(differs).is_some() {
            self.note_doubt("a restart would reach another state", true);
        }
    }

    /// A snapshot is decoded before it replaces entries of the log, and becomes the next check copy.
    fn content(
        &self,
        purpose: Purpose,
        replica: &Replica<A>,
        check: &mut Option<Replica<A>>,
    ) -> Result<Bytes, String> {
        let content = catching(|| {
            if purpose == Purpose::Comparison {
                return Ok(replica.fingerprint()?.to_le_bytes().to_vec().into());
            }
            // It is freed first, so that there are never four copies.
            *check = None;
            let (snapshot, summary) = replica.encode()?;
            let decoded = Replica::decode_again(&snapshot, summary)?;
            *check = self.doubt().is_none().then_some(decoded);
            Ok(snapshot)
        });
        content.and_then(|it| it).map_err(|why: String| unstorable::<A>(&why))
    }

    fn read(&self, freeze: &Freeze) -> Result<Bytes, String> {
        let _reading = self.reading.lock();
        self.fill_frozen_states();
        if freeze.purpose == Purpose::Snapshot
            && let Some(doubt) = self.doubt.get().filter(|doubt| doubt.refuses_snapshots)
        {
            return Err(doubt.why.clone());
        }
        let content = freeze.content.lock().clone().expect("all frozen states have one now")?;
        self.has_snapshot.fetch_or(freeze.purpose == Purpose::Snapshot, Relaxed);
        Ok(content)
    }

    fn note_doubt(&self, what: &str, is_of_snapshot: bool) {
        let why = format!(
            "the copies of `{}` disagree: {what}. Correct the program before you restart it: rebuild \
             the fields that are not serialized in `App::after_restore`, and let `apply` use no clock, \
             no other random numbers and not the order of a HashMap",
            std::any::type_name::<A>()
        );
        let refuses_snapshots = is_of_snapshot && !self.has_snapshot.load(Relaxed);
        self.doubt.get_or_init(|| Doubt { why, refuses_snapshots });
    }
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
