//! Spreads the leaders over the hosts. Each group has a *preferred* voter, and its leader hands over to
//! that voter. A host that has restarted would otherwise lead no group.

use crate::metadata::{METADATA_GROUP, host_of};
use crate::random::mix;
use crate::shared::{OWN_TOKENS, Shared};
use driftless_node::raft::{GroupId, NodeId, Role, Term, Time};
use driftless_node::{Answer, ClientRequest, Node, RequestToken};

const TRANSFER_TOKEN: RequestToken = RequestToken(OWN_TOKENS + 1);
/// A leader hands over this many election timeouts after a voter has returned. The voter's host first
/// has to start its other members.
const BALANCE_AFTER_TIMEOUTS: u64 = 3;
/// The leader tries this often, with growing pauses, because each attempt can delay commands.
const ATTEMPTS_MAX: u32 = 5;

/// # Invariants
///
/// Only a leader plans a transfer, and never the leader of the metadata group.
pub(super) struct Balancer {
    group: GroupId,
    stage: Stage,
    /// The attempts to hand over since a peer has returned, or another member has led.
    attempts: u32,
    /// The first term for which this member has asked for pre-votes since it last followed.
    pre_voted_for: Option<Term>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Idle,
    PlannedAt(Time),
    /// The group waits in the host's backlog, because thousands of groups may want to hand over at once.
    Due,
}

impl Balancer {
    pub(super) fn new(group: GroupId) -> Self {
        Self { group, stage: Stage::Idle, attempts: 0, pre_voted_for: None }
    }

    /// Plans a transfer, if `node` leads and is not the preferred voter.
    pub(super) fn plan(&mut self, node: &Node, shared: &Shared) {
        if self.group == METADATA_GROUP || node.raft().role() != Role::Leader {
            return;
        }
        if preferred(node) != Some(node.raft().id()) {
            let timeouts = BALANCE_AFTER_TIMEOUTS << self.attempts.min(ATTEMPTS_MAX);
            self.stage =
                Stage::PlannedAt(shared.now.after(timeouts * shared.election_timeout_us()));
        }
    }

    pub(super) fn on_peer_reached(&mut self, node: &Node, shared: &Shared) {
        self.attempts = 0;
        self.plan(node, shared);
    }

    pub(super) fn on_status_changed(&mut self, node: &Node, shared: &Shared) {
        let term = node.raft().term();
        match node.raft().role() {
            Role::PreCandidate => self.pre_voted_for = self.pre_voted_for.or(Some(term.next())),
            Role::Follower => self.pre_voted_for = None,
            // The preferred voter has lost the election after a transfer, for example with a slow disk. Each further
            // attempt would leave the group without a leader again.
            Role::Leader if self.attempts > 0 => {}
            // A leader without a pre-vote got its role by a transfer. The previous leader or the
            // application had a reason for that transfer, so it is not undone.
            Role::Leader if self.pre_voted_for.is_some_and(|first| first <= term) => {
                self.plan(node, shared);
            }
            _ => {}
        }
    }

    /// The node has answered the request for a transfer.
    pub(super) fn on_answer(&mut self, answer: &Answer, node: &Node, shared: &Shared) {
        if matches!(answer, Answer::Refused(_)) {
            self.plan_again(node, shared);
        }
    }

    fn plan_again(&mut self, node: &Node, shared: &Shared) {
        if self.attempts < ATTEMPTS_MAX {
            self.plan(node, shared);
        }
    }

    /// Follows the role of the node and the time. Each turn calls this at its end.
    pub(super) fn update(&mut self, node: &Node, now: Time) {
        if node.raft().role() != Role::Leader {
            self.stage = Stage::Idle;
            if node.raft().leader().is_some() {
                self.attempts = 0;
            }
        } else if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.stage = Stage::Due;
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.stage {
            Stage::PlannedAt(at) => Some(at),
            Stage::Idle | Stage::Due => None,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.stage == Stage::Due
    }

    /// The request that makes `node` hand over, if a transfer is due and still needed.
    pub(super) fn take_transfer(&mut self, node: &Node, shared: &Shared) -> Option<ClientRequest> {
        if !self.is_due() {
            return None;
        }
        assert_ne!(self.group, METADATA_GROUP, "the metadata group has no preferred leader");
        self.stage = Stage::Idle;
        let preferred = preferred(node)?;
        if preferred == node.raft().id() {
            return None;
        }
        self.attempts += 1;
        if node.successors(shared.now).next() != Some(preferred) {
            // That voter is not fit to lead, or still catches up.
            self.plan_again(node, shared);
            return None;
        }
        let deadline = shared.now.after(shared.election_timeout_us());
        Some(ClientRequest::Transfer { token: TRANSFER_TOKEN, to: preferred, deadline })
    }
}

/// The order of the voters of one election rank. All members derive it from the IDs (rendezvous hashing), so the groups
/// of a failed host spread evenly too.
pub(super) fn preference(group: GroupId, voter: NodeId) -> u64 {
    mix(mix(group.0) ^ host_of(voter).0)
}

fn preferred(node: &Node) -> Option<NodeId> {
    ranked_voters(node).first().copied()
}

/// The voters that may lead and that `node` reaches, with the preferred voter first.
pub(super) fn ranked_voters(node: &Node) -> Vec<NodeId> {
    let membership = node.raft().membership();
    let mut voters = Vec::new();
    for &voter in &membership.voters {
        let is_reached = voter == node.raft().id() || node.reached().contains_key(&voter);
        if is_reached && membership.may_lead(voter) {
            voters.push(voter);
        }
    }
    voters.sort_by_key(|voter| node.priority_of(*voter));
    voters
}
