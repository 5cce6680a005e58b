//! Makes a backup of the data directories of stopped hosts. It needs no majority, and no code of the application:
//! the file gets the snapshot of each group's best log, and all entries after that snapshot.

use super::file::{Encoder, GroupHead, Record};
use crate::files::{Files, GroupDisk};
use crate::metadata::{Command, Placement, Slot, State, host_of};
use crate::report::{Integrity, LogFacts};
use crate::survivor::{Risk, Survivor};
use bytes::Bytes;
use driftless_node::codec::EntryKind;
use driftless_node::log::{Disk, Opened, Recovered, SnapshotReader, SnapshotStore};
use driftless_node::raft::{GroupId, Index, NodeId, Position};
use driftless_node::{PortableEntry, Replay, read_sidecar};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};

const RECORD_BYTES: usize = 1 << 20;

/// The surviving data of a cluster, and the log that is chosen for each group.
pub struct Salvage {
    hosts: BTreeMap<NodeId, StoppedHost>,
    metadata: State,
    /// The choice for the metadata group. If it may lose commands, the newest groups may be missing.
    pub of_metadata: Survivor,
    chosen: BTreeMap<GroupId, Chosen>,
}

struct StoppedHost {
    files: Files,
    opened: Opened<GroupDisk>,
}

struct Chosen {
    survivor: Survivor,
    slot: Slot,
    log: LogFacts,
}

impl Salvage {
    /// Chooses among the open logs of different hosts of one cluster.
    pub fn plan(logs: Vec<(Files, Opened<GroupDisk>)>) -> io::Result<Self> {
        let mut hosts: BTreeMap<NodeId, StoppedHost> = BTreeMap::new();
        for (files, opened) in logs {
            let host = StoppedHost { files, opened };
            hosts.values().try_for_each(|other| host.check_beside(other))?;
            hosts.insert(host.opened.identity.node_id, host);
        }
        let members = hosts.iter().filter_map(|(&id, host)| {
            Some((
                id,
                (Slot::METADATA, host.facts(Slot::METADATA, id, host.opened.identity.replacement)?),
            ))
        });
        let Some(of_metadata) = choose(members.collect()) else {
            return Err(io::Error::other(
                "none of these hosts has a usable list of the groups: add another data directory, or restore a backup",
            ));
        };
        let metadata =
            hosts[&of_metadata.survivor.member].replay_metadata(of_metadata.log.last().index)?;

        let choose_among = |placements: &[Placement]| {
            let members = placements.iter().filter_map(|&placement| {
                let Placement { member, slot, .. } = placement;
                let host = hosts.get(&host_of(member))?;
                // The surviving metadata may end before the registration of a new disk.
                let is_other_disk = metadata
                    .registration(host_of(member))
                    .is_some_and(|known| known.incarnation != host.opened.identity.incarnation);
                let has_lost_disk = is_other_disk || metadata.has_lost_disk(placement);
                Some((member, (slot, host.facts(slot, member, has_lost_disk)?)))
            });
            choose(members.collect())
        };
        let mut chosen = BTreeMap::new();
        for (group, record) in metadata.groups() {
            if let Some(current) = choose_among(&record.placed) {
                chosen.insert(group, current);
            } else if let Some(mut old) = choose_among(&record.recoveries.set_aside) {
                // The group has continued without these members.
                old.survivor.risk = Risk::MissedCommands;
                chosen.insert(group, old);
            }
        }
        Ok(Self { hosts, metadata, of_metadata: of_metadata.survivor, chosen })
    }

    /// All groups, each with its survivor. A group without one has no data in the backup.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, Option<&Survivor>)> {
        self.metadata
            .groups()
            .map(|(group, _)| (group, self.chosen.get(&group).map(|chosen| &chosen.survivor)))
    }

    /// Writes the backup. `id` is a random number.
    pub fn write(&self, id: u64, out: &mut dyn Write) -> io::Result<()> {
        let mut encoder = Encoder::new();
        let mut write = |record| {
            encoder.add(&record);
            out.write_all(&encoder.take())
        };
        for (group, record) in self.metadata.groups() {
            let Some(Chosen { survivor, slot, log }) = self.chosen.get(&group) else {
                write(Record::Group(
                    group,
                    GroupHead { hosts: record.hosts(), base: Position::ZERO, is_lost: true },
                ))?;
                continue;
            };
            let host = &self.hosts[&host_of(survivor.member)];
            let stored = host.member(*slot).expect("its log was chosen");
            let hosts = record.voting_hosts(log.membership());
            let base = Position {
                term: stored.hard_state.current_term,
                index: snapshot_position(stored).index,
            };
            write(Record::Group(group, GroupHead { hosts, base, is_lost: false }))?;
            if let Some(mut snapshot) = host.open_snapshot(stored)? {
                for offset in (0..snapshot.len()).step_by(RECORD_BYTES) {
                    write(Record::Snapshot(
                        snapshot
                            .read_chunk_at(offset, RECORD_BYTES)
                            .map_err(io::Error::other)?
                            .into(),
                    ))?;
                }
            }
            host.read_entries(stored, log.last().index, &mut |entries| {
                write(Record::Entries(entries))
            })?;
        }
        write(Record::End(id, self.metadata.deleted().clone()))
    }
}

