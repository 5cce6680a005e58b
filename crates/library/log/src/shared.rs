//! The log of a host with many groups, which come and go, and of which most are quiet.
//!
//! Segments are recycled oldest first, so one group with an old entry would keep all later segments.
//! When the log exceeds its limit, the groups in the oldest segment must leave it: by a snapshot, or
//! by writing their entries again at the end of the log.

use crate::api::{Record, SnapshotMeta};
use crate::disk::Disk;
use crate::error::AppendError;
use crate::group::COPY;
use crate::log::{Item, Log};
use crate::notes::Notes;
use driftless_raft::{GroupId, Index, Position};

/// The log may always have this many segments, unless the disk is filling up.
const SEGMENTS_MIN: u64 = 4;
/// The space for the newest hard state, base and note of a group.
const GROUP_BYTES: u64 = 512;
/// Entries up to this size cost less to rewrite than a snapshot file does.
const SMALL_BYTES: u64 = 4096;

/// A log with the operations that only a host of many groups needs.
pub struct SharedLog<D: Disk> {
    /// The log, for the operations that a single group needs too.
    pub inner: Log<D>,
}

/// The arguments of [`Log::compact`] for one group.
#[derive(Debug)]
pub struct Compaction {
    /// The group, which must exist.
    pub group: GroupId,
    /// Its newest snapshot, which is durable.
    pub snapshot: SnapshotMeta,
    /// The last entry that may be removed.
    pub through: Position,
}

/// A group that *pins* the oldest segment: the segment cannot be recycled while it has these entries.
#[derive(Clone, Copy, Debug)]
pub struct Pin {
    /// The group.
    pub group: GroupId,
    /// Its last entry in that segment.
    pub through: Index,
    /// Whether its entries are few enough to be rewritten in any case.
    pub is_small: bool,
    /// Whether it keeps entries that its snapshot covers. Then it cannot be rewritten.
    pub retains_entries: bool,
}

impl<D: Disk> SharedLog<D> {
    /// Appends records like [`Log::append`], and then `notes`, with one sync.
    pub fn append(&mut self, records: &[Record], notes: &Notes) -> Result<(), AppendError> {
        let mut items: Vec<Item<'_>> = records.iter().map(Item::Record).collect();
        if !notes.is_empty() {
            items.push(Item::Notes(notes.as_bytes()));
        }
        if items.is_empty() {
            return Ok(());
        }
        self.inner.append_items(&items)?;
        self.inner.note_segment();
        self.inner.fill_ahead()
    }

    /// The note of `group`; no bytes if it has none.
    pub fn note(&self, group: GroupId) -> &[u8] {
        let note = self.inner.groups.get(&group).and_then(|group| group.note.as_ref());
        note.map_or(&[], |note| &note.bytes)
    }

    /// Does [`Log::compact`] for several groups, with one sync.
    pub fn compact(&mut self, compactions: &[Compaction]) -> Result<(), AppendError> {
        let records: Vec<Record> = compactions
            .iter()
            .filter_map(|Compaction { group, snapshot, .. }| {
                self.inner.record_of_base(*group, snapshot)
            })
            .collect();
        self.append(&records, &Notes::default())?;
        for compaction in compactions {
            self.release(compaction.group, compaction.through.index);
        }
        self.recycle()
    }

    /// Drops the entries of `group` up to `through`, as far as its snapshot covers them.
    pub fn release(&mut self, group: GroupId, through: Index) {
        if let Some(group) = self.inner.groups.get_mut(&group) {
            group.release(through);
        }
    }

    /// Recycles the segments that no group needs. On a full disk, the next call tries again.
    pub fn recycle(&mut self) -> Result<(), AppendError> {
        match self.inner.recycle() {
            Err(AppendError::Full { .. }) => Ok(()),
            other => other,
        }
    }

    /// The size of the rewritten entries that no snapshot has replaced since.
    pub fn rewritten_bytes(&self) -> u64 {
        self.inner.totals().rewritten_bytes
    }

    /// Whether the oldest segment should be freed. The limit is twice the size of the data that
    /// freeing all segments would write. So snapshots and rewrites add at most half to the writes.
    pub fn is_oversized(&self, is_disk_filling: bool) -> bool {
        let log = &self.inner;
        // The active segment cannot be freed.
        if log.segments.len() == 1 {
            return false;
        }
        let rewritten = self.rewritten_bytes() + GROUP_BYTES * log.groups.len() as u64;
        let allowed = if is_disk_filling {
            log.active().len
        } else {
            SEGMENTS_MIN * log.options.segment_len() + 2 * log.newest_snapshot_bytes()
        };
        log.used_bytes() > allowed + 2 * rewritten
    }

    /// The groups with entries in the oldest segment, in the order of their IDs.
    pub fn pins(&self) -> Vec<Pin> {
        let oldest = self.inner.segments.front().map_or(0, |segment| segment.id);
        let mut pins = Vec::new();
        for (&group, held) in &self.inner.groups {
            if group != COPY
                && let Some(through) = held.last_in_segment(oldest)
            {
                pins.push(Pin {
                    group,
                    through,
                    is_small: held.has_at_most(SMALL_BYTES),
                    retains_entries: held.retains_entries(),
                });
            }
        }
        pins
    }
}
