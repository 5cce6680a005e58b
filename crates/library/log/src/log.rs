//! The log writer: records of all groups form one chain over all segments, and all records of
//! a call share one sync.

use crate::api::{Identity, KnownCluster, KnownPeer, Record, SnapshotMeta};
use crate::cluster::ClusterFile;
use crate::disk::{Disk, DiskFile};
use crate::error::{AppendError, is_full};
use crate::group::{COPY, Group, Place, RecordContent};
use crate::mirrored_file;
use crate::mutation::{Mutation, on};
use crate::notes;
use crate::options::{Options, PAGE, whole_pages};
use crate::reached::{REACHED, Reached};
use crate::segment::{Filling, Segment};
use crate::totals::Totals;
use driftless_codec::record::{
    self, Content, MARK_BYTES, RECORD_ALIGNMENT, RECORD_BYTES_MAX, Salt, Stamp, State, encode,
    encode_notes, encoded_len,
};
use driftless_codec::{Entries, Entry};
use driftless_raft::{GroupId, Index, NodeId, TermRange};
use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::OnceLock;

/// The durable log of a node. `docs/contributors/log-format.md` describes the files.
pub struct Log<D: Disk> {
    pub(crate) disk: D,
    pub(crate) options: Options,
    pub(crate) identity: Identity,
    pub(crate) salt: Salt,
    pub(crate) peers: BTreeMap<NodeId, KnownPeer>,
    pub(crate) cluster: ClusterFile,
    /// The content of the file `reached`.
    pub(crate) reached: Option<Reached>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// Segments with records, oldest first. The last one is written to. Never empty.
    pub(crate) segments: VecDeque<Segment<D::File>>,
    /// Prepared segments: durable under their names, without records.
    pub(crate) ready: VecDeque<Segment<D::File>>,
    /// Further released segments, under their names `free-…`. They are reused instead of new files.
    pub(crate) surplus: Vec<Segment<D::File>>,
    /// The sequence number at the last call of [`Log::prepare_spare`].
    pub(crate) idle_at: u64,
    pub(crate) filling: Option<Filling<D::File>>,
    /// Computed on demand, and cleared by a record that makes them outdated.
    pub(crate) totals: OnceLock<Totals>,
    /// The size of the newest snapshots of all groups.
    pub(crate) snapshots_bytes: OnceLock<u64>,
    pub(crate) next_segment: u64,
    pub(crate) first_segment: u64,
    /// The content of the active segment, from `page_start` to the end of the log.
    pub(crate) buffer: Vec<u8>,
    pub(crate) page_start: u64,
    /// Whether the buffer holds data that is not in the segment file yet.
    pub(crate) unwritten: bool,
    /// Sequence number of the last record.
    pub(crate) sequence: u64,
    /// Checksum of the last record.
    pub(crate) previous: u32,
    pub(crate) synced_through: u64,
    /// Sequence number of the last mark.
    pub(crate) marked_through: u64,
    /// Write a mark before the next record. After the end of the log there may be data from a
    /// failed write or from an earlier use of the segment, and the next record must not match
    /// it.
    pub(crate) mark_due: bool,
    pub(crate) poisoned: bool,
    pub(crate) calls: u64,
    pub(crate) places: Vec<Place>,
}

