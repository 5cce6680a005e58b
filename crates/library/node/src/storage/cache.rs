//! The cache of log entries in memory. It contains all entries that are not yet durable or not yet
//! applied, and as many older ones as fit, for followers.
//!
//! The entries are stored in blocks, one for each log record, and shared with the log's jobs.
//! Operations on a whole block do not depend on its number of entries. The blocks are in a ring
//! buffer, so new ones reuse the memory of evicted ones.

use driftless_codec::{Entries, Entry};
use driftless_raft::{Index, Position};
use std::collections::VecDeque;
use std::iter;

/// The size that is counted for each entry in addition to its payload.
const OVERHEAD_BYTES: usize = 64;

/// The value of `newest` for an empty cache.
const NO_BLOCK: (Index, Index) = (Index(1), Index(0));

/// Contiguous entries at the end of the log.
#[derive(Debug)]
pub(crate) struct EntryCache {
    blocks: VecDeque<Block>,
    /// The first and last index of the newest block, which is requested most often.
    newest: (Index, Index),
    bytes: usize,
    pub(crate) bytes_max: usize,
    /// The size of the entries after `applied`, which are the proposals in progress.
    unapplied_bytes: usize,
    applied: Index,
}

/// The entries of one record, without those that were truncated. Never empty.
type Block = Entries;

fn first_of(block: &Block) -> Index {
    block[0].position.index
}

fn last_of(block: &Block) -> Index {
    block[block.len() - 1].position.index
}

/// The number of entries in `block` up to and including `index`.
fn count_through(block: &Block, index: Index) -> usize {
    block.len().min((index.0 + 1).saturating_sub(first_of(block).0) as usize)
}

/// Contiguous entries of the cache.
#[derive(Clone, Copy, Debug)]
pub struct CachedEntries<'a> {
    cache: &'a EntryCache,
    block: usize,
    /// The offset of the first entry in that block.
    from: usize,
    count: usize,
    bytes: usize,
}

impl<'a> CachedEntries<'a> {
    /// The number of entries, at least one.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The total size of the entries, including a fixed overhead for each.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// The entries as an owned list.
    #[inline]
    pub(crate) fn to_entries(self) -> Entries {
        let Self { cache, block, from, count, .. } = self;
        let block = &cache.blocks[block];
        if count == 1 {
            return block[from].clone().into();
        }
        if from + count <= block.len() {
            return block.part(from..from + count);
        }
        self.iter().cloned().collect()
    }

    /// The entries.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &'a Entry> + Clone + use<'a> {
        self.slices().flatten()
    }

    /// The entries as slices, one for each block.
    #[inline]
    pub(crate) fn slices(&self) -> impl Iterator<Item = &'a [Entry]> + Clone + use<'a> {
        let &Self { cache, mut block, mut from, mut count, .. } = self;
        iter::from_fn(move || {
            if count == 0 {
                return None;
            }
            let entries = &cache.blocks[block][from..];
            let entries = &entries[..entries.len().min(count)];
            (block, from, count) = (block + 1, 0, count - entries.len());
            Some(entries)
        })
    }
}

