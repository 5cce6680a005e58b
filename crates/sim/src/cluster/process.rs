//! The life of a process: its timer, its pauses and its end.

use crate::cluster::Cluster;
use crate::cluster::running::Suspended;
use crate::engine::event::{Input, SimEvent, ToProcess};
use crate::engine::network::Process;
use crate::erased::Workloads;
use crate::observer::EventKind;
use crate::scenario::Sabotage;
use crate::situation::Situation;
use driftless_node::raft::{NodeId, Role};
use std::collections::VecDeque;

/// How often work that hangs looks whether its fault has ended.
const HUNG_WORK_RETRY_US: u64 = 200_000;

impl Cluster<'_> {
    /// Returns an event if its process can handle it now. Events for an earlier process are dropped, and
    /// events for a paused process or a stalled disk wait.
    pub(crate) fn admit(&mut self, process: Process, what: ToProcess) -> Option<ToProcess> {
        if !self.is_running(process) {
            return None;
        }
        self.trace.digest.word(process.member.0);
        let running = self.running(process);
        if running.paused {
            // The timer of a suspended machine is stopped as well.
            if running.suspended.is_none() || !matches!(what, ToProcess::Wake) {
                if let ToProcess::Input(Input::Frame { number, .. }) = &what {
                    self.observe_waiting_frame(process, *number);
                }
                self.running(process).delayed.push_back(what);
            }
            return None;
        }
        if self.lasting.blocks(process.member, &what) {
            self.after(HUNG_WORK_RETRY_US, SimEvent::Process(process, what));
            return None;
        }
        let stalled_until = self.members[&process.member].disk_stalled_until;
        if stalled_until > self.now && what.needs_disk() {
            self.at(stalled_until, SimEvent::Process(process, what));
            return None;
        }
        Some(what)
    }

    /// The timer of a process fires. Returns whether its deadline has passed.
    pub(crate) fn on_timer(&mut self, process: Process) -> bool {
        let (now, clock) = (self.now, self.members[&process.member].clock);
        let running = self.running(process);
        // The node was woken since, and has a new deadline.
        if running.wake_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let is_due = running.deadline().is_some_and(|deadline| clock.at(now) >= deadline);
        if !is_due {
            self.schedule_wake(process);
        }
        is_due
    }

    /// Schedules the next deadline of a process.
    pub(crate) fn schedule_wake(&mut self, process: Process) {
        let now = self.now;
        let member = self.members.get_mut(&process.member).expect("a member of this world");
        let Some(running) = &mut member.running else { return };
        let Some(deadline) = running.deadline() else { return };
        let at = member.clock.when(deadline).max(now);
        if running.wake_at.is_none_or(|earlier| earlier > at) {
            running.wake_at = Some(at);
            self.at(at, SimEvent::Process(process, ToProcess::Wake));
        }
    }

    /// The clock changed, so the deadline is at another time.
    pub(crate) fn reschedule_wake(&mut self, process: Process) {
        self.running(process).wake_at = None;
        self.schedule_wake(process);
    }

    /// Resumes a process if it is paused. Returns the events that have waited for it.
    pub(crate) fn unpause(&mut self, process: Process) -> VecDeque<ToProcess> {
        if !self.is_running(process) || !self.running(process).paused {
            return VecDeque::new();
        }
        self.announce(EventKind::Repair, || format!("member {} resumes", process.member));
        let now = self.now;
        let running = self.running(process);
        running.paused = false;
        running.responsive_since = now;
        let delayed = std::mem::take(&mut running.delayed);
        if let Some(suspended) = running.suspended.take() {
            self.resume_suspended(process, suspended);
        }
        delayed
    }

    /// Resumes a suspended machine. Its timers continue with the time that was left.
    fn resume_suspended(&mut self, process: Process, suspended: Suspended) {
        let (now, id) = (self.now, process.member);
        let Suspended { clock, timer_us } = suspended;
        if self.scenario.sabotage == Some(Sabotage::StopClocks) {
            self.member(id).clock.resume_at(now, clock);
        }
        let running = self.running(process);
        running.wake_at = timer_us.map(|ahead_us| now + ahead_us);
        if let Some(at) = running.wake_at {
            self.at(at, SimEvent::Process(process, ToProcess::Wake));
        }
        let raft =
            self.members[&id].running.as_ref().expect("the process is running").node().raft();
        if raft.role() == Role::Leader && self.invariants.had_leader_after(raft.term()) {
            self.count(Situation::ResumedDeposed);
        }
    }

    /// Ends the process of `id` now, and returns it.
    pub(crate) fn kill(
        &mut self,
        workloads: &mut Workloads<'_>,
        id: NodeId,
        loses_power: bool,
    ) -> Option<Process> {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let mut running = member.running.take()?;
        let disk = member.disk.clone();
        // Disk operations in progress may or may not be complete.
        if !disk.memory.is_off() && (loses_power || member.random.chance(1, 2)) {
            if loses_power {
                disk.memory.power_cut_after(member.random.below(10));
            }
            running.finish_disk_work();
        }
        let in_between = disk.is_between_write_and_sync();
        let process = running.process;
        workloads.process_ends(id, loses_power);
        drop(running);
        if in_between {
            self.count(Situation::CrashBetweenWriteAndSync);
        }
        if loses_power {
            self.cut_power(id);
        }
        self.close_links(process, loses_power);
        Some(process)
    }

    fn cut_power(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this world");
        let before = member.disk.memory.counters().power_cuts;
        let seed = member.random.draw();
        member.disk.power_cut(seed);
        if member.disk.memory.counters().power_cuts > before {
            self.count(Situation::TornWrite);
        }
    }
}
