//! A segment in a [checkpoint](crate::checkpoint).
//!
//! ```text
//! kind          1 byte    0 settled, 1 log
//! page size     LEB128
//! value bytes   LEB128    the length of the segment's values, with the obsolete ones
//! pages                   for each page: its number plus 1 as LEB128 and its crc32c, or 0 if it is not needed
//! records                 for each readable one: its head, and the offset and the hash of its value in 4 bytes each
//! ```

use super::trailer::{TRAILER_BYTES, Trailer, decode_record};
use super::verification::first_changed;
use super::{Arena, Kind, Location, OFFSET_BITS};
use crate::encoding::{get_varint, put_varint};
use crate::store::record::Record;
use crate::store::value::Values;
use crate::value_file::{Extent, ValueFile};
use std::io;
use std::sync::Arc;

/// The usual size of the number and the checksum of a page.
const SAVED_PAGE_BYTES: usize = 7;

impl Arena {
    /// About the size of all segments in a checkpoint.
    pub(crate) fn checkpoint_bytes(&self) -> usize {
        let pages = (self.live - self.live_heads) / super::page_bytes(self.segment_bytes);
        self.live_heads + self.live_records * TRAILER_BYTES + pages * SAVED_PAGE_BYTES
    }

    /// The settled segments, and then those of the log in their order.
    pub(crate) fn segments_in_order(&self) -> Vec<(u32, Kind)> {
        let numbered = self.segments.iter().zip(0..);
        let settled =
            numbered.filter(|(it, _)| it.as_ref().is_some_and(|it| it.kind == Kind::Settled));
        let settled = settled.map(|(_, number)| (number, Kind::Settled));
        settled.chain(self.log.iter().map(|number| (*number, Kind::Log))).collect()
    }

    /// Whether a segment has readable records up to `revision`.
    pub(crate) fn has_records(&self, number: u32, revision: i64) -> bool {
        self.saved_records(number, revision).next().is_some()
    }

    /// The encoded heads of the readable records up to `revision`, each with its trailer.
    fn saved_records(&self, number: u32, revision: i64) -> impl Iterator<Item = &[u8]> {
        let segment = self.segment(number);
        let records = std::iter::successors(self.record_at(number, 0), move |(.., next)| {
            self.record_at(number, *next)
        });
        records
            .filter(move |(_, record, next)| {
                record.main <= revision && !segment.trailer(next - TRAILER_BYTES).is_obsolete
            })
            .map(|(location, _, next)| &segment.heads[location.offset()..next])
    }

    /// The place of a segment's values in the file of the store.
    pub(crate) fn extent(&self, number: u32) -> Option<Arc<Extent>> {
        self.segment(number).extent.clone()
    }

    /// Writes the values of a segment to the file of another store.
    pub(crate) fn copy_values(
        &self,
        number: u32,
        file: &Arc<ValueFile>,
    ) -> io::Result<Arc<Extent>> {
        let segment = self.segment(number);
        let needed = segment.needed_pages();
        match &segment.values {
            Values::Closed(values) => file.write(values, needed),
            Values::Evicted(stored) => file.write(&stored.read_all(segment.value_bytes), needed),
            Values::Open(_) => unreachable!("a checkpoint closes its segments"),
        }
    }

    /// Encodes a segment whose values are in `extent`. Returns the number of records.
    pub(crate) fn encode_segment(
        &self,
        (number, kind): (u32, Kind),
        extent: Option<&Extent>,
        revision: i64,
        out: &mut Vec<u8>,
    ) -> u64 {
        let segment = self.segment(number);
        encode_start(kind, self.segment_bytes, segment.value_bytes, out);
        if segment.value_bytes > 0 {
            extent.expect("the values were written").encode(out);
        }

        let mut records = 0;
        for head in self.saved_records(number, revision) {
            out.extend_from_slice(head);
            records += 1;
        }
        records
    }

    /// Adds an encoded segment, and passes each of its records to `accept`. Returns its extent.
    pub(crate) fn load_segment(
        &mut self,
        bytes: &[u8],
        file: &Arc<ValueFile>,
        mut accept: impl FnMut(Kind, &Record<'_>, Location) -> Result<(), &'static str>,
    ) -> Result<Arc<Extent>, &'static str> {
        let (kind, value_bytes, extent, heads) =
            decode_start(bytes, file).ok_or("a segment is invalid")?;
        if kind == Kind::Settled && !self.log.is_empty() {
            return Err("the segments are in the wrong order");
        }
        let number = self.add_segment(kind, Values::Evicted(Arc::<Extent>::clone(&extent)));
        self.segment_mut(number).heads.reserve_exact(heads.len());

        let (mut rest, mut values_end) = (heads, 0);
        while !rest.is_empty() {
            let (record, head_bytes, trailer, value) = decode_record(rest)
                .filter(|(_, _, trailer, _)| !trailer.is_obsolete)
                .ok_or("a record is invalid")?;
            let offset = heads.len() - rest.len();
            if value.start < values_end || value.end > value_bytes || offset >= 1 << OFFSET_BITS {
                return Err("a record has an invalid place");
            }
            values_end = value.end;
            accept(kind, &record, Location::new(number, offset))?;
            self.add_head(number, record.main, &rest[..head_bytes], trailer, value.len());
            rest = &rest[head_bytes + TRAILER_BYTES..];
        }

        let segment = self.segment_mut(number);
        (segment.value_bytes, segment.extent) = (value_bytes, Some(Arc::clone(&extent)));
        if !extent.covers(&segment.needed_pages()) {
            return Err("the page of a value is missing");
        }
        let sums = segment.sums();
        self.sums.add(sums);
        self.note_unused_pages(number);
        Ok(extent)
    }

