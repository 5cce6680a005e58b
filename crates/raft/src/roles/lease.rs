//! Leases, beyond Figure 2: thesis §6.4.1. A voter that hears from a leader promises to support
//! no other candidate for a while. A leader with such promises from a quorum holds a lease: it
//! answers reads without sending a message.
//!
//! This is the only part of the crate that depends on clocks, and only on their speed. The
//! operator configures a bound on clock drift. Both sides allow for it: the lease of a leader
//! ends earlier by this amount, and the promise of a voter ends later. Four more rules make
//! leases safe:
//!
//! - The promise is not a part of the role, because a later term does not end it.
//! - The promise is not stored on disk. So a restarted voter renews it, for any leader that may
//!   have received it.
//! - A transfer of leadership allows an election in spite of the promise. So it ends the lease
//!   for the rest of the term.
//! - A member counts towards a lease only if it has reported a sufficient promise. Members may
//!   have different settings, for example while an operator changes them one by one. So each
//!   member tells the others how long its promise lasts. A member whose promise is shorter than
//!   the election timeout of the leader, or that makes none, does not count.

use crate::context::Context;
use crate::note::Note;
use crate::roles::Leader;
use crate::server_state::{LeasePromise, ServerState};
use crate::types::{Config, Moment, NodeId, Round, Time};

impl Config {
    /// How long after a round was sent its responses count towards a lease. `None` without
    /// leases. On any clock within the drift bound, this time is at most an election timeout.
    pub(crate) fn lease_us(&self) -> Option<u64> {
        // Rule RI.3: a lease ends early by the maximum clock drift.
        self.lease_drift_ppm.map(|_| self.election_timeout_us.saturating_sub(self.drift_us()))
    }

    /// How long a voter supports no other candidate after it heard from a leader. On any clock
    /// within the drift bound, this time is at least an election timeout.
    pub(crate) fn abstention_us(&self) -> u64 {
        // Rule RI.4: a promise ends late by the maximum clock drift.
        self.election_timeout_us.saturating_add(self.drift_us())
    }

    /// How long, in real time, this member supports no other candidate after it heard from a
    /// leader. The member sends this value to its peers, which rely on it
    /// ([`Input::Promises`]). Zero without leases.
    ///
    /// [`Input::Promises`]: crate::Input::Promises
    pub fn promise_us(&self) -> u64 {
        self.lease_drift_ppm.map_or(0, |_| self.election_timeout_us)
    }

    /// The time of [`promise_us`](Self::promise_us) by this member's own clock, which may drift.
    /// The driver must remember it for the next start of this member
    /// ([`Raft::restore_lease_promise`]).
    ///
    /// [`Raft::restore_lease_promise`]: crate::Raft::restore_lease_promise
    pub fn prior_promise_us(&self) -> u64 {
        self.lease_drift_ppm.map_or(0, |_| self.abstention_us())
    }

    /// By how much a clock may be off after an election timeout.
    fn drift_us(&self) -> u64 {
        let ppm = u128::from(self.lease_drift_ppm.unwrap_or(0));
        let drift = (u128::from(self.election_timeout_us) * ppm).div_ceil(1_000_000);
        u64::try_from(drift).unwrap_or(u64::MAX)
    }

    /// The promise of a restarted voter, which may have made one to an unknown leader just
    /// before it stopped.
    pub(crate) fn promise_after_boot(&self, moment: Moment) -> Option<LeasePromise> {
        let until = moment.now.after(self.abstention_us());
        self.lease_drift_ppm.map(|_| LeasePromise { to: None, until })
    }
}

impl ServerState {
    /// `peer` has reported how long it supports no other candidate after it hears from a leader.
    /// Returns whether its promise is sufficient now, and was not before.
    pub(crate) fn promised_by(&mut self, peer: NodeId, promise_us: u64) -> bool {
        if promise_us < self.config.election_timeout_us {
            self.peers_without_promise.insert(peer);
            return false;
        }
        self.peers_without_promise.remove(&peer)
    }

    /// `leader` was heard from, so this member supports no other candidate for a while.
    pub(crate) fn promise_lease(&mut self, leader: NodeId, now: Time) {
        if self.config.lease_drift_ppm.is_some() {
            let mut until = now.after(self.config.abstention_us());
            // A promise from before a restart may last longer, and may have been made to this
            // leader.
            if let Some(made) = self.lease_promise
                && made.to.is_none_or(|to| to == leader)
            {
                until = until.max(made.until);
            }
            self.lease_promise = Some(LeasePromise { to: Some(leader), until });
        }
    }

    /// Until when this member must not support `candidate`. `None` if it may. The leader that
    /// received the promise may be supported: it no longer leads if it requests votes itself.
    pub(crate) fn abstains_until(&self, candidate: NodeId, now: Time) -> Option<Time> {
        let promise = self.lease_promise?;
        (promise.to != Some(candidate) && now < promise.until).then_some(promise.until)
    }

    /// The process was suspended for a while. Its clock may have jumped ahead, so the promise of
    /// this member begins again.
    pub(crate) fn renew_lease_promise(&mut self, context: &mut Context<'_>) {
        if let Some(promise) = &mut self.lease_promise {
            let promise_us = self.config.abstention_us().max(self.prior_promise_us);
            promise.until = context.now().after(promise_us);
            context.note(|| Note::LeasePromiseRenewed);
        }
    }
}

impl Leader {
    /// Whether this leader may answer reads without asking other members.
    pub(crate) fn holds_lease(&self, server: &ServerState, now: Time) -> bool {
        let Some(lease_us) = server.config.lease_us() else { return false };
        let heard = |id| {
            self.followers.get(id).is_some_and(|progress| {
                // Rule RI.5: only voters with a sufficiently long promise count towards a lease.
                !server.peers_without_promise.contains(&id)
                    && progress.round_heard > Round(0)
                    && progress.round_heard >= self.lease_from
                    && now.since(progress.heard_at) < lease_us
            })
        };
        !self.lease_forfeited
            && self.transfer.is_none()
            && server.log_terms.membership().is_quorum(|id| id == server.config.id || heard(id))
    }

    /// The responses to the rounds so far no longer count towards a lease.
    pub(crate) fn drop_lease(&mut self) {
        self.lease_from = Round(self.round.0 + 1);
    }

    /// The process was suspended for a while. Its clock may have stood still, so responses from
    /// before must not count towards a lease.
    pub(crate) fn paused(&mut self, context: &mut Context<'_>) {
        self.drop_lease();
        self.heartbeat_due = context.now();
        context.note(|| Note::LeaseDropped);
    }
}
