//! Faults of processes and clocks: crashes, failed state machines, pauses, suspended machines and wrong
//! clock rates.

use crate::cluster::Cluster;
use crate::cluster::running::Suspended;
use crate::engine::event::FaultEnd;
use crate::situation::Situation;
use crate::system::System;
use driftless_node::raft::NodeId;

pub(crate) fn crash(system: &mut System<'_>, id: NodeId, loses_power: bool, for_us: u64) {
    if system.cluster.members[&id].running.is_none() {
        return;
    }
    system.cluster.count(if loses_power { Situation::PowerCut } else { Situation::Crash });
    if let Some(process) = system.cluster.members[&id].process().filter(|_| loses_power) {
        for _ in 0..system.cluster.network.lose_unsent(process, system.cluster.now) {
            system.cluster.count(Situation::FrameLost);
        }
    }
    system.end_process(id, loses_power);
    if system.cluster.members.values().all(|member| member.running.is_none()) {
        system.cluster.count(Situation::WholeClusterDown);
    }
    system.cluster.schedule_start(id, for_us);
}

/// A state machine fails. That ends a single member. On a host it hits the group with the most commands.
pub(super) fn fail_machine(system: &mut System<'_>, id: NodeId, for_us: u64) {
    let Some(running) = system.cluster.members.get(&id).and_then(|member| member.running.as_ref())
    else {
        return;
    };
    let Some(host) = running.as_host() else { return crash(system, id, false, for_us) };
    if let Some(member) = host.members.values().max_by_key(|member| member.applied) {
        member.machine.lock().fails = true;
        system.cluster.after(for_us, FaultEnd::Restart(running.process));
    }
}

pub(super) fn pause(cluster: &mut Cluster<'_>, id: NodeId, for_us: u64) {
    let Some(running) = &mut cluster.member(id).running else { return };
    running.paused = true;
    let process = running.process;
    cluster.count(Situation::Pause);
    if for_us > 5 * cluster.scenario.election_timeout_us {
        cluster.count(Situation::LongPause);
    }
    cluster.after(for_us, FaultEnd::Resume(process));
}

/// Suspends the machine of `id`: frames to it wait at their senders, and some senders
/// close the connection.
pub(super) fn suspend(cluster: &mut Cluster<'_>, id: NodeId, for_us: u64) {
    let now = cluster.now;
    let member = cluster.member(id);
    let clock = member.clock.at(now);
    let Some(running) = member.running.as_mut().filter(|running| !running.paused) else {
        return;
    };
    running.paused = true;
    let timer_us = running.wake_at.map(|at| at.saturating_sub(now));
    running.suspended = Some(Suspended { clock, timer_us });
    let (process, has_lease) = (running.process, running.node().raft().has_lease(clock));
    cluster.count(Situation::Suspended);
    if has_lease {
        cluster.count(Situation::SuspendedWithLease);
    }
    cluster.disconnect(for_us, |one, other| one == id || other == id);
    cluster.after(for_us, FaultEnd::Resume(process));
}

pub(super) fn set_clock_rate(cluster: &mut Cluster<'_>, id: NodeId, rate_ppm: u64) {
    let now = cluster.now;
    cluster.member(id).clock.set_rate(now, rate_ppm);
    clock_changed(cluster, id);
}

pub(super) fn clock_changed(cluster: &mut Cluster<'_>, id: NodeId) {
    if let Some(process) = cluster.members[&id].process() {
        cluster.reschedule_wake(process);
    }
}
