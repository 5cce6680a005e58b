//! A member of a group: the state of Figure 2, and the only entry point to it.

use crate::effect::{Effect, Effects, Role};
use crate::input::Input;
use crate::log_terms::LogTerms;
use crate::membership::Membership;
use crate::message::Message;
use crate::note::Note;
use crate::outbox::{Outbox, Promise, Waiting};
use crate::progress::Progress;
use crate::roles::RoleState;
use crate::rpc::lease::LeasePromise;
use crate::types::{Config, HardState, Index, Moment, NodeId, Position, Term, Ticket, Time, Zone};
use alloc::collections::{BTreeMap, BTreeSet};
use core::iter;

/// A member of a Raft group.
///
/// Pass every [`Input`] to [`step`](Self::step), and execute the [`Effect`]s in order. Call it
/// with [`Input::Wake`] when [`deadline`](Self::deadline) has passed. Members are
/// deterministic: equal members with equal inputs remain equal. They can be cloned, hashed and
/// compared.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Raft {
    pub(crate) config: Config,
    /// Persistent state on all servers: current_term and voted_for. commit_index, which is
    /// volatile in the paper, is stored with them.
    pub(crate) hard_state: HardState,
    /// Persistent state on all servers: the log.
    pub(crate) log_terms: LogTerms,
    /// Volatile state on all servers: the highest index that was handed out to be applied.
    pub(crate) last_applied: Index,
    pub(crate) role: RoleState,
    pub(crate) outbox: Outbox,
    /// The incarnation of the disk, if it replaces a lost one.
    pub(crate) replacement: Option<u64>,
    /// Whether the host has reported that the disk does not respond.
    pub(crate) disk_stalled: bool,
    /// With leases: the promise to support only one leader for a while.
    pub(crate) lease_promise: Option<LeasePromise>,
    /// How long a promise from before the restart may last, by this member's clock.
    pub(crate) prior_promise_us: u64,
    /// With leases: the peers that make no promise, or one that is too short for a lease of
    /// this member.
    pub(crate) peers_without_promise: BTreeSet<NodeId>,
    /// Peers whose connection was lost, or that stopped sending heartbeats as the leader, and
    /// from which no message has arrived since (`witnesses.rs`).
    pub(crate) unreachable: BTreeSet<NodeId>,
    /// The zones that the peers have reported. `None` for a peer that lost its disk.
    pub(crate) zones: BTreeMap<NodeId, Option<Zone>>,
}

/// The time of a step, and the buffer for its effects.
pub(crate) struct Context<'a> {
    pub(crate) moment: Moment,
    effects: &'a mut Effects,
    /// Role, term and leader at the beginning of the step, if they may have changed since.
    previous: Option<LeaderView>,
}

/// Role, term and leader, as reported by `RoleChanged`.
pub(crate) type LeaderView = (Role, Term, Option<NodeId>);

impl Context<'_> {
    pub(crate) fn now(&self) -> Time {
        self.moment.now
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// The same for the effects that occur with every entry. The effect is constructed in
    /// place, because it is large and expensive to move.
    #[inline]
    pub(crate) fn effect_with(&mut self, effect: impl FnOnce() -> Effect) {
        self.effects.list.extend(iter::once_with(effect));
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.effect(Effect::Send { to, message });
    }

    /// Must be called before role, term or leader change, with their previous values.
    pub(crate) fn record_previous(&mut self, leader_view: LeaderView) {
        self.previous.get_or_insert(leader_view);
    }

    /// Records a decision, if notes are enabled.
    pub(crate) fn note(&mut self, note: impl FnOnce() -> Note) {
        if let Some(notes) = &mut self.effects.notes {
            notes.push(note());
        }
    }
}

impl Raft {
    /// Processes an input.
    ///
    /// The effects are appended to `effects`, which is not cleared. No message of a peer causes
    /// a panic, unless it proves that safety is already violated (a leader that truncates
    /// committed entries).
    // Inlined, because most callers know the kind of input at compile time.
    #[inline(always)]
    pub fn step(&mut self, moment: Moment, input: Input, effects: &mut Effects) {
        let context = &mut Context { moment, effects, previous: None };
        match input {
            // The inputs that occur with every entry.
            Input::Receive { from, ref message } => self.step_received(context, from, message),
            Input::Persisted { ticket } => self.step_persisted(context, ticket),
            Input::Sent { to, term, last, bytes } => {
                if self.sent(to, term, last, bytes) {
                    self.replicate(context);
                }
                // This input has no other consequences.
            }
            input => self.step_otherwise(context, input),
        }
    }

