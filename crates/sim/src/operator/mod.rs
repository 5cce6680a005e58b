//! The operator: requests membership changes and leadership transfers from any member at any
//! time, and replaces lost disks. With hosts, it also creates, moves and deletes groups.

mod address_changes;
mod backups;
mod events;
pub(crate) mod group_recovery;
mod groups;
pub(crate) mod joining;
mod planned_moves;
mod probes;
pub(crate) mod procedures;
mod promotions;
mod quorum_loss;
mod readmission;
mod rehearsals;
mod requests;
mod restores;

use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::describe::describe_changes;
use crate::engine::clock::WorldTime;
use crate::engine::network::{PeerAddress, Replica};
use crate::operator::backups::Backups;
use crate::operator::groups::KnownGroups;
use crate::operator::planned_moves::PlannedMoves;
use crate::operator::probes::Probe;
use crate::property::{Breach, Property};
use crate::scenario::RequestedChange;
use crate::situation::Situation;
use driftless_host::Command;
use driftless_node::RequestToken;
use driftless_node::raft::{Change, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The pending requests of the operator, and the operations that it has begun.
pub(crate) struct Operator {
    /// Pending requests.
    requests: BTreeMap<RequestToken, OperatorRequest>,
    /// The ID of the next new member; none is reused.
    next_member: u64,
    /// Voters whose removal was requested with unknown outcome.
    possibly_removed: usize,
    /// All witnesses whose addition was requested. Such a request may take effect after later ones.
    requested_witnesses: Vec<NodeId>,
    /// Members whose new addresses are not committed yet, and how they move.
    address_changes: BTreeMap<NodeId, AddressChange>,
    /// When the last probe was sent that each member has served.
    served_probes: BTreeMap<(Replica, Probe), WorldTime>,
    quorum_loss: QuorumLoss,
    pub(crate) groups: KnownGroups,
    pub(crate) backups: Backups,
    /// The drain or the rebalancing that runs beside the faults.
    planned_moves: Option<PlannedMoves>,
}

/// A request of the operator.
struct OperatorRequest {
    receiver: Replica,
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
    /// A change of the metadata group.
    Metadata(Command),
    /// A membership change or a transfer in a hosted group. The host may undo it at once, so any answer is
    /// right.
    InHostedGroup,
    /// The preparation of a graceful stop.
    PrepareStop,
    /// The choice of a state. The members may find a majority first, so any answer is right.
    ChooseState,
    /// A request of the check of progress.
    Probe(Probe),
}

impl OperatorAction {
    fn describe(&self) -> String {
        match self {
            Self::Change { changes, .. } => describe_changes(changes),
            Self::Transfer { to } => format!("the transfer to member {to}"),
            Self::Metadata(_) => "a command for the metadata group".to_owned(),
            Self::InHostedGroup => "a change or a transfer in its group".to_owned(),
            Self::PrepareStop => "the preparation of its stop".to_owned(),
            Self::ChooseState => "the choice of its state".to_owned(),
            Self::Probe(_) => "a probe".to_owned(),
        }
    }
}

/// The reason for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeReason {
    Planned(RequestedChange),
    /// A disk was lost.
    LostDisk,
    /// The address of a member changed or will change.
    Address(PeerAddress),
}

/// How a member changes its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AddressChange {
    /// Its process keeps running and is reachable at both addresses until the new address is
    /// committed and the member has read it in its own log. From then on it is reachable only
    /// at the new address.
    Announced,
    /// It was restarted at the new address, which is in its options.
    Done,
}

/// The permanent loss of a quorum, which happens at most once.
#[derive(Default)]
struct QuorumLoss {
    was_recovered: bool,
    /// Set until the survivor has reported its new membership.
    is_recovering: bool,
    /// Lost members that have returned or will return and were not refused yet.
    excluded_members: BTreeSet<NodeId>,
}

impl Operator {
    pub(crate) fn new(next_member: u64) -> Self {
        Self {
            requests: BTreeMap::new(),
            next_member,
            possibly_removed: 0,
            requested_witnesses: Vec::new(),
            address_changes: BTreeMap::new(),
            served_probes: BTreeMap::new(),
            quorum_loss: QuorumLoss::default(),
            groups: KnownGroups::default(),
            backups: Backups::default(),
            planned_moves: None,
        }
    }

    /// Whether the operator waits for the answer to this request.
    pub(crate) fn has_request(&self, token: RequestToken) -> bool {
        self.requests.contains_key(&token)
    }

    /// The number of requests without an answer.
    pub(crate) fn pending_count(&self) -> usize {
        self.requests.len()
    }

    /// The changes of members that have no answer yet. A leader may begin each of them at any time.
    pub(crate) fn open_changes(&self) -> impl Iterator<Item = &[Change]> {
        self.requests.values().filter_map(|request| match &request.action {
            OperatorAction::Change { changes, .. } => Some(changes.as_slice()),
            _ => None,
        })
    }

    /// Whether a member has a new address that is not committed yet.
    pub(crate) fn changes_addresses(&self) -> bool {
        !self.address_changes.is_empty()
    }

    /// The members whose new addresses are not committed yet, and whether the operator holds each change back.
    pub(crate) fn members_with_new_addresses(&self) -> impl Iterator<Item = (NodeId, bool)> {
        self.address_changes.iter().map(|(id, how)| (*id, self.holds_back(*how)))
    }

    /// Whether all requests are answered and all addresses are committed.
    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty() && !self.changes_addresses()
    }

    /// Whether the survivor of a lost quorum has not reported its new membership yet.
    pub(crate) fn is_recovering(&self) -> bool {
        self.quorum_loss.is_recovering
    }

    /// Whether a recovery has removed `id`, which has not stopped yet.
    pub(crate) fn has_excluded(&self, id: NodeId) -> bool {
        self.quorum_loss.excluded_members.contains(&id)
    }

    /// Ends the process of `id`, if it runs. The requests to the process are lost.
    pub(crate) fn stop_process(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        id: NodeId,
        loses_power: bool,
    ) {
        let Some(process) = cluster.kill(clients.workloads(), id, loses_power) else { return };
        self.requests.retain(|_, request| request.receiver.process != process);
        clients.on_process_end(cluster, process);
    }

    /// A member stops because it was removed. Checks that it is not in the committed membership.
    pub(crate) fn on_member_removed(
        &mut self,
        cluster: &mut Cluster<'_>,
        clients: &mut Clients<'_>,
        id: NodeId,
    ) -> Result<(), Breach> {
        let membership = cluster.invariants.membership(&cluster.initial);
        let check = if membership.contains(id) {
            let text = format!("member {id} stops as removed, but is in {membership}");
            Err(Breach::new(Property::ChangeIsDone, text))
        } else {
            Ok(())
        };
        cluster.enforce(check, ())?;
        cluster.count(Situation::RemovedMemberStopped);
        if self.quorum_loss.excluded_members.remove(&id) {
            cluster.count(Situation::LostMemberRefused);
        }
        self.stop_process(cluster, clients, id, false);
        cluster.members.get_mut(&id).expect("a member of this world").is_removed = true;
        Ok(())
    }
}

/// Whether a cluster of this size tolerates the loss of one voter: a quorum must remain without
/// counting the witnesses. A witness may hold the end of a log that no other member holds;
/// then it neither leads nor votes for another member.
pub(crate) fn tolerates_loss(voters: usize, witnesses: usize) -> bool {
    let quorum = voters / 2 + 1;
    voters > quorum + witnesses
}
