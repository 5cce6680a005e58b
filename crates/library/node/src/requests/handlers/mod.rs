//! Requests of this member's clients. A leader proposes their commands (`proposing.rs`), and a follower forwards
//! them to the leader. Reads are answered once they are confirmed. All requests fail at their
//! deadline.

pub(crate) mod leader_requests;
pub(crate) mod proposing;
pub(crate) mod waits;

use crate::Node;
use crate::envelope::ENVELOPE_BYTES;
use crate::port::{Action, Answer, ClientRequest, RequestError};
use crate::requests::{refuse, refuse_all};
use crate::retry::HOUSEKEEPING_US;
use bytes::Bytes;
use driftless_codec::frame::ForwardRefusal;
use driftless_codec::{EntryKind, PeerFrame};
use driftless_raft::{Input, Moment, NodeId, Role, Time};

/// The approximate maximum size of the commands in one forwarding frame.
const FORWARD_BYTES_MAX: u64 = 1 << 20;

impl Node {
    pub(crate) fn on_client_request(
        &mut self,
        moment: Moment,
        request: ClientRequest,
        actions: &mut Vec<Action>,
    ) {
        match request {
            ClientRequest::Propose { token, .. }
            | ClientRequest::Read { token, .. }
            | ClientRequest::ChooseState { token, .. }
                if self.is_witness() =>
            {
                refuse(token, RequestError::Witness, actions);
            }
            ClientRequest::Propose { token, .. } | ClientRequest::Read { token, .. }
                if self.lifecycle.is_stopping() =>
            {
                refuse(token, RequestError::Stopped, actions);
            }
            ClientRequest::ChooseState { token, deadline } => {
                self.choices.add(moment.now, token, deadline);
            }
            ClientRequest::CompleteUpgrade { token } => {
                self.complete_upgrade(actions);
                actions.push(Action::Answer { token, answer: Answer::Changed });
            }
            ClientRequest::PrepareStop { token } => self.prepare_stop(moment.now, token, actions),
            ClientRequest::Propose { token, command, deadline } => {
                let (bytes, bytes_max) = (command.len(), self.command_bytes_max());
                let taken = if bytes > bytes_max {
                    Err(RequestError::TooLarge { bytes, bytes_max })
                } else if self.has_no_space_for(&command, moment.now) {
                    Err(RequestError::DiskFull)
                } else {
                    self.requests.proposals.submit(token, command, deadline)
                };
                if let Err(error) = taken {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Read { token, deadline } => {
                if let Err(error) = self.requests.reads.submit(token, deadline) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Change { token, change, deadline } => {
                if let Err(error) =
                    self.changes.submit(token, change, deadline, self.sharing.is_alone())
                {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::AskLeader { token, request, deadline } => {
                if let Err(error) = self.request_from_application(token, request, deadline) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Transfer { token, to, deadline } => {
                if let Err(error) = self.request_transfer(moment, token, to, deadline, actions) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::PromoteWhenReady { token, learners } => {
                if self.raft.role() == Role::Leader {
                    self.step(moment, Input::PromoteWhenReady { learners }, actions);
                    actions.push(Action::Answer { token, answer: Answer::Changed });
                } else {
                    let leader = self.raft.leader();
                    refuse(token, RequestError::NotLeader { leader }, actions);
                }
            }
        }
    }

    /// Whether a client's command is refused at once because a disk is full.
    fn has_no_space_for(&self, command: &Bytes, now: Time) -> bool {
        match self.raft.role() {
            Role::Leader => self.is_out_of_space(now) && !self.storage.space.frees_space(command),
            _ => self.storage.space.lags(now, self.raft.last().index),
        }
    }

    /// The size of the largest command that this member accepts.
    pub(crate) fn command_bytes_max(&self) -> usize {
        // A command that can never fit into the queue would otherwise be refused as `Busy`, and the
        // client would retry it forever.
        let may_wait = self.options.pending_bytes_max.saturating_sub(ENVELOPE_BYTES);
        self.options.command_bytes_max.min(may_wait)
    }

    /// Passes the waiting requests on, each kind as one batch: to the algorithm, or to the leader.
    pub(crate) fn flush_requests(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.refuse_if_unable_to_serve(actions);

        self.requests.proposals.submit_initial();
        let leader = self.raft.leader();
        if self.lifecycle.is_stopping() {
            self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
        } else if leader == Some(self.raft.id()) {
            self.propose(moment, actions);
        } else {
            self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
            if let Some(leader) = leader {
                self.forward(moment, leader, actions);
            }
        }

        self.send_leader_requests(moment, actions);
        self.requests.leader_replies.send(&self.peers, actions);
        self.confirm_reads(moment, actions);
    }

    /// While requests were waiting, this member may have learnt that it is a witness, or that its state is in doubt.
    fn refuse_if_unable_to_serve(&mut self, actions: &mut Vec<Action>) {
        if self.requests.proposals.is_idle() && self.requests.reads.is_idle() {
            return;
        }
        let error = if self.is_witness() {
            RequestError::Witness
        } else if self.is_corrupt() {
            RequestError::Corrupt
        } else if self.comparer.verdict().replay_mismatch.is_some() {
            RequestError::ReplayMismatch
        } else if self.comparer.verdict().needs_choice {
            // A read is refused only once it is confirmed, because an export needs that confirmation.
            let is_exempt = self.options.is_about_members;
            let refused =
                self.requests.proposals.refuse_unsent_except(RequestError::Undecided, is_exempt);
            return refuse_all(refused, actions);
        } else {
            return;
        };

        refuse_all(self.requests.proposals.refuse_unsent(error), actions);
        refuse_all(self.requests.reads.stop(error), actions);
    }

    /// Asks the algorithm for the read index of the next batch of reads.
    fn confirm_reads(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        // A member takes no part in Raft while it repairs its log, so its reads wait.
        if self.storage.repair.is_repairing() {
            return;
        }
        let Some(id) = self.requests.reads.next_batch(moment.now) else { return };

        // With a lease, the same step confirms the read, and a metric counts that.
        let has_lease = self.raft.has_lease(moment.now);
        let deadline = self.requests.reads.requested_until();
        self.step(moment, Input::Read { id, deadline }, actions);
        if has_lease {
            self.requests.reads.count_by_lease(id);
        }
        self.serve_reads(actions);
    }

    /// As follower: forwards the waiting commands to the leader, in frames of limited size.
    fn forward(&mut self, moment: Moment, leader: NodeId, actions: &mut Vec<Action>) {
        if !self.peers.reaches(leader) || !self.requests.proposals.may_forward(moment.now) {
            return;
        }

        // A witness refuses commands, so it needs no session.
        if self.requests.proposals.session().is_none()
            && !self.is_witness()
            && let Some(open) = self.requests.proposals.open_session(moment.now)
        {
            let frame = PeerFrame::Forward { entries: vec![(EntryKind::Session, open)] };
            self.send_to_leader(moment, leader, &frame, actions);
        }

        while let Some(bytes) = self.requests.proposals.next_bytes() {
            let own = self.requests.proposals.take(FORWARD_BYTES_MAX.max(bytes));
            if own.is_empty() {
                // Commands wait until the session is open, and the initial command is applied.
                break;
            }
            let entries = own.into_iter().map(|(_, payload)| (EntryKind::Command, payload));
            let frame = PeerFrame::Forward { entries: entries.collect() };
            self.send_to_leader(moment, leader, &frame, actions);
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
                self.requests.forwarded.add(entries);
            }
            Some(leader) => {
                let entries = payloads.iter().map(|payload| (kind, payload.clone())).collect();
                self.send_to_leader(moment, leader, &PeerFrame::Forward { entries }, actions);
            }
            None => {}
        }
    }

    /// Sends a request to the leader. If the cluster is quiesced, the Raft algorithm then expects to
    /// hear from the leader again.
    pub(crate) fn send_to_leader(
        &mut self,
        moment: Moment,
        leader: NodeId,
        frame: &PeerFrame,
        actions: &mut Vec<Action>,
    ) {
        self.peers.send(leader, frame, actions);
        self.end_quiescence(moment, actions);
    }

    /// Tells the Raft algorithm about a request that it does not handle itself. If the cluster is
    /// quiesced, the leader sends heartbeats again, and a follower expects them.
    pub(crate) fn end_quiescence(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.options.raft.quiesce_after_us.is_some() {
            self.step(moment, Input::Forwarded, actions);
        }
    }

    /// Refuses all forwarded entries, and tells the followers which of their commands are refused.
    pub(crate) fn refuse_forwarded(&mut self, refusal: ForwardRefusal, actions: &mut Vec<Action>) {
        // Followers call this in every turn, usually without entries.
        if self.requests.forwarded.is_empty() {
            return;
        }
        for (peer, frame) in self.requests.forwarded.refuse(refusal) {
            self.peers.send(peer, &frame, actions);
        }
    }

    pub(crate) fn forward_refused(
        &mut self,
        moment: Moment,
        refusal: ForwardRefusal,
        sequences: &[u64],
        actions: &mut Vec<Action>,
    ) {
        let error = match refusal {
            ForwardRefusal::NotLeader => None,
            ForwardRefusal::Busy => Some(RequestError::Busy),
            ForwardRefusal::DiskFull => Some(RequestError::DiskFull),
        };
        refuse_all(self.requests.proposals.refused(sequences, error), actions);
        self.requests.proposals.pause(moment.now.after(HOUSEKEEPING_US));
    }

    pub(crate) fn serve_reads(&mut self, actions: &mut Vec<Action>) {
        if !self.requests.reads.waits_for_entries()
            || self.requests.proposals.awaits_initial()
            || self.awaits_verdict()
        {
            return;
        }
        let refusal = self.refusal_of_state();
        let confirmed = self.outcomes.held.readable().filter(|_| refusal.is_none());
        for token in self.requests.reads.ready(confirmed.unwrap_or(self.applier.applied().index)) {
            let answer = refusal.map_or(Answer::ReadReady, Answer::Refused);
            actions.push(Action::Answer { token, answer });
        }
    }
}
