//! Executes faults and ends them.

pub(crate) mod divergence;
pub(crate) mod lost_disks;
pub(crate) mod rot;
pub(crate) mod witnesses;

use crate::cluster::member::Suspended;
use crate::engine::network::Process;
use crate::faults::rot::DiskDamage;
use crate::observer::EventKind;
use crate::plan::{Fault, Sabotage, Target};
use crate::property::Breach;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{FaultEnd, Phase, SimEvent, ToNode, World};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Role};

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Executes a planned fault.
    pub(crate) fn inject(&mut self, fault: Fault) -> Result<(), Breach> {
        if self.phase != Phase::Faults {
            return Ok(());
        }
        self.log(|| format!("FAULT: {fault}"));
        self.observe_fault(fault);
        self.invariants.lost_member = None;
        match fault {
            Fault::Crash { target, for_us } => {
                self.crash(self.resolve_target(target), false, for_us);
            }
            Fault::PowerCut { target, for_us } => {
                self.crash(self.resolve_target(target), true, for_us);
            }
            Fault::PowerCutInWrite { target, operations, .. } => {
                let id = self.resolve_target(target);
                self.members[&id].disk.memory.power_cut_after(operations);
            }
            Fault::PowerCutOfAll { for_us } => {
                self.count(Situation::PowerCutOfAll);
                for id in self.all_members() {
                    let spread_us = self.random.below(for_us / 2 + 1);
                    self.crash(id, true, for_us / 2 + spread_us);
                }
            }
            Fault::Pause { target, for_us } => self.pause(self.resolve_target(target), for_us),
            Fault::Suspend { target, for_us } => self.suspend(self.resolve_target(target), for_us),
            Fault::BreakLinks { one, other } => {
                let (one, other) = (NodeId(one), NodeId(other));
                for id in self.network.find(|connection| connection.is_between(one, other)) {
                    self.count(Situation::LinkBroken);
                    self.break_link(id);
                }
            }
            Fault::Isolate { target, for_us } => {
                let id = self.resolve_target(target);
                if self.leader() == Some(id) {
                    self.count(Situation::LeaderIsolated);
                }
                self.disconnect(for_us, |one, other| one == id || other == id);
            }
            Fault::Partition { side, for_us } => {
                let in_side = |id: NodeId| side >> (id.0 - 1) & 1 == 1;
                let is_cut = self.disconnect(for_us, |one, other| in_side(one) != in_side(other));
                if is_cut {
                    self.count(Situation::Partition);
                }
            }
            Fault::OneWay { from, to, for_us } => {
                if self.disconnect(for_us, |one, other| (one.0, other.0) == (from, to)) {
                    self.count(Situation::OneWayCut);
                }
            }
            Fault::PairCut { one, other, for_us } => {
                let pair = [one, other].map(NodeId);
                if self.disconnect(for_us, |from, to| pair == [from, to] || pair == [to, from]) {
                    self.count(Situation::PairCut);
                }
            }
            Fault::SlowNetwork { factor, for_us } => {
                self.count(Situation::SlowNetwork);
                self.network.slowness = factor;
                self.after(for_us, SimEvent::FaultEnd(FaultEnd::NetworkSpeed));
            }
            Fault::Bandwidth { us_per_kib } => self.network.set_bandwidth(us_per_kib),
            Fault::LoseOneBesideWitness { target, for_us } => {
                return self.lose_member_of_witness_group(self.resolve_target(target), for_us);
            }
            Fault::ClockLeap { target, by_us } => {
                self.count(Situation::ClockLeap);
                let (id, now) = (self.resolve_target(target), self.now);
                self.member(id).clock.leap(now, by_us);
                self.clock_changed(id);
            }
            Fault::ClockRate { target, rate_ppm } => {
                self.count(Situation::ClockRate);
                self.set_clock_rate(self.resolve_target(target), rate_ppm);
            }
            Fault::StallDisk { target, for_us } => {
                self.count(Situation::StalledDisk);
                let (id, until) = (self.resolve_target(target), self.now + for_us);
                let member = self.member(id);
                member.disk_stalled_until = member.disk_stalled_until.max(until);
            }
            Fault::SlowDisk { target, factor, for_us } => {
                self.count(Situation::SlowDisk);
                let id = self.resolve_target(target);
                self.member(id).disk_slowness = factor;
                self.after(for_us, SimEvent::FaultEnd(FaultEnd::DiskSpeed(id)));
            }
            Fault::FullDisk { target, for_us, spare_bytes } => {
                self.count(Situation::FullDisk);
                self.fill_disk(self.resolve_target(target), for_us, spare_bytes);
            }
            Fault::FullDiskOfAll { for_us, spare_bytes } => {
                self.count(Situation::FullDiskOfAll);
                for id in self.all_members() {
                    self.fill_disk(id, for_us, spare_bytes);
                }
            }
            Fault::FailSync { target } => {
                self.count(Situation::FailedSync);
                self.members[&self.resolve_target(target)].disk.memory.fail_syncs(1);
            }
            Fault::Rot { target, pick } => self.rot(self.resolve_target(target), pick),
            Fault::RotEntries { pick } => self.rot_entries(pick),
            Fault::LoseWrite { target } => {
                let id = self.resolve_target(target);
                if !self.may_lose_disk(id) {
                    self.log(|| format!("member {id} is needed for a quorum"));
                    return Ok(());
                }
                self.count(Situation::LostWrite);
                let member = self.member(id);
                member.damage = DiskDamage::Disk;
                member.disk.memory.lose_writes(1);
            }
            Fault::WipeDisk { target, is_replacement } => {
                self.lose_disk(self.resolve_target(target), is_replacement);
            }
            Fault::OldDisk { target } => self.schedule_old_disk(self.resolve_target(target)),
            Fault::Change { requested, pick, cut_us } => {
                self.request_planned_change(requested, pick, cut_us);
            }
            Fault::LoseQuorum { pick } => return self.lose_quorum(pick),
            Fault::Transfer { pick, cut } => self.request_transfer(pick, cut),
        }
        Ok(())
    }

    fn fill_disk(&mut self, id: NodeId, for_us: u64, spare_bytes: u64) {
        let member = self.member(id);
        member.disk_is_full = true;
        let disk = &member.disk.memory;
        disk.limit_bytes(Some(disk.used_bytes() + spare_bytes));
        self.after(for_us, SimEvent::FaultEnd(FaultEnd::DiskSpace(id)));
    }

    pub(crate) fn member(&mut self, id: NodeId) -> &mut crate::cluster::member::SimMember<M> {
        self.members.get_mut(&id).expect("a member of this world")
    }

    pub(crate) fn all_members(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// All members that were not removed for good.
    pub(crate) fn current_members(&self) -> impl Iterator<Item = NodeId> {
        self.members.values().filter(|member| !member.is_removed).map(|member| member.id)
    }

    /// The leader with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let running = self.members.values().filter_map(|member| member.running.as_ref());
        let leaders = running.filter(|running| running.node.raft().role() == Role::Leader);
        leaders
            .max_by_key(|running| running.node.raft().term())
            .map(|running| running.process.member)
    }

    pub(crate) fn resolve_target(&self, target: Target) -> NodeId {
        let (number, leads) = match target {
            Target::Member(number) => (number, None),
            Target::Leader(number) => (number, self.leader()),
        };
        // Members by number, unless members were added or removed.
        let members: Vec<NodeId> = self.current_members().collect();
        let at = number.saturating_sub(1) as usize % members.len().max(1);
        leads.unwrap_or_else(|| members.get(at).copied().unwrap_or(NodeId(1)))
    }

    pub(crate) fn crash(&mut self, id: NodeId, loses_power: bool, for_us: u64) {
        if self.members[&id].running.is_none() {
            return;
        }
        self.count(if loses_power { Situation::PowerCut } else { Situation::Crash });
        if let Some(process) = self.members[&id].process().filter(|_| loses_power) {
            for _ in 0..self.network.lose_unsent(process, self.now) {
                self.count(Situation::FrameLost);
            }
        }
        self.end_process(id, loses_power);
        if self.members.values().all(|member| member.running.is_none()) {
            self.count(Situation::WholeClusterDown);
        }
        self.schedule_start(id, for_us);
    }

    pub(crate) fn schedule_start(&mut self, id: NodeId, in_us: u64) {
        let in_us = if self.phase == Phase::Faults { in_us } else { in_us.min(100_000) };
        self.after(in_us, SimEvent::FaultEnd(FaultEnd::Start(id)));
    }

    fn pause(&mut self, id: NodeId, for_us: u64) {
        let Some(running) = &mut self.member(id).running else { return };
        running.paused = true;
        let process = running.process;
        self.count(Situation::Pause);
        if for_us > 5 * self.plan.election_timeout_us {
            self.count(Situation::LongPause);
        }
        self.after(for_us, SimEvent::FaultEnd(FaultEnd::Resume(process)));
    }

    /// Suspends the machine of `id`: frames to it wait at their senders, and some senders
    /// close the connection.
    fn suspend(&mut self, id: NodeId, for_us: u64) {
        let now = self.now;
        let member = self.member(id);
        let clock = member.clock.at(now);
        let Some(running) = member.running.as_mut().filter(|running| !running.paused) else {
            return;
        };
        running.paused = true;
        let timer_us = running.wake_at.map(|at| at.saturating_sub(now));
        running.suspended = Some(Suspended { clock, timer_us });
        let (process, has_lease) = (running.process, running.node.raft().has_lease(clock));
        self.count(Situation::Suspended);
        if has_lease {
            self.count(Situation::SuspendedWithLease);
        }
        self.disconnect(for_us, |one, other| one == id || other == id);
        self.after(for_us, SimEvent::FaultEnd(FaultEnd::Resume(process)));
    }

    /// Resumes a suspended machine. Its timers continue with the time that was left.
    pub(crate) fn resume_suspended(&mut self, process: Process, suspended: Suspended) {
        let (now, id) = (self.now, process.member);
        let Suspended { clock, timer_us } = suspended;
        if self.plan.sabotage == Some(Sabotage::StopClocks) {
            self.member(id).clock.resume_at(now, clock);
        }
        let running = self.running(process);
        running.wake_at = timer_us.map(|ahead_us| now + ahead_us);
        if let Some(at) = running.wake_at {
            self.at(at, SimEvent::Node(process, ToNode::Wake));
        }
        let raft = self.members[&id].running.as_ref().expect("the process is running").node.raft();
        if raft.role() == Role::Leader && self.invariants.had_leader_after(raft.term()) {
            self.count(Situation::ResumedDeposed);
        }
    }

    /// Cuts all directions for which `cut` returns true, for a while. Returns whether there is such
    /// a direction.
    pub(crate) fn disconnect(&mut self, for_us: u64, cut: impl Fn(NodeId, NodeId) -> bool) -> bool {
        let all = self.all_members();
        let ways = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
        let ways: Vec<_> = ways.filter(|(from, to)| from != to && cut(*from, *to)).collect();
        self.cut(&ways);
        let any = !ways.is_empty();
        self.after(for_us, SimEvent::FaultEnd(FaultEnd::Reconnect(ways)));
        any
    }

    fn set_clock_rate(&mut self, id: NodeId, rate_ppm: u64) {
        let now = self.now;
        self.member(id).clock.set_rate(now, rate_ppm);
        self.clock_changed(id);
    }

    fn clock_changed(&mut self, id: NodeId) {
        if let Some(process) = self.members[&id].process() {
            self.reschedule_wake(process);
        }
    }

    pub(crate) fn end_fault(&mut self, end: FaultEnd) -> Result<(), Breach> {
        match end {
            FaultEnd::Start(id) => {
                self.check_progress_after_loss(id)?;
                return self.start(id);
            }
            FaultEnd::Resume(process) => return self.resume(process),
            FaultEnd::RestoreOldDisk(id) => self.restore_old_disk(id),
            // At the end of the faults these are lifted together.
            _ if self.phase != Phase::Faults => {}
            FaultEnd::Isolate(id, for_us) => {
                self.disconnect(for_us, |one, other| one == id || other == id);
            }
            FaultEnd::Reconnect(ways) => {
                self.reconnect(&ways);
                let ways: Vec<String> =
                    ways.iter().map(|(from, to)| format!("{from} → {to}")).collect();
                let text = || format!("connected again: {}", ways.join(", "));
                self.announce(EventKind::Repair, text);
            }
            FaultEnd::DiskSpeed(id) => self.member(id).disk_slowness = 1,
            FaultEnd::DiskSpace(id) => {
                let member = self.member(id);
                member.disk_is_full = false;
                member.disk.memory.limit_bytes(None);
                let text = || format!("member {id} has free disk space again");
                self.announce(EventKind::Repair, text);
            }
            FaultEnd::NetworkSpeed => self.network.slowness = 1,
        }
        Ok(())
    }

    /// Ends all faults: everything works again, and stopped members restart.
    pub(crate) fn end_all_faults(&mut self) -> Result<(), Breach> {
        self.announce(EventKind::Repair, || "all faults have ended".into());
        self.phase = Phase::NoFaults;
        self.network.slowness = 1;
        self.reconnect_all();
        for id in self.all_members() {
            let member = self.member(id);
            member.disk_slowness = 1;
            member.disk_stalled_until = 0;
            member.disk_is_full = false;
            let disk = &member.disk.memory;
            disk.limit_bytes(None);
            disk.fail_syncs(0);
            disk.lose_writes(0);
            disk.power_cut_after(u64::MAX);
            self.set_clock_rate(id, 1_000_000);
            let paused: Option<Process> = self.members[&id].process();
            if let Some(process) = paused {
                self.resume(process)?;
            }
            if self.members[&id].is_damaged() {
                // The operator replaces the disk, even if the member has not detected the
                // damage.
                self.end_process(id, false);
                self.replace_disk(id);
            }
            let back_us = self.random.below(100_000);
            self.schedule_start(id, back_us);
        }
        self.after(2_000_000, SimEvent::StopClients);
        Ok(())
    }
}
