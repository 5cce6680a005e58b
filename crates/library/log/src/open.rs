//! Creating a log, and opening it after a clean stop, a crash or damage.

use crate::api::{Identity, KnownCluster, Owner, Record, Recovered, SnapshotMeta};
use crate::cluster::{self, ADDRESSES, ClusterFile, ClusterScan};
use crate::disk::Disk;
use crate::disk::DiskFile;
use crate::error::{AppendError, Damage, OpenError};
use crate::group::{COPY, Group, Place, RecordContent};
use crate::identity::{self, IDENTITY, PEERS};
use crate::log::{Item, Log, creation_record};
use crate::mirrored_file;
use crate::notes::{self, InvalidNotes};
use crate::options::{Options, PAGE};
use crate::reached::{self, REACHED, Reached};
use crate::scan::{End, Found, scan, segment_ids};
use crate::segment::{self, FILLING, Filling, segment_name};
use crate::snapshot::{DIRECTORY, FileName};
use driftless_codec::membership::decode_membership;
use driftless_codec::record::{HeadContent, Salt, Stamp};
use driftless_codec::{BootstrapId, EntryKind};
use driftless_raft::{GroupId, Membership, MembershipEntry};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::OnceLock;

/// An open log and its content.
pub struct Opened<D: Disk> {
    /// The log.
    pub log: Log<D>,
    /// The identity of the data directory.
    pub identity: Identity,
    /// All groups, ordered by ID.
    pub groups: Vec<Recovered>,
}

impl<D: Disk> Log<D> {
    /// Whether there is a log on `disk`.
    pub fn exists(disk: &D) -> io::Result<bool> {
        identity::exists(disk)
    }

    /// Creates a log with these groups and their initial memberships. It exists only once
    /// everything is durable: after a crash during creation, create it again.
    pub fn create(
        disk: D,
        identity: &Identity,
        groups: &[(GroupId, Membership)],
        options: Options,
    ) -> Result<Opened<D>, OpenError> {
        disk.sync_directory("")?;
        if identity::exists(&disk)? {
            return Err(OpenError::Exists);
        }
        let salt = Salt::of(identity.incarnation);
        remove_incomplete_log(&disk)?;
        let mut filling = Filling::begin(&disk, options.first_segment_len())?;
        while !filling.is_complete() {
            filling.advance()?;
        }
        let first =
            segment::activate(&disk, identity.incarnation, FILLING, filling.file, filling.len, 1)?;
        disk.sync_directory("")?;
        identity::write_peers(&disk, &BTreeMap::new())?;
        identity::create_boots(&disk, identity)?;
        let mut log = Self {
            disk,
            options,
            identity: identity.clone(),
            salt,
            peers: BTreeMap::new(),
            cluster: ClusterFile::of(KnownCluster::default()),
            reached: None,
            groups: BTreeMap::new(),
            segments: VecDeque::from([first]),
            ready: VecDeque::new(),
            surplus: Vec::new(),
            idle_at: 0,
            filling: None,
            totals: OnceLock::new(),
            snapshots_bytes: OnceLock::new(),
            next_segment: 2,
            first_segment: 1,
            buffer: Vec::new(),
            page_start: PAGE,
            unwritten: false,
            sequence: 0,
            previous: 0,
            synced_through: 0,
            marked_through: 0,
            mark_due: true,
            poisoned: false,
            calls: 0,
            places: Vec::new(),
        };
        let records: Vec<Record> = groups
            .iter()
            .map(|(group, membership)| creation_record(*group, Group::genesis(membership)))
            .collect();
        let items: Vec<Item<'_>> = records.iter().map(Item::Record).collect();
        log.append_items(&items).map_err(opening)?;
        identity::write_identity(&log.disk, identity)?;
        log.note_end();
        let mut identity = identity.clone();
        if let Some((_, members)) = groups.first() {
            identity.cluster.founding = BootstrapId::by(members);
        }
        let groups = log.recovered()?;
        Ok(Opened { log, identity, groups })
    }

