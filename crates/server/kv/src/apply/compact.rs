//! Compaction. It takes effect immediately, and releases memory gradually.
//!
//! Compaction sets `compact_revision`, and older revisions can no longer be read. Versions
//! that became unreadable are removed in small steps with later commands. The steps follow the
//! log of records: a version that is obsolete at the compacted revision was replaced by a
//! record up to that revision. So the work depends on the number of compacted revisions, not
//! on the number of keys.

use crate::cost::BYTES_PER_KEY;
use crate::reply::{ApplyError, CompactionResponse};
use crate::store::arena::Cursor;
use crate::store::index::Packing;
use crate::store::record::Record;
use crate::store::value::ValueBuffer;
use crate::store::{StoreState, Sweep};

/// Maximum number of versions of one key that are removed in one step.
const TRIM_MAX: usize = 64;
/// Releasing a segment costs as much as checking this many records.
const FREE_COST: usize = 64;
/// Trimming the extent of a segment costs as much as checking this many records.
const TRIM_PAGES_COST: usize = 16;

/// The versions that are being read, and must not be removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pinned {
    /// The oldest revision.
    pub(crate) oldest_revision: i64,
    /// The oldest revision that a client reads.
    pub(crate) oldest_of_clients: i64,
    /// Whether versions must keep their locations.
    pub(crate) has_locations: bool,
}

