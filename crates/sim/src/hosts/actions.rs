//! The end of a host's turn: the simulator carries out its actions, and checks them.

use super::faults::Repair;
use super::{Event, Stage, Step, World};
use crate::engine::clock::wall_clock;
use crate::engine::network::Process;
use crate::property::{Breach, Check, Property, ensure};
use driftless_host::internal::{DIRECTORY, HostAction, JobKind, LogTask};
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{Action, LogJob, Report, StopReason};
use std::collections::BTreeSet;

impl World<'_> {
    pub(super) fn flush(&mut self, process: Process) -> Check {
        let (id, now, clock) = (process.member, self.now, self.hosts[&process.member].clock);
        let (mut actions, running) = (Vec::new(), self.running(process).expect("it runs"));
        running.is_flush_due = false;
        running.core.flush(clock.at(now), wall_clock(id, now), &mut actions);
        let at = clock.when(running.core.deadline()).max(now + 1);
        if running.timer_at.is_none_or(|earlier| at < earlier) {
            running.timer_at = Some(at);
            self.after(at - now, Event::Process(process, Step::Timer));
        }
        let (mut worked, mut stop) = (BTreeSet::new(), None);
        for action in actions {
            match action {
                HostAction::Worked(group) => _ = worked.insert(group),
                HostAction::Stop(reason) => stop = Some(reason),
                action => self.execute(process, action)?,
            }
        }
        for group in worked {
            let host = &self.hosts[&id];
            let node = host.running.as_ref().and_then(|it| it.core.node(group));
            if let Some(node) = node.filter(|_| !host.is_old_copy)
                && self.oracle.check_turn(group, node.raft(), clock.at(now))?
            {
                self.count("a leader was elected");
            }
            if group != DIRECTORY {
                self.clients.last_work = (now, id, group);
            }
        }
        stop.map_or(Ok(()), |reason| self.stopped(id, &reason))
    }

    fn stopped(&mut self, id: NodeId, reason: &StopReason) -> Check {
        self.log(|| format!("host {id} STOPS: {reason}"));
        if let StopReason::LogFailed(_) = reason {
            let loses_power = self.random.chance(1, 2);
            self.restart(id, loses_power, 300_000);
        } else {
            ensure!(self.hosts[&id].is_damaged, Starts, "host {id} stops: {reason}");
            self.count("a host with a lost or old disk was refused");
            self.replace_disk(id);
        }
        Ok(())
    }

    fn execute(&mut self, process: Process, action: HostAction) -> Check {
        let id = process.member;
        match action {
            HostAction::Log(task) => self.submit(process, task)?,
            HostAction::Run(job) => {
                let group = self.running(process).and_then(|it| it.core.group_in(job.slot));
                let is_slow = self.stage == Stage::Faults
                    && group.is_some_and(|group| group.0 % 5 == 1)
                    && self.random.chance(1, 30);
                is_slow.then(|| self.count("a job was blocked"));
                let takes_us = match job.kind {
                    _ if is_slow => self.random.below(3_000_000),
                    JobKind::Apply => self.random.below(200),
                    JobKind::Files => self.disk_us(id),
                };
                self.after(takes_us, Event::Process(process, Step::RunJob(job)));
            }
            HostAction::Write(link, frame) => {
                self.write(process, link, frame.parts.concat().into());
            }
            HostAction::Close(link) => self.close(process, link),
            HostAction::Dial(peer, _) => {
                if self.running(process).expect("it runs").dials.insert(peer) {
                    self.after(0, Event::Dial(process, peer));
                }
            }
            HostAction::HangUp(peer) => self.hang_up(process, peer),
            HostAction::Started(group, reader) => {
                let running =
                    self.hosts.get_mut(&id).and_then(|it| it.running.as_mut()).expect("it runs");
                running
                    .states
                    .insert(group, *reader.downcast().expect("it is a reader of registers"));
                let deleted_at = self.clients.deleted_at.get(&group);
                let is_back = deleted_at.is_some_and(|at| *at < running.started_at);
                ensure!(!is_back, Starts, "the deleted group {group} returns on host {id}");
                running
                    .core
                    .node(group)
                    .map_or(Ok(()), |node| self.oracle.started(group, node.raft()))?;
            }
            HostAction::NotStarted(group, why) => {
                ensure!(self.hosts[&id].is_damaged, Starts, "host {id}, group {group}: {why}");
                self.after(0, Event::Repair(Repair::ReplaceDisk(process)));
            }
            HostAction::Member(group, action) => self.member_action(process, group, action)?,
            HostAction::LogPinned(group) => self.log(|| format!("group {group} keeps the log")),
            HostAction::Erased(group) => {
                self.log(|| format!("host {id} erases group {group}"));
                self.running(process).expect("it runs").states.remove(&group);
            }
            HostAction::Serving { .. } => {
                ensure!(
                    !self.hosts[&id].is_old_copy,
                    NoAmnesia,
                    "host {id} serves with an old disk"
                );
                self.running(process).expect("it runs").is_serving = true;
            }
            HostAction::Worked(_) | HostAction::Stop(_) => unreachable!("`flush` handles them"),
        }
        Ok(())
    }

    fn submit(&mut self, process: Process, task: LogTask) -> Check {
        let (id, disk_us) = (process.member, self.disk_us(process.member));
        match &task {
            _ if self.hosts[&id].is_old_copy => {}
            LogTask::Create(slot, initial) => {
                let core = &self.running(process).expect("it runs").core;
                let group = core.group_in(*slot);
                if let Some(member) =
                    group.zip(group.and_then(|it| Some(core.node(it)?.raft().id())))
                {
                    self.oracle.created(member, *slot, initial)?;
                }
            }
            LogTask::Job(slot, LogJob::Append { ticket, record }) => {
                self.oracle.writes(id, *slot, *ticket, record)?;
            }
            LogTask::Remove(slot) => self.oracle.erased(id, *slot),
            LogTask::Rewrite(..) => self.count("a member without a snapshot kept an old segment"),
            LogTask::Job(..) | LogTask::Clean => {}
        }
        let running = self.running(process).expect("it runs");
        running.tasks.push(task);
        if !std::mem::replace(&mut running.is_log_busy, true) {
            self.after(disk_us, Event::Process(process, Step::RunLog));
        }
        Ok(())
    }

    fn member_action(&mut self, process: Process, group: GroupId, action: Action) -> Check {
        let id = process.member;
        match action {
            Action::Answer { token, answer } => return self.answered(token, answer),
            Action::Stop(reason) => {
                self.log(|| format!("host {id}, group {group} stops: {reason}"));
                self.running(process).expect("it runs").states.remove(&group);
                match reason {
                    StopReason::Removed => {}
                    _ if group == DIRECTORY => {}
                    StopReason::MachineFailed { why, .. } if why == "injected" => {
                        self.count("a state machine failed");
                        self.after(
                            self.plan.active_us / 2,
                            Event::Repair(Repair::Restart(process)),
                        );
                    }
                    reason => {
                        ensure!(
                            self.hosts[&id].is_damaged,
                            Starts,
                            "host {id}, group {group}: {reason}"
                        );
                        self.after(0, Event::Repair(Repair::ReplaceDisk(process)));
                    }
                }
            }
            Action::Report(report) => {
                self.log(|| format!("host {id}, group {group}: {report}"));
                match report {
                    Report::SnapshotSent { .. } => self.count("a snapshot was sent"),
                    Report::Readmitting { .. } if group != DIRECTORY => {
                        self.count("a member was re-admitted");
                    }
                    Report::Mended => self.count("damage was repaired"),
                    Report::StateDiffers { .. } | Report::StatesUndecided { .. } => {
                        return Err(Breach(
                            Property::SameState,
                            format!("group {group}: {report}"),
                        ));
                    }
                    _ => {}
                }
            }
            Action::StatusChanged if self.trace.narrator.is_some() => {
                let node = self.running(process).and_then(|it| it.core.node(group));
                let status =
                    node.map(|it| (it.raft().role(), it.raft().term(), it.raft().leader()));
                self.log(|| format!("host {id}, group {group}: {status:?}"));
            }
            _ => {}
        }
        Ok(())
    }
}
