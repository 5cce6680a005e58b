//! One segment of the arena, and the space that it takes.

use super::Kind;
use super::page_uses::PageUses;
use super::trailer::{TRAILER_BYTES, Trailer};
use crate::store::value::Values;
use crate::value_file::Extent;
use std::sync::{Arc, OnceLock};

/// A segment is evacuated if it takes this many times the space of its readable records. So an evacuation writes at most
/// as much as it frees.
const SPACE_FACTOR: usize = 2;
/// Obsolete heads stay in memory, and obsolete values in the pages that they share with others. So a segment is also
/// evacuated if it had this many times its readable records.
const SIZE_FACTOR: usize = 4;

pub(super) type ReleasedHeads = Arc<OnceLock<Vec<u8>>>;

pub(super) struct Segment {
    pub(super) heads: Vec<u8>,
    /// Receives the heads when the segment is released, so that frozen arenas can still read them.
    pub(super) released_heads: ReleasedHeads,
    pub(super) values: Values,
    /// The values in the value file, if they are there. They may also be in memory.
    pub(super) extent: Option<Arc<Extent>>,
    pub(super) pages: PageUses,
    /// The size of all heads, as in a snapshot, and of all values.
    pub(super) head_bytes: usize,
    pub(super) value_bytes: usize,
    /// Segments that were created later have higher numbers.
    pub(super) serial: u64,
    pub(super) kind: Kind,
    /// The size of the readable records.
    pub(super) live: usize,
    /// The revision of its last record. In the log, this is the highest one.
    pub(super) last: i64,
    /// In the log: revision and offset of some of the records.
    pub(super) marks: Vec<(i64, u32)>,
    /// Whether it was selected for evacuation.
    pub(super) evacuates: bool,
}

/// The sizes of one segment, or of all.
#[derive(Clone, Copy, Default)]
pub(super) struct Sums {
    /// The records, without the obsolete values whose space is free.
    pub(super) total: usize,
    /// The values in memory.
    pub(super) resident: usize,
    /// The needed pages in the value file.
    pub(super) stored: usize,
}

impl Segment {
    pub(super) fn new(kind: Kind, serial: u64, values: Values, segment_bytes: usize) -> Self {
        Self {
            heads: Vec::new(),
            released_heads: Arc::default(),
            values,
            extent: None,
            pages: PageUses::new(segment_bytes),
            head_bytes: 0,
            value_bytes: 0,
            serial,
            kind,
            live: 0,
            last: i64::MIN,
            marks: Vec::new(),
            evacuates: false,
        }
    }

    /// The size of all records, as in a snapshot.
    pub(super) fn size(&self) -> usize {
        self.head_bytes + self.value_bytes
    }

    /// The trailer at an offset in the heads.
    #[inline]
    pub(super) fn trailer(&self, offset: usize) -> Trailer {
        Trailer::decode(&self.heads[offset..]).expect("it follows each head")
    }

    pub(super) fn set_trailer(&mut self, offset: usize, trailer: Trailer) {
        self.heads[offset..offset + TRAILER_BYTES].copy_from_slice(&trailer.encode());
    }

    pub(super) fn needed_pages(&self) -> Box<[bool]> {
        self.pages.needed(self.value_bytes)
    }

    pub(super) fn sums(&self) -> Sums {
        let is_evicted = matches!(self.values, Values::Evicted(_));
        let stored = if self.extent.is_some() { self.pages.used_bytes() } else { 0 };
        let is_trimmed = is_evicted && self.extent.is_some();
        let kept = if is_trimmed { stored.min(self.value_bytes) } else { self.value_bytes };
        let resident = if is_evicted { 0 } else { self.value_bytes };
        Sums { total: self.head_bytes + kept, resident, stored }
    }

    /// Whether an evacuation is worth its writes.
    pub(super) fn is_sparse(&self) -> bool {
        let Sums { total, stored, .. } = self.sums();
        self.live * SPACE_FACTOR <= total.max(self.head_bytes + stored)
            || self.live * SIZE_FACTOR <= self.size()
    }
}

impl Sums {
    pub(super) fn add(&mut self, other: Self) {
        self.total += other.total;
        self.resident += other.resident;
        self.stored += other.stored;
    }

    pub(super) fn subtract(&mut self, other: Self) {
        self.total -= other.total;
        self.resident -= other.resident;
        self.stored -= other.stored;
    }
}
