//! When a copied state helps to confirm an outcome.
//!
//! A copy has the mistakes of its original, until a comparison has confirmed it. So both must not outvote a third voter. But
//! they must go on if that voter is down or hangs.

use crate::Node;
use crate::apply::answers::data_voters;
use crate::outcomes::ledger::Counted;
use driftless_raft::{Index, Time};

/// A connected voter gets this long to object.
const PATIENCE_US: u64 = 1_000_000;

/// Some connected voter has not compared the outcome of entry `at`.
#[derive(Clone, Copy, Debug)]
pub(in crate::outcomes) struct AwaitedVoter {
    at: Index,
    until: Time,
}

impl Node {
    /// Whether this member has a copy of a state that no comparison has confirmed, or of outcomes that no majority has.
    pub(super) fn is_copy(&self) -> bool {
        let history = self.applier.history();
        let confirmed = history.recorded_at.max(self.outcomes.ledger.confirmed_through());
        history.copied_at > confirmed || self.applier.members().is_copy(self.raft.id())
    }

    /// Confirms the outcomes whose majority needs a copy. Returns when to try again.
    pub(super) fn count_copies(&mut self, now: Time) -> Option<Time> {
        let me = self.raft.id();
        let members = self.applier.members();
        let ledger = &self.outcomes.ledger;
        let connected =
            || data_voters(members.membership()).copied().filter(|id| self.peers.reaches(*id));
        let has_copy = self.is_copy()
            || data_voters(members.membership()).any(|id| ledger.report_of(*id).is_copy);
        if !has_copy
            || members.tally().is_undecided
            || connected().any(|id| ledger.differs_from(id))
        {
            self.outcomes.awaited_voter = None;
            return None;
        }

        let newest = self.applier.history().hash.at;
        let agreed =
            connected().filter_map(|id| ledger.matched_through(id)).min().unwrap_or(newest);
        let awaited = self.outcomes.awaited_voter.filter(|it| agreed < it.at).or_else(|| {
            (agreed < newest).then(|| AwaitedVoter { at: newest, until: now.after(PATIENCE_US) })
        });
        self.outcomes.awaited_voter = awaited;

        let waits_until = awaited.map(|it| it.until).filter(|until| now < *until);
        let last = if waits_until.is_some() { agreed } else { newest };
        let all = Counted { counts_itself: self.may_confirm(), counts_copies: true, last };
        self.outcomes.ledger.count(me, self.applier.members().membership(), all);
        waits_until.filter(|_| self.outcomes.ledger.confirmed_through() < newest)
    }
}
