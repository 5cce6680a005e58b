//! Changes of the cluster that are in progress: of its members, its leader and its versions.

mod addresses;
pub(crate) mod change_request;
mod confirmation;
mod disk_probes;
pub(crate) mod handlers;
pub(crate) mod leadership_transfers;
pub(crate) mod migration;
pub(crate) mod obstacle;
mod probation;
pub(crate) mod versions;

use crate::apply::Applier;
use crate::membership::change_request::{ChangeRequest, ChangeStep};
use crate::membership::confirmation::Confirmation;
use crate::membership::disk_probes::DiskProbes;
use crate::membership::leadership_transfers::LeadershipTransfers;
use crate::membership::versions::VersionAgreement;
use crate::peers::Peers;
use crate::port::{Action, MemberChange, RequestError, RequestToken};
use driftless_raft::{ChangeRefusal, Index, NodeId, Raft, ReadId, Time};
use probation::Probation;

/// The maximum number of membership changes that are pending at one member.
const CHANGE_REQUESTS_MAX: usize = 1_000;

/// The parts of the node that the next step of a change depends on.
#[derive(Clone, Copy)]
pub(crate) struct ChangeContext<'a> {
    pub(crate) now: Time,
    pub(crate) raft: &'a Raft,
    pub(crate) applier: &'a Applier,
    pub(crate) peers: &'a Peers,
}

/// The changes of members, leader and versions that are in progress.
#[derive(Debug)]
pub(crate) struct Changes {
    requests: Vec<ChangeRequest>,
    pub(crate) confirmation: Confirmation,
    pub(crate) disk_probes: DiskProbes,
    pub(crate) probation: Probation,
    pub(crate) transfers: LeadershipTransfers,
    pub(crate) versions: VersionAgreement,
    last_request: u64,
    /// The result of the change that was passed to the Raft algorithm in the current step.
    result: Option<Result<Index, ChangeRefusal>>,
    /// Whether an event has occurred that a pending change may have waited for.
    due: bool,
}

impl Changes {
    /// The numbers of requests start at `first_request`, so that a reply to an earlier process is
    /// not mistaken for a reply to this process.
    pub(crate) fn new(first_request: u64, committed_at_start: Index) -> Self {
        Self {
            requests: Vec::new(),
            confirmation: Confirmation::default(),
            disk_probes: DiskProbes::default(),
            probation: Probation::default(),
            transfers: LeadershipTransfers::default(),
            versions: VersionAgreement::new(committed_at_start),
            last_request: first_request,
            result: None,
            due: false,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.transfers.is_empty()
    }

    /// `uses_addresses` is false in a hosted group, whose members use the connections of their hosts.
    pub(crate) fn submit(
        &mut self,
        token: RequestToken,
        change: MemberChange,
        deadline: Time,
        uses_addresses: bool,
    ) -> Result<(), RequestError> {
        self.add(Some(token), change, deadline)?;
        if uses_addresses {
            self.begin_newest_with_barrier();
        }
        Ok(())
    }

    fn begin_newest_with_barrier(&mut self) {
        // The reads of clients count from the same random number, rotated. That number may be 0.
        let id = ReadId(self.next_request() ^ 1 << 63);
        self.requests.last_mut().expect("a change was just added").require_barrier(id);
    }

    /// The algorithm has confirmed a read, which may be the barrier of a change.
    pub(crate) fn read_confirmed(&mut self, id: ReadId, index: Index) {
        self.due |= self.requests.iter_mut().any(|pending| pending.confirm_barrier(id, index));
    }

    /// Adds a change that a peer requests, unless it is pending. If it fails, the peer asks again.
    pub(crate) fn submit_for_peer(&mut self, change: MemberChange, deadline: Time) {
        let is_pending = self.requests.iter().any(|pending| pending.is_for(&change));
        if !is_pending && self.add(None, change, deadline).is_ok() {
            self.begin_newest_with_barrier();
        }
    }

    /// The number for a request to another member, whose reply is ignored.
    pub(crate) fn next_request(&mut self) -> u64 {
        self.last_request = self.last_request.wrapping_add(1);
        self.last_request
    }

    fn add(
        &mut self,
        token: Option<RequestToken>,
        change: MemberChange,
        deadline: Time,
    ) -> Result<(), RequestError> {
        if self.requests.len() == CHANGE_REQUESTS_MAX {
            return Err(RequestError::Busy);
        }
        self.requests.push(ChangeRequest::new(token, change, deadline)?);
        self.due = true;
        Ok(())
    }

    /// An event has occurred that a pending change may have waited for.
    pub(crate) fn mark_due(&mut self) {
        self.due = true;
    }

    /// Takes all pending changes, if they are due. Those that are not complete must be put back.
    pub(crate) fn take_due(&mut self) -> Option<Vec<ChangeRequest>> {
        std::mem::take(&mut self.due).then(|| std::mem::take(&mut self.requests))
    }

    pub(crate) fn put_back(&mut self, pending: ChangeRequest) {
        self.requests.push(pending);
    }

    /// The step that `pending` takes now. `is_blocked`: it must wait for an earlier change.
    pub(crate) fn next_step(
        &mut self,
        pending: &mut ChangeRequest,
        context: ChangeContext<'_>,
        is_blocked: bool,
    ) -> Option<ChangeStep> {
        pending.next_step(context, is_blocked, &mut self.last_request)
    }

    /// Handles the leader's reply to a request. Returns the answer to the client, if it is final.
    pub(crate) fn on_reply(
        &mut self,
        now: Time,
        applied: Index,
        request: u64,
        reply: Result<Index, ChangeRefusal>,
    ) -> Option<Action> {
        let at = self.requests.iter().position(|pending| pending.was_sent_as(request))?;
        self.due = true;
        let answer = self.requests[at].on_leader_reply(now, applied, reply)?;
        Some(Action::Answer { token: self.requests.remove(at).token?, answer })
    }

    /// The Raft algorithm has accepted or refused a change.
    pub(crate) fn set_result(&mut self, result: Result<Index, ChangeRefusal>) {
        self.result = Some(result);
    }

    pub(crate) fn take_result(&mut self) -> Option<Result<Index, ChangeRefusal>> {
        self.result.take()
    }

    /// This member was removed. Returns the requests for exactly this change, which are complete.
    pub(crate) fn removed(&mut self, me: NodeId) -> Vec<RequestToken> {
        let is_it = |pending: &mut ChangeRequest| pending.only_removes(me);
        self.requests.extract_if(.., is_it).filter_map(|pending| pending.token).collect()
    }

    /// Ends all pending requests with `error` when the node stops.
    pub(crate) fn stop(&mut self, error: RequestError) -> Vec<(RequestToken, RequestError)> {
        let requests = self.requests.drain(..).filter_map(|pending| pending.token);
        requests.chain(self.transfers.stop()).map(|token| (token, error)).collect()
    }
}
