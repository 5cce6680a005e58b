//! The copies of the state, which give snapshots without a pause (ADR 10).
//!
//! One copy serves, and its *twin* applies each batch after it. Neither is decoded, except when the
//! member loads a snapshot. To freeze the state, the two change places, and the copy that has
//! answered is encoded. A *check copy* is what a restart would produce: it is decoded from the last
//! snapshot, and accompanies the twin. If any of them disagree, snapshots are in doubt.

use crate::app::App;
use crate::feed::Feed;
use crate::journal::{Freeze, Journal, Purpose, Recorded};
use crate::panics::catching;
use crate::replica::{Inspect, Output, Replica, unstorable};
use bytes::Bytes;
use driftless_machine::{Batch, Failure, Snapshot, Tick};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::io;
use std::mem::{replace, swap, take};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The check copy of a larger snapshot applies only the commands that arrive while it is taken.
const CHECKED_BYTES_MAX: usize = 16 << 20;
/// A larger batch is recorded as several, so that no command waits long for a twin that is behind.
const PART_COMMANDS_MAX: usize = 64;
/// For each batch that is recorded, a twin that is behind applies this many.
const CATCH_UP_FACTOR: u64 = 3;
const FAILED: &str = "the state machine has failed";

/// The copies of one member. Locks are taken in the order of the fields.
pub(crate) struct Copies<A: App> {
    /// Held while frozen states are computed.
    reading: Mutex<()>,
    /// Held while a batch is applied.
    place: Mutex<Place<A>>,
    /// `None` after a failure has left the state half changed.
    pub(crate) serving: RwLock<Option<Replica<A>>>,
    /// The events of the copy that serves.
    pub(crate) feed: Arc<Feed>,
    /// The consensus thread takes only this lock, which is never held for long.
    journal: Mutex<Journal>,
    /// Whether a restart would begin at a snapshot.
    has_snapshot: AtomicBool,
    /// Whether a check copy has disagreed.
    replays_wrongly: AtomicBool,
    /// The first evidence that snapshots may be wrong.
    pub(crate) doubt: Arc<OnceLock<String>>,
}

/// The location of the twin.
enum Place<A: App> {
    Here(Box<Twin<A>>),
    /// The reader of a frozen state has the twin.
    Away,
    /// The twin has disagreed with the copy that serves, which is then encoded while
    /// commands wait.
    Lost,
}

struct Twin<A: App> {
    replica: Replica<A>,
    check: Option<Replica<A>>,
    /// Whether it has served up to its position.
    has_answered: bool,
}

impl<A: App> Copies<A> {
    pub(crate) fn new(serving: Replica<A>) -> Self {
        let twin = Twin { replica: Replica::default(), check: None, has_answered: false };
        Self {
            reading: Mutex::new(()),
            place: Mutex::new(Place::Here(twin.into())),
            serving: RwLock::new(Some(serving)),
            feed: Arc::default(),
            journal: Mutex::default(),
            has_snapshot: AtomicBool::new(false),
            replays_wrongly: AtomicBool::new(false),
            doubt: Arc::default(),
        }
    }

