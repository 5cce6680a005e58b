//! Membership changes that clients of this member request, from the request to the answer.
//!
//! A change is complete when *this* member has applied it, whichever member leads. First, the
//! addresses of the change are written to the log as separate entries (`addresses.rs`). Then the
//! change is requested from the leader, with a frame if the leader is another member. The request
//! or the reply may be lost, and the leader may change. In these cases the request is repeated. If
//! the leader then replies that the change is already in effect, this member waits until it has
//! applied the change itself.
//!
//! A group accepts one membership change at a time. Pending changes are therefore requested one
//! after the other, in the order in which they arrived.

use crate::node::addresses::{AddressWrite, RequiredAddresses};
use crate::node::leadership_transfer::LeadershipTransfers;
use crate::node::{HOUSEKEEPING_US, Node};
use crate::port::{Action, Answer, MemberChange, Report, RequestError, RequestToken};
use bytes::Bytes;
use driftless_codec::{ADDRESS_BYTES_MAX, EntryKind, PeerFrame};
use driftless_raft::{Change, ChangeRefusal, Index, Input, Moment, NodeId, Role, Term, Time};
use std::collections::BTreeMap;

/// A request to the leader that is not answered is repeated after this time.
pub(crate) const RETRY_AFTER_US: u64 = 500_000;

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

/// A change that a client waits for.
#[derive(Debug)]
struct ChangeRequest {
    token: RequestToken,
    change: MemberChange,
    deadline: Time,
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
    /// The index of the change in the log, if the leader has reported it.
    accepted_at: Option<Index>,
}

impl ChangeRequest {
    /// Whether later changes must wait for this one. They do not if an earlier request may have
    /// been accepted without this member's knowledge. In that case, the leader may refuse the
    /// change for now or may have made it already, and only the deadline is certain to end the
    /// wait.
    fn blocks_others(&self) -> bool {
        !self.change.changes.is_empty() && (self.accepted_at.is_some() || !self.may_be_accepted)
    }
}

/// The membership changes and leadership transfers that are pending.
#[derive(Debug)]
pub(crate) struct Changes {
    requests: Vec<ChangeRequest>,
    pub(crate) transfers: LeadershipTransfers,
    next_request: u64,
    /// The result of the change that was passed to the Raft algorithm in the current step.
    pub(crate) result: Option<Result<Index, ChangeRefusal>>,
    /// The earliest time to propose the founders or missing addresses again.
    pub(crate) founders_retry_at: Time,
    /// Whether an event has occurred that a pending change may have waited for.
    pub(crate) due: bool,
}

