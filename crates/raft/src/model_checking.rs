//! Private state of a member, for a model checker. Beyond Figure 2.
//!
//! This module exists only with the feature `model-checking`, which only `crates/simulator/checker` enables. A
//! checker needs it for two purposes. First, members that will behave alike must
//! compare as equal: see [`Raft::normalize`], and [`Raft::rebase`] for their times. Second, a
//! checker shows that it finds violations by breaking rules of the algorithm on purpose: see
//! [`Raft::state_mut`].

use crate::log_terms::LogTerms;
use crate::message::Message;
use crate::outbox::{Outbox, Promise, Waiting};
use crate::progress::{OUT_OF_SYNC, Progress};
use crate::raft::Raft;
use crate::roles::{Leader, RoleState};
use crate::types::{Config, HardState, Index, NodeId, Round, Term, Ticket, Time};
use alloc::vec::Vec;
use core::mem;

/// State that a checker reads, and the normalization of members that behave alike.
impl Raft {
    /// Whether this member may start an election.
    pub fn can_campaign(&self) -> bool {
        self.server.may_campaign()
    }

    /// Whether this member may vote. After the loss of its disk, it may not until it is
    /// re-admitted.
    pub fn can_vote(&self) -> bool {
        self.server.may_vote()
    }

    /// The members that voted for this candidate, or granted it a pre-vote. Empty on other members.
    pub fn votes(&self) -> impl Iterator<Item = NodeId> {
        let votes = match &self.role {
            RoleState::PreCandidate(candidacy) => Some(&candidacy.pre_votes),
            RoleState::Candidate(candidacy) => Some(&candidacy.votes),
            RoleState::Follower(_) | RoleState::Leader(_) => None,
        };
        votes.into_iter().flatten().copied()
    }

    /// When this member starts an election, unless it hears from a leader before.
    pub fn election_deadline(&self) -> Option<Time> {
        let deadline = match &self.role {
            RoleState::Follower(follower) => follower.election_deadline,
            RoleState::PreCandidate(candidacy) => candidacy.election_deadline,
            RoleState::Candidate(candidacy) => candidacy.election_deadline,
            RoleState::Leader(_) => return None,
        };
        self.server.may_campaign().then_some(deadline)
    }

    /// With leases: until when this member supports no other candidate than its leader.
    pub fn promised_until(&self) -> Option<Time> {
        self.server.lease_promise.map(|promise| promise.until)
    }

    /// When this leader sends its next heartbeat.
    pub fn heartbeat_due(&self) -> Option<Time> {
        Some(self.role.as_leader()?.heartbeat_due)
    }

    /// When this leader asks more followers to confirm its reads, because those that it
    /// asked have not answered.
    pub fn read_retry_due(&self) -> Option<Time> {
        self.role.as_leader()?.reads.retry_at()
    }

    /// Removes differences that have no effect. Numbers the records in flight from 1, and
    /// discards messages of earlier terms that wait for them. With `sent_once`, keeps only one
    /// of several equal messages that wait. Must be called between steps. Returns the number of
    /// records in flight.
    pub fn normalize(&mut self, sent_once: bool) -> usize {
        let term = self.term();
        self.server.outbox.forget_useless(term, sent_once);
        self.server.outbox.renumber()
    }

    /// All state that a deliberately wrong variant may change.
    pub fn state_mut(&mut self) -> StateMut<'_> {
        let leader = match &mut self.role {
            RoleState::Leader(leader) => Some(LeaderMut(leader)),
            _ => None,
        };
        StateMut {
            config: &mut self.server.config,
            hard_state: &mut self.server.hard_state,
            log: &mut self.server.log_terms,
            last_applied: &mut self.server.last_applied,
            replacement: &mut self.server.replacement,
            outbox: OutboxMut(&mut self.server.outbox),
            leader,
        }
    }

    /// Discards this member's promise to support no other candidate.
    pub fn forget_lease_promise(&mut self) {
        self.server.lease_promise = None;
    }
}

impl Progress {
    /// The newest round that the follower answered.
    pub fn round_heard(&self) -> Round {
        self.round_heard
    }
}

/// The state of a member. No rule is checked when it is changed.
#[derive(Debug)]
pub struct StateMut<'a> {
    /// The configuration.
    pub config: &'a mut Config,
    /// Term, vote and commit index.
    pub hard_state: &'a mut HardState,
    /// The log.
    pub log: &'a mut LogTerms,
    /// The highest index that was handed out to be applied.
    pub last_applied: &'a mut Index,
    /// The incarnation of the disk, if it replaces a lost one.
    pub replacement: &'a mut Option<u64>,
    /// The records in flight, and the messages that wait for them.
    pub outbox: OutboxMut<'a>,
    /// The state that only a leader has.
    pub leader: Option<LeaderMut<'a>>,
}

