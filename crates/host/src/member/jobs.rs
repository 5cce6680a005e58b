//! The jobs of one member. Its state machine and its snapshots move into a job, and return with the result.
//! So they need no lock, and no thread of their own.

use crate::files::GroupDisk;
use crate::job::{FilesOutcome, Job, MemberOutcome, Outcome};
use crate::machine::Machine;
use crate::metadata::Slot;
use crate::port::HostAction;
use crate::shared::Shared;
use driftless_node::{ComparisonDone, ComparisonJob, SnapshotJob, SnapshotPort};
use std::collections::VecDeque;

type Snapshots = SnapshotPort<GroupDisk>;
type Work = Box<dyn FnOnce(&mut Snapshots) -> FilesOutcome + Send>;

const MACHINE_IS_IDLE: &str = "the node does not use the state machine before its last job is done";

/// # Invariants
///
/// - At most one job has the state machine, and at most one job has the snapshots.
/// - Work on the snapshots runs in the order of its arrival. It takes turns with the steps of a comparison, for
///   which the replay of a starting member waits.
pub(super) struct Jobs {
    slot: Slot,
    /// `None` while a job has the state machine.
    machine: Option<Box<dyn Machine>>,
    /// `None` while a job has the snapshots.
    snapshots: Option<Box<Snapshots>>,
    waiting: VecDeque<Work>,
    comparison: Comparison,
    is_comparison_next: bool,
}

/// A comparison of states is done in steps, so that it delays no snapshot for long. `total_us` is the time
/// of its steps so far.
enum Comparison {
    None,
    Waiting { job: Box<ComparisonJob>, total_us: u64 },
    Running { total_us: u64 },
}

/// The result of a comparison, and the time of all its steps.
pub(super) struct Compared {
    pub(super) done: ComparisonDone,
    pub(super) total_us: u64,
}

impl Jobs {
    pub(super) fn new(slot: Slot, machine: Box<dyn Machine>, snapshots: Snapshots) -> Self {
        Self {
            slot,
            machine: Some(machine),
            snapshots: Some(Box::new(snapshots)),
            waiting: VecDeque::new(),
            comparison: Comparison::None,
            is_comparison_next: false,
        }
    }

    /// The state machine, unless a job has it.
    pub(super) fn idle_machine(&mut self) -> Option<&mut Box<dyn Machine>> {
        self.machine.as_mut()
    }

    pub(super) fn take_machine(&mut self) -> Box<dyn Machine> {
        self.machine.take().expect(MACHINE_IS_IDLE)
    }

    pub(super) fn return_machine(&mut self, machine: Box<dyn Machine>) {
        assert!(self.machine.is_none(), "no job had the state machine");
        self.machine = Some(machine);
    }

    pub(super) fn add(&mut self, job: SnapshotJob, shared: &mut Shared) {
        let work: Work = match job {
            SnapshotJob::Save { meta, sidecar, maker } => {
                // The state must be frozen now, before the next entries are applied.
                let frozen = self.idle_machine().expect(MACHINE_IS_IDLE).snapshot();
                let mut frozen = (shared.settings.throttle)(frozen);
                Box::new(move |snapshots| {
                    FilesOutcome::Done(snapshots.save(&meta, &sidecar, maker, frozen.as_mut()))
                })
            }
            SnapshotJob::Load { meta } => {
                // The snapshot replaces the state that is being compared.
                self.comparison = Comparison::None;
                let mut machine = self.take_machine();
                Box::new(move |snapshots| {
                    let done = machine.load(snapshots, &meta);
                    FilesOutcome::Loaded { machine, last: meta.last.index, done }
                })
            }
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
                Box::new(move |snapshots| {
                    FilesOutcome::Done(snapshots.read_chunk(to, snapshot, offset, bytes_max))
                })
            }
            SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => {
                Box::new(move |snapshots| {
                    FilesOutcome::Done(snapshots.write_chunk(meta, maker, offset, &bytes, done))
                })
            }
            SnapshotJob::Copy { .. }
            | SnapshotJob::Checkpoint { .. }
            | SnapshotJob::Sync { .. }
            | SnapshotJob::RemoveCopy
            | SnapshotJob::EndTransfers => {
                unreachable!("a host enables no checkpoints")
            }
            SnapshotJob::RemoveOlder { keep } => Box::new(move |snapshots| {
                // Files that remain are removed with the next such job.
                let _ = snapshots.remove_older(keep);
                FilesOutcome::Nothing
            }),
        };
        self.waiting.push_back(work);
        self.run_next(shared);
    }

    /// Runs work that the node has not requested.
    pub(super) fn use_snapshots(
        &mut self,
        shared: &mut Shared,
        work: impl FnOnce(&mut Snapshots) -> FilesOutcome + Send + 'static,
    ) {
        self.waiting.push_back(Box::new(work));
        self.run_next(shared);
    }

    /// Begins a comparison, which replaces any earlier comparison.
    pub(super) fn compare(&mut self, job: ComparisonJob, shared: &mut Shared) {
        self.comparison = Comparison::Waiting { job: Box::new(job), total_us: 0 };
        self.run_next(shared);
    }

    /// A step of a comparison has ended. Returns the result after the last step.
    pub(super) fn on_comparison_step(
        &mut self,
        job: Box<ComparisonJob>,
        done: Option<ComparisonDone>,
        busy_us: u64,
    ) -> Option<Compared> {
        // The comparison may have been cancelled or replaced during the step.
        let Comparison::Running { total_us } = self.comparison else { return None };
        let total_us = total_us + busy_us;
        if let Some(done) = done {
            self.comparison = Comparison::None;
            Some(Compared { done, total_us })
        } else {
            self.comparison = Comparison::Waiting { job, total_us };
            None
        }
    }

    pub(super) fn return_snapshots(&mut self, snapshots: Box<Snapshots>, shared: &mut Shared) {
        assert!(self.snapshots.is_none(), "no job had the snapshots");
        self.snapshots = Some(snapshots);
        self.run_next(shared);
    }

    /// Whether a job has the snapshots.
    pub(super) fn uses_files(&self) -> bool {
        self.snapshots.is_none()
    }

    fn run_next(&mut self, shared: &mut Shared) {
        if self.uses_files() {
            return;
        }
        let Some(work) = self.take_work() else { return };
        let mut snapshots = self.snapshots.take().expect("no job has them");
        let job = Job::files(self.slot, move || {
            let outcome = work(&mut snapshots);
            Outcome::Member(MemberOutcome::Files { snapshots, outcome })
        });
        shared.actions.push(HostAction::Run(job));
    }

    fn take_work(&mut self) -> Option<Work> {
        assert!(!matches!(self.comparison, Comparison::Running { .. }), "a step has not reported");
        let is_step_due =
            self.is_comparison_next && matches!(self.comparison, Comparison::Waiting { .. });
        if !is_step_due && let Some(work) = self.waiting.pop_front() {
            self.is_comparison_next = true;
            return Some(work);
        }

        self.is_comparison_next = false;
        let comparison = std::mem::replace(&mut self.comparison, Comparison::None);
        let Comparison::Waiting { mut job, total_us } = comparison else { return None };
        self.comparison = Comparison::Running { total_us };
        Some(Box::new(move |snapshots| {
            let done = snapshots.compare(&mut job);
            FilesOutcome::Compared { job, done }
        }))
    }
}
