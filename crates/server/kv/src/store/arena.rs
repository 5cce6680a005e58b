//! The memory for versions: records in large segments, found by their location.
//!
//! There are two kinds of segments. The *log* contains all records from the compacted revision
//! on, in the order of revisions. Watchers and snapshots read it, and it needs no index.
//! *Settled* segments contain older records that are still readable, in any order. A log
//! segment becomes settled after the removal of obsolete versions has passed it. A settled
//! segment that mostly contains obsolete records is evacuated (its other records are moved)
//! and released.
//!
//! A segment stores the heads of its records and their values separately. The heads are always in
//! memory. The values of a closed segment can be [evicted](crate::eviction). Their pages in the
//! value file become free one by one, so a segment with large values is seldom evacuated.

mod frozen;
mod page_uses;
mod saved;
mod segment;
mod trailer;
mod transfer;
mod verification;

pub(crate) use frozen::FrozenArena;
pub use frozen::Kept;
pub(crate) use page_uses::page_bytes;
pub(crate) use saved::NewSegment;
pub(crate) use transfer::{Moved, Transfer};

use super::record::Record;
use super::value::{Value, Values};
use segment::{Segment, Sums};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use trailer::{TRAILER_BYTES, Trailer};

/// Bits of a [`Location`] for the offset in the segment.
const OFFSET_BITS: u32 = 20;
/// Bits for the number of the segment.
const SEGMENT_BITS: u32 = 27;
/// Bits of a location.
pub(crate) const LOCATION_BITS: u32 = OFFSET_BITS + SEGMENT_BITS;

/// The default size of a segment, slightly below a size that allocators would round up.
pub(crate) const SEGMENT_BYTES: usize = (1 << OFFSET_BITS) - 64;

/// The distance between the marks that help to find a revision in a segment.
const MARK_BYTES: usize = 1 << 10;

/// The location of a record. Valid until the state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location(u64);

impl Location {
    fn new(segment: u32, offset: usize) -> Self {
        assert!(offset < 1 << OFFSET_BITS, "records begin within the first MiB of a segment");
        assert!(segment < 1 << SEGMENT_BITS, "segments are numbered in 27 bits (128 TiB)");
        Self(u64::from(segment) << OFFSET_BITS | offset as u64)
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    pub(crate) fn bits(self) -> u64 {
        self.0
    }

    pub(crate) fn segment(self) -> u32 {
        (self.0 >> OFFSET_BITS) as u32
    }

    fn offset(self) -> usize {
        (self.0 & ((1 << OFFSET_BITS) - 1)) as usize
    }
}

/// The kind of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Log,
    Settled,
}

/// A position in the log. Valid as long as the records after it are pinned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Cursor {
    /// Sequence number of the segment.
    sequence: u64,
    offset: usize,
}

pub(crate) struct Arena {
    segments: Vec<Option<Segment>>,
    /// Segment numbers that can be reused.
    free: Vec<u32>,
    /// The segments of the log, oldest first.
    log: VecDeque<u32>,
    /// The sequence number of the oldest one.
    log_from: u64,
    /// The segments to which records are appended.
    open_log: Option<u32>,
    open_settled: Option<u32>,
    /// Settled segments to evacuate, in the order in which they were found.
    sparse: VecDeque<u32>,
    /// Segments to evacuate whose values must be read back first.
    sparse_evicted: VecDeque<u32>,
    /// The closed segments whose values can be evicted, by their serial numbers.
    evictable: BTreeMap<u64, u32>,
    /// The segments whose extents have pages with only obsolete values.
    untrimmed: BTreeSet<u32>,
    next_serial: u64,
    /// Buffers of evicted values, for the next segments. New memory costs a fault for each page.
    spare: Vec<Vec<u8>>,
    segment_bytes: usize,
    sums: Sums,
    /// The size of the readable records, and of their heads.
    live: usize,
    live_heads: usize,
    /// The number of readable records.
    live_records: usize,
    head: Vec<u8>,
}

impl Arena {
    pub(crate) fn new(segment_bytes: usize) -> Self {
        assert!(segment_bytes <= SEGMENT_BYTES, "offsets are 20 bits");
        Self {
            segments: Vec::new(),
            free: Vec::new(),
            log: VecDeque::new(),
            log_from: 0,
            open_log: None,
            open_settled: None,
            sparse: VecDeque::new(),
            sparse_evicted: VecDeque::new(),
            evictable: BTreeMap::new(),
            untrimmed: BTreeSet::new(),
            next_serial: 0,
            spare: Vec::new(),
            segment_bytes,
            sums: Sums::default(),
            live: 0,
            live_heads: 0,
            live_records: 0,
            head: Vec::new(),
        }
    }

