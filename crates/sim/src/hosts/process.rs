//! The process of a host: its start, its events, its log and its end.

use super::faults::Repair;
use super::machine::{Registers, State};
use super::{Event, Step, World};
use crate::cluster::disk::SimDisk;
use crate::cluster::member::CLUSTER_ID;
use crate::engine::clock::{Clock, WorldTime};
use crate::engine::network::{ConnectionId, Process};
use crate::plan::Plan;
use crate::property::{Breach, Check, Property, ensure};
use crate::random::Random;
use driftless_host::internal::{
    DIRECTORY, Files, HostCore, HostEvent, IdleRun, JobKind, LogPort, LogRun, LogTask,
    MemberResult, NextRun, Settings, Slot, Stored, erased,
};
use driftless_node::log::{Identity, Log, OpenError, Options};
use driftless_node::raft::{GroupId, Membership, Moment, NodeId};
use driftless_node::{LinkId, LogDone, StartMode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// A host, as far as it survives its processes.
pub(super) struct SimHost {
    pub(super) disk: SimDisk,
    pub(super) clock: Clock,
    pub(super) start_mode: StartMode,
    pub(super) disk_slowness: u64,
    pub(super) disk_stalled_until: WorldTime,
    /// Whether its disk may have wrong or old data.
    pub(super) is_damaged: bool,
    /// Whether its disk is an old copy, whose content the oracle does not know.
    pub(super) is_old_copy: bool,
    pub(super) running: Option<Running>,
    runs: u64,
}

pub(super) struct Running {
    pub(super) process: Process,
    pub(super) core: HostCore,
    pub(super) log: LogPort,
    pub(super) started_at: WorldTime,
    pub(super) is_serving: bool,
    /// The states of the members that run.
    pub(super) states: BTreeMap<GroupId, Arc<Mutex<State>>>,
    /// The events that wait while the process is paused.
    pub(super) paused: Option<Vec<Step>>,
    pub(super) links: BTreeMap<LinkId, ConnectionId>,
    pub(super) dials: BTreeSet<NodeId>,
    pub(super) timer_at: Option<WorldTime>,
    pub(super) tasks: Vec<LogTask>,
    pub(super) is_log_busy: bool,
    pub(super) is_flush_due: bool,
    idle_at: WorldTime,
}

impl SimHost {
    pub(super) fn new(id: NodeId, plan: &Plan, random: &mut Random) -> Self {
        let rate_ppm = plan.clock_rates_ppm.get(id.0 as usize - 1).copied();
        Self {
            disk: SimDisk::new(false),
            clock: Clock::new(random.below(1 << 40), rate_ppm.unwrap_or(1_000_000)),
            start_mode: if id.0 > plan.members { StartMode::Join } else { StartMode::Bootstrap },
            disk_slowness: 1,
            disk_stalled_until: 0,
            is_damaged: false,
            is_old_copy: false,
            running: None,
            runs: 0,
        }
    }
}

impl World<'_> {
    pub(super) fn running(&mut self, process: Process) -> Option<&mut Running> {
        self.host(process.member).running.as_mut().filter(|it| it.process == process)
    }

    pub(super) fn start(&mut self, id: NodeId) -> Check {
        if self.hosts[&id].running.is_some() {
            return Ok(());
        }
        let settings = self.settings(id);
        let failed_syncs = self.hosts[&id].disk.memory.counters().failed_syncs;
        let (files, log, stored) = match self.open(id, &settings) {
            Ok(opened) => opened,
            Err(OpenError::Damaged(_)) if self.hosts[&id].is_damaged => {
                return self.give_up_disk(id);
            }
            Err(error) => {
                let disk = &self.hosts[&id].disk;
                let is_full = matches!(&error, OpenError::Io(it) if it.kind() == std::io::ErrorKind::StorageFull);
                let has_cause =
                    disk.memory.is_off() || disk.memory.counters().failed_syncs > failed_syncs;
                ensure!(is_full || has_cause, Starts, "host {id} cannot start: {error}");
                disk.power_cut(self.random.draw());
                self.after(100_000, Event::Repair(Repair::Start(id)));
                return Ok(());
            }
        };
        if !self.hosts[&id].is_old_copy {
            match self.oracle.recovered(id, &stored) {
                Err(_) if self.hosts[&id].is_damaged => return self.give_up_disk(id),
                checked => checked?,
            }
        }
        let (now, random) = (self.now, self.random.draw());
        let host = self.host(id);
        let core = match HostCore::new(
            settings,
            files,
            stored,
            Moment { now: host.clock.at(now), random },
        ) {
            Ok(core) => core,
            Err(_) if host.is_damaged => return self.give_up_disk(id),
            Err(error) => return Err(Breach(Property::Starts, format!("host {id}: {error}"))),
        };
        host.runs += 1;
        let process = Process { member: id, run: host.runs };
        self.oracle.started(DIRECTORY, core.node(DIRECTORY).expect("it has a directory").raft())?;
        self.host(id).running = Some(Running {
            process,
            core,
            log,
            started_at: now,
            is_serving: false,
            states: BTreeMap::new(),
            paused: None,
            links: BTreeMap::new(),
            dials: BTreeSet::new(),
            timer_at: None,
            tasks: Vec::new(),
            is_log_busy: false,
            is_flush_due: false,
            idle_at: 0,
        });
        self.log(|| format!("host {id} starts"));
        self.flush(process)
    }

    /// The operator replaces a disk with which the host does not start.
    #[expect(clippy::unnecessary_wraps, reason = "it ends the start")]
    fn give_up_disk(&mut self, id: NodeId) -> Check {
        self.replace_disk(id);
        Ok(())
    }

    fn open(
        &mut self,
        id: NodeId,
        settings: &Settings,
    ) -> Result<(Files, LogPort, Stored), OpenError> {
        let SimHost { ref disk, start_mode, .. } = self.hosts[&id];
        let files = Files::open(disk.clone())?;
        let options = Options {
            reserve_bytes: self.plan.segment_bytes / 2,
            keep_free_bytes: if self.plan.seed.is_multiple_of(3) {
                self.plan.segment_bytes / 2
            } else {
                0
            },
            drawn: self.random.draw(),
            ..Options::small(self.plan.segment_bytes)
        };
        let mut opened = if Log::exists(disk)? {
            Log::open(files.for_log(), None, options)?
        } else {
            let initial_members =
                (1..=self.plan.members).filter(|_| start_mode == StartMode::Bootstrap);
            let initial = Membership::of(initial_members.map(NodeId));
            // An error is a lost disk that the oracle knows of.
            let _ = self.oracle.created((DIRECTORY, id), Slot::DIRECTORY, &initial);
            let replacement = start_mode == StartMode::ReplaceDisk;
            let identity =
                Identity { replacement, ..Identity::new(CLUSTER_ID, id, self.random.draw()) };
            Log::create(files.for_log(), &identity, &[(DIRECTORY, initial)], options)?
        };
        opened.log.persist_lease_promise(settings.options.raft.prior_promise_us())?;
        let (log, stored) = LogPort::new(opened);
        Ok((files, log, stored))
    }

    fn settings(&self, id: NodeId) -> Settings {
        let mut options = crate::cluster::start::options(id, &self.plan);
        (options.raft.pre_vote, options.raft.check_quorum, options.raft.commit_zones_min) =
            (true, true, 1);
        options.pending_bytes_max *= 4;
        options.addresses = self.hosts.keys().map(|id| (*id, format!("host-{id}"))).collect();
        let journal = self.oracle.journal.clone();
        Settings {
            options,
            factory: Arc::new(move |group, _| Some(erased(Registers::new(group, journal.clone())))),
            compare_every_us: 3_000_000,
            client_address: String::new(),
            adds_itself: self.hosts[&id].start_mode == StartMode::Join,
            waking_max: self.waking_max(),
            throttle: Arc::new(|frozen| frozen),
        }
    }

    /// Ends the process of `id` now, if it runs.
    pub(super) fn kill(&mut self, id: NodeId, loses_power: bool) {
        let (operations, seed) = (self.random.below(10), self.random.draw());
        let host = self.host(id);
        let Some(mut running) = host.running.take() else { return };
        if loses_power && !host.disk.memory.is_off() {
            host.disk.memory.power_cut_after(operations);
        }
        if seed % 2 == 0 {
            running.log.run(&mut running.tasks);
        }
        let process = running.process;
        drop(running);
        if loses_power || host.disk.memory.is_off() {
            host.disk.power_cut(seed);
        }
        self.log(|| format!("host {id} ends"));
        self.end_links(process, loses_power);
        self.clients.process_ended(process);
    }

    pub(super) fn restart(&mut self, id: NodeId, loses_power: bool, after_us: u64) {
        self.kill(id, loses_power);
        self.after(after_us, Event::Repair(Repair::Start(id)));
    }

    pub(super) fn step(&mut self, process: Process, step: Step) -> Check {
        let (id, now) = (process.member, self.now);
        let SimHost { clock, disk_stalled_until, .. } = self.hosts[&id];
        let Some(running) = self.running(process) else { return Ok(()) };
        if let Some(waiting) = &mut running.paused {
            waiting.push(step);
            return Ok(());
        }
        let uses_disk = match &step {
            Step::RunJob(job) => job.kind == JobKind::Files,
            step => matches!(step, Step::RunLog | Step::IdleLog),
        };
        if uses_disk && now < disk_stalled_until {
            self.after(disk_stalled_until - now, Event::Process(process, step));
            return Ok(());
        }
        let event = match step {
            Step::Flush => return self.flush(process),
            Step::Timer if running.timer_at.take_if(|at| *at <= now).is_some() => {
                return self.flush(process);
            }
            Step::Timer => return Ok(()),
            Step::Event(event) => self.clients.admit(&self.hosts[&id], event),
            Step::RunJob(job) => Some(HostEvent::Done { done: job.run(), busy_us: 100 }),
            Step::RunLog => Some(self.run_log(process)),
            Step::IdleLog if running.is_log_busy || running.idle_at > now => None,
            Step::IdleLog => {
                let IdleRun { report, has_more } = running.log.idle();
                let again_us = if has_more { 1_000 } else { 300_000 };
                running.idle_at = now + again_us;
                self.after(again_us, Event::Process(process, Step::IdleLog));
                report.map(HostEvent::Log)
            }
        };
        if self.hosts[&id].disk.memory.is_off() {
            self.count("a host lost power in the middle of its disk's work");
            self.restart(id, true, 300_000);
            return Ok(());
        }
        self.oracle.check_applied()?;
        let (Some(event), delay_us) = (event, self.random.below(300)) else { return Ok(()) };
        let running = self.running(process).expect("it runs");
        running.core.handle(clock.at(now), event);
        if !std::mem::replace(&mut running.is_flush_due, true) {
            self.after(delay_us, Event::Process(process, Step::Flush));
        }
        Ok(())
    }

    fn run_log(&mut self, process: Process) -> HostEvent {
        let (id, now, disk_us) = (process.member, self.now, self.disk_us(process.member));
        let running = self.running(process).expect("it runs");
        let used_bytes = running.log.used_bytes();
        let LogRun { report, next } = running.log.run(&mut running.tasks);
        let has_shrunk = running.log.used_bytes() < used_bytes;
        (running.is_log_busy, running.idle_at) = (next != NextRun::Idle, now + 5_000);
        let (delay_us, step) = match next {
            NextRun::Now => (disk_us, Step::RunLog),
            NextRun::Later => (disk_us + 10_000, Step::RunLog),
            NextRun::Idle => (5_000, Step::IdleLog),
        };
        self.after(delay_us, Event::Process(process, step));
        let mut members = BTreeSet::new();
        for MemberResult { slot, done } in &report.done {
            if let LogDone::Appended { ticket, .. } = done {
                self.oracle.written(id, *slot, *ticket);
                members.insert(slot);
            }
        }
        for (occurs, situation) in [
            (members.len() > 1, "records of several groups shared a sync"),
            (has_shrunk, "a segment was recycled"),
            (next == NextRun::Later, "a task waited for disk space"),
        ] {
            occurs.then(|| self.count(situation));
        }
        HostEvent::Log(report)
    }

    pub(super) fn disk_us(&mut self, id: NodeId) -> u64 {
        let usual_us = self.plan.disk_us_max / if self.random.chance(4, 5) { 10 } else { 1 };
        (20 + self.random.below(usual_us)) * self.hosts[&id].disk_slowness
    }
}