/// The state of a leader.
#[derive(Debug)]
pub struct LeaderMut<'a>(&'a mut Leader);

impl LeaderMut<'_> {
    /// The first entry of the leader's term.
    pub fn term_start(&mut self) -> &mut Index {
        &mut self.0.term_start
    }

    /// When the next heartbeat is due.
    pub fn heartbeat_due(&mut self) -> &mut Time {
        &mut self.0.heartbeat_due
    }

    /// Makes the leader ask more followers to confirm its reads at `now`.
    pub fn retry_reads(&mut self, now: Time) {
        self.0.reads.retry_now(now);
    }

    /// Allows the leader to hold a lease again in a term in which it began a transfer.
    pub fn restore_lease(&mut self) {
        self.0.lease_forfeited = false;
    }

    /// Discards the transfer of leadership that is in progress.
    pub fn forget_transfer(&mut self) {
        self.0.transfer = None;
    }

    /// The highest entry that the leader considers durable on a follower.
    pub fn match_index(&mut self, follower: NodeId) -> Option<&mut Index> {
        self.0.followers.get_mut(follower).map(|progress| &mut progress.match_index)
    }

    /// Marks all followers as out of sync, so that witnesses need not wait for them.
    pub fn mark_out_of_sync(&mut self) {
        for (_, progress) in self.0.followers.iter_mut() {
            progress.heartbeats_missed = OUT_OF_SYNC;
        }
    }
}

/// Records in flight, and the messages that wait for them.
#[derive(Debug)]
pub struct OutboxMut<'a>(&'a mut Outbox);

impl OutboxMut<'_> {
    /// The log is durable up to this index.
    pub fn durable_index(&mut self) -> &mut Index {
        &mut self.0.durable_index
    }

    /// The records in flight, each with the index up to which the log is durable after it.
    pub fn records(&mut self) -> impl Iterator<Item = (Ticket, &mut Index)> {
        self.0.pending.iter_mut().map(|pending| (pending.ticket, &mut pending.last))
    }

    /// Makes the next record truncate the log from `index` on.
    pub fn write_truncation(&mut self, index: Index) {
        self.0.write_truncation(index);
    }

    /// The messages that wait for the newest record in flight.
    pub fn newest_messages(&mut self) -> impl Iterator<Item = &mut Message> {
        let newest = self.0.pending.back().map_or(0, |newest| newest.promises);
        let waiting = self.0.promises.iter_mut().rev().take(newest);
        waiting.filter_map(|waiting| match &mut waiting.promise {
            Promise::Message { message, .. } => Some(message),
            _ => None,
        })
    }

    /// Removes the waiting messages for which `is_taken` returns true, and returns them with
    /// their receivers.
    pub fn take_messages(&mut self, is_taken: impl Fn(&Message) -> bool) -> Vec<(NodeId, Message)> {
        let mut taken = Vec::new();
        self.0.retain(|waiting| match &waiting.promise {
            Promise::Message { to, message } if is_taken(message) => {
                taken.push((*to, message.clone()));
                false
            }
            _ => true,
        });
        taken
    }
}

impl Outbox {
    fn renumber(&mut self) -> usize {
        for (pending, number) in self.pending.iter_mut().zip(1..) {
            pending.ticket = Ticket(number);
        }
        self.next_ticket = Ticket(self.pending.len() as u64 + 1);
        self.pending.len()
    }

    fn forget_useless(&mut self, term: Term, sent_once: bool) {
        let mut kept: Vec<Waiting> = Vec::new();
        self.retain(|waiting| {
            let restores = matches!(waiting.promise, Promise::Restore { .. });
            let is_repeated = sent_once && kept.contains(waiting);
            if sent_once {
                kept.push(waiting.clone());
            }
            (restores || waiting.term == term) && !is_repeated
        });
    }

    /// Keeps only the promises for which `is_kept` returns true.
    fn retain(&mut self, mut is_kept: impl FnMut(&Waiting) -> bool) {
        assert!(self.due == 0 && self.made == 0, "must be called between steps");
        let mut all = mem::take(&mut self.promises).into_iter();
        for pending in &mut self.pending {
            let before = self.promises.len();
            let waiting = all.by_ref().take(pending.promises);
            self.promises.extend(waiting.filter(|waiting| is_kept(waiting)));
            pending.promises = self.promises.len() - before;
        }
    }
}