    /// The identity on `disk`, with the facts about its cluster that can be read without opening the log.
    pub fn identity(disk: &D) -> Result<Identity, OpenError> {
        let mut identity = find_identity(disk)?;
        identity.cluster = cluster::read(disk)?;
        Ok(identity)
    }

    /// The owner of the log on `disk`, if there is one.
    pub fn owner(disk: &D) -> Result<Option<Owner>, OpenError> {
        match find_identity(disk) {
            Ok(Identity { cluster_id, node_id, .. }) => Ok(Some(Owner { cluster_id, node_id })),
            Err(OpenError::NotFound) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Opens the log on `disk`. Fails if it belongs to another owner than `owner`.
    pub fn open(disk: D, owner: Option<Owner>, options: Options) -> Result<Opened<D>, OpenError> {
        disk.sync_directory("")?;
        let mut identity = find_identity(&disk)?;
        if let Some(owner) = owner {
            if owner.cluster_id != identity.cluster_id {
                let (expected, found) = (owner.cluster_id, identity.cluster_id);
                return Err(OpenError::AnotherCluster { expected, found });
            }
            if owner.node_id != identity.node_id {
                let (expected, found) = (owner.node_id, identity.node_id);
                return Err(OpenError::AnotherMember { expected, found });
            }
        }
        let peers = identity::read_peers(&disk)?;
        mirrored_file::repair_copies(&disk, PEERS)?;
        identity.boots += 1;
        let salt = Salt::of(identity.incarnation);
        let loaded = load(&disk, identity.incarnation, false)?;
        let Loaded { mut segments, groups, first_segment, end, unconfirmed, .. } = loaded;
        let (cluster, reached) = (loaded.cluster, loaded.reached);
        identity.cluster = cluster.clone();
        identity.boot_history.begin(options.drawn ^ end.sequence << 32 ^ u64::from(end.previous));
        let ready: VecDeque<_> = segments.drain(end.segment_at + 1..).collect();
        let next_segment = ready.back().or(segments.last()).map_or(1, |last| last.id + 1);
        // The last page, if it is incomplete, is written again with the next record.
        let page_start = end.offset - end.offset % PAGE;
        let mut buffer = vec![0; (end.offset - page_start) as usize];
        let active = segments.last_mut().expect("the scan ended in a segment");
        active.file.read_at(&mut buffer, page_start)?;
        // If a sync failed before the process was restarted, the kernel treats those pages as
        // clean: they can be read now, but a power failure removes them. So the records that
        // no later record confirms as durable are written once more. (If they start in an
        // earlier segment, that one is durable, because it was synced before this one was
        // used.)
        if let Some((segment, offset)) = unconfirmed {
            let from = if segment == active.id { offset - offset % PAGE } else { PAGE };
            let mut tail = vec![0; (end.offset - from) as usize];
            active.file.read_at(&mut tail, from)?;
            active.file.write_at(&tail, from)?;
            active.file.sync()?;
        }
        let mut log = Self {
            disk,
            options,
            identity: identity.clone(),
            salt,
            peers,
            cluster: ClusterFile::of(cluster),
            reached,
            groups,
            segments: segments.into(),
            ready,
            surplus: Vec::new(),
            idle_at: 0,
            filling: None,
            totals: OnceLock::new(),
            snapshots_bytes: OnceLock::new(),
            next_segment,
            first_segment,
            buffer,
            page_start,
            unwritten: false,
            sequence: end.sequence,
            previous: end.previous,
            synced_through: end.sequence,
            marked_through: 0,
            mark_due: true,
            poisoned: false,
            calls: 0,
            places: Vec::new(),
        };
        log.active().file.drop_cache(page_start);
        log.ready.iter().for_each(|segment| segment.file.drop_cache(0));
        // A node begins at its snapshot.
        for group in log.groups.values_mut() {
            group.forget_retained();
        }
        log.remove_leftovers()?;
        log.idle().map_err(opening)?;
        log.note_end();
        identity::write_boots(&log.disk, &identity)?;
        let groups = log.recovered()?;
        Ok(Opened { log, identity, groups })
    }

    fn recovered(&self) -> Result<Vec<Recovered>, Damage> {
        let whole = |(id, group): (&GroupId, &Group)| {
            group.recovered(*id).ok_or_else(|| Damage {
                file: segment_name(self.first_segment),
                offset: 0,
                what: "there is a gap between a group's snapshot and its entries: a segment is \
                       missing",
            })
        };
        self.groups.iter().filter(|(id, _)| **id != COPY).map(whole).collect()
    }
}

fn opening(error: AppendError) -> OpenError {
    match error {
        AppendError::Io(error) => OpenError::Io(error),
        AppendError::Full { .. } => OpenError::Io(io::ErrorKind::StorageFull.into()),
        AppendError::TooLarge { .. } | AppendError::Poisoned => {
            OpenError::Io(io::ErrorKind::InvalidInput.into())
        }
    }
}

pub(crate) fn find_identity<D: Disk>(disk: &D) -> Result<Identity, OpenError> {
    if identity::exists(disk)? {
        return identity::read_identity(disk);
    }
    if has_history(disk)? || has_other_files(disk)? {
        let what = "the file is missing, although the directory contains other data of a member";
        return Err(Damage { file: IDENTITY.to_owned(), offset: 0, what }.into());
    }
    Err(OpenError::NotFound)
}

/// Writing `identity` is the last step of creation. Without that file, a segment is the result
/// of an interrupted creation, unless the log was used: then `identity` was lost.
fn has_history<D: Disk>(disk: &D) -> Result<bool, OpenError> {
    match segment_ids(disk)?.as_slice() {
        [] => Ok(false),
        [1] => {
            let file = disk.open(&segment_name(1))?;
            let Some(header) = segment::read_header(&file)? else { return Ok(false) };
            let len = file.len()?;
            let segment = segment::Segment { id: 1, file, len };
            let mut used = false;
            let end = scan(&[segment], Salt::of(header.incarnation), |found| {
                used |= match &found.head.content {
                    HeadContent::Mark { .. } => found.head.stamp.sequence > 1,
                    HeadContent::State(state) => state.snapshot.is_none(),
                };
                Ok(())
            });
            match end {
                Ok(_) | Err(OpenError::Damaged(_)) => Ok(used),
                Err(error) => Err(error),
            }
        }
        _ => Ok(true),
    }
}

/// Whether there are files that are written only after `identity` exists.
fn has_other_files<D: Disk>(disk: &D) -> Result<bool, OpenError> {
    if disk.list("")?.iter().any(|name| name == REACHED || name == ADDRESSES) {
        return Ok(true);
    }
    match disk.list(DIRECTORY) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        names => Ok(names?.iter().any(|name| FileName::parse(name).is_some())),
    }
}

fn remove_incomplete_log<D: Disk>(disk: &D) -> Result<(), OpenError> {
    if has_history(disk)? || has_other_files(disk)? {
        find_identity(disk)?;
    }
    if !segment_ids(disk)?.is_empty() {
        disk.remove(&segment_name(1))?;
    }
    Ok(())
}

/// The content of the segments.
pub(crate) struct Loaded<F> {
    pub(crate) segments: Vec<segment::Segment<F>>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    pub(crate) first_segment: u64,
    pub(crate) end: End,
    /// Segment and offset of the first record that no later record confirms as durable.
    pub(crate) unconfirmed: Option<(u64, u64)>,
    pub(crate) records: u64,
    pub(crate) entries: u64,
    pub(crate) cluster: KnownCluster,
    pub(crate) reached: Option<Reached>,
}

/// Reads all segments that belong to the log.
pub(crate) fn load<D: Disk>(
    disk: &D,
    incarnation: u64,
    read_only: bool,
) -> Result<Loaded<D::File>, OpenError> {
    let ids = segment_ids(disk)?;
    // Segments before a gap were recycled; a crash prevented their renaming.
    let is_gap = |pair: &[u64]| pair[1] != pair[0] + 1;
    let from = ids.windows(2).rposition(is_gap).map_or(0, |at| at + 1);
    let mut segments = Vec::new();
    for id in &ids[from..] {
        segments.push(segment::open(disk, incarnation, *id, read_only)?);
    }
    let missing =
        |id| Damage { file: segment_name(id), offset: 0, what: "the segment is missing or empty" };
    if segments.is_empty() {
        return Err(missing(1).into());
    }
    let mut groups: BTreeMap<GroupId, Group> = BTreeMap::new();
    let mut first_segment = None;
    let (mut records, mut entries) = (0, 0);
    let mut unconfirmed = VecDeque::new();
    let mut cluster = ClusterScan::new(cluster::read(disk)?);
    // The oldest segment with a record.
    let mut oldest = None;
    let end = scan(&segments, Salt::of(incarnation), |found| {
        records += 1;
        oldest.get_or_insert(found.segment);
        let Stamp { sequence, synced_through, .. } = found.head.stamp;
        while unconfirmed.front().is_some_and(|(earlier, _)| *earlier <= synced_through) {
            unconfirmed.pop_front();
        }
        unconfirmed.push_back((sequence, (found.segment, found.offset)));
        match &found.head.content {
            HeadContent::Mark { first_segment: first } => {
                first_segment = Some(*first);
                notes::apply(&mut groups, found.tables, found.segment).map_err(|InvalidNotes| {
                    Damage {
                        file: segment_name(found.segment),
                        offset: found.offset,
                        what: "the notes of a mark are invalid",
                    }
                })?;
            }
            HeadContent::State(state) => {
                entries += state.entry_count() as u64;
                replay(groups.entry(state.group).or_default(), found)?;
                cluster.record(state, found.body);
            }
        }
        Ok(())
    })?;
    let oldest = oldest.expect("a scan without a record is an error");
    let first_segment = first_segment.unwrap_or(oldest);
    if oldest > first_segment {
        return Err(missing(oldest - 1).into());
    }
    let reached = reached::read(disk)?;
    if let Some(reached) = reached {
        reached.check(end.sequence, ids.contains(&reached.segment))?;
    }
    let unconfirmed = unconfirmed.pop_front().map(|(_, place)| place);
    let cluster = cluster.finish(groups.keys().copied());
    Ok(Loaded {
        segments,
        groups,
        first_segment,
        end,
        unconfirmed,
        records,
        entries,
        cluster,
        reached,
    })
}

fn replay(group: &mut Group, found: &Found<'_>) -> Result<(), Damage> {
    let HeadContent::State(state) = &found.head.content else { return Ok(()) };
    let place = Place {
        segment: found.segment,
        offset: found.offset,
        head_len: found.head.head_len as u32,
        body_len: found.head.body_len as u32,
    };
    let snapshot =
        state.snapshot.clone().map(|(last, membership)| SnapshotMeta { last, membership });
    let damage = |what| Damage { file: segment_name(found.segment), offset: found.offset, what };
    let mut memberships = Vec::new();
    for entry in state.entries().filter(|entry| entry.kind == EntryKind::Membership) {
        let payload = &found.body[entry.offset..entry.offset + entry.length];
        let membership = decode_membership(payload).filter(|_| entry.verifies(payload));
        let what = "a membership entry is damaged: if the other members have a leader, set this \
                    directory aside, and restart this member as a replacement for a lost disk";
        let membership = membership.ok_or_else(|| damage(what))?;
        memberships.push(MembershipEntry { index: entry.position.index, membership });
    }
    let follows = group.apply(RecordContent {
        truncate_from: state.truncate_from,
        snapshot,
        runs: state.runs(),
        memberships,
        hard_state: state.hard_state,
        place,
    });
    if !follows {
        return Err(damage("the entries of a record are not contiguous with those before"));
    }
    if !found.body_verifies {
        for entry in state.entries() {
            if !entry.verifies(&found.body[entry.offset..entry.offset + entry.length]) {
                group.note_damage(entry.position);
            }
        }
    }
    Ok(())
}
