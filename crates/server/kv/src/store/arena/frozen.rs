//! The records of an arena at one moment. They stay readable while the arena removes and moves them.
//!
//! Nothing large is copied. A frozen segment shares the values, and reads the heads from the arena until that releases them.

use super::segment::{ReleasedHeads, Segment, Sums};
use super::trailer::Trailer;
use super::{Arena, Location, page_bytes};
use crate::store::record::Record;
use crate::store::value::Values;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) struct FrozenArena {
    /// By their numbers in the arena at that moment.
    segments: Vec<Option<FrozenSegment>>,
}

struct FrozenSegment {
    heads: ReleasedHeads,
    values: Values,
    sums: Sums,
}

/// The size of the data that only snapshots and backups keep. Each of them keeps at most the store at its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    /// The size of the compacted versions, and of the values that stay in memory although they were evicted.
    pub bytes: u64,
    /// The size of the pages in the value file.
    pub disk_bytes: u64,
}

impl Arena {
    /// Freezes the segments with these numbers.
    pub(crate) fn freeze(&self, numbers: &BTreeSet<u32>) -> FrozenArena {
        let segments = self.segments.iter().zip(0..).map(|(segment, number)| {
            let segment = segment.as_ref().filter(|_| numbers.contains(&number))?;
            let is_evicted = matches!(segment.values, Values::Evicted(_));
            let pages = segment.extent.as_ref().filter(|_| is_evicted).map(|it| it.kept_pages());
            let stored = pages.unwrap_or(0) * page_bytes(self.segment_bytes);
            let sums = Sums { stored, ..segment.sums() };
            let heads = Arc::clone(&segment.released_heads);
            Some(FrozenSegment { heads, values: segment.values.clone(), sums })
        });
        FrozenArena { segments: segments.collect() }
    }

    /// The size of the data that the `frozen` arenas keep, and this one does not need any more. Shared data counts once.
    pub(crate) fn kept_by(&self, frozen: &[Arc<FrozenArena>]) -> Kept {
        // A segment only loses values, so its largest version contains the others.
        let mut largest = BTreeMap::<_, Sums>::new();
        for (number, segment) in frozen.iter().flat_map(|it| it.segments.iter().enumerate()) {
            let Some(FrozenSegment { heads, sums, .. }) = segment else { continue };
            let most = largest.entry((number, Arc::as_ptr(heads))).or_default();
            most.total = most.total.max(sums.total);
            most.resident = most.resident.max(sums.resident);
            most.stored = most.stored.max(sums.stored);
        }

        let mut kept = Kept::default();
        for ((number, heads), most) in largest {
            let own = self.segments.get(number).and_then(Option::as_ref);
            let own = own.filter(|it| Arc::as_ptr(&it.released_heads) == heads);
            let needed = own.map_or_default(Segment::sums);
            let compacted = most.total.saturating_sub(needed.total);
            kept.bytes += compacted.max(most.resident.saturating_sub(needed.resident)) as u64;
            kept.disk_bytes += most.stored.saturating_sub(needed.stored) as u64;
        }
        kept
    }
}

impl FrozenArena {
    /// The record that was readable at a location when `arena` was frozen, and the hash of its value.
    pub(crate) fn record<'a>(&'a self, arena: &'a Arena, location: Location) -> (Record<'a>, u32) {
        let number = location.segment();
        let segment = self.segments[number as usize].as_ref().expect("its segment is frozen");
        let heads = segment.heads.get().unwrap_or_else(|| &arena.segment(number).heads);
        let head = &heads[location.offset()..];

        let (record, head_bytes) = Record::decode_head(head, |rest, length| {
            Some(segment.values.get(Trailer::decode(rest)?.value_offset, length))
        })
        .expect("all records in memory are valid");
        let trailer = Trailer::decode(&head[head_bytes..]).expect("it follows each head");
        (record, trailer.value_hash)
    }
}