impl EntryCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            blocks: VecDeque::new(),
            newest: NO_BLOCK,
            bytes: 0,
            bytes_max,
            unapplied_bytes: 0,
            applied: Index(0),
        }
    }

    /// The position of the first block that ends at or after `index`. Usually it is one of the last
    /// blocks.
    fn block_at(&self, index: Index) -> usize {
        let near = self.blocks.len().saturating_sub(4);
        for (back, block) in self.blocks.range(near..).rev().enumerate() {
            if first_of(block) <= index {
                return self.blocks.len() - back - usize::from(index <= last_of(block));
            }
        }
        self.blocks.partition_point(|block| last_of(block) < index)
    }

    /// Adds the entries of a record, which must follow the last entry in the cache.
    pub(crate) fn push(&mut self, entries: Entries) {
        let all = &*entries;
        let [first, ..] = all else { return };
        let first = first.position.index;
        let last = Index(first.0 + all.len() as u64 - 1);
        let follows = self.newest == NO_BLOCK || self.newest.1.next() == first;
        assert!(follows, "entries reach the cache in log order");
        let bytes = block_bytes(&entries);
        self.newest = (first, last);
        self.bytes += bytes;
        self.unapplied_bytes += if first > self.applied {
            bytes
        } else {
            cost(&all[count_through(&entries, self.applied)..])
        };
        self.blocks.push_back(entries);
    }

    /// Removes the entries from `from` on.
    pub(crate) fn truncate_from(&mut self, from: Index) {
        while let Some(block) = self.blocks.back_mut()
            && last_of(block) >= from
        {
            let kept = count_through(block, Index(from.0.saturating_sub(1)));
            let applied = count_through(block, self.applied).max(kept);
            self.unapplied_bytes -= cost(&block[applied..]);
            self.bytes -= cost(&block[kept..]);
            if kept == 0 {
                self.blocks.pop_back();
            } else {
                *block = block.part(0..kept);
            }
        }
        self.newest =
            self.blocks.back().map_or(NO_BLOCK, |block| (first_of(block), last_of(block)));
    }

    /// Marks the entries up to `through` as applied.
    #[inline]
    pub(crate) fn mark_applied(&mut self, through: Index) {
        if through == self.newest.1 {
            self.unapplied_bytes = 0;
            self.applied = self.applied.max(through);
        } else {
            self.mark_applied_of_blocks(through);
        }
    }

    fn mark_applied_of_blocks(&mut self, through: Index) {
        let mut at = self.block_at(self.applied.next());
        while let Some(block) = self.blocks.get(at)
            && first_of(block) <= through
        {
            let applied = count_through(block, self.applied);
            let now = count_through(block, through);
            self.unapplied_bytes -= match (applied, now) {
                (0, all) if all == block.len() => block_bytes(block),
                _ => cost(&block[applied..now.max(applied)]),
            };
            at += 1;
        }
        self.applied = self.applied.max(through);
    }

    /// Evicts the oldest entries while the cache exceeds its maximum size. Entries after `through`
    /// stay, because they are not yet durable or not yet applied.
    #[inline]
    pub(crate) fn evict(&mut self, through: Index) {
        if self.bytes > self.bytes_max {
            self.evict_down_to(self.bytes_max, through);
        }
    }

    /// Like [`EntryCache::evict`], with another maximum size.
    pub(crate) fn evict_down_to(&mut self, bytes_max: usize, through: Index) {
        if bytes_max == 0 && self.newest.1 <= through {
            self.clear();
            return;
        }
        while self.bytes > bytes_max
            && let Some(block) = self.blocks.front()
            && last_of(block) <= through
        {
            self.bytes -= block_bytes(block);
            self.blocks.pop_front();
        }
        if self.blocks.is_empty() {
            self.newest = NO_BLOCK;
        }
    }

    fn clear(&mut self) {
        self.blocks.clear();
        self.newest = NO_BLOCK;
        self.bytes = 0;
    }

    /// Removes all entries, because a snapshot has replaced the log. `applied` is the last index
    /// that the state machine has applied.
    pub(crate) fn reset(&mut self, applied: Index) {
        self.clear();
        self.unapplied_bytes = 0;
        self.applied = applied;
    }

    /// The size of the entries that are applied, and only kept for followers.
    pub(crate) fn applied_bytes(&self) -> usize {
        self.bytes - self.unapplied_bytes
    }

    /// Returns the memory of evicted blocks.
    pub(crate) fn shrink(&mut self) {
        self.blocks.shrink_to_fit();
    }

    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.unapplied_bytes
    }

    /// The entries from `first` to `last`, as many as fit into `bytes_max` but
    /// at least one; `None` if `first` is not cached.
    #[inline]
    pub(crate) fn range(
        &self,
        first: Index,
        last: Index,
        bytes_max: u64,
    ) -> Option<CachedEntries<'_>> {
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        if (first, last) == self.newest
            && let Some(newest) = self.blocks.back()
            && block_bytes(newest) <= bytes_max
        {
            let (block, count, bytes) = (self.blocks.len() - 1, newest.len(), block_bytes(newest));
            return Some(CachedEntries { cache: self, block, from: 0, count, bytes });
        }
        self.range_of_blocks(first, last, bytes_max)
    }

    fn range_of_blocks(
        &self,
        first: Index,
        last: Index,
        bytes_max: usize,
    ) -> Option<CachedEntries<'_>> {
        let at = self.block_at(first);
        let start = self.blocks.get(at)?;
        if first < first_of(start) || first > last {
            return None;
        }
        let from = count_through(start, Index(first.0 - 1));
        let mut found = CachedEntries { cache: self, block: at, from, count: 0, bytes: 0 };
        let (mut block, mut at, mut skipped) = (start, at, from);
        loop {
            let until = count_through(block, last);
            let whole = (skipped, until) == (0, block.len());
            let entries = &block[skipped..until.max(skipped)];
            let bytes = if whole { block_bytes(block) } else { cost(entries) };
            if found.bytes + bytes <= bytes_max {
                found.bytes += bytes;
                found.count += entries.len();
            } else {
                // Only a part of this block fits.
                for entry in entries {
                    let bytes = entry_cost(entry);
                    if found.bytes + bytes > bytes_max && found.count > 0 {
                        return Some(found);
                    }
                    found.bytes += bytes;
                    found.count += 1;
                }
            }
            at += 1;
            match self.blocks.get(at) {
                Some(next) if first_of(next) <= last => (block, skipped) = (next, 0),
                _ => return Some(found),
            }
        }
    }

    /// Whether the cache contains the entry at `position`; `None` if its index is not cached.
    #[cfg(test)]
    pub(crate) fn holds(&self, position: Position) -> Option<bool> {
        let found = self.range(position.index, position.index, 0)?;
        found.iter().next().map(|entry| entry.position == position)
    }
}

/// The size of an entry as it is counted for memory and for limits in bytes.
pub(crate) fn entry_cost(entry: &Entry) -> usize {
    entry.payload.len() + OVERHEAD_BYTES
}

/// The total size of the entries in a block, counted in the same way.
fn block_bytes(block: &Block) -> usize {
    block.payload_bytes() + block.len() * OVERHEAD_BYTES
}

/// The total size of `entries`, counted in the same way.
pub(crate) fn cost<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> usize {
    entries.into_iter().map(entry_cost).sum()
}

/// Whether `entries` follow `prev` without a gap.
pub(crate) fn follows(prev: Position, entries: &[Entry]) -> bool {
    let mut index = prev.index;
    entries.iter().all(|entry| {
        index = index.next();
        entry.position.index == index
    })
}

#[cfg(test)]
mod tests;
