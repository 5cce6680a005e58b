//! The jobs with which members compare their states.

use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, ToNode};
use crate::engine::network::Process;
use crate::property::{Breach, ensure};
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Action, Report};

impl<M: StateMachine> Cluster<'_, M> {
    /// Starts the job that the node of `process` has for a comparison, if any.
    pub(super) fn begin_comparing(&mut self, process: Process, actions: &mut Vec<Action>) {
        if self.comparison_interval_us.is_none() {
            return;
        }
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let running = self.running(process);
        let job = running.node.freeze_for_comparison(moment, &mut running.machine, actions);
        if job.is_some() && std::mem::replace(&mut running.comparing, job).is_none() {
            self.schedule_comparing(process);
        }
    }

    fn schedule_comparing(&mut self, process: Process) {
        let takes_us = self.disk_us(process.member);
        self.after(takes_us, SimEvent::Node(process, ToNode::Compare));
    }

    /// Does a part of the comparison job. When the job is complete, returns the actions of the node.
    pub(crate) fn compare(&mut self, process: Process) -> JobOutcome<Vec<Action>> {
        let (id, now) = (process.member, self.now);
        let running = self.running(process);
        let Some(job) = &mut running.comparing else { return JobOutcome::Nothing };
        let done = running.snapshots.compare(job);
        if self.members[&id].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        let Some(done) = done else {
            self.schedule_comparing(process);
            return JobOutcome::Nothing;
        };
        let (moment, mut actions) = (self.member(id).moment(now), Vec::new());
        let running = self.running(process);
        running.comparing = None;
        running.node.comparison_done(moment, done, 0, &mut actions);
        JobOutcome::Done(actions)
    }

    /// Members never differ without a fault.
    pub(super) fn check_comparison(&self, id: NodeId, report: &Report) -> Result<(), Breach> {
        let is_found =
            matches!(report, Report::StateDiffers { .. } | Report::StatesUndecided { .. });
        ensure!(
            !is_found || self.has_spoiled_state,
            SameState,
            "member {id} reports without a cause: {report}"
        );
        Ok(())
    }
}
