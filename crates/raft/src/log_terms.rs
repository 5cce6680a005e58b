//! The log without its payloads: the terms and indexes of all entries, and the memberships.

use crate::membership::Membership;
pub use crate::runs::MembershipEntry;
use crate::runs::{Memberships, Runs, TermRange, push_run};
use crate::types::{Index, NodeId, Position, Term};
use alloc::vec::Vec;

#[cfg(test)]
mod tests;

/// The terms of the log entries, as ranges of indexes, after a base that a snapshot covers.
///
/// Invariants: the ranges are contiguous from `base.index + 1`. Their terms increase strictly,
/// and none is below the term of the base. Membership entries are in the order of the log, each
/// within a range.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogTerms {
    base: Position,
    /// The last entry, or the base. Cached, because every step reads it many times.
    last: Position,
    /// The membership as of the base.
    base_membership: Membership,
    runs: Vec<TermRange>,
    memberships: Vec<MembershipEntry>,
}

impl LogTerms {
    /// An empty log after `base`, with the membership as of `base`.
    pub fn new(base: Position, membership: Membership) -> Self {
        let (runs, memberships) = (Vec::new(), Vec::new());
        Self { base, last: base, base_membership: membership, runs, memberships }
    }

    /// The empty log of a new cluster with this membership.
    pub fn of(membership: Membership) -> Self {
        Self::new(Position::ZERO, membership)
    }

    /// The last entry that a snapshot covers; [`Position::ZERO`] without one.
    pub fn base(&self) -> Position {
        self.base
    }

    /// The last entry, or the base if there are no entries after it.
    pub fn last(&self) -> Position {
        self.last
    }

    /// The index of the first entry after the base, even if there is none yet.
    pub fn first_index(&self) -> Index {
        self.base.index.next()
    }

    /// Whether there are no entries after the base.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The entries after the base, oldest first.
    pub fn runs(&self) -> &[TermRange] {
        &self.runs
    }

