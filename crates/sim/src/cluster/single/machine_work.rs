//! The state machine and the snapshots of a member.

use crate::cluster::member::DiskDamage;
use crate::cluster::single::SnapshotWork;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, SingleWork};
use crate::engine::network::Process;
use crate::erased::AnyMachine;
use crate::property::{Breach, Property, ensure};
use crate::random::hash_bytes;
use crate::scenario::Sabotage;
use crate::situation::Situation;
use crate::workload::frozen_bytes;
use bytes::Bytes;
use driftless_node::machine::{Batch, StateMachine};
use driftless_node::raft::Index;
use driftless_node::{ApplyJob, Event, SnapshotDone, SnapshotJob, applied_position, apply_inline};

impl Cluster<'_> {
    pub(crate) fn queue_apply_job(
        &mut self,
        process: Process,
        job: ApplyJob,
    ) -> Result<(), Breach> {
        let id = process.member;
        let member = &self.members[&id];
        let running = member.running.as_ref().expect("the process is running");
        let (raft, durable) = (running.node().raft(), member.durable.log_terms());
        let check = self.invariants.check_apply(id, raft, durable, job.through);
        self.enforce(check, ())?;
        let single = self.single(process);
        assert!(single.apply.is_none(), "one apply is outstanding at most");
        single.apply = Some(job);
        let takes_us = self.apply_us(id);
        self.after(takes_us, SimEvent::single(process, SingleWork::Apply));
        Ok(())
    }

    /// Applies the outstanding batch, and returns the event for the node.
    pub(crate) fn apply(&mut self, process: Process) -> Result<Option<Event>, Breach> {
        let id = process.member;
        let sabotage = self.scenario.sabotage.filter(|_| self.random.chance(1, 40));
        let single = self.single(process);
        let Some(mut job) = single.apply.take() else { return Ok(None) };
        let (applied, after) = (single.applied, single.applied_through);
        let event = match sabotage {
            Some(Sabotage::ApplyTwice) if !job.commands.is_empty() => {
                apply_first_command(&mut single.machine, &job);
                apply_inline(&single.node, &mut single.machine, &job)
            }
            Some(Sabotage::SkipApply) if !job.commands.is_empty() => {
                let before = frozen_bytes(&mut single.machine);
                let event = apply_inline(&single.node, &mut single.machine, &job);
                single
                    .machine
                    .restore(&mut before.as_slice())
                    .expect("it was a snapshot of this machine");
                event
            }
            _ => apply_inline(&single.node, &mut single.machine, &job),
        };
        // A batch may end early. The node then asks for the rest.
        let mut through = Some(job.through.index);
        if let Event::Applied { replies } = &event
            && replies.len() < job.commands.len()
        {
            job.commands.truncate(replies.len());
            through = None;
        }
        single.applied_through = through.unwrap_or(after);
        let commands: Vec<u64> = job.commands.iter().map(|command| hash_bytes(command)).collect();
        for command in &commands {
            self.trace.digest.word(*command);
        }
        let check = self.invariants.check_applied(id, applied, &commands, through);
        let count = self.enforce(check, applied + commands.len())?;
        self.single(process).applied = count;
        if self.invariants.repeated_between(after, through.unwrap_or(after)) > 0 {
            self.count(Situation::DuplicateSuppressed);
        }
        Ok(Some(event))
    }

    pub(crate) fn queue_snapshot_job(&mut self, process: Process, job: SnapshotJob) {
        let job = self.corrupt_snapshot(process, job);
        let single = self.single(process);
        let work = match job {
            SnapshotJob::Save { meta, sidecar, maker } => {
                let frozen = single.machine.snapshot();
                SnapshotWork::Save { meta, sidecar, maker, frozen }
            }
            SnapshotJob::Copy { meta, sidecar, maker } => match single.machine.checkpoint_files() {
                Some(files) => {
                    SnapshotWork::Stream { meta, sidecar, maker, frozen: files.freeze_copy() }
                }
                None => {
                    SnapshotWork::Copy { meta, sidecar, maker, frozen: single.machine.snapshot() }
                }
            },
            SnapshotJob::Checkpoint { meta, sidecar } => {
                let files =
                    single.machine.checkpoint_files().expect("the machine has offered them");
                SnapshotWork::Checkpoint { meta, sidecar, checkpoint: files.freeze() }
            }
            SnapshotJob::Sync { meta } => {
                let job = single.machine.sync_job().expect("the machine has offered this job");
                SnapshotWork::Sync { meta, job }
            }
            job => {
                single.comparing.take_if(|_| matches!(job, SnapshotJob::Load { .. }));
                SnapshotWork::Other(job)
            }
        };
        single.snapshot_queue.push_back(work);
        self.schedule_snapshot_work(process);
    }

    /// Mutations of snapshots.
    fn corrupt_snapshot(&mut self, process: Process, job: SnapshotJob) -> SnapshotJob {
        let SnapshotJob::Save { mut meta, mut sidecar, maker } = job else { return job };
        match self.scenario.sabotage {
            Some(Sabotage::SnapshotWithOldSidecar) => {
                sidecar = self.snapshots.first_sidecar.get_or_insert(sidecar).clone();
            }
            Some(Sabotage::SnapshotWithoutMembership) => {
                meta.membership.clone_from(&self.initial);
            }
            Some(Sabotage::PurgeEarly) => {
                let done = SnapshotDone::Saved { result: Ok(meta.clone()) };
                self.after(
                    0,
                    SimEvent::single(
                        process,
                        SingleWork::EarlyResult(Box::new(Event::Snapshot(done))),
                    ),
                );
            }
            _ => {}
        }
        SnapshotJob::Save { meta, sidecar, maker }
    }

    fn schedule_snapshot_work(&mut self, process: Process) {
        let single = self.single(process);
        if !single.snapshot_busy && !single.snapshot_queue.is_empty() {
            single.snapshot_busy = true;
            let saves = matches!(
                single.snapshot_queue.front(),
                Some(
                    SnapshotWork::Save { .. }
                        | SnapshotWork::Copy { .. }
                        | SnapshotWork::Checkpoint { .. }
                )
            );
            let mut takes_us = self.file_job_us(process.member);
            if saves {
                takes_us += self.slow_snapshot_us();
            }
            self.after(takes_us, SimEvent::single(process, SingleWork::SnapshotWork));
        }
    }

    /// A member loaded its snapshot. Only a witness may have none, or a member whose state machine has lost its disk.
    fn loaded(
        &mut self,
        process: Process,
        index: Index,
        result: &Result<Option<Bytes>, String>,
    ) -> Result<(), Breach> {
        let id = process.member;
        match result {
            Err(why) => {
                let text = format!("member {id} cannot load its snapshot at {index}: {why}");
                return Err(Breach::new(Property::Starts, text));
            }
            Ok(None) => {
                ensure!(
                    self.witnesses.contains(&id) || self.members[&id].has_old_log,
                    Starts,
                    "member {id} has no snapshot at {index}, and is not a witness"
                );
            }
            Ok(Some(_)) => {
                let check = self.invariants.check_restored(id, index);
                let count = self.enforce(check, 0)?;
                let single = self.single(process);
                single.applied = count;
                single.applied_through = index;
                self.log(|| format!("member {id} loaded the snapshot at {index}"));
            }
        }
        Ok(())
    }

    pub(crate) fn snapshot_work(&mut self, process: Process) -> Result<JobOutcome<Event>, Breach> {
        let id = process.member;
        let single = self.single(process);
        let loads = match single.snapshot_queue.front() {
            Some(SnapshotWork::Other(SnapshotJob::Load { meta })) => Some(meta.last.index),
            _ => None,
        };
        let done = single.run_snapshot_job();
        if self.members[&id].disk.memory.is_off() {
            return Ok(JobOutcome::PowerLost);
        }
        let member = self.member(id);
        if let Some(SnapshotDone::Loaded { result: Err(why) }) = &done
            && let Some((name, contents)) = &member.rotten_file
            && why.contains(name)
            && member.disk.memory.contents(name).as_ref() == Some(contents)
        {
            member.damage = DiskDamage::Disk;
        }
        let is_damaged = member.is_damaged();
        if let (Some(index), Some(SnapshotDone::Loaded { result })) = (loads, &done)
            && !(is_damaged && result.is_err())
        {
            self.loaded(process, index, result)?;
        }
        // A server does this to free space, often at the position of its newest file.
        if self.single(process).machine.checkpoint_files().is_some() && self.random.chance(1, 4) {
            self.single(process).node.renew_checkpoint_later();
        }
        self.schedule_snapshot_work(process);
        let is_reported = self.scenario.sabotage == Some(Sabotage::PurgeEarly);
        match done {
            Some(SnapshotDone::Saved { .. }) if is_reported => Ok(JobOutcome::Nothing),
            Some(done) => Ok(JobOutcome::Done(Event::Snapshot(done))),
            None => Ok(JobOutcome::Nothing),
        }
    }
}

fn apply_first_command(machine: &mut AnyMachine, job: &ApplyJob) {
    machine.apply(&Batch {
        through: applied_position(job.through),
        commands: &job.commands[..1],
        sidecar: &|_| Bytes::new(),
    });
}