    /// Ends the loading. Reads and verifies all values if they fit into `resident_bytes_max`, or if `file` is suspect.
    pub(crate) fn end_loading(
        &mut self,
        file: &ValueFile,
        resident_bytes_max: usize,
    ) -> io::Result<()> {
        let value_bytes: usize = self.segments.iter().flatten().map(|it| it.value_bytes).sum();
        let (fits, is_suspect) = (value_bytes <= resident_bytes_max, file.storage.is_suspect());

        for number in 0..self.segments.len() as u32 {
            if fits {
                let (serial, values) =
                    (self.segment(number).serial, self.read_verified(number, file)?);
                self.evictable.extend((!values.is_empty()).then_some((serial, number)));
                self.change(number, |segment| segment.values = Values::Closed(Arc::new(values)));
            } else if is_suspect {
                self.read_verified(number, file)?;
            }
            self.evacuate_if_sparse(number);
        }
        Ok(())
    }

    fn read_verified(&self, number: u32, file: &ValueFile) -> io::Result<Vec<u8>> {
        let segment = self.segment(number);
        let values = segment.extent.as_ref().expect("it was loaded").try_read_all()?;
        match first_changed(&segment.heads, &values) {
            Some(revision) => Err(file.changed_value(revision)),
            None => Ok(values),
        }
    }
}

/// A segment for a checkpoint, which is in no arena.
pub(crate) struct NewSegment {
    segment_bytes: usize,
    kind: Kind,
    heads: Vec<u8>,
    values: Vec<u8>,
}

impl NewSegment {
    pub(crate) fn new(segment_bytes: usize) -> Self {
        Self { segment_bytes, kind: Kind::Settled, heads: Vec::new(), values: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Whether a record of `size` bytes may follow. An empty segment takes any record.
    pub(crate) fn has_space(&self, kind: Kind, size: usize) -> bool {
        let fits = self.heads.len() + self.values.len() + size <= self.segment_bytes;
        self.is_empty() || kind == self.kind && fits
    }

    pub(crate) fn push(&mut self, kind: Kind, head: &[u8], value: &[u8]) {
        assert!(self.has_space(kind, head.len() + value.len()));
        self.kind = kind;
        self.heads.extend_from_slice(head);
        self.heads.extend_from_slice(&Trailer::new(self.values.len(), value).encode());
        self.values.extend_from_slice(value);
    }

    pub(crate) fn values(&self) -> &[u8] {
        &self.values
    }

    /// Encodes the segment, whose values are in `extent`, and empties it.
    pub(crate) fn take_encoded(&mut self, extent: &Extent) -> Vec<u8> {
        let mut out = Vec::new();
        encode_start(self.kind, self.segment_bytes, self.values.len(), &mut out);
        extent.encode(&mut out);
        out.append(&mut self.heads);
        self.values.clear();
        out
    }
}

/// Encodes the fields before the pages.
fn encode_start(kind: Kind, segment_bytes: usize, value_bytes: usize, out: &mut Vec<u8>) {
    out.push(u8::from(kind == Kind::Log));
    put_varint(out, super::page_bytes(segment_bytes) as u64);
    put_varint(out, value_bytes as u64);
}

/// The kind of an encoded segment, the length of its values, its extent, and its records.
fn decode_start<'a>(
    bytes: &'a [u8],
    file: &Arc<ValueFile>,
) -> Option<(Kind, usize, Arc<Extent>, &'a [u8])> {
    let kind = *[Kind::Settled, Kind::Log].get(usize::from(*bytes.first()?))?;
    let mut at = 1;
    if get_varint(bytes, &mut at)? != file.page_bytes as u64 {
        return None;
    }
    let value_bytes = i32::try_from(get_varint(bytes, &mut at)?).ok()? as usize;
    let extent = Extent::decode(file, value_bytes, bytes, &mut at)?;
    Some((kind, value_bytes, extent, &bytes[at..]))
}
