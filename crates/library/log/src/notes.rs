//! Notes: the changes of a group that no Raft record can express. Only hosts write them.
//!
//! A note removes a group from the log, replaces its records with a copy, or stores a few bytes for
//! it. Notes are written inside a mark, so they are atomic, and share the sync of the records before
//! them. `docs/contributors/log-format.md` has the format.

use crate::group::{COPY, Group, StoredNote};
use bytes::{Buf, BufMut};
use driftless_raft::GroupId;
use std::collections::BTreeMap;

/// In the place of a length, this value stands for [`Note::Remove`].
const REMOVE: u32 = u32::MAX;
/// In the place of a length, this value stands for [`Note::ReplaceWithCopy`].
const REPLACE_WITH_COPY: u32 = u32::MAX - 1;

/// The encoded notes of one mark. They are always valid, because only these methods add to them.
#[derive(Debug, Default)]
pub struct Notes {
    encoded: Vec<u8>,
}

#[derive(Clone, Copy)]
enum Note<'a> {
    /// Replaces the bytes that the log keeps for the group.
    Set { group: GroupId, bytes: &'a [u8] },
    /// Removes the group with all of its records.
    Remove { group: GroupId },
    /// Replaces the records of the group with those of [`COPY`].
    ReplaceWithCopy { group: GroupId },
}

/// The bytes of a mark end in the middle of a note.
#[derive(Debug)]
pub(crate) struct InvalidNotes;

/// The effect of the notes of one mark.
pub(crate) struct Applied {
    /// Whether records were removed or replaced, so that sums over the groups are outdated.
    pub(crate) has_changed_records: bool,
}

impl Notes {
    /// Replaces the bytes that the log keeps for `group`.
    pub fn set(&mut self, group: GroupId, bytes: &[u8]) {
        assert!(bytes.len() < REPLACE_WITH_COPY as usize, "a note is too long");
        self.put_header(group, bytes.len() as u32);
        self.encoded.put_slice(bytes);
    }

    /// Removes `group` with all of its records.
    pub fn remove(&mut self, group: GroupId) {
        self.put_header(group, REMOVE);
    }

    /// Replaces the records of `group` with those of the copy that was written last.
    pub fn replace_with_copy(&mut self, group: GroupId) {
        self.put_header(group, REPLACE_WITH_COPY);
    }

    /// The notes as they are stored in a mark.
    pub fn as_bytes(&self) -> &[u8] {
        &self.encoded
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    fn put_header(&mut self, group: GroupId, length: u32) {
        self.encoded.put_u64_le(group.0);
        self.encoded.put_u32_le(length);
    }
}

/// Applies the notes of a mark in `segment`, after it was written or when the log is opened.
pub(crate) fn apply(
    groups: &mut BTreeMap<GroupId, Group>,
    mut encoded: &[u8],
    segment: u64,
) -> Result<Applied, InvalidNotes> {
    let mut has_changed_records = false;
    while !encoded.is_empty() {
        match take_note(&mut encoded)? {
            Note::Set { group, bytes } => {
                groups.entry(group).or_default().note =
                    Some(StoredNote { bytes: bytes.into(), segment });
            }
            Note::Remove { group } => {
                groups.remove(&group);
                has_changed_records = true;
            }
            Note::ReplaceWithCopy { group } => {
                // When the log is opened, the segments with the copy may have been recycled.
                let copy = groups.remove(&COPY).unwrap_or_default();
                groups.entry(group).or_default().replace_with(copy);
                has_changed_records = true;
            }
        }
    }
    Ok(Applied { has_changed_records })
}

/// For the fuzzer: applies `encoded` to an empty log, and encodes the parsed notes again. Returns
/// `None` if they are invalid.
pub fn replay_notes(mut encoded: &[u8]) -> Option<Notes> {
    apply(&mut BTreeMap::new(), encoded, 1).ok()?;
    let mut notes = Notes::default();
    while !encoded.is_empty() {
        match take_note(&mut encoded).ok()? {
            Note::Set { group, bytes } => notes.set(group, bytes),
            Note::Remove { group } => notes.remove(group),
            Note::ReplaceWithCopy { group } => notes.replace_with_copy(group),
        }
    }
    Some(notes)
}

/// Parses the first note, and advances `encoded` past it.
fn take_note<'a>(encoded: &mut &'a [u8]) -> Result<Note<'a>, InvalidNotes> {
    let group = GroupId(encoded.try_get_u64_le().map_err(|_| InvalidNotes)?);
    match encoded.try_get_u32_le().map_err(|_| InvalidNotes)? {
        REMOVE => Ok(Note::Remove { group }),
        REPLACE_WITH_COPY => Ok(Note::ReplaceWithCopy { group }),
        length => {
            let bytes = encoded.split_off(..length as usize).ok_or(InvalidNotes)?;
            Ok(Note::Set { group, bytes })
        }
    }
}