    /// Applies a batch, and returns its replies.
    pub(crate) fn apply(
        &self,
        (version, mut tick): (u32, Option<Tick>),
        batch: &Batch<'_>,
        inspect: Option<&Inspect<A>>,
    ) -> Result<Vec<Bytes>, Failure> {
        let mut place = self.place.lock();
        self.hold_frozen_states(&mut place);
        let mut serving = self.serving.write();
        let Some(replica) = serving.as_mut() else { return Ok(Vec::new()) };
        let mut output = Output::new(batch.commands.len(), inspect);
        output.feed = Some(&self.feed);
        let parts = batch.commands.chunks(PART_COMMANDS_MAX);
        let count = parts.len().max(1);
        for commands in parts.chain([&[][..]]).take(count) {
            let tick = tick.take();
            if let Err(failure) = replica.apply(version, tick, commands, &mut output) {
                *serving = None;
                return Err(failure);
            }
            let (commands, reply_hash) = (commands.to_vec(), take(&mut output.hash));
            let last_entry = batch.through.index;
            let part = Recorded { version, tick, commands, last_entry, reply_hash };
            self.journal.lock().record(part);
        }
        let steps = replica.steps;
        // A subscriber that wakes up must find the state unlocked.
        drop(serving);
        self.feed.advance(steps);
        if let Place::Here(twin) = &mut *place
            && !self.advance(twin, CATCH_UP_FACTOR * count as u64)
        {
            *place = Place::Lost;
        }
        if matches!(*place, Place::Lost) {
            let _skipped = self.journal.lock().skip();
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
        let steps = replica.steps;
        // The old state is freed without the lock.
        let old = self.serving.write().replace(replica);
        self.feed.restart(steps);
        drop(old);
        self.has_snapshot.store(true, Relaxed);
        let _skipped = self.journal.lock().skip();
        // Both are what a restart would produce.
        let twin = Twin { replica: Replica::decode(snapshot)?, check: None, has_answered: false };
        *place = Place::Here(twin.into());
        Ok(())
    }

    /// The current state, which is computed when it is read.
    pub(crate) fn freeze(self: &Arc<Self>, purpose: Purpose) -> Box<dyn Snapshot> {
        let freeze = Some(self.journal.lock().freeze(purpose));
        Box::new(Frozen { copies: self.clone(), purpose, freeze, unread: Ok(Bytes::new()) })
    }

    /// Lets the copy that serves step aside, if its state is frozen. A twin that is away or behind will
    /// stop at that position instead.
    fn hold_frozen_states(&self, place: &mut Place<A>) {
        let journal = self.journal.lock();
        let (end, is_level) = (journal.end(), journal.is_empty());
        drop(journal);
        match place {
            Place::Here(twin) if is_level && !twin.has_answered && self.next_frozen().is_some() => {
                if let Some(serving) = self.serving.write().as_mut() {
                    swap(serving, &mut twin.replica);
                    twin.has_answered = true;
                }
            }
            Place::Lost => {
                while let Some(freeze) = self.next_frozen() {
                    let serving = self.serving.read();
                    let content = match serving.as_ref().filter(|_| freeze.at == end) {
                        Some(replica) => self.content(freeze.purpose, replica, &mut None),
                        None => Err(self.doubt.get().map_or(FAILED, String::as_str).into()),
                    };
                    *freeze.content.lock() = Some(content);
                }
            }
            Place::Here(_) | Place::Away => {}
        }
    }

    fn next_frozen(&self) -> Option<Arc<Freeze>> {
        self.journal.lock().next_frozen()
    }

    fn backlog(&self) -> u64 {
        self.journal.lock().backlog()
    }

    /// Gives each frozen state its content. Commands continue meanwhile.
    fn fill_frozen_states(&self) {
        let mut place = self.place.lock();
        // A twin that is still behind takes turns with the commands. If it left now, a busy member's
        // backlog could grow with each snapshot.
        while let Place::Here(twin) = &mut *place
            && self.backlog() > 0
        {
            if !self.advance(twin, 1) {
                *place = Place::Lost;
            }
            MutexGuard::bump(&mut place);
        }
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
        while let Some(freeze) = self.next_frozen() {
            if !self.advance(twin, u64::MAX) {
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
            let behind = self.backlog();
            if behind == 0 || behind >= replace(&mut behind_before, behind) {
                return true;
            }
            if !self.advance(twin, behind) {
                return false;
            }
        }
    }

    /// Applies up to `count` batches of the backlog. Returns false if the twin disagrees.
    fn advance(&self, twin: &mut Twin<A>, count: u64) -> bool {
        for batch in (0..count).map_while(|_| self.journal.lock().take()) {
            let replies =
                || format!("other replies to the commands up to entry {}", batch.last_entry);
            if !batch.gives_same_replies(&mut twin.replica) {
                self.note_doubt(&format!("a second copy gives {}", replies()), false);
                return false;
            }
            if twin.check.take_if(|check| !batch.gives_same_replies(check)).is_some() {
                self.note_doubt(&format!("a restart would give {}", replies()), true);
            }
            twin.has_answered = false;
        }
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
            *check = self.doubt.get().is_none().then_some(decoded);
            Ok(snapshot)
        });
        content.and_then(|it| it).map_err(|why: String| unstorable::<A>(&why))
    }

    fn read(&self, freeze: &Freeze) -> Result<Bytes, String> {
        let _reading = self.reading.lock();
        self.fill_frozen_states();
        freeze.content.lock().clone().expect("all frozen states have one now")
    }

    /// Fails if the log alone restores the state, and a snapshot would not. Once a restart begins at a
    /// snapshot anyway, a newer one leaves fewer commands to be replayed wrongly.
    fn may_replace_log(&self) -> Result<(), String> {
        let is_refused = self.replays_wrongly.load(Relaxed) && !self.has_snapshot.load(Relaxed);
        self.doubt.get().filter(|_| is_refused).cloned().map_or(Ok(()), Err)
    }

    fn note_doubt(&self, what: &str, is_of_snapshot: bool) {
        let why = format!(
            "the copies of `{}` disagree: {what}. Fix the program before you restart it: rebuild \
             the fields that are not serialized in `App::after_restore`, and let `apply` use no clock, \
             no other random numbers and not the order of a HashMap",
            std::any::type_name::<A>()
        );
        self.doubt.get_or_init(|| why);
        self.replays_wrongly.fetch_or(is_of_snapshot, Relaxed);
    }
}

struct Frozen<A: App> {
    copies: Arc<Copies<A>>,
    purpose: Purpose,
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
        if self.purpose == Purpose::Snapshot {
            // The evidence can arrive while the snapshot is written.
            self.copies.may_replace_log().map_err(io::Error::other)?;
            self.copies.has_snapshot.fetch_or(unread.is_empty(), Relaxed);
        }
        out.extend_from_slice(&unread.split_to(bytes_max.min(unread.len())));
        Ok(())
    }
}
