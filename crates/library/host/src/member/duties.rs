//! When a leader does its duties towards the metadata group. `next_duty.rs` says which duty is next.

use super::next_duty::{Duty, LeaderView, next_duty};
use crate::metadata::Command;
use crate::shared::{OWN_TOKENS, Operation, Requester, Shared};
use driftless_node::raft::{Change, GroupId, NodeId, NodeSet, Role, Time};
use driftless_node::{Action, Answer, ClientRequest, Node, RequestToken};

/// The token of the changes of members that a move needs.
pub(super) const CHANGE_TOKEN: RequestToken = RequestToken(OWN_TOKENS);
/// Such a change fails after this many election timeouts.
const CHANGE_TIMEOUTS: u64 = 2;

/// # Invariants
///
/// - No duty begins while a request waits for its answer. Each answer leads to another check.
/// - The members are changed only directly after a read barrier on the metadata group. An outdated copy could
///   name a move that a later move has replaced.
pub(super) struct Duties {
    group: GroupId,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The last check has found no duty.
    Idle,
    CheckAt(Time),
    /// A request to the metadata group or to the node has no answer yet.
    Waiting,
    /// The read barrier has ended in this turn, so this host's copy of the metadata is current.
    Confirmed,
}

/// A duty that the member's own node must do.
pub(super) enum NodeDuty {
    Change(ClientRequest),
    /// The member is the survivor of a recovery, and must drop all other members.
    ContinueAlone,
}

impl Duties {
    pub(super) fn new(group: GroupId) -> Self {
        // The member may have to complete a recovery.
        Self { group, stage: Stage::CheckAt(Time(0)) }
    }

    /// The group or its record in the metadata group has changed.
    pub(super) fn request_check(&mut self, now: Time) {
        if self.stage != Stage::Waiting {
            self.stage = Stage::CheckAt(now);
        }
    }

    /// The metadata group or the node has answered the request.
    pub(super) fn on_answer(&mut self, answer: &Answer, shared: &Shared) {
        match answer {
            Answer::ReadReady => self.stage = Stage::Confirmed,
            Answer::Refused(_) => self.retry_later(shared),
            _ => self.stage = Stage::CheckAt(shared.now),
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.stage {
            Stage::CheckAt(at) => Some(at),
            Stage::Idle | Stage::Waiting | Stage::Confirmed => None,
        }
    }

    /// Begins the next duty, if a check is due.
    pub(super) fn run(
        &mut self,
        node: &mut Node,
        actions: &mut Vec<Action>,
        shared: &mut Shared,
    ) -> Option<NodeDuty> {
        let is_confirmed = self.stage == Stage::Confirmed;
        let is_due = self.deadline().is_some_and(|deadline| deadline <= shared.now);
        if !is_confirmed && !is_due {
            return None;
        }
        node.set_moving(shared.metadata.read(|state| state.is_moving(self.group)));
        if self.must_continue_alone(node, shared) {
            // The log may be damaged or full, or may have to claim space first.
            self.stage = Stage::CheckAt(shared.now.after(shared.election_timeout_us()));
            return Some(NodeDuty::ContinueAlone);
        }
        let has_applied_own_term = node.applied_position().term == node.raft().term();
        match self.find_duty(node, shared) {
            None => self.stage = Stage::Idle,
            // Until this leader has committed an entry, a change of an earlier leader may still commit.
            Some(Duty::Report(Command::Moved(..))) if !has_applied_own_term => {
                self.retry_later(shared);
            }
            Some(Duty::Report(command)) => {
                let recoveries = shared.metadata.read(|state| {
                    state.group(self.group).map_or(0, |record| record.recoveries.count)
                });
                self.ask(Operation::Propose(command.after_recoveries(recoveries)), shared);
            }
            Some(Duty::Change(change))
                if !probe_next_voters(shared.now, node, &change.changes, actions) =>
            {
                self.retry_later(shared);
            }
            Some(Duty::Change(_)) if !is_confirmed => self.ask(Operation::ReadBarrier, shared),
            Some(Duty::Change(change)) => {
                self.stage = Stage::Waiting;
                let deadline = shared.now.after(CHANGE_TIMEOUTS * shared.election_timeout_us());
                return Some(NodeDuty::Change(ClientRequest::Change {
                    token: CHANGE_TOKEN,
                    change,
                    deadline,
                }));
            }
        }
        None
    }

    fn must_continue_alone(&self, node: &Node, shared: &Shared) -> bool {
        let id = node.raft().id();
        let members = node.raft().membership();
        let survivor =
            shared.metadata.read(|state| state.group(self.group).ok()?.recoveries.survivor);
        // A survivor that has lost its disk since is in no membership.
        survivor == Some(id) && members.contains(id) && members.iter().count() > 1
    }

    fn find_duty(&self, node: &Node, shared: &Shared) -> Option<Duty> {
        if node.raft().role() != Role::Leader {
            return None;
        }
        shared.metadata.read(|state| {
            // The host is about to erase a member that the metadata group has dropped.
            let record = state
                .group(self.group)
                .ok()
                .filter(|record| !record.removed.contains(&node.raft().id()))?;
            next_duty(self.group, &LeaderView::of(node), record, |host| shared.address(host))
        })
    }

    fn ask(&mut self, operation: Operation, shared: &mut Shared) {
        assert!(self.stage != Stage::Waiting, "the previous request has no answer yet");
        self.stage = Stage::Waiting;
        shared.ask_metadata(Requester::Leader(self.group), operation);
    }

    fn retry_later(&mut self, shared: &Shared) {
        self.stage = Stage::CheckAt(shared.now.after(shared.heartbeat_interval_us()));
    }
}

/// Whether the voters after `changes` would serve: all promoted learners, and a majority of all. If fewer serve now,
/// as on slow disks, that number suffices.
fn probe_next_voters(
    now: Time,
    leader: &mut Node,
    changes: &[Change],
    actions: &mut Vec<Action>,
) -> bool {
    let before = leader.raft().membership().clone();
    let Ok(after) = before.changed(changes) else { return true };
    if after.voters == before.voters {
        return true;
    }

    let promoted: Vec<NodeId> = after.voters.difference(&before.voters).copied().collect();
    let mut serving = NodeSet::default();
    for &id in before.voters.iter().chain(&promoted) {
        // A witness applies nothing.
        let needs_proof = id != leader.raft().id() && !before.is_witness(id);
        if !needs_proof || leader.probe_member(now, id, actions) {
            serving.insert(id);
        }
    }

    let majority = after.voters.len() / 2 + 1;
    let needed = majority.min(before.voters.intersection(&serving).count());
    promoted.iter().all(|id| serving.contains(id))
        && after.voters.intersection(&serving).count() >= needed
}
