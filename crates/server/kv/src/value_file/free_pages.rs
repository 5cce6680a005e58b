//! A set of unused pages.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct FreePages {
    /// The start and the end of each run. No two are adjacent.
    runs: BTreeMap<u32, u32>,
    count: u32,
}

impl FreePages {
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn insert(&mut self, pages: Range<u32>) {
        self.count += pages.end - pages.start;
        let until = self.runs.remove(&pages.end).unwrap_or(pages.end);
        let from = match self.runs.range(..pages.end).next_back() {
            Some((from, end)) if *end == pages.start => *from,
            Some((_, end)) if *end > pages.start => panic!("a page is released only once"),
            _ => pages.start,
        };
        self.runs.insert(from, until);
    }

    /// Removes up to `count_max` consecutive pages from the start of the set.
    pub(super) fn take_first(&mut self, count_max: u32) -> Option<Range<u32>> {
        let (from, end) = self.runs.pop_first()?;
        let until = end.min(from.saturating_add(count_max));
        if until < end {
            self.runs.insert(until, end);
        }
        self.count -= until - from;
        Some(from..until)
    }

    /// Removes up to `count_max` consecutive pages from the end of the set.
    pub(super) fn take_last(&mut self, count_max: u32) -> Option<Range<u32>> {
        let (start, until) = self.runs.pop_last()?;
        let from = start.max(until.saturating_sub(count_max));
        if start < from {
            self.runs.insert(start, from);
        }
        self.count -= until - from;
        Some(from..until)
    }

    /// Removes the last run if it ends at `end`, and returns its start.
    pub(super) fn take_run_until(&mut self, end: u32) -> Option<u32> {
        let run = self.runs.last_entry().filter(|run| *run.get() == end)?;
        let (from, _) = run.remove_entry();
        self.count -= end - from;
        Some(from)
    }
}
