//! The payloads of entries. The Raft algorithm handles only positions. The payloads of the
//! entries in a step are stored here before the step. The entries that the step persists become a
//! record, which the log, replication and the state machine share.

use crate::storage::cache::{CachedEntries, EntryCache};
use bytes::Bytes;
use driftless_codec::membership::encode_membership;
use driftless_codec::{Entries, Entry, EntryKind};
use driftless_log::{Record, SnapshotMeta};
use driftless_raft::{GroupId, Index, Persist, Position, Source, TermRange};

/// The payloads in the log of one member, as far as they are in memory.
#[derive(Debug)]
pub struct Payloads {
    group: GroupId,
    pub(crate) cache: EntryCache,
    /// The entries of the current step: those of a proposal, or those of a received append.
    offered: Entries,
}

impl Payloads {
    /// Creates a store for a cluster whose state machine has applied nothing yet. It keeps the
    /// entries that are not yet durable and applied. For followers, it also keeps as many older
    /// entries as fit into `bytes_max`.
    pub(crate) fn new(group: GroupId, bytes_max: usize) -> Self {
        Self { group, cache: EntryCache::new(bytes_max), offered: Entries::NONE }
    }

    /// To be called before a step, with the entries that it proposes (their positions do not
    /// matter yet) or those of the append that it receives.
    #[inline]
    pub(crate) fn offer(&mut self, entries: Entries) {
        self.offered = entries;
    }

    /// To be called after a step. Drops the entries that it did not accept.
    #[inline]
    pub(crate) fn end_offer(&mut self) {
        self.offered = Entries::NONE;
    }

    /// The number of offered entries.
    pub(crate) fn offered(&self) -> usize {
        self.offered.len()
    }

    /// Returns the record that a step wants to persist, with the payloads of its entries. From
    /// now on, these can be read from this store. `applied` is the last entry that the state
    /// machine has applied.
    ///
    /// # Panics
    ///
    /// If the step persists other entries than were offered.
    pub(crate) fn record(&mut self, persist: &Persist, applied: Index) -> Record {
        let &Persist { hard_state, truncate_from, ref runs, ref source, .. } = persist;
        if let Some(from) = truncate_from {
            self.cache.truncate_from(from);
        }
        let (snapshot, entries) = match source {
            Source::Proposal => {
                self.offered.place(runs);
                (None, self.offered.take())
            }
            Source::Append { .. } => {
                // The log may already contain the first of the entries.
                drop_before(runs, &mut self.offered);
                (None, self.offered.take())
            }
            Source::Snapshot { last, membership } => {
                self.cache.reset(applied);
                let membership = (**membership).clone();
                (Some(Box::new(SnapshotMeta { last: *last, membership })), Entries::NONE)
            }
            Source::HardState | Source::Noop | Source::Membership => (None, own_entries(persist)),
        };
        self.cache.push(entries.clone());
        Record { group: self.group, hard_state, truncate_from, snapshot, entries }
    }

    /// The entries from `first` to `last`, as many as fit into `bytes_max` but at least one.
    /// `None` if `first` is not in memory.
    #[inline]
    pub(crate) fn range(
        &self,
        first: Index,
        last: Index,
        bytes_max: u64,
    ) -> Option<CachedEntries<'_>> {
        self.cache.range(first, last, bytes_max)
    }

    /// Records that the state machine has applied entries up to `through`.
    #[inline]
    pub(crate) fn mark_applied(&mut self, through: Index) {
        self.cache.mark_applied(through);
    }

    /// Drops the oldest entries while the store is too large, but none after `through`, which are
    /// not yet both durable and applied.
    #[inline]
    pub(crate) fn evict(&mut self, through: Index) {
        self.cache.evict(through);
    }

    /// The size of the entries that are not applied yet, in bytes.
    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.cache.unapplied_bytes()
    }
}

/// The entries that the algorithm appends by itself.
fn own_entries(persist: &Persist) -> Entries {
    let mut entries: Entries = match persist.source {
        Source::Noop => new_entry(EntryKind::Noop, Bytes::new()).into(),
        Source::Membership => persist
            .memberships
            .iter()
            .map(|entry| new_entry(EntryKind::Membership, encode_membership(&entry.membership)))
            .collect(),
        _ => Entries::NONE,
    };
    entries.place(&persist.runs);
    entries
}

/// Removes the entries before `runs`. The entries must have their positions.
fn drop_before(runs: &[TermRange], entries: &mut Entries) {
    let first = runs.first().map_or(Index(u64::MAX), |run| run.first);
    if entries.first().is_some_and(|entry| entry.position.index < first) {
        let before = entries.partition_point(|entry| entry.position.index < first);
        *entries = entries.part(before..entries.len());
    }
    let count: u64 = runs.iter().map(TermRange::count).sum();
    assert_eq!(count, entries.len() as u64, "all entries to persist were offered");
    debug_assert!(have_positions(runs, entries), "the entries have the persisted positions");
}

fn have_positions(runs: &[TermRange], entries: &[Entry]) -> bool {
    let of = |run: &TermRange| {
        let term = run.term;
        (run.first.0..=run.last.0).map(move |index| Position { term, index: Index(index) })
    };
    entries.iter().map(|entry| entry.position).eq(runs.iter().flat_map(of))
}

/// An entry that has no position in the log yet.
pub(crate) fn new_entry(kind: EntryKind, payload: Bytes) -> Entry {
    Entry { position: Position::ZERO, kind, payload }
}
