//! Restores a backup on the disks of new hosts, and checks the commands that their members would apply.

use crate::cluster::Cluster;
use crate::describe::list;
use crate::erased::Workloads;
use crate::property::{Breach, Check, Property, ensure};
use crate::random::hash_bytes;
use bytes::Bytes;
use driftless_host::{BackupFile, Files, Metadata, restore};
use driftless_node::Machine;
use driftless_node::codec::EntryKind;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Log, Opened, Options, Recovered, SnapshotStore};
use driftless_node::raft::{GroupId, Index, NodeId};
use driftless_node::{PortableEntry, Replay, SnapshotPort};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Cursor;

/// The groups that a file must have, each with the number of its first commands that must be there.
pub(super) type Promised = BTreeMap<GroupId, usize>;

/// One of them has the ID of an old host.
const NEW_HOSTS: [NodeId; 2] = [NodeId(2), NodeId(77)];

pub(super) fn check_restore(
    cluster: &mut Cluster<'_>,
    workloads: &mut Workloads<'_>,
    file: Vec<u8>,
    promised: &Promised,
) -> Check {
    let mut backup = BackupFile::verify(Box::new(Cursor::new(file))).map_err(failed)?;
    let mut missing = promised.clone();
    for host in NEW_HOSTS {
        let disk = restore_with_faults(cluster, &mut backup, host)?;
        let Opened { log, groups: mut members, .. } =
            Log::open(disk.clone(), None, Options::small(cluster.scenario.segment_bytes))
                .map_err(failed)?;
        let mut metadata = Metadata::default();
        load(&disk, &members.pop().expect("a host is in the metadata group"), &mut metadata)?;
        for (group, record) in metadata.read(Clone::clone).groups() {
            let Some((placement, &count)) = record.on(host).zip(promised.get(&group)) else {
                continue;
            };
            let stored = members
                .iter()
                .find(|stored| stored.group == placement.slot.in_log())
                .ok_or_else(|| failed("a member is missing"))?;
            let sidecar = load(&disk, stored, workloads.of(group).machine(NEW_HOSTS[1]).as_mut())?;
            let commands = commands_in(&log, stored, &sidecar)?;
            // A restored snapshot has the index after that of its original.
            let in_snapshot = match stored.trail.base().index {
                Index(0) => 0,
                index => cluster.checker(group).check_restored(host, index.previous())?,
            };
            missing.remove(&group);
            let expected = cluster
                .checker(group)
                .applied_commands()
                .get(in_snapshot..count)
                .unwrap_or_default();
            ensure!(
                commands.starts_with(expected),
                DurableSurvives,
                "the restored group {} lacks some of its first {count} commands",
                group.0
            );
        }
    }
    missing.retain(|group, _| !cluster.doomed_groups.contains(group));
    ensure!(
        missing.is_empty(),
        DurableSurvives,
        "a restore lacks the groups {}",
        list(missing.keys().map(|group| group.0))
    );
    Ok(())
}

/// A restore either fails or is durable, whenever its disk loses power or runs out of space.
fn restore_with_faults(
    cluster: &mut Cluster<'_>,
    backup: &mut BackupFile,
    host: NodeId,
) -> Result<MemoryDisk, Breach> {
    let hosts = NEW_HOSTS.map(|id| (id, id.to_string())).into();
    let options = Options::small(cluster.scenario.segment_bytes);
    let mut attempt = |disk: &MemoryDisk| {
        restore(
            backup,
            &Files::open(disk.clone())?,
            &Identity::new(1, host, 1),
            &hosts,
            options.clone(),
        )
    };
    let mut disk = MemoryDisk::new();
    disk.power_cut_after(cluster.random.below(400));
    disk.limit_bytes(Some(cluster.random.below(8 * cluster.scenario.segment_bytes)));
    if attempt(&disk).is_err() {
        disk = MemoryDisk::new();
        attempt(&disk).map_err(failed)?;
    }
    disk.crash(cluster.random.draw());
    disk.limit_bytes(None);
    disk.power_cut_after(u64::MAX);
    Ok(disk)
}

/// Loads the snapshot of a member, if it has one, and returns its sidecar.
fn load(disk: &MemoryDisk, stored: &Recovered, machine: &mut dyn Machine) -> Result<Bytes, Breach> {
    let Some(meta) = stored.snapshot.as_ref().filter(|meta| meta.last.index > Index(0)) else {
        return Ok(Bytes::new());
    };
    let mut port = SnapshotPort::new(SnapshotStore::opened(disk.clone()), stored.group);
    port.load(meta, machine).map_err(|failure| failed(failure.to_string()))
}

/// The hashes of the commands that a member applies after its snapshot.
fn commands_in(
    log: &Log<MemoryDisk>,
    stored: &Recovered,
    sidecar: &Bytes,
) -> Result<Vec<u64>, Breach> {
    let mut replay = Replay::new(stored, sidecar).ok_or_else(|| failed("a sidecar is invalid"))?;
    let entries = log
        .read(stored.group, stored.trail.first_index(), stored.hard_state.commit_index, u64::MAX)
        .map_err(failed)?;
    let effects = entries.iter().map(|entry| PortableEntry::of(entry, &mut replay));
    Ok(effects
        .filter(|effect| effect.kind == EntryKind::Command)
        .map(|command| hash_bytes(&command.payload))
        .collect())
}

fn failed(error: impl Display) -> Breach {
    Breach::new(Property::Starts, format!("a restore fails: {error}"))
}
