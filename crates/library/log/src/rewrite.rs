//! Writes the entries of a group again at the end of the log, so that their segments can be recycled.
//!
//! A few entries need one record, which truncates them and appends them again. Many entries are copied
//! in batches, so that other groups commit in between. The batches belong to the group [`COPY`]. A note
//! after the last batch replaces the original with the copy, so a crash before it changes nothing.

use crate::api::Record;
use crate::disk::Disk;
use crate::error::{AppendError, ReadError};
use crate::group::{COPY, EntryRange, Group};
use crate::notes::Notes;
use crate::shared::SharedLog;
use driftless_raft::{GroupId, Index};
use std::collections::BTreeMap;

/// The usual size of a batch, unless the segments are small.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// Reading a record takes at least as long as copying this many bytes.
const RECORD_BYTES_MIN: u64 = 512;

/// Copies the entries of one group at a time, in batches.
///
/// # Invariants
///
/// - The log has at most one copy. No copy begins before the previous copy is complete or removed.
/// - A copy grows only while it is a prefix of its original, which may change between two batches.
#[derive(Debug, Default)]
pub struct Copier {
    /// The group that is being copied.
    original: Option<GroupId>,
    /// The entries at which a copy has failed. Another attempt would only use up the disk.
    unreadable: BTreeMap<GroupId, Index>,
    /// Whether the last call of [`Copier::proceed`] has found the disk full.
    is_full: bool,
}

impl Copier {
    /// Begins to copy `group`. Returns false if its entries cannot be read, if the disk lacks the space
    /// for all of them, or if an earlier copy is still in the log.
    pub fn begin<D: Disk>(&mut self, log: &SharedLog<D>, group: GroupId) -> bool {
        assert_ne!(group, COPY, "the copy is no original");
        self.forget_readable(log);
        let Some(held) = log.inner.groups.get(&group) else { return false };
        let fits = !self.is_full && held.uncovered_bytes <= log.inner.room_bytes();
        let begins = fits && !self.unreadable.contains_key(&group) && !log.has_copy();
        self.original = begins.then_some(group);
        begins
    }

    /// Writes the next batch, and returns true. If there is none, it removes any incomplete copy, and
    /// returns false.
    ///
    /// The batch grows by `written_bytes`, the size of all records since the previous batch. So the copy ends
    /// even if its own group writes them, and other groups add less to the log meanwhile than the copy does.
    pub fn proceed<D: Disk>(
        &mut self,
        log: &mut SharedLog<D>,
        written_bytes: u64,
    ) -> Result<bool, AppendError> {
        let bytes_max = log.batch_bytes() + written_bytes.min(log.inner.options.segment_len());
        let written = self.write_batch(log, bytes_max);
        self.is_full = written.is_err();
        match written {
            Ok(true) => Ok(true),
            Ok(false) | Err(AppendError::Full { .. }) => {
                self.original = None;
                log.remove_copy()?;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Allows another attempt for the groups whose unreadable entry is repaired or gone.
    fn forget_readable<D: Disk>(&mut self, log: &SharedLog<D>) {
        self.unreadable.retain(|group, index| match log.inner.read(*group, *index, *index, 0) {
            Ok(_) | Err(ReadError::Compacted { .. } | ReadError::Beyond { .. }) => false,
            Err(_) => true,
        });
    }

    /// Returns false if no copy is in progress, or if it cannot be completed.
    fn write_batch<D: Disk>(
        &mut self,
        log: &mut SharedLog<D>,
        bytes_max: u64,
    ) -> Result<bool, AppendError> {
        let Some(group) = self.original else { return Ok(false) };
        // Since the previous batch, the group may have been removed, compacted or truncated.
        let Some(held) = log.inner.groups.get(&group) else { return Ok(false) };
        let copy = log.inner.groups.get(&COPY);
        if held.retains_entries() || copy.is_some_and(|copy| !copy.is_prefix_of(held)) {
            return Ok(false);
        }

        let first = copy.map_or(held.base_index(), Group::last).next();
        let last = held.last();
        // A part of the first record may have been copied already, so its size does not count.
        let later_records = held.entry_ranges_from(first).skip(1);
        let last_of_batch = exceeds_at(later_records, bytes_max).unwrap_or(last);
        let read = if first > last {
            Ok(Vec::new())
        } else {
            log.inner.read(group, first, last_of_batch, bytes_max)
        };
        let Ok(entries) = read else {
            self.unreadable.insert(group, first);
            return Ok(false);
        };

        let is_last = entries.last().is_none_or(|entry| entry.position.index == last);
        let mut notes = Notes::default();
        if is_last {
            notes.replace_with_copy(group);
        }
        // The first batch creates the copy, at the base of the original.
        let base = if copy.is_none() { held.base() } else { None };
        let record = Record {
            group: COPY,
            hard_state: held.hard_state,
            truncate_from: None,
            snapshot: base.cloned().map(Box::new),
            entries: entries.into(),
        };
        self.original = (!is_last).then_some(group);
        log.append(&[record], &notes)?;
        Ok(true)
    }
}

impl<D: Disk> SharedLog<D> {
    /// The record that writes the entries of `group` again. `None` if the group retains entries, if an
    /// entry is damaged, or if the entries exceed one batch.
    pub fn rewrite_record(&self, group: GroupId) -> Option<Record> {
        let held = self.inner.groups.get(&group)?;
        let first = held.base_index().next();
        let last = held.last();
        let is_large = exceeds_at(held.entry_ranges_from(first), self.batch_bytes()).is_some();
        if held.retains_entries() || is_large {
            return None;
        }
        let entries = self.inner.read(group, first, last, u64::MAX).ok()?;
        // The record truncates all entries, so it would lose those that were not read.
        if entries.last()?.position.index != last {
            return None;
        }
        Some(Record {
            group,
            hard_state: held.hard_state,
            truncate_from: Some(first),
            snapshot: held.base().cloned().map(Box::new),
            entries: entries.into(),
        })
    }

    fn has_copy(&self) -> bool {
        self.inner.groups.contains_key(&COPY)
    }

    /// Removes an incomplete copy. On a full disk, the next call tries again.
    fn remove_copy(&mut self) -> Result<(), AppendError> {
        if !self.has_copy() {
            return Ok(());
        }
        let mut notes = Notes::default();
        notes.remove(COPY);
        match self.append(&[], &notes) {
            Err(AppendError::Full { .. }) => Ok(()),
            other => other,
        }
    }

    fn batch_bytes(&self) -> u64 {
        (self.inner.options.segment_len() / 8).min(BATCH_BYTES_MAX)
    }
}

/// The last entry of the record with which `ranges` exceed `bytes_max`, if they do.
fn exceeds_at<'a>(ranges: impl Iterator<Item = &'a EntryRange>, bytes_max: u64) -> Option<Index> {
    let mut bytes = 0;
    for range in ranges {
        bytes += range.place.bytes().max(RECORD_BYTES_MIN);
        if bytes > bytes_max {
            return Some(range.last);
        }
    }
    None
}
