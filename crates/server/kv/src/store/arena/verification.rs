//! Checks that the values of a segment still have the hashes with which they were stored.

use super::Arena;
use super::trailer::{TRAILER_BYTES, decode_record, hash_value};
use crate::store::value::Values;
use std::ops::Range;

/// A segment that can be read without the lock of the state. It keeps only its own pages in the value file.
pub(crate) struct SegmentCopy {
    heads: Vec<u8>,
    values: Values,
    value_bytes: usize,
}

impl Arena {
    /// The numbers of all segments, and possibly some unused ones.
    pub(crate) fn segment_numbers(&self) -> Range<u32> {
        0..self.segments.len() as u32
    }

    /// `None` if no segment with readable records has this number.
    pub(crate) fn copy_segment(&self, number: u32) -> Option<SegmentCopy> {
        let segment = self.segments.get(number as usize)?.as_ref().filter(|it| it.live > 0)?;
        Some(SegmentCopy {
            heads: segment.heads.clone(),
            values: segment.values.clone(),
            value_bytes: segment.value_bytes,
        })
    }
}

impl SegmentCopy {
    pub(crate) fn size(&self) -> usize {
        self.heads.len() + self.value_bytes
    }

    /// The revision of the first readable value that has changed. This may wait for the storage.
    pub(crate) fn first_changed(&self) -> Option<i64> {
        let values = match &self.values {
            Values::Open(values) => values,
            Values::Closed(values) => &**values,
            Values::Evicted(stored) => {
                stored.prefetch(0..self.value_bytes);
                &stored.read_all(self.value_bytes)
            }
        };
        first_changed(&self.heads, values)
    }
}

/// Like [`SegmentCopy::first_changed`], for the parts of a segment.
pub(super) fn first_changed(mut heads: &[u8], values: &[u8]) -> Option<i64> {
    while !heads.is_empty() {
        let (record, head_bytes, trailer, place) =
            decode_record(heads).expect("all records in memory are valid");
        if !trailer.is_obsolete && hash_value(&values[place]) != trailer.value_hash {
            return Some(record.main);
        }
        heads = &heads[head_bytes + TRAILER_BYTES..];
    }
    None
}