impl Changes {
    /// The numbers of requests start at `first_request`, so that a reply to an earlier process is
    /// not mistaken for a reply to this one.
    pub(crate) fn new(first_request: u64) -> Self {
        Self {
            requests: Vec::new(),
            transfers: LeadershipTransfers::default(),
            next_request: first_request,
            result: None,
            founders_retry_at: Time(0),
            due: false,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.transfers.is_empty()
    }

    /// This member was removed. Returns the requests for exactly this change, which are complete.
    pub(crate) fn removed(&mut self, me: NodeId) -> Vec<RequestToken> {
        let is_it = |pending: &mut ChangeRequest| {
            let MemberChange { changes, contacts: addresses, .. } = &pending.change;
            addresses.is_empty() && changes[..] == [Change::Remove(me)]
        };
        self.requests.extract_if(.., is_it).map(|pending| pending.token).collect()
    }

    /// Ends all pending requests with `error` when the node stops.
    pub(crate) fn stop(&mut self, error: RequestError) -> Vec<(RequestToken, RequestError)> {
        let requests = self.requests.drain(..).map(|pending| pending.token);
        requests.chain(self.transfers.stop()).map(|token| (token, error)).collect()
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
fn added(change: &Change) -> Option<NodeId> {
    match *change {
        Change::AddVoter(id) | Change::AddLearner(id) | Change::AddWitness(id) => Some(id),
        _ => None,
    }
}

/// The maximum number of membership changes that are pending at one member.
const CHANGE_REQUESTS_MAX: usize = 1_000;

impl Node {
    pub(crate) fn request_change(
        &mut self,
        token: RequestToken,
        mut change: MemberChange,
        deadline: Time,
    ) -> Result<(), RequestError> {
        if self.changes.requests.len() == CHANGE_REQUESTS_MAX {
            return Err(RequestError::Busy);
        }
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
        self.changes.requests.push(ChangeRequest {
            token,
            change,
            deadline,
            sent: None,
            retry_at: Time(0),
            retry_after: None,
            addresses: None,
            may_be_accepted: false,
            accepted_at: None,
        });
        self.changes.due = true;
        Ok(())
    }

    /// Advances every pending change as far as possible now.
    pub(crate) fn advance_changes(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if !std::mem::take(&mut self.changes.due) {
            return;
        }
        let mut is_blocked = false;
        for mut pending in std::mem::take(&mut self.changes.requests) {
            match self.advance_change(moment, &mut pending, is_blocked, actions) {
                None => {
                    is_blocked |= pending.blocks_others();
                    self.changes.requests.push(pending);
                }
                Some(answer) => actions.push(Action::Answer { token: pending.token, answer }),
            }
        }
        self.settle_transfers(moment, actions);
        self.readmit_lost_disks(moment, actions);
    }

    fn advance_change(
        &mut self,
        moment: Moment,
        pending: &mut ChangeRequest,
        is_blocked: bool,
        actions: &mut Vec<Action>,
    ) -> Option<Answer> {
        let refused = |error| Some(Answer::Refused(error));
        let was_sent = pending.may_be_accepted || pending.sent.is_some();
        if pending.deadline <= moment.now {
            let nothing_done = !was_sent && self.raft.leader().is_none();
            return refused(if nothing_done {
                RequestError::NoLeader
            } else {
                RequestError::TimedOut
            });
        }
        let added_ids: Vec<NodeId> = pending.change.changes.iter().filter_map(added).collect();
        let mut named = added_ids.iter().chain(pending.change.contacts.keys());
        if let Some(id) = named.find(|id| self.applied_members.is_removed(**id)) {
            return refused(RequestError::IdRemoved(*id));
        }
        let may_be_member = |id: &NodeId| {
            let in_force = self.raft.membership();
            added_ids.contains(id)
                || in_force.contains(*id)
                || self.applied_members.membership().contains(*id)
        };
        if let Some(id) = pending.change.contacts.keys().find(|id| !may_be_member(id)) {
            return refused(RequestError::Change(ChangeRefusal::NotMember(*id)));
        }
        let changes = &pending.change.changes;
        let may_be_applied = match pending.accepted_at {
            Some(at) => self.applier.applied.index >= at,
            None => pending.may_be_accepted,
        };
        let is_done = changes.is_empty()
            || may_be_applied && self.applied_members.satisfies(&last_of_each(changes));
        if is_blocked && !is_done && !was_sent {
            return None;
        }
        let required = if is_done {
            RequiredAddresses::All
        } else {
            RequiredAddresses::Before(&pending.change.changes)
        };
        let (addresses, write) = (&pending.change.contacts, &mut pending.addresses);
        if !self.addresses_are_applied(moment, addresses, required, write, actions) {
            return None;
        }
        if is_done {
            Some(Answer::Changed)
        } else {
            self.request_from_leader(moment, pending, actions)
        }
    }

    /// Proposes entries that the node itself creates. If this member does not lead, they are
    /// forwarded to the leader.
    pub(crate) fn propose_own(
        &mut self,
        moment: Moment,
        kind: EntryKind,
        payloads: &[Bytes],
        actions: &mut Vec<Action>,
    ) {
        let me = self.raft.id();
        match self.raft.leader() {
            Some(leader) if leader == me => {
                let entries = payloads.iter().map(|payload| (me, kind, payload.clone()));
                self.forwarded.add(entries);
            }
            Some(leader) => {
                let entries = payloads.iter().map(|payload| (kind, payload.clone())).collect();
                self.send_to_leader(moment, leader, &PeerFrame::Forward { entries }, actions);
            }
            None => {}
        }
    }

    fn request_from_leader(
        &mut self,
        moment: Moment,
        pending: &mut ChangeRequest,
        actions: &mut Vec<Action>,
    ) -> Option<Answer> {
        let leader = self.raft.leader()?;
        let (now, term) = (moment.now, self.raft.term());
        let is_applied = |at: Index| at <= self.applier.applied.index;
        if now < pending.retry_at && !pending.retry_after.is_some_and(is_applied) {
            return None;
        }
        if let Some(sent) = pending.sent {
            let same = (sent.leader, sent.term) == (leader, term);
            if same && (sent.answered || now.since(sent.at) < RETRY_AFTER_US) {
                return None;
            }
            pending.may_be_accepted = true;
        }
        let leads = leader == self.raft.id();
        if !leads && !self.links.reaches(leader) {
            return None;
        }
        self.changes.next_request = self.changes.next_request.wrapping_add(1);
        let request = self.changes.next_request;
        pending.sent = Some(SentRequest { leader, term, request, at: now, answered: false });
        let MemberChange { changes, forced, .. } = &pending.change;
        if leads {
            let answer = self.start_change(moment, changes.clone(), *forced, actions);
            return on_leader_reply(pending, now, self.applier.applied.index, answer);
        }
        let frame = PeerFrame::AskChange { request, changes: changes.clone(), forced: *forced };
        self.send_to_leader(moment, leader, &frame, actions);
        None
    }

    /// As leader: starts a membership change. Returns its index in the log, or the reason for the
    /// refusal.
    pub(crate) fn start_change(
        &mut self,
        moment: Moment,
        changes: Vec<Change>,
        forced: bool,
        actions: &mut Vec<Action>,
    ) -> Result<Index, ChangeRefusal> {
        if self.raft.role() != Role::Leader {
            return Err(ChangeRefusal::NotLeader { leader: self.raft.leader() });
        }
        // A removal is known here only once it is applied, and a removed member must not be added
        // again.
        let at = self.raft.log_terms().membership_index();
        let is_behind = self.applier.applied.index < at;
        let was_removed = |id: NodeId| self.applied_members.is_removed(id);
        // A new voter may need a snapshot, which a leader whose state differs does not send.
        if is_behind
            || self.has_differing_state()
            || changes.iter().filter_map(added).any(was_removed)
        {
            return Err(ChangeRefusal::ChangeOpen { at });
        }
        if !self.applied_members.is_founded() && !self.has_founders_in_log() {
            self.publish_founders(moment, actions);
            return Err(ChangeRefusal::ChangeOpen { at });
        }
        self.changes.result = None;
        self.step(moment, Input::ChangeMembership { changes, forced }, actions);
        self.changes.result.take().unwrap_or(Err(ChangeRefusal::TermNotCommitted))
    }

    /// Handles a change that another member requests.
    pub(crate) fn on_change_request(
        &mut self,
        moment: Moment,
        (peer, request): (NodeId, u64),
        changes: Vec<Change>,
        forced: bool,
        actions: &mut Vec<Action>,
    ) {
        let answer = if self.raft.membership().contains(peer) {
            self.start_change(moment, changes, forced, actions)
        } else {
            Err(ChangeRefusal::NotLeader { leader: None })
        };
        self.links.send(peer, &PeerFrame::ChangeAnswer { request, answer }, actions);
    }

    /// Handles the leader's reply to a change that this member has requested.
    pub(crate) fn on_change_reply(
        &mut self,
        moment: Moment,
        request: u64,
        answer: Result<Index, ChangeRefusal>,
        actions: &mut Vec<Action>,
    ) {
        let mut requests = self.changes.requests.iter_mut();
        let Some(at) =
            requests.position(|pending| pending.sent.is_some_and(|sent| sent.request == request))
        else {
            return;
        };
        self.changes.due = true;
        let applied = self.applier.applied.index;
        let pending = &mut self.changes.requests[at];
        if let Some(answer) = on_leader_reply(pending, moment.now, applied, answer) {
            let token = self.changes.requests.remove(at).token;
            actions.push(Action::Answer { token, answer });
        }
    }

    /// As leader: re-admits members that have returned with a new disk, if the option
    /// `readmit_lost_disks` is set.
    fn readmit_lost_disks(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.raft.role() != Role::Leader || !self.options.readmit_lost_disks {
            return;
        }
        for (id, incarnation) in self.links.peer_identities.lost(self.raft.membership()) {
            let change = vec![Change::Readmit { id, incarnation }];
            match self.start_change(moment, change, false, actions) {
                Ok(_) => actions.push(Action::Report(Report::Readmitting { peer: id })),
                // The member keeps trying to connect, and each attempt leads to another try here.
                Err(_) => self.links.peer_identities.forget_lost(id),
            }
        }
    }
}

/// Handles the leader's reply to a change. `applied` is the last index that this member has
/// applied. Returns the answer to the client, if the reply is final.
fn on_leader_reply(
    pending: &mut ChangeRequest,
    now: Time,
    applied: Index,
    answer: Result<Index, ChangeRefusal>,
) -> Option<Answer> {
    let sent = pending.sent.as_mut()?;
    match answer {
        Ok(at) => {
            sent.answered = true;
            pending.accepted_at = Some(at);
            pending.may_be_accepted = true;
        }
        Err(refusal) => match refusal_kind(refusal) {
            RefusalKind::InEffect if pending.may_be_accepted => sent.answered = true,
            RefusalKind::InEffect | RefusalKind::Final if !pending.may_be_accepted => {
                return Some(Answer::Refused(RequestError::Change(refusal)));
            }
            _ => {
                pending.sent = None;
                pending.retry_at = now.after(HOUSEKEEPING_US);
                pending.retry_after = match refusal {
                    ChangeRefusal::ChangeOpen { at } => Some(at).filter(|at| *at > applied),
                    _ => None,
                };
            }
        },
    }
    None
}
