//! Transfer of leadership, beyond Figure 2: thesis §3.10. The leader accepts no more commands,
//! waits until the target has its whole log, and tells the target to start an election at once.
//! This cannot violate safety, because the election is an ordinary one.
//!
//! The target requests votes with the permission of the leader. Members grant them although
//! they hear from the leader (thesis §4.2.3). The permission does not expire, because a message
//! may arrive late. So the leader holds no lease for the rest of its term (`roles/lease.rs`).

use crate::context::Context;
use crate::effect::{Effect, TransferOutcome, TransferRefusal};
use crate::message::Message;
use crate::note::Note;
use crate::progress::{Flow, Progress};
use crate::roles::{Leader, RoleState, StepDown, Transfer};
use crate::server_state::ServerState;
use crate::types::{NodeId, Time};
use core::cmp::Reverse;

/// A follower to which more committed entries than this must still be sent cannot take over,
/// because the leader accepts no commands until the follower has them. A shorter gap is normal
/// just after an election, and closes within one or two messages.
const GAP_ENTRIES_MAX: u64 = 1000;

impl Leader {
    /// Starts a transfer of leadership to `to`, which must succeed before `deadline`. The
    /// leader accepts no commands meanwhile, so it aborts the transfer after an election
    /// timeout at the latest. A leader behind slow links needs two, to learn that its last entry is stored.
    pub(crate) fn transfer_leadership(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
        to: NodeId,
        deadline: Time,
    ) {
        if let Some(reason) = self.check_transfer(server, to, context.now()) {
            refuse_transfer(context, reason);
            return;
        }
        context.note(|| Note::TransferStarted { to });
        let timeouts = if self.is_timely(to, server, context.now()) { 1 } else { 2 };
        let deadline =
            deadline.min(context.now().after(timeouts * server.config.election_timeout_us));
        self.transfer = Some(Transfer::new(to, deadline, false));
    }

    /// Why leadership cannot be transferred to `to` now. `None` if it can.
    fn check_transfer(
        &self,
        server: &ServerState,
        to: NodeId,
        now: Time,
    ) -> Option<TransferRefusal> {
        if let Some(transfer) = &self.transfer {
            return Some(TransferRefusal::InProgress { to: transfer.to });
        }
        if to == server.config.id || !server.log_terms.membership().may_lead(to) {
            return Some(TransferRefusal::CannotLead(to));
        }
        if !self.has_answered(to, server, now) {
            return Some(TransferRefusal::Unreachable(to));
        }
        let catches_up_soon = self.followers.get(to).is_some_and(|progress| {
            progress.next_index.0 + GAP_ENTRIES_MAX > server.hard_state.commit_index.0
                && !matches!(progress.flow, Flow::Snapshot(_))
        });
        (!catches_up_soon).then_some(TransferRefusal::Behind(to))
    }

    /// Tells the target to start an election as soon as it has the whole log. Before that, it
    /// could not win (§5.4.1), and the cluster would only lose time.
    pub(crate) fn send_timeout_now(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        let Some(transfer) = &mut self.transfer else { return Ok(()) };
        let (to, term) = (transfer.to, server.hard_state.current_term);
        // Rule LT.2: send TimeoutNow only once the target has the whole log.
        let has_whole_log = |target: &Progress| target.match_index == server.log_terms.last().index;
        if transfer.timeout_now_sent || !self.followers.get(to).is_some_and(has_whole_log) {
            return Ok(());
        }
        transfer.timeout_now_sent = true;
        self.lease_forfeited = true;
        context.note(|| Note::TransferHandedOver { to });
        context.send(to, Message::TimeoutNow { term });
        if transfer.steps_down {
            context.note(|| Note::Resigned { term });
            return Err(StepDown::Resigned);
        }
        Ok(())
    }

