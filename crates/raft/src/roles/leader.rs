//! Leaders (Figure 2, Rules for Servers). `replicate.rs` sends the entries, and `commit.rs`
//! commits them.

use crate::context::Context;
use crate::effect::{Effect, Refusal, Source};
use crate::note::Note;
use crate::progress::{OUT_OF_SYNC, Progress};
use crate::roles::read_queue::ReadQueue;
use crate::roles::{Followers, RoleState};
use crate::runs::TermRange;
use crate::server_state::ServerState;
use crate::types::{Index, NodeId, Position, Round, Time};
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The reason why the leader must become a follower. Its methods cannot change the role, because they
/// borrow its state. They return this value instead, and `Raft::step` changes the role.
#[derive(Clone, Copy)]
pub(crate) enum StepDown {
    /// No quorum has answered for an election timeout.
    QuorumLost,
    /// The driver wants another member to lead.
    Resigned,
    /// The committed membership does not have the leader as a voter.
    Removed,
}

/// State of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    /// The first entry of its term: the no-op entry that it appended after its election.
    pub(crate) term_start: Index,
    /// All other members.
    pub(crate) followers: Followers,
    /// The newest round.
    pub(crate) round: Round,
    /// The recent heartbeats and when they were sent, oldest first.
    pub(crate) heartbeats: VecDeque<(Round, Time)>,
    /// When the next heartbeat is due.
    pub(crate) heartbeat_due: Time,
    /// The transfer of leadership, if one is in progress.
    pub(crate) transfer: Option<Transfer>,
    /// Only responses to this round and later ones count towards a lease.
    pub(crate) lease_from: Round,
    /// Whether this leader has told another member to start an election, and thereby gave up
    /// its lease.
    pub(crate) lease_forfeited: bool,
    /// Reads that wait until a quorum confirms that this member is still the leader.
    pub(crate) reads: ReadQueue,
    /// Whether the cluster is idle, and since when.
    pub(crate) quiescence: Quiescence,
    /// When the last quiescence ended. The followers had nothing to answer until then.
    pub(crate) woke_at: Option<Time>,
    /// The learners that the driver wants to be promoted as soon as they have caught up.
    pub(crate) to_promote: Vec<NodeId>,
    /// The voters that the driver prefers as the next leader, the best first.
    pub(crate) successors: Vec<NodeId>,
    /// Whether the driver has told this leader to step down.
    pub(crate) resigns: bool,
}

/// A transfer of leadership that is in progress (`transfer.rs`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// When to abort the transfer.
    pub(crate) deadline: Time,
    /// Whether the target was told to start an election since the last heartbeat.
    pub(super) timeout_now_sent: bool,
    /// Whether this member steps down even if the transfer fails.
    pub(crate) steps_down: bool,
}

impl Transfer {
    pub(super) fn new(to: NodeId, deadline: Time, steps_down: bool) -> Self {
        Self { to, deadline, timeout_now_sent: false, steps_down }
    }
}

/// Whether the cluster of a leader is idle (`quiesce.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Quiescence {
    /// The end of the log when the cluster was last active.
    pub(super) last: Index,
    /// When the cluster was last active.
    pub(crate) since: Time,
    /// Whether the cluster is quiesced.
    pub(crate) is_quiesced: bool,
}

impl Quiescence {
    pub(crate) fn new(now: Time) -> Self {
        Self { last: Index(0), since: now, is_quiesced: false }
    }
}

impl RoleState {
    /// Becomes the leader, and appends a no-op entry. Only entries of its own term tell a
    /// leader what is committed (§8), and reads wait for that.
    pub(crate) fn become_leader(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        let now = context.now();
        let term = server.hard_state.current_term;
        let last = server.log_terms.last().index;
        let followers = server
            .log_terms
            .membership()
            .iter()
            .filter(|&id| id != server.config.id)
            .map(|id| {
                let heartbeats_missed =
                    if server.unreachable.contains(&id) { OUT_OF_SYNC } else { 0 };
                (id, Progress { heartbeats_missed, ..Progress::new(last, now) })
            })
            .collect();
        let mut leader = Leader {
            term_start: last.next(),
            followers,
            round: Round(0),
            heartbeats: VecDeque::new(),
            heartbeat_due: now,
            transfer: None,
            lease_from: Round(0),
            lease_forfeited: false,
            reads: ReadQueue::default(),
            quiescence: Quiescence::new(now),
            woke_at: None,
            to_promote: Vec::new(),
            successors: Vec::new(),
            resigns: false,
        };

        context.note(|| Note::Elected { term });
        server.append_own(1, Source::Noop);
        // Rule SL.1: upon election, send a heartbeat to each server.
        leader.heartbeat(server, context);
        self.change_to(context, Self::Leader(leader));
    }
}

