//! Disks that return corrupted data.

use crate::cluster::member::{DiskDamage, SimMember};
use crate::cluster::running::Running;
use crate::cluster::single::GROUP;
use crate::engine::event::Phase;
use crate::faults::lost_disks::{may_lose_disk, tolerates_one_loss};
use crate::faults::processes::crash;
use crate::random::Random;
use crate::situation::Situation;
use crate::system::System;
use driftless_node::codec::{Entry, EntryKind};
use driftless_node::raft::{Index, NodeId};

/// Corrupts a byte that is in use. Usually the member restarts soon and checks its disk.
pub(super) fn rot(system: &mut System<'_>, id: NodeId, pick: u64) {
    if !may_lose_disk(system, id) {
        return system.cluster.log(|| format!("member {id} is needed for a quorum"));
    }
    let member = system.cluster.member(id);
    let mut random = Random::new(pick);
    let disk = member.disk.memory.clone();
    let names = disk.names();
    for _ in 0..100 {
        let Some(name) = random.pick(&names) else { return };
        let contents = disk.contents(name).unwrap_or_default();
        let (offset, mask) = (random.below(contents.len() as u64), 1 << random.below(8));
        if contents.get(offset as usize).is_none_or(|byte| *byte == 0) {
            continue;
        }
        disk.flip_byte(name, offset, mask);
        member.damage = DiskDamage::Disk;
        member.rotten_file = disk.contents(name).map(|contents| (name.clone(), contents));
        system.cluster.count(Situation::Rot);
        system.cluster.log(|| format!("byte {offset} of {name} of member {id} is corrupted"));
        if random.chance(3, 4) {
            crash(system, id, random.chance(1, 2), random.below(100_000));
        }
        return;
    }
}

/// Corrupts some committed entries, each on one disk; all members restart.
pub(super) fn rot_entries(system: &mut System<'_>, pick: u64) {
    if system.cluster.has_hosts() {
        // Damage to a shared log can cost a host its whole disk, so only one disk is damaged.
        return rot(system, NodeId(1 + pick % system.cluster.scenario.members), pick);
    }
    if system.cluster.phase != Phase::Faults
        || system.cluster.lost_disk_count() > 0
        || !tolerates_one_loss(system)
    {
        return system
            .cluster
            .log(|| "no entry is corrupted: the cluster cannot tolerate it".into());
    }
    let mut random = Random::new(pick);
    let has_data = |id: &NodeId| {
        !system.cluster.witnesses.contains(id) && system.cluster.members[id].running.is_some()
    };
    let holders: Vec<NodeId> = system.cluster.all_members().into_iter().filter(has_data).collect();
    let mut corrupted = 0;
    for (turn, &id) in holders.iter().enumerate() {
        for entry in system.cluster.members[&id].entries_in_turn(turn, holders.len()) {
            let at = entry.position;
            let holds = |other: &&NodeId| {
                let log_terms = system.cluster.members[other].durable.log_terms();
                **other != id && (log_terms.contains(at) || at.index <= log_terms.base().index)
            };
            if random.chance(1, 3) && holders.iter().any(|other| holds(&other)) {
                system.cluster.member(id).rot_entry(&entry.payload, &mut random);
                corrupted += 1;
            }
        }
    }
    if corrupted == 0 {
        return system.cluster.log(|| "no entry is corrupted: there is none yet".into());
    }
    system.cluster.count(Situation::RotEntries);
    system.cluster.log(|| format!("{corrupted} entries are corrupted, each on one disk"));
    for id in holders {
        crash(system, id, random.chance(1, 2), random.below(100_000));
    }
}

impl SimMember {
    /// Every `every`th committed command in its log, beginning with number `turn`.
    fn entries_in_turn(&self, turn: usize, every: usize) -> Vec<Entry> {
        let Some(single) = self.running.as_ref().and_then(Running::as_single) else {
            return Vec::new();
        };
        let base = single.node.raft().log_terms().base().index.next();
        let last = self.durable.hard_state().commit_index.min(self.durable.proven_last());
        let read = |index| single.log.read(GROUP, Index(index), Index(index), 0).ok();
        let all: Vec<Entry> =
            (base.0..=single.node.raft().last().index.0).filter_map(read).flatten().collect();
        let is_in_turn = |index: Index| index <= last && index.0 as usize % every == turn;
        // Entries are found on the disk by their payloads. Damage to a repeated command would also hit an entry that
        // is in the turn of another member, and could destroy its last copy.
        let is_unique =
            |entry: &&Entry| all.iter().filter(|other| other.payload == entry.payload).count() == 1;
        let commands = all
            .iter()
            .filter(|entry| entry.kind == EntryKind::Command && is_in_turn(entry.position.index));
        commands.filter(is_unique).cloned().collect()
    }

    /// Corrupts a byte of the entry's payload, wherever it is stored.
    fn rot_entry(&mut self, payload: &[u8], random: &mut Random) {
        let disk = &self.disk.memory;
        let at = random.below(payload.len() as u64);
        for name in disk.names().iter().filter(|name| name.starts_with("segment-")) {
            let contents = disk.contents(name).unwrap_or_default();
            let mut places = contents.windows(payload.len()).enumerate();
            while let Some((begin, _)) = places.find(|(_, bytes)| *bytes == payload) {
                disk.flip_byte(name, begin as u64 + at, 1 << random.below(8));
            }
        }
        self.damage = DiskDamage::Entries;
    }
}
