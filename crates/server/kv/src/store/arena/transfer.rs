//! Moves the values of segments between memory and the value file.
//!
//! A transfer is selected under the read lock, executed without a lock, and completed under the
//! write lock. It has no effect if its segment has changed meanwhile.

use super::Arena;
use crate::store::value::Values;
use crate::value_file::{Extent, ValueFile};
use crate::value_storage::StoredValues;
use std::io;
use std::sync::Arc;

/// No values are read back while this many segments wait for their evacuation.
const SPARSE_MAX: usize = 4;
/// The number of buffers that are kept for reuse.
const SPARE_MAX: usize = 4;

/// The values of a segment that must move.
pub(crate) enum Transfer {
    /// `needed` is `None` if the file has them already. Without `evicts`, they also stay in memory.
    Store { segment: u32, values: Arc<Vec<u8>>, needed: Option<Box<[bool]>>, evicts: bool },
    /// Before an evacuation. `length` is `None` if no value is needed any more.
    ReadBack { segment: u32, stored: Arc<dyn StoredValues>, length: Option<usize> },
}

/// The result of a transfer.
pub(crate) enum Moved {
    Nothing,
    Written(Arc<Extent>),
    Read(Vec<u8>),
    /// The application has the values in another place than the file.
    Elsewhere(Arc<dyn StoredValues>),
}

impl Transfer {
    pub(crate) fn execute(&self, file: &Arc<ValueFile>) -> io::Result<Moved> {
        Ok(match self {
            Self::Store { values, needed: Some(needed), .. } => {
                Moved::Written(file.write(values, needed.clone())?)
            }
            Self::ReadBack { stored, length: Some(length), .. } => {
                Moved::Read(stored.read_all(*length))
            }
            Self::Store { needed: None, .. } | Self::ReadBack { length: None, .. } => {
                Moved::Nothing
            }
        })
    }
}

