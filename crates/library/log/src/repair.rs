//! Repair of damaged payloads with copies from other members.
//!
//! The head of a record contains the checksum of each payload. So a payload from a peer is
//! proven to be the original one, and is written to its original place. Nothing else in the
//! log changes.

use crate::disk::{Disk, DiskFile};
use crate::error::AppendError;
use crate::log::Log;
use crate::options::PAGE;
use crate::read_ahead::ReadAhead;
use driftless_codec::Entry;
use driftless_codec::record::EntryHead;
use driftless_raft::{GroupId, Position};
use std::collections::BTreeSet;
use std::io;

/// The original content of pages that were overwritten.
struct Pages {
    segment: usize,
    from: u64,
    bytes: Vec<u8>,
}

impl<D: Disk> Log<D> {
    /// Writes the payloads of `entries`, which are in log order, to their original places,
    /// durably. Returns the repaired positions. Payloads that do not match the checksum in the
    /// log are ignored. For damaged entries: see [`Recovered::damaged`](crate::Recovered) and
    /// [`ReadError::Damaged`].
    ///
    /// [`ReadError::Damaged`]: crate::ReadError::Damaged
    pub fn repair_entries(
        &mut self,
        group: GroupId,
        entries: &[Entry],
    ) -> Result<Vec<Position>, AppendError> {
        if self.poisoned {
            return Err(AppendError::Poisoned);
        }
        let mut repaired = Vec::new();
        let mut before = Vec::new();
        let mut written = self.write_payloads(group, entries, &mut repaired, &mut before);
        let touched: BTreeSet<usize> = before.iter().map(|pages: &Pages| pages.segment).collect();
        for segment in touched {
            written = written.and_then(|()| self.segments[segment].file.sync());
        }
        if let Err(error) = written {
            // The page cache now holds data that is not on the disk, and another sync would
            // not write it. Restore the old content, so that the next process detects the
            // damage again instead of reading data that a power failure will remove.
            for Pages { segment, from, bytes } in before.into_iter().rev() {
                let _ = self.segments[segment].file.write_at(&bytes, from);
            }
            self.poisoned = true;
            return Err(AppendError::Io(error));
        }
        if let Some(held) = self.groups.get_mut(&group) {
            held.forget_damage(&repaired);
        }
        Ok(repaired)
    }

    fn write_payloads(
        &mut self,
        group: GroupId,
        entries: &[Entry],
        repaired: &mut Vec<Position>,
        before: &mut Vec<Pages>,
    ) -> io::Result<()> {
        for entry in entries {
            if let Some((segment, offset)) = self.place_of_payload(group, entry) {
                self.write_over(segment, offset, &entry.payload, before)?;
                repaired.push(entry.position);
            }
        }
        Ok(())
    }

    /// The segment and the offset of the payload of `entry`, if the log contains this entry.
    fn place_of_payload(&self, group: GroupId, entry: &Entry) -> Option<(usize, u64)> {
        let held = self.groups.get(&group)?;
        let range = held.entry_ranges_from(entry.position.index).next()?;
        let place = self.with_head(group, range, &ReadAhead::default(), |state, body| {
            let mut heads = state.entries_from(entry.position.index);
            let is_it = |head: &EntryHead| {
                (head.position, head.kind) == (entry.position, entry.kind)
                    && head.verifies(&entry.payload)
            };
            Ok(heads.next().filter(is_it).map(|head| body + head.offset as u64))
        });
        let offset = place.ok().flatten()?;
        Some((self.segment_at(range.place.segment), offset))
    }

    /// Writes `bytes` as part of whole pages, whose other content does not change. Saves the
    /// original pages in `before`.
    fn write_over(
        &mut self,
        segment: usize,
        offset: u64,
        bytes: &[u8],
        before: &mut Vec<Pages>,
    ) -> io::Result<()> {
        let from = offset - offset % PAGE;
        let until = (offset + bytes.len() as u64).next_multiple_of(PAGE);
        let mut pages = vec![0; (until - from) as usize];
        let is_active = segment + 1 == self.segments.len();
        let file = &mut self.segments[segment].file;
        file.read_at(&mut pages, from)?;
        let is_kept = |kept: &Pages| {
            let end = kept.from + kept.bytes.len() as u64;
            kept.segment == segment && kept.from <= from && until <= end
        };
        // Neighbouring payloads can share pages.
        if !before.last().is_some_and(is_kept) {
            before.push(Pages { segment, from, bytes: pages.clone() });
        }
        pages[(offset - from) as usize..][..bytes.len()].copy_from_slice(bytes);
        file.write_at(&pages, from)?;
        if is_active && until > self.page_start {
            // The last page is written again with the next record, from the buffer.
            let skipped = self.page_start.saturating_sub(offset) as usize;
            let at = offset.saturating_sub(self.page_start) as usize;
            if let Some(bytes) = bytes.get(skipped..) {
                self.buffer[at..][..bytes.len()].copy_from_slice(bytes);
            }
        }
        Ok(())
    }
}
