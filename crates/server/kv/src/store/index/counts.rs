//! Counts the keys of a range at any readable revision, without visiting them.
//!
//! Each page of a list reports how many keys follow it. For this, the keys are divided into blocks of one
//! or two thousand. A block knows how many keys it has, and the revisions at which that number changed. A
//! count adds up the blocks within the range, and visits only the keys of the two at its ends.

use super::{Entry, Index, Separator, Versioned, up_to};
use crate::key_value::RangeEnd;
use crate::store::At;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};

/// A block has one entry for this many bytes of a segment at most, so the small segments of tests come with
/// small blocks.
const SEGMENT_BYTES_PER_ENTRY: usize = 512;

pub(super) struct Blocks {
    /// By their separators, like the leaves.
    by_start: BTreeMap<Separator, Block>,
    entries_max: usize,
    /// No earlier revision is read.
    horizon: i64,
}

#[derive(Default)]
struct Block {
    /// The number of entries, including those of deleted keys.
    entries: usize,
    /// The number of keys at the latest revision.
    keys: usize,
    /// The revisions after the horizon at which a key was created or deleted, in order.
    created: VecDeque<i64>,
    deleted: VecDeque<i64>,
}

/// The part of a range that is in one block.
struct Part<'a> {
    from: &'a [u8],
    end: RangeEnd<'a>,
    block: &'a Block,
    is_whole_block: bool,
}

impl Blocks {
    pub(super) fn new(segment_bytes: usize, horizon: i64) -> Self {
        let by_start = BTreeMap::from([(Separator::new(&[]), Block::default())]);
        Self { by_start, entries_max: (segment_bytes / SEGMENT_BYTES_PER_ENTRY).max(4), horizon }
    }

    fn block_of(&mut self, key: &[u8]) -> &mut Block {
        let mut below = self.by_start.range_mut::<[u8], _>(up_to(key));
        below.next_back().expect("the first block is before every key").1
    }

    /// The separator of the block of `key`.
    fn start_of(&self, key: &[u8]) -> &Separator {
        let mut below = self.by_start.range::<[u8], _>(up_to(key));
        below.next_back().expect("the first block is before every key").0
    }

    fn parts<'a>(&'a self, from: &'a [u8], end: RangeEnd<'a>) -> impl Iterator<Item = Part<'a>> {
        let mut blocks = self.by_start.range::<Separator, _>(self.start_of(from)..).peekable();
        let mut has_ended = false;
        std::iter::from_fn(move || {
            let (start, block) = blocks.next().filter(|_| !has_ended)?;
            let next = blocks.peek().map(|(next, _)| next.bytes());
            let next = next.filter(|next| end != RangeEnd::Point && end.contains(from, next));
            has_ended = next.is_none();
            let is_whole_block = from <= start.bytes() && (!has_ended || end == RangeEnd::Open);
            let (from, end) = (from.max(start.bytes()), next.map_or(end, RangeEnd::Before));
            Some(Part { from, end, block, is_whole_block })
        })
    }
}

impl Block {
    /// How many keys were created, and how many deleted, after this state.
    fn changes_after(&self, at: At) -> (usize, usize) {
        let At::Revision(revision) = at else { return (0, 0) };
        let after = |all: &VecDeque<i64>| all.len() - all.partition_point(|it| *it <= revision);
        (after(&self.created), after(&self.deleted))
    }

    fn keys_at(&self, at: At) -> usize {
        let (created, deleted) = self.changes_after(at);
        (self.keys + deleted).saturating_sub(created)
    }

    /// Adds a key with its history. The revisions must be sorted afterwards.
    fn add(&mut self, versioned: &Versioned, entry: Entry, horizon: i64) {
        self.entries += 1;
        self.keys += usize::from(!entry.is_deleted());
        let version = |n: usize| versioned.arena.record(versioned.get(entry, n));
        let mut until = versioned.len(entry);
        while until > 0 && version(until - 1).main > horizon {
            // Skips the updates since the key was created.
            let newest = version(until - 1);
            if newest.version > 1 {
                let created =
                    versioned.partition_point(entry, |it| it.main <= newest.create_revision);
                until = until.min(created.max(1));
            }
            until -= 1;
            let (record, existed) =
                (version(until), until > 0 && version(until - 1).value.is_some());
            match (existed, record.value.is_some()) {
                (false, true) if record.main > horizon => self.created.push_back(record.main),
                (true, false) => self.deleted.push_back(record.main),
                _ => {}
            }
        }
    }
}

impl Index {
    /// The number of keys from `from` to `end`.
    pub(crate) fn count(
        &self,
        versioned: &Versioned,
        from: &[u8],
        end: RangeEnd<'_>,
        at: At,
    ) -> usize {
        self.blocks.parts(from, end).map(|part| self.count_part(versioned, &part, at)).sum()
    }

