//! Log compaction: segments that snapshots cover are recycled, oldest first.

use crate::api::{Record, SnapshotMeta};
use crate::disk::{Disk, DiskFile};
use crate::error::{AppendError, OpenError, is_full};
use crate::log::{Item, Log};
use crate::mirrored_file;
use crate::mutation::{Mutation, on};
use crate::notes::Notes;
use crate::options::{PAGE, whole_pages};
use crate::scan::segment_ids;
use crate::segment::{self, FILLING, Segment, free_name, segment_name};
use driftless_codec::Entries;
use driftless_raft::{GroupId, Index};
use std::io;

impl<D: Disk> Log<D> {
    /// Compacts the log after `snapshot` has become durable. The snapshot becomes the base of the
    /// group, if no record has made it so already. Entries up to `through` may be removed. Later
    /// entries stay readable for followers that lag, even if the snapshot covers them. They are
    /// removed by a later compaction, and are not part of [`Recovered::trail`].
    ///
    /// Segments that no group needs any more are recycled. A group that never takes a snapshot
    /// keeps all segments since its first entry.
    ///
    /// [`Recovered::trail`]: crate::Recovered::trail
    pub fn compact(
        &mut self,
        group: GroupId,
        snapshot: &SnapshotMeta,
        through: Index,
    ) -> Result<(), AppendError> {
        if let Some(record) = self.record_of_base(group, snapshot) {
            self.append_items(&[Item::Record(&record)])?;
        }
        let held = self.groups.get_mut(&group).expect("the group exists");
        held.forget_snapshot_bytes();
        held.release(through);
        self.snapshots_bytes.take();
        self.recycle()
    }

    /// The record that makes `snapshot` the base of `group`, unless the base is as new.
    pub(crate) fn record_of_base(&self, group: GroupId, snapshot: &SnapshotMeta) -> Option<Record> {
        let held = self.groups.get(&group).expect("the group exists");
        let base = held.base().map_or(Index(0), |base| base.last.index);
        (snapshot.last.index > base).then(|| Record {
            group,
            hard_state: held.hard_state,
            truncate_from: None,
            snapshot: Some(Box::new(snapshot.clone())),
            entries: Entries::NONE,
        })
    }

