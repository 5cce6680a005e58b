//! The state of a member, as its driver may read it.

use crate::effect::Role;
use crate::log_terms::LogTerms;
use crate::membership::Membership;
use crate::progress::Progress;
use crate::raft::Raft;
use crate::roles::RoleState;
use crate::types::{Config, HardState, Index, NodeId, Position, Round, Term, Time};

impl Raft {
    /// The latest time for the next call of [`step`](Self::step) with
    /// [`Input::Wake`](crate::Input::Wake). `None` if no call is needed.
    pub fn deadline(&self) -> Option<Time> {
        match &self.role {
            RoleState::Follower(follower) => {
                let waits = !follower.is_quiesced
                    && (self.server.may_campaign() || follower.may_notify_voters(&self.server));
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
    pub fn next_heartbeat(&self) -> Option<Time> {
        let leader = self.role.as_leader()?;
        let sends_heartbeats = !leader.followers.is_empty() && !leader.quiescence.is_quiesced;
        sends_heartbeats.then_some(leader.heartbeat_due)
    }

    /// The ID of this member.
    pub fn id(&self) -> NodeId {
        self.server.config.id
    }

    /// The configuration of this member.
    pub fn config(&self) -> &Config {
        &self.server.config
    }

    /// The current role.
    pub fn role(&self) -> Role {
        self.role.kind()
    }

    /// The latest term that this member has seen.
    pub fn term(&self) -> Term {
        self.server.hard_state.current_term
    }

    /// The leader of this term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        self.role.known_leader(&self.server)
    }

    /// The highest index known to be committed.
    pub fn commit_index(&self) -> Index {
        self.server.hard_state.commit_index
    }

    /// The highest index that was handed out by [`Effect::Apply`](crate::Effect::Apply) or
    /// [`Effect::Restore`](crate::Effect::Restore) (or will be, by a `Restore` that waits for the
    /// disk).
    pub fn last_applied(&self) -> Index {
        self.server.last_applied
    }

    /// The last entry of the log, durable or not.
    pub fn last(&self) -> Position {
        self.server.log_terms.last()
    }

    /// The log is durable up to this index.
    pub fn durable_index(&self) -> Index {
        self.server.outbox.durable_index()
    }

    /// Whether all records of this member are durable.
    pub fn is_durable(&self) -> bool {
        self.server.outbox.is_idle()
    }

    /// The log.
    pub fn log_terms(&self) -> &LogTerms {
        &self.server.log_terms
    }

    /// The current membership: the newest membership in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.server.log_terms.membership()
    }

    /// The target of the transfer of leadership, if a transfer is in progress.
    pub fn transferring_to(&self) -> Option<NodeId> {
        self.role.as_leader()?.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// Term, vote and commit index, durable or not.
    pub fn hard_state(&self) -> HardState {
        self.server.hard_state
    }

    /// The progress of each follower, ordered by ID. Only a leader has followers.
    pub fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.role.as_leader().into_iter().flat_map(|leader| leader.followers.iter())
    }

    /// The first entry that followers may still need from the log of this leader. Only
    /// followers that answer are considered, and at most the last `catch_up_entries_max`
    /// entries, plus twice the entries by which a follower fell behind while it received a snapshot.
    /// Earlier entries need not be kept once a snapshot covers them. On members that
    /// do not lead, one past the end of the log.
    pub fn log_needed_from(&self, now: Time) -> Index {
        let needed = self.role.as_leader().map(|leader| leader.log_needed_from(&self.server, now));
        needed.unwrap_or(self.last().index.next())
    }

    /// Whether this member is the leader of a quiesced cluster. It sends no heartbeats until the
    /// next request.
    pub fn is_quiesced(&self) -> bool {
        self.role.as_leader().is_some_and(|leader| leader.quiescence.is_quiesced)
    }

    /// Whether this member leads and may, at `now` by its own clock, answer reads without
    /// asking other members. This is for checks. To read, call [`step`](Self::step) with
    /// [`Input::Read`](crate::Input::Read).
    pub fn has_lease(&self, now: Time) -> bool {
        self.role.as_leader().is_some_and(|leader| leader.holds_lease(&self.server, now))
    }

    /// Whether this member follows a leader that has quiesced, and so expects no heartbeats.
    pub fn is_quiesced_follower(&self) -> bool {
        matches!(&self.role, RoleState::Follower(follower) if follower.is_quiesced)
    }

    /// Whether the member may vote. After the loss of its disk, it may not until it is re-admitted.
    pub fn may_vote(&self) -> bool {
        self.server.may_vote()
    }

    /// When the last quiescence of this leader has ended.
    pub fn woke_at(&self) -> Option<Time> {
        self.role.as_leader()?.woke_at
    }

    /// The newest round that this member has opened as leader.
    pub fn round(&self) -> Round {
        self.role.as_leader().map_or(Round(0), |leader| leader.round)
    }

    /// The newest round that `id` has answered, if a transfer or a change may rely on that follower now.
    pub fn answered_round(&self, id: NodeId, now: Time) -> Option<Round> {
        let leader =
            self.role.as_leader().filter(|leader| leader.has_answered(id, &self.server, now))?;
        leader.followers.get(id).map(|progress| progress.round_heard)
    }
}
