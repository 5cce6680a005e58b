//! The jobs with which members compare their states.

use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, SingleWork};
use crate::engine::network::Process;

use driftless_node::Action;

impl Cluster<'_> {
    /// Starts the job that the node of `process` has for a comparison, if any.
    pub(super) fn begin_comparing(&mut self, process: Process, actions: &mut Vec<Action>) {
        if self.comparison_interval_us.is_none() {
            return;
        }
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let single = self.single(process);
        let job =
            single.node.freeze_for_comparison(moment, |it| it.of(single.machine.as_mut()), actions);
        if job.is_some() && std::mem::replace(&mut single.comparing, job).is_none() {
            self.schedule_comparing(process);
        }
    }

    fn schedule_comparing(&mut self, process: Process) {
        let takes_us = self.disk_us(process.member);
        self.after(takes_us, SimEvent::single(process, SingleWork::Compare));
    }

    /// Does a part of the comparison job. When the job is complete, returns the actions of the node.
    pub(crate) fn compare(&mut self, process: Process) -> JobOutcome<Vec<Action>> {
        let (id, now) = (process.member, self.now);
        let single = self.single(process);
        let Some(job) = &mut single.comparing else { return JobOutcome::Nothing };
        let done = single.snapshots.compare(job);
        if self.members[&id].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        let Some(done) = done else {
            self.schedule_comparing(process);
            return JobOutcome::Nothing;
        };
        let (moment, mut actions) = (self.member(id).moment(now), Vec::new());
        let single = self.single(process);
        single.comparing = None;
        single.node.comparison_done(moment, done, 0, &mut actions);
        JobOutcome::Done(actions)
    }
}
