//! The versions of a store at one moment, for a snapshot or a backup whose reader may be slow.
//!
//! Freezing must not delay commands, so it has two steps:
//! 1. [`FrozenVersions::new`] only notes the revision, and pins the history so that no compaction removes it.
//! 2. The first read lists the locations of the versions, freezes the segments of the arena that contain them, and
//!    releases the pin.
//!
//! So a reader keeps at most the store of that moment, however much is written and compacted later.
//!
//! The list begins with the *settled* versions: those from before the compacted revision that were still current at
//! it. All later versions follow by revision.

use crate::key_value::RangeEnd;
use crate::shared::{Pin, Shared, StateReplaced};
use crate::store::StoreState;
use crate::store::arena::{FrozenArena, Location};
use crate::store::record::Record;
use crate::store::value::ValueBuffer;
use parking_lot::RwLockReadGuard;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::{Arc, LazyLock};

/// The number of versions in a step, during which no command is applied.
const STEP_VERSIONS: usize = 512;
/// The size of the values that the disk reads in advance.
const PREFETCH_BYTES: usize = 2 << 20;

/// The order of the settled versions.
#[derive(Clone, Copy)]
pub(crate) enum Order {
    Key,
    Revision,
}

/// The bytes that follow the head of each encoded version.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Value,
    Hash,
}

type Listed = Result<List, StateReplaced>;
/// The first reader runs the [`Listing`].
type LazyList = LazyLock<Listed, Box<dyn FnOnce() -> Listed + Send>>;

/// A reader of the versions. Its clones share their list.
#[derive(Clone)]
pub(crate) struct FrozenVersions {
    shared: Arc<Shared>,
    /// It changes when a snapshot replaces the store. The locations are invalid then.
    generation: i64,
    list: Arc<LazyList>,
    /// The number of versions that this reader has encoded.
    encoded: usize,
    /// The number of versions whose values the disk was asked to read.
    prefetched: usize,
}

struct List {
    locations: Vec<Location>,
    /// The number of the settled versions among them.
    settled: usize,
    arena: Arc<FrozenArena>,
}

impl FrozenVersions {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        state: &RwLockReadGuard<'_, StoreState>,
        order: Order,
    ) -> Self {
        let listing = Listing {
            shared: Arc::clone(shared),
            pin: shared.pin_for_member(state, state.compact_revision),
            revision: state.revision,
            compact_revision: state.compact_revision,
        };
        Self {
            shared: Arc::clone(shared),
            generation: shared.generation(),
            list: Arc::new(LazyLock::new(Box::new(move || listing.run(order)))),
            encoded: 0,
            prefetched: 0,
        }
    }

    /// The number of the settled versions that are not encoded yet, and of all such versions.
    pub(crate) fn remaining(&self) -> Result<(usize, usize), StateReplaced> {
        let List { locations, settled, .. } = self.list()?;
        Ok((settled.saturating_sub(self.encoded), locations.len() - self.encoded))
    }

    /// Starts again with the first version.
    pub(crate) fn restart(&mut self) {
        self.encoded = 0;
        self.prefetched = 0;
    }

    /// Encodes up to `count` further versions, while `out` is shorter than `bytes_max`. Returns how many.
    pub(crate) fn encode(
        &mut self,
        count: usize,
        content: Content,
        bytes_max: usize,
        out: &mut ValueBuffer,
    ) -> Result<usize, StateReplaced> {
        let encoded = self.visit_next(count, |record, hash| {
            record.encode_head(out.bytes_mut());
            match content {
                Content::Value => out.push(record.value.unwrap_or_default()),
                Content::Hash => out.bytes_mut().extend_from_slice(&hash.to_le_bytes()),
            }
            out.len() < bytes_max
        })?;
        self.encoded += encoded;
        Ok(encoded)
    }

    /// Reads the evicted values that were encoded into `out`. They are scattered, so a disk is only fast if it gets many
    /// requests at once.
    pub(crate) fn load(&mut self, out: &mut ValueBuffer) -> Result<(), StateReplaced> {
        let needs_disk = !out.load_if_cached();
        let has_read_ahead = self.prefetched > self.encoded;
        if needs_disk && !has_read_ahead {
            let mut ahead = ValueBuffer::default();
            let visited = self.visit_next(STEP_VERSIONS, |record, _| {
                ahead.push(record.value.unwrap_or_default());
                ahead.len() < PREFETCH_BYTES
            })?;
            self.prefetched = self.encoded + visited;
            out.prefetch();
            ahead.prefetch();
        }
        out.load();
        Ok(())
    }

    /// Visits up to `count` versions after the encoded ones, under the lock, while `visit` returns true. Returns how many.
    fn visit_next(
        &self,
        count: usize,
        mut visit: impl FnMut(&Record<'_>, u32) -> bool,
    ) -> Result<usize, StateReplaced> {
        let list = self.list()?;
        let state = self.shared.state.read();
        if self.generation != self.shared.generation() {
            return Err(StateReplaced);
        }

        let mut visited = 0;
        for location in list.locations[self.encoded..].iter().take(count.min(STEP_VERSIONS)) {
            let (record, hash) = list.arena.record(&state.versioned.arena, *location);
            visited += 1;
            if !visit(&record, hash) {
                break;
            }
        }
        Ok(visited)
    }

    fn list(&self) -> Result<&List, StateReplaced> {
        LazyLock::force(&self.list).as_ref().map_err(|error| *error)
    }
}

