//! The unused ranges of the file.

use std::collections::BTreeMap;
use std::ops::Range;

/// Ranges begin at multiples of this. The kernel can then cache them in large pages, and the space
/// between them is a hole in the file.
const ALIGNMENT: u64 = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct FreeSpace {
    /// The start and the end of each unused range before `end`. No two are adjacent.
    gaps: BTreeMap<u64, u64>,
    end: u64,
    used_bytes: u64,
}

impl FreeSpace {
    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Allocates the first range with space for `bytes`.
    pub(super) fn allocate(&mut self, bytes: u64) -> Range<u64> {
        let bytes = bytes.max(1).next_multiple_of(ALIGNMENT);
        self.used_bytes += bytes;
        let gap = self.gaps.iter().find(|(from, until)| *until - *from >= bytes);
        let Some((&from, &until)) = gap else {
            self.end += bytes;
            return self.end - bytes..self.end;
        };
        self.gaps.remove(&from);
        if from + bytes < until {
            self.gaps.insert(from + bytes, until);
        }
        from..from + bytes
    }

    pub(super) fn release(&mut self, range: Range<u64>) {
        self.used_bytes -= range.end - range.start;
        let until = self.gaps.remove(&range.end).unwrap_or(range.end);
        let from = match self.gaps.range(..range.start).next_back() {
            Some((from, end)) if *end == range.start => *from,
            _ => range.start,
        };
        if until == self.end {
            self.gaps.remove(&from);
            self.end = from;
        } else {
            self.gaps.insert(from, until);
        }
    }
}
