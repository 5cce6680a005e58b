//! The log of a host with many groups, which come and go, and of which most are quiet.
//!
//! Segments are recycled oldest first, so one group with an old entry would keep all later segments.
//! When the log exceeds its limit, the groups in the oldest segment must leave it: by a snapshot, or
//! by writing their entries again at the end of the log.

use crate::api::{Record, SnapshotMeta};
use crate::disk::Disk;
use crate::error::AppendError;
use crate::group::{COPY, Group};
use crate::log::{Item, Log};
use crate::notes::Notes;
use driftless_raft::{GroupId, Index};

/// The log may always have this many segments, unless the disk is filling up.
const SEGMENTS_MIN: u64 = 4;
/// The space for the newest hard state, base and note of a group.
const GROUP_BYTES: u64 = 512;
/// Entries up to this size cost less to rewrite than a snapshot file does.
const SMALL_BYTES: u64 = 4096;

/// A log with the operations that only a host of many groups needs.
pub struct SharedLog<D: Disk>(pub Log<D>);

/// A group with entries in the oldest segment.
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
        items.extend((!notes.0.is_empty()).then_some(Item::Notes(&notes.0)));
        if items.is_empty() {
            return Ok(());
        }
        self.0.append_items(&items)?;
        self.0.note_segment();
        self.0.fill_ahead()
    }

    /// The note of `group`; no bytes if it has none.
    pub fn note(&self, group: GroupId) -> &[u8] {
        let note = self.0.groups.get(&group).and_then(|group| group.note.as_ref());
        note.map_or(&[], |(note, _)| note)
    }

    /// Does [`Log::compact`] for several groups, with one sync.
    pub fn compact(&mut self, all: &[(GroupId, SnapshotMeta, Index)]) -> Result<(), AppendError> {
        let base = |(group, snapshot, _): &(_, _, _)| self.0.record_of_base(*group, snapshot);
        let records: Vec<Record> = all.iter().filter_map(base).collect();
        self.append(&records, &Notes::default())?;
        for (group, _, through) in all {
            self.release(*group, *through);
        }
        self.recycle()
    }

    /// Drops the entries of `group` up to `through`, as far as its snapshot covers them.
    pub fn release(&mut self, group: GroupId, through: Index) {
        if let Some(group) = self.0.groups.get_mut(&group) {
            group.release(through);
        }
    }

    /// Recycles the segments that no group needs. On a full disk, the next call tries again.
    pub fn recycle(&mut self) -> Result<(), AppendError> {
        match self.0.recycle() {
            Err(AppendError::Full { .. }) => Ok(()),
            other => other,
        }
    }

    /// Whether the oldest segment should be freed. The limit is twice the size of the data that
    /// freeing all segments would write. So snapshots and rewrites add at most half to the writes.
    pub fn is_oversized(&self, is_disk_filling: bool) -> bool {
        let log = &self.0;
        if log.segments.len() == 1 {
            return false;
        }
        let rewritten = log.totals().rewritten_bytes + GROUP_BYTES * log.groups.len() as u64;
        let allowed = if is_disk_filling {
            log.active().len
        } else {
            SEGMENTS_MIN * log.options.segment_len() + 2 * log.newest_snapshot_bytes()
        };
        log.used_bytes() > allowed + 2 * rewritten
    }

    /// The groups with entries in the oldest segment.
    pub fn pins(&self) -> Vec<Pin> {
        let oldest = self.0.segments.front().map_or(0, |segment| segment.id);
        let pin = |(id, group): (&GroupId, &Group)| {
            Some(Pin {
                group: *id,
                through: group.last_in_segment(oldest)?,
                is_small: group.has_at_most(SMALL_BYTES),
                retains_entries: group.retains_entries(),
            })
        };
        self.0.groups.iter().filter(|(id, _)| **id != COPY).filter_map(pin).collect()
    }
}
