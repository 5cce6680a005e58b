//! Disk space: the free space in existing segments, preparing further segments ahead of need,
//! and keeping enough free space for the next snapshot.
//!
//! The log shrinks only when a snapshot is written. If it takes the space of the next
//! snapshot, it can never shrink again. The size of that snapshot is estimated: the size of
//! the newest one, and the bytes appended since.

use crate::api::Room;
use crate::disk::{Disk, DiskFile};
use crate::error::{AppendError, is_full};
use crate::group::Group;
use crate::log::Log;
use crate::mutation::{Mutation, on};
use crate::options::{PAGE, whole_pages};
use crate::segment::{self, Filling};
use crate::snapshot::{DIRECTORY, FileKind, FileName, copy_bytes_of};
use crate::totals::Totals;
use driftless_codec::record::RECORD_BYTES_MAX;
use driftless_raft::GroupId;
use std::io;

/// If the disk has no space for this many more segments of the usual length, new segments are
/// shorter: the active segment is never released, and must not fill the disk.
const SEGMENTS_AHEAD: u64 = 8;

/// A snapshot is taken early if less than this many times `low_space_bytes` is left.
const TIGHT: u64 = 4;

/// The free disk space from the point of view of the log.
#[derive(Clone, Copy, Debug)]
struct DiskSpace {
    /// Bytes that new segments may take now.
    for_segments: u64,
    /// Bytes that new segments may take once the snapshots that are being replaced are removed.
    for_segments_soon: u64,
    /// Whether there is space for the next snapshot, if it were written now.
    next_snapshot_fits: bool,
    /// Bytes appended since the newest snapshot.
    since_snapshot: u64,
}

impl<D: Disk> Log<D> {
    /// The space for new records, and whether new work should be started.
    pub fn room(&self) -> Room {
        self.room_for(self.disk_space())
    }

    /// [`Log::room`], and whether a snapshot should be taken early, so that the log shrinks before the
    /// disk is full. Both are needed after each append, so they share one query of the file system.
    pub fn room_and_wants_snapshot(&self) -> (Room, bool) {
        let (space, low_bytes) = (self.disk_space(), self.options.low_space_bytes);
        let wants_snapshot = !self.poisoned
            && space.since_snapshot >= low_bytes / 2
            && self.room_within(space) < TIGHT * low_bytes;
        (self.room_for(space), wants_snapshot)
    }

    fn room_for(&self, space: DiskSpace) -> Room {
        let is_low = self.room_within(space) < self.options.low_space_bytes;
        Room {
            claimed_bytes: self.claimed_bytes(),
            low_space: self.poisoned || is_low || !space.next_snapshot_fits,
        }
    }

    /// Records of this total size have space reserved in existing segments. They fit even if
    /// another program fills the disk, and do not use the reserve.
    ///
    /// This is the largest contiguous space. Records go to the first place where they fit, so
    /// all of them are written before it is used up.
    pub fn claimed_bytes(&self) -> u64 {
        if self.poisoned {
            return 0;
        }
        let reserve = |is_last: bool| if is_last { self.options.reserve_bytes } else { 0 };
        let here =
            (self.active().len - self.position()).saturating_sub(reserve(self.ready.is_empty()));
        let ready = self.ready.iter().map(|segment| segment.len - PAGE);
        let last = self.ready.len().saturating_sub(1);
        let ready = ready.enumerate().map(|(at, bytes)| bytes.saturating_sub(reserve(at == last)));
        ready.fold(here, u64::max)
    }

