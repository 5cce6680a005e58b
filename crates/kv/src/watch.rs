//! The events for watchers: all changes since the compacted revision, in order.

use crate::key_value::{Event, EventKind};
use crate::shared::{Pin, Shared};
use crate::store::arena::Cursor;
use crate::store::{Copier, StoreState};
use crate::unloaded::Unloaded;
use std::fmt;
use std::sync::Arc;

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
    /// Starts at the current revision.
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        let state = shared.state.read();
        let pin = shared.pin(&state, state.revision);
        Self { shared: Arc::clone(shared), pin, next_revision: state.revision + 1 }
    }

    /// The next revision to read.
    pub fn next_revision(&self) -> i64 {
        self.next_revision
    }

    /// The next events, like [`crate::Reader::events`]. If they were removed, it continues
    /// from the current revision.
    pub fn read(&mut self, revisions_max: usize, bytes_max: usize) -> Result<Events, Compacted> {
        self.read_unloaded(revisions_max, bytes_max).map(Unloaded::load)
    }

    /// The same without waiting for evicted values.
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
        self.next_revision = match &read {
            Ok(events) => events.next_revision,
            Err(_) => state.revision + 1,
        };
        self.pin = self.shared.pin(&state, self.next_revision - 1);
        read.map(Unloaded::from)
    }

    /// Continues from the current revision.
    pub fn skip(&mut self) {
        let revision = self.shared.revision();
        if revision >= self.next_revision {
            let state = self.shared.state.read();
            self.pin = self.shared.pin(&state, revision);
            self.next_revision = revision + 1;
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

pub(crate) fn events(
    state: &StoreState,
    from_revision: i64,
    revisions_max: usize,
    bytes_max: usize,
) -> Result<CopiedEvents, Compacted> {
    if from_revision < state.compact_revision {
        return Err(Compacted { compact_revision: state.compact_revision });
    }
    Ok(events_left(state, from_revision, revisions_max, bytes_max))
}

/// The events from a revision on, which must not have been removed.
fn events_left(
    state: &StoreState,
    from_revision: i64,
    revisions_max: usize,
    bytes_max: usize,
) -> CopiedEvents {
    // This is the next revision unless some events are left.
    let mut next_revision = from_revision.max(state.revision + 1);
    let mut heads: Vec<(i64, Vec<EventKind>)> = Vec::new();
    let mut copier = Copier::default();
    let mut cursor: Cursor = state.versioned.arena.seek(from_revision);
    while let Some((_, record, next)) = state.versioned.arena.log_record(cursor) {
        cursor = next;
        let kind = if record.value.is_some() { EventKind::Put } else { EventKind::Delete };
        match heads.last_mut() {
            Some((revision, kinds)) if *revision == record.main => kinds.push(kind),
            _ => {
                if !heads.is_empty()
                    && (heads.len() >= revisions_max || copier.bytes() >= bytes_max)
                {
                    next_revision = record.main;
                    break;
                }
                heads.push((record.main, vec![kind]));
            }
        }
        copier.push(&record, true);
    }
    CopiedEvents { heads, copier, next_revision }
}

/// Events that were copied under the lock.
pub(crate) struct CopiedEvents {
    heads: Vec<(i64, Vec<EventKind>)>,
    copier: Copier,
    next_revision: i64,
}

impl CopiedEvents {
    pub(crate) fn none(next_revision: i64) -> Self {
        Self { heads: Vec::new(), copier: Copier::default(), next_revision }
    }
}

impl From<CopiedEvents> for Unloaded<Events> {
    fn from(CopiedEvents { heads, copier, next_revision }: CopiedEvents) -> Self {
        Self::new(copier, move |kvs| {
            let mut kvs = kvs.into_iter();
            let revisions = heads.into_iter().map(|(revision, kinds)| {
                let events = kinds.into_iter().zip(&mut kvs).map(|(kind, kv)| Event { kind, kv });
                Arc::new(RevisionEvents { revision, events: events.collect() })
            });
            Events { revisions: revisions.collect(), next_revision }
        })
    }
}
