//! ReadIndex, beyond Figure 2: thesis §6.4. A linearizable read without a log entry: the leader
//! records the commit index, confirms that it was still the leader after the read arrived, and
//! the read is served once that index is applied.
//!
//! One round confirms all reads that arrived before it was opened. Reads that arrive during a
//! round share the next one. A round asks only as many followers as a quorum needs. It asks the
//! others only if these do not answer soon.

use crate::context::Context;
use crate::effect::{Effect, ReadRefusal};
use crate::membership::Membership;
use crate::message::Message;
use crate::roles::read_queue::{Batch, Read};
use crate::roles::{Follower, ForwardedRead, Leader, RoleState};
use crate::server_state::ServerState;
use crate::types::{Config, Index, NodeId, ReadId, Round, Time};
use core::cmp::Reverse;
use core::mem;

impl RoleState {
    /// Processes a read of the driver.
    pub(crate) fn read(
        &mut self,
        config: &Config,
        context: &mut Context<'_>,
        id: ReadId,
        deadline: Time,
    ) {
        match self {
            Self::Leader(leader) => {
                // With a lease, the read is answered before the next heartbeat could notice it.
                leader.quiescence.since = context.now();
                leader.reads.waiting.push(Read { id, requester: None, deadline: Some(deadline) });
            }
            Self::Follower(Follower { leader: Some(leader), reads, .. }) => {
                let deadline = deadline.min(context.now().after(config.election_timeout_us));
                reads.push_back(ForwardedRead { id, deadline });
                context.send(*leader, Message::Read { id });
            }
            _ => {
                let reason = ReadRefusal::NoLeader;
                context.effect(Effect::ReadRefused { id, reason });
            }
        }
    }
}

impl Follower {
    /// Processes the leader's response. Ignores it if the read has timed out.
    pub(crate) fn on_read_reply(
        &mut self,
        context: &mut Context<'_>,
        id: ReadId,
        index: Option<Index>,
    ) {
        let Some(at) = self.reads.iter().position(|read| read.id == id) else { return };
        self.reads.remove(at);
        match index {
            Some(index) => context.effect(Effect::ReadReady { id, index }),
            None => context.effect(Effect::ReadRefused { id, reason: ReadRefusal::NoLeader }),
        }
    }
}

impl Leader {
    /// Processes a read that a follower forwarded.
    pub(crate) fn on_read(&mut self, config: &Config, from: NodeId, id: ReadId, now: Time) {
        // By its own clock, the follower waits no longer than this.
        let deadline = Some(now.after(config.election_timeout_us));
        self.reads.waiting.push(Read { id, requester: Some(from), deadline });
    }

    /// Answers the confirmed reads, and opens the next round if reads wait for it.
    pub(crate) fn confirm_reads(&mut self, server: &ServerState, context: &mut Context<'_>) {
        // Before an entry of its own term is committed, a leader may not know all entries that
        // were committed before (§8).
        let commit_index = server.hard_state.commit_index;
        // Rule RI.1: no read before an entry of the leader's term is committed.
        if commit_index < self.term_start {
            return;
        }
        if !self.reads.waiting.is_empty() && self.holds_lease(server, context.now()) {
            for read in self.reads.waiting.drain(..) {
                read.ready(context, commit_index);
            }
        }
        let (me, membership) = (server.config.id, server.log_terms.membership());
        loop {
            if self.reads.confirming.is_none() && !self.reads.waiting.is_empty() {
                let round = self.open_round();
                self.choose_quorum(me, membership);
                for read in self.reads.waiting.iter_mut().filter(|read| read.requester.is_some()) {
                    read.deadline = None;
                }
                self.reads.confirming = Some(Batch {
                    round,
                    read_index: commit_index,
                    retry_at: Some(context.now().after(server.config.read_retry_us())),
                    reads: mem::take(&mut self.reads.waiting),
                });
            }
            // Rule RI.2: a quorum must acknowledge a round that began after the read arrived.
            let confirmed = self.reads.confirming.take_if(|batch| {
                membership.is_quorum(|id| {
                    // This member need not ask itself whether it still leads.
                    let progress = self.followers.get(id);
                    id == me || progress.is_some_and(|progress| progress.round_heard >= batch.round)
                })
            });
            let Some(batch) = confirmed else { break };
            for read in batch.reads {
                read.ready(context, batch.read_index);
            }
        }
        if let Some(batch) = &mut self.reads.confirming
            && batch.retry_at.take_if(|at| *at <= context.now()).is_some()
        {
            let round = batch.round;
            self.retry_round(round, membership);
        }
    }

    /// Chooses the voters that are asked in the round just opened. Adds one voter after the
    /// other, until they are a quorum together with this member. Prefers the voters whose last
    /// missed round is the oldest and, among those, the ones that answered last.
    fn choose_quorum(&mut self, me: NodeId, membership: &Membership) {
        let round = self.round;
        loop {
            let is_chosen = |id| {
                id == me
                    || self.followers.get(id).is_some_and(|progress| progress.round_due == round)
            };
            if membership.is_quorum(is_chosen) {
                return;
            }
            let others = self
                .followers
                .iter_mut()
                .filter(|(id, progress)| membership.is_voter(*id) && progress.round_due < round);
            let best = others.min_by_key(|(id, progress)| {
                (progress.round_missed, Reverse(progress.round_heard), *id)
            });
            let Some((_, progress)) = best else { return };
            progress.round_due = round;
        }
    }

    /// Some of the voters that were asked in `round` did not answer in time. Asks the other
    /// voters, too, and records which ones did not answer.
    fn retry_round(&mut self, round: Round, membership: &Membership) {
        let newest = self.round;
        for (id, progress) in self.followers.iter_mut() {
            if progress.round_due >= round && progress.round_heard < round {
                progress.round_missed = round;
            }
            if membership.is_voter(id) {
                progress.round_due = newest;
            }
        }
    }
}

impl Config {
    /// How long a read round waits for the voters that were asked first. This is long compared
    /// to the response time of a healthy member, and short compared to the heartbeat interval.
    fn read_retry_us(&self) -> u64 {
        self.heartbeat_interval_us.div_ceil(8)
    }
}
