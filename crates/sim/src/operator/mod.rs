//! The operator: requests membership changes and leadership transfers from any member at any
//! time, and replaces lost disks.

pub(crate) mod address_changes;
pub(crate) mod joining;
pub(crate) mod quorum_loss;

use crate::cluster::member::SimMember;
use crate::engine::clock::WorldTime;
use crate::engine::network::{PeerAddress, Process};
use crate::faults::lost_disks::tolerates_loss;
use crate::operator::address_changes::AddressChange;
use crate::plan::fault::{RequestedChange, Target};
use crate::property::{Breach, Property, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{FaultEnd, SimEvent, ToNode, World};
use driftless_node::StartMode;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Change, ChangeRefusal, Membership, NodeId, Role};
use driftless_node::{
    Answer, ClientRequest, Event, MemberChange, MemberKind, Members, RequestError, RequestToken,
};
use std::collections::BTreeMap;

/// The operator adds no more voters than this,
const VOTERS_MAX: usize = 7;
/// and no more members than this in one simulation.
const MEMBERS_MAX: u64 = 14;

/// The requests of the operator.
pub(crate) struct Operator {
    /// Pending requests.
    pub(crate) requests: BTreeMap<RequestToken, OperatorRequest>,
    /// The ID of the next new member; none is reused.
    pub(crate) next_member: u64,
    /// Voters whose removal was requested with unknown outcome.
    pub(crate) possibly_removed: usize,
    /// Members whose new addresses are not committed yet, and how they move.
    pub(crate) address_changes: BTreeMap<NodeId, AddressChange>,
}

impl Operator {
    pub(crate) fn new(next_member: u64) -> Self {
        Self {
            requests: BTreeMap::new(),
            next_member,
            possibly_removed: 0,
            address_changes: BTreeMap::new(),
        }
    }
}

/// A request of the operator.
#[derive(Debug)]
pub(crate) struct OperatorRequest {
    receiver: Process,
    sent_at: WorldTime,
    action: OperatorAction,
    /// It comes after all faults have ended and must succeed.
    must_succeed: bool,
}

#[derive(Debug)]
enum OperatorAction {
    /// A membership change, and its reason.
    Change {
        changes: Vec<Change>,
        reason: ChangeReason,
        sent_to_leader: bool,
        removes_leader: bool,
    },
    /// A leadership transfer.
    Transfer { to: NodeId },
}

