//! The state machine and the snapshots of a member.

use crate::cluster::member::DiskDamage;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, SingleWork};
use crate::engine::network::Process;
use crate::property::{Breach, Property, ensure};
use crate::random::hash_bytes;
use crate::scenario::Sabotage;
use crate::situation::Situation;
use crate::workload::frozen_bytes;
use bytes::Bytes;
use driftless_node::SnapshotTask;
use driftless_node::machine::Batch;
use driftless_node::raft::Index;
use driftless_node::{ApplyJob, Event, Keeping, SnapshotDone, SnapshotFailure, SnapshotJob};

impl Cluster<'_> {
    pub(crate) fn queue_apply_job(
        &mut self,
        process: Process,
        job: Box<ApplyJob>,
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
        let Some(job) = single.apply.take() else { return Ok(None) };
        let applied = single.applied;
        let after = single.applied_through;
        let mut through = Some(job.through.index);
        let mut commands: Vec<u64> = job.commands.iter().map(|it| hash_bytes(it)).collect();

        let machine = single.machine.as_mut();
        let outcome = match sabotage {
            Some(Sabotage::ApplyTwice) if !commands.is_empty() => {
                job.with_batch(|batch| {
                    machine.apply(&Batch {
                        through: batch.through,
                        ..Batch::new(&batch.commands[..1])
                    })
                });
                job.run(machine)
            }
            Some(Sabotage::SkipApply) if !commands.is_empty() => {
                let before = frozen_bytes(machine);
                let outcome = job.run(machine);
                machine.restore(&mut before.as_slice()).expect("it was a snapshot of this machine");
                outcome
            }
            _ => job.run(machine),
        };

        // A batch may end early. The node then asks for the rest.
        if outcome.replies.bytes.len() < commands.len() {
            commands.truncate(outcome.replies.bytes.len());
            through = None;
        }
        single.applied_through = through.unwrap_or(after);
        for command in &commands {
            self.trace.digest.word(*command);
        }
        let check = self.invariants.check_applied(id, applied, &commands, through);
        let count = self.enforce(check, applied + commands.len())?;
        self.single(process).applied = count;
        if self.invariants.repeated_between(after, through.unwrap_or(after)) > 0 {
            self.count(Situation::DuplicateSuppressed);
        }
        Ok(Some(Event::Applied(outcome)))
    }

    pub(crate) fn queue_snapshot_job(&mut self, process: Process, mut job: SnapshotJob) {
        self.corrupt_snapshot(process, &mut job);
        let single = self.single(process);
        let task = job.begin(&mut single.machine.as_mut());
        if task.loads().is_some() {
            single.comparing = None;
        }
        single.snapshot_queue.push_back(task);
        self.schedule_snapshot_work(process);
    }

    /// Mutations of snapshots.
    fn corrupt_snapshot(&mut self, process: Process, job: &mut SnapshotJob) {
        let SnapshotJob::Checkpoint(state) = job else { return };
        if state.keeping != Keeping::WholeFiles {
            return;
        }
        match self.scenario.sabotage {
            Some(Sabotage::SnapshotWithOldSidecar) => {
                let first = self.snapshots.first_sidecar.get_or_insert(state.sidecar.clone());
                state.sidecar = first.clone();
            }
            Some(Sabotage::SnapshotWithoutMembership) => {
                state.meta.membership.clone_from(&self.initial);
            }
            Some(Sabotage::PurgeEarly) => {
                let done = SnapshotDone::Saved { result: Ok(state.meta.clone()), is_whole: true };
                let work = SingleWork::EarlyResult(Box::new(Event::Snapshot(done)));
                self.after(0, SimEvent::single(process, work));
            }
            _ => {}
        }
    }

    fn schedule_snapshot_work(&mut self, process: Process) {
        let single = self.single(process);
        if !single.snapshot_busy
            && let Some(next) = single.snapshot_queue.front_mut()
        {
            single.snapshot_busy = true;
            let saves = next.content().is_some();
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
        result: &Result<Bytes, SnapshotFailure>,
    ) -> Result<(), Breach> {
        let id = process.member;
        match result {
            Err(SnapshotFailure::Missing) => {
                ensure!(
                    self.witnesses.contains(&id) || self.members[&id].has_old_log,
                    Starts,
                    "member {id} has no snapshot at {index}, and is not a witness"
                );
            }
            Err(why) => {
                let text = format!("member {id} cannot load its snapshot at {index}: {why}");
                return Err(Breach::new(Property::Starts, text));
            }
            Ok(_) => {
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
        let loads = single.snapshot_queue.front().and_then(SnapshotTask::loads);
        let done = single.run_snapshot_job();
        if self.members[&id].disk.memory.is_off() {
            return Ok(JobOutcome::PowerLost);
        }
        let member = self.member(id);
        if let Some(SnapshotDone::Loaded { result: Err(why), .. }) = &done
            && let Some((name, contents)) = &member.rotten_file
            && why.to_string().contains(name)
            && member.disk.memory.contents(name).as_ref() == Some(contents)
        {
            member.damage = DiskDamage::Disk;
        }
        let is_damaged = member.is_damaged();
        if let (Some(last), Some(SnapshotDone::Loaded { result, .. })) = (loads, &done)
            && (!is_damaged || matches!(result, Ok(_) | Err(SnapshotFailure::Missing)))
        {
            self.loaded(process, last.index, result)?;
        }
        // A server does this to free space, often at the position of its newest file.
        if self.single(process).machine.checkpoint_files().is_some() && self.random.chance(1, 4) {
            self.single(process).node.renew_checkpoint_later();
        }
        self.schedule_snapshot_work(process);
        let is_reported = self.scenario.sabotage == Some(Sabotage::PurgeEarly);
        match done {
            Some(SnapshotDone::Saved { is_whole: true, .. }) if is_reported => {
                Ok(JobOutcome::Nothing)
            }
            Some(done) => Ok(JobOutcome::Done(Event::Snapshot(done))),
            None => Ok(JobOutcome::Nothing),
        }
    }
}
