//! The roles of Figure 4, each with its own state, and the only function that changes the role.
//!
//! The "Rules for Servers" (Figure 2) are in the file of their role.

mod candidate;
mod catch_up;
mod contact;
mod early_election;
mod follower;
mod followers;
mod leader;
mod lease;
mod membership;
mod pre_candidate;
mod quiesce;
mod read_index;
mod read_queue;
mod replicate;
mod slow_election;
mod transfer;

pub(crate) use candidate::Candidate;
pub(crate) use follower::{Delegation, Follower, ForwardedRead};
pub(crate) use followers::Followers;
pub(crate) use leader::{Leader, Quiescence, StepDown, Transfer};
pub(crate) use membership::refuse_change;
pub(crate) use pre_candidate::PreCandidate;
pub(crate) use replicate::AppendRejected;
pub(crate) use transfer::refuse_transfer;

use crate::context::Context;
use crate::effect::{Effect, Role, TransferOutcome};
use crate::note::Note;
use crate::server_state::ServerState;
use crate::types::{Config, Moment, NodeId, Term, Time};
use core::mem;

/// The role of a member, with its state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RoleState {
    Follower(Follower),
    PreCandidate(PreCandidate),
    Candidate(Candidate),
    Leader(Leader),
}

impl RoleState {
    /// The role without its state.
    pub(crate) fn kind(&self) -> Role {
        match self {
            Self::Follower(_) => Role::Follower,
            Self::PreCandidate(_) => Role::PreCandidate,
            Self::Candidate(_) => Role::Candidate,
            Self::Leader(_) => Role::Leader,
        }
    }

    /// The leader of the current term, if known.
    pub(crate) fn known_leader(&self, server: &ServerState) -> Option<NodeId> {
        match self {
            Self::Follower(follower) => follower.leader,
            Self::PreCandidate(_) | Self::Candidate(_) => None,
            Self::Leader(_) => Some(server.config.id),
        }
    }

    /// The state of the leader, if this member leads.
    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    /// Changes the role, or resets its state. Refuses the reads that the old role had accepted,
    /// because they can no longer be confirmed.
    pub(crate) fn change_to(&mut self, context: &mut Context<'_>, role: RoleState) {
        match mem::replace(self, role) {
            Self::Follower(follower) => follower.end(context),
            Self::Leader(leader) => {
                leader.reads.refuse(context);
                if let Some(Transfer { to, .. }) = leader.transfer {
                    let outcome = TransferOutcome::SteppedDown;
                    context.effect(Effect::TransferEnded { to, outcome });
                }
            }
            Self::PreCandidate(_) | Self::Candidate(_) => {}
        }
    }

    /// Enters a later term, as a follower without a known leader.
    pub(crate) fn adopt_term(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        term: Term,
    ) {
        assert!(term > server.hard_state.current_term, "current_term must increase");
        context.note(|| Note::TermAdopted { from: server.hard_state.current_term, to: term });
        server.hard_state.current_term = term;
        server.hard_state.voted_for = None;
        server.outbox.write_hard_state();
        // Only messages of the current leader and a granted vote postpone the election. A later
        // term alone does not.
        let election_deadline = match self {
            Self::Follower(follower) if !follower.is_quiesced => follower.election_deadline,
            _ => server.config.draw_election_deadline(context.moment),
        };
        self.change_to(context, Self::Follower(Follower::without_leader(election_deadline)));
    }

    /// Stops being the leader, in the same term.
    pub(crate) fn step_down(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
        reason: StepDown,
    ) {
        // A leader that has never reached its quorum in time must not be the first to try again.
        let commit_index = server.hard_state.commit_index;
        let has_served = self.as_leader().is_some_and(|leader| commit_index >= leader.term_start);
        let election_deadline = match reason {
            StepDown::QuorumLost if has_served => {
                server.config.draw_deadline_after_quorum_loss(context.moment)
            }
            StepDown::QuorumLost | StepDown::Resigned | StepDown::Removed => {
                server.config.draw_election_deadline(context.moment)
            }
        };
        self.change_to(context, Self::Follower(Follower::without_leader(election_deadline)));
    }

    /// Ends a candidacy that the membership no longer allows. Its deadline would otherwise stay due for ever.
    pub(crate) fn end_forbidden_candidacy(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) {
        if matches!(self, Self::PreCandidate(_) | Self::Candidate(_)) && !server.may_campaign() {
            self.end_candidacy(server, context);
        }
    }

    /// Stops being a candidate, in the same term.
    fn end_candidacy(&mut self, server: &ServerState, context: &mut Context<'_>) {
        let election_deadline = server.config.draw_election_deadline(context.moment);
        self.change_to(context, Self::Follower(Follower::without_leader(election_deadline)));
    }

