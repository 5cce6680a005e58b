//! Reading entries by index.

use crate::disk::Disk;
use crate::error::{Damage, ReadError};
use crate::group::{COPY, EntryRange, Group, Place};
use crate::log::Log;
use crate::read_ahead::ReadAhead;
use crate::segment::segment_name;
use bytes::Bytes;
use driftless_codec::Entry;
use driftless_codec::record::{EntryHead, Head, HeadContent, StateHead};
use driftless_raft::{GroupId, HardState, Index};
use std::io;
use std::ops::RangeInclusive;

impl<D: Disk> Log<D> {
    /// The entries from `first` to `last` (inclusive), or fewer: about `bytes_max` of payload,
    /// but at least one entry. Entries that are read together share one buffer.
    pub fn read(
        &self,
        group: GroupId,
        first: Index,
        last: Index,
        bytes_max: u64,
    ) -> Result<Vec<Entry>, ReadError> {
        let held = self.groups.get(&group).ok_or(ReadError::Beyond { last: Index(0) })?;
        if first < held.first() {
            return Err(ReadError::Compacted { first: held.first() });
        }
        if last > held.last() || first > last {
            return Err(ReadError::Beyond { last: held.last() });
        }
        let mut entries = Vec::new();
        let mut bytes_left = bytes_max;
        let mut next = first;
        let (mut ranges, mut ahead) = (held.entry_ranges_from(first), ReadAhead::default());
        while let Some(range) = ranges.next() {
            let mut bytes = 0;
            let later = ranges.clone().take_while(|later| {
                bytes += u64::from(later.place.body_len);
                later.first <= last && bytes <= bytes_left
            });
            let file = &self.segments[self.segment_at(range.place.segment)].file;
            ahead.advance_to(file, range.place, later.map(|later| later.place));

            let until = last.min(range.last);
            let indexes = next..=until;
            match self.read_range(group, range, &ahead, indexes, bytes_left, entries.is_empty()) {
                Ok(mut read) => {
                    bytes_left -= bytes_left.min(payload_bytes(&read));
                    next = Index(next.0 + read.len() as u64);
                    entries.append(&mut read);
                }
                // Return the entries before the damage. The next call reports the error.
                Err(_) if !entries.is_empty() => break,
                Err(error) => return Err(error),
            }
            if next <= until || next > last || bytes_left == 0 {
                break;
            }
        }
        Ok(entries)
    }

    /// The first and the last index that [`Log::read`] can return.
    pub fn span(&self, group: GroupId) -> Option<(Index, Index)> {
        self.groups.get(&group).map(|held| (held.first(), held.last()))
    }

    /// The durable term, vote and commit index.
    pub fn hard_state(&self, group: GroupId) -> Option<HardState> {
        self.groups.get(&group).map(|held: &Group| held.hard_state)
    }

    fn read_range(
        &self,
        group: GroupId,
        range: &EntryRange,
        ahead: &ReadAhead,
        indexes: RangeInclusive<Index>,
        bytes_max: u64,
        at_least_one: bool,
    ) -> Result<Vec<Entry>, ReadError> {
        let (first, last) = indexes.into_inner();
        self.with_head(group, range, ahead, |state, body| {
            let mut wanted: Vec<EntryHead> = Vec::new();
            let mut bytes = 0;
            for entry in state.entries_from(first) {
                bytes += entry.length as u64;
                let is_needed = at_least_one && wanted.is_empty();
                if entry.position.index > last || (bytes > bytes_max && !is_needed) {
                    break;
                }
                wanted.push(entry);
            }
            self.read_payloads(range.place, ahead, body, &wanted)
        })
    }

    /// Reads the head of the record that contains `range`. `look` gets the head, and the offset of
    /// the payloads in the segment.
    pub(crate) fn with_head<T>(
        &self,
        group: GroupId,
        range: &EntryRange,
        ahead: &ReadAhead,
        look: impl FnOnce(&StateHead<'_>, u64) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let Place { segment: id, offset, head_len, .. } = range.place;
        let segment = &self.segments[self.segment_at(id)];
        let mut head_bytes = vec![0; head_len as usize];
        ahead.read_at((id, &segment.file), &mut head_bytes, offset)?;
        let unreadable = |what| unreadable(range.place, what);
        let head = Head::parse(&head_bytes, self.salt, id).map_err(|_| {
            unreadable("the head of a record has been damaged since the log was opened")
        })?;
        let HeadContent::State(state) = &head.content else {
            return Err(unreadable("the kind of a record has changed since the log was opened"));
        };
        // The records of a copy keep its ID after they have replaced the original.
        if state.group != group && state.group != COPY {
            return Err(unreadable("the group of a record has changed since the log was opened"));
        }
        look(state, offset + head.head_len as u64)
    }

    /// The place in `segments` of the segment with this ID. It must hold an entry.
    pub(crate) fn segment_at(&self, id: u64) -> usize {
        let oldest = self.segments.front().map_or(0, |segment| segment.id);
        let at = id.checked_sub(oldest).map(|at| at as usize);
        at.filter(|at| *at < self.segments.len()).expect("a segment with entries is not recycled")
    }

    /// Reads consecutive payloads of a record. Stops before the first damaged one.
    fn read_payloads(
        &self,
        place: Place,
        ahead: &ReadAhead,
        body: u64,
        wanted: &[EntryHead],
    ) -> Result<Vec<Entry>, ReadError> {
        let (Some(begin), Some(end)) = (wanted.first(), wanted.last()) else {
            return Ok(Vec::new());
        };
        let from = begin.offset;
        let length = end.offset + end.length - from;
        // Not `vec![0; length]`: allocators get large zeroed buffers from the kernel, with a fault for
        // each page. The spare byte keeps the compiler from doing the same.
        let mut payloads = Vec::with_capacity(length + 1);
        payloads.resize(length, 0);
        let file = &self.segments[self.segment_at(place.segment)].file;
        match ahead.read_at((place.segment, file), &mut payloads, body + from as u64) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(unreadable(place, "the segment ends within a record"));
            }
            other => other?,
        }
        let payloads = Bytes::from(payloads);
        let mut entries = Vec::with_capacity(wanted.len());
        for entry in wanted {
            let start = entry.offset - from;
            let payload = payloads.slice(start..start + entry.length);
            if !entry.verifies(&payload) {
                if entries.is_empty() {
                    return Err(ReadError::Damaged { position: entry.position });
                }
                break;
            }
            entries.push(Entry { position: entry.position, kind: entry.kind, payload });
        }
        Ok(entries)
    }
}

fn unreadable(Place { segment, offset, .. }: Place, what: &'static str) -> ReadError {
    ReadError::Unreadable(Damage { file: segment_name(segment), offset, what })
}

fn payload_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.payload.len() as u64).sum()
}
