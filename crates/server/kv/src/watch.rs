//! The events for watchers: all changes since the compacted revision, in order.

use crate::key_value::{Event, EventKind, RangeEnd};
use crate::shared::{Pin, Shared};
use crate::store::arena::Cursor;
use crate::store::index::Entry;
use crate::store::record::Record;
use crate::store::{At, Copier, StoreState};
use crate::unloaded::Unloaded;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A call for the events of a range reads about this many records or keys at most.
const STEP_RECORDS: usize = 4096;

/// The most memory for the events of one revision, and again for their previous versions. Only a deletion can exceed it.
pub(crate) const REVISION_BYTES_MAX: usize = 64 << 20;
/// The approximate memory that an event takes on its way to a watcher, apart from its key and value.
const EVENT_BYTES: usize = 640;

/// All changes of one revision, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionEvents {
    /// The revision.
    pub revision: i64,
    /// The events, at least one.
    pub events: Vec<Event>,
}

/// The result of [`crate::Reader::events`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Events {
    /// Consecutive revisions, oldest first.
    pub revisions: Vec<Arc<RevisionEvents>>,
    /// The revision from which to continue.
    pub next_revision: i64,
    /// Whether the events of that revision can be read only [in parts](crate::Reader::revision_parts).
    pub is_next_too_large: bool,
}

/// The requested events have been compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("events before revision {compact_revision} have been compacted")]
pub struct Compacted {
    /// The oldest revision with events.
    pub compact_revision: i64,
}

/// Reads the events of all revisions in order. Events that it has not read are kept during a
/// compaction, so it should not wait for long.
///
/// Only a restored snapshot can remove events that it has not read.
pub struct Follower {
    shared: Arc<Shared>,
    /// Pins everything after the last revision that was read.
    pin: Pin,
    next_revision: i64,
}

impl Follower {
    /// Starts at the current revision. Until it reads, it serves no client, so what it keeps does not count as used.
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        let state = shared.state.read();
        let pin = shared.pin_for_member(&state, state.revision);
        Self { shared: Arc::clone(shared), pin, next_revision: state.revision + 1 }
    }

    /// The next revision to read.
    pub fn next_revision(&self) -> i64 {
        self.next_revision
    }

    /// The next events, like [`crate::Reader::events`]. If they were removed, or are too large, it fails, and continues
    /// from the current revision.
    pub fn read(&mut self, revisions_max: usize, bytes_max: usize) -> Result<Events, Compacted> {
        self.read_unloaded(revisions_max, bytes_max).map(Unloaded::load)
    }

    /// Reads the next events like [`Self::read`], without waiting for evicted values.
    pub fn read_unloaded(
        &mut self,
        revisions_max: usize,
        bytes_max: usize,
    ) -> Result<Unloaded<Events>, Compacted> {
        if self.next_revision > self.shared.revision() {
            return Ok(CopiedEvents::none(self.next_revision).into());
        }
        let state = self.shared.state.read();
        let read = if self.pin.is_outdated() {
            events(&state, self.next_revision, revisions_max, bytes_max)
        } else {
            Ok(events_left(&state, self.next_revision, revisions_max, bytes_max))
        };
        let read = read.and_then(|events| {
            let is_stuck = events.is_next_too_large && events.heads.is_empty();
            if is_stuck {
                Err(Compacted { compact_revision: events.next_revision + 1 })
            } else {
                Ok(events)
            }
        });
        self.next_revision = match &read {
            Ok(events) => events.next_revision,
            Err(_) => state.revision + 1,
        };
        self.pin = self.shared.pin(&state, self.next_revision - 1);
        read.map(Unloaded::from)
    }

    /// Continues from the current revision.
    pub fn skip(&mut self) {
        if self.shared.revision() >= self.next_revision {
            // The pin and the revision must be of one state, and a snapshot can replace it until here.
            *self = Self::new(&self.shared);
        }
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower")
            .field("next_revision", &self.next_revision)
            .finish_non_exhaustive()
    }
}

/// Reads one revision in parts. It does not keep that revision from being compacted.
pub struct RevisionParts {
    shared: Arc<Shared>,
    generation: i64,
    revision: i64,
    /// The next record. `None` after the last part.
    cursor: Option<Cursor>,
}

