//! Checkpoints: [snapshots](crate::snapshot) without values, which refer to the [value file](crate::value_file).
//!
//! A checkpoint has the blocks of a snapshot, but a *segment* block for each segment of the arena instead of the
//! settled and log blocks. Members have different segments, so their checkpoints differ.
//!
//! Segments are read one by one while commands are applied. They must not change meanwhile, or one could still have a
//! version whose deletion another has already dropped. So a checkpoint pins a revision, completes the removal of the
//! versions that are obsolete there, and then stops evacuations.

use crate::shared::{Pin, Shared};
use crate::store::StoreState;
use crate::store::arena::Kind;
use crate::value_file::{Extent, ValueFile};
use driftless_machine::internal::Release;
use parking_lot::{Mutex, RwLockReadGuard, RwLockWriteGuard};
use std::io;
use std::sync::Arc;

/// How many records are checked for removal under the lock at once.
const SWEEP_RECORDS: usize = 500;

/// The extents that a checkpoint refers to.
pub(crate) struct Hold {
    file: Arc<ValueFile>,
    extents: Mutex<Vec<Arc<Extent>>>,
}

impl Hold {
    pub(crate) fn new(file: &Arc<ValueFile>, extents: Vec<Arc<Extent>>) -> Arc<Self> {
        Arc::new(Self { file: Arc::clone(file), extents: Mutex::new(extents) })
    }

    pub(crate) fn into_release(self: Arc<Self>) -> Release {
        Box::new(move || {
            self.extents.lock().clear();
            self.file.storage.request_transfer();
        })
    }
}

/// The member stops, and a restart may load the checkpoint.
impl Drop for Hold {
    fn drop(&mut self) {
        if !self.extents.get_mut().is_empty() {
            self.file.close();
        }
    }
}

/// The segments of a frozen state that are not encoded yet.
#[derive(Clone)]
pub(crate) struct FrozenSegments {
    shared: Arc<Shared>,
    hold: Arc<Hold>,
    revision: i64,
    horizon: i64,
    horizon_pin: Pin,
    /// The remaining segments, and the pin that keeps their records in place.
    remaining: Option<(std::vec::IntoIter<(u32, Kind)>, Pin)>,
}

impl FrozenSegments {
    pub(crate) fn new(
        shared: &Arc<Shared>,
        state: &RwLockReadGuard<'_, StoreState>,
        hold: Arc<Hold>,
    ) -> Self {
        let horizon = shared.horizon(state);
        let horizon_pin = shared.pin_for_member(state, horizon);
        let (shared, revision) = (Arc::clone(shared), state.revision);
        Self { shared, hold, revision, horizon, horizon_pin, remaining: None }
    }

    /// Encodes the next segment, and returns the number of its records. After the last one, makes the values durable,
    /// and returns `None`.
    pub(crate) fn next(mut self, out: &mut Vec<u8>) -> io::Result<Option<(Self, u64)>> {
        while self.remaining.is_none() {
            self.prepare()?;
        }

        while let Some(segment) = self.remaining.as_mut().and_then(|(segments, _)| segments.next())
        {
            if let Some(records) = self.encode(segment, out)? {
                return Ok(Some((self, records)));
            }
        }

        let file = Arc::clone(&self.hold.file);
        drop(self);
        file.sync()?;
        Ok(None)
    }

    /// Removes some obsolete versions, or lists the segments if none is left.
    fn prepare(&mut self) -> io::Result<()> {
        let mut state = self.shared.write_patiently();
        self.horizon_pin.check()?;
        if !state.has_swept(self.horizon) {
            self.shared.sweep(&mut state, SWEEP_RECORDS);
            RwLockWriteGuard::unlock_fair(state);
            return Ok(());
        }

        state.versioned.arena.close_open_segments();
        let state = RwLockWriteGuard::downgrade(state);
        let segments = state.versioned.arena.segments_in_order().into_iter();
        self.remaining = Some((segments, self.shared.pin_locations(&state, i64::MAX)));
        Ok(())
    }

    /// `None` if the checkpoint does not need the segment.
    fn encode(&self, (number, kind): (u32, Kind), out: &mut Vec<u8>) -> io::Result<Option<u64>> {
        let file = &self.hold.file;
        let is_own_file = self.shared.eviction.get().is_some_and(|it| Arc::ptr_eq(&it.file, file));
        loop {
            let state = self.shared.state.read();
            self.horizon_pin.check()?;
            let arena = &state.versioned.arena;
            if !arena.has_records(number, self.revision) {
                return Ok(None);
            }

            if is_own_file && let Some(transfer) = arena.transfer_to_file(number) {
                drop(state);
                let moved = transfer.execute(file)?;
                self.shared.complete_transfer(transfer, moved);
                // The thread for values syncs them meanwhile.
                file.storage.request_transfer();
                continue;
            }

            let extent = if is_own_file {
                arena.extent(number)
            } else {
                Some(arena.copy_values(number, file)?)
            };
            let records =
                arena.encode_segment((number, kind), extent.as_deref(), self.revision, out);
            self.hold.extents.lock().extend(extent);
            return Ok(Some(records));
        }
    }
}