/// Finds the versions in steps, while commands are applied.
struct Listing {
    shared: Arc<Shared>,
    pin: Pin,
    revision: i64,
    compact_revision: i64,
}

impl Listing {
    fn run(self, order: Order) -> Listed {
        // An evacuation between two steps would move records that are listed already.
        let _keeps_locations = self.shared.pin_locations(&self.lock()?, i64::MAX);

        let mut locations = self.list_settled(order)?;
        let settled = locations.len();
        self.add_log(&mut locations)?;
        locations.shrink_to_fit();

        // Only these segments are frozen. Others may have compacted history that is not removed yet.
        let mut segments = BTreeSet::new();
        for neighbours in locations.chunk_by(|one, next| one.segment() == next.segment()) {
            segments.insert(neighbours[0].segment());
        }
        let arena = self.shared.register(self.lock()?.versioned.arena.freeze(&segments));
        Ok(List { locations, settled, arena })
    }

    fn lock(&self) -> Result<RwLockReadGuard<'_, StoreState>, StateReplaced> {
        let state = self.shared.state.read();
        self.pin.check().map(|()| state)
    }

    fn list_settled(&self, order: Order) -> Result<Vec<Location>, StateReplaced> {
        let mut locations = Vec::new();
        match order {
            Order::Key => self.visit_settled(|_, location| locations.push(location))?,
            Order::Revision => {
                let mut found = Vec::new();
                self.visit_settled(|it, location| found.push(((it.main, it.sub), location)))?;
                found.sort_unstable_by_key(|(revision, _)| *revision);
                locations.extend(found.into_iter().map(|(_, location)| location));
            }
        }
        Ok(locations)
    }

    /// Visits the settled versions in the order of their keys.
    fn visit_settled(
        &self,
        mut visit: impl FnMut(&Record<'_>, Location),
    ) -> Result<(), StateReplaced> {
        // The first write has revision 2, so nothing is settled up to there.
        if self.compact_revision <= 2 {
            return Ok(());
        }

        let mut next_key = Some(Vec::new());
        while let Some(from) = next_key {
            next_key = self.visit_step(&*self.lock()?, &from, &mut visit);
        }
        Ok(())
    }

    /// Looks at `STEP_VERSIONS` keys. Returns the key at which the next step begins, if there is one.
    fn visit_step(
        &self,
        state: &StoreState,
        from: &[u8],
        visit: &mut impl FnMut(&Record<'_>, Location),
    ) -> Option<Vec<u8>> {
        let versioned = &state.versioned;
        let mut keys_left = STEP_VERSIONS;
        let mut next_key = None;
        state.index.visit(versioned, from, RangeEnd::Open, |entries| {
            for &entry in entries {
                if keys_left == 0 {
                    next_key = Some(versioned.key(entry).to_vec());
                    return ControlFlow::Break(());
                }
                keys_left -= 1;

                // Only the oldest version that a key retains can be settled.
                let mut retained = versioned.retained(entry, self.compact_revision, self.revision);
                let Some(oldest) = retained.next() else { continue };
                let location = versioned.get(entry, oldest);
                let record = versioned.arena.record(location);
                if record.main < self.compact_revision {
                    visit(&record, location);
                }
            }
            ControlFlow::Continue(())
        });
        next_key
    }

    /// Adds the versions from the compacted revision to the frozen one.
    fn add_log(&self, locations: &mut Vec<Location>) -> Result<(), StateReplaced> {
        let mut cursor = self.lock()?.versioned.arena.seek(self.compact_revision);
        loop {
            // Commands get the lock between two steps.
            let state = self.lock()?;
            for _ in 0..STEP_VERSIONS {
                match state.versioned.arena.log_record(cursor) {
                    Some((location, record, next)) if record.main <= self.revision => {
                        locations.push(location);
                        cursor = next;
                    }
                    _ => return Ok(()),
                }
            }
        }
    }
}
