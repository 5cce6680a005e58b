//! Injects the faults of a scenario, and ends them.

mod divergence;
pub(crate) mod lasting;
pub(crate) mod lost_disks;
pub(crate) mod processes;
mod rot;
mod witnesses;

pub(crate) use divergence::Spoil;

use crate::cluster::Cluster;
use crate::cluster::lasting::LastingFaults;
use crate::cluster::member::{DiskDamage, Join};
use crate::engine::event::{FaultEnd, FaultEvent, Phase};
use crate::engine::network::Process;
use crate::faults::divergence::Divergence;
use crate::faults::lost_disks::{lose_disk, may_lose_disk, restore_old_disk, schedule_old_disk};
use crate::faults::processes::{
    clock_changed, crash, fail_machine, pause, set_clock_rate, suspend,
};
use crate::faults::rot::{rot, rot_entries};
use crate::faults::witnesses::SingleLoss;
use crate::observer::EventKind;
use crate::property::Breach;
use crate::scenario::{Fault, Target};
use crate::situation::Situation;
use crate::system::System;
use driftless_node::raft::NodeId;

/// The faults that have a state between their events.
pub(crate) struct Faults<'a> {
    divergence: Option<Divergence<'a>>,
    single_loss: SingleLoss,
}

impl<'a> Faults<'a> {
    pub(crate) fn new() -> Self {
        Self { divergence: None, single_loss: SingleLoss::default() }
    }

    /// Lets the members compare their states, and changes the state of a member now and then.
    pub(crate) fn add_divergence(&mut self, cluster: &mut Cluster<'_>, spoil: Spoil<'a>) {
        self.divergence = Some(Divergence::new(cluster, spoil));
    }

    /// Records the progress that the cluster has made in the last event, and changes the replays that it has begun.
    pub(crate) fn after_event(&mut self, cluster: &mut Cluster<'_>) {
        self.single_loss.record_progress(cluster);
        if let Some(divergence) = &mut self.divergence {
            divergence.change_programs(cluster);
        }
    }

    pub(crate) fn on_event(
        &mut self,
        system: &mut System<'_>,
        event: FaultEvent,
    ) -> Result<(), Breach> {
        match event {
            FaultEvent::Planned(number) => {
                self.inject(system, system.cluster.scenario.faults[number].fault)?;
            }
            FaultEvent::DuringJoin(id) => self.inject_join_fault(system, id)?,
            FaultEvent::End(end) => self.end_fault(system, end)?,
            FaultEvent::EndFaults => end_all_faults(system)?,
            FaultEvent::Diverge => {
                if let Some(divergence) = &mut self.divergence {
                    divergence.diverge(system);
                }
            }
        }
        Ok(())
    }

