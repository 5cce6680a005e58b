//! The jobs of one member. Its state machine and its snapshots move into a job, and return with the result.

use crate::directory::Slot;
use crate::files::GroupDisk;
use crate::job::{FilesOutcome, Job, JobKind, Outcome};
use crate::machine::Machine;
use crate::port::{HostAction, ReadSnapshots};
use crate::shared::Shared;
use driftless_node::{ComparisonDone, ComparisonJob, SnapshotJob, SnapshotPort};
use std::collections::VecDeque;

type Port = SnapshotPort<GroupDisk>;
type Work = Box<dyn FnOnce(&mut Port) -> FilesOutcome + Send>;

const PRESENT: &str = "the node does not use the state machine before its last job is done";

pub(super) struct Jobs {
    slot: Slot,
    pub(super) machine: Option<Box<dyn Machine>>,
    /// `None` while a job uses the snapshots. These jobs run in order.
    port: Option<Box<Port>>,
    waiting: VecDeque<Work>,
    /// The comparison is done in steps between the other jobs.
    comparison: Option<Box<ComparisonJob>>,
    /// The time of its steps so far. `None` if the step that runs belongs to a replaced comparison.
    compared_us: Option<u64>,
}

impl Jobs {
    pub(super) fn new(slot: Slot, machine: Box<dyn Machine>, port: Port) -> Self {
        let (machine, port) = (Some(machine), Some(Box::new(port)));
        Self { slot, machine, port, waiting: VecDeque::new(), comparison: None, compared_us: None }
    }

    pub(super) fn take_machine(&mut self) -> Box<dyn Machine> {
        self.machine.take().expect(PRESENT)
    }

    pub(super) fn add(&mut self, job: SnapshotJob, shared: &mut Shared) {
        let work: Work = match job {
            SnapshotJob::Save { meta, sidecar, maker } => {
                let frozen = self.machine.as_mut().expect(PRESENT).snapshot();
                let mut frozen = (shared.settings.throttle)(frozen);
                Box::new(move |port| {
                    FilesOutcome::Done(Some(port.save(&meta, &sidecar, maker, frozen.as_mut())))
                })
            }
            SnapshotJob::Load { meta } => {
                (self.comparison, self.compared_us) = (None, None);
                let mut machine = self.take_machine();
                Box::new(move |port| {
                    let done = machine.load(port, &meta);
                    FilesOutcome::Loaded(machine, done)
                })
            }
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => Box::new(move |port| {
                FilesOutcome::Done(Some(port.read_chunk(to, snapshot, offset, bytes_max)))
            }),
            SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => Box::new(move |port| {
                FilesOutcome::Done(Some(port.write_chunk(meta, maker, offset, &bytes, done)))
            }),
            SnapshotJob::RemoveOlder { keep } => Box::new(move |port| {
                // Files that remain are removed with the next such job.
                let _ = port.remove_older(keep);
                FilesOutcome::Done(None)
            }),
        };
        self.waiting.push_back(work);
        self.run_next(shared);
    }

    pub(super) fn read(&mut self, read: ReadSnapshots, shared: &mut Shared) {
        self.waiting.push_back(Box::new(move |port| {
            read(port);
            FilesOutcome::Done(None)
        }));
        self.run_next(shared);
    }

    pub(super) fn compare(&mut self, job: ComparisonJob, shared: &mut Shared) {
        (self.comparison, self.compared_us) = (Some(Box::new(job)), None);
        self.run_next(shared);
    }

    /// A step of a comparison has ended. Returns its result after the last step, and the time of all.
    pub(super) fn compared(
        &mut self,
        job: Box<ComparisonJob>,
        done: Option<ComparisonDone>,
        busy_us: u64,
    ) -> Option<(ComparisonDone, u64)> {
        let total_us = self.compared_us.as_mut()?;
        *total_us += busy_us;
        self.comparison = done.is_none().then_some(job);
        Some((done?, *total_us))
    }

    pub(super) fn returned(&mut self, port: Box<Port>, shared: &mut Shared) {
        self.port = Some(port);
        self.run_next(shared);
    }

    /// Whether a job for the snapshots runs.
    pub(super) fn is_busy(&self) -> bool {
        self.port.is_none()
    }

    fn run_next(&mut self, shared: &mut Shared) {
        let has_work = !self.waiting.is_empty() || self.comparison.is_some();
        let Some(mut port) = self.port.take_if(|_| has_work) else { return };
        let work = self.waiting.pop_front().unwrap_or_else(|| {
            let mut job = self.comparison.take().expect("there is work");
            self.compared_us.get_or_insert(0);
            Box::new(move |port| {
                let done = port.compare(&mut job);
                FilesOutcome::Compared(job, done)
            })
        });
        shared.actions.push(HostAction::Run(Job::new(JobKind::Files, self.slot, move || {
            let outcome = work(&mut port);
            Outcome::Files(port, outcome)
        })));
    }
}
