//! How a leader changes the membership, and how a change affects the members. Beyond Figure 2:
//! §6 of the paper, thesis §4.

use crate::change::{Change, ChangeRefusal};
use crate::context::Context;
use crate::effect::{Effect, Source};
use crate::learner_rounds::LearnerRounds;
use crate::log_terms::MembershipEntry;
use crate::membership::Membership;
use crate::note::Note;
use crate::progress::{Flow, OUT_OF_SYNC, Progress};
use crate::roles::{Leader, StepDown};
use crate::server_state::ServerState;
use crate::types::{NodeId, Position, Promotion, Time};
use alloc::boxed::Box;

impl Leader {
    /// Handles the operator's request to change the membership.
    pub(crate) fn change_membership(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        changes: &[Change],
        forced: bool,
    ) {
        match self.check_change(server, context.now(), changes, forced) {
            Ok(membership) => {
                let at = self.append_membership(server, context, membership.clone());
                let membership = Box::new(membership);
                context.effect(Effect::AcceptChange { at, membership });
            }
            Err(refusal) => {
                // The request may be repeated. A new quiescence would give a silent follower time again.
                if self.woke_at.is_some() {
                    self.quiescence.since = context.now();
                }
                refuse_change(context, refusal);
            }
        }
    }

    /// Returns the membership after the changes, or why they are not possible now.
    fn check_change(
        &self,
        server: &ServerState,
        now: Time,
        changes: &[Change],
        forced: bool,
    ) -> Result<Membership, ChangeRefusal> {
        if let Some(transfer) = &self.transfer {
            return Err(ChangeRefusal::Transferring { to: transfer.to });
        }
        let commit_index = server.hard_state.commit_index;
        // An entry of the leader's own term must be committed first. Otherwise two leaders
        // could each make a change that the other does not know of, and the majorities of the
        // two memberships might not overlap (the correction to thesis §4.1).
        if commit_index < self.term_start {
            // Rule MC.3: no change before an entry of the leader's term is committed.
            return Err(ChangeRefusal::TermNotCommitted);
        }
        // Only one change at a time: only the majorities of successive memberships are certain
        // to overlap.
        let (at, in_force) = (server.log_terms.membership_index(), server.log_terms.membership());
        // Rule MC.2: no change before the previous one is committed.
        if at > commit_index || in_force.is_joint() {
            return Err(ChangeRefusal::ChangeOpen { at });
        }
        let target = in_force.changed(changes)?;
        for change in changes {
            if let Change::Promote(id) = *change
                && !forced
            {
                if !self.is_ready(server, id, now) || server.too_old.contains(&id) {
                    return Err(ChangeRefusal::NotCaughtUp(id));
                }
                if !self.has_answered(id, server, now) {
                    return Err(ChangeRefusal::AwaitsAnswers);
                }
            }
        }
        if !forced {
            self.check_quorum_is_up(server, &target, now)?;
        }
        Ok(target)
    }

    /// Refuses a membership that could not commit entries now. After a quiescence, the followers
    /// must answer first, because any of them may have failed meanwhile.
    fn check_quorum_is_up(
        &self,
        server: &ServerState,
        target: &Membership,
        now: Time,
    ) -> Result<(), ChangeRefusal> {
        let config = &server.config;
        if target.is_quorum(|id| id == config.id || self.has_answered(id, server, now)) {
            return Ok(());
        }
        let may_answer = |id| !server.is_absent(id) && self.hears(id, server, now);
        if target.is_quorum(|id| id == config.id || may_answer(id)) {
            return Err(ChangeRefusal::AwaitsAnswers);
        }
        Err(ChangeRefusal::QuorumUnreachable)
    }

    /// Appends a membership. It is in effect at once, committed or not, because a leader cannot
    /// know when other members begin to use it.
    fn append_membership(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        membership: Membership,
    ) -> Position {
        let at = server.append_own(1, Source::Membership);
        let entry = MembershipEntry { index: at.index, membership };
        let before = server.log_terms.membership().clone();
        // Rule MC.1: a membership is in effect as soon as it is in the log, committed or not.
        server.log_terms.append_membership(entry.clone());
        server.outbox.write_membership(entry);
        self.update_followers(server, &before, at, context.now());
        server.membership_changed(context);
        at
    }

    /// Once the current membership is committed, the leader leaves it if it is joint, and steps
    /// down if it is no longer a voter in it.
    pub(crate) fn follow_up_membership(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        let commit_index = server.hard_state.commit_index;
        let (at, in_force) = (server.log_terms.membership_index(), server.log_terms.membership());
        if commit_index < self.term_start || commit_index < at {
            return Ok(());
        }
        if in_force.is_joint() {
            // Rule MC.7: once C_old,new is committed, the leader appends C_new. Both sets have
            // agreed to C_old,new, so C_new alone may decide now (§6).
            let left = in_force.left();
            self.append_membership(server, context, left);
        } else if !in_force.voters.contains(&server.config.id) {
            // Rule MC.4: a removed leader steps down once the membership without it is committed
            // (§6). Until then, it leads a cluster to which it no longer belongs, and does not
            // count itself.
            context.note(|| Note::LeaderRemoved { term: server.hard_state.current_term });
            self.name_successor(server, context);
            return Err(StepDown::Removed);
        }
        Ok(())
    }