impl StoreState {
    /// Executes a compaction.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<CompactionResponse, ApplyError> {
        if revision <= self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        if revision > self.revision {
            return Err(ApplyError::FutureRev);
        }
        self.compact_revision = revision;
        Ok(CompactionResponse { revision: self.revision })
    }

    /// Removes unreadable versions, except those that are being read: checks about `records`
    /// records. Returns whether there may be more to do.
    pub(crate) fn sweep(&mut self, records: usize, pinned: Pinned) -> bool {
        let horizon = self.compact_revision.min(pinned.oldest_revision);
        let mut budget = records;
        let from = self.versioned.arena.clamp(self.sweep.cursor);
        let cursor = self.trim_records(from, horizon, horizon, &mut budget);
        // The records of the horizon replace versions too, but must be checked again later.
        let edge =
            self.trim_records(cursor.max(self.sweep.edge), horizon + 1, horizon, &mut budget);
        (self.sweep.cursor, self.sweep.edge) = (cursor, edge);
        self.versioned.arena.settle(horizon, cursor);
        self.count_held(horizon, self.compact_revision.min(pinned.oldest_of_clients), &mut budget);
        while budget > 0 && self.versioned.arena.trim_next() {
            budget = budget.saturating_sub(TRIM_PAGES_COST);
        }
        while budget > 0 && !pinned.has_locations && self.evacuate(&mut budget) {}
        while budget > 0 && self.pack() {
            budget -= 1;
        }
        budget == 0
    }

    /// Whether no further version or page becomes obsolete while `horizon` is pinned.
    pub(crate) fn has_swept(&self, horizon: i64) -> bool {
        let arena = &self.versioned.arena;
        let has_passed = |cursor: Cursor, until: i64| {
            arena.log_record(arena.clamp(cursor)).is_none_or(|(_, next, _)| next.main >= until)
        };
        let Sweep { cursor, edge, .. } = self.sweep;
        has_passed(cursor, horizon)
            && has_passed(cursor.max(edge), horizon + 1)
            && !arena.has_untrimmed()
    }

    /// Trims the keys of the records from `cursor` until a revision. Returns the position after them.
    fn trim_records(
        &mut self,
        mut cursor: Cursor,
        until: i64,
        horizon: i64,
        budget: &mut usize,
    ) -> Cursor {
        let mut key = std::mem::take(&mut self.sweep.key);
        while *budget > 0
            && let Some((location, record, next)) = self.versioned.arena.log_record(cursor)
            && record.main < until
        {
            *budget -= 1;
            key.clear();
            key.extend_from_slice(record.key);
            // Only a key's first version and its deletion change the counts.
            if record.version <= 1 {
                self.index.forget_counts(&key, horizon);
            }
            // A first version replaces nothing. An obsolete one was removed with all before it.
            if record.version != 1 && !self.versioned.arena.is_obsolete(location) {
                self.trim(&key, horizon);
            }
            cursor = next;
        }
        self.sweep.key = key;
        cursor
    }

    /// Counts the versions that are readable at `horizon`, which a snapshot has pinned, but not from `needed_from` on.
    /// Otherwise a long snapshot would fill the quota with compacted history.
    fn count_held(&mut self, horizon: i64, needed_from: i64, budget: &mut usize) {
        let Self { index, versioned, sweep: Sweep { held, edge, .. }, .. } = self;

        // If any budget is left, the removal has passed the horizon.
        held.cursor = versioned.arena.clamp(held.cursor.max(*edge));
        while *budget > 0
            && needed_from > horizon
            && let Some((location, record, next)) = versioned.arena.log_record(held.cursor)
            && record.main <= needed_from
        {
            *budget -= 1;
            held.cursor = next;
            let entry = index.get(versioned, record.key).expect("a pinned record is in the index");
            let order = (record.main, record.sub);
            let earlier = versioned.partition_point(entry, |it| (it.main, it.sub) < order);

            // A deletion is counted with the version that it replaces, and not again.
            let replaced = earlier.checked_sub(1).map(|n| versioned.get(entry, n));
            let replaced = replaced.filter(|it| versioned.arena.record(*it).value.is_some());
            let deletion = record.value.is_none().then_some(location);
            for version in replaced.into_iter().chain(deletion) {
                held.records += 1;
                held.bytes += versioned.arena.size(version);
            }
        }
    }

    /// Releases the memory of one unused list of versions.
    fn pack(&mut self) -> bool {
        match self.versioned.pack() {
            Packing::Done => return false,
            Packing::More => {}
            Packing::Move(key) => {
                self.index.update(&mut self.versioned, &key, |versioned, entry| {
                    (entry.map(|entry| versioned.move_history(entry)), ())
                });
            }
        }
        true
    }

    /// Removes the versions of a key that are not readable from `horizon` on.
    fn trim(&mut self, key: &[u8], horizon: i64) {
        let (records, bytes) =
            (self.versioned.arena.live_records(), self.versioned.arena.bytes().1);
        self.index.update(&mut self.versioned, key, |versioned, entry| {
            let left = entry.and_then(|entry| {
                let garbage = versioned.retained(entry, horizon, i64::MAX).start;
                versioned.drop_oldest(entry, garbage.min(TRIM_MAX))
            });
            (left, ())
        });

        // The held versions are the oldest ones, so they are removed first.
        let (arena, held) = (&self.versioned.arena, &mut self.sweep.held);
        held.records = held.records.saturating_sub(records - arena.live_records());
        held.bytes = held.bytes.saturating_sub(bytes - arena.bytes().1);
    }

    /// Moves the readable records of a sparse segment, then releases it. Returns whether there
    /// may be more to do.
    fn evacuate(&mut self, budget: &mut usize) -> bool {
        let arena = &mut self.versioned.arena;
        let Some((segment, mut offset)) =
            self.sweep.evacuating.take().or_else(|| arena.next_sparse().map(|next| (next, 0)))
        else {
            return false;
        };
        let mut key = std::mem::take(&mut self.sweep.key);
        let mut bytes = ValueBuffer::default();
        while *budget > 0 && !self.versioned.arena.is_garbage(segment) {
            let arena = &self.versioned.arena;
            let (location, record, next) =
                arena.record_at(segment, offset).expect("the segment has more readable records");
            offset = next;
            if self.versioned.arena.is_obsolete(location) {
                *budget -= 1;
                continue;
            }
            *budget = budget.saturating_sub(1 + record.payload_bytes() / BYTES_PER_KEY);
            let order = (record.main, record.sub);
            key.clear();
            key.extend_from_slice(record.key);
            self.index.update(&mut self.versioned, &key, |versioned, entry| {
                let Some(entry) = entry else { return (None, ()) };
                let n = versioned.partition_point(entry, |r| (r.main, r.sub) < order);
                if n == versioned.len(entry) || versioned.get(entry, n) != location {
                    return (Some(entry), ());
                }
                bytes.bytes_mut().clear();
                versioned.arena.record(location).encode(&mut bytes);
                let (record, _) =
                    Record::decode(bytes.load()).expect("the record was encoded above");
                let moved = versioned.arena.append_copy(&record, location);
                versioned.arena.mark_obsolete(location);
                (Some(versioned.relocate(entry, n, moved)), ())
            });
        }
        self.sweep.key = key;
        if self.versioned.arena.is_garbage(segment) {
            self.versioned.arena.free(segment);
            *budget = budget.saturating_sub(FREE_COST);
        } else {
            self.sweep.evacuating = Some((segment, offset));
        }
        true
    }
}