impl Arena {
    /// The size of the values in memory.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.sums.resident
    }

    /// The size of the pages in the value file that are needed.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.sums.stored
    }

    /// Whether a segment waits for its evacuation.
    pub(crate) fn has_sparse(&self) -> bool {
        !self.sparse.is_empty() || !self.sparse_evicted.is_empty()
    }

    pub(crate) fn needs_transfer(&self, resident_bytes_max: usize) -> bool {
        self.next_to_transfer(resident_bytes_max).is_some()
    }

    /// The next transfer, if one is needed.
    pub(crate) fn next_transfer(&self, resident_bytes_max: usize) -> Option<Transfer> {
        self.next_to_transfer(resident_bytes_max).map(|number| self.transfer(number, true))
    }

    /// Evacuations come first, because they release space.
    fn next_to_transfer(&self, resident_bytes_max: usize) -> Option<u32> {
        match self.sparse_evicted.front() {
            Some(number) if self.sparse.len() < SPARSE_MAX => Some(*number),
            _ if self.sums.resident > resident_bytes_max => {
                Some(*self.evictable.first_key_value()?.1)
            }
            _ => None,
        }
    }

    /// The eviction of the newest values, if too many are in memory.
    pub(crate) fn evict_newest(&self, resident_bytes_max: usize) -> Option<Transfer> {
        let (_, number) = self.evictable.last_key_value()?;
        (self.sums.resident > resident_bytes_max).then(|| self.transfer(*number, true))
    }

    /// The next transfer that a closed segment needs before a checkpoint can refer to it.
    pub(crate) fn transfer_to_file(&self, number: u32) -> Option<Transfer> {
        let segment = self.segment(number);
        (segment.value_bytes > 0 && segment.extent.is_none()).then(|| self.transfer(number, false))
    }

    fn transfer(&self, number: u32, evicts: bool) -> Transfer {
        let segment = self.segment(number);
        match &segment.values {
            Values::Closed(values) => {
                let needed = segment.extent.is_none().then(|| segment.needed_pages());
                Transfer::Store { segment: number, values: Arc::clone(values), needed, evicts }
            }
            Values::Evicted(stored) => {
                assert!(segment.evacuates, "only an evacuation reads a whole segment back");
                let length = (segment.live > 0).then_some(segment.value_bytes);
                Transfer::ReadBack { segment: number, stored: Arc::clone(stored), length }
            }
            Values::Open(_) => unreachable!("an open segment is neither evicted nor evacuated"),
        }
    }

    /// Completes a transfer with the result of [`Transfer::execute`].
    pub(crate) fn complete_transfer(&mut self, transfer: Transfer, moved: Moved) {
        let (Transfer::Store { segment: number, .. } | Transfer::ReadBack { segment: number, .. }) =
            transfer;
        let Some(Some(segment)) = self.segments.get(number as usize) else { return };
        match (transfer, &segment.values) {
            (Transfer::Store { values, evicts, .. }, Values::Closed(current))
                if Arc::ptr_eq(&values, current) =>
            {
                self.complete_store(number, moved, evicts);
                self.keep_for_reuse(values);
            }
            (Transfer::ReadBack { stored, .. }, Values::Evicted(current))
                if Arc::ptr_eq(&stored, current) =>
            {
                self.complete_read_back(number, moved);
            }
            _ => {}
        }
    }

    fn complete_read_back(&mut self, number: u32, moved: Moved) {
        if let Some(at) = self.sparse_evicted.iter().position(|sparse| *sparse == number) {
            self.sparse.extend(self.sparse_evicted.remove(at));
        }
        if let Moved::Read(values) = moved {
            self.change(number, |segment| segment.values = Values::Closed(Arc::new(values)));
        }
    }

    fn complete_store(&mut self, number: u32, moved: Moved, evicts: bool) {
        let segment = self.segment(number);
        let (serial, evicts) = (segment.serial, evicts && !segment.evacuates);
        if evicts {
            self.evictable.remove(&serial);
        }

        self.change(number, |segment| {
            // An eviction and a checkpoint may have written the same values.
            let stored: Arc<dyn StoredValues> = match moved {
                Moved::Written(extent) => {
                    Arc::<Extent>::clone(segment.extent.get_or_insert(extent))
                }
                Moved::Elsewhere(stored) => stored,
                Moved::Nothing | Moved::Read(_) => segment.extent.clone().expect("it was written"),
            };
            if evicts {
                segment.values = Values::Evicted(stored);
            }
        });
        self.note_unused_pages(number);
    }

    fn keep_for_reuse(&mut self, values: Arc<Vec<u8>>) {
        if values.capacity() == self.segment_bytes
            && self.spare.len() < SPARE_MAX
            && let Some(mut buffer) = Arc::into_inner(values)
        {
            buffer.clear();
            self.spare.push(buffer);
        }
    }

    /// Selects a segment for [`Self::trim_next`] if its extent has pages that it does not need.
    pub(super) fn note_unused_pages(&mut self, number: u32) {
        let segment = self.segment(number);
        if segment.extent.as_ref().is_some_and(|it| it.kept_pages() > segment.pages.used_pages()) {
            self.untrimmed.insert(number);
        }
    }

    pub(crate) fn has_untrimmed(&self) -> bool {
        !self.untrimmed.is_empty()
    }

    /// Gives up the pages of one segment that have only obsolete values. Returns whether there was one.
    pub(crate) fn trim_next(&mut self) -> bool {
        let Some(number) = self.untrimmed.pop_first() else { return false };
        let segment = self.segment_mut(number);
        let extent = segment.extent.as_ref().expect("only a segment with an extent is trimmed");
        let trimmed = extent.trim(segment.needed_pages());
        if let Values::Evicted(stored) = &mut segment.values {
            *stored = Arc::<Extent>::clone(&trimmed);
        }
        segment.extent = Some(trimmed);
        true
    }
}