    fn step_received(&mut self, context: &mut Context<'_>, from: NodeId, message: &Message) {
        self.receive(context, from, message);
        self.finish(context);
    }

    fn step_persisted(&mut self, context: &mut Context<'_>, ticket: Ticket) {
        self.persisted(context, ticket);
        self.finish(context);
    }

    /// Processes the less frequent inputs.
    fn step_otherwise(&mut self, context: &mut Context<'_>, input: Input) {
        let ends_quiescence = !matches!(
            input,
            Input::Wake | Input::Promises { .. } | Input::Located { .. } | Input::Compacted { .. }
        );
        if ends_quiescence {
            self.wake_up(context.moment);
        }
        match input {
            Input::Propose { count } => self.propose(context, count),
            Input::Wake => self.wake(context),
            Input::ChangeMembership { changes, forced } => {
                self.change_membership(context, &changes, forced);
            }
            Input::TransferLeadership { to, deadline } => {
                self.transfer_leadership(context, to, deadline);
            }
            Input::DiskStalled => self.disk_stalled(context),
            Input::DiskRecovered => self.disk_recovered(context),
            Input::Paused => self.paused(context),
            Input::Promises { peer, promise_us } => self.promised_by(peer, promise_us),
            Input::Located { peer, zone } => self.located(context, peer, zone),
            Input::Read { id, deadline } => self.read(context, id, deadline),
            Input::Unreadable { to, term } => self.unreadable(to, term),
            Input::SnapshotSent { to, term, outcome } => {
                self.snapshot_sent(context, self.config.id, (to, term), outcome);
            }
            Input::SnapshotProgress { to, term, snapshot, received } => {
                let me = self.config.id;
                self.snapshot_progress(context, me, (to, term), (snapshot, received));
            }
            Input::Compacted { through } => self.compacted(through),
            Input::Disconnected { peer } => self.disconnected(context, peer),
            Input::PromoteWhenReady { learners } => self.promote_when_ready(context, learners),
            Input::Campaign => self.campaign(context),
            Input::Forwarded => {}
            Input::Receive { .. } | Input::Persisted { .. } | Input::Sent { .. } => {
                unreachable!("`step` has processed these")
            }
        }
        self.finish(context);
    }

    /// The latest time for the next call of [`step`](Self::step) with [`Input::Wake`]. `None`
    /// if no call is needed.
    pub fn deadline(&self) -> Option<Time> {
        match &self.role {
            RoleState::Follower(follower) => {
                let waits =
                    !follower.is_quiesced && (self.may_campaign() || self.may_notify_voters());
                let election = waits.then_some(follower.election_deadline);
                let read = follower.reads.iter().map(|read| read.deadline).min();
                election.into_iter().chain(read).min()
            }
            RoleState::PreCandidate(candidacy) => Some(candidacy.election_deadline),
            RoleState::Candidate(candidacy) => Some(candidacy.election_deadline),
            RoleState::Leader(leader) => {
                let heartbeat = self.next_heartbeat();
                let transfer = leader.transfer.as_ref().map(|transfer| transfer.deadline);
                heartbeat.into_iter().chain(transfer).chain(leader.reads.deadline()).min()
            }
        }
    }

