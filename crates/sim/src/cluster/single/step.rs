//! A step of a single member's node.

use crate::cluster::Cluster;
use crate::engine::clock::wall_clock;
use crate::engine::network::Process;
use crate::observer::StepInput;
use driftless_node::{Action, Event};

impl Cluster<'_> {
    /// Passes an event to the node of a running process, and returns the node's actions.
    pub(crate) fn step_node(&mut self, process: Process, event: Event) -> Vec<Action> {
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let single = self.single(process);
        let mut actions = Vec::new();
        let input = StepInput::of(&event);
        single.node.handle(moment, event, &mut actions);
        self.observe_step(process, input, &actions);
        actions
    }

    /// Completes the batch of a running process, and returns the node's actions.
    pub(crate) fn flush_node(&mut self, process: Process) -> Vec<Action> {
        let now = self.now;
        let moment = self.member(process.member).moment(now);
        let single = self.single(process);
        let mut actions = Vec::new();
        single.node.set_wall_clock(wall_clock(process.member, now));
        single.node.flush(moment, &mut actions);
        self.begin_comparing(process, &mut actions);
        self.observe_step(process, StepInput::Other, &actions);
        actions
    }
}
