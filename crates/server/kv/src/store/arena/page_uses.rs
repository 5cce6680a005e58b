//! Which pages of a segment's values are still needed.

use std::ops::Range;

/// The size of a page in the value file: 4 KiB with the default size of a segment.
pub(crate) fn page_bytes(segment_bytes: usize) -> usize {
    (segment_bytes / 256).next_power_of_two()
}

/// For each page, the number of readable values that have bytes in it.
pub(super) struct PageUses {
    counts: Vec<u16>,
    used: usize,
    /// The logarithm of the size of a page.
    shift: u32,
}

impl PageUses {
    pub(super) fn new(segment_bytes: usize) -> Self {
        Self { counts: Vec::new(), used: 0, shift: page_bytes(segment_bytes).ilog2() }
    }

    pub(super) fn used_pages(&self) -> usize {
        self.used
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used << self.shift
    }

    /// For each page of `value_bytes`, whether it is used.
    pub(super) fn needed(&self, value_bytes: usize) -> Box<[bool]> {
        let is_used = |page| self.counts.get(page).is_some_and(|count| *count > 0);
        self.pages_of(0..value_bytes).map(is_used).collect()
    }

    #[inline]
    pub(super) fn add(&mut self, value: Range<usize>) {
        let pages = self.pages_of(value);
        if self.counts.len() < pages.end {
            self.counts.resize(pages.end, 0);
        }
        for count in &mut self.counts[pages] {
            self.used += usize::from(*count == 0);
            *count += 1;
        }
    }

    pub(super) fn remove(&mut self, value: Range<usize>) {
        let pages = self.pages_of(value);
        for count in &mut self.counts[pages] {
            *count -= 1;
            self.used -= usize::from(*count == 0);
        }
    }

    #[inline]
    fn pages_of(&self, value: Range<usize>) -> Range<usize> {
        if value.is_empty() {
            return 0..0;
        }
        value.start >> self.shift..((value.end - 1) >> self.shift) + 1
    }
}
