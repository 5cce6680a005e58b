//! Starts copies and empty members beside a running cluster of members or hosts (ADR 16).
//!
//! The seed chooses the accident, its moments, the speed of each disk and link, and the restarts around it. No original
//! member may stop, and all must serve afterwards, also after a restart. Moves and recoveries, which resemble these
//! accidents, must succeed. The original of a plain copy always runs, because that copy is otherwise taken for a move.

mod network;
mod site;

use crate::property::{Breach, Check, Failure, ensure};
use crate::random::Random;
use driftless_node::raft::NodeId;
use driftless_node::{StartMode, StopReason};
use network::Address;
use site::{List, SECOND, Site};

/// An original has its ID as its address, and its neighbour has that plus this number.
const ELSEWHERE: Address = 100;

/// Runs one seed, and returns the violated property.
pub fn run_with_neighbours(seed: u64) -> Option<Failure> {
    let mut random = Random::new(seed);
    let has_hosts = random.chance(1, 3);
    let mut site = Site::new(random, has_hosts);

    // Hosts are recovered by way of a backup, which `operator/rehearsals` covers.
    let procedure = match site.random.below(if has_hosts { 8 } else { 11 }) {
        0..3 => start_copies,
        3 => grow_the_list,
        4 => wipe_the_founder,
        5 => replace_a_running_member,
        6 => move_a_member,
        7 => reuse_an_address,
        8 => recover_in_place,
        _ => recover_a_copy,
    };
    let breach = procedure(&mut site).and_then(|()| restart_alone(&mut site)).err()?;
    Some(site.explain(breach))
}

/// Some or all machines are cloned. A supervisor restarts the clones whenever they stop.
fn start_copies(site: &mut Site) -> Check {
    let mut others = any_cluster(site)?;
    let all = others.clone();
    let mut copied = Vec::new();
    for _ in 0..site.random.between(1, all.len() as u64) {
        let at = take_any(site, &mut others);
        site.copy(at, at + ELSEWHERE);
        copied.push(at);
        use_cluster(site, &all)?;
    }
    site.expect_service(&all)?;

    let has_new_addresses = site.random.chance(2, 3);
    for &at in copied.iter().filter(|_| has_new_addresses) {
        site.machine(at + ELSEWHERE)
            .list
            .extend(copied.iter().map(|at| (NodeId(*at), at + ELSEWHERE)));
    }
    for _ in 0..site.random.between(1, 20) {
        for &at in &copied {
            site.start(at + ELSEWHERE)?;
        }
        use_cluster(site, &others)?;
    }

    if let [at] = copied[..] {
        site.expect_stop(at + ELSEWHERE, |reason| matches!(reason, StopReason::OlderDisk { .. }))?;
    }
    site.expect_service(&all)
}

/// A copy becomes a cluster for staging, which grows. Its original may be down at any moment.
fn recover_a_copy(site: &mut Site) -> Check {
    let all = any_cluster(site)?;
    let at = take_any(site, &mut all.clone());
    let copy = at + ELSEWHERE;
    site.copy(at, copy);
    use_cluster(site, &all)?;

    site.recover(copy)?;
    site.machine(copy).list.insert(NodeId(at), copy);
    if site.random.chance(1, 2) {
        site.end(at);
    }
    site.start(copy)?;
    site.expect_service(&[copy])?;
    site.start(at)?;

    let staging = add_members(site, copy)?;
    for _ in 0..4 {
        use_cluster(site, &[&all[..], &staging].concat())?;
    }
    site.expect_service(&staging)?;
    site.expect_service(&all)
}

/// The survivor keeps its address. The former members return, and must stop.
fn recover_in_place(site: &mut Site) -> Check {
    let mut former = any_cluster(site)?;
    for &at in &former {
        site.end(at);
    }
    let survivor = take_any(site, &mut former);
    site.originals = [survivor].into();
    site.recover(survivor)?;

    site.start(survivor)?;
    for &at in &former {
        site.pause()?;
        site.start(at)?;
    }
    for &at in &former {
        site.expect_stop(at, |reason| *reason == StopReason::Removed)?;
    }
    site.originals = add_members(site, survivor)?.into_iter().collect();
    Ok(())
}

