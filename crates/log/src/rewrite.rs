//! Writes the entries of a group again at the end of the log, so that their segments can be recycled.
//!
//! Few entries need one record. Many are written in portions, so that other groups commit in between. The
//! portions belong to the group [`COPY`], and a note with the last one puts that in the place of the original.

use crate::api::Record;
use crate::disk::Disk;
use crate::error::{AppendError, ReadError};
use crate::group::{COPY, EntryRange, Group};
use crate::notes::Notes;
use crate::shared::SharedLog;
use driftless_raft::{GroupId, Index};
use std::collections::BTreeMap;

const PORTION_BYTES_MAX: u64 = 1 << 20;
/// Reading a record takes at least as long as copying this many bytes.
const RECORD_BYTES_MIN: u64 = 512;

/// Rewrites the entries of one group at a time in portions.
#[derive(Debug, Default)]
pub struct Copier {
    original: Option<GroupId>,
    /// The entries at which a copy has failed. Another attempt would only use up the disk.
    unreadable: BTreeMap<GroupId, Index>,
    /// Whether the last call of [`Copier::proceed`] has found the disk full.
    is_full: bool,
}

impl Copier {
    /// Begins to copy `group`, unless its entries cannot be read or the disk lacks the space for all.
    pub fn begin<D: Disk>(&mut self, SharedLog(log): &SharedLog<D>, group: GroupId) -> bool {
        self.unreadable.retain(|group, at| {
            let error = log.read(*group, *at, *at, 0).err();
            error.is_some_and(|it| {
                !matches!(it, ReadError::Compacted { .. } | ReadError::Beyond { .. })
            })
        });
        let Some(held) = log.groups.get(&group) else { return false };
        let fits = !self.is_full && held.uncovered_bytes <= log.room_bytes();
        let begins =
            fits && !self.unreadable.contains_key(&group) && !log.groups.contains_key(&COPY);
        self.original = begins.then_some(group);
        begins
    }

    /// Writes the next portion, and returns true. Otherwise it removes a copy that cannot be completed.
    ///
    /// The portion grows by `written_bytes`, the size of all records since the previous one. So the copy ends
    /// even if its own group writes them, and other groups add less to the log meanwhile than the copy does.
    pub fn proceed<D: Disk>(
        &mut self,
        log: &mut SharedLog<D>,
        written_bytes: u64,
    ) -> Result<bool, AppendError> {
        let bytes = log.portion_bytes() + written_bytes.min(log.0.options.segment_len());
        let written = self.write_portion(log, bytes);
        self.is_full = written.is_err();
        match written {
            Ok(true) => return Ok(true),
            Ok(false) | Err(AppendError::Full { .. }) => self.original = None,
            Err(error) => return Err(error),
        }
        let mut notes = Notes::default();
        if log.0.groups.contains_key(&COPY) {
            notes.remove(COPY);
        }
        match log.append(&[], &notes) {
            Ok(()) | Err(AppendError::Full { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn write_portion<D: Disk>(
        &mut self,
        log: &mut SharedLog<D>,
        bytes: u64,
    ) -> Result<bool, AppendError> {
        let Some(group) = self.original else { return Ok(false) };
        let (held, copy) = (log.0.groups.get(&group), log.0.groups.get(&COPY));
        let is_valid = |held: &&Group| copy.is_none_or(|copy| copy.is_prefix_of(held));
        let Some(held) = held.filter(|it| !it.retains_entries()).filter(is_valid) else {
            return Ok(false);
        };
        let (first, last) = (copy.map_or(held.base_index(), Group::last).next(), held.last());
        // A part of the first record may have been copied already.
        let until = exceeds_at(held.entry_ranges_from(first).skip(1), bytes).unwrap_or(last);
        let read =
            if first > last { Ok(Vec::new()) } else { log.0.read(group, first, until, bytes) };
        let Ok(entries) = read else {
            self.unreadable.insert(group, first);
            return Ok(false);
        };
        let (is_last, mut notes) =
            (entries.last().is_none_or(|it| it.position.index == last), Notes::default());
        if is_last {
            notes.replace_with_copy(group);
        }
        let record = Record {
            group: COPY,
            hard_state: held.hard_state,
            truncate_from: None,
            snapshot: held.base().filter(|_| copy.is_none()).cloned().map(Box::new),
            entries: entries.into(),
        };
        self.original = (!is_last).then_some(group);
        log.append(&[record], &notes).map(|()| true)
    }
}

impl<D: Disk> SharedLog<D> {
    /// The record that writes the entries of `group` again. `None` if the group retains entries, if an
    /// entry is damaged, or if they exceed one portion.
    pub fn rewriting(&self, group: GroupId) -> Option<Record> {
        let held = self.0.groups.get(&group)?;
        let (first, last) = (held.base_index().next(), held.last());
        let is_large = exceeds_at(held.entry_ranges_from(first), self.portion_bytes()).is_some();
        if held.retains_entries() || is_large {
            return None;
        }
        let entries = self.0.read(group, first, last, u64::MAX).ok()?;
        (entries.last()?.position.index == last).then(|| Record {
            group,
            hard_state: held.hard_state,
            truncate_from: Some(first),
            snapshot: held.base().cloned().map(Box::new),
            entries: entries.into(),
        })
    }

    fn portion_bytes(&self) -> u64 {
        (self.0.options.segment_len() / 8).min(PORTION_BYTES_MAX)
    }
}

/// The last entry of the record with which `ranges` exceed `bytes_max`, if they do.
fn exceeds_at<'a>(
    mut ranges: impl Iterator<Item = &'a EntryRange>,
    bytes_max: u64,
) -> Option<Index> {
    let mut bytes = 0;
    let exceeds = |range: &&EntryRange| {
        bytes += range.place.bytes().max(RECORD_BYTES_MIN);
        bytes > bytes_max
    };
    ranges.find(exceeds).map(|range| range.last)
}
