//! Requests for membership changes and leadership transfers, and the checks of their answers.

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::cluster::changed_programs::check_saved;
use crate::cluster::member::SimMember;
use crate::describe::{describe_answer, describe_changes, list};
use crate::engine::event::{FaultEnd, OperatorEvent, Phase, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::operator::{ChangeReason, OperatorAction, OperatorRequest};
use crate::operator::{Operator, tolerates_loss};
use crate::progress::deadline;
use crate::property::{Breach, ensure};
use crate::random::Random;
use crate::scenario::{RequestedChange, Target};
use crate::situation::Situation;
use crate::stall::Stall;
use driftless_node::raft::{Change, ChangeRefusal, Membership, NodeId, Time};
use driftless_node::{
    Answer, ClientRequest, MemberChange, MemberKind, Members, RequestError, RequestToken, StartMode,
};

/// The operator adds no more voters than this,
const VOTERS_MAX: usize = 7;
/// and no more members than this in one simulation.
const MEMBERS_MAX: u64 = 14;

impl Operator {
    /// Requests a membership change.
    pub(crate) fn request_planned_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        requested: RequestedChange,
        pick: u64,
        cut_us: u64,
    ) {
        let mut random = Random::new(pick);
        if cluster.has_hosts() {
            return self.request_change_on_hosts(cluster, requested, random, cut_us);
        }
        if let RequestedChange::ChangeAddress(target) = requested {
            return self.change_address(cluster, clients, target, &mut random);
        }
        let membership = cluster.newest_membership();
        let has_room = membership.voters.len() + cluster.joining_members().count() < VOTERS_MAX;
        if requested == RequestedChange::AddVoter && pick % 2 == 1 && has_room {
            return self.create_joining_member(cluster, random);
        }
        let Some(changes) = self.changes_for(cluster, requested, &membership, &mut random) else {
            cluster.log(|| "no such change is possible".into());
            return;
        };
        let any_member = cluster.any_member(random.draw(), &[]);
        let leader = cluster.leader().and_then(|id| cluster.members[&id].process());
        let receiver = if cut_us > 0 { leader.or(any_member) } else { any_member };
        let Some(receiver) = receiver else { return };
        if cut_us > 0 {
            // The leader has it in its log, and perhaps no other member does.
            let soon_us = random.below(cluster.scenario.latency_us + 1_000);
            cluster.after(soon_us, FaultEnd::Isolate(receiver.member, cut_us));
        }
        self.request_change(cluster, receiver, changes, ChangeReason::Planned(requested), false);
    }

    /// The membership change that ends a run: all members work, so it must succeed. Returns
    /// whether a change was requested.
    pub(crate) fn request_final_change(&mut self, cluster: &mut Cluster<'_>) -> bool {
        let mut random = Random::new(cluster.scenario.seed ^ 0x006c_6173_7400);
        let membership = cluster.newest_membership();
        let candidates = [
            RequestedChange::AddVoter,
            RequestedChange::ReplaceVoters,
            RequestedChange::Remove(Target::Leader(1)),
            RequestedChange::AddLearner,
        ];
        let requested = *random.pick(&candidates).expect("not empty");
        let changes = self.changes_for(cluster, requested, &membership, &mut random);
        let changes = changes.filter(|changes| membership.changed(changes).is_ok());
        let Some(changes) = changes else { return false };
        // A removed member stops, perhaps before it answers.
        let removes = |change: &Change| match change {
            Change::Remove(id) => Some(*id),
            _ => None,
        };
        let removed: Vec<NodeId> = changes.iter().filter_map(removes).collect();
        let Some(receiver) = cluster.any_member(random.draw(), &removed) else { return false };
        self.request_change(cluster, receiver, changes, ChangeReason::Planned(requested), true);
        true
    }

    /// The membership changes for `requested`, if they are possible now.
    fn changes_for(
        &mut self,
        cluster: &mut Cluster<'_>,
        requested: RequestedChange,
        membership: &Membership,
        random: &mut Random,
    ) -> Option<Vec<Change>> {
        let learners: Vec<NodeId> = membership.learners.iter().copied().collect();
        let is_lost = |id: &NodeId| cluster.members.get(id).is_some_and(|m| m.lost.is_some());
        let changes = match requested {
            RequestedChange::AddLearner => {
                vec![Change::AddLearner(self.create_member(cluster, false)?)]
            }
            RequestedChange::AddVoter if membership.voters.len() >= VOTERS_MAX => return None,
            RequestedChange::AddVoter => {
                vec![Change::AddVoter(self.create_member(cluster, false)?)]
            }
            RequestedChange::AddWitness => {
                let witnesses = membership.voters.intersection(&membership.witnesses).count();
                if (witnesses + 1) * 2 > membership.voters.len() + 1 {
                    return None;
                }
                vec![Change::AddWitness(self.create_member(cluster, true)?)]
            }
            RequestedChange::Promote => vec![Change::Promote(*random.pick(&learners)?)],
            RequestedChange::Demote(target) => vec![Change::Demote(cluster.resolve_target(target))],
            RequestedChange::Remove(target) => vec![Change::Remove(cluster.resolve_target(target))],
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
                        changes.push(Change::AddVoter(self.create_member(cluster, false)?));
                    }
                }
                changes
            }
        };
        self.keeps_enough_voters(cluster, membership, &changes).then_some(changes)
    }

    /// Whether enough voters remain, whatever the outcome of earlier requests.
    fn keeps_enough_voters(
        &self,
        cluster: &Cluster<'_>,
        membership: &Membership,
        changes: &[Change],
    ) -> bool {
        let keeps_enough = |before: &Membership| {
            let Ok(after) = before.changed(changes) else { return true };
            let witnesses = after.voters.intersection(&after.witnesses).count();
            let voters = after.voters.len().saturating_sub(self.possibly_removed);
            let may_be_added =
                |id: &&NodeId| !before.contains(**id) && !cluster.members[*id].is_removed;
            let added = self.requested_witnesses.iter().filter(may_be_added).count();
            tolerates_loss(voters + added, witnesses + added)
        };
        // Without a leader, `membership` may come from a member that is far behind.
        !cluster.scenario.loses_disks
            || keeps_enough(membership) && keeps_enough(&cluster.committed)
    }

    /// Creates a new member, which starts soon, whether or not it has been added by then.
    pub(super) fn create_member(
        &mut self,
        cluster: &mut Cluster<'_>,
        is_witness: bool,
    ) -> Option<NodeId> {
        let id = NodeId(self.next_member);
        // A new host cannot detect an old copy. As the leader of the metadata group, it would let that copy serve.
        if id.0 > MEMBERS_MAX || cluster.has_hosts() && cluster.hosted.has_old_copy() {
            return None;
        }
        self.next_member += 1;
        let mut member =
            SimMember::new(id, &cluster.scenario, StartMode::Join, cluster.random.split());
        member.known_addresses = cluster.addresses();
        cluster.members.insert(id, member);
        if is_witness {
            cluster.witnesses.insert(id);
        }
        let after_us = cluster.random.below(2_000_000);
        cluster.after(after_us, FaultEnd::Start(id));
        Some(id)
    }

    pub(super) fn request_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        receiver: Process,
        changes: Vec<Change>,
        reason: ChangeReason,
        must_succeed: bool,
    ) {
        // A new member is not connected before it is a member, so a cluster of one or two voters
        // adds it as a voter only if forced. Here all new members do start.
        let may_force = reason != ChangeReason::LostDisk && cluster.phase != Phase::Outage;
        let forced = must_succeed || may_force && cluster.random.chance(1, 4);
        let addresses = changes
            .iter()
            .filter_map(|change| match change {
                Change::AddLearner(id) | Change::AddVoter(id) | Change::AddWitness(id) => Some(*id),
                _ => None,
            })
            .map(|id| (id, cluster.members[&id].address.to_string()))
            .collect();
        let removes = |change: &&Change| matches!(change, Change::Remove(_) | Change::Demote(_));
        self.possibly_removed += changes.iter().filter(removes).count();
        if let [Change::AddWitness(id)] = changes[..] {
            self.requested_witnesses.push(id);
        }
        let leader = cluster.leader();
        let removes_leader = changes
            .iter()
            .any(|change| matches!(change, Change::Remove(id) if Some(*id) == leader));
        let change = MemberChange { changes, contacts: addresses, forced };
        self.submit_change(cluster, receiver, change, reason, removes_leader, must_succeed);
    }

    /// Requests a membership or address change.
    pub(super) fn submit_change(
        &mut self,
        cluster: &mut Cluster<'_>,
        receiver: Process,
        change: MemberChange,
        reason: ChangeReason,
        removes_leader: bool,
        must_succeed: bool,
    ) {
        let sent_to_leader = cluster.leader() == Some(receiver.member);
        let changes = change.changes.clone();
        let action = OperatorAction::Change { changes, reason, sent_to_leader, removes_leader };
        self.submit(
            cluster,
            cluster.main_replica(receiver),
            action,
            must_succeed,
            |token, deadline| ClientRequest::Change { token, change, deadline },
        );
    }

    /// Requests a leadership transfer.
    pub(crate) fn request_transfer(&mut self, cluster: &mut Cluster<'_>, pick: u64, cut: bool) {
        let mut random = Random::new(pick);
        if cluster.has_hosts() {
            return self.request_transfer_on_hosts(cluster, random, cut);
        }
        let membership = cluster.newest_membership();
        let members: Vec<NodeId> = membership.iter().collect();
        let Some(&to) = random.pick(&members) else { return };
        let leader = cluster.leader().and_then(|id| cluster.members[&id].process());
        let any_member = cluster.any_member(random.draw(), &[]);
        let receiver = if random.chance(7, 8) { leader } else { any_member };
        let Some(receiver) = receiver else { return };
        if cut && to != receiver.member {
            let for_us = cluster.scenario.patience_us * 3;
            cluster.disconnect(for_us, |one, other| one == to || other == to);
        }
        self.submit(
            cluster,
            cluster.main_replica(receiver),
            OperatorAction::Transfer { to },
            false,
            |token, deadline| ClientRequest::Transfer { token, to, deadline },
        );
    }

    pub(crate) fn prepare_stop(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        let request = |token, _| ClientRequest::PrepareStop { token };
        self.submit(cluster, replica, OperatorAction::PrepareStop, false, request);
    }

    /// Chooses the state of `replica`, unless a choice for its group is open.
    pub(crate) fn choose_state(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        let is_open = |request: &OperatorRequest| {
            matches!(request.action, OperatorAction::ChooseState)
                && request.receiver.group == replica.group
        };
        if !self.requests.values().any(is_open) {
            cluster.changed_programs.accept(replica);
            let request = |token, deadline| ClientRequest::ChooseState { token, deadline };
            self.submit(cluster, replica, OperatorAction::ChooseState, false, request);
        }
    }

    pub(super) fn submit(
        &mut self,
        cluster: &mut Cluster<'_>,
        receiver: Replica,
        action: OperatorAction,
        must_succeed: bool,
        request: impl FnOnce(RequestToken, Time) -> ClientRequest,
    ) {
        let token = cluster.new_token();
        cluster
            .log_about(receiver, |name| format!("the operator requests from {name}: {action:?}"));
        let request_timeout_us = match action {
            _ if must_succeed => deadline::last_change_us(&cluster.scenario),
            OperatorAction::Probe(_) => {
                cluster.scenario.patience_us * 2 + cluster.lasting.delays_us() * 20
            }
            OperatorAction::Transfer { .. } => cluster.scenario.patience_us / 2,
            _ => cluster.scenario.patience_us * 2,
        };
        let clock = cluster.members[&receiver.process.member].clock;
        let deadline = clock.at(cluster.now).after(request_timeout_us);
        let sent_at = cluster.now;
        let pending = OperatorRequest { receiver, sent_at, action, must_succeed };
        self.requests.insert(token, pending);
        let travel_us = cluster.random.between(20, 500);
        cluster.after(travel_us, SimEvent::request(receiver, request(token, deadline)));
        // Measured by the slowest clock, with a margin.
        cluster.after(request_timeout_us * 3 + 1_000_000, OperatorEvent::OperatorTimeout(token));
    }

    /// A node answers the operator. Returns false if the request was not the operator's.
    pub(crate) fn on_operator_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        token: RequestToken,
        answer: &Answer,
    ) -> Result<bool, Breach> {
        let Some(request) = self.requests.remove(&token) else { return Ok(false) };
        let process = replica.process;
        ensure!(
            request.receiver == replica,
            AnsweredOnce,
            "{} answers {}, which was sent to {}",
            cluster.name(replica),
            request.action.describe(),
            cluster.name(request.receiver)
        );
        cluster.log_about(replica, |name| format!("{name} answers the operator: {answer:?}"));
        match (&request.action, answer) {
            (
                OperatorAction::Change { changes, reason, sent_to_leader, removes_leader },
                Answer::Changed,
            ) => {
                let node = cluster.node(replica).expect("the replica is running");
                let members = node.members();
                // A member that removes itself may have learned of its removal from a peer, and not
                // from its log.
                let leaves = changes.contains(&Change::Remove(process.member))
                    && !cluster.committed.contains(process.member);
                // A snapshot can bring a re-admission together with the later removal of its member.
                let was_done = |change: &Change| {
                    matches!(change, Change::Readmit { id, incarnation }
                        if members.removed.contains(id)
                            && cluster.committed.readmitted.get(id) == Some(incarnation))
                };
                ensure!(
                    leaves
                        || changes.is_empty()
                        || !members.joint
                            && changes
                                .iter()
                                .all(|change| is_done(*change, &members) || was_done(change)),
                    ChangeIsDone,
                    "member {} reports {} as done, but uses the membership {}",
                    process.member,
                    describe_changes(changes),
                    node.raft().membership()
                );
                let removes =
                    |change: &&Change| matches!(change, Change::Remove(_) | Change::Demote(_));
                self.removals_done(changes.iter().filter(removes).count());
                let situations = [
                    Some(situation_of(*reason, changes)),
                    (!sent_to_leader).then_some(Situation::ChangedByFollower),
                    removes_leader.then_some(Situation::LeaderRemoved),
                ];
                situations.into_iter().flatten().for_each(|situation| cluster.count(situation));
                if let ChangeReason::Address(address) = *reason {
                    self.on_address_committed(cluster, address);
                }
            }
            (OperatorAction::Transfer { to }, Answer::Transferred) => {
                let node = cluster.node(replica).expect("the replica is running");
                let leader = node.status().leader;
                ensure!(
                    leader == Some(*to),
                    ChangeIsDone,
                    "member {} reports {to} as leader, but follows {}",
                    process.member,
                    list(leader)
                );
                cluster.count(Situation::Transferred);
            }
            (OperatorAction::Change { .. }, Answer::Refused(error)) => {
                self.change_refused(cluster, &request, *error)?;
            }
            (OperatorAction::Transfer { .. }, Answer::Refused(error)) => {
                cluster.count(match error {
                    RequestError::TimedOut => Situation::TransferFailed,
                    _ => Situation::TransferRefused,
                });
            }
            (OperatorAction::Metadata(command), Answer::Applied { reply, .. }) => {
                self.groups.on_reply(cluster, command, reply)?;
            }
            (OperatorAction::PrepareStop, Answer::Changed) => check_saved(cluster, replica)?,
            (
                OperatorAction::Metadata(_)
                | OperatorAction::Probe(_)
                | OperatorAction::PrepareStop,
                Answer::Refused(_),
            )
            | (OperatorAction::InHostedGroup | OperatorAction::ChooseState, _) => {}
            (&OperatorAction::Probe(probe), _) => {
                self.served_probes.insert((replica, probe), request.sent_at);
            }
            (action, answer) => {
                ensure!(
                    false,
                    AnsweredOnce,
                    "{} is answered with {}",
                    action.describe(),
                    describe_answer(answer)
                );
            }
        }
        Ok(true)
    }

    /// The outcome of `count` removals is known. (The loss of a quorum resets the count, and
    /// earlier requests may be answered after it.)
    fn removals_done(&mut self, count: usize) {
        self.possibly_removed = self.possibly_removed.saturating_sub(count);
    }

    fn change_refused(
        &mut self,
        cluster: &mut Cluster<'_>,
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
        cluster.count(match error {
            RequestError::Change(ChangeRefusal::QuorumUnreachable) => Situation::RefusedQuorum,
            RequestError::Change(_) | RequestError::IdRemoved(_) => Situation::ChangeRefused,
            _ if is_unknown => Situation::ChangeUnknown,
            _ => Situation::ChangeNotDone,
        });
        Stall::Change.unless(!request.must_succeed, || {
            format!(
                "member {} does not execute {}: {error}",
                request.receiver.process.member,
                describe_changes(changes)
            )
        })?;
        Ok(())
    }

    /// The operator got no answer in time.
    pub(super) fn on_operator_timeout(
        &mut self,
        cluster: &mut Cluster<'_>,
        token: RequestToken,
    ) -> Result<(), Breach> {
        let Some(request) = self.requests.remove(&token) else { return Ok(()) };
        let responsive_since = cluster.responsive_since(request.receiver);
        ensure!(
            !request.must_succeed && responsive_since.is_none_or(|since| since > request.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer {} by its deadline",
            request.receiver.process.member,
            request.action.describe()
        );
        cluster.count(Situation::ChangeUnknown);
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