    /// The term of the entry at `index`. Known for the base and the entries after it.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        match self.run_at(index) {
            Some(run) => Some(run.term),
            None => (index == self.base.index).then_some(self.base.term),
        }
    }

    /// The position at `index`. Known for the base and the entries after it.
    pub fn position_at(&self, index: Index) -> Option<Position> {
        self.term_at(index).map(|term| Position { term, index })
    }

    /// Whether the log contains this entry, or has it as its base. Returns false for entries
    /// before the base, because their terms are not known.
    pub fn contains(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The entries `first ..= last`, without those up to the base.
    pub fn runs_between(&self, first: Index, last: Index) -> Runs {
        let from = self.runs.partition_point(|run| run.last < first);
        self.runs[from..]
            .iter()
            .take_while(|run| run.first <= last)
            .map(|run| TermRange { first: run.first.max(first), last: run.last.min(last), ..*run })
            .collect()
    }

    /// The last position at or below `index` whose term is at most `term`, but not below the
    /// base. With it, leaders and followers skip whole terms when their logs disagree (§5.3).
    pub fn last_at_most(&self, term: Term, index: Index) -> Position {
        let until = self.runs.partition_point(|run| run.term <= term && run.first <= index);
        match until.checked_sub(1) {
            Some(at) => {
                let run = self.runs[at];
                Position { term: run.term, index: run.last.min(index) }
            }
            None => self.base,
        }
    }

    /// The first entry of `runs` that this log does not contain, because it is past the end or
    /// in conflict. Entries up to the base count as contained, because a snapshot covers only
    /// committed entries.
    pub fn first_missing(&self, runs: &[TermRange]) -> Option<Index> {
        for run in runs {
            let mut next = run.first.max(self.first_index());
            while next <= run.last {
                match self.run_at(next) {
                    Some(held) if held.term == run.term => next = held.last.next(),
                    _ => return Some(next),
                }
            }
        }
        None
    }

    /// Appends entries.
    pub fn append(&mut self, run: TermRange) {
        assert!(run.first <= run.last, "an empty term range");
        assert!(run.first == self.last.index.next(), "a gap in the log");
        assert!(run.term >= self.last.term, "decreasing terms in the log");
        push_run(&mut self.runs, run);
        self.last = run.end();
    }

    /// Records that one of the entries just appended is a membership.
    pub fn append_membership(&mut self, entry: MembershipEntry) {
        assert!(entry.index > self.membership_index(), "memberships out of order");
        assert!(self.run_at(entry.index).is_some(), "a membership without a log entry");
        self.memberships.push(entry);
    }

    /// Removes the entry at `index` and all that follow. The last membership before them is in
    /// effect again.
    pub fn truncate_from(&mut self, index: Index) {
        assert!(index > self.base.index, "truncation below the snapshot");
        // Rule MC.8: if a membership entry is truncated, the previous membership is in effect
        // again.
        let keep = self.memberships.partition_point(|entry| entry.index < index);
        self.memberships.truncate(keep);
        let keep = self.runs.partition_point(|run| run.first < index);
        self.runs.truncate(keep);
        if let Some(run) = self.runs.last_mut() {
            run.last = run.last.min(index.previous());
        }
        self.last = self.runs.last().map_or(self.base, TermRange::end);
    }

    /// Moves the base to `through`, which must be in the log.
    pub fn compact(&mut self, through: Position) {
        assert!(self.contains(through), "compaction up to an entry that is not in the log");
        let covered = self.memberships.partition_point(|entry| entry.index <= through.index);
        if let Some(newest) = self.memberships.drain(..covered).next_back() {
            self.base_membership = newest.membership;
        }
        let gone = self.runs.partition_point(|run| run.last <= through.index);
        self.runs.drain(..gone);
        if let Some(run) = self.runs.first_mut() {
            run.first = run.first.max(through.index.next());
        }
        self.base = through;
    }

    /// Replaces the log by an empty one after `base`.
    pub fn reset(&mut self, base: Position, membership: Membership) {
        *self = Self::new(base, membership);
    }

    /// The current membership: the newest membership in the log, committed or not (thesis §4.1).
    pub fn membership(&self) -> &Membership {
        self.memberships.last().map_or(&self.base_membership, |entry| &entry.membership)
    }

    /// Whether `id` is the only voter and no other member can be the leader. Until the current
    /// membership is committed, there can be another one: a leader that removed itself leads
    /// until its removal is committed.
    pub(crate) fn is_only_possible_leader(&self, id: NodeId, commit_index: Index) -> bool {
        self.membership().is_quorum(|voter| voter == id) && self.membership_index() <= commit_index
    }

    /// The index of the current membership, or the base if it is older.
    pub fn membership_index(&self) -> Index {
        self.memberships.last().map_or(self.base.index, |entry| entry.index)
    }

    /// The membership as of the entry at `index`. A snapshot up to there must contain it.
    pub fn membership_at(&self, index: Index) -> &Membership {
        let until = self.memberships.partition_point(|entry| entry.index <= index);
        match until.checked_sub(1) {
            Some(at) => &self.memberships[at].membership,
            None => &self.base_membership,
        }
    }

    /// The memberships after the base, oldest first.
    pub fn memberships(&self) -> &[MembershipEntry] {
        &self.memberships
    }

    /// The membership entries at `first ..= last`.
    pub fn memberships_between(&self, first: Index, last: Index) -> Memberships {
        if self.membership_index() < first {
            return Memberships::NONE;
        }
        let between = |entry: &&MembershipEntry| first <= entry.index && entry.index <= last;
        self.memberships.iter().filter(between).cloned().collect()
    }

    fn run_at(&self, index: Index) -> Option<&TermRange> {
        let at = self.runs.partition_point(|run| run.last < index);
        self.runs.get(at).filter(|run| run.covers(index))
    }
}