/// A deployment grows, and its new members are a majority of their longer list.
fn grow_the_list(site: &mut Site) -> Check {
    let size = site.random.between(1, 3);
    start_cluster(site, size, size)?;
    let list = list_of(2 * size + 1);
    let added = size + 1..=2 * size + 1;

    // Different rules stop the new members, depending on whether their options name the same cluster.
    let cluster_id = site.cluster_id;
    if site.random.chance(1, 2) {
        site.cluster_id += 1;
    }

    let mut tokens = Vec::new();
    for at in added.clone() {
        site.start_empty(NodeId(at), &list, StartMode::Bootstrap)?;
        tokens.push(site.write(at));
        site.pause()?;
    }
    site.run_for(3 * SECOND)?;
    let has_served = tokens.iter().any(|token| site.is_acknowledged(*token));
    ensure!(!has_served, DurableSurvives, "empty members serve beside a cluster that they list");

    // The operator follows the message.
    for at in added.clone() {
        site.end(at);
    }
    site.cluster_id = cluster_id;
    let joining = size + 1;
    site.originals.insert(joining);
    site.start_empty(NodeId(joining), &list_of(joining), StartMode::Join)
}

/// The cluster grows from one member. That member loses its disk at any moment after the first join, and starts with
/// its first options.
fn wipe_the_founder(site: &mut Site) -> Check {
    let has_quorum = site.random.chance(1, 2);
    if has_quorum {
        start_cluster(site, 1, 3)?;
        use_cluster(site, &[1, 2, 3])?;
        site.expect_service(&[1, 2, 3])?;
    } else {
        start_cluster(site, 1, 2)?;
        site.start_empty(NodeId(3), &list_of(3), StartMode::Join)?;
        use_cluster(site, &[1, 2, 3])?;
    }
    site.originals.remove(&1);
    site.end(1);
    use_cluster(site, &[2])?;
    // A peer does not call while its link looks alive. A new disk and a boot take longer than that.
    site.outlast_power_cuts()?;

    site.format(NodeId(1), &list_of(1), StartMode::Bootstrap)?;
    site.machine(1).is_closed = site.random.chance(1, 2);
    for _ in 0..2 {
        site.start(1)?;
        let token = site.write(1);
        site.expect_stop(1, |reason| matches!(reason, StopReason::SecondCluster { .. }))?;
        ensure!(
            !site.is_acknowledged(token),
            DurableSurvives,
            "an empty member serves beside its cluster"
        );
    }

    if has_quorum && site.random.chance(2, 3) {
        site.originals.insert(1);
        return site.start_empty(NodeId(1), &list_of(3), StartMode::ReplaceDisk);
    }

    // The operator has reset the cluster on purpose, and has forgotten the other members. None of them may stop.
    if !has_quorum {
        // With an empty log, it would join the new cluster.
        site.end(3);
    }
    site.machine(1).is_kept = true;
    site.originals.insert(1);
    site.hosts_of_group = [NodeId(1)].into();
    site.start(1)?;
    site.expect_service(&[1])?;
    use_cluster(site, &[1, 2])?;
    site.run_for(3 * SECOND)?;
    site.originals = [1].into();
    Ok(())
}

/// An empty member claims to replace a disk that is not lost.
fn replace_a_running_member(site: &mut Site) -> Check {
    let mut others = any_cluster(site)?;
    let mut list = list_of(others.len() as u64);
    let at = take_any(site, &mut others);
    list.insert(NodeId(at), at + ELSEWHERE);
    site.start_empty(NodeId(at), &list, StartMode::ReplaceDisk)?;
    for _ in 0..4 {
        use_cluster(site, &others)?;
    }
    site.run_for(3 * SECOND)
}