/// The reason for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeReason {
    Planned(RequestedChange),
    /// A disk was lost.
    LostDisk,
    /// The address of a member changed or will change.
    Address(PeerAddress),
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// The membership of the leader with the highest term, or else of the most up-to-date
    /// member.
    pub(crate) fn newest_membership(&self) -> Membership {
        let running = self.members.values().filter_map(|member| member.running.as_ref());
        let rafts = running.map(|running| running.node.raft());
        let newest = rafts.max_by_key(|raft| (raft.role() == Role::Leader, raft.term()));
        let newest = newest.map(|raft| raft.membership().clone()).unwrap_or_default();
        if newest.voters.is_empty() { self.cluster.initial.clone() } else { newest }
    }

    /// A running member of the cluster that is not in `except`.
    pub(crate) fn any_member(&self, pick: u64, except: &[NodeId]) -> Option<Process> {
        let membership = self.newest_membership();
        let running = self.members.values().filter(|member| {
            !except.contains(&member.id) && !member.is_removed && membership.contains(member.id)
        });
        let running: Vec<Process> = running.filter_map(SimMember::process).collect();
        Random::new(pick).pick(&running).copied()
    }

    /// Requests a membership change.
    pub(crate) fn request_planned_change(
        &mut self,
        requested: RequestedChange,
        pick: u64,
        cut_us: u64,
    ) {
        let mut random = Random::new(pick);
        if let RequestedChange::ChangeAddress(target) = requested {
            return self.change_address(target, &mut random);
        }
        let membership = self.newest_membership();
        let has_room = membership.voters.len() + self.joining_members().count() < VOTERS_MAX;
        if requested == RequestedChange::AddVoter && pick % 2 == 1 && has_room {
            return self.create_joining_member(random);
        }
        let Some(changes) = self.changes_for(requested, &membership, &mut random) else {
            self.log(|| "no such change is possible".into());
            return;
        };
        let any_member = self.any_member(random.draw(), &[]);
        let leader = self.leader().and_then(|id| self.members[&id].process());
        let receiver = if cut_us > 0 { leader.or(any_member) } else { any_member };
        let Some(receiver) = receiver else { return };
        if cut_us > 0 {
            // The leader has it in its log, and perhaps no other member does.
            let soon_us = random.below(self.plan.latency_us + 1_000);
            self.after(soon_us, SimEvent::FaultEnd(FaultEnd::Isolate(receiver.member, cut_us)));
        }
        self.request_change(receiver, changes, ChangeReason::Planned(requested), false);
    }

    /// The membership change that ends a run: all members work, so it must succeed. Returns
    /// whether there was one.
    pub(crate) fn request_final_change(&mut self) -> bool {
        let mut random = Random::new(self.plan.seed ^ 0x006c_6173_7400);
        let membership = self.newest_membership();
        let candidates = [
            RequestedChange::AddVoter,
            RequestedChange::ReplaceVoters,
            RequestedChange::Remove(Target::Leader(1)),
            RequestedChange::AddLearner,
        ];
        let requested = *random.pick(&candidates).expect("not empty");
        let changes = self.changes_for(requested, &membership, &mut random);
        let changes = changes.filter(|changes| membership.changed(changes).is_ok());
        let Some(changes) = changes else { return false };
        // A removed member stops, perhaps before it answers.
        let removes = |change: &Change| match change {
            Change::Remove(id) => Some(*id),
            _ => None,
        };
        let removed: Vec<NodeId> = changes.iter().filter_map(removes).collect();
        let Some(receiver) = self.any_member(random.draw(), &removed) else { return false };
        self.request_change(receiver, changes, ChangeReason::Planned(requested), true);
        true
    }

    /// The membership changes for `requested`, if they are possible now.
    fn changes_for(
        &mut self,
        requested: RequestedChange,
        membership: &Membership,
        random: &mut Random,
    ) -> Option<Vec<Change>> {
        let learners: Vec<NodeId> = membership.learners.iter().copied().collect();
        let is_lost = |id: &NodeId| self.members.get(id).is_some_and(|m| m.lost.is_some());
        let changes = match requested {
            RequestedChange::AddLearner => vec![Change::AddLearner(self.create_member(false)?)],
            RequestedChange::AddVoter if membership.voters.len() >= VOTERS_MAX => return None,
            RequestedChange::AddVoter => vec![Change::AddVoter(self.create_member(false)?)],
            RequestedChange::AddWitness => {
                let witnesses = membership.voters.intersection(&membership.witnesses).count();
                if (witnesses + 1) * 2 > membership.voters.len() + 1 {
                    return None;
                }
                vec![Change::AddWitness(self.create_member(true)?)]
            }
            RequestedChange::Promote => vec![Change::Promote(*random.pick(&learners)?)],
            RequestedChange::Demote(target) => vec![Change::Demote(self.resolve_target(target))],
            RequestedChange::Remove(target) => vec![Change::Remove(self.resolve_target(target))],
            RequestedChange::ChangeAddress(_) => return None,
            RequestedChange::ReplaceVoters => {
                let voters: Vec<NodeId> =
                    membership.voters.iter().copied().filter(|id| !is_lost(id)).collect();
                let mut changes = vec![Change::Remove(*random.pick(&voters)?)];
                if random.chance(1, 2) {
                    changes.extend(
                        learners.iter().filter(|id| !is_lost(id)).map(|id| Change::Promote(*id)),
                    );
                }
                let more = random.between(1, 2);
                for _ in 0..more {
                    if membership.voters.len() + changes.len() <= VOTERS_MAX {
                        changes.push(Change::AddVoter(self.create_member(false)?));
                    }
                }
                changes
            }
        };
        self.keeps_enough_voters(membership, &changes).then_some(changes)
    }

    /// Whether enough voters remain, whatever the outcome of earlier requests.
    fn keeps_enough_voters(&self, membership: &Membership, changes: &[Change]) -> bool {
        let Ok(after) = membership.changed(changes) else { return true };
        let witnesses = after.voters.intersection(&after.witnesses).count();
        let left = after.voters.len().saturating_sub(self.operator.possibly_removed);
        !self.plan.loses_disks || tolerates_loss(left, witnesses)
    }

    /// Creates a new member, which starts soon, whether or not it has been added by then.
    pub(crate) fn create_member(&mut self, is_witness: bool) -> Option<NodeId> {
        let id = NodeId(self.operator.next_member);
        if id.0 > MEMBERS_MAX {
            return None;
        }
        self.operator.next_member += 1;
        let mut member = SimMember::new(id, &self.plan, StartMode::Join, self.random.split());
        member.known_addresses = self.addresses();
        self.members.insert(id, member);
        if is_witness {
            self.cluster.witnesses.insert(id);
        }
        let after_us = self.random.below(2_000_000);
        self.after(after_us, SimEvent::FaultEnd(FaultEnd::Start(id)));
        Some(id)
    }

    pub(crate) fn request_change(
        &mut self,
        receiver: Process,
        changes: Vec<Change>,
        reason: ChangeReason,
        must_succeed: bool,
    ) {
        // A new member is not connected before it is a member, so a cluster of one or two voters
        // adds it as a voter only if forced. Here all new members do start.
        let forced = must_succeed || reason != ChangeReason::LostDisk && self.random.chance(1, 4);
        let addresses = changes
            .iter()
            .filter_map(|change| match change {
                Change::AddLearner(id) | Change::AddVoter(id) | Change::AddWitness(id) => Some(*id),
                _ => None,
            })
            .map(|id| (id, self.members[&id].address.to_string()))
            .collect();
        let removes = |change: &&Change| matches!(change, Change::Remove(_) | Change::Demote(_));
        self.operator.possibly_removed += changes.iter().filter(removes).count();
        let leader = self.leader();
        let removes_leader = changes
            .iter()
            .any(|change| matches!(change, Change::Remove(id) if Some(*id) == leader));
        let change = MemberChange { changes, contacts: addresses, forced };
        self.submit_change(receiver, change, reason, removes_leader, must_succeed);
    }

    /// Requests a membership or address change.
    pub(crate) fn submit_change(
        &mut self,
        receiver: Process,
        change: MemberChange,
        reason: ChangeReason,
        removes_leader: bool,
        must_succeed: bool,
    ) {
        let sent_to_leader = self.leader() == Some(receiver.member);
        let changes = change.changes.clone();
        let action = OperatorAction::Change { changes, reason, sent_to_leader, removes_leader };
        self.submit(receiver, action, must_succeed, |token, deadline| ClientRequest::Change {
            token,
            change,
            deadline,
        });
    }

    /// Requests a leadership transfer.
    pub(crate) fn request_transfer(&mut self, pick: u64, cut: bool) {
        let mut random = Random::new(pick);
        let membership = self.newest_membership();
        let members: Vec<NodeId> = membership.iter().collect();
        let Some(&to) = random.pick(&members) else { return };
        let leader = self.leader().and_then(|id| self.members[&id].process());
        let any_member = self.any_member(random.draw(), &[]);
        let receiver = if random.chance(7, 8) { leader } else { any_member };
        let Some(receiver) = receiver else { return };
        if cut && to != receiver.member {
            let for_us = self.plan.patience_us * 3;
            self.disconnect(for_us, |one, other| one == to || other == to);
        }
        self.submit(receiver, OperatorAction::Transfer { to }, false, |token, deadline| {
            ClientRequest::Transfer { token, to, deadline }
        });
    }

    fn submit(
        &mut self,
        receiver: Process,
        action: OperatorAction,
        must_succeed: bool,
        request: impl FnOnce(RequestToken, driftless_node::raft::Time) -> ClientRequest,
    ) {
        let token = self.clients.new_token();
        self.log(|| format!("the operator requests from member {}: {action:?}", receiver.member));
        let request_timeout_us = match action {
            // A new member may need a long log, sent one entry at a time.
            _ if must_succeed => self.plan.patience_us * 30,
            OperatorAction::Change { .. } => self.plan.patience_us * 2,
            OperatorAction::Transfer { .. } => self.plan.patience_us / 2,
        };
        let clock = self.members[&receiver.member].clock;
        let deadline = clock.at(self.now).after(request_timeout_us);
        let sent_at = self.now;
        let pending = OperatorRequest { receiver, sent_at, action, must_succeed };
        self.operator.requests.insert(token, pending);
        let event = ToNode::Event(Event::Client(request(token, deadline)));
        let travel_us = self.random.between(20, 500);
        self.after(travel_us, SimEvent::Node(receiver, event));
        // Measured by the slowest clock, with a margin.
        self.after(request_timeout_us * 3 + 1_000_000, SimEvent::OperatorTimeout(token));
    }

    /// A node answers the operator. Returns false if the request was not the operator's.
    pub(crate) fn on_operator_answer(
        &mut self,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> Result<bool, Breach> {
        let Some(request) = self.operator.requests.remove(&token) else { return Ok(false) };
        ensure!(
            request.receiver == process,
            AnsweredOnce,
            "{request:?} is answered by {process:?}"
        );
        self.log(|| format!("member {} answers the operator: {answer:?}", process.member));
        match (&request.action, answer) {
            (
                OperatorAction::Change { changes, reason, sent_to_leader, removes_leader },
                Answer::Changed,
            ) => {
                let node = &self.members[&process.member].running.as_ref().expect("it runs").node;
                let members = node.members();
                // A member that removes itself may have learned of its removal from a peer, and not
                // from its log.
                let leaves = changes.contains(&Change::Remove(process.member))
                    && !self.cluster.committed.contains(process.member);
                ensure!(
                    leaves
                        || changes.is_empty()
                        || !members.joint
                            && changes.iter().all(|change| is_done(*change, &members)),
                    ChangeIsDone,
                    "member {} reports {changes:?} as done, but its members are {members:?}",
                    process.member
                );
                let removes =
                    |change: &&Change| matches!(change, Change::Remove(_) | Change::Demote(_));
                self.removals_done(changes.iter().filter(removes).count());
                let situations = [
                    Some(situation_of(*reason, changes)),
                    (!sent_to_leader).then_some(Situation::ChangedByFollower),
                    removes_leader.then_some(Situation::LeaderRemoved),
                ];
                situations.into_iter().flatten().for_each(|situation| self.count(situation));
                if let ChangeReason::Address(address) = *reason {
                    self.on_address_committed(address);
                }
            }
            (OperatorAction::Transfer { to }, Answer::Transferred) => {
                let node = &self.members[&process.member].running.as_ref().expect("it runs").node;
                let leader = node.status().leader;
                ensure!(
                    leader == Some(*to),
                    ChangeIsDone,
                    "member {} reports {to} as leader, but follows {leader:?}",
                    process.member
                );
                self.count(Situation::Transferred);
            }
            (OperatorAction::Change { .. }, Answer::Refused(error)) => {
                self.change_refused(&request, *error)?;
            }
            (OperatorAction::Transfer { .. }, Answer::Refused(error)) => self.count(match error {
                RequestError::TimedOut => Situation::TransferFailed,
                _ => Situation::TransferRefused,
            }),
            (action, answer) => {
                ensure!(false, AnsweredOnce, "{action:?} is answered with {answer:?}");
            }
        }
        Ok(true)
    }

    /// The outcome of `count` removals is known. (The loss of a quorum resets the count, and
    /// earlier requests may be answered after it.)
    fn removals_done(&mut self, count: usize) {
        self.operator.possibly_removed = self.operator.possibly_removed.saturating_sub(count);
    }

    fn change_refused(
        &mut self,
        request: &OperatorRequest,
        error: RequestError,
    ) -> Result<(), Breach> {
        let OperatorAction::Change { changes, .. } = &request.action else { return Ok(()) };
        let is_unknown = matches!(error, RequestError::TimedOut | RequestError::Stopped);
        if !is_unknown {
            let removes =
                |change: &&Change| matches!(change, Change::Remove(_) | Change::Demote(_));
            self.removals_done(changes.iter().filter(removes).count());
        }
        self.count(match error {
            RequestError::Change(ChangeRefusal::QuorumUnreachable) => Situation::RefusedQuorum,
            RequestError::Change(_) | RequestError::IdRemoved(_) => Situation::ChangeRefused,
            _ if is_unknown => Situation::ChangeUnknown,
            _ => Situation::ChangeNotDone,
        });
        ensure!(
            !request.must_succeed,
            Liveness,
            "all faults are over and member {} does not execute {changes:?}: {error}",
            request.receiver.member
        );
        Ok(())
    }

    /// The operator got no answer in time.
    pub(crate) fn on_operator_timeout(&mut self, token: RequestToken) -> Result<(), Breach> {
        let Some(request) = self.operator.requests.remove(&token) else { return Ok(()) };
        let responsive_since = self.responsive_since(request.receiver);
        ensure!(
            !request.must_succeed && responsive_since.is_none_or(|since| since > request.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer {:?} by its deadline",
            request.receiver.member,
            request.action
        );
        self.count(Situation::ChangeUnknown);
        Ok(())
    }

    /// The process ended: its requests are lost.
    pub(crate) fn drop_operator_requests(&mut self, process: Process) {
        self.operator.requests.retain(|_, request| request.receiver != process);
    }

    /// A member stops because it was removed. Checks that it is not in the committed membership.
    pub(crate) fn on_member_removed(&mut self, id: NodeId) -> Result<(), Breach> {
        let membership = self.invariants.membership(&self.cluster.initial);
        let check = if membership.contains(id) {
            let text = format!("member {id} stops as removed, but is in {membership:?}");
            Err(Breach(Property::ChangeIsDone, text))
        } else {
            Ok(())
        };
        self.enforce(check, ())?;
        self.count(Situation::RemovedMemberStopped);
        if self.quorum_loss.excluded_members.remove(&id) {
            self.count(Situation::LostMemberRefused);
        }
        self.end_process(id, false);
        self.members.get_mut(&id).expect("a member of this world").is_removed = true;
        Ok(())
    }
}

/// Whether a change is visible in the members that a member has applied.
fn is_done(change: Change, members: &Members) -> bool {
    let kind = |id: NodeId| members.members.get(&id).map(|member| member.kind);
    match change {
        Change::AddVoter(id) | Change::Promote(id) => {
            matches!(kind(id), Some(MemberKind::Voter | MemberKind::Witness))
        }
        Change::AddWitness(id) => kind(id) == Some(MemberKind::Witness),
        Change::Demote(id) => {
            matches!(kind(id), Some(MemberKind::Learner | MemberKind::Witness))
        }
        Change::Remove(id) => kind(id).is_none(),
        // It may have been promoted since.
        Change::AddLearner(id) | Change::Readmit { id, .. } => kind(id).is_some(),
        _ => true,
    }
}

fn situation_of(reason: ChangeReason, changes: &[Change]) -> Situation {
    match (reason, changes) {
        (ChangeReason::LostDisk, _) => Situation::ReadmittedByOperator,
        (
            ChangeReason::Address(_) | ChangeReason::Planned(RequestedChange::ChangeAddress(_)),
            _,
        ) => Situation::AddressCommitted,
        (ChangeReason::Planned(RequestedChange::AddLearner), _) => Situation::LearnerAdded,
        (ChangeReason::Planned(RequestedChange::AddVoter), _) => Situation::VoterAdded,
        (ChangeReason::Planned(RequestedChange::AddWitness), _) => Situation::WitnessAdded,
        (ChangeReason::Planned(RequestedChange::Promote), _) => Situation::Promoted,
        (ChangeReason::Planned(RequestedChange::Demote(_)), _) => Situation::Demoted,
        (ChangeReason::Planned(RequestedChange::Remove(_)), _) => Situation::Removed,
        (ChangeReason::Planned(RequestedChange::ReplaceVoters), _) => Situation::VotersReplaced,
    }
}
