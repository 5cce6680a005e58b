//! Snapshots that a follower sends on the leader's behalf, beyond Figures 2 and 13. The whole
//! cluster waits for its leader, and a snapshot is the largest thing that a leader sends. This
//! file is the side of the follower. `roles/catch_up.rs` chooses the follower, and processes
//! its reports.
//!
//! The leader's request is valid as long as the member follows this leader. It is a part of the
//! follower's state and ends with it: with the term, with the connection to the leader, or with
//! an election. So a snapshot that is sent in a term was also chosen in that term, and the
//! entries that it covers were committed by then (see `rpc/install_snapshot.rs`).

use crate::context::Context;
use crate::effect::Effect;
use crate::message::{DelegateReport, Message, SnapshotOutcome};
use crate::note::Note;
use crate::raft::Raft;
use crate::roles::{Delegation, Follower, RoleState};
use crate::types::{Index, NodeId, Position, Term};

/// The arguments of the RPC. See [`Message::DelegateSnapshot`].
pub(super) struct DelegateSnapshot {
    pub(super) term: Term,
    pub(super) to: NodeId,
    pub(super) least: Index,
    pub(super) resume: (Position, u64),
}

impl Raft {
    /// The leader asks this member to send a snapshot to `to`. A later term has already been
    /// adopted.
    pub(super) fn on_delegate_snapshot(
        &mut self,
        context: &mut Context<'_>,
        leader: NodeId,
        request: &DelegateSnapshot,
    ) {
        let Self { server, role } = self;
        let DelegateSnapshot { term, to, least, resume } = *request;
        let current_term = server.hard_state.current_term;
        let is_other = to != leader && to != server.config.id;
        let is_witness = server.log_terms.membership().is_witness(server.config.id);
        match role {
            RoleState::Follower(follower)
                if term == current_term
                    && follower.leader == Some(leader)
                    && is_other
                    && !is_witness =>
            {
                // A member sends one snapshot at a time for the leader, and the leader knows
                // which.
                let before = follower.delegation.replace(Delegation { to, term });
                if let Some(Delegation { to, term }) = before.filter(|before| before.to != to) {
                    context.effect(Effect::StopSnapshot { to, term });
                }
                let resume = Some(resume).filter(|resume| resume.1 > 0);
                let witness = false;
                context.effect(Effect::SendSnapshot { to, term, leader, least, resume, witness });
            }
            _ => {
                context.note(|| Note::DelegationDeclined { leader, follower: to });
                let (term, report) = (current_term, DelegateReport::Ended(SnapshotOutcome::Failed));
                context.send(leader, Message::DelegateReport { term, to, report });
            }
        }
    }
}

impl Follower {
    /// The leader cancels the snapshot transfer to `to`.
    pub(super) fn on_recall_snapshot(
        &mut self,
        context: &mut Context<'_>,
        leader: NodeId,
        term: Term,
        to: NodeId,
    ) {
        if self.leader != Some(leader) {
            return;
        }
        let recalled = Delegation { to, term };
        if self.delegation.take_if(|delegation| *delegation == recalled).is_some() {
            context.effect(Effect::StopSnapshot { to, term });
        }
    }

    /// Reports the progress or the result of the snapshot transfer that this member carries out
    /// on the leader's behalf.
    pub(crate) fn report_delegated(
        &mut self,
        context: &mut Context<'_>,
        term: Term,
        to: NodeId,
        report: DelegateReport,
    ) {
        let Some(leader) = self.leader else { return };
        if self.delegation != Some(Delegation { to, term }) {
            return;
        }
        if let DelegateReport::Ended(_) = report {
            self.delegation = None;
        }
        context.send(leader, Message::DelegateReport { term, to, report });
    }
}