/// A volume moves to another machine, whose peers may still have links with the first machine.
fn move_a_member(site: &mut Site) -> Check {
    let mut others = any_cluster(site)?;
    let from = take_any(site, &mut others);
    let to = from + ELSEWHERE;
    site.end(from);
    site.copy(from, to);
    site.machine(to).list.insert(NodeId(from), to);
    site.originals.remove(&from);
    site.originals.insert(to);

    use_cluster(site, &others)?;
    site.start(to)
}

/// Another deployment has the same name and IDs. Its last member starts at the address of a stopped original.
fn reuse_an_address(site: &mut Site) -> Check {
    start_cluster(site, 3, 3)?;
    let parked = 3 + ELSEWHERE;
    site.end(3);
    site.copy(3, parked);
    site.originals.remove(&3);

    let list = List::from([(NodeId(1), 1 + ELSEWHERE), (NodeId(2), 2 + ELSEWHERE), (NodeId(3), 3)]);
    for id in [1, 2] {
        site.start_empty(NodeId(id), &list, StartMode::Bootstrap)?;
    }
    site.run_for(3 * SECOND)?;
    site.start_empty(NodeId(3), &list, StartMode::Bootstrap)?;
    for _ in 0..4 {
        use_cluster(site, &[1, 2])?;
    }

    site.end(3);
    site.copy(parked, 3);
    site.originals.insert(3);
    site.start(3)
}

/// Ends all neighbours. The originals must serve without a repair, before and after they restart.
fn restart_alone(site: &mut Site) -> Check {
    let (members, neighbours): (Vec<Address>, Vec<Address>) =
        site.machines.keys().partition(|at| site.originals.contains(at));
    for at in neighbours {
        site.end(at);
    }
    site.expect_service(&members)?;

    for &at in &members {
        site.end(at);
    }
    for &at in &members {
        site.start(at)?;
        site.pause()?;
    }
    site.expect_service(&members)
}

fn any_cluster(site: &mut Site) -> Result<Vec<Address>, Breach> {
    let size = if site.random.chance(3, 4) { 3 } else { 5 };
    let initial = if site.random.chance(3, 4) { size } else { 1 };
    start_cluster(site, initial, size)?;
    Ok((1..=size).collect())
}

/// Bootstraps a cluster with the `initial` members. The others join it.
fn start_cluster(site: &mut Site, initial: u64, size: u64) -> Check {
    for at in 1..=size {
        let mode = if at <= initial { StartMode::Bootstrap } else { StartMode::Join };
        site.start_empty(NodeId(at), &list_of(initial.max(at)), mode)?;
        site.originals.insert(at);
        site.hosts_of_group.insert(NodeId(at));
        site.pause()?;
    }
    site.expect_service(&(1..=size).collect::<Vec<_>>())
}

/// Lets two members join a survivor. They replay a log that names the former members. Returns all three addresses.
fn add_members(site: &mut Site, survivor: Address) -> Result<Vec<Address>, Breach> {
    let mut list = List::from([(site.machine(survivor).id, survivor)]);
    for id in [8, 9] {
        list.insert(NodeId(id), id + ELSEWHERE);
        site.start_empty(NodeId(id), &list, StartMode::Join)?;
        use_cluster(site, &[id + ELSEWHERE])?;
    }
    let members: Vec<Address> = list.into_values().collect();
    site.expect_service(&members)?;
    Ok(members)
}

/// Some time passes. A client may write, and one of the `restartable` members may restart.
fn use_cluster(site: &mut Site, restartable: &[Address]) -> Check {
    if site.random.chance(1, 3) {
        site.write(2);
    }
    if site.random.chance(1, 3)
        && let Some(&at) = site.random.pick(restartable)
    {
        site.end(at);
        site.pause()?;
        site.start(at)?;
    }
    site.pause()
}

fn take_any(site: &mut Site, addresses: &mut Vec<Address>) -> Address {
    addresses.remove(site.random.below(addresses.len() as u64) as usize)
}

fn list_of(size: u64) -> List {
    (1..=size).map(|at| (NodeId(at), at)).collect()
}