    /// The size of a segment.
    pub(crate) fn segment_bytes(&self) -> usize {
        self.segment_bytes
    }

    /// The size of all records, and of the readable ones.
    pub(crate) fn bytes(&self) -> (usize, usize) {
        (self.sums.total, self.live)
    }

    /// The number of readable records.
    pub(crate) fn live_records(&self) -> usize {
        self.live_records
    }

    fn segment(&self, segment: u32) -> &Segment {
        self.segments[segment as usize].as_ref().expect("a location is in an existing segment")
    }

    fn segment_mut(&mut self, segment: u32) -> &mut Segment {
        self.segments[segment as usize].as_mut().expect("a location is in an existing segment")
    }

    /// Changes a segment, and the sums with it.
    fn change(&mut self, number: u32, change: impl FnOnce(&mut Segment)) {
        let segment = self.segment_mut(number);
        let before = segment.sums();
        change(segment);
        let after = segment.sums();
        self.sums.subtract(before);
        self.sums.add(after);
    }

    pub(crate) fn is_settled(&self, location: Location) -> bool {
        self.segment(location.segment()).kind == Kind::Settled
    }

    /// The record at a location.
    #[inline]
    pub(crate) fn record(&self, location: Location) -> Record<'_> {
        self.record_and_head_bytes(location).0
    }

    /// The size of the record at a location, as in a snapshot.
    pub(crate) fn size(&self, location: Location) -> usize {
        let (record, head_bytes) = self.record_and_head_bytes(location);
        head_bytes + record.value.map_or(0, Value::len)
    }

    /// The key of the record at a location.
    #[inline]
    pub(crate) fn key(&self, location: Location) -> &[u8] {
        let head = &self.segment(location.segment()).heads[location.offset()..];
        let decoded = Record::decode_head(head, |_, _| Some(Value::default()));
        decoded.expect("all records in memory are valid").0.key
    }

    /// The first byte of the record at a location.
    #[inline]
    pub(crate) fn first_byte(&self, location: Location) -> u8 {
        self.segment(location.segment()).heads[location.offset()]
    }

    #[inline]
    fn record_and_head_bytes(&self, location: Location) -> (Record<'_>, usize) {
        let segment = self.segment(location.segment());
        Record::decode_head(&segment.heads[location.offset()..], |rest, length| {
            Some(segment.values.get(Trailer::decode(rest)?.value_offset, length))
        })
        .expect("all records in memory are valid")
    }

    fn trailer(&self, location: Location) -> Trailer {
        let from = location.offset() + self.record_and_head_bytes(location).1;
        self.segment(location.segment()).trailer(from)
    }

    /// Stores a record. Records in the log must be in the order of their revisions.
    pub(crate) fn append(&mut self, kind: Kind, record: &Record<'_>) -> Location {
        let mut head = std::mem::take(&mut self.head);
        head.clear();
        record.encode_head(&mut head);
        let value = record.value.unwrap_or_default().load();
        let location = self.append_encoded(kind, record.main, &head, &value);
        self.head = head;
        location
    }

    /// Stores a copy of the record at `original` in a settled segment. It keeps its hash, also if its value has changed.
    pub(crate) fn append_copy(&mut self, record: &Record<'_>, original: Location) -> Location {
        let value_hash = self.trailer(original).value_hash;
        let copy = self.append(Kind::Settled, record);
        let at = copy.offset() + self.record_and_head_bytes(copy).1;
        let segment = self.segment_mut(copy.segment());
        segment.set_trailer(at, Trailer { value_hash, ..segment.trailer(at) });
        copy
    }

    /// Stores a valid record of revision `main` whose head is already encoded.
    #[inline]
    pub(crate) fn append_encoded(
        &mut self,
        kind: Kind,
        main: i64,
        head: &[u8],
        value: &[u8],
    ) -> Location {
        let size = head.len() + value.len();
        let (number, is_exclusive) = self.segment_with_space(kind, size);
        let segment = self.segment_mut(number);
        let Values::Open(values) = &mut segment.values else {
            unreachable!("a segment with space is open");
        };
        values.extend_from_slice(value);
        let trailer = Trailer::new(segment.value_bytes, value);
        segment.value_bytes += value.len();

        let location = self.add_head(number, main, head, trailer, value.len());
        self.sums.add(Sums { total: size, resident: value.len(), stored: 0 });
        if is_exclusive {
            self.close(number);
        }
        location
    }

    /// Adds a readable record whose value is in its segment. The caller updates the sums.
    #[inline]
    fn add_head(
        &mut self,
        number: u32,
        main: i64,
        head: &[u8],
        trailer: Trailer,
        value_bytes: usize,
    ) -> Location {
        let size = head.len() + value_bytes;
        let segment = self.segment_mut(number);
        let offset = segment.heads.len();
        segment.heads.extend_from_slice(head);
        segment.heads.extend_from_slice(&trailer.encode());
        segment.pages.add(trailer.value_offset..trailer.value_offset + value_bytes);
        segment.head_bytes += head.len();
        segment.live += size;
        if segment.kind == Kind::Log {
            assert!(segment.last <= main, "revisions in the log do not decrease");
            let marked = segment.marks.last().map_or(0, |mark| mark.1 as usize);
            if offset >= marked + MARK_BYTES {
                segment.marks.push((main, offset as u32));
            }
        }
        segment.last = segment.last.max(main);
        self.live += size;
        self.live_heads += head.len();
        self.live_records += 1;
        Location::new(number, offset)
    }

    /// A segment with space for a record of `size` bytes, and whether it is only for this one.
    #[inline]
    fn segment_with_space(&mut self, kind: Kind, size: usize) -> (u32, bool) {
        let open = match kind {
            Kind::Log => self.open_log,
            Kind::Settled => self.open_settled,
        };
        if let Some(number) = open {
            let segment = self.segment(number);
            if segment.heads.len() + segment.value_bytes + size <= self.segment_bytes {
                return (number, false);
            }
            self.close(number);
        }
        self.open_segment(kind, size)
    }

    #[cold]
    fn open_segment(&mut self, kind: Kind, size: usize) -> (u32, bool) {
        // A large record gets its own segment.
        let is_exclusive = size > self.segment_bytes / 16;
        let values = if is_exclusive {
            Vec::with_capacity(size)
        } else {
            self.spare.pop().unwrap_or_else(|| Vec::with_capacity(self.segment_bytes))
        };
        let number = self.add_segment(kind, Values::Open(values));
        match kind {
            Kind::Log => self.open_log = Some(number),
            Kind::Settled => self.open_settled = Some(number),
        }
        (number, is_exclusive)
    }

    fn add_segment(&mut self, kind: Kind, values: Values) -> u32 {
        self.next_serial += 1;
        let segment = Segment::new(kind, self.next_serial, values, self.segment_bytes);
        let number = if let Some(number) = self.free.pop() {
            self.segments[number as usize] = Some(segment);
            number
        } else {
            self.segments.push(Some(segment));
            self.segments.len() as u32 - 1
        };
        if kind == Kind::Log {
            self.log.push_back(number);
        }
        number
    }

    /// Further records begin new segments.
    pub(crate) fn close_open_segments(&mut self) {
        for number in [self.open_log, self.open_settled].into_iter().flatten() {
            self.close(number);
        }
    }

    /// Closes a segment for further records.
    fn close(&mut self, number: u32) {
        let segment = self.segment_mut(number);
        segment.heads.shrink_to_fit();
        if let Values::Open(values) = &mut segment.values {
            // A buffer that is nearly full keeps its size, so that it can be reused.
            if values.len() < values.capacity() / 8 * 7 {
                values.shrink_to_fit();
            }
            segment.values = Values::Closed(Arc::new(std::mem::take(values)));
        }
        if segment.value_bytes > 0 {
            let serial = segment.serial;
            self.evictable.insert(serial, number);
        }
        if self.open_log == Some(number) {
            self.open_log = None;
        }
        if self.open_settled == Some(number) {
            self.open_settled = None;
        }
        self.evacuate_if_sparse(number);
    }

    /// Marks a record as obsolete.
    pub(crate) fn mark_obsolete(&mut self, location: Location) {
        let (record, head_bytes) = self.record_and_head_bytes(location);
        let (number, length) = (location.segment(), record.value.map_or(0, Value::len));
        let mut frees_page = false;
        self.change(number, |segment| {
            let at = location.offset() + head_bytes;
            let trailer = Trailer { is_obsolete: true, ..segment.trailer(at) };
            segment.set_trailer(at, trailer);

            let pages = segment.pages.used_pages();
            segment.pages.remove(trailer.value_offset..trailer.value_offset + length);
            segment.live -= head_bytes + length;
            frees_page = segment.extent.is_some() && segment.pages.used_pages() < pages;
        });
        self.live -= head_bytes + length;
        self.live_heads -= head_bytes;
        self.live_records -= 1;
        self.untrimmed.extend(frees_page.then_some(number));
        self.evacuate_if_sparse(number);
    }

    /// Whether a record was marked as obsolete. This costs less than a search of the index.
    pub(crate) fn is_obsolete(&self, location: Location) -> bool {
        self.trailer(location).is_obsolete
    }

    /// Selects a segment for evacuation if that is worth its writes.
    fn evacuate_if_sparse(&mut self, number: u32) {
        let open = self.open_settled == Some(number);
        let segment = self.segment_mut(number);
        if segment.kind == Kind::Settled && !segment.evacuates && !open && segment.is_sparse() {
            segment.evacuates = true;
            let serial = segment.serial;
            if matches!(segment.values, Values::Evicted(_)) {
                self.sparse_evicted.push_back(number);
            } else {
                self.evictable.remove(&serial);
                self.sparse.push_back(number);
            }
        }
    }

    /// The next segment to evacuate. Its readable records must be moved before it is released.
    pub(crate) fn next_sparse(&mut self) -> Option<u32> {
        self.sparse.pop_front()
    }

    /// Whether it contains no readable records.
    pub(crate) fn is_garbage(&self, number: u32) -> bool {
        self.segment(number).live == 0
    }

    /// The record at an offset in a segment, and the offset of the next one.
    pub(crate) fn record_at(
        &self,
        number: u32,
        offset: usize,
    ) -> Option<(Location, Record<'_>, usize)> {
        if offset >= self.segment(number).heads.len() {
            return None;
        }
        let location = Location::new(number, offset);
        let (record, head_bytes) = self.record_and_head_bytes(location);
        Some((location, record, offset + head_bytes + TRAILER_BYTES))
    }

    /// Releases the memory of a segment.
    pub(crate) fn free(&mut self, number: u32) {
        let segment =
            self.segments[number as usize].take().expect("a segment is released only once");
        assert_eq!(segment.live, 0, "a released segment has no readable records");
        self.sums.subtract(segment.sums());
        self.untrimmed.remove(&number);
        self.free.push(number);
        segment.released_heads.get_or_init(|| segment.heads);
    }

    /// The position of the first record in the log at or after `revision`.
    pub(crate) fn seek(&self, revision: i64) -> Cursor {
        let before = self.log.partition_point(|number| self.segment(*number).last < revision);
        let mut cursor = Cursor { sequence: self.log_from + before as u64, offset: 0 };
        if let Some(number) = self.log.get(before) {
            let marks = &self.segment(*number).marks;
            if let Some(mark) = marks[..marks.partition_point(|mark| mark.0 < revision)].last() {
                cursor.offset = mark.1 as usize;
            }
        }
        while let Some((_, record, next)) = self.log_record(cursor)
            && record.main < revision
        {
            cursor = next;
        }
        cursor
    }

    /// The lowest revision after which the log has at most `bytes_max` up to `revision`, in whole segments.
    pub(crate) fn revision_before(&self, revision: i64, bytes_max: usize) -> i64 {
        let before = self.log.partition_point(|number| self.segment(*number).last < revision);
        let mut bytes = 0;
        for number in self.log.iter().take(before + 1).rev() {
            let segment = self.segment(*number);
            bytes += segment.size();
            if bytes > bytes_max {
                return segment.last.min(revision);
            }
        }
        i64::MIN
    }

    /// The record at a position in the log, and the next position.
    pub(crate) fn log_record(&self, mut cursor: Cursor) -> Option<(Location, Record<'_>, Cursor)> {
        loop {
            let number = *self.log.get((cursor.sequence - self.log_from) as usize)?;
            if let Some((location, record, offset)) = self.record_at(number, cursor.offset) {
                return Some((location, record, Cursor { offset, ..cursor }));
            }
            // Records may still be added to the last segment.
            if self.open_log == Some(number) {
                return None;
            }
            cursor = Cursor { sequence: cursor.sequence + 1, offset: 0 };
        }
    }

    /// Makes the first segments of the log settled, if they are completely before `horizon`
    /// and `cursor`.
    pub(crate) fn settle(&mut self, horizon: i64, cursor: Cursor) {
        while let Some(&number) = self.log.front() {
            let passed = self.log_from < cursor.sequence
                || self.log_from == cursor.sequence
                    && cursor.offset == self.segment(number).heads.len();
            if !passed || self.segment(number).last >= horizon || self.open_log == Some(number) {
                return;
            }
            self.log.pop_front();
            self.log_from += 1;
            let segment = self.segment_mut(number);
            segment.kind = Kind::Settled;
            segment.marks = Vec::new();
            self.evacuate_if_sparse(number);
        }
    }

    /// Moves a cursor that is before the start of the log to the start.
    pub(crate) fn clamp(&self, cursor: Cursor) -> Cursor {
        if cursor.sequence < self.log_from {
            Cursor { sequence: self.log_from, offset: 0 }
        } else {
            cursor
        }
    }
}
