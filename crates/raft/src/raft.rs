//! A member of a cluster: the state of Figure 2, and the only entry point to it.

use crate::change::ChangeRefusal;
use crate::context::Context;
use crate::effect::{Effect, Effects, Refusal, Role, TransferRefusal};
use crate::input::Input;
use crate::message::DelegateReport;
use crate::outbox::{Promise, Waiting};
use crate::roles::RoleState::{self, Candidate, Follower, Leader, PreCandidate};
use crate::roles::{StepDown, refuse_change, refuse_transfer};
use crate::server_state::ServerState;
use crate::types::{Moment, NodeId, Term};

/// A member of a Raft cluster.
///
/// Pass every [`Input`] to [`step`](Self::step), and execute the [`Effect`]s in order. Call it
/// with [`Input::Wake`] when [`deadline`](Self::deadline) has passed. Members are
/// deterministic: equal members with equal inputs remain equal. They can be cloned, hashed and
/// compared.
///
/// # Examples
///
/// The smallest driver: a cluster of one member, whose disk completes each write at once.
///
/// ```
/// use driftless_raft::*;
///
/// /// Runs a step and the steps that follow from it. Returns the last index to apply.
/// fn drive(member: &mut Raft, moment: Moment, input: Input) -> Option<Index> {
///     let (mut inputs, mut to_apply) = (std::collections::VecDeque::from([input]), None);
///     while let Some(input) = inputs.pop_front() {
///         let mut effects = Effects::new();
///         member.step(moment, input, &mut effects);
///         for effect in effects.list {
///             match effect {
///                 Effect::Persist(Persist { ticket, .. }) => {
///                     // A real driver writes and syncs the record first.
///                     inputs.push_back(Input::Persisted { ticket });
///                 }
///                 Effect::Apply { through } => to_apply = Some(through),
///                 _ => {}
///             }
///         }
///     }
///     to_apply
/// }
///
/// let moment = Moment { now: Time(0), random: 0 };
/// let restored = Restored::of(Membership::of([NodeId(1)]));
/// let mut member = Raft::new(Config::new(NodeId(1)), restored, moment)?;
///
/// // The only voter elects itself at once. It commits a no-op entry, and then two commands.
/// assert_eq!(drive(&mut member, moment, Input::Wake), Some(Index(1)));
/// assert_eq!(member.role(), Role::Leader);
/// assert_eq!(drive(&mut member, moment, Input::Propose { count: 2 }), Some(Index(3)));
/// # Ok::<(), RestartError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    pub(crate) server: ServerState,
    pub(crate) role: RoleState,
}

impl Raft {
    /// Processes an input.
    ///
    /// The effects are appended to `effects`, which is not cleared. No message of a peer causes
    /// a panic, unless it proves that safety is already violated (a leader that truncates
    /// committed entries).
    pub fn step(&mut self, moment: Moment, input: Input, effects: &mut Effects) {
        let context = &mut Context { moment, effects };
        let before = self.leader_view();
        let only_informs = input.only_informs();
        let only_replicates = matches!(input, Input::Sent { .. });
        if !only_informs && self.role.wakes_up_for(&input) {
            self.role.wake_up(&self.server.config, moment);
        }
        if let Err(reason) = self.handle(context, input) {
            self.role.step_down(&self.server, context, reason);
        }
        if !only_informs && !only_replicates {
            self.finish(context, before);
        }
    }

    /// Passes an input to its handler in the current role.
    fn handle(&mut self, context: &mut Context<'_>, input: Input) -> Result<(), StepDown> {
        let Self { server, role } = self;
        let (current_term, leader) = (server.hard_state.current_term, role.known_leader(server));
        match (&mut *role, input) {
            (_, Input::Receive { from, message }) => self.receive(context, from, &message)?,
            (_, Input::Wake) => self.wake(context)?,
            (_, Input::Campaign) => role.campaign(server, context),
            (_, Input::Read { id, deadline }) => role.read(&server.config, context, id, deadline),
            (_, Input::Compacted { through }) => role.compacted(server, through),
            (_, Input::Disconnected { peer }) => role.disconnected(server, context, peer),
            (_, Input::DiskStalled) => role.disk_stalled(server, context),
            (_, Input::DiskRecovered) => role.disk_recovered(server, context),
            (_, Input::SnapshotProgress { to, term, snapshot, received }) => {
                let report = DelegateReport::Progress { snapshot, received };
                self.snapshot_reported(context, term, to, report);
            }
            (_, Input::SnapshotSent { to, term, outcome }) => {
                self.snapshot_reported(context, term, to, DelegateReport::Ended(outcome));
            }

            // Inputs that only inform a server.
            (_, Input::Connected(peers)) => server.connected = Some(peers),
            (_, Input::TooOld(peers)) => server.too_old = peers,
            (_, Input::Promotion(promotion)) => server.config.promotion = promotion,
            (_, Input::AllowForRetransmissions) => {
                server.retransmission_us = server.config.election_timeout_us;
            }
            (_, Input::WriteHardState) => server.outbox.write_hard_state(),

            // Inputs for all servers that have a further consequence on a leader.
            (_, Input::Persisted { ticket }) => {
                server.outbox.complete(ticket);
                self.release_promises(context);
                if let Leader(leader) = &mut self.role {
                    leader.advance_commit_index(&mut self.server, context)?;
                }
            }
            (role, Input::Located { peer, zone }) => {
                server.locate(peer, zone);
                if let Leader(leader) = role {
                    leader.advance_commit_index(server, context)?;
                }
            }
            (role, Input::Paused) => {
                server.renew_lease_promise(context);
                if let Leader(leader) = role {
                    leader.paused(context);
                }
            }
            (role, Input::Promises { peer, promise_us }) => {
                if server.promised_by(peer, promise_us)
                    && let Leader(leader) = role
                {
                    // The earlier responses of the peer were sent without this promise.
                    leader.drop_lease();
                }
            }

            // Inputs for the leader.
            (_, Input::Propose { count: 0 }) => panic!("a proposal without entries"),
            (Leader(leader), Input::Propose { count }) => leader.propose(server, context, count),
            (Leader(leader), Input::ChangeMembership { changes, forced }) => {
                leader.change_membership(server, context, &changes, forced);
            }
            (Leader(leader), Input::TransferLeadership { to, deadline }) => {
                leader.transfer_leadership(server, context, to, deadline);
            }
            (Leader(leader), Input::PromoteWhenReady { learners }) => {
                leader.to_promote = learners;
                leader.promote_learners(server, context);
            }
            (Leader(leader), Input::Sent { to, term, last, bytes }) if term == current_term => {
                if leader.sent(server, to, last, bytes) {
                    leader.replicate(server, context);
                }
            }
            (Leader(leader), Input::Unreadable { to, term }) if term == current_term => {
                leader.unreadable(to);
            }
            (Leader(leader), Input::Successors(order)) => leader.successors = order,
            (Leader(leader), Input::Resign) => leader.resigns = true,

            // The other roles refuse or ignore the inputs for leaders.
            (_, Input::Propose { .. }) => {
                context.effect(Effect::Refuse { reason: Refusal::NotLeader { leader } });
            }
            (_, Input::ChangeMembership { .. }) => {
                refuse_change(context, ChangeRefusal::NotLeader { leader });
            }
            (_, Input::TransferLeadership { .. }) => {
                refuse_transfer(context, TransferRefusal::NotLeader { leader });
            }
            (
                _,
                Input::PromoteWhenReady { .. }
                | Input::Sent { .. }
                | Input::Unreadable { .. }
                | Input::Successors(_)
                | Input::Resign
                | Input::Forwarded,
            ) => {}
        }
        Ok(())
    }