/// An item that [`Log::append_items`] writes.
#[derive(Clone, Copy)]
pub(crate) enum Item<'a> {
    /// A record without entries. It shows that the earlier records were durable, so damage in them is no torn tail.
    Mark,
    /// A mark with encoded notes.
    Notes(&'a [u8]),
    Record(&'a Record),
}

impl<D: Disk> Log<D> {
    /// Appends records, in order, with one sync. After `Ok`, all of them are durable. After
    /// `Full` and `TooLarge`, none of them is in the log.
    ///
    /// A record with a snapshot at position zero creates the group, with that membership.
    /// Records without payloads still fit when the disk is too full for others, except as
    /// [`Log::know_cluster`] says.
    pub fn append<R: Borrow<Record>>(&mut self, records: &[R]) -> Result<(), AppendError> {
        if records.is_empty() {
            return if self.poisoned { Err(AppendError::Poisoned) } else { Ok(()) };
        }
        let items: Vec<Item<'_>> =
            records.iter().map(|record| Item::Record(record.borrow())).collect();
        self.append_items(&items)?;
        self.note_segment();
        self.fill_ahead()
    }

    /// Replaces the information about the cluster. A full disk is not an error: the file is written as soon as there
    /// is space. If the log is empty and `cluster` has a new bootstrap ID, all records are refused with
    /// [`AppendError::Full`] until then.
    pub fn know_cluster(&mut self, cluster: KnownCluster) -> io::Result<()> {
        let is_empty = self.groups.values().all(|group| group.last() == Index(0));
        self.cluster.replace(cluster, is_empty);
        self.cluster.write(&self.disk)
    }

    /// Replaces the information about the cluster durably. Unlike [`Self::know_cluster`], it fails on a full disk.
    pub fn write_cluster(&mut self, cluster: KnownCluster) -> io::Result<()> {
        self.cluster = ClusterFile::create(&self.disk, cluster)?;
        Ok(())
    }

    /// Notes the end of the log if a new segment was begun since the last note.
    pub(crate) fn note_segment(&mut self) {
        if self.reached.is_none_or(|reached| reached.segment != self.active().id) {
            self.note_end();
        }
    }

    /// Records the end of the log. A failure is no error, because the file only helps to detect a
    /// loss. The write is repeated with the next records.
    pub(crate) fn note_end(&mut self) {
        let end = Reached { segment: self.active().id, sequence: self.synced_through };
        // An existing file is written in place, which works on a full disk.
        let written = match self.reached {
            Some(_) => mirrored_file::rewrite(&self.disk, REACHED, &end.encode()),
            None => mirrored_file::replace(&self.disk, REACHED, &end.encode()),
        };
        if written.is_ok() {
            self.reached = Some(end);
        }
    }

    /// To be called when no request is waiting. Records that all data is durable, so that
    /// damage to the last records is recognised and not mistaken for a torn tail. Does nothing
    /// if this is recorded already.
    pub fn idle(&mut self) -> Result<(), AppendError> {
        self.cluster.write(&self.disk).map_err(AppendError::Io)?;
        if self.sequence == self.marked_through && !self.mark_due {
            return Ok(());
        }
        let items = if self.mark_due { &[][..] } else { &[Item::Mark][..] };
        match self.append_items(items) {
            // Without space there is no mark. Nothing is lost.
            Err(AppendError::Full { .. }) => Ok(()),
            other => other,
        }
    }

    /// Whether a write or a sync has failed, so that the log accepts no more records.
    pub fn is_poisoned(&self) -> bool {
        self.poisoned
    }

    pub(crate) fn active(&self) -> &Segment<D::File> {
        self.segments.back().expect("there is always an active segment")
    }

    /// The offset of the next record in the active segment.
    pub(crate) fn position(&self) -> u64 {
        self.page_start + self.buffer.len() as u64
    }

    pub(crate) fn append_items(&mut self, items: &[Item<'_>]) -> Result<(), AppendError> {
        if self.poisoned {
            return Err(AppendError::Poisoned);
        }
        self.draft(items);
        let written = self
            .write_required_cluster()
            .and_then(|()| self.make_room(items))
            .and_then(|()| self.write_or_roll_back(items));
        if written.is_err() {
            // Remove a group whose creation failed.
            for item in items {
                if let Item::Record(Record { group, .. }) = item
                    && self.groups.get(group).is_some_and(|held| held.base().is_none())
                {
                    self.groups.remove(group);
                }
            }
            if matches!(written, Err(AppendError::Full { .. })) {
                self.release_surplus()?;
            }
            return written;
        }
        self.synced_through = self.sequence;
        self.apply_items(items);
        Ok(())
    }

    fn write_required_cluster(&mut self) -> Result<(), AppendError> {
        let written = self.cluster.write_if_required(&self.disk);
        self.poisoned |= matches!(written, Err(AppendError::Io(_)));
        written
    }

    fn write_or_roll_back(&mut self, items: &[Item<'_>]) -> Result<(), AppendError> {
        let buffer_len = self.buffer.len();
        let (sequence, previous, marked_through) =
            (self.sequence, self.previous, self.marked_through);
        let segments = self.segments.len();
        let Err(error) = self.write(items) else { return Ok(()) };
        if !is_full(&error) || self.poisoned || segments != self.segments.len() {
            self.poisoned = true;
            return Err(AppendError::Io(error));
        }
        // A copy-on-write file system may be full even for blocks that exist already. The data
        // that this write left after the end cannot be mistaken for later records, because the
        // next record is a mark.
        self.buffer.truncate(buffer_len);
        self.unwritten = false;
        (self.sequence, self.previous, self.marked_through) = (sequence, previous, marked_through);
        self.mark_due = true;
        Err(AppendError::Full { needed: self.needed(items), available: 0 })
    }

    /// Checks all records before anything is written.
    fn draft(&mut self, items: &[Item<'_>]) {
        self.calls += 1;
        for item in items {
            let Item::Record(record) = item else { continue };
            let begins = record.snapshot.as_ref().is_some_and(|meta| meta.last.index.0 == 0);
            assert!(
                begins || record.group == COPY || self.groups.contains_key(&record.group),
                "a record of a group that does not exist"
            );
            self.groups.entry(record.group).or_default().draft_record(
                self.calls,
                &record.hard_state,
                record.truncate_from,
                record.snapshot.as_deref(),
                &record.entries,
            );
        }
    }

    /// The space that a record must leave in the last segment. Votes, terms, compaction and
    /// the empty entry of a new leader may use all of it: the reserve exists for them. All
    /// others leave half of the reserve, so that claimed space is still available after some
    /// of those records.
    fn space_to_leave(&self, item: Item<'_>) -> u64 {
        match item {
            Item::Record(record) if record.entries.iter().any(|e| !e.payload.is_empty()) => {
                self.options.reserve_bytes / 2
            }
            _ => 0,
        }
    }

    fn needed(&self, items: &[Item<'_>]) -> u64 {
        let mark = if self.mark_due { MARK_BYTES as u64 } else { 0 };
        mark + items.iter().map(|item| self.length(*item) as u64).sum::<u64>()
    }

    /// Finds space for every record of the call, and creates segments if necessary, before the
    /// first byte is written.
    fn make_room(&mut self, items: &[Item<'_>]) -> Result<(), AppendError> {
        // The place of the next record: its segment has `segment_bytes`, and is the last of `segments_used` ready ones.
        let mut position = self.position();
        let mut segment_bytes = self.active().len;
        let mut segments_used = 0;

        let mark = self.mark_due.then_some(&Item::Mark);
        for item in mark.into_iter().chain(items) {
            let bytes = self.length(*item);
            if bytes > RECORD_BYTES_MAX {
                return Err(AppendError::TooLarge { bytes });
            }
            let bytes = bytes as u64;

            loop {
                // Only the last segment keeps the reserve for a full disk.
                let is_last = segments_used == self.ready.len();
                let reserve = if is_last { self.space_to_leave(*item) } else { 0 };
                if position + bytes + reserve <= segment_bytes {
                    position += bytes;
                    break;
                }

                if is_last {
                    let wanted =
                        whole_pages(PAGE + bytes + self.options.reserve_bytes).max(self.next_len());
                    match self.make_segment(wanted) {
                        Err(AppendError::Full { .. }) => {
                            let available = (segment_bytes - position).saturating_sub(reserve);
                            return Err(AppendError::Full {
                                needed: self.needed(items),
                                available,
                            });
                        }
                        made => made?,
                    }
                }
                position = PAGE;
                segment_bytes = self.ready[segments_used].len;
                segments_used += 1;
            }
        }
        Ok(())
    }

    /// Encodes and writes the records. Syncs at the end, and before it continues in the next
    /// segment.
    fn write(&mut self, items: &[Item<'_>]) -> io::Result<()> {
        self.places.clear();
        if self.mark_due {
            self.put(Item::Mark)?;
            self.places.clear();
        }
        for item in items {
            self.put(*item)?;
        }
        self.flush()?;
        self.mark_due = false;
        Ok(())
    }

    /// Encodes `item` into the buffer. It is durable only after `flush`.
    fn put(&mut self, item: Item<'_>) -> io::Result<()> {
        let content = self.content(item);
        let bytes = self.length(item) as u64;
        while !self.fits_into_active(item, bytes) {
            // A segment is durable before the next one gets its first record.
            if self.unwritten {
                self.flush()?;
            }
            let next = self.ready.pop_front().expect("`make_room` prepared enough segments");
            self.segments.push_back(next);
            self.buffer.clear();
            self.page_start = PAGE;
        }

        let offset = self.position();
        let sequence = self.sequence + 1;
        let stamp = Stamp {
            segment: self.active().id,
            sequence,
            synced_through: self.synced_through,
            previous: self.previous,
        };
        let head_len = record::head_len(&content) as u32;
        let body_len = bytes as u32 - head_len;
        self.places.push(Place { segment: stamp.segment, offset, head_len, body_len });
        self.previous = match item {
            Item::Notes(notes) => {
                encode_notes(&mut self.buffer, self.salt, &stamp, self.first_segment, notes)
            }
            _ => encode(&mut self.buffer, self.salt, &stamp, &content),
        };

        self.sequence = sequence;
        self.unwritten = true;
        if matches!(item, Item::Mark) {
            self.marked_through = sequence;
        }
        Ok(())
    }

    /// Whether `item` with its `bytes` fits into the active segment. `make_room` has planned with the same condition.
    fn fits_into_active(&self, item: Item<'_>, bytes: u64) -> bool {
        let reserve = if self.ready.is_empty() { self.space_to_leave(item) } else { 0 };
        self.position() + bytes + reserve <= self.active().len
    }

    fn length(&self, item: Item<'_>) -> usize {
        match item {
            Item::Notes(notes) => (MARK_BYTES + notes.len()).next_multiple_of(RECORD_ALIGNMENT),
            _ => encoded_len(&self.content(item)),
        }
    }

    fn content<'a>(&self, item: Item<'a>) -> Content<'a> {
        match item {
            Item::Mark | Item::Notes(_) => Content::Mark { first_segment: self.first_segment },
            Item::Record(record) => Content::State(State {
                group: record.group,
                truncate_from: record.truncate_from,
                snapshot: record.snapshot.as_ref().map(|meta| (meta.last, &meta.membership)),
                entries: &record.entries,
                hard_state: record.hard_state,
            }),
        }
    }

    /// Writes the buffer as whole pages and syncs. Keeps the last page if it is incomplete.
    fn flush(&mut self) -> io::Result<()> {
        let end = self.buffer.len();
        self.buffer.resize(end.next_multiple_of(PAGE as usize), 0);
        let (buffer, offset) = (&self.buffer, self.page_start);
        let active = self.segments.back_mut().expect("there is always an active segment");
        let written = active.file.write_at(buffer, offset);
        self.buffer.truncate(end);
        // The caller poisons the log, unless the disk is full and the write can be rolled back.
        written?;

        if let Err(error) = active.file.sync()
            && !(on(Mutation::SyncRetried) && active.file.sync().is_ok())
        {
            // The kernel may have marked the pages as clean, so a second sync would succeed
            // without writing them.
            self.poisoned = true;
            return Err(error);
        }

        let whole = end - end % PAGE as usize;
        self.buffer.copy_within(whole.., 0);
        self.buffer.truncate(end - whole);
        self.page_start += whole as u64;
        self.unwritten = false;
        Ok(())
    }

    /// Updates the groups in memory after a successful write.
    fn apply_items(&mut self, items: &[Item<'_>]) {
        for (item, place) in items.iter().zip(&self.places) {
            let record = match item {
                Item::Mark => continue,
                Item::Notes(notes) => {
                    let applied = notes::apply(&mut self.groups, notes, place.segment)
                        .expect("`Notes` has encoded them");
                    if applied.has_changed_records {
                        self.totals.take();
                        self.snapshots_bytes.take();
                    }
                    continue;
                }
                Item::Record(record) => record,
            };
            if record.snapshot.is_some() {
                self.snapshots_bytes.take();
            }
            if let Some(totals) = self.totals.get_mut() {
                if totals.are_outdated_by(record) {
                    self.totals.take();
                } else {
                    totals.add(record, *place);
                }
            }
            let group = self.groups.get_mut(&record.group).expect("`draft` has created the group");
            let follows = group.apply(RecordContent {
                truncate_from: record.truncate_from,
                snapshot: record.snapshot.as_deref().cloned(),
                runs: runs(&record.entries),
                memberships: record.entries.iter().filter_map(Entry::membership).collect(),
                hard_state: record.hard_state,
                place: *place,
            });
            assert!(follows, "`draft` checked that the entries are contiguous");
        }
    }
}

/// The terms of contiguous entries.
pub(crate) fn runs(entries: &[Entry]) -> impl Iterator<Item = TermRange> {
    entries.chunk_by(|a, b| a.position.term == b.position.term).map(|run| {
        let (first, last) = (run[0].position, run[run.len() - 1].position);
        TermRange { term: first.term, first: first.index, last: last.index }
    })
}

/// The record that creates a group: position zero, with its initial membership.
pub(crate) fn creation_record(group: GroupId, genesis: SnapshotMeta) -> Record {
    Record {
        group,
        hard_state: driftless_raft::HardState::default(),
        truncate_from: None,
        snapshot: Some(Box::new(genesis)),
        entries: Entries::NONE,
    }
}
