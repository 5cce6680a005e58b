//! Notes about groups, which are the tables of a mark. A note removes its group from the log, replaces
//! it with a copy, or replaces a few bytes that the log keeps for the group.

use crate::group::{COPY, Group};
use bytes::{Buf, BufMut};
use driftless_raft::GroupId;
use std::collections::BTreeMap;

/// The length of a note that removes its group.
const REMOVED: u32 = u32::MAX;
/// The length of a note that replaces the records of its group with those of [`COPY`].
const COPIED: u32 = u32::MAX - 1;

/// Encoded notes: for each of them the group, a length and that many bytes.
#[derive(Debug, Default)]
pub struct Notes(pub(crate) Vec<u8>);

impl Notes {
    /// Replaces the note of `group`.
    pub fn set(&mut self, group: GroupId, note: &[u8]) {
        self.0.put_u64_le(group.0);
        self.0.put_u32_le(note.len() as u32);
        self.0.put_slice(note);
    }

    /// Removes `group` with all of its records.
    pub fn remove(&mut self, group: GroupId) {
        self.0.put_u64_le(group.0);
        self.0.put_u32_le(REMOVED);
    }

    pub(crate) fn replace_with_copy(&mut self, group: GroupId) {
        self.0.put_u64_le(group.0);
        self.0.put_u32_le(COPIED);
    }
}

/// Applies the notes of a mark in `segment`. Returns whether they have removed or replaced records, or
/// `None` if they are invalid.
pub(crate) fn apply(
    groups: &mut BTreeMap<GroupId, Group>,
    mut notes: &[u8],
    segment: u64,
) -> Option<bool> {
    let mut has_changed_records = false;
    while !notes.is_empty() {
        let group = GroupId(notes.try_get_u64_le().ok()?);
        let length = notes.try_get_u32_le().ok()?;
        has_changed_records |= matches!(length, REMOVED | COPIED);
        match length {
            REMOVED => drop(groups.remove(&group)),
            // The segments with the copy may have been recycled.
            COPIED => {
                let copy = groups.remove(&COPY).unwrap_or_default();
                groups.entry(group).or_default().replace_with(copy);
            }
            length => {
                let note = notes.split_off(..length as usize)?;
                groups.entry(group).or_default().note = Some((note.into(), segment));
            }
        }
    }
    Some(has_changed_records)
}
