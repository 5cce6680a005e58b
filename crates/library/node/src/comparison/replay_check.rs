//! Checks that a starting member gets the state from its log that the members had before (ADR 8).
//!
//! The member first searches its log for the last comparison that most data voters have answered. It replays the log up
//! to that entry, and computes its digest there. Earlier comparisons would add only time, because a difference lasts.

use crate::apply::answers::{Answers, data_voters, is_majority, void_digest};
use crate::apply::tally::ComparisonEntry;
use driftless_codec::{Entry, EntryKind};
use driftless_raft::{Index, LogTerms, Membership, NodeId};

/// The check of one start.
#[derive(Debug)]
pub(crate) struct ReplayCheck {
    stage: Stage,
    /// The last comparison that can judge the replay.
    record: Option<Record>,
}

#[derive(Debug)]
enum Stage {
    Searching(Search),
    Replaying,
    Digesting,
}

#[derive(Debug)]
struct Search {
    next: Index,
    /// The end of the log at the start.
    last: Index,
    is_reading: bool,
    /// The newest comparison so far.
    newest: Record,
}

/// The digests that the log has for the state at entry `at`, without the void ones.
#[derive(Clone, Debug, Default)]
struct Record {
    at: Index,
    answers: Answers,
}

/// What the member does before it applies the next entries.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Read {
        first: Index,
        last: Index,
    },
    Wait,
    Apply,
    /// The log has nothing by which to judge this replay.
    End,
}

impl ReplayCheck {
    /// For a log that ends at `last`.
    pub(crate) fn new(last: Index) -> Self {
        let search = Search { next: Index(1), last, is_reading: false, newest: Record::default() };
        Self { stage: Stage::Searching(search), record: None }
    }

    /// The state is that after `applied`, and the log can be read up to `readable`.
    pub(crate) fn next(&mut self, applied: Index, readable: Index) -> Next {
        if let Stage::Searching(search) = &mut self.stage {
            if search.is_reading {
                return Next::Wait;
            }
            let first = search.next.max(applied.next());
            let last = search.last.min(readable);
            if first <= last {
                search.is_reading = true;
                return Next::Read { first, last };
            }
            self.stage = Stage::Replaying;
        }
        if self.record.as_ref().is_some_and(|record| record.at > applied) {
            Next::Apply
        } else {
            Next::End
        }
    }

    /// The log has read these entries for the member `me`. A failed read has none, and ends the search.
    pub(crate) fn search(&mut self, entries: &[Entry], me: NodeId, log_terms: &LogTerms) {
        let Stage::Searching(search) = &mut self.stage else { return };
        search.is_reading = false;
        search.next = entries.last().map_or(search.last, |entry| entry.position.index).next();

        let noops = entries.iter().filter(|entry| entry.kind == EntryKind::Noop);
        for step in noops.filter_map(|entry| ComparisonEntry::decode(&entry.payload)) {
            match step {
                ComparisonEntry::Digest { at, member, digest, sources }
                    if at >= search.newest.at && digest != void_digest(member) =>
                {
                    if at > search.newest.at {
                        search.newest = Record { at, answers: Answers::default() };
                    }
                    search.newest.answers.add(member, digest, sources);
                    // A later change of the members can make these answers a majority, which then confirms this member.
                    let confirms_later = search.newest.answers.digests.contains_key(&me)
                        && search.newest.can_judge(log_terms.membership());
                    if at >= log_terms.base().index
                        && (confirms_later || search.newest.can_judge(log_terms.membership_at(at)))
                    {
                        self.record = Some(search.newest.clone());
                    }
                }
                // Only the chosen state counts then. It has no digest if it was a refuted replay.
                ComparisonEntry::Choice { at, member } if member == me => {
                    let mut chosen = search.newest.clone();
                    chosen.answers.retain(|id| *id == me);
                    self.record =
                        (chosen.at == at && !chosen.answers.digests.is_empty()).then_some(chosen);
                }
                _ => {}
            }
        }
    }

    /// Whether the state after `applied` is the one to check. It must not change before the verdict.
    pub(crate) fn is_at_record(&self, applied: Index) -> bool {
        !matches!(self.stage, Stage::Searching(_))
            && self.record.as_ref().is_some_and(|record| record.at == applied)
    }

    /// Returns false if the digest is being computed already.
    pub(crate) fn begin_digest(&mut self) -> bool {
        !matches!(std::mem::replace(&mut self.stage, Stage::Digesting), Stage::Digesting)
    }

    /// Whether the log refutes this digest of the state that `me` has replayed. `members` are those at the comparison,
    /// and `agreed_at` is the last agreeing comparison before it.
    pub(crate) fn refutes(
        &self,
        me: NodeId,
        digest: u64,
        members: &Membership,
        agreed_at: Index,
    ) -> bool {
        let Some(record @ Record { answers, .. }) = &self.record else { return false };
        if let Some(majority) = answers.of_independent_majority(members, agreed_at) {
            return digest != majority;
        }

        // A corrupt member and its copy must not refute a member that has not answered.
        let independent = answers.count_independent(&record.voters(members), agreed_at);
        let has_evidence = answers.digests.contains_key(&me) || is_majority(independent, members);
        has_evidence && answers.digests.values().all(|recorded| *recorded != digest)
    }
}