    /// When the next heartbeat is due. `None` if this member sends none.
    #[inline]
    pub fn next_heartbeat(&self) -> Option<Time> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let sends_heartbeats = !leader.followers.is_empty() && !leader.quiescence.is_quiesced;
        sends_heartbeats.then_some(leader.heartbeat_due)
    }

    /// Checks all deadlines.
    fn wake(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let election_deadline = match &mut self.role {
            RoleState::Follower(follower) => {
                follower.refuse_expired_reads(context);
                if follower.is_quiesced {
                    return;
                }
                follower.election_deadline
            }
            RoleState::PreCandidate(candidacy) => candidacy.election_deadline,
            RoleState::Candidate(candidacy) => candidacy.election_deadline,
            RoleState::Leader(leader) => {
                let heartbeat_due = leader.heartbeat_due;
                leader.reads.refuse_expired(context);
                self.check_transfer_deadline(context);
                if now >= heartbeat_due && !self.is_quiesced() {
                    self.heartbeat(context);
                }
                return;
            }
        };
        if now >= election_deadline {
            // Rule SF.2: if the election timeout passes without an AppendEntries from the current
            // leader and without a vote for a candidate, convert to candidate.
            // Rule SC.7: if the election timeout passes, start a new election.
            self.mark_leader_unreachable();
            self.campaign(context);
            self.notify_voters(context);
        }
    }

    /// All records up to `ticket` are durable. Releases the promises that waited for them.
    #[inline]
    fn persisted(&mut self, context: &mut Context<'_>, ticket: Ticket) {
        self.outbox.complete(ticket);
        if self.outbox.is_due() {
            self.release_promises(context);
        }
        self.advance_commit_index(context);
    }

    /// Releases the promises that are due. Messages and votes of earlier terms are discarded:
    /// they are still true, but no longer useful.
    #[inline(never)]
    fn release_promises(&mut self, context: &mut Context<'_>) {
        while let Some(Waiting { term, promise }) = self.outbox.take_due() {
            match promise {
                Promise::Restore { snapshot } => context.effect(Effect::Restore { snapshot }),
                _ if term != self.hard_state.current_term => {}
                Promise::Message { to, message } => context.send(to, message),
                Promise::OwnVote => self.count_vote(context, self.config.id),
            }
        }
    }

    /// The end of every step. The order matters: the record comes first, then the messages that
    /// need not wait for it.
    #[inline(always)]
    fn finish(&mut self, context: &mut Context<'_>) {
        if context.previous.is_some() {
            self.report_role_change(context);
        }
        if self.outbox.has_draft() {
            self.write_draft(context);
        }
        // Promises that depend on no record in flight are due at once.
        self.outbox.hold_promises();
        if self.outbox.is_due() {
            self.release_promises(context);
        }
        if matches!(self.role, RoleState::Leader(_)) {
            self.hand_over(context);
            self.serve_reads(context);
            self.replicate(context);
        }
        self.apply_committed(context);
    }

    /// Asks the host to write the record of this step.
    #[inline(never)]
    fn write_draft(&mut self, context: &mut Context<'_>) {
        let last = self.log_terms.last().index;
        context.effect(Effect::Persist(self.outbox.seal(self.hard_state, last)));
    }

    /// Reports role, term and leader, if the step changed one of them.
    #[cold]
    fn report_role_change(&self, context: &mut Context<'_>) {
        let (role, term, leader) = self.leader_view();
        if context.previous.take() != Some((role, term, leader)) {
            context.effect(Effect::RoleChanged { role, term, leader });
        }
    }

    pub(crate) fn leader_view(&self) -> LeaderView {
        let (role, leader) = match &self.role {
            RoleState::Follower(follower) => (Role::Follower, follower.leader),
            RoleState::PreCandidate(_) => (Role::PreCandidate, None),
            RoleState::Candidate(_) => (Role::Candidate, None),
            RoleState::Leader(_) => (Role::Leader, Some(self.config.id)),
        };
        (role, self.hard_state.current_term, leader)
    }
}

/// The state of a member, for the host.
impl Raft {
    /// The ID of this member.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The configuration of this member.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The current role.
    pub fn role(&self) -> Role {
        self.leader_view().0
    }

    /// The latest term that this member has seen.
    pub fn term(&self) -> Term {
        self.hard_state.current_term
    }

    /// The leader of this term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader_view().2
    }

    /// The highest index known to be committed.
    pub fn commit_index(&self) -> Index {
        self.hard_state.commit_index
    }

    /// The highest index that was handed out by [`Effect::Apply`] or [`Effect::Restore`] (or
    /// will be, by a `Restore` that waits for the disk).
    pub fn last_applied(&self) -> Index {
        self.last_applied
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> Position {
        self.log_terms.last()
    }

    /// The log is durable up to this index.
    pub fn durable_index(&self) -> Index {
        self.outbox.durable_index()
    }

    /// Whether all records of this member are durable.
    pub fn is_durable(&self) -> bool {
        self.outbox.is_idle()
    }

    /// The log.
    pub fn log_terms(&self) -> &LogTerms {
        &self.log_terms
    }

    /// The current membership: the newest one in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.log_terms.membership()
    }

    /// The target of the transfer of leadership, if one is in progress.
    pub fn transferring_to(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Leader(leader) => leader.transfer.as_ref().map(|transfer| transfer.to),
            _ => None,
        }
    }

    /// Term, vote and commit index, durable or not.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The progress of each follower, ordered by ID. Only a leader has followers.
    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        let leader = match &self.role {
            RoleState::Leader(leader) => Some(leader),
            _ => None,
        };
        leader.into_iter().flat_map(|leader| leader.followers.iter())
    }
}