impl Leader {
    /// Checks all deadlines.
    pub(crate) fn wake(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        self.reads.refuse_expired(context);
        self.check_resignation(server, context)?;
        self.check_transfer_deadline(server, context)?;
        if context.now() >= self.heartbeat_due && !self.quiescence.is_quiesced {
            self.check_quorum(server, context)?;
            self.heartbeat(server, context);
        }
        Ok(())
    }

    /// Steps down if no quorum has answered for an election timeout.
    fn check_quorum(
        &self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        let heard_quorum = self.hears_quorum(server, context.now());
        // Rule CQ.1: a leader that has not heard from a quorum for an election timeout steps down.
        if server.config.check_quorum && !heard_quorum {
            context.note(|| Note::QuorumLost { term: server.hard_state.current_term });
            return Err(StepDown::QuorumLost);
        }
        Ok(())
    }

    /// Opens a round for all followers, unless the cluster can quiesce.
    fn heartbeat(&mut self, server: &ServerState, context: &mut Context<'_>) {
        let (now, timeout) = (context.now(), server.config.election_timeout_us);
        self.stop_stalled_snapshots(server, context);
        self.time_learners(server);
        if server.disk_stalled {
            self.transfer_to_best_follower(server, context);
        }
        if self.try_quiesce(server, context) {
            return;
        }

        // Rule SL.2: repeat heartbeats during idle periods to prevent election timeouts.
        let round = self.open_round();
        let has_witnesses = !server.log_terms.membership().witnesses.is_empty();
        for (_, progress) in self.followers.iter_mut() {
            progress.round_due = round;
            progress.heartbeats_missed =
                progress.heartbeats_missed.saturating_add(u32::from(has_witnesses));
        }

        self.heartbeats.push_back((round, now));
        self.heartbeats.retain(|&(_, sent)| now.since(sent) < timeout);
        self.heartbeat_due = now.after(server.config.heartbeat_interval_us);
    }

    /// Appends entries for clients.
    pub(crate) fn propose(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        count: u64,
    ) {
        // Rule LT.1: during a transfer, the leader accepts no commands.
        if let Some(transfer) = &self.transfer {
            // Otherwise the transfer target might never catch up (thesis §3.10).
            let reason = Refusal::Transferring { to: transfer.to };
            context.effect(Effect::Refuse { reason });
            return;
        }

        // Rule SL.3: if a command is received from a client, append an entry to the local log.
        // The driver responds after the entry is applied.
        let first = server.append_own(count, Source::Proposal);
        context.effect(Effect::Accept { first, count });
    }

    /// Sends what has become due in this step.
    pub(crate) fn finish_step(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        self.send_timeout_now(server, context)?;
        self.confirm_reads(server, context);
        self.replicate(server, context);
        Ok(())
    }

    /// The connection to `peer` was lost.
    pub(crate) fn disconnected(&mut self, server: &ServerState, peer: NodeId, now: Time) {
        if let Some(progress) = self.followers.get_mut(peer) {
            if !server.log_terms.membership().witnesses.is_empty() {
                progress.heartbeats_missed = OUT_OF_SYNC;
            }
            progress.pause();
            self.reads.retry_now(now);
        }
        self.delegate_lost(server, peer);
    }

    /// Opens a round. The followers whose response it needs are sent a message with its number.
    /// Other followers may be sent one, too.
    pub(crate) fn open_round(&mut self) -> Round {
        self.round = Round(self.round.0 + 1);
        self.round
    }

    /// A follower answered `round` in this term.
    pub(crate) fn heard(&mut self, from: NodeId, round: Round, now: Time) {
        let Some(progress) = self.followers.get_mut(from) else { return };
        if round <= progress.round_heard || round > self.round {
            return;
        }
        progress.round_heard = round;
        // Rule CQ.2: an answer counts from its arrival, however long it has travelled.
        progress.active_at = now;
        // A round between two heartbeats counts as sent at the time of the earlier heartbeat.
        // An earlier time than the real one is safe; a later one is not.
        let newest = self.heartbeats.iter().rev().find(|(sent, _)| *sent <= round);
        if let Some(&(_, at)) = newest {
            progress.heard_at = progress.heard_at.max(at);
        }
    }
}

impl ServerState {
    /// Appends `count` entries of the current term, and returns the position of the first.
    pub(super) fn append_own(&mut self, count: u64, source: Source) -> Position {
        let first = self.log_terms.last().index.next();
        let term = self.hard_state.current_term;
        let run = TermRange { term, first, last: Index(first.0 + count - 1) };
        self.log_terms.append(run);
        self.outbox.write_run(run, source);
        Position { term, index: first }
    }
}
