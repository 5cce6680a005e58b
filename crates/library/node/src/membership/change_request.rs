//! Membership changes that clients of this member request, from the request to the answer.
//!
//! A change is complete when *this* member has applied it, whichever member leads. First, the
//! addresses of the change are written to the log as separate entries (`addresses.rs`). Then the
//! change is requested from the leader, with a frame if the leader is another member. The request
//! or the reply may be lost, and the leader may change. In these cases the request is repeated. If
//! the leader then replies that the change is already in effect, this member waits until it has
//! applied the change itself.
//!
//! A change with addresses begins with a read barrier, because this member compares them with those that it has applied.
//!
//! A cluster accepts one membership change at a time. Pending changes are therefore requested one
//! after the other, in the order in which they arrived.

use crate::membership::ChangeContext;
use crate::membership::addresses::{AddressWrite, lacking_addresses, propose_addresses};
use crate::port::{Answer, MemberChange, RequestError, RequestToken};
use crate::retry::{HOUSEKEEPING_US, RETRY_AFTER_US};
use bytes::Bytes;
use driftless_codec::ADDRESS_BYTES_MAX;
use driftless_raft::{Change, ChangeRefusal, Index, NodeId, ReadId, Term, Time};
use std::collections::BTreeMap;

/// The last request to the leader.
#[derive(Clone, Copy, Debug)]
struct SentRequest {
    leader: NodeId,
    term: Term,
    request: u64,
    at: Time,
    /// Whether the leader has replied, other than with a temporary refusal.
    answered: bool,
}

/// The read barrier before a change.
#[derive(Clone, Copy, Debug)]
enum Barrier {
    Requested {
        id: ReadId,
        repeat_at: Time,
    },
    /// The change waits until this entry is applied.
    Confirmed(Index),
}

/// A change that a client waits for.
#[derive(Debug)]
pub(crate) struct ChangeRequest {
    /// `None` if a new member has asked for its own addition. It needs no answer.
    pub(crate) token: Option<RequestToken>,
    change: MemberChange,
    deadline: Time,
    barrier: Barrier,
    sent: Option<SentRequest>,
    /// The earliest time of the next request to the leader ...
    retry_at: Time,
    /// ... unless this entry is applied earlier. It has blocked the change.
    retry_after: Option<Index>,
    /// The addresses that were proposed last.
    addresses: Option<AddressWrite>,
    /// Whether the leader may have accepted an earlier request without this member's knowledge. If
    /// so, the refusal of a later request does not mean that nothing was changed.
    may_be_accepted: bool,
    /// The last applied entry at the time of the first request to the leader.
    asked_at: Option<Index>,
    /// The index of the change in the log, if the leader has reported it.
    accepted_at: Option<Index>,
}

/// The next step of a change.
pub(crate) enum ChangeStep {
    /// Answer the client.
    End(Answer),
    /// Request a read index under this ID.
    Read { id: ReadId, deadline: Time },
    /// Propose these entries with addresses.
    ProposeAddresses(Vec<Bytes>),
    /// Request the change from the leader, under the number `request`.
    Ask { leader: NodeId, request: u64, changes: Vec<Change>, forced: bool },
}

impl ChangeRequest {
    pub(super) fn new(
        token: Option<RequestToken>,
        mut change: MemberChange,
        deadline: Time,
    ) -> Result<Self, RequestError> {
        let too_long = |(_, address): &(&NodeId, &String)| address.len() > ADDRESS_BYTES_MAX;
        if let Some((id, _)) = change.contacts.iter().find(too_long) {
            return Err(RequestError::AddressTooLong(*id));
        }
        change.changes = without_repeats(&change.changes);
        for gone in last_of_each(&change.changes) {
            if let Change::Remove(id) = gone {
                // A removed member needs no address.
                change.contacts.remove(&id);
            }
        }
        Ok(Self {
            token,
            change,
            deadline,
            barrier: Barrier::Confirmed(Index(0)),
            sent: None,
            retry_at: Time(0),
            retry_after: None,
            addresses: None,
            may_be_accepted: false,
            asked_at: None,
            accepted_at: None,
        })
    }

    /// Lets the change begin with a read barrier, if it has addresses.
    pub(super) fn require_barrier(&mut self, id: ReadId) {
        if !self.change.contacts.is_empty() {
            self.barrier = Barrier::Requested { id, repeat_at: Time(0) };
        }
    }