    /// Executes a planned fault.
    fn inject(&mut self, system: &mut System<'_>, fault: Fault) -> Result<(), Breach> {
        let cluster = &mut system.cluster;
        if cluster.phase != Phase::Faults {
            return Ok(());
        }
        cluster.log(|| format!("FAULT: {fault}"));
        cluster.observe_fault(fault);
        self.single_loss.cancel();
        match fault {
            Fault::Crash { target, for_us } => {
                let id = cluster.resolve_target(target);
                crash(system, id, false, for_us);
            }
            Fault::PowerCut { target, for_us } => {
                let id = cluster.resolve_target(target);
                crash(system, id, true, for_us);
            }
            Fault::PowerCutInWrite { target, operations, .. } => {
                let id = cluster.resolve_target(target);
                cluster.members[&id].disk.memory.power_cut_after(operations);
            }
            Fault::PowerCutOfAll { for_us } => {
                cluster.count(Situation::PowerCutOfAll);
                for id in cluster.all_members() {
                    let spread_us = system.cluster.random.below(for_us / 2 + 1);
                    crash(system, id, true, for_us / 2 + spread_us);
                }
            }
            Fault::Pause { target, for_us } => {
                let id = cluster.resolve_target(target);
                pause(cluster, id, for_us);
            }
            Fault::Suspend { target, for_us } => {
                let id = cluster.resolve_target(target);
                suspend(cluster, id, for_us);
            }
            Fault::BreakLinks { one, other } => {
                let (one, other) = (NodeId(one), NodeId(other));
                for id in cluster.network.find(|connection| connection.is_between(one, other)) {
                    cluster.count(Situation::LinkBroken);
                    cluster.break_link(id);
                }
            }
            Fault::Isolate { target, for_us } => {
                let id = cluster.resolve_target(target);
                if cluster.leader() == Some(id) {
                    cluster.count(Situation::LeaderIsolated);
                }
                cluster.disconnect(for_us, |one, other| one == id || other == id);
            }
            Fault::Partition { side, for_us } => {
                let in_side = |id: NodeId| side >> (id.0 - 1) & 1 == 1;
                let is_cut =
                    cluster.disconnect(for_us, |one, other| in_side(one) != in_side(other));
                if is_cut {
                    cluster.count(Situation::Partition);
                }
            }
            Fault::OneWay { from, to, for_us } => {
                if cluster.disconnect(for_us, |one, other| (one.0, other.0) == (from, to)) {
                    cluster.count(Situation::OneWayCut);
                }
            }
            Fault::PairCut { one, other, for_us } => {
                let pair = [one, other].map(NodeId);
                if cluster.disconnect(for_us, |from, to| pair == [from, to] || pair == [to, from]) {
                    cluster.count(Situation::PairCut);
                }
            }
            Fault::SlowNetwork { factor, for_us } => {
                cluster.count(Situation::SlowNetwork);
                cluster.network.slowness = factor;
                cluster.after(for_us, FaultEnd::NetworkSpeed);
            }
            Fault::Bandwidth { us_per_kib } => cluster.network.set_bandwidth(us_per_kib),
            // The cluster looks these up whenever it draws a duration.
            Fault::PacketLoss { .. }
            | Fault::SlowSnapshots { .. }
            | Fault::BlockedMachines { .. }
            | Fault::SlowJobs { .. } => {}
            Fault::FailedMachine { member, for_us } => fail_machine(system, NodeId(member), for_us),
            Fault::LoseOneBesideWitness { target, for_us } => {
                let id = cluster.resolve_target(target);
                return self.single_loss.begin(system, id, for_us);
            }
            Fault::ClockLeap { target, by_us } => {
                cluster.count(Situation::ClockLeap);
                let (id, now) = (cluster.resolve_target(target), cluster.now);
                cluster.member(id).clock.leap(now, by_us);
                clock_changed(cluster, id);
            }
            Fault::ClockRate { target, rate_ppm } => {
                cluster.count(Situation::ClockRate);
                let id = cluster.resolve_target(target);
                set_clock_rate(cluster, id, rate_ppm);
            }
            Fault::StallDisk { target, for_us } => {
                cluster.count(Situation::StalledDisk);
                let (id, until) = (cluster.resolve_target(target), cluster.now + for_us);
                let member = cluster.member(id);
                member.disk_stalled_until = member.disk_stalled_until.max(until);
            }
            Fault::SlowDisk { target, factor, for_us } => {
                cluster.count(Situation::SlowDisk);
                let id = cluster.resolve_target(target);
                cluster.member(id).disk_slowness = factor;
                cluster.after(for_us, FaultEnd::DiskSpeed(id));
            }
            Fault::FullDisk { target, for_us, spare_bytes } => {
                cluster.count(Situation::FullDisk);
                let id = cluster.resolve_target(target);
                fill_disk(cluster, id, for_us, spare_bytes);
            }
            Fault::FullDiskOfAll { for_us, spare_bytes } => {
                cluster.count(Situation::FullDiskOfAll);
                for id in cluster.all_members() {
                    fill_disk(cluster, id, for_us, spare_bytes);
                }
            }
            Fault::FailSync { target } => {
                cluster.count(Situation::FailedSync);
                let id = cluster.resolve_target(target);
                cluster.members[&id].disk.memory.fail_syncs(1);
            }
            Fault::Rot { target, pick } => {
                let id = cluster.resolve_target(target);
                rot(system, id, pick);
            }
            Fault::RotEntries { pick } => rot_entries(system, pick),
            Fault::LoseWrite { target } => {
                let id = cluster.resolve_target(target);
                if !may_lose_disk(system, id) {
                    system.cluster.log(|| format!("member {id} is needed for a quorum"));
                    return Ok(());
                }
                system.cluster.count(Situation::LostWrite);
                let member = system.cluster.member(id);
                member.damage = DiskDamage::Disk;
                member.disk.memory.lose_writes(1);
            }
            Fault::WipeDisk { target, is_replacement } => {
                let id = cluster.resolve_target(target);
                lose_disk(system, id, is_replacement);
            }
            Fault::OldDisk { target } => {
                let id = cluster.resolve_target(target);
                schedule_old_disk(system, id);
            }
            Fault::Change { requested, pick, cut_us } => {
                system.operator.request_planned_change(
                    cluster,
                    &mut system.clients,
                    requested,
                    pick,
                    cut_us,
                );
            }
            Fault::LoseQuorum { pick } => {
                return system.operator.lose_quorum(cluster, &mut system.clients, pick);
            }
            Fault::Transfer { pick, cut } => {
                system.operator.request_transfer(cluster, pick, cut);
            }
        }
        Ok(())
    }

    fn inject_join_fault(&mut self, system: &mut System<'_>, id: NodeId) -> Result<(), Breach> {
        let cluster = &mut system.cluster;
        let Some(at) = cluster.current_members().position(|member| member == id) else {
            return Ok(());
        };
        let (target, leader) = (Target::Member(at as u64 + 1), Target::Leader(at as u64 + 1));
        let (phase, for_us_max) = (cluster.phase, 4 * cluster.scenario.election_timeout_us);
        let join = cluster.member(id).join.as_mut().filter(|_| phase == Phase::Faults);
        let Some(Join { random, .. }) = join else { return Ok(()) };
        let for_us = random.between(1, for_us_max);
        let fault = match random.below(6) {
            0 => Fault::Crash { target, for_us },
            1 => Fault::PowerCut { target, for_us },
            2 => Fault::PowerCutInWrite { target, operations: random.below(12), for_us },
            3 => Fault::Isolate { target, for_us },
            4 => Fault::Isolate { target: leader, for_us },
            _ => Fault::PowerCut { target: leader, for_us },
        };
        self.inject(system, fault)
    }

