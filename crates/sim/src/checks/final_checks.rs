//! The end of a run: waits until the cluster has recovered from all faults, then checks the
//! final state.

use crate::cluster::member::SimMember;
use crate::faults::rot::DiskDamage;
use crate::linearizable::{Verdict, check};
use crate::observer::EventKind;
use crate::property::{Breach, Property, ensure};
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{Phase, SimEvent, World};
use driftless_node::log::{Log, verify};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Role};
use std::fmt::Write as _;

/// How often the state is checked.
const CONVERGENCE_CHECK_US: u64 = 50_000;

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Moves the run to its next phase once all members agree.
    pub(crate) fn check_convergence(&mut self) -> Result<(), Breach> {
        self.redirect_stranded_members();
        let has_converged = self.has_converged() && self.has_settled_comparisons();
        match self.phase {
            Phase::Converging if has_converged => {
                let text = || "all members agree; last membership change".into();
                self.announce(EventKind::Phase, text);
                self.phase = Phase::FinalChange;
                if self.request_final_change() {
                    self.count(Situation::FinalChange);
                }
            }
            Phase::FinalChange if has_converged => {
                self.announce(EventKind::Phase, || "all members agree; last requests".into());
                self.phase = Phase::FinalRequests;
                let answers = |id: &NodeId| !self.cluster.witnesses.contains(id);
                self.clients.final_request_targets =
                    self.cluster.committed.iter().filter(answers).collect();
            }
            Phase::FinalRequests if has_converged => {
                // One member at a time, so that none is too busy to answer.
                let Some(id) = self.clients.final_request_targets.pop() else {
                    self.phase = Phase::Ended;
                    return Ok(());
                };
                self.send_final_requests(id);
            }
            _ => {}
        }
        let recovering_us = self.now - self.plan.active_us;
        ensure!(
            recovering_us < self.plan.settle_us,
            Liveness,
            "{} s after the last fault: {}",
            recovering_us / 1_000_000,
            self.describe_members()
        );
        self.after(CONVERGENCE_CHECK_US, SimEvent::CheckConvergence);
        Ok(())
    }

    /// Whether all members are running, agree on one leader, log and membership, have applied
    /// all entries and are idle. Members that add themselves must have become voters. Processes
    /// that are not members (removed, or never added) may be running, but must not lead.
    fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(running) = &self.members[&leader].running else { return false };
        let (membership, leader_status) = (running.node.raft().membership(), running.node.status());
        let is_member = |member: &&SimMember<M>| membership.contains(member.id);
        let leads = |member: &SimMember<M>| {
            let running = member.running.as_ref();
            running.is_some_and(|running| running.node.status().role == Role::Leader)
        };
        self.clients.pending.is_empty()
            && self.are_remote_clients_done()
            && self.operator.requests.is_empty()
            && self.operator.address_changes.is_empty()
            && self.joining_members().next().is_none()
            && *membership == self.cluster.committed
            && !membership.is_joint()
            && self.members.values().filter(|member| !is_member(member)).all(|other| !leads(other))
            && membership.iter().all(|id| self.members.contains_key(&id))
            && self.members.values().filter(is_member).all(|member| {
                let is_witness = membership.is_witness(member.id);
                member.running.as_ref().is_some_and(|running| {
                    let status = running.node.status();
                    let leads = status.role == Role::Leader;
                    running.node.raft().membership() == membership
                        && status.term == leader_status.term
                        && status.leader == Some(leader)
                        && (leads == (status.node_id == leader))
                        && status.last == leader_status.last
                        && status.commit_index == leader_status.last.index
                        && (is_witness || status.applied_index == leader_status.last.index)
                        && running.snapshot_queue.is_empty()
                        && running.log_queue.is_empty()
                        && running.log_batch.is_empty()
                })
            })
    }

    /// The state of each member, for a failure report.
    fn describe_members(&self) -> String {
        let mut text = String::new();
        for id in self.joining_members() {
            write!(text, "member {id} has not completed its join; ")
                .expect("a string accepts all text");
        }
        for (id, member) in &self.members {
            let written = match &member.running {
                None if member.is_removed => write!(text, "member {id} was removed for good; "),
                Some(_) if !self.cluster.committed.contains(*id) => {
                    write!(text, "member {id} is not in the membership; ")
                }
                None => write!(text, "member {id} is down; "),
                Some(running) => {
                    let status = running.node.status();
                    write!(
                        text,
                        "member {id} is {:?} in term {} (leader {:?}), log to {}, committed {}, \
                         durable {}, applied {}{}; ",
                        status.role,
                        status.term,
                        status.leader.map(|leader| leader.0),
                        status.last,
                        status.commit_index,
                        status.durable_index,
                        status.applied_index,
                        if status.low_space { ", low on space" } else { "" },
                    )
                }
            };
            written.expect("a string accepts all text");
        }
        write!(
            text,
            "{:?}; {} requests open, ",
            self.cluster.committed,
            self.clients.pending.len()
        )
        .expect("a string accepts all text");
        write!(text, "membership changes {:?}", self.operator.requests)
            .expect("a string accepts all text");
        text
    }

    /// Checks the final state of a run: equal machines, intact directories, linearizable
    /// histories.
    pub(crate) fn check_final_state(&mut self) -> Result<(), Breach> {
        let same = self.same_state();
        self.enforce(same, ())?;
        for (id, member) in &mut self.members {
            // End its process first: an operator verifies the directory of a stopped member.
            member.running = None;
            if member.disk.memory.is_off() {
                // It lost power just as it was removed for good; restore the power to read its
                // disk.
                member.disk.power_cut(0);
            }
            // A member that was never added may have no log.
            if !Log::exists(&member.disk).unwrap_or(true) {
                continue;
            }
            // A removed member no longer repairs its log.
            let is_left = member.is_removed && member.damage != DiskDamage::None;
            let report = verify(&member.disk);
            // Nor does a leader replace its damaged entries that were never committed.
            let damaged = report.groups.iter().flat_map(|group| &group.damaged);
            let superseded =
                damaged.filter(|at| member.is_removed && !self.invariants.is_committed(**at));
            ensure!(
                member.is_damaged() || is_left || report.problems.len() == superseded.count(),
                LogVerifies,
                "the data directory of member {id}: {:?}",
                report.problems
            );
        }
        if let Err(why) = self.workload.examine_history(&self.history) {
            return Err(Breach(Property::Machine, why));
        }
        match check(&self.workload.model(), &self.history) {
            Verdict::Linearizable => Ok(()),
            Verdict::Violation(violation) => {
                Err(Breach(Property::Linearizable, violation.to_string()))
            }
            Verdict::Undecided { key, configurations } => Err(Breach(
                Property::Linearizable,
                format!(
                    "the history of {key:?} has too many concurrent operations to be checked \
                     ({configurations} configurations): let requests meet less often"
                ),
            )),
        }
    }

    /// The digests of the running members that store data.
    pub(crate) fn states(&mut self) -> Vec<(NodeId, u64)> {
        let mut states = Vec::new();
        for (id, member) in &mut self.members {
            if !self.cluster.committed.contains(*id) || self.cluster.witnesses.contains(id) {
                continue;
            }
            let Some(running) = &mut member.running else { continue };
            states.push((*id, self.workload.digest(&mut running.machine)));
        }
        states
    }

    fn same_state(&mut self) -> Result<(), Breach> {
        let states = self.states();
        for (id, _) in &states {
            let running = self.members[id].running.as_ref().expect("the process is running");
            if let Err(why) = self.workload.examine(&running.machine.reader()) {
                return Err(Breach(Property::Machine, format!("member {id}: {why}")));
            }
        }
        self.check_states(&states)?;
        if let Some(&(_, state)) = states.first() {
            self.trace.digest.word(state);
            self.log(|| format!("all members end in state {state:016x}"));
        }
        Ok(())
    }
}
