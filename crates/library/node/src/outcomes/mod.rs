//! A majority confirms the outcome of each command (ADR 20).
//!
//! Each member keeps one hash of all outcomes so far (`apply/history.rs`), and sends it to its peers after a batch. An
//! outcome is *confirmed* once a majority of the data voters has had the same hash at its entry, or at a later one. The leader
//! then *records* that hash in the log.
//!
//! A member that contradicts a confirmed hash refuses requests, and answers comparisons with a void digest. So it is
//! repaired like any member whose state differs (`comparison/`).
//!
//! | file | job |
//! |---|---|
//! | `ledger.rs` | compares the hashes, and finds that of the majority |
//! | `held.rs` | keeps the replies, the events and the reads that wait |
//! | `announcer.rs` | decides when a peer gets the newest hash |
//! | `handlers/` | connects these with the node, decides when a copy counts, and appends the leader's entries |

mod announcer;
pub(crate) mod handlers;
mod held;
mod ledger;

use crate::port::Profile;
use announcer::Announcer;
use driftless_codec::Outcomes;
use driftless_raft::{Index, NodeId, Time};
use handlers::copies::AwaitedVoter;
use handlers::logging::LogTimers;
use held::Held;
use ledger::Ledger;
use std::fmt;

/// Whether replies, events and the results of queries wait until a majority has computed the same outcome, or why not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Confirmation {
    /// They wait for a majority.
    ByMajority,
    /// The application has not chosen it.
    #[default]
    NotChosen,
    /// The cluster has one voter.
    SingleMember,
    /// The cluster has a witness. Its data members would otherwise all be needed for each reply.
    Witness,
    /// The members have not agreed on protocol 5.
    OldProtocol,
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ByMajority => "confirmed by a majority",
            Self::NotChosen => "unconfirmed, because the application does not ask for confirmation",
            Self::SingleMember => "unconfirmed, because the cluster has one voter",
            Self::Witness => "unconfirmed, because the cluster has a witness",
            Self::OldProtocol => "unconfirmed, because the members have not agreed on protocol 5",
        })
    }
}

/// The part that this process takes in confirming outcomes.
#[derive(Debug, Default)]
pub(crate) struct Confirmer {
    /// See the [`Profile`].
    is_chosen: bool,
    hashes_changes: bool,
    confirmation: Confirmation,

    pub(crate) ledger: Ledger,
    pub(crate) held: Held,
    pub(crate) announcer: Announcer,
    awaited_voter: Option<AwaitedVoter>,
    /// An outcome of this member that is not confirmed, and when it was computed.
    unconfirmed: Option<(Index, Time)>,
    log_timers: LogTimers,
    /// When a hash or an entry is due.
    pub(crate) deadline: Option<Time>,
}

impl Confirmer {
    pub(crate) fn adapt_to(&mut self, profile: &Profile) {
        self.is_chosen = profile.confirms_outcomes;
        self.hashes_changes = profile.hashes_changes;
    }

    pub(crate) fn delays_replies(&self) -> bool {
        self.confirmation == Confirmation::ByMajority
    }

    /// The newest outcome of this member is that of the entry `newest`.
    fn note_progress(&mut self, now: Time, newest: Index) {
        let confirmed = self.ledger.confirmed_through();
        self.unconfirmed.take_if(|(at, _)| *at <= confirmed);
        if confirmed < newest {
            self.unconfirmed.get_or_insert((newest, now));
        }
    }

    /// Since when replies have waited for a majority.
    pub(crate) fn waiting_since(&self) -> Option<Time> {
        self.unconfirmed.filter(|_| self.delays_replies()).map(|(_, since)| since)
    }

    pub(crate) fn received(&mut self, peer: NodeId, outcomes: Outcomes) {
        // A peer that begins to count may have dropped earlier frames, because it had no log.
        if outcomes.own.is_some() && self.ledger.report_of(peer).own.is_none() {
            self.announcer.repeat(peer);
        }
        self.ledger.received(peer, outcomes);
    }

    /// `peer` has opened a link, perhaps from a new process.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.ledger.forget(peer);
    }

    /// Whether `peer` says that it contradicts a confirmed outcome.
    pub(crate) fn is_refuted(&self, peer: NodeId) -> bool {
        self.ledger.report_of(peer).contradicts
    }
}