    /// Follows `leader`, which leads the current term. Returns `None` if this term is known to
    /// have another leader, which only a faulty peer can cause.
    pub(crate) fn follow(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        leader: NodeId,
    ) -> Option<&mut Follower> {
        if !self.accepts_leader(server, context, leader) {
            return None;
        }
        let election_deadline = server.config.draw_election_deadline(context.moment);
        // Rule SC.6: if an AppendEntries is received from the new leader, convert to follower.
        if self.known_leader(server).is_none() {
            context.note(|| Note::Following { leader, term: server.hard_state.current_term });
            self.change_to(context, Self::Follower(Follower::without_leader(election_deadline)));
        }
        let Self::Follower(follower) = self else { return None };
        follower.leader = Some(leader);
        follower.heard_at = context.now();
        follower.election_deadline = election_deadline;
        follower.is_quiesced = false;
        server.promise_lease(leader, context.now());
        Some(follower)
    }

    /// Whether `leader` may be the leader of the current term, as far as this member knows.
    pub(crate) fn accepts_leader(
        &self,
        server: &ServerState,
        context: &mut Context<'_>,
        leader: NodeId,
    ) -> bool {
        let accepts = match self {
            Self::Follower(follower) => follower.leader.is_none_or(|known| known == leader),
            Self::PreCandidate(_) | Self::Candidate(_) => true,
            Self::Leader(_) => false,
        };
        if !accepts {
            let term = server.hard_state.current_term;
            context.note(|| Note::SecondLeader { term, from: leader });
        }
        accepts
    }

    /// Starts an election, with a pre-vote first if this is configured.
    pub(crate) fn campaign(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        if matches!(self, Self::Leader(_)) || !server.may_campaign() {
            return;
        }
        if let Some(until) = server.abstains_until(server.config.id, context.now()) {
            self.postpone_election(context, until);
            return;
        }
        // Rule PV.1: a candidate increments its term only if a majority would vote for it.
        if server.config.pre_vote {
            self.start_pre_vote(server, context);
        } else {
            self.start_election(server, context, false);
        }
    }

    /// A candidate also votes for itself. It must not do so while a lease may depend on its
    /// promise.
    fn postpone_election(&mut self, context: &mut Context<'_>, until: Time) {
        context.note(|| Note::ElectionPostponed);
        self.set_election_deadline(until);
    }

    fn set_election_deadline(&mut self, until: Time) {
        match self {
            Self::Follower(follower) => follower.election_deadline = until,
            Self::PreCandidate(candidacy) => candidacy.election_deadline = until,
            Self::Candidate(candidacy) => candidacy.election_deadline = until,
            Self::Leader(_) => {}
        }
    }

    /// Whether this member has heard from a leader within the minimum election timeout, so that
    /// it must refuse its vote to others (thesis §4.2.3). A leader hears from itself. If the
    /// known leader itself is the `requester`, it no longer leads, and may get the vote.
    pub(crate) fn hears_leader_other_than(
        &self,
        server: &ServerState,
        requester: NodeId,
        now: Time,
    ) -> bool {
        server.config.check_quorum
            && match self {
                Self::Follower(follower) => {
                    // Rule MC.5: a server with a current leader ignores vote requests.
                    follower.leader.is_some_and(|leader| leader != requester)
                        && (follower.is_quiesced
                            || now.since(follower.heard_at) < server.config.election_timeout_us)
                }
                Self::Leader(_) => true,
                Self::PreCandidate(_) | Self::Candidate(_) => false,
            }
    }

    /// The connection to `peer` was lost, usually because its process ended.
    pub(crate) fn disconnected(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        peer: NodeId,
    ) {
        server.mark_unreachable(peer);
        match self {
            Self::Follower(follower) if follower.leader == Some(peer) => {
                let mut election_deadline = follower.election_deadline;
                // With both settings on, a false alarm is harmless: no member increases its
                // term before a quorum has lost the leader as well.
                if server.config.pre_vote && server.config.check_quorum {
                    let early = server.config.draw_short_deadline(context.moment);
                    election_deadline = election_deadline.min(early);
                }
                context.note(|| Note::LeaderLost { leader: peer });
                self.change_to(
                    context,
                    Self::Follower(Follower::without_leader(election_deadline)),
                );
            }
            Self::Leader(leader) => leader.disconnected(server, peer, context.now()),
            _ => {}
        }
    }
}

impl Config {
    /// When to start an election if no message arrives from now on. The time is random, so that
    /// two members rarely start one at the same time (§5.2).
    pub(crate) fn draw_election_deadline(&self, moment: Moment) -> Time {
        let jitter = moment.random % self.election_jitter_us.saturating_add(1);
        // Members of a higher rank wait until those of a lower rank have had their chance.
        let span = self.election_jitter_us.saturating_add(self.heartbeat_interval_us);
        let rank_delay = span.saturating_mul(u64::from(self.election_rank));
        moment.now.after(self.abstention_us()).after(jitter).after(rank_delay)
    }

    /// Draws the election deadline of a member whose leader is known to be gone. The time is long
    /// enough for one of several members to be first, but short compared to the election timeout.
    fn draw_short_deadline(&self, moment: Moment) -> Time {
        let jitter = moment.random % (self.election_timeout_us / 20 + 1);
        let rank_delay =
            (self.election_timeout_us / 16).saturating_mul(u64::from(self.election_rank));
        moment.now.after(self.election_timeout_us / 200).after(jitter).after(rank_delay)
    }
}
