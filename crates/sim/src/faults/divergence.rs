//! Faults in the state of a member, which the members must find by comparing their states.

use crate::engine::network::Process;
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::workload::Workload;
use crate::world::{Phase, SimEvent, ToNode, World};
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Action, Report};

/// Changes a state machine behind its member's back.
type Spoil<'a, M> = Box<dyn FnMut(&mut M, u64) + 'a>;

/// The faults of a simulation in which members compare their states.
pub(crate) struct Divergence<'a, M> {
    spoil: Spoil<'a, M>,
    random: Random,
    /// The number of faults so far.
    planted: u64,
}

impl<'a, M: StateMachine, W: Workload<M>> World<'a, M, W> {
    /// Lets the members compare their states ([`StateMachine::state_to_compare`]), and calls `spoil`
    /// with the machine of some member now and then. It gets a number that is different each time,
    /// and must change a part of the state that clients do not use.
    ///
    /// At the end, the members must have the same state again, or report that no majority agrees.
    #[must_use]
    pub fn diverging(mut self, spoil: impl FnMut(&mut M, u64) + 'a) -> Self {
        let random = Random::new(self.plan.seed ^ 0x6469_7665_7267);
        self.divergence = Some(Divergence { spoil: Box::new(spoil), random, planted: 0 });
        self.schedule_divergence();
        self
    }

    fn schedule_divergence(&mut self) {
        let Some(divergence) = &mut self.divergence else { return };
        // Some simulations have no such fault, and must not find one.
        let delay_us = divergence.random.below(self.plan.active_us * 5 / 4);
        self.after(delay_us, SimEvent::Diverge);
    }

    pub(crate) fn diverge(&mut self) {
        let Some(divergence) = self.divergence.as_mut().filter(|_| self.phase == Phase::Faults)
        else {
            return;
        };
        let has_data = |id: &NodeId| !self.cluster.witnesses.contains(id);
        let ids: Vec<NodeId> = self.cluster.committed.iter().filter(has_data).collect();
        if let Some(&id) = divergence.random.pick(&ids)
            && let Some(running) = self.members.get_mut(&id).and_then(|it| it.running.as_mut())
        {
            divergence.planted += 1;
            (divergence.spoil)(&mut running.machine, divergence.planted);
            self.log(|| format!("the state of member {id} is changed"));
        }
        self.schedule_divergence();
    }

    /// The time between two comparisons, if there are any.
    pub(crate) fn comparison_interval_us(&self) -> Option<u64> {
        self.divergence.as_ref().map(|_| 8 * self.plan.election_timeout_us)
    }

    /// Starts the job that the node of `process` has for a comparison, if it has one.
    pub(crate) fn begin_comparing(&mut self, process: Process, actions: &mut Vec<Action>) {
        if self.divergence.is_none() {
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

    /// Does a part of that job.
    pub(crate) fn compare(&mut self, process: Process) -> Result<(), Breach> {
        let (id, now) = (process.member, self.now);
        let running = self.running(process);
        let Some(job) = &mut running.comparing else { return Ok(()) };
        let done = running.snapshots.compare(job);
        if self.members[&id].disk.memory.is_off() {
            self.on_power_failure(id);
            return Ok(());
        }
        let Some(done) = done else {
            self.schedule_comparing(process);
            return Ok(());
        };
        let (moment, mut actions) = (self.member(id).moment(now), Vec::new());
        let running = self.running(process);
        running.comparing = None;
        running.node.comparison_done(moment, done, 0, &mut actions);
        self.after_step(process, actions)?;
        self.deliver(process, ToNode::Flush)
    }

    /// Members never differ without a fault.
    pub(crate) fn check_comparison(&self, id: NodeId, report: &Report) -> Result<(), Breach> {
        let is_found =
            matches!(report, Report::StateDiffers { .. } | Report::StatesUndecided { .. });
        let is_planted = self.divergence.as_ref().is_some_and(|it| it.planted > 0);
        ensure!(
            !is_found || is_planted,
            SameState,
            "member {id} reports without a cause: {report}"
        );
        Ok(())
    }

    /// Whether the verdict of each member is true, and no member waits for its recovery.
    pub(crate) fn has_settled_comparisons(&mut self) -> bool {
        if self.divergence.is_none() {
            return true;
        }
        let states = self.states();
        let has_majority = self.has_majority(&states);
        let is_equal = states.windows(2).all(|pair| pair[0].1 == pair[1].1);
        states.iter().filter_map(|(id, _)| self.members[id].running.as_ref()).all(|running| {
            let verdict = running.node.comparison();
            if has_majority {
                is_equal && verdict.differing.is_empty() && !verdict.is_undecided
            } else {
                verdict.is_undecided || !verdict.differing.is_empty()
            }
        })
    }

    /// Checks that the members end in the same state, if a majority has one.
    pub(crate) fn check_states(&self, states: &[(NodeId, u64)]) -> Result<(), Breach> {
        let is_equal = states.windows(2).all(|pair| pair[0].1 == pair[1].1);
        if is_equal || self.divergence.is_some() && !self.has_majority(states) {
            return Ok(());
        }
        Err(Breach(Property::SameState, format!("members end in different states: {states:x?}")))
    }

    fn has_majority(&self, states: &[(NodeId, u64)]) -> bool {
        let voters = || states.iter().filter(|(id, _)| self.cluster.committed.voters.contains(id));
        let count = |state: u64| voters().filter(|(_, other)| *other == state).count();
        voters().any(|(_, state)| 2 * count(*state) > voters().count())
    }
}
