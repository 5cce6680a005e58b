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
//! memory. The values of a closed segment can be [evicted](crate::eviction).

mod transfer;

pub(crate) use transfer::Transfer;

use super::record::Record;
use super::value::{Value, Values};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Each head is followed by the offset of its value, in this many bytes.
const VALUE_OFFSET_BYTES: usize = size_of::<u32>();
/// This bit in the last of those bytes is set once the index does not refer to the record any more.
const OBSOLETE: u8 = 0x80;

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

struct Segment {
    heads: Vec<u8>,
    values: Values,
    value_bytes: usize,
    /// The size of all records, as in a snapshot.
    size: usize,
    /// Segments that were created later have higher numbers.
    serial: u64,
    kind: Kind,
    /// The size of the readable records.
    live: usize,
    /// The revision of its last record. In the log, this is the highest one.
    last: i64,
    /// In the log: revision and offset of some of the records.
    marks: Vec<(i64, u32)>,
    /// Whether it was selected for evacuation.
    evacuates: bool,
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
    /// The segments whose values are still in a snapshot, by their serial numbers.
    deferred: BTreeMap<u64, u32>,
    next_serial: u64,
    /// Buffers of evicted values, for the next segments. New memory costs a fault for each page.
    spare: Vec<Vec<u8>>,
    /// The size of the values in memory.
    resident: usize,
    segment_bytes: usize,
    /// The size of all records, including obsolete ones.
    total: usize,
    live: usize,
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
            deferred: BTreeMap::new(),
            next_serial: 0,
            spare: Vec::new(),
            resident: 0,
            segment_bytes,
            total: 0,
            live: 0,
            head: Vec::new(),
        }
    }

    /// The size of a segment.
    pub(crate) fn segment_bytes(&self) -> usize {
        self.segment_bytes
    }

    /// The size of all records, and of the readable ones.
    pub(crate) fn bytes(&self) -> (usize, usize) {
        (self.total, self.live)
    }

    fn segment(&self, segment: u32) -> &Segment {
        self.segments[segment as usize].as_ref().expect("a location is in an existing segment")
    }

    fn segment_mut(&mut self, segment: u32) -> &mut Segment {
        self.segments[segment as usize].as_mut().expect("a location is in an existing segment")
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
            let mut offset: [u8; VALUE_OFFSET_BYTES] = *rest.first_chunk()?;
            offset[VALUE_OFFSET_BYTES - 1] &= !OBSOLETE;
            Some(segment.values.get(u32::from_le_bytes(offset) as usize, length))
        })
        .expect("all records in memory are valid")
    }

    /// Stores a record. Records in the log must be in the order of their revisions.
    pub(crate) fn append(&mut self, kind: Kind, record: &Record<'_>) -> Location {
        let mut head = std::mem::take(&mut self.head);
        head.clear();
        record.encode_head(&mut head);
        let value = record.value.unwrap_or_default().load();
        let location = self.append_encoded(kind, record.main, &head, &value, value.len());
        self.head = head;
        location
    }

    /// Stores a valid record of revision `main` whose head is already encoded. If `value` is omitted,
    /// its segment must be [deferred](Self::defer) before it is read.
    #[inline]
    pub(crate) fn append_encoded(
        &mut self,
        kind: Kind,
        main: i64,
        head: &[u8],
        value: &[u8],
        value_bytes: usize,
    ) -> Location {
        let size = head.len() + value_bytes;
        let (number, is_exclusive) = self.segment_with_space(kind, size);
        let segment = self.segment_mut(number);
        let Values::Open(values) = &mut segment.values else {
            unreachable!("a segment with space is open");
        };
        let offset = segment.heads.len();
        segment.heads.extend_from_slice(head);
        segment.heads.extend_from_slice(&(segment.value_bytes as u32).to_le_bytes());
        values.extend_from_slice(value);
        segment.value_bytes += value_bytes;
        segment.size += size;
        segment.live += size;
        if kind == Kind::Log {
            assert!(segment.last <= main, "revisions in the log do not decrease");
            let marked = segment.marks.last().map_or(0, |mark| mark.1 as usize);
            if offset >= marked + MARK_BYTES {
                segment.marks.push((main, offset as u32));
            }
        }
        segment.last = segment.last.max(main);
        self.total += size;
        self.live += size;
        self.resident += value.len();
        if is_exclusive {
            self.close(number);
        }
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
        self.next_serial += 1;
        let segment = Segment {
            heads: Vec::new(),
            values: Values::Open(values),
            value_bytes: 0,
            size: 0,
            serial: self.next_serial,
            kind,
            live: 0,
            last: i64::MIN,
            marks: Vec::new(),
            evacuates: false,
        };
        let number = if let Some(number) = self.free.pop() {
            self.segments[number as usize] = Some(segment);
            number
        } else {
            self.segments.push(Some(segment));
            self.segments.len() as u32 - 1
        };
        let open = Some(number);
        match kind {
            Kind::Log => {
                self.log.push_back(number);
                self.open_log = open;
            }
            Kind::Settled => self.open_settled = open,
        }
        (number, is_exclusive)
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
        let size = head_bytes + record.value.map_or(0, Value::len);
        let segment = self.segment_mut(location.segment());
        segment.heads[location.offset() + head_bytes + VALUE_OFFSET_BYTES - 1] |= OBSOLETE;
        segment.live -= size;
        self.live -= size;
        self.evacuate_if_sparse(location.segment());
    }

    /// Whether a record was marked as obsolete. This costs less than a search of the index.
    pub(crate) fn is_obsolete(&self, location: Location) -> bool {
        let end = location.offset() + self.record_and_head_bytes(location).1 + VALUE_OFFSET_BYTES;
        self.segment(location.segment()).heads[end - 1] & OBSOLETE != 0
    }

    /// Selects a segment for evacuation if this releases at least half of its size.
    fn evacuate_if_sparse(&mut self, number: u32) {
        let open = self.open_settled == Some(number);
        let segment = self.segment_mut(number);
        let sparse = segment.live * 2 <= segment.size;
        if segment.kind == Kind::Settled && sparse && !segment.evacuates && !open {
            segment.evacuates = true;
            let serial = segment.serial;
            if matches!(segment.values, Values::Evicted(_)) {
                self.deferred.remove(&serial);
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
        Some((location, record, offset + head_bytes + VALUE_OFFSET_BYTES))
    }

    /// Releases the memory of a segment.
    pub(crate) fn free(&mut self, number: u32) {
        let segment =
            self.segments[number as usize].take().expect("a segment is released only once");
        assert_eq!(segment.live, 0, "a released segment has no readable records");
        self.total -= segment.size;
        if !matches!(segment.values, Values::Evicted(_)) {
            self.resident -= segment.value_bytes;
        }
        self.free.push(number);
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
            bytes += segment.size;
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