    /// Promotes a learner that has caught up, if the driver or the configuration asks for it.
    pub(crate) fn promote_learners(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        let Membership { learners, returning: voters_to_restore, .. } =
            server.log_terms.membership();
        let now = context.now();
        let is_automatic = |id: NodeId| match server.config.promotion {
            Promotion::ByHand => false,
            Promotion::Readmitted => voters_to_restore.contains(&id),
            Promotion::All => true,
        };
        let ready = learners.iter().copied().find(|&id| {
            (is_automatic(id) || self.to_promote.contains(&id)) && self.is_ready(server, id, now)
        });
        if let Some(id) = ready
            && let Ok(membership) = self.check_change(server, now, &[Change::Promote(id)], false)
        {
            self.append_membership(server, context, membership);
        }
    }

    /// Whether a learner is up, and has stored all committed entries or is close behind them.
    ///
    /// A learner that was a voter before it lost its disk must have stored them all. If it became a voter
    /// earlier (and its disk is full, for example), the loss of one more disk could leave a
    /// majority without data.
    fn is_ready(&self, server: &ServerState, id: NodeId, now: Time) -> bool {
        let Some(progress) = self.followers.get(id) else { return false };
        let has_all = progress.match_index >= server.hard_state.commit_index;
        let may_lag = !server.log_terms.membership().returning.contains(&id);
        self.hears(id, server, now)
            && matches!(progress.flow, Flow::Replicate(_))
            && (has_all || may_lag && progress.rounds.is_close_behind())
    }

    /// Advances the rounds of the learners by one heartbeat. The clock would also count a quiescence.
    pub(super) fn time_learners(&mut self, server: &ServerState) {
        let timeout_us = server.config.election_timeout_us;
        for (id, progress) in self.followers.iter_mut() {
            let is_learner = server.log_terms.membership().learners.contains(&id);
            if is_learner && matches!(progress.flow, Flow::Replicate(_)) {
                progress.rounds.wait(server.config.heartbeat_interval_us, timeout_us);
                progress.rounds.reach(
                    progress.match_index,
                    server.hard_state.commit_index,
                    timeout_us,
                );
            } else {
                progress.rounds = LearnerRounds::default();
            }
        }
    }

    /// Adds new members to the followers, and removes those that are gone. Resets what is known
    /// about a member that lost its disk.
    fn update_followers(
        &mut self,
        server: &ServerState,
        before: &Membership,
        at: Position,
        now: Time,
    ) {
        let (me, after) = (server.config.id, server.log_terms.membership());
        let same_disk = |id| before.readmitted.get(&id) == after.readmitted.get(&id);
        // The membership entry that adds the member is the first entry that it is sent.
        let last = at.index.previous();
        let others = after.iter().filter(|&id| id != me);
        let heartbeats_missed = OUT_OF_SYNC;
        let progress = || Progress { heartbeats_missed, ..Progress::new(last, now) };
        self.followers.update_members(others, same_disk, progress);
    }
}

/// Answers a request to change the membership with a refusal.
pub(crate) fn refuse_change(context: &mut Context<'_>, reason: ChangeRefusal) {
    context.note(|| Note::ChangeRefused { reason });
    context.effect(Effect::RefuseChange { reason });
}

impl ServerState {
    /// Reports that another membership is in effect.
    pub(crate) fn membership_changed(&self, context: &mut Context<'_>) {
        let membership = self.log_terms.membership();
        let (at, is_joint) = (self.log_terms.membership_index(), membership.is_joint());
        context.note(|| Note::MembershipInForce { at, is_joint });
        context.effect(Effect::MembershipChanged { membership: Box::new(membership.clone()) });
    }

    /// Whether this member may start an election.
    pub(crate) fn may_campaign(&self) -> bool {
        let me = self.config.id;
        self.any_membership_in_effect(|membership| membership.may_lead(me))
            && !self.disk_stalled
            && self.may_vote()
    }

    /// Whether this member still knows all its earlier votes and acknowledgements. A member
    /// whose disk replaces a lost one does not: it may have voted, or stored entries that a
    /// leader counted. So it does not vote until the cluster has re-admitted it with this very
    /// disk, first as a learner, which is committed without its help, and then as a voter.
    pub(crate) fn may_vote(&self) -> bool {
        let me = self.config.id;
        // (`is_voter` includes outgoing voters. A re-admission is never combined with other
        // changes, so an outgoing voter was a voter before.)
        self.replacement.is_none_or(|incarnation| {
            self.any_membership_in_effect(|membership| {
                membership.is_voter(me) && membership.readmitted.get(&me) == Some(&incarnation)
            })
        })
    }

    /// Whether `condition` is true for the current membership or, while that is not committed,
    /// for the previous one. Possibly no other member has the new entry. Then no leader could
    /// be elected without the members that are being removed (thesis §4.2.2).
    fn any_membership_in_effect(&self, condition: impl Fn(&Membership) -> bool) -> bool {
        let at = self.log_terms.membership_index();
        let open = at > self.hard_state.commit_index;
        condition(self.log_terms.membership())
            || open && condition(self.log_terms.membership_at(at.previous()))
    }
}