impl Record {
    /// With fewer digests, the only one could be that of a corrupt member.
    fn can_judge(&self, members: &Membership) -> bool {
        is_majority(self.voters(members).len(), members)
    }

    /// The data voters that have answered.
    fn voters(&self, members: &Membership) -> Vec<NodeId> {
        data_voters(members).copied().filter(|id| self.answers.digests.contains_key(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_raft::{MembershipEntry, Position, Term, TermRange};

    const ME: NodeId = NodeId(1);

    fn digests(at: u64, digests: &[u64]) -> Vec<ComparisonEntry> {
        let answers =
            (1..).map(NodeId).zip(digests.iter().copied()).filter(|(_, digest)| *digest != 0);
        answers.map(|(member, digest)| ComparisonEntry::digest(at, member.0, digest)).collect()
    }

    fn choice(member: u64) -> Vec<ComparisonEntry> {
        vec![ComparisonEntry::Choice { at: Index(30), member: NodeId(member) }]
    }

    /// The entry at which one of three members is judged, and those of the digests 7, 8 and 9 that pass there.
    fn judged(steps: &[Vec<ComparisonEntry>]) -> Option<(u64, Vec<u64>)> {
        let members = Membership::of((1..=3).map(NodeId));
        let log_terms = LogTerms::new(Position::ZERO, members.clone());
        let steps = steps.concat();
        let mut check = ReplayCheck::new(Index(steps.len() as u64));
        while let Next::Read { first, .. } = check.next(Index(0), Index(u64::MAX)) {
            assert_eq!(check.next(Index(0), Index(u64::MAX)), Next::Wait);
            let payload = steps[first.0 as usize - 1].encode();
            let entry =
                Entry { position: Position::new(1, first.0), kind: EntryKind::Noop, payload };
            check.search(&[entry], ME, &log_terms);
        }
        let at = (1..50).find(|index| check.is_at_record(Index(*index)))?;
        let passes = |digest: &u64| !check.refutes(ME, *digest, &members, Index(0));
        Some((at, (7..=9).filter(passes).collect()))
    }

    #[test]
    fn the_last_comparison_that_most_voters_have_answered_judges() {
        let void = [1, 2, 3].map(|id| void_digest(NodeId(id)));
        let first = || digests(10, &[7, 7, 7]);
        assert_eq!(judged(&[first(), digests(20, &[0, 8, 8])]), Some((20, vec![8])));
        assert_eq!(judged(&[first(), digests(20, &[0, 8])]), Some((10, vec![7])));
        assert_eq!(judged(&[first(), digests(20, &void)]), Some((10, vec![7])));
        assert_eq!(judged(&[digests(20, &[8, 8]), first()]), Some((20, vec![8])));
        assert_eq!(judged(&[digests(10, &[7])]), None);
    }

    #[test]
    fn one_corrupt_digest_refutes_no_healthy_member() {
        assert_eq!(judged(&[digests(10, &[9, 7, 7])]), Some((10, vec![7])));
        assert_eq!(judged(&[digests(10, &[9, 7])]), Some((10, vec![7, 9])));
    }

    #[test]
    fn a_state_and_its_copy_refute_no_other_state() {
        let copy = vec![ComparisonEntry::digest_of_copy(10, 3, 9, (2, 5))];
        assert_eq!(judged(&[digests(10, &[0, 9]), copy.clone()]), Some((10, vec![7, 8, 9])));
        assert_eq!(judged(&[digests(10, &[7, 9]), copy.clone()]), Some((10, vec![7, 9])));
        assert_eq!(judged(&[digests(10, &[9, 9]), copy]), Some((10, vec![9])));
    }

    #[test]
    fn answers_that_a_later_change_of_members_makes_a_majority_judge_those_members() {
        let before = Membership::of([2, 3, 4].map(NodeId));
        let mut log_terms = LogTerms::new(Position::ZERO, before.clone());
        log_terms.append(TermRange { term: Term(1), first: Index(1), last: Index(4) });
        let membership = Membership::of([1, 2, 3].map(NodeId));
        log_terms.append_membership(MembershipEntry { index: Index(4), membership });

        let entries = Vec::from_iter((2..).zip(digests(1, &[7, 7])).map(|(index, step)| Entry {
            position: Position::new(1, index),
            kind: EntryKind::Noop,
            payload: step.encode(),
        }));
        let mut check = ReplayCheck::new(Index(4));
        check.search(&entries, ME, &log_terms);
        assert_eq!(check.next(Index(0), Index(3)), Next::Apply);
        assert!(check.is_at_record(Index(1)));
        assert_eq!(
            [7, 8].map(|digest| check.refutes(ME, digest, &before, Index(0))),
            [false, true]
        );
    }

    #[test]
    fn a_choice_accepts_only_the_replay_of_the_chosen_member() {
        assert_eq!(judged(&[digests(10, &[7, 7]), choice(1)]), None);
        assert_eq!(judged(&[digests(10, &[7, 7]), choice(2)]), Some((10, vec![7])));
        assert_eq!(judged(&[digests(30, &[7, 8, 9]), choice(1)]), Some((30, vec![7])));
        assert_eq!(judged(&[choice(1), digests(40, &[8, 8])]), Some((40, vec![8])));
    }
}
