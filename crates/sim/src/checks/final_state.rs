//! The checks of the final state: equal machines, intact directories and a linearizable history.

use crate::cluster::member::DiskDamage;
use crate::describe::list;
use crate::property::{Breach, Property, ensure};
use crate::system::System;
use driftless_node::log::{Log, verify};
use driftless_node::raft::{GroupId, NodeId};

/// Checks the final state of a run: equal machines, intact directories, linearizable
/// histories.
pub(crate) fn check_final_state(system: &mut System<'_>) -> Result<(), Breach> {
    for group in system.cluster.workload_groups() {
        let same = same_state(system, group);
        system.cluster.enforce(system.cluster.in_group(group, same), ())?;
    }
    for (id, member) in &mut system.cluster.members {
        // End its process first: an operator verifies the directory of a stopped member.
        member.running = None;
        if member.disk.memory.is_off() {
            // It lost power just as it was removed for good; restore the power to read its
            // disk.
            member.disk.power_cut(0);
        }
        // A member that was never added may have no log.
        if !Log::exists(&member.disk).unwrap_or(true) {
            continue;
        }
        // A removed member no longer repairs its log. Without a connection, it does not learn of its removal.
        let is_removed = member.is_removed || !system.cluster.committed.contains(*id);
        let is_left = is_removed && member.damage != DiskDamage::None;
        let report = verify(&member.disk);
        // Nor does a leader replace its damaged entries that were never committed.
        let damaged = report.groups.iter().flat_map(|group| &group.damaged);
        let superseded =
            damaged.filter(|at| member.is_removed && !system.cluster.invariants.is_committed(**at));
        // A new witness may get the position of a snapshot, but never the entry that adds it. `verify` then
        // cannot know that it needs no file.
        let is_unadded_witness = report.snapshots.is_empty()
            && !report.problems.is_empty()
            && !system.cluster.committed.contains(*id)
            && matches!(&report.groups[..], [group]
                if group.snapshot.is_some() && !group.membership.contains(*id));
        let excused = superseded.count() + usize::from(is_unadded_witness);
        ensure!(
            member.is_damaged() || is_left || report.problems.len() == excused,
            LogVerifies,
            "the data directory of member {id}: {}",
            report.problems.join("; ")
        );
    }
    let System { cluster, clients, .. } = system;
    clients.check_histories(cluster)
}

/// The digests of the running members that store data.
pub(super) fn states(system: &mut System<'_>, group: GroupId) -> Vec<(NodeId, u64)> {
    let workload = system.clients.workloads().of(group);
    let mut states = Vec::new();
    for replica in system.cluster.data_replicas(group) {
        let digest = system.cluster.with_machine(replica, |machine| workload.digest(machine));
        states.push((replica.process.member, digest));
    }
    states.sort_unstable();
    states
}

fn same_state(system: &mut System<'_>, group: GroupId) -> Result<(), Breach> {
    let states = states(system, group);
    for replica in system.cluster.data_replicas(group) {
        if let Err(why) =
            system.clients.workloads().of(group).examine(&system.cluster.reader(replica))
        {
            let id = replica.process.member;
            return Err(Breach::new(Property::Machine, format!("member {id}: {why}")));
        }
    }
    check_states(&states)?;
    if let Some(&(_, state)) = states.first() {
        system.cluster.trace.digest.word(state);
        system.cluster.log(|| format!("all members end in state {state:016x}"));
    }
    Ok(())
}

fn check_states(states: &[(NodeId, u64)]) -> Result<(), Breach> {
    if states.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return Ok(());
    }
    let states = list(states.iter().map(|(id, state)| format!("member {id} has {state:x}")));
    Err(Breach::new(Property::SameState, format!("members end in different states: {states}")))
}