    /// The size of the segments that hold records, in bytes.
    pub fn used_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.len).sum()
    }

    /// Recycles all segments older than the oldest one that a group needs.
    pub(crate) fn recycle(&mut self) -> Result<(), AppendError> {
        let active = self.active().id;
        let needed = self.groups.values().filter_map(crate::group::Group::oldest_segment).min();
        let first_needed = needed.unwrap_or(active).min(active);
        if self.segments.front().is_none_or(|oldest| oldest.id >= first_needed) {
            return Ok(());
        }
        // State that only these segments hold is written again first, together with a mark
        // that names the new first segment. A later loss of that segment is then detected.
        let carried: Vec<Record> = self
            .groups
            .iter()
            .filter(|(_, group)| group.has_state_before(first_needed))
            .map(|(id, group)| Record {
                group: *id,
                hard_state: group.hard_state,
                truncate_from: None,
                snapshot: group.base().cloned().map(Box::new),
                entries: Entries::NONE,
            })
            .collect();
        let mut items: Vec<Item<'_>> = carried.iter().map(Item::Record).collect();
        let mut notes = Notes::default();
        for (id, group) in &self.groups {
            if let Some(note) = &group.note
                && note.segment < first_needed
            {
                notes.set(*id, &note.bytes);
            }
        }
        items.push(if notes.is_empty() { Item::Mark } else { Item::Notes(notes.as_bytes()) });
        let before = std::mem::replace(&mut self.first_segment, first_needed);
        if let Err(error) = self.append_items(&items) {
            self.first_segment = before;
            return Err(error);
        }
        let mut released = Vec::new();
        while self.segments.front().is_some_and(|oldest| oldest.id < first_needed) {
            released.extend(self.segments.pop_front());
        }
        let retired = self.retire(released);
        self.check_recycling(retired)
    }

    fn check_recycling(&mut self, result: io::Result<()>) -> Result<(), AppendError> {
        result.or_else(|error| {
            // Segments that were not recycled now are removed when the log is next opened.
            if is_full(&error) {
                return Ok(());
            }
            self.poisoned = true;
            Err(AppendError::Io(error))
        })
    }

    /// Removes the surplus segments if others may need their space. Otherwise, makes one of them ready
    /// if none is.
    pub(crate) fn use_surplus(&mut self) -> Result<(), AppendError> {
        if self.surplus.is_empty() {
            return Ok(());
        }
        if !self.has_plenty_of_space() {
            return self.release_surplus();
        }
        if self.ready.is_empty()
            && let Some(segment) = self.surplus.pop()
        {
            let activated = self.activate(segment);
            self.check_recycling(activated)?;
        }
        Ok(())
    }

    /// Returns the space of the surplus segments to the file system.
    pub(crate) fn release_surplus(&mut self) -> Result<(), AppendError> {
        if self.surplus.is_empty() {
            return Ok(());
        }
        let removed = self.remove_surplus().and_then(|()| self.disk.sync_directory(""));
        self.check_recycling(removed)
    }

    /// Returns the space of unused segments to the file system, as far as `bytes` of [`Log::claimed_bytes`] and the
    /// reserve remain. It has no effect if the snapshots are on another file system, because they could not use the space.
    pub fn shrink_claim(&mut self, bytes: u64) -> Result<(), AppendError> {
        if self.poisoned {
            return Err(AppendError::Poisoned);
        }
        if self.disk.available_for_snapshots().is_some() {
            return Ok(());
        }
        self.release_surplus()?;
        self.drop_filling();

        // After any error, it is unknown which segments exist.
        let shrunk = self.shrink_ready(bytes);
        self.poisoned = shrunk.is_err();
        shrunk.map_err(AppendError::Io)
    }

    /// Begins with the last segment, so that a crash leaves no gap.
    fn shrink_ready(&mut self, bytes: u64) -> io::Result<()> {
        let short_len = whole_pages(PAGE + bytes + self.options.reserve_bytes);
        while let Some(mut last) = self.ready.pop_back() {
            let is_needed = self.claimed_bytes() <= bytes;
            if is_needed && last.len <= short_len {
                self.ready.push_back(last);
                break;
            }

            self.next_segment = last.id;
            if is_needed {
                self.disk.rename(&segment_name(last.id), &free_name(last.id))?;
                self.disk.sync_directory("")?;
                last.file.set_len(short_len)?;
                return self.activate(Segment { len: short_len, ..last });
            }
            self.disk.remove(&segment_name(last.id))?;
            self.disk.sync_directory("")?;
        }
        Ok(())
    }

    fn remove_surplus(&mut self) -> io::Result<()> {
        while let Some(Segment { id, file, .. }) = self.surplus.pop() {
            drop(file);
            self.disk.remove(&free_name(id))?;
        }
        Ok(())
    }

    /// Recycles segments that are no longer part of the log.
    fn retire(&mut self, released: Vec<Segment<D::File>>) -> io::Result<()> {
        // First, rename all of them durably. A file with the name of a segment must always be
        // an intact segment.
        for segment in &released {
            self.disk.rename(&segment_name(segment.id), &free_name(segment.id))?;
        }
        self.disk.sync_directory("")?;
        // The log has not used the surplus of the previous compaction, so it does not need that many.
        self.remove_surplus()?;
        for segment in released {
            self.reuse(segment)?;
        }
        self.disk.sync_directory("")
    }

    /// Makes a released file the next segment, or keeps it as surplus if enough segments are ready.
    /// Removes it if its space is needed, or if its length is no longer the usual one.
    fn reuse(&mut self, segment: Segment<D::File>) -> io::Result<()> {
        // On a disk that is nearly full, the next snapshot needs the space more.
        let enough = if self.low_space() { 1 } else { self.options.ready_segments_max };
        let is_usual = (self.next_len()..=self.options.segment_len()).contains(&segment.len);
        if is_usual && self.ready.len() < enough {
            self.activate(segment)
        } else if is_usual && enough > 0 && self.has_plenty_of_space() {
            self.surplus.push(segment);
            Ok(())
        } else {
            drop(segment.file);
            self.disk.remove(&free_name(segment.id))
        }
    }

    /// Gives a released file the next ID.
    fn activate(&mut self, Segment { id, file, len }: Segment<D::File>) -> io::Result<()> {
        let incarnation = self.identity.incarnation;
        let name = free_name(id);
        let segment =
            segment::activate(&self.disk, incarnation, &name, file, len, self.next_segment)?;
        // Sync after each rename. If a later name were durable without this one, opening the
        // log would treat the segments before the gap as recycled.
        if !on(Mutation::RecycledNamesNotSynced) {
            self.disk.sync_directory("")?;
        }
        self.next_segment += 1;
        self.ready.push_back(segment);
        Ok(())
    }

    /// Removes files that a crash left behind.
    pub(crate) fn remove_leftovers(&mut self) -> Result<(), OpenError> {
        let oldest = self.segments.front().map_or(0, |segment| segment.id);
        for id in segment_ids(&self.disk)? {
            if id < oldest {
                self.disk.rename(&segment_name(id), &free_name(id))?;
            }
        }
        self.disk.sync_directory("")?;
        for name in self.disk.list("")? {
            if segment::is_free(&name) || name == FILLING || mirrored_file::is_temporary(&name) {
                self.disk.remove(&name)?;
            }
        }
        Ok(())
    }
}
