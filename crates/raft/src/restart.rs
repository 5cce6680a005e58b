//! How a member starts, for the first time or after a crash, from its durable state.

use crate::log_terms::LogTerms;
use crate::membership::Membership;
use crate::outbox::Outbox;
use crate::raft::Raft;
use crate::roles::{Follower, RoleState};
use crate::server_state::{LeasePromise, ServerState};
use crate::types::{Config, HardState, Index, Moment, Term, Time};
use alloc::collections::{BTreeMap, BTreeSet};
use core::fmt;

/// The durable state of a member. At the very first start, everything except the membership has
/// its default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Restored {
    /// Term, vote and a lower bound of the commit index.
    pub hard_state: HardState,
    /// The log after its newest snapshot, with its memberships.
    #[doc(alias = "log_terms")]
    pub trail: LogTerms,
    /// The incarnation of this disk, if it replaces a disk that this member lost. The member does
    /// not vote until a membership lists it with this incarnation.
    pub replacement: Option<u64>,
}

impl Restored {
    /// The initial state of a member in a new cluster with this membership.
    pub fn of(membership: Membership) -> Self {
        Self { trail: LogTerms::of(membership), ..Self::default() }
    }
}

/// Why a member cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestartError {
    /// The log contains a later term than the hard state. The term and the vote were lost, and
    /// another vote could elect a second leader.
    TermLost {
        /// The stored term.
        current_term: Term,
        /// The term of the last log entry.
        last_log_term: Term,
    },
    /// The log ends before the commit index, so committed entries were lost.
    CommittedLost {
        /// The stored commit index.
        commit_index: Index,
        /// The index of the last log entry.
        last_index: Index,
    },
    /// The heartbeat interval is zero, or not shorter than the election timeout.
    Timing {
        /// The configured heartbeat interval.
        heartbeat_interval_us: u64,
        /// The configured election timeout.
        election_timeout_us: u64,
    },
}

impl fmt::Display for RestartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TermLost { current_term, last_log_term } => write!(
                f,
                "the log contains term {last_log_term}, but the stored term is {current_term}: \
                 the vote is lost, so this member must not vote again; remove it and add it anew"
            ),
            Self::CommittedLost { commit_index, last_index } => write!(
                f,
                "entries up to {commit_index} were committed, but the log ends at {last_index}: \
                 this member lost committed entries; remove it and add it anew"
            ),
            Self::Timing { heartbeat_interval_us, election_timeout_us } => write!(
                f,
                "the heartbeat interval ({heartbeat_interval_us} us) must be above zero and \
                 below the election timeout ({election_timeout_us} us)"
            ),
        }
    }
}

impl core::error::Error for RestartError {}

impl Raft {
    /// Starts a member from its durable state.
    ///
    /// The state machine must be at the base of the log. Call [`step`](Self::step) with
    /// [`Input::Wake`](crate::Input::Wake) at once: the first step hands out the entries that are
    /// already known to be committed.
    pub fn new(config: Config, restored: Restored, moment: Moment) -> Result<Self, RestartError> {
        let Restored { mut hard_state, trail: log_terms, replacement } = restored;
        let (base, last) = (log_terms.base(), log_terms.last());
        if last.term > hard_state.current_term {
            return Err(RestartError::TermLost {
                current_term: hard_state.current_term,
                last_log_term: last.term,
            });
        }
        if hard_state.commit_index > last.index {
            return Err(RestartError::CommittedLost {
                commit_index: hard_state.commit_index,
                last_index: last.index,
            });
        }
        if !(1..config.election_timeout_us).contains(&config.heartbeat_interval_us) {
            return Err(RestartError::Timing {
                heartbeat_interval_us: config.heartbeat_interval_us,
                election_timeout_us: config.election_timeout_us,
            });
        }
        // A snapshot covers only committed entries.
        hard_state.commit_index = hard_state.commit_index.max(base.index);
        // The only voter need not wait for an election timeout.
        let is_only_voter = log_terms.membership().is_quorum(|id| id == config.id);
        let has_no_promise = log_terms.is_only_possible_leader(config.id, hard_state.commit_index);
        // A member without a stored term has not promised anything to a leader, unless it
        // stopped before the term was durable. The driver restores such a promise with
        // `restore_lease_promise`.
        let lease_promise = if has_no_promise || hard_state.current_term == Term(0) {
            None
        } else {
            config.promise_after_boot(moment)
        };
        let election_deadline = if is_only_voter {
            moment.now
        } else {
            config.draw_first_deadline(moment, lease_promise.is_some())
        };
        let server = ServerState {
            outbox: Outbox::new(last.index),
            last_applied: base.index,
            log_terms,
            hard_state,
            replacement,
            disk_stalled: false,
            prior_promise_us: 0,
            peers_without_promise: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            connected: None,
            too_old: BTreeSet::new(),
            retransmission_us: 0,
            zones: BTreeMap::new(),
            lease_promise,
            config,
        };
        Ok(Self { server, role: RoleState::Follower(Follower::without_leader(election_deadline)) })
    }

    /// Restores a promise that this member may have made just before it stopped.
    /// `prior_promise_us` is the [`Config::prior_promise_us`] of that time. The promise is kept
    /// even if the configuration has changed since. Must be called before the first step.
    pub fn restore_lease_promise(&mut self, prior_promise_us: u64, now: Time) {
        let server = &mut self.server;
        // A member without a stored term may have made a promise, too: it answers a leader
        // before the term is durable.
        if prior_promise_us == 0
            || server
                .log_terms
                .is_only_possible_leader(server.config.id, server.hard_state.commit_index)
        {
            return;
        }
        server.prior_promise_us = prior_promise_us;
        let until = now.after(prior_promise_us);
        let made = server.lease_promise.map_or(until, |promise| promise.until.max(until));
        server.lease_promise = Some(LeasePromise { to: None, until: made });
    }
}