    /// Reserves `bytes` of [`Log::claimed_bytes`], if the disk has enough space. Returns
    /// whether it does.
    pub fn claim(&mut self, bytes: u64) -> Result<bool, AppendError> {
        if self.poisoned {
            return Err(AppendError::Poisoned);
        }
        self.use_surplus()?;
        if self.claimed_bytes() >= bytes {
            return Ok(true);
        }
        let wanted = PAGE.saturating_add(bytes).saturating_add(self.options.reserve_bytes);
        if wanted > RECORD_BYTES_MAX as u64 {
            return Ok(false);
        }
        match self.make_segment(whole_pages(wanted).max(self.next_len())) {
            Ok(()) => Ok(self.claimed_bytes() >= bytes),
            Err(AppendError::Full { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The total size of records with payloads that still fit.
    pub(crate) fn room_bytes(&self) -> u64 {
        self.room_within(self.disk_space())
    }

    fn room_within(&self, space: DiskSpace) -> u64 {
        if self.poisoned {
            return 0;
        }
        let ready: u64 = self.ready.iter().map(|segment| segment.len - PAGE).sum();
        let here = self.active().len - self.position() + ready;
        let segment = self.len_within(space);
        let may_come = space.for_segments_soon / segment * (segment - PAGE);
        (here + may_come).saturating_sub(self.options.reserve_bytes)
    }

    /// Whether so little space is left that no new entries should be accepted. Entries that
    /// were accepted already still fit.
    pub fn low_space(&self) -> bool {
        self.room().low_space
    }

    /// Does a limited part of the work for a spare segment. Returns true if there is more to
    /// do. To be called when nothing else is waiting; a busy log prepares segments by itself.
    ///
    /// If nothing was written since the previous call, it removes the segments that were kept for reuse.
    pub fn prepare_spare(&mut self) -> Result<bool, AppendError> {
        if self.poisoned {
            return Err(AppendError::Poisoned);
        }
        self.use_surplus()?;
        let has_stayed_idle = self.idle_at == self.sequence;
        self.idle_at = self.sequence;
        if has_stayed_idle {
            self.release_surplus()?;
        }
        let len = self.filling.as_ref().map_or_else(|| self.next_len(), |filling| filling.len);
        if !self.ready.is_empty() || self.disk_may_take() < len {
            return Ok(false);
        }
        match self.fill_slice(len) {
            Ok(done) => Ok(!done),
            Err(AppendError::Full { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Prepares the next segment while the active one is filled. It is ready when three
    /// quarters of the active one are used.
    pub(crate) fn fill_ahead(&mut self) -> Result<(), AppendError> {
        self.use_surplus()?;
        if !self.ready.is_empty() {
            return Ok(());
        }
        let len = self.filling.as_ref().map_or_else(|| self.next_len(), |filling| filling.len);
        let (used, active) = (u128::from(self.position()), u128::from(self.active().len));
        loop {
            let written = u128::from(self.filling.as_ref().map_or(0, |filling| filling.written));
            if written * active * 3 >= used * u128::from(len) * 4 {
                return Ok(());
            }
            if !self.ready.is_empty() || !self.prepare_spare()? {
                return Ok(());
            }
        }
    }

    /// Whether the disk has space for many segments, for the next snapshot, and for two further copies of
    /// the state: a state machine may keep its own files there.
    pub(crate) fn has_plenty_of_space(&self) -> bool {
        let for_segments = SEGMENTS_AHEAD.saturating_mul(self.options.segment_len());
        let margin = self.options.low_space_bytes.saturating_mul(TIGHT);
        let for_state = 2 * self.newest_snapshot_bytes();
        self.disk_may_take() >= for_segments.saturating_add(margin).saturating_add(for_state)
    }

    /// Disk space that new segments may use now.
    fn disk_may_take(&self) -> u64 {
        self.disk_space().for_segments
    }

    /// The length of the next segment.
    pub(crate) fn next_len(&self) -> u64 {
        self.len_within(self.disk_space())
    }

    fn len_within(&self, space: DiskSpace) -> u64 {
        let (least, most) = (self.options.first_segment_len(), self.options.segment_len());
        let part = space.for_segments / SEGMENTS_AHEAD / PAGE * PAGE;
        part.clamp(least, most)
    }

    fn disk_space(&self) -> DiskSpace {
        let filled = self.filling.as_ref().map_or(0, |filling| filling.written);
        let free = self.disk.available().unwrap_or(0) + filled;
        if self.options.keep_free_bytes == 0 {
            return DiskSpace {
                for_segments: free,
                for_segments_soon: free,
                next_snapshot_fits: true,
                since_snapshot: 0,
            };
        }
        let since_snapshot = self.bytes_since_snapshot();
        // After an old entry of a quiet group, the log has many entries that the snapshots of other groups
        // cover already. Those entries do not make the next snapshots larger.
        let growth =
            if self.groups.len() > 1 { self.totals().uncovered_bytes } else { since_snapshot };
        let next_snapshot = self.newest_snapshot_bytes() + growth;
        let kept = self.options.keep_free_bytes.max(next_snapshot);
        // With plenty of free space, the sizes of the snapshot files do not matter.
        let plenty = kept.saturating_add(2 * TIGHT * self.options.low_space_bytes);
        // On another file system too, the log must not outgrow the space for its next snapshot.
        let apart = self.disk.available_for_snapshots();
        let for_snapshots = apart.unwrap_or(free);
        let passing = if for_snapshots < plenty { self.passing_snapshot_bytes() } else { 0 };
        let left = (for_snapshots + passing).saturating_sub(kept);
        DiskSpace {
            for_segments: left.min(free),
            for_segments_soon: if apart.is_some() { left.min(free) } else { left },
            next_snapshot_fits: for_snapshots + passing >= next_snapshot,
            since_snapshot,
        }
    }

    pub(crate) fn totals(&self) -> &Totals {
        self.totals.get_or_init(|| Totals::of(&self.groups))
    }

    /// Bytes appended since the newest snapshots.
    fn bytes_since_snapshot(&self) -> u64 {
        let Some(from) = self.totals().first_since_snapshot else { return 0 };
        let active = self.active().id;
        let since = self.segments.iter().rev().take_while(|segment| segment.id >= from.segment);
        let bytes = since.map(|segment| {
            let end = if segment.id == active { self.position() } else { segment.len };
            end - if segment.id == from.segment { from.offset } else { PAGE }
        });
        bytes.sum()
    }

    /// The total size of the newest snapshots. A witness has none. A checkpoint file counts with a copy of its state, so
    /// that the state never outgrows what a member with the same disk can receive and load.
    pub(crate) fn newest_snapshot_bytes(&self) -> u64 {
        let bytes = |(&group, held): (&GroupId, &Group)| {
            held.snapshot_bytes(|last| {
                let Ok(file) = self.disk.open(&FileName::whole(group, last).name()) else {
                    return 0;
                };
                file.len().unwrap_or(0) + copy_bytes_of(&file).unwrap_or(0)
            })
        };
        *self.snapshots_bytes.get_or_init(|| self.groups.iter().map(bytes).sum())
    }

    /// The size of snapshot files that will soon be removed or become the newest: older ones,
    /// and one that is being written.
    fn passing_snapshot_bytes(&self) -> u64 {
        let names = self.disk.list(DIRECTORY).unwrap_or_default();
        let files = names.iter().filter_map(|name| FileName::parse(name));
        let is_newest = |file: &FileName| {
            let base = self.groups.get(&file.group).and_then(Group::base);
            file.kind == FileKind::Whole && base.is_some_and(|base| base.last == file.last)
        };
        files.filter(|file| !is_newest(file)).map(|file| self.snapshot_bytes(file)).sum()
    }

    fn snapshot_bytes(&self, file: FileName) -> u64 {
        self.disk.open(&file.name()).and_then(|file| file.len()).unwrap_or(0)
    }

    /// Prepares a segment of `len` bytes, fully written and durable.
    pub(crate) fn make_segment(&mut self, len: u64) -> Result<(), AppendError> {
        if self.filling.as_ref().is_some_and(|filling| filling.len < len) {
            self.drop_filling();
        }
        let filled = self.filling.as_ref().map_or(0, |filling| filling.written);
        if self.disk_may_take() < len.max(filled) {
            return Err(AppendError::Full { needed: len, available: 0 });
        }
        while !self.fill_slice(len)? {}
        Ok(())
    }

    /// Writes one slice of the next segment. Returns true once it is ready. If the disk is
    /// full, it releases the space again.
    fn fill_slice(&mut self, len: u64) -> Result<bool, AppendError> {
        match self.try_fill_slice(len) {
            Ok(done) => Ok(done),
            Err(error) if is_full(&error) => {
                self.drop_filling();
                Err(AppendError::Full { needed: len, available: 0 })
            }
            Err(error) => {
                self.poisoned = true;
                Err(AppendError::Io(error))
            }
        }
    }

    fn try_fill_slice(&mut self, len: u64) -> io::Result<bool> {
        if self.filling.is_none() {
            self.filling = Some(Filling::begin(&self.disk, len)?);
        }
        let filling = self.filling.as_mut().expect("created above");
        if !filling.is_complete() {
            filling.advance()?;
        }
        if !filling.is_complete() {
            return Ok(false);
        }
        let Filling { file, len, .. } = self.filling.take().expect("created above");
        let segment = segment::activate(
            &self.disk,
            self.identity.incarnation,
            segment::FILLING,
            file,
            len,
            self.next_segment,
        )?;
        if !on(Mutation::DirectoryNotSynced) {
            self.disk.sync_directory("")?;
        }
        self.next_segment += 1;
        self.ready.push_back(segment);
        Ok(true)
    }

    pub(crate) fn drop_filling(&mut self) {
        if self.filling.take().is_some() {
            // If this fails, the file is removed when the log is next opened.
            let _ = self.disk.remove(segment::FILLING);
        }
    }
}