    fn count_part(&self, versioned: &Versioned, part: &Part<'_>, at: At) -> usize {
        if part.is_whole_block {
            return part.block.keys_at(at);
        }
        // At the latest revision, an entry itself says whether its key exists.
        let at = if part.block.changes_after(at) == (0, 0) { At::Latest } else { at };
        let mut keys = 0;
        self.visit(versioned, part.from, part.end, |entries| {
            keys += entries.iter().filter(|entry| versioned.exists(**entry, at)).count();
            ControlFlow::Continue(())
        });
        keys
    }

    /// Like [`Index::visit`], but skips the blocks that have no key in this state.
    pub(crate) fn visit_at(
        &self,
        versioned: &Versioned,
        from: &[u8],
        end: RangeEnd<'_>,
        at: At,
        mut visitor: impl FnMut(&[Entry]) -> ControlFlow<()>,
    ) {
        if end == RangeEnd::Point {
            return self.visit(versioned, from, end, visitor);
        }
        let mut flow = ControlFlow::Continue(());
        for part in self.blocks.parts(from, end).filter(|part| part.block.keys_at(at) > 0) {
            self.visit(versioned, part.from, part.end, |entries| {
                flow = visitor(entries);
                flow
            });
            if flow.is_break() {
                return;
            }
        }
    }

    /// A key of the range from which its last `keys` keys follow, and at most one block of others.
    pub(crate) fn start_of_last<'a>(
        &'a self,
        versioned: &Versioned,
        from: &'a [u8],
        end: RangeEnd<'a>,
        at: At,
        keys: usize,
    ) -> &'a [u8] {
        let parts: Vec<Part<'a>> = self.blocks.parts(from, end).collect();
        let mut found = 0;
        let first = parts.iter().rev().find(|part| {
            found += self.count_part(versioned, part, at);
            found >= keys
        });
        first.map_or(from, |part| part.from)
    }

    /// Updates the block of a key whose entry has changed.
    pub(super) fn count_change(
        &mut self,
        versioned: &Versioned,
        key: &[u8],
        old: Option<Entry>,
        new: Option<Entry>,
    ) {
        let [existed, exists] = [old, new].map(|entry| entry.is_some_and(|it| !it.is_deleted()));
        if existed == exists && old.is_some() == new.is_some() {
            return;
        }
        let entries_max = self.blocks.entries_max;
        let block = self.blocks.block_of(key);
        block.entries = block.entries + usize::from(new.is_some()) - usize::from(old.is_some());
        block.keys = block.keys + usize::from(exists) - usize::from(existed);
        if let Some(new) = new.filter(|_| existed != exists) {
            let revisions = if exists { &mut block.created } else { &mut block.deleted };
            revisions.push_back(versioned.revision(new));
        }
        let entries = block.entries;
        if entries > entries_max {
            self.recount(versioned, &self.blocks.start_of(key).clone());
        } else if new.is_none() && entries <= entries_max / 8 {
            // Merges it with the previous block, unless that one would soon be split again.
            let mut below = self.blocks.by_start.range::<[u8], _>(up_to(key)).rev();
            if let (Some((start, _)), Some((previous, block))) = (below.next(), below.next())
                && (entries == 0 || block.entries + entries <= entries_max / 2)
            {
                let (start, previous) = (start.clone(), previous.clone());
                self.blocks.by_start.remove(&start);
                self.recount(versioned, &previous);
            }
        }
    }

    /// Counts the keys from `start` to the next block again, and divides them into half-full blocks.
    pub(super) fn recount(&mut self, versioned: &Versioned, start: &Separator) {
        let Blocks { by_start, entries_max, horizon } = &self.blocks;
        let next =
            by_start.range::<Separator, _>((Bound::Excluded(start), Bound::Unbounded)).next();
        let end = next.map_or(RangeEnd::Open, |(next, _)| RangeEnd::Before(next.bytes()));
        let mut counted = Vec::new();
        let (mut separator, mut block, mut last) = (start.clone(), Block::default(), None);
        self.visit(versioned, start.bytes(), end, |entries| {
            for &entry in entries {
                if let Some(last) = last.replace(entry).filter(|_| block.entries > entries_max / 2)
                {
                    let next = Separator::between(versioned.key(last), versioned.key(entry));
                    let full = std::mem::replace(&mut separator, next);
                    counted.push((full, std::mem::take(&mut block)));
                }
                block.add(versioned, entry, *horizon);
            }
            ControlFlow::Continue(())
        });
        counted.push((separator, block));
        for (separator, mut block) in counted {
            for revisions in [&mut block.created, &mut block.deleted] {
                revisions.make_contiguous().sort_unstable();
                revisions.shrink_to_fit();
            }
            self.blocks.by_start.insert(separator, block);
        }
    }

    /// No revision before `horizon` is read any more. Frees the history of the block of `key`.
    pub(crate) fn forget_counts(&mut self, key: &[u8], horizon: i64) {
        self.blocks.horizon = horizon;
        let block = self.blocks.block_of(key);
        for revisions in [&mut block.created, &mut block.deleted] {
            revisions.drain(..revisions.partition_point(|revision| *revision <= horizon));
            if revisions.len() < revisions.capacity() / 4 {
                revisions.shrink_to_fit();
            }
        }
    }
}