    /// The algorithm has confirmed a read. Returns whether that is the barrier of this change.
    pub(super) fn confirm_barrier(&mut self, read: ReadId, index: Index) -> bool {
        let is_own = matches!(self.barrier, Barrier::Requested { id, .. } if id == read);
        if is_own {
            self.barrier = Barrier::Confirmed(index);
        }
        is_own
    }

    /// Whether this request has the same changes of members.
    pub(super) fn is_for(&self, change: &MemberChange) -> bool {
        self.change.changes == change.changes
    }

    /// Whether this change does nothing but remove `id`.
    pub(super) fn only_removes(&self, id: NodeId) -> bool {
        self.change.contacts.is_empty() && self.change.changes[..] == [Change::Remove(id)]
    }

    /// Whether the last request to the leader has this number.
    pub(super) fn was_sent_as(&self, request: u64) -> bool {
        self.sent.is_some_and(|sent| sent.request == request)
    }

    /// Whether later changes must wait for this change. They do not if an earlier request may have
    /// been accepted without this member's knowledge. In that case, the leader may refuse the
    /// change for now or may have made it already, and only the deadline is certain to end the
    /// wait.
    pub(crate) fn blocks_others(&self) -> bool {
        !self.change.changes.is_empty() && (self.accepted_at.is_some() || !self.may_be_accepted)
    }

    /// The step to take now; `None` if the change must wait. `last_request` numbers the requests.
    pub(super) fn next_step(
        &mut self,
        context: ChangeContext<'_>,
        is_blocked: bool,
        last_request: &mut u64,
    ) -> Option<ChangeStep> {
        let ChangeContext { now, raft, applier, .. } = context;
        let refused = |error| Some(ChangeStep::End(Answer::Refused(error)));
        let was_sent = self.may_be_accepted || self.sent.is_some();
        if self.deadline <= now {
            let nothing_done = !was_sent && raft.leader().is_none();
            return refused(if nothing_done {
                RequestError::NoLeader
            } else {
                RequestError::TimedOut
            });
        }
        match &mut self.barrier {
            Barrier::Requested { id, repeat_at }
                if *repeat_at <= now && raft.leader().is_some() =>
            {
                *repeat_at = now.after(RETRY_AFTER_US);
                return Some(ChangeStep::Read { id: *id, deadline: self.deadline });
            }
            Barrier::Confirmed(index) if *index <= applier.applied().index => {}
            Barrier::Requested { .. } | Barrier::Confirmed(_) => return None,
        }
        let added_ids: Vec<NodeId> = self.change.changes.iter().filter_map(added).collect();
        let mut named = added_ids.iter().chain(self.change.contacts.keys());
        if let Some(id) = named.find(|id| applier.members().is_removed(**id)) {
            return refused(RequestError::IdRemoved(*id));
        }
        let may_be_member = |id: &NodeId| {
            let in_force = raft.membership();
            added_ids.contains(id)
                || in_force.contains(*id)
                || applier.members().membership().contains(*id)
        };
        if let Some(id) = self.change.contacts.keys().find(|id| !may_be_member(id)) {
            return refused(RequestError::Change(ChangeRefusal::NotMember(*id)));
        }
        let changes = &self.change.changes;
        let may_be_applied = match self.accepted_at {
            Some(at) => applier.applied().index >= at,
            None => self.may_be_accepted,
        };
        let is_done = changes.is_empty()
            || may_be_applied && applier.members().satisfies(&last_of_each(changes));
        if is_blocked && !is_done && !was_sent {
            return None;
        }
        let before = (!is_done).then_some(&changes[..]);
        let mut lacking = lacking_addresses(applier.members(), &self.change.contacts, before);
        if is_done && let Some(at) = self.accepted_at.or(self.asked_at) {
            // This member may learn of the change late, when another request has set a newer address.
            lacking.retain(|id| !applier.members().has_address_after(*id, at));
        }
        if !lacking.is_empty() {
            let entries =
                propose_addresses(&mut self.addresses, context, &self.change.contacts, lacking);
            return entries.map(ChangeStep::ProposeAddresses);
        }
        self.addresses = None;
        if is_done {
            Some(ChangeStep::End(Answer::Changed))
        } else {
            self.ask_leader(context, last_request)
        }
    }

