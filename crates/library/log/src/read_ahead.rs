//! Reads small records that follow each other with one call.
//!
//! The log of a single caller has a record for each command. Two calls for each record would take most of the time of
//! a replay.

use crate::disk::DiskFile;
use crate::group::Place;
use crate::options::PAGE;
use std::io;
use std::ops::Range;

/// The most bytes of one call. A longer one would save no time.
const BYTES_MAX: u64 = 256 << 10;
/// A larger record is read by itself, which saves a copy.
const RECORD_BYTES_MAX: u64 = 4 * PAGE;
/// The records of other groups between two records are read too, up to this size.
const GAP_BYTES_MAX: u64 = PAGE;

/// A copy of a part of one segment.
#[derive(Default)]
pub(crate) struct ReadAhead {
    segment: u64,
    /// The offsets that were requested. `bytes` is empty if that has failed.
    offsets: Range<u64>,
    bytes: Vec<u8>,
}

impl ReadAhead {
    /// Reads the record at `first` together with the `later` ones that are near it, unless that is done already.
    pub(crate) fn advance_to(
        &mut self,
        file: &impl DiskFile,
        first: Place,
        later: impl Iterator<Item = Place>,
    ) {
        let is_done = self.segment == first.segment && self.offsets.contains(&first.offset);
        if is_done || first.bytes() > RECORD_BYTES_MAX {
            return;
        }

        let mut until = first.offset + first.bytes();
        for place in later {
            let is_near = place.segment == first.segment
                && (until..=until + GAP_BYTES_MAX).contains(&place.offset);
            if !is_near || place.bytes() > RECORD_BYTES_MAX || until - first.offset > BYTES_MAX {
                break;
            }
            until = place.offset + place.bytes();
        }

        (self.segment, self.offsets) = (first.segment, first.offset..until);
        self.bytes.resize((until - first.offset) as usize, 0);
        // Each record is then read by itself, so that an error concerns only the damaged one.
        if file.read_at(&mut self.bytes, first.offset).is_err() {
            self.bytes.clear();
        }
    }

    /// Fills `buffer` from this copy if it has the bytes, and otherwise from `file`, which is that of `segment`.
    pub(crate) fn read_at(
        &self,
        (segment, file): (u64, &impl DiskFile),
        buffer: &mut [u8],
        offset: u64,
    ) -> io::Result<()> {
        let from = offset.checked_sub(self.offsets.start).filter(|_| segment == self.segment);
        let rest = from.and_then(|from| self.bytes.get(usize::try_from(from).ok()?..));
        let Some(copy) = rest.and_then(|rest| rest.get(..buffer.len())) else {
            return file.read_at(buffer, offset);
        };
        buffer.copy_from_slice(copy);
        Ok(())
    }
}