fn choose(mut members: BTreeMap<NodeId, (Slot, LogFacts)>) -> Option<Chosen> {
    let logs = members.iter().map(|(id, (_, log))| (*id, log)).collect();
    let survivor = Survivor::among(&logs, |_| true)?;
    let (slot, log) = members.remove(&survivor.member)?;
    Some(Chosen { survivor, slot, log })
}

fn snapshot_position(stored: &Recovered) -> Position {
    stored.snapshot.as_ref().map_or(Position::ZERO, |snapshot| snapshot.last)
}

impl StoppedHost {
    fn check_beside(&self, other: &Self) -> io::Result<()> {
        let own = &self.opened.identity;
        let other = &other.opened.identity;
        if own.cluster_id != other.cluster_id
            || own.cluster.founding.differs_from(other.cluster.founding)
        {
            let why = format!(
                "the data of hosts {} and {} belongs to different clusters, or to different restores",
                other.node_id.0, own.node_id.0
            );
            return Err(io::Error::other(why));
        }
        if own.node_id == other.node_id {
            return Err(io::Error::other(format!(
                "two data directories belong to host {}: name only the newer one",
                own.node_id.0
            )));
        }
        Ok(())
    }

    fn member(&self, slot: Slot) -> Option<&Recovered> {
        let members = &self.opened.groups;
        members
            .binary_search_by_key(&slot.in_log(), |member| member.group)
            .ok()
            .map(|at| &members[at])
    }

    /// The usable part of a member's log, which ends before any damage.
    fn facts(&self, slot: Slot, id: NodeId, has_lost_disk: bool) -> Option<LogFacts> {
        let stored = self.member(slot)?;
        if let Some(mut snapshot) = self.open_snapshot(stored).ok()? {
            snapshot.verify().ok()?;
        }
        let mut log = stored.trail.clone();
        let is_readmitted =
            log.membership().readmitted.get(&id) == Some(&self.opened.identity.incarnation);
        let mut integrity =
            if has_lost_disk && !is_readmitted { Integrity::NewDisk } else { Integrity::Intact };
        if let Some(first) = stored
            .damaged
            .iter()
            .map(|entry| entry.index)
            .filter(|index| *index > log.base().index)
            .min()
        {
            log.truncate_from(first);
            integrity = Integrity::Damaged;
        }
        let mut facts = LogFacts::of(&log, stored.hard_state.commit_index, integrity);
        // A leader that has committed its own removal still has its data.
        if facts.last_membership_with(id).is_none() {
            let earlier =
                log.memberships().iter().map(|entry| log.membership_at(entry.index.previous()));
            if let Some(members) = earlier.rev().find(|members| members.contains(id)) {
                facts.memberships.insert(0, members.clone());
            }
        }
        Some(facts)
    }

    fn open_snapshot(
        &self,
        stored: &Recovered,
    ) -> io::Result<Option<SnapshotReader<<GroupDisk as Disk>::File>>> {
        match snapshot_position(stored) {
            Position::ZERO => Ok(None),
            last => SnapshotStore::opened(self.files.for_log())
                .read(stored.group, last)
                .map(Some)
                .map_err(io::Error::other),
        }
    }

    /// Passes the entries between a member's snapshot and `last` to `take`, in portions.
    fn read_entries(
        &self,
        stored: &Recovered,
        last: Index,
        take: &mut dyn FnMut(Vec<PortableEntry>) -> io::Result<()>,
    ) -> io::Result<()> {
        let sidecar = match self.open_snapshot(stored)? {
            Some(mut snapshot) => read_sidecar(&mut snapshot)?,
            None => Bytes::new(),
        };
        let mut replay = Replay::new(stored, &sidecar)
            .ok_or_else(|| io::Error::other("a snapshot is too new: use a newer program"))?;
        while replay.applied().index < last {
            let first = replay.applied().index.next();
            let entries = self
                .opened
                .log
                .read(stored.group, first, last, RECORD_BYTES as u64)
                .map_err(io::Error::other)?;
            take(entries.iter().map(|entry| PortableEntry::of(entry, &mut replay)).collect())?;
        }
        Ok(())
    }

    fn replay_metadata(&self, last: Index) -> io::Result<State> {
        let stored = self.member(Slot::METADATA).expect("its log was chosen");
        let mut state = State::default();
        if let Some(mut snapshot) = self.open_snapshot(stored)? {
            read_sidecar(&mut snapshot)?;
            let mut bytes = Vec::new();
            snapshot.read_to_end(&mut bytes)?;
            state = State::decode(bytes.into()).map_err(io::Error::other)?;
        }
        self.read_entries(stored, last, &mut |entries| {
            for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Command) {
                let too_new =
                    |_| io::Error::other("the list of the groups is too new: use a newer program");
                // A refusal is a reply, and no failure.
                let _ = state.apply(Command::decode(&entry.payload).map_err(too_new)?);
            }
            Ok(())
        })?;
        Ok(state)
    }
}