    fn ask_leader(
        &mut self,
        context: ChangeContext<'_>,
        last_request: &mut u64,
    ) -> Option<ChangeStep> {
        let ChangeContext { now, raft, applier, peers } = context;
        let (leader, term) = (raft.leader()?, raft.term());
        let is_applied = |at: Index| at <= applier.applied().index;
        if now < self.retry_at && !self.retry_after.is_some_and(is_applied) {
            return None;
        }
        if let Some(sent) = self.sent {
            let same = (sent.leader, sent.term) == (leader, term);
            if same && (sent.answered || now.since(sent.at) < RETRY_AFTER_US) {
                return None;
            }
            self.may_be_accepted = true;
        }
        if leader != raft.id() && !peers.reaches(leader) {
            return None;
        }
        *last_request = last_request.wrapping_add(1);
        let request = *last_request;
        self.asked_at.get_or_insert(applier.applied().index);
        self.sent = Some(SentRequest { leader, term, request, at: now, answered: false });
        let MemberChange { changes, forced, .. } = &self.change;
        Some(ChangeStep::Ask { leader, request, changes: changes.clone(), forced: *forced })
    }

    /// Handles the leader's reply to a change. `applied` is the last index that this member has
    /// applied. Returns the answer to the client, if the reply is final.
    pub(crate) fn on_leader_reply(
        &mut self,
        now: Time,
        applied: Index,
        answer: Result<Index, ChangeRefusal>,
    ) -> Option<Answer> {
        let sent = self.sent.as_mut()?;
        match answer {
            Ok(at) => {
                sent.answered = true;
                self.accepted_at = Some(at);
                self.may_be_accepted = true;
            }
            Err(refusal) => match refusal_kind(refusal) {
                RefusalKind::InEffect if self.may_be_accepted => sent.answered = true,
                RefusalKind::InEffect | RefusalKind::Final if !self.may_be_accepted => {
                    return Some(Answer::Refused(RequestError::Change(refusal)));
                }
                _ => {
                    self.sent = None;
                    self.retry_at = now.after(HOUSEKEEPING_US);
                    self.retry_after = match refusal {
                        ChangeRefusal::ChangeOpen { at } => Some(at).filter(|at| *at > applied),
                        _ => None,
                    };
                }
            },
        }
        None
    }
}

/// How the node continues after the leader has refused a change.
enum RefusalKind {
    /// Requests the change again soon.
    Temporary,
    /// Treats the change as done: it is in effect, possibly because of an earlier request.
    InEffect,
    /// Reports the refusal: the change is not possible.
    Final,
}

fn refusal_kind(refusal: ChangeRefusal) -> RefusalKind {
    match refusal {
        ChangeRefusal::NotLeader { .. }
        | ChangeRefusal::Transferring { .. }
        | ChangeRefusal::TermNotCommitted
        | ChangeRefusal::AwaitsAnswers
        | ChangeRefusal::ChangeOpen { .. } => RefusalKind::Temporary,
        ChangeRefusal::AlreadyMember(_)
        | ChangeRefusal::NotMember(_)
        | ChangeRefusal::NotLearner(_)
        | ChangeRefusal::NotVoter(_)
        | ChangeRefusal::NoChange => RefusalKind::InEffect,
        _ => RefusalKind::Final,
    }
}

/// Returns the changes without those that repeat the previous change of the same member.
fn without_repeats(changes: &[Change]) -> Vec<Change> {
    let mut kept: Vec<Change> = Vec::with_capacity(changes.len());
    let mut last: BTreeMap<NodeId, Change> = BTreeMap::new();
    for &change in changes {
        if last.insert(subject(&change), change) != Some(change) {
            kept.push(change);
        }
    }
    kept
}

/// The last change of each member. It determines the result.
fn last_of_each(changes: &[Change]) -> Vec<Change> {
    let last: BTreeMap<NodeId, Change> =
        changes.iter().map(|change| (subject(change), *change)).collect();
    last.into_values().collect()
}

/// The member that a change concerns.
fn subject(change: &Change) -> NodeId {
    match *change {
        Change::AddVoter(id)
        | Change::AddLearner(id)
        | Change::AddWitness(id)
        | Change::Promote(id)
        | Change::Demote(id)
        | Change::Remove(id)
        | Change::Readmit { id, .. } => id,
        // The enum is `#[non_exhaustive]`. The Raft algorithm checks changes that are unknown here.
        _ => NodeId(0),
    }
}

/// The member that a change adds.
pub(crate) fn added(change: &Change) -> Option<NodeId> {
    match *change {
        Change::AddVoter(id) | Change::AddLearner(id) | Change::AddWitness(id) => Some(id),
        _ => None,
    }
}
