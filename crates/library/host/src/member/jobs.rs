//! The jobs of one member. Its state machine and its snapshots move into a job, and return with the result.
//! So they need no lock, and no thread of their own.

use crate::files::GroupDisk;
use crate::job::{FilesOutcome, Job, MemberOutcome, Outcome};
use crate::metadata::Slot;
use crate::port::HostAction;
use crate::shared::Shared;
use driftless_node::{ComparisonDone, ComparisonJob, SnapshotJob, SnapshotPort};
use driftless_node::{Machine, MachineAccess};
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

impl MachineAccess for Jobs {
    fn machine(&mut self) -> &mut dyn Machine {
        self.idle_machine().expect(MACHINE_IS_IDLE)
    }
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
    pub(super) fn idle_machine(&mut self) -> Option<&mut dyn Machine> {
        self.machine.as_deref_mut()
    }

    pub(super) fn take_machine(&mut self) -> Box<dyn Machine> {
        self.machine.take().expect(MACHINE_IS_IDLE)
    }

    pub(super) fn return_machine(&mut self, machine: Box<dyn Machine>) {
        assert!(self.machine.is_none(), "no job had the state machine");
        self.machine = Some(machine);
    }

    /// Queues a job of the node. One that saves the state freezes it now, before the next entries are applied.
    pub(super) fn add(&mut self, job: SnapshotJob, shared: &mut Shared) {
        let mut task = job.begin(self);
        task.pace(&*shared.settings.throttle);

        let mut lent = None;
        if let Some(last) = task.loads() {
            // The snapshot replaces the state that is being compared.
            self.comparison = Comparison::None;
            lent = Some((self.take_machine(), last.index));
        }

        self.use_snapshots(shared, move |snapshots| {
            let machine = lent.as_mut().map(|(machine, _)| machine.as_mut());
            // A file that cannot be removed now is removed by the next such job.
            let Ok(Some(done)) = snapshots.run(task, machine) else { return FilesOutcome::Nothing };
            match lent {
                Some((machine, last)) => FilesOutcome::Loaded { machine, last, done },
                None => FilesOutcome::Done(done),
            }
        });
    }

    /// Queues work on the snapshots.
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
