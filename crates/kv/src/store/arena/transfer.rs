//! Moves the values of segments between memory and the storage.
//!
//! A transfer is selected under the read lock, executed without a lock, and completed under the
//! write lock. It has no effect if its segment has changed meanwhile.

use super::Arena;
use crate::store::value::Values;
use crate::value_storage::{StoredValues, ValueStorage};
use std::sync::Arc;

/// No values are read back while this many segments wait for their evacuation.
const SPARSE_MAX: usize = 4;
/// The number of buffers that are kept for reuse.
const SPARE_MAX: usize = 4;

/// The values of a segment that must move.
pub(crate) enum Transfer {
    Evict {
        segment: u32,
        values: Arc<Vec<u8>>,
    },
    /// Before an evacuation, or from a snapshot. `length` is `None` if no value is needed any more.
    ReadBack {
        segment: u32,
        stored: Arc<dyn StoredValues>,
        length: Option<usize>,
    },
}

impl Transfer {
    /// The stored values that it reads.
    pub(crate) fn source(&self) -> Option<Arc<dyn StoredValues>> {
        let Self::ReadBack { stored, .. } = self else { return None };
        Some(Arc::clone(stored))
    }

    /// Returns the values in their new place. `None` if the storage has no space.
    pub(crate) fn execute(&self, storage: &dyn ValueStorage) -> Option<Values> {
        Some(match self {
            Self::Evict { values, .. } => Values::Evicted(storage.write(values)?),
            Self::ReadBack { stored, length: None, .. } => Values::Evicted(Arc::clone(stored)),
            Self::ReadBack { stored, length: Some(length), .. } => {
                Values::Closed(Arc::new(stored.read(0..*length)))
            }
        })
    }
}

impl Arena {
    /// The size of the values in memory.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.resident
    }

    /// Whether a segment waits for its evacuation.
    pub(crate) fn has_sparse(&self) -> bool {
        !self.sparse.is_empty() || !self.sparse_evicted.is_empty()
    }

    /// The next transfer, if one is needed. Evacuations come first, because they release space.
    pub(crate) fn next_transfer(&self, resident_bytes_max: usize) -> Option<Transfer> {
        let number = match self.sparse_evicted.front() {
            Some(number) if self.sparse.len() < SPARSE_MAX => *number,
            _ if self.resident > resident_bytes_max => *self.evictable.first_key_value()?.1,
            _ => return None,
        };
        Some(self.transfer(number))
    }

    /// The eviction of the newest values, if too many are in memory.
    pub(crate) fn evict_newest(&self, resident_bytes_max: usize) -> Option<Transfer> {
        let (_, number) = self.evictable.last_key_value()?;
        (self.resident > resident_bytes_max).then(|| self.transfer(*number))
    }

    /// Sets the source for the omitted values of a closed segment.
    pub(crate) fn defer(&mut self, number: u32, stored: Arc<dyn StoredValues>) {
        let segment = self.segment_mut(number);
        if segment.value_bytes > 0 {
            segment.values = Values::Evicted(stored);
            let serial = segment.serial;
            self.evictable.remove(&serial);
            self.deferred.insert(serial, number);
        }
    }

    /// The transfer that loads the oldest deferred values.
    pub(crate) fn next_deferred(&self) -> Option<Transfer> {
        self.deferred.first_key_value().map(|(_, number)| self.transfer(*number))
    }

    fn transfer(&self, number: u32) -> Transfer {
        let segment = self.segment(number);
        match &segment.values {
            Values::Closed(values) => {
                Transfer::Evict { segment: number, values: Arc::clone(values) }
            }
            Values::Evicted(stored) => {
                let is_needed = segment.live > 0 || !segment.evacuates;
                let length = is_needed.then_some(segment.value_bytes);
                Transfer::ReadBack { segment: number, stored: Arc::clone(stored), length }
            }
            Values::Open(_) => unreachable!("an open segment is neither evicted nor evacuated"),
        }
    }

    /// Completes a transfer with the result of [`Transfer::execute`].
    pub(crate) fn complete_transfer(&mut self, transfer: Transfer, moved: Values) {
        let (Transfer::Evict { segment: number, .. } | Transfer::ReadBack { segment: number, .. }) =
            &transfer;
        let Some(Some(segment)) = self.segments.get_mut(*number as usize) else { return };
        match (&transfer, &segment.values) {
            (Transfer::Evict { values, .. }, Values::Closed(current))
                if Arc::ptr_eq(values, current) && !segment.evacuates =>
            {
                self.evictable.remove(&segment.serial);
                self.resident -= segment.value_bytes;
            }
            (Transfer::ReadBack { stored, length, .. }, Values::Evicted(current))
                if Arc::ptr_eq(stored, current) && self.sparse_evicted.front() == Some(number) =>
            {
                self.sparse.extend(self.sparse_evicted.pop_front());
                self.resident += length.unwrap_or(0);
            }
            (Transfer::ReadBack { stored, .. }, Values::Evicted(current))
                if Arc::ptr_eq(stored, current) && self.deferred.contains_key(&segment.serial) =>
            {
                self.evictable.extend(self.deferred.remove_entry(&segment.serial));
                self.resident += segment.value_bytes;
            }
            _ => return,
        }
        segment.values = moved;
        if let Transfer::Evict { values, .. } = transfer
            && values.capacity() == self.segment_bytes
            && self.spare.len() < SPARE_MAX
            && let Some(mut buffer) = Arc::into_inner(values)
        {
            buffer.clear();
            self.spare.push(buffer);
        }
    }
}
