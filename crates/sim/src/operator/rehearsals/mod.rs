//! Procedures that give a group another history: restores, imports, and recoveries that may lose commands.
//!
//! The invariants of a run assume one history. So the operator *rehearses* these procedures on spare hosts, which
//! start from copies of the cluster's disks. The cluster itself goes on.

mod spare_hosts;

use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::cluster::start::CLUSTER_ID;
use crate::describe::list;
use crate::property::{Check, ensure};
use crate::random::Random;
use crate::situation::Situation;
use crate::standalone::{copy_of, failed};
use driftless_host::{BackupFile, Command, Files, Import, MemberEvent, restore};
use driftless_node::codec::Versions;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Options};
use driftless_node::raft::{GroupId, NodeId, Position};
use spare_hosts::SpareHosts;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

/// Within this time, spare hosts resume their members and elect leaders, if they ever do.
const START_US: u64 = 7_000_000;
const IMPORTED: GroupId = GroupId(1_000_000);
const IMPORTED_STATE: &[u8] = b"an exported state";

/// Restores `file` on some hosts, with their old name and addresses. The other hosts start with their old disks.
pub(super) fn rehearse_restore(cluster: &mut Cluster<'_>, file: Vec<u8>) -> Check {
    let mut random = cluster.random.split();
    let mut old: Vec<NodeId> = cluster.committed.iter().collect();
    let count = random.between(1, old.len().min(3) as u64);
    let restored: BTreeSet<NodeId> =
        (0..count).map(|_| old.remove(random.below(old.len() as u64) as usize)).collect();
    old.retain(|_| random.chance(5, 6));
    cluster.log(|| {
        format!(
            "in a rehearsal, hosts {} are restored beside the old hosts {}",
            list(&restored),
            list(&old)
        )
    });

    let options = Options::small(cluster.scenario.segment_bytes);
    let mut backup = BackupFile::verify(Box::new(Cursor::new(file))).map_err(failed)?;
    let addresses = restored.iter().map(|id| (*id, id.to_string())).collect();
    let mut hosts = SpareHosts::new(options.clone(), random.split());
    for &id in &restored {
        let disk = MemoryDisk::new();
        let files = Files::open(disk.clone()).map_err(failed)?;
        let identity = Identity::new(CLUSTER_ID, id, random.draw());
        restore(&mut backup, &files, &identity, &addresses, options.clone()).map_err(failed)?;
        hosts.start(id, disk)?;
    }
    for &id in &old {
        hosts.start(id, copy_of(&cluster.members[&id].disk.memory, random.draw()))?;
    }
    hosts.run_for(START_US)?;
    hosts.run_until(|hosts| hosts.check_whole(&restored))?;

    if cluster.committed.is_quorum(|id| old.contains(&id)) {
        cluster.count(Situation::OldHostsServed);
        hosts.run_until(|hosts| hosts.check_serving(&old))?;
    } else if old.len() > 1 {
        cluster.count(Situation::OldHostsStayedOut);
        for &id in &old {
            ensure!(
                !hosts.has_members(id),
                DurableSurvives,
                "host {id} resumes its groups, although hosts {} were restored",
                list(&restored)
            );
        }
    }
    for id in old {
        hosts.cut_power(id);
    }
    cluster.count(Situation::GroupImported);
    import(&mut hosts, &restored, &mut random)
}

/// Imports a group. The first attempt ends with a power cut, and any host repeats it.
fn import(hosts: &mut SpareHosts, on: &BTreeSet<NodeId>, random: &mut Random) -> Check {
    let ids: Vec<NodeId> = on.iter().copied().collect();
    hosts.propose(ids[0], &Command::Import(IMPORTED, on.clone(), 7));
    for is_interrupted in [true, false] {
        let id = *random.pick(&ids).expect("not empty");
        hosts.run_until(|hosts| hosts.state(id, IMPORTED).map(drop))?;
        let state = Box::new(Cursor::new(IMPORTED_STATE.to_vec()));
        let import = Import {
            last: Position::new(3, 9),
            agreed: Versions::default(),
            state,
            report: Box::new(drop),
        };
        hosts.send(id, IMPORTED, MemberEvent::Import(Box::new(import)));
        if is_interrupted {
            for _ in 0..random.below(8) {
                hosts.step()?;
            }
            let disk = hosts.cut_power(id);
            hosts.start(id, disk)?;
        }
    }
    hosts.run_until(|hosts| hosts.check_whole(on))?;
    for id in ids {
        ensure!(
            hosts.state(id, IMPORTED).as_deref() == Ok(IMPORTED_STATE),
            SameState,
            "host {id} lacks an imported state"
        );
    }
    Ok(())
}

/// Runs `recover-groups` as if all hosts lost power now, and only a bare majority of them returned. Their logs differ
/// as the faults have left them.
pub(super) fn rehearse_recovery(cluster: &mut Cluster<'_>) -> Check {
    let mut random = cluster.random.split();
    let is_intact = |id: &NodeId| {
        let member = &cluster.members[id];
        member.running.is_some() && member.lost.is_none() && member.damage == DiskDamage::None
    };
    let mut survivors: Vec<NodeId> =
        cluster.committed.voters.iter().copied().filter(is_intact).collect();
    while survivors.len() > cluster.committed.voters.len() / 2 + 1 {
        survivors.remove(random.below(survivors.len() as u64) as usize);
    }
    // The state machine of spare hosts has no digests, so it could not end a dispute that their logs have.
    if cluster.has_spoiled_state || !cluster.committed.is_quorum(|id| survivors.contains(&id)) {
        return Ok(());
    }
    let mut hosts = SpareHosts::new(Options::small(cluster.scenario.segment_bytes), random.split());
    for &id in &survivors {
        hosts.start(id, copy_of(&cluster.members[&id].disk.memory, random.draw()))?;
    }
    hosts.run_for(START_US)?;
    // A further host may have been about to become a voter.
    if hosts.check_serving(&survivors).is_err() {
        return Ok(());
    }
    let plans = hosts.survey(&survivors).plan_recoveries(None).into_iter();
    let plans: BTreeMap<_, _> =
        plans.filter_map(|(group, plan)| Some((group, plan.ok()?))).collect();
    for (group, plan) in &plans {
        cluster.log(|| {
            format!(
                "in a rehearsal on hosts {}, group {} {}",
                list(&survivors),
                group.0,
                plan.survivor
            )
        });
        hosts.propose(survivors[0], &plan.command);
    }
    hosts.run_until(|hosts| {
        let mut problems = hosts.survey(&survivors).health(survivors[0]).problems.into_iter();
        let open = problems.find(|(group, _)| plans.contains_key(group));
        open.map_or(Ok(()), |(group, why)| Err(format!("the recovered group {}: {why}", group.0)))
    })?;
    for (&group, plan) in &plans {
        cluster.count(Situation::CopyRecovered);
        let nodes = cluster
            .replicas(group)
            .map(|(_, node)| node.raft())
            .filter(|_| !plan.survivor.may_lose_commands());
        let Some(committed) =
            nodes.filter_map(|raft| raft.log_terms().position_at(raft.commit_index())).max()
        else {
            continue;
        };
        for log in plan.hosts.iter().filter_map(|id| hosts.log(*id, group)) {
            ensure!(
                log.contains(committed) || log.base().index > committed.index,
                DurableSurvives,
                "group {} {}, but lacks entry {committed}",
                group.0,
                plan.survivor
            );
        }
    }
    Ok(())
}
