//! The election of the donor: Raft's election (§5.2, §5.4.1), with reports in place of messages.
//!
//! A candidate asks for votes by reporting a vote for itself. A voter answers by reporting its vote.

use super::{Decision, Report, Stage, View};
use crate::guard::Guard;
use crate::history::Successor;
use crate::position::Position;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The election as one member sees it.
pub(super) struct Election<'a> {
    view: &'a View,
    own: &'a Report,
    /// See [`View::electors`].
    electors: BTreeMap<u64, &'a Report>,
}

impl<'a> Election<'a> {
    pub(super) fn of(view: &'a View) -> Self {
        Self { view, own: &view.own, electors: view.electors().collect() }
    }

    /// The next promise of this member, if it can make one.
    pub(super) fn decide(&self) -> Option<Decision> {
        let has_donor = self.electors.values().any(|elector| elector.stage == Stage::Donor);
        if self.own.stage != Stage::Loaded || has_donor {
            return None;
        }

        // A member that has won does not vote in a later term, which would waste its election.
        if self.has_won() {
            return Some(Decision::Create(self.cluster_from_own_log()));
        }

        for (&candidate, report) in &self.electors {
            if self.grants_vote(candidate, report) {
                return Some(Decision::Vote { candidate, term: report.promise.term });
            }
        }

        if !self.should_campaign() {
            return None;
        }
        let latest_term = self.electors.values().map(|elector| elector.promise.term).max()?;
        Some(Decision::Vote { candidate: self.view.id, term: latest_term.checked_add(1)? })
    }

    fn has_won(&self) -> bool {
        self.has_voted_for_me(self.own)
            && self.view.has_trusted_keys(self.view.id, self.own)
            && Guard::MajorityOfVotes
                .check(self.is_elected_by(|elector| self.has_voted_for_me(elector)))
    }

    /// The cluster that continues the own log, with a first entry of the term that this member has won.
    fn cluster_from_own_log(&self) -> Successor {
        let first = Position { term: self.own.promise.term, index: self.own.log.index + 1 };
        Successor { id: 0, first, origin: self.own.log, history: self.own.history.clone() }
    }

    /// RequestVote: whether this member votes for the member `candidate`, which has sent `report`.
    fn grants_vote(&self, candidate: u64, report: &Report) -> bool {
        let asks_for_votes = candidate != self.view.id && report.vote == Some(candidate);
        let is_up_to_date = report.log >= self.own.promise.last;
        // A vote locks etcd out of this member, which only helps if a majority can follow.
        let has_majority = report.is_majority(|id| self.is_migrated(id));

        asks_for_votes
            && self.has_vote_for(report)
            && self.view.has_trusted_keys(candidate, report)
            && Guard::CandidateIsUpToDate.check(is_up_to_date)
            && Guard::MajorityBeforeVote.check(has_majority)
    }

    /// A restart loses the vote but not the term, so a member votes only in a term that is new to it.
    fn has_vote_for(&self, candidate: &Report) -> bool {
        if candidate.promise.term == self.own.promise.term {
            return Guard::OneVoteInTerm.is_removed() && candidate.vote != self.own.vote;
        }
        candidate.promise.term > self.own.promise.term
    }

    /// Whether the member `id` waits with etcd's files, and is linked with this member.
    fn is_migrated(&self, id: u64) -> bool {
        id == self.view.id || self.view.is_linked(id) && self.view.waiting(id).is_some()
    }

    /// Only the best log stands for election, so that votes rarely split. It begins a term only if it can win that
    /// term, and can no longer win its current one.
    fn should_campaign(&self) -> bool {
        self.best_candidate() == Some(self.view.id)
            && !self.can_still_win()
            && self.is_elected_by(|_| true)
    }

    /// Among equal logs, that of a member which knows a change of members to be committed needs fewer majorities.
    fn best_candidate(&self) -> Option<u64> {
        let candidates = self.electors.iter().filter(|(id, report)| {
            report.may_lead(**id) && self.view.has_trusted_keys(**id, report)
        });
        let (best, _) = candidates
            .max_by_key(|(id, report)| (report.log, Reverse(report.voters.len()), **id))?;
        Some(*best)
    }

    /// Whether this member is a candidate, and enough electors have voted for it or have not voted in its term.
    fn can_still_win(&self) -> bool {
        self.has_voted_for_me(self.own)
            && self.is_elected_by(|elector| {
                self.has_voted_for_me(elector) || elector.promise.term < self.own.promise.term
            })
    }

    fn has_voted_for_me(&self, elector: &Report) -> bool {
        elector.promise.term == self.own.promise.term && elector.vote == Some(self.view.id)
    }

    /// Whether the electors for which `votes` is true suffice to elect this member. A majority suffices, but the vote
    /// of a member with the promise of an earlier release counts only if all voters agree.
    fn is_elected_by(&self, votes: impl Fn(&Report) -> bool) -> bool {
        let vote_of = |id| {
            self.electors.get(&id).filter(|elector| self.covers_log_of(elector) && votes(elector))
        };

        let is_unanimous = self.own.voters.iter().flatten().all(|id| vote_of(*id).is_some());
        is_unanimous
            || self.own.is_majority(|id| {
                vote_of(id).is_some_and(|elector| elector.may_decide_in_majority())
            })
    }

    /// Whether the own etcd log has all that `elector` has acknowledged. That is false for this member itself if its
    /// node has acknowledged more than its etcd log has.
    fn covers_log_of(&self, elector: &Report) -> bool {
        Guard::CandidateIsUpToDate.check(elector.promise.last <= self.own.log)
    }
}