    /// Checks all deadlines.
    fn wake(&mut self, context: &mut Context<'_>) -> Result<(), StepDown> {
        let Self { server, role } = self;
        let election_deadline = match role {
            Follower(follower) => {
                follower.refuse_expired_reads(context);
                if follower.is_quiesced {
                    return Ok(());
                }
                follower.election_deadline
            }
            PreCandidate(candidacy) => candidacy.election_deadline,
            Candidate(candidacy) => candidacy.election_deadline,
            Leader(leader) => return leader.wake(server, context),
        };

        if context.now() >= election_deadline && !role.waits_for_own_vote(server, context) {
            if let Some(leader) = role.known_leader(server) {
                server.mark_unreachable(leader);
            }
            // Rule SF.2: if the election timeout passes without an AppendEntries from the current
            // leader and without a vote for a candidate, convert to candidate.
            // Rule SC.7: if the election timeout passes, start a new election.
            role.campaign(server, context);
            if let Follower(follower) = role {
                follower.notify_voters(server, context);
            }
        }
        Ok(())
    }

    /// The driver reports on a snapshot that it sends to `to`, as leader or on the leader's behalf.
    fn snapshot_reported(
        &mut self,
        context: &mut Context<'_>,
        term: Term,
        to: NodeId,
        report: DelegateReport,
    ) {
        let Self { server, role } = self;
        match role {
            Leader(leader) if term == server.hard_state.current_term => {
                leader.on_snapshot_report(server, server.config.id, to, report, context.now());
            }
            Follower(follower) => follower.report_delegated(context, term, to, report),
            _ => {}
        }
    }

    /// Releases the promises that are due. Messages and votes of earlier terms are discarded:
    /// they are still true, but no longer useful.
    fn release_promises(&mut self, context: &mut Context<'_>) {
        let Self { server, role } = self;
        while let Some(Waiting { term, promise }) = server.outbox.take_due() {
            match promise {
                Promise::Restore { snapshot } => context.effect(Effect::Restore { snapshot }),
                _ if term != server.hard_state.current_term => {}
                Promise::Message { to, message } => context.send(to, message),
                Promise::OwnVote => {
                    if let Candidate(candidacy) = role
                        && candidacy.count_vote(server, server.config.id)
                    {
                        role.become_leader(server, context);
                    }
                }
            }
        }
    }

    /// The end of a step. The order matters: the record comes first, then the messages that need
    /// not wait for it.
    fn finish(&mut self, context: &mut Context<'_>, before: LeaderView) {
        let view @ LeaderView { role, term, leader } = self.leader_view();
        if view != before {
            context.effect(Effect::RoleChanged { role, term, leader });
        }

        let ServerState { outbox, hard_state, log_terms, .. } = &mut self.server;
        if let Some(record) = outbox.seal(*hard_state, log_terms.last().index) {
            context.effect(Effect::Persist(record));
        }
        // Promises that depend on no record in flight are due at once.
        outbox.hold_promises();
        self.release_promises(context);

        if let Leader(leader) = &mut self.role
            && let Err(reason) = leader.finish_step(&self.server, context)
        {
            self.role.step_down(&self.server, context, reason);
        }
        self.server.apply_committed(context);
    }

    fn leader_view(&self) -> LeaderView {
        LeaderView { role: self.role(), term: self.term(), leader: self.leader() }
    }
}

/// Role, term and leader, as reported by `RoleChanged`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct LeaderView {
    role: Role,
    term: Term,
    leader: Option<NodeId>,
}
