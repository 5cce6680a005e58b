//! Creates the data directory of one host of a new cluster from a backup.
//!
//! Each host derives the same metadata group and the same logs from the file, so the hosts exchange no data.

use super::file::{BackupFile, Record as FileRecord, StoredGroup};
use crate::files::{Files, GroupDisk};
use crate::log::first_record;
use crate::metadata::{ANY_EXPORT, Command, METADATA_GROUP, Slot, State, VERSION};
use crate::spread::Spread;
use bytes::Bytes;
use driftless_node::codec::{Entry, Version, Versions};
use driftless_node::log::{Identity, Log, Options, Record};
use driftless_node::machine::Snapshot;
use driftless_node::raft::Zone;
use driftless_node::raft::{GroupId, HardState, Index, Membership, NodeId, Position};
use driftless_node::{
    ContinuedLog, FirstState, RestoredState, continued_state, read_sidecar, record_bytes,
    restored_state, versions_in,
};
use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};

/// Records of about this size share one sync.
const BATCH_BYTES: u64 = 1 << 20;

/// Writes the data of the host `identity` to an empty disk. `hosts` are all hosts of the new cluster, with their peer
/// addresses. The caller must keep a host from starting with an incomplete result.
pub fn restore(
    backup: &mut BackupFile,
    files: &Files,
    identity: &Identity,
    hosts: &BTreeMap<NodeId, String>,
    options: Options,
) -> io::Result<()> {
    let metadata = place_groups(backup, hosts);
    let agreed = Versions { protocol: Version::NEWEST, machine: VERSION };
    let first = continued_state(METADATA_GROUP, hosts, backup.id, Position::ZERO, agreed);
    let groups = [(METADATA_GROUP, first.meta.membership.clone())];
    let mut log =
        Log::create(files.for_log(), identity, &groups, options).map_err(io::Error::other)?.log;
    log.know_cluster(first.cluster.clone())?;

    let mut writer =
        Writer { log, files, maker: identity.incarnation, batch: Vec::new(), batch_bytes: 0 };
    writer.save_snapshot(
        Slot::METADATA,
        METADATA_GROUP,
        first,
        &mut Cursor::new(metadata.encode()),
    )?;
    for (group, record) in metadata.groups() {
        if let Some(placement) = record.on(identity.node_id)
            && !backup.groups[&group].head.is_lost
        {
            writer.restore_member(
                backup,
                group,
                placement.slot,
                &Membership::of(record.hosts()),
            )?;
        }
    }
    writer.flush()?;
    writer.log.idle().map_err(io::Error::other)
}

/// A group keeps those of its hosts whose IDs the new cluster has.
fn place_groups(backup: &BackupFile, hosts: &BTreeMap<NodeId, String>) -> State {
    let members = backup.groups.values().flat_map(|group| &group.head.hosts);
    // No host knows the zones of the others yet.
    let mut spread = Spread::new(hosts.keys().map(|host| (*host, Zone(0))), members.copied());
    let mut metadata = State::with_deleted(backup.deleted.clone());
    for (&group, stored) in &backup.groups {
        // Without its record, the application would create a lost group again, with an empty state.
        let checksum = if stored.head.is_lost { ANY_EXPORT } else { backup.id };
        let before = &stored.head.hosts;
        let import =
            Command::Import(group, spread.choose(before.clone(), before.len(), |_| true), checksum);
        metadata.apply(import).expect("the group is new, and has hosts");
    }
    metadata
}

struct Writer<'a> {
    log: Log<GroupDisk>,
    files: &'a Files,
    maker: u64,
    batch: Vec<Record>,
    batch_bytes: u64,
}

impl Writer<'_> {
    fn restore_member(
        &mut self,
        backup: &mut BackupFile,
        group: GroupId,
        slot: Slot,
        members: &Membership,
    ) -> io::Result<()> {
        let StoredGroup { head, offset } = backup.groups[&group].clone();
        backup.seek(offset)?;
        self.add(first_record(slot, members.clone()))?;
        let mut last = Position { term: head.base.term.next(), index: Index(0) };
        if head.base.index > Index(0) {
            let id = backup.id;
            let mut snapshot = StoredSnapshot { backup, part: Bytes::new() };
            let too_new = || io::Error::other("a snapshot is too new: use a newer program");
            let agreed = versions_in(&read_sidecar(&mut snapshot)?).ok_or_else(too_new)?;
            let first = restored_state(
                head.base,
                agreed,
                slot.in_log(),
                members.clone(),
                &BTreeMap::new(),
                id,
            );
            last = first.meta.last;
            self.save_snapshot(slot, group, first, &mut snapshot)?;
        }
        let (mut log, first_entries) = ContinuedLog::after(last, members);
        self.add_committed(slot, first_entries)?;
        while let FileRecord::Entries(entries) = backup.next_record()? {
            self.add_committed(slot, entries.into_iter().map(|entry| log.append(entry)).collect())?;
        }
        Ok(())
    }

    fn save_snapshot(
        &mut self,
        slot: Slot,
        group: GroupId,
        first: RestoredState,
        state: &mut dyn Snapshot,
    ) -> io::Result<()> {
        self.files
            .port(slot, group)
            .save_first(&first.meta, &first.sidecar, self.maker, FirstState::Snapshot(state))
            .map_err(io::Error::other)?;
        self.add(first.record)
    }

    /// All members of the group get these entries, so they count as committed.
    fn add_committed(&mut self, slot: Slot, entries: Vec<Entry>) -> io::Result<()> {
        let Some(Position { term, index }) = entries.last().map(|entry| entry.position) else {
            return Ok(());
        };
        let hard_state = HardState { current_term: term, voted_for: None, commit_index: index };
        self.add(Record {
            group: slot.in_log(),
            hard_state,
            truncate_from: None,
            snapshot: None,
            entries: entries.into(),
        })
    }

    fn add(&mut self, record: Record) -> io::Result<()> {
        if self.batch_bytes >= BATCH_BYTES {
            self.flush()?;
        }
        self.batch_bytes += record_bytes(&record);
        self.batch.push(record);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.batch_bytes = 0;
        self.log.append(&std::mem::take(&mut self.batch)).map_err(io::Error::other)
    }
}

/// The snapshot file of one group, within a backup.
struct StoredSnapshot<'a> {
    backup: &'a mut BackupFile,
    /// The unread rest of the current record.
    part: Bytes,
}

impl Read for StoredSnapshot<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() {
            self.part = self.backup.next_snapshot_part()?;
        }
        let count = self.part.len().min(buffer.len());
        buffer[..count].copy_from_slice(&self.part.split_to(count));
        Ok(count)
    }
}

impl Snapshot for StoredSnapshot<'_> {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.take(bytes_max as u64).read_to_end(out).map(drop)
    }
}
