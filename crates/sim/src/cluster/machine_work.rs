//! The state machine and the snapshots of a member.

use crate::cluster::member::{Running, SnapshotWork};
use crate::engine::network::Process;
use crate::plan::Sabotage;
use crate::property::{Breach, Property, ensure};
use crate::random::hash_bytes;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{SimEvent, ToNode, World};
use bytes::Bytes;
use driftless_node::machine::{Batch, StateMachine};
use driftless_node::raft::Index;
use driftless_node::{ApplyJob, Event, SnapshotDone, SnapshotJob, applied_position, apply_inline};

impl<M: StateMachine> Running<M> {
    /// Executes the next snapshot job and returns its result, if it has one.
    pub(crate) fn run_snapshot_job(&mut self) -> Option<SnapshotDone> {
        if !std::mem::take(&mut self.snapshot_busy) {
            return None;
        }
        let job = match self.snapshot_queue.pop_front()? {
            SnapshotWork::Save { meta, sidecar, maker, mut frozen } => {
                return Some(self.snapshots.save(&meta, &sidecar, maker, frozen.as_mut()));
            }
            SnapshotWork::Other(job) => job,
        };
        match job {
            SnapshotJob::Save { .. } => {
                unreachable!("the state was frozen when the job was queued")
            }
            SnapshotJob::Load { meta } => Some(self.snapshots.load(&meta, &mut self.machine)),
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
                Some(self.snapshots.read_chunk(to, snapshot, offset, bytes_max))
            }
            SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => {
                Some(self.snapshots.write_chunk(meta, maker, offset, &bytes, done))
            }
            SnapshotJob::RemoveOlder { keep } => {
                // Files that remain are removed with the next job.
                let _ = self.snapshots.remove_older(keep);
                None
            }
        }
    }
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    pub(crate) fn apply(&mut self, process: Process) -> Result<(), Breach> {
        let id = process.member;
        let sabotage = self.plan.sabotage.filter(|_| self.random.chance(1, 40));
        let running = self.running(process);
        let Some(job) = running.apply.take() else { return Ok(()) };
        let (applied, after) = (running.applied, running.applied_through);
        let event = match sabotage {
            Some(Sabotage::ApplyTwice) if !job.commands.is_empty() => {
                apply_first_command(&mut running.machine, &job);
                apply_inline(&running.node, &mut running.machine, &job)
            }
            Some(Sabotage::SkipApply) if !job.commands.is_empty() => {
                let before = frozen_bytes(&mut running.machine);
                let event = apply_inline(&running.node, &mut running.machine, &job);
                running
                    .machine
                    .restore(&mut before.as_slice())
                    .expect("it was a snapshot of this machine");
                event
            }
            _ => apply_inline(&running.node, &mut running.machine, &job),
        };
        running.applied_through = job.through.index;
        let commands: Vec<u64> = job.commands.iter().map(|command| hash_bytes(command)).collect();
        for command in &commands {
            self.trace.digest.word(*command);
        }
        let check = self.invariants.check_applied(id, applied, &commands, job.through.index);
        let count = self.enforce(check, applied + commands.len())?;
        self.running(process).applied = count;
        if self.invariants.repeated_between(after, job.through.index) > 0 {
            self.count(Situation::DuplicateSuppressed);
        }
        self.handle(process, event)
    }

    /// Mutations of snapshots.
    pub(crate) fn corrupt_snapshot(&mut self, process: Process, job: SnapshotJob) -> SnapshotJob {
        let SnapshotJob::Save { mut meta, mut sidecar, maker } = job else { return job };
        match self.plan.sabotage {
            Some(Sabotage::SnapshotWithOldSidecar) => {
                sidecar = self.snapshots.first_sidecar.get_or_insert(sidecar).clone();
            }
            Some(Sabotage::SnapshotWithoutMembership) => {
                meta.membership.clone_from(&self.cluster.initial);
            }
            Some(Sabotage::PurgeEarly) => {
                let done = SnapshotDone::Saved { result: Ok(meta.clone()) };
                self.after(0, SimEvent::Node(process, ToNode::Event(Event::Snapshot(done))));
            }
            _ => {}
        }
        SnapshotJob::Save { meta, sidecar, maker }
    }

    pub(crate) fn schedule_snapshot_work(&mut self, process: Process) {
        let running = self.running(process);
        if !running.snapshot_busy && !running.snapshot_queue.is_empty() {
            running.snapshot_busy = true;
            let takes_us = self.disk_us(process.member);
            self.after(takes_us, SimEvent::Node(process, ToNode::SnapshotWork));
        }
    }

    /// A member loaded its snapshot; only a witness may have none.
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
                return Err(Breach(Property::Starts, text));
            }
            Ok(None) => {
                ensure!(
                    self.cluster.witnesses.contains(&id),
                    Starts,
                    "member {id} has no snapshot at {index}, and is not a witness"
                );
            }
            Ok(Some(_)) => {
                let check = self.invariants.check_restored(id, index);
                let count = self.enforce(check, 0)?;
                let running = self.running(process);
                running.applied = count;
                running.applied_through = index;
                self.log(|| format!("member {id} loaded the snapshot at {index}"));
            }
        }
        Ok(())
    }

    pub(crate) fn snapshot_work(&mut self, process: Process) -> Result<(), Breach> {
        if self.is_postponed_by_disk(process, ToNode::SnapshotWork) {
            return Ok(());
        }
        let id = process.member;
        let running = self.running(process);
        let loads = match running.snapshot_queue.front() {
            Some(SnapshotWork::Other(SnapshotJob::Load { meta })) => Some(meta.last.index),
            _ => None,
        };
        let done = running.run_snapshot_job();
        if self.members[&id].disk.memory.is_off() {
            self.on_power_failure(id);
            return Ok(());
        }
        let is_damaged = self.members[&id].is_damaged();
        if let (Some(index), Some(SnapshotDone::Loaded { result })) = (loads, &done)
            && !(is_damaged && result.is_err())
        {
            self.loaded(process, index, result)?;
        }
        self.schedule_snapshot_work(process);
        let is_reported = self.plan.sabotage == Some(Sabotage::PurgeEarly);
        match done {
            Some(SnapshotDone::Saved { .. }) if is_reported => Ok(()),
            Some(done) => self.handle(process, Event::Snapshot(done)),
            None => Ok(()),
        }
    }
}

fn apply_first_command<M: StateMachine>(machine: &mut M, job: &ApplyJob) {
    machine.apply(&Batch {
        through: applied_position(job.through),
        commands: &job.commands[..1],
        sidecar: &|_| Bytes::new(),
    });
}

/// The machine's complete state, as its snapshot encodes it.
pub(crate) fn frozen_bytes<M: StateMachine>(machine: &mut M) -> Vec<u8> {
    let mut frozen = machine.snapshot();
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        frozen.read_chunk(64 << 10, &mut bytes).expect("a snapshot in memory");
        if bytes.len() == before {
            return bytes;
        }
    }
}