impl RevisionParts {
    pub(crate) fn new(shared: &Arc<Shared>, revision: i64) -> Self {
        let state = shared.state.read();
        let generation = shared.generation.load(Ordering::Acquire);
        let cursor = Some(state.versioned.arena.seek(revision));
        Self { shared: Arc::clone(shared), generation, revision, cursor }
    }

    /// The next events of a range, which may be none. They have about `bytes_max` with their previous versions.
    /// `None` after the last part.
    pub fn next_part(
        &mut self,
        key: &[u8],
        range_end: &[u8],
        bytes_max: usize,
    ) -> Result<Option<Unloaded<Events>>, Compacted> {
        let Some(mut cursor) = self.cursor.take() else { return Ok(None) };
        let state = self.shared.state.read();
        check_compacted(&state, self.revision)?;
        if self.shared.generation.load(Ordering::Acquire) != self.generation {
            return Err(Compacted { compact_revision: self.revision + 1 });
        }

        let end = RangeEnd::from_range_end(range_end);
        let mut events = CopiedEvents::none(self.revision);
        let (mut records, mut bytes) = (0, 0);
        while let Some((_, record, next)) = state.versioned.arena.log_record(cursor)
            && record.main == self.revision
        {
            if records == STEP_RECORDS || bytes >= bytes_max {
                self.cursor = Some(cursor);
                break;
            }
            if end.contains(key, record.key) {
                let previous = state.get(record.key, At::Revision(self.revision - 1));
                bytes += record.payload_bytes() + previous.map_or(0, |it| it.payload_bytes());
                events.push(&record);
            }
            records += 1;
            cursor = next;
        }
        Ok(Some(events.into()))
    }
}

impl fmt::Debug for RevisionParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevisionParts").field("revision", &self.revision).finish_non_exhaustive()
    }
}

pub(crate) fn events(
    state: &StoreState,
    from_revision: i64,
    revisions_max: usize,
    bytes_max: usize,
) -> Result<CopiedEvents, Compacted> {
    check_compacted(state, from_revision)?;
    Ok(events_left(state, from_revision, revisions_max, bytes_max))
}

fn check_compacted(state: &StoreState, revision: i64) -> Result<(), Compacted> {
    let compact_revision = state.compact_revision;
    if revision < compact_revision { Err(Compacted { compact_revision }) } else { Ok(()) }
}

/// The events from a revision on, which must not have been removed.
fn events_left(
    state: &StoreState,
    from_revision: i64,
    revisions_max: usize,
    bytes_max: usize,
) -> CopiedEvents {
    let mut events = CopiedEvents::none(from_revision.max(state.revision + 1));
    for record in log_from(state, from_revision) {
        if events.add(&record, revisions_max, bytes_max).is_break() {
            break;
        }
    }
    events
}

fn log_from(state: &StoreState, revision: i64) -> impl Iterator<Item = Record<'_>> {
    let arena = &state.versioned.arena;
    let first = arena.log_record(arena.seek(revision));
    std::iter::successors(first, |(.., next)| arena.log_record(*next)).map(|(_, record, _)| record)
}