    fn end_fault(&mut self, system: &mut System<'_>, end: FaultEnd) -> Result<(), Breach> {
        let cluster = &mut system.cluster;
        match end {
            FaultEnd::Start(id) | FaultEnd::Resume(Process { member: id, .. })
                if cluster.lasting.is_dead(id) => {}
            FaultEnd::Start(id) => {
                self.single_loss.end(cluster, id)?;
                return system.start(id);
            }
            FaultEnd::Resume(process) => return system.resume(process),
            FaultEnd::Restart(process) => {
                if cluster.is_running(process) {
                    crash(system, process.member, false, 0);
                }
            }
            FaultEnd::RestoreOldDisk(id) => restore_old_disk(system, id),
            FaultEnd::ReplaceOldDisk(process) => {
                if cluster.is_running(process) {
                    system.end_process(process.member, false);
                    system.cluster.replace_disk(system.clients.workloads(), process.member);
                }
            }
            // At the end of the faults these are lifted together.
            _ if cluster.phase != Phase::Faults => {}
            FaultEnd::Isolate(id, for_us) => {
                cluster.disconnect(for_us, |one, other| one == id || other == id);
            }
            FaultEnd::Reconnect(ways) => {
                cluster.reconnect(&ways);
                let ways: Vec<String> =
                    ways.iter().map(|(from, to)| format!("{from} → {to}")).collect();
                let text = || format!("connected again: {}", ways.join(", "));
                cluster.announce(EventKind::Repair, text);
            }
            FaultEnd::DiskSpeed(id) => cluster.member(id).disk_slowness = 1,
            FaultEnd::DiskSpace(id) => {
                let member = cluster.member(id);
                member.disk_is_full = false;
                member.disk.memory.limit_bytes(None);
                let text = || format!("member {id} has free disk space again");
                cluster.announce(EventKind::Repair, text);
            }
            FaultEnd::NetworkSpeed => cluster.network.slowness = 1,
        }
        Ok(())
    }
}

/// Schedules the faults of the scenario, and their end.
pub(crate) fn schedule_faults(cluster: &mut Cluster<'_>) {
    for (number, planned) in cluster.scenario.faults.clone().into_iter().enumerate() {
        cluster.after(planned.at_us, FaultEvent::Planned(number));
    }
    cluster.after(cluster.scenario.active_us, FaultEvent::EndFaults);
}

/// Ends all faults: everything works again, and stopped members restart.
fn end_all_faults(system: &mut System<'_>) -> Result<(), Breach> {
    system.cluster.announce(EventKind::Repair, || "all faults have ended".into());
    system.cluster.phase = Phase::NoFaults;
    system.cluster.faults_ended_at = system.cluster.now;
    system.cluster.lasting = LastingFaults::default();
    system.cluster.network.slowness = 1;
    system.cluster.network.set_bandwidth(0);
    system.cluster.reconnect_all();
    for id in system.cluster.all_members() {
        repair(system, id)?;
        let back_us = system.cluster.random.below(100_000);
        system.cluster.schedule_start(id, back_us);
    }
    Ok(())
}

/// Ends the faults of a member's disk, clock and process. A member that is down must still be started.
pub(crate) fn repair(system: &mut System<'_>, id: NodeId) -> Result<(), Breach> {
    let member = system.cluster.member(id);
    member.disk_slowness = 1;
    member.disk_stalled_until = 0;
    member.disk_is_full = false;
    let disk = &member.disk.memory;
    disk.limit_bytes(None);
    disk.fail_syncs(0);
    disk.lose_writes(0);
    disk.power_cut_after(u64::MAX);
    set_clock_rate(&mut system.cluster, id, 1_000_000);
    let paused: Option<Process> = system.cluster.members[&id].process();
    if let Some(process) = paused {
        system.resume(process)?;
    }
    if system.cluster.members[&id].is_damaged() {
        // The operator replaces the disk, even if the member has not detected the
        // damage.
        system.end_process(id, false);
        system.cluster.replace_disk(system.clients.workloads(), id);
    }
    Ok(())
}

fn fill_disk(cluster: &mut Cluster<'_>, id: NodeId, for_us: u64, spare_bytes: u64) {
    let member = cluster.member(id);
    member.disk_is_full = true;
    let disk = &member.disk.memory;
    disk.limit_bytes(Some(disk.used_bytes() + spare_bytes));
    cluster.after(for_us, FaultEnd::DiskSpace(id));
}
