//! The log of a host, which all of its members share. A batch is executed at the end of its virtual time.

use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{HostWork, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::property::Check;
use crate::situation::Situation;
use driftless_host::{IdleRun, LogReport, LogRun, LogTask, MemberResult, NextRun, Slot};
use driftless_node::{LogDone, LogJob};
use std::collections::BTreeSet;

/// The pause before tasks that wait for disk space are tried again.
const RETRY_US: u64 = 10_000;
/// The time after a batch at which the log counts as idle.
const IDLE_AFTER_US: u64 = 5_000;
/// The pause between two steps of the work of an idle log.
const IDLE_STEP_US: u64 = 1_000;
/// How often a log without any work checks its free space.
const SPACE_CHECK_US: u64 = 300_000;

impl Cluster<'_> {
    pub(crate) fn queue_log_task(&mut self, process: Process, task: LogTask) -> Check {
        let check = self.check_log_task(process, &task);
        self.enforce(check, ())?;
        let now = self.now;
        let host = self.host(process);
        if host.is_log_busy && host.log_began_at < now {
            host.later_log_tasks.push(task);
        } else {
            host.log_tasks.push(task);
        }
        if !host.is_log_busy {
            host.log_began_at = now;
            host.is_log_busy = true;
            let takes_us = self.disk_us(process.member);
            self.after(takes_us, SimEvent::host(process, HostWork::LogWork));
        }
        Ok(())
    }

    fn check_log_task(&mut self, process: Process, task: &LogTask) -> Check {
        let id = process.member;
        let core = &self.host(process).core;
        match task {
            LogTask::Create(slot, initial) => {
                // The host may have erased the member in the same turn.
                if let Some(group) = core.group_in(*slot)
                    && let Some(node) = core.node(group)
                {
                    let member = node.raft().id();
                    self.hosted.member_created(group, member, *slot, initial)?;
                }
            }
            LogTask::Job(slot, job) => {
                if let Some(group) = core.group_in(*slot) {
                    self.check_log_job(Replica { process, group }, job)?;
                }
                if let LogJob::Append { ticket, record } = job {
                    self.hosted.check_record(id, *slot, *ticket, record)?;
                }
            }
            LogTask::Remove(slot) => self.hosted.member_erased(id, *slot),
            LogTask::Rewrite { .. } => self.count(Situation::EntriesRewritten),
            LogTask::Clean => {}
        }
        Ok(())
    }

    /// Executes the batch, and schedules the next work of the log.
    pub(crate) fn host_log_work(&mut self, process: Process) -> JobOutcome<LogReport> {
        let id = process.member;
        let now = self.now;
        let host = self.host(process);
        let bytes_before = host.log.used_bytes();
        let LogRun { report, mut next } = host.log.run(&mut host.log_tasks);
        host.log_tasks.append(&mut host.later_log_tasks);
        host.log_began_at = now;
        if next == NextRun::Idle && !host.log_tasks.is_empty() {
            next = NextRun::Now;
        }
        host.is_log_busy = next != NextRun::Idle;
        host.log_idle_at = now + IDLE_AFTER_US;
        if host.log.used_bytes() < bytes_before {
            self.count(Situation::SegmentRecycled);
        }
        if self.members[&id].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        self.record_log_report(process, &report);
        let (delay_us, work) = match next {
            NextRun::Now => (self.disk_us(id), HostWork::LogWork),
            NextRun::Later => {
                self.count(Situation::WaitedForSpace);
                (RETRY_US + self.disk_us(id), HostWork::LogWork)
            }
            NextRun::Idle => (IDLE_AFTER_US, HostWork::LogIdle),
        };
        self.after(delay_us, SimEvent::host(process, work));
        JobOutcome::Done(report)
    }

    /// Records which writes the log has acknowledged.
    fn record_log_report(&mut self, process: Process, report: &LogReport) {
        let id = process.member;
        let mut written = BTreeSet::new();
        for MemberResult { slot, done } in &report.done {
            if *slot == Slot::METADATA {
                self.note_known_peer(id, done);
            }
            let LogDone::Appended { ticket, .. } = done else { continue };
            written.insert(slot);
            if *slot == Slot::METADATA {
                self.member(id).durable.acknowledge(*ticket);
            } else {
                self.hosted.acknowledge(id, *slot, *ticket);
            }
        }
        if written.len() > 1 {
            self.count(Situation::SharedSync);
        }
    }

    pub(crate) fn host_log_idle(&mut self, process: Process) -> JobOutcome<LogReport> {
        let now = self.now;
        let host = self.host(process);
        if host.is_log_busy || now < host.log_idle_at {
            return JobOutcome::Nothing;
        }
        let IdleRun { report, has_more } = host.log.idle();
        let again_us = if has_more { IDLE_STEP_US } else { SPACE_CHECK_US };
        host.log_idle_at = now + again_us;
        if self.members[&process.member].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        self.after(again_us, SimEvent::host(process, HostWork::LogIdle));
        report.map_or(JobOutcome::Nothing, JobOutcome::Done)
    }
}