/// The events of one range.
///
/// They can be found among all changes since the revision, or among the versions of the keys near which
/// something was written since. This reads the changes for as long as those keys would take, and then the
/// keys. If there are too many for one step, it reads only the changes.
pub(crate) fn range_events(
    state: &StoreState,
    key: &[u8],
    end: RangeEnd<'_>,
    from_revision: i64,
    bytes_max: usize,
) -> Result<CopiedEvents, Compacted> {
    check_compacted(state, from_revision)?;
    let visit = |visitor: &mut dyn FnMut(&[Entry]) -> ControlFlow<()>| {
        state.index.visit_written(&state.versioned, key, end, from_revision, visitor);
    };
    let mut keys = 0;
    visit(&mut |entries| {
        keys += entries.len();
        if keys > STEP_RECORDS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let mut events = CopiedEvents::none(from_revision.max(state.revision + 1));
    for (read, record) in log_from(state, from_revision).enumerate() {
        if read >= keys && events.last_revision() != Some(record.main) {
            if keys <= STEP_RECORDS {
                let mut entries = Vec::with_capacity(keys);
                visit(&mut |some| {
                    entries.extend_from_slice(some);
                    ControlFlow::Continue(())
                });
                events.add_versions(state, &entries, record.main, bytes_max);
                break;
            }
            if record.main > from_revision {
                events.next_revision = record.main;
                break;
            }
        }
        if end.contains(key, record.key) && events.add(&record, STEP_RECORDS, bytes_max).is_break()
        {
            break;
        }
    }
    Ok(events)
}

/// Events that were copied under the lock.
pub(crate) struct CopiedEvents {
    heads: Vec<(i64, Vec<EventKind>)>,
    copier: Copier,
    /// The size of the copies when the last revision began.
    bytes_before: usize,
    next_revision: i64,
    is_next_too_large: bool,
}

impl CopiedEvents {
    pub(crate) fn none(next_revision: i64) -> Self {
        Self {
            heads: Vec::new(),
            copier: Copier::default(),
            bytes_before: 0,
            next_revision,
            is_next_too_large: false,
        }
    }

    fn last_revision(&self) -> Option<i64> {
        self.heads.last().map(|(revision, _)| *revision)
    }

    /// Adds the next record, unless it begins a revision beyond the limits.
    fn add(
        &mut self,
        record: &Record<'_>,
        revisions_max: usize,
        bytes_max: usize,
    ) -> ControlFlow<()> {
        let is_full = self.heads.len() >= revisions_max || self.copier.bytes() >= bytes_max;
        if is_full && self.last_revision().is_some_and(|last| last != record.main) {
            self.next_revision = record.main;
            return ControlFlow::Break(());
        }

        let count = self.push(record);
        let bytes = count * EVENT_BYTES + self.copier.bytes() - self.bytes_before;
        if record.value.is_none() && bytes > REVISION_BYTES_MAX.max(bytes_max) {
            // The copies without a head are ignored.
            self.heads.pop();
            (self.next_revision, self.is_next_too_large) = (record.main, true);
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Adds the next record. Returns the number of events of its revision so far.
    fn push(&mut self, record: &Record<'_>) -> usize {
        if self.last_revision() != Some(record.main) {
            self.heads.push((record.main, Vec::with_capacity(1)));
            self.bytes_before = self.copier.bytes();
        }
        self.copier.push(record, true);
        let (_, kinds) = self.heads.last_mut().expect("the revision has a head");
        kinds.push(if record.value.is_some() { EventKind::Put } else { EventKind::Delete });
        kinds.len()
    }

    /// Adds the versions of these keys from a revision on, in the order in which they were written.
    fn add_versions(&mut self, state: &StoreState, entries: &[Entry], from: i64, bytes_max: usize) {
        let versioned = &state.versioned;
        let version = |key: usize, n| versioned.arena.record(versioned.get(entries[key], n));
        let next = |key: usize, n: usize| {
            let record = (n < versioned.len(entries[key])).then(|| version(key, n))?;
            Some(Reverse((record.main, record.sub, key, n)))
        };
        let first = |key| next(key, versioned.partition_point(entries[key], |it| it.main < from));
        let mut oldest: BinaryHeap<_> = (0..entries.len()).filter_map(first).collect();
        while let Some(Reverse((.., key, n))) = oldest.pop()
            && self.add(&version(key, n), STEP_RECORDS, bytes_max).is_continue()
        {
            oldest.extend(next(key, n + 1));
        }
    }
}

impl From<CopiedEvents> for Unloaded<Events> {
    fn from(
        CopiedEvents { heads, copier, next_revision, is_next_too_large, .. }: CopiedEvents,
    ) -> Self {
        Self::new(copier, move |kvs| {
            let mut kvs = kvs.into_iter();
            let revisions = heads.into_iter().map(|(revision, kinds)| {
                let events = kinds.into_iter().zip(&mut kvs).map(|(kind, kv)| Event { kind, kv });
                Arc::new(RevisionEvents { revision, events: events.collect() })
            });
            Events { revisions: revisions.collect(), next_revision, is_next_too_large }
        })
    }
}