    /// Aborts a transfer at its deadline. Until then, `TimeoutNow` is repeated with every
    /// heartbeat, because the message may be lost.
    pub(crate) fn check_transfer_deadline(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        let Some(transfer) = &mut self.transfer else { return Ok(()) };
        transfer.timeout_now_sent &= context.now() < self.heartbeat_due;
        // Rule LT.4: at its deadline, abort the transfer and accept commands again.
        if context.now() < transfer.deadline {
            return Ok(());
        }
        let to = transfer.to;
        if transfer.steps_down {
            context.note(|| Note::Resigned { term: server.hard_state.current_term });
            // The transfer may have failed because the leader is cut off.
            if !self.hears_quorum(server, context.now()) {
                return Err(StepDown::QuorumLost);
            }
            self.successors.retain(|successor| *successor != to);
            self.name_successor(server, context);
            return Err(StepDown::Resigned);
        }
        self.transfer = None;
        context.note(|| Note::TransferFailed { to });
        context.effect(Effect::TransferEnded { to, outcome: TransferOutcome::TimedOut });
        Ok(())
    }

    /// The disk of this leader has stalled. Transfers leadership to the best successor, if one is up.
    pub(crate) fn transfer_to_best_follower(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) {
        let now = context.now();
        if let Some(transfer) = &mut self.transfer {
            transfer.steps_down = true;
            return;
        }
        if let Some(to) = self.transfer_target(server, now) {
            let deadline = now.after(server.config.election_timeout_us);
            context.note(|| Note::DiskStalled { heir: to });
            self.transfer = Some(Transfer::new(to, deadline, true));
        }
    }

    /// Steps down if the driver has asked for it, also if no successor is up.
    pub(crate) fn check_resignation(
        &self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        if !self.resigns {
            return Ok(());
        }
        context.note(|| Note::Resigned { term: server.hard_state.current_term });
        self.name_successor(server, context);
        Err(StepDown::Resigned)
    }

    /// This leader is about to step down. Tells the best successor to start an election, so that
    /// the cluster need not wait for an election timeout.
    pub(crate) fn name_successor(&self, server: &ServerState, context: &mut Context<'_>) {
        if let Some(to) = self.transfer_target(server, context.now()) {
            context.send(to, Message::TimeoutNow { term: server.hard_state.current_term });
        }
    }

    /// The voter that is up, may lead, and comes first in the order of the driver. Without such an order, it is the
    /// one with the longest log.
    fn transfer_target(&self, server: &ServerState, now: Time) -> Option<NodeId> {
        let membership = server.log_terms.membership();
        let can = |id: NodeId| membership.voters.contains(&id) && membership.may_lead(id);
        self.followers
            .iter()
            .filter(|(id, _)| can(*id) && self.has_answered(*id, server, now))
            .min_by_key(|(id, progress)| {
                let place = self.successors.iter().position(|successor| successor == id);
                (place.unwrap_or(usize::MAX), Reverse(progress.match_index()))
            })
            .map(|(id, _)| id)
    }
}

/// Answers a request to transfer leadership with a refusal.
pub(crate) fn refuse_transfer(context: &mut Context<'_>, reason: TransferRefusal) {
    context.note(|| Note::TransferRefused { reason });
    context.effect(Effect::RefuseTransfer { reason });
}

impl RoleState {
    /// `TimeoutNow`: the leader of this term wants this member to take over.
    pub(crate) fn on_timeout_now(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        from: NodeId,
    ) {
        // Rule LT.3: a server that receives TimeoutNow starts an election at once.
        if server.may_campaign() {
            context.note(|| Note::TransferTaken { from });
            self.start_election(server, context, true);
        }
    }

    /// The disk of this member does not respond. The member could not lead if it were elected,
    /// and must not remain the leader: a leader that hangs in a sync still sends heartbeats,
    /// which prevent its followers from electing another one.
    pub(crate) fn disk_stalled(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        server.disk_stalled = true;
        match self {
            Self::Leader(leader) => leader.transfer_to_best_follower(server, context),
            Self::PreCandidate(_) | Self::Candidate(_) => {
                context.note(|| Note::Resigned { term: server.hard_state.current_term });
                self.end_candidacy(server, context);
            }
            Self::Follower(_) => {}
        }
    }

    /// The disk responds again.
    pub(crate) fn disk_recovered(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        server.disk_stalled = false;
        let election_deadline = server.config.draw_election_deadline(context.moment);
        match self {
            Self::Follower(follower) => follower.election_deadline = election_deadline,
            // The transfer has not succeeded yet. This member still leads, and can continue to.
            Self::Leader(leader) => {
                leader.transfer.take_if(|transfer| transfer.steps_down);
            }
            Self::PreCandidate(_) | Self::Candidate(_) => {}
        }
    }
}
