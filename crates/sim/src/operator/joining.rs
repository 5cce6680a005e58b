//! New members that add and promote themselves, as with `Builder::join_through`.
//!
//! The host of such a member looks up the others at one member, and records them beside its log. It
//! calls `Node::add_itself` at every start, until the member is a voter and the record is removed.
//! A join takes only a few round trips, so planned faults rarely hit it. Each join therefore has
//! faults of its own. A run ends only when every join is complete.

use crate::engine::network::Process;
use crate::plan::fault::{Fault, Target};
use crate::property::Breach;
use crate::random::Random;
use crate::workload::Workload;
use crate::world::{FaultEnd, Phase, SimEvent, World};
use driftless_node::MemberKind;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;

/// The host repeats a lookup after this time.
const LOOKUP_RETRY_US: u64 = 100_000;
/// The largest number of faults that a join adds to those of the plan.
const FAULTS_MAX: u64 = 3;

pub(crate) const JOINING_SITUATIONS: [&str; 4] = [
    "a new member that adds itself became a voter",
    "... restarted before it was added",
    "... restarted as a learner",
    "... needed new addresses, because all members that it had found were gone",
];

/// An index into [`JOINING_SITUATIONS`].
#[derive(Clone, Copy)]
enum JoiningSituation {
    BecameVoter,
    RestartedOutside,
    RestartedAsLearner,
    Redirected,
}

/// A join that is not complete. It is lost with the member's disk.
pub(crate) struct Join {
    /// Whether the lookup has succeeded. Its result is in the member's `known_addresses`.
    has_found_members: bool,
    faults_left: u64,
    random: Random,
}

/// An event of a join.
#[derive(Debug)]
pub(crate) enum JoinEvent {
    /// A fault hits the new member or the leader.
    Fault(NodeId),
    /// The host has removed the record of the join.
    RecordRemoved(Process),
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Creates a member that adds itself.
    pub(crate) fn create_joining_member(&mut self, mut random: Random) {
        let Some(id) = self.create_member(false) else { return };
        self.log(|| format!("member {id} will add itself"));
        let faults_left = random.between(0, FAULTS_MAX);
        self.member(id).join = Some(Join { has_found_members: false, faults_left, random });
    }

    /// Looks up the members for `id`, if it needs them. Returns whether it can start now.
    pub(crate) fn look_up_members(&mut self, id: NodeId) -> bool {
        let join = self.member(id).join.as_mut();
        let Some(join) = join.filter(|join| !join.has_found_members) else { return true };
        let pick = join.random.draw();
        // The member that answers may lag.
        let found = self.any_member(pick, &[id]).map(|asked| self.running(asked).node.members());
        let found = found.into_iter().flat_map(|found| found.members);
        let found: BTreeMap<_, _> = found.filter_map(|(id, it)| Some((id, it.address?))).collect();
        if found.is_empty() {
            self.after(LOOKUP_RETRY_US, SimEvent::FaultEnd(FaultEnd::Start(id)));
            return false;
        }
        self.log(|| format!("member {id} finds the members {found:?}"));
        let member = self.member(id);
        member.known_addresses = found;
        member.join.as_mut().expect("it joins").has_found_members = true;
        true
    }

    /// Continues the join of a process that has just started, if there is one.
    pub(crate) fn continue_join(&mut self, process: Process) {
        let id = process.member;
        if self.members[&id].join.is_none() {
            return;
        }
        self.running(process).node.add_itself();
        if process.run > 1 && !self.cluster.committed.is_voter(id) {
            self.count_joining(if self.cluster.committed.contains(id) {
                JoiningSituation::RestartedAsLearner
            } else {
                JoiningSituation::RestartedOutside
            });
        }
        self.schedule_join_fault(id);
        self.complete_join_if_voter(process);
    }

    /// Removes the record of the join soon, if the member has applied its promotion.
    pub(crate) fn complete_join_if_voter(&mut self, process: Process) {
        let id = process.member;
        if self.members[&id].join.is_none() {
            return;
        }
        let members = self.running(process).node.members().members;
        if members.get(&id).is_some_and(|member| member.kind == MemberKind::Voter) {
            let takes_us = self.disk_us(id);
            self.after(takes_us, SimEvent::Join(JoinEvent::RecordRemoved(process)));
        }
    }

    pub(crate) fn on_join_event(&mut self, event: &JoinEvent) -> Result<(), Breach> {
        match *event {
            JoinEvent::Fault(id) => return self.inject_join_fault(id),
            JoinEvent::RecordRemoved(process) => {
                let id = process.member;
                if self.is_running(process) && self.member(id).join.take().is_some() {
                    self.count_joining(JoiningSituation::BecameVoter);
                    self.log(|| format!("member {id} has completed its join"));
                }
            }
        }
        Ok(())
    }

    /// The members that still add themselves. A removed member has stopped.
    pub(crate) fn joining_members(&self) -> impl Iterator<Item = NodeId> {
        self.current_members().filter(|id| self.members[id].join.is_some())
    }

    /// Restarts a joining member with the current addresses, if all members that it has found were
    /// removed or have moved. It cannot reach the cluster without the operator then.
    pub(crate) fn redirect_stranded_members(&mut self) {
        let current = self.addresses();
        for id in self.joining_members().collect::<Vec<_>>() {
            let member = &self.members[&id];
            let is_valid =
                |(peer, address): (&NodeId, _)| *peer != id && current.get(peer) == Some(address);
            if member.running.is_some()
                && !current.contains_key(&id)
                && !member.known_addresses.iter().any(is_valid)
            {
                self.log(|| format!("member {id} is restarted with the addresses {current:?}"));
                self.count_joining(JoiningSituation::Redirected);
                self.end_process(id, false);
                self.member(id).known_addresses = current.clone();
                self.schedule_start(id, 0);
            }
        }
    }

    fn schedule_join_fault(&mut self, id: NodeId) {
        let step_us = self.plan.latency_us + self.plan.latency_jitter_us + self.plan.disk_us_max;
        let Some(join) = self.member(id).join.as_mut().filter(|it| it.faults_left > 0) else {
            return;
        };
        join.faults_left -= 1;
        let steps = 4 << join.random.below(4);
        let in_us = join.random.below(steps * step_us);
        self.after(in_us, SimEvent::Join(JoinEvent::Fault(id)));
    }

    fn inject_join_fault(&mut self, id: NodeId) -> Result<(), Breach> {
        let Some(at) = self.current_members().position(|member| member == id) else {
            return Ok(());
        };
        let (target, leader) = (Target::Member(at as u64 + 1), Target::Leader(at as u64 + 1));
        let (phase, for_us_max) = (self.phase, 4 * self.plan.election_timeout_us);
        let join = self.member(id).join.as_mut().filter(|_| phase == Phase::Faults);
        let Some(Join { random, .. }) = join else { return Ok(()) };
        let for_us = random.between(1, for_us_max);
        let fault = match random.below(6) {
            0 => Fault::Crash { target, for_us },
            1 => Fault::PowerCut { target, for_us },
            2 => Fault::PowerCutInWrite { target, operations: random.below(12), for_us },
            3 => Fault::Isolate { target, for_us },
            4 => Fault::Isolate { target: leader, for_us },
            _ => Fault::PowerCut { target: leader, for_us },
        };
        self.inject(fault)
    }

    fn count_joining(&mut self, situation: JoiningSituation) {
        self.report.joining_counts[situation as usize] += 1;
    }
}
