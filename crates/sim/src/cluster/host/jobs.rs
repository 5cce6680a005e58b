//! The jobs of a host's members: they open state machines, apply commands, and work on snapshots.

use crate::cluster::host::machine::{AppliedBatch, SharedMachine};
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{HostWork, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::erased::Workloads;
use crate::property::Check;
use driftless_host::{HostEvent, Job, JobDone, JobKind};
use driftless_node::SnapshotDone;
use driftless_node::raft::Index;

/// The CPU time that each job reports.
const BUSY_US: u64 = 100;
/// The time that a slow learner takes for a batch.
const SLOW_LEARNER_US: u64 = 12_000_000;

impl Cluster<'_> {
    pub(crate) fn queue_job(&mut self, process: Process, job: Job) {
        let takes_us = match job.kind {
            JobKind::Apply if self.is_of_slow_learner(process, &job) => SLOW_LEARNER_US,
            JobKind::Apply => self.apply_us(process.member),
            JobKind::Files => self.file_job_us(process.member),
        };
        self.after(takes_us, SimEvent::host(process, HostWork::Job(job)));
    }

    fn is_of_slow_learner(&mut self, process: Process, job: &Job) -> bool {
        let Some(group) = self.lasting.slow_learners_of else { return false };
        let core = &self.host(process).core;
        core.group_in(job.slot) == Some(group)
            && core
                .node(group)
                .is_some_and(|node| !node.raft().membership().is_voter(node.raft().id()))
    }

    pub(crate) fn run_job(
        &mut self,
        workloads: &mut Workloads<'_>,
        process: Process,
        job: Job,
    ) -> JobOutcome<JobDone> {
        let host = self.host(process);
        // A member has no node until its first job has opened its state machine.
        if let Some(group) = host.core.group_in(job.slot)
            && host.core.node(group).is_none()
        {
            let machine =
                SharedMachine::new(workloads.of(group).machine(process.member), host.is_upgraded);
            *host.next_machine.lock().expect("the factory does not panic") = Some(machine);
        }
        let done = job.run();
        if self.members[&process.member].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        // Only its result shows that a job has saved a snapshot, so the result is delayed.
        if matches!(done.snapshot_done(), Some(SnapshotDone::Saved { .. })) {
            let delay_us = self.slow_snapshot_us();
            self.after(delay_us, SimEvent::host(process, HostWork::LateResult(Box::new(done))));
            return JobOutcome::Nothing;
        }
        JobOutcome::Done(done)
    }

    /// Passes the result of a job to the host, and checks how the job has changed its state machine.
    pub(crate) fn complete_job(&mut self, process: Process, done: JobDone) -> Check {
        let group = self.host(process).core.group_in(done.slot());
        let loaded = done.loaded();
        self.step_host(process, HostEvent::Done { done: Box::new(done), busy_us: BUSY_US });
        let Some(group) = group else { return Ok(()) };
        let check = self.check_machine(Replica { process, group }, loaded);
        self.enforce(check.map_err(|breach| breach.in_group(group)), ())
    }

    fn check_machine(&mut self, replica: Replica, loaded: Option<Index>) -> Check {
        let Replica { process, group } = replica;
        let host = self.host(process);
        let Some((member, node)) = host.members.get(&group).zip(host.node(group)) else {
            return Ok(());
        };
        let id = node.raft().id();
        let batch = member.machine.lock().unchecked.take();
        let mut applied = member.applied;
        if let Some(last) = loaded {
            applied = self.checker(group).check_restored(id, last)?;
        } else if let Some(AppliedBatch { commands, through }) = batch {
            applied = self.checker(group).check_applied(id, applied, &commands, through)?;
        }
        self.host(process).members.get_mut(&group).expect("the member runs").applied = applied;
        Ok(())
    }
}
