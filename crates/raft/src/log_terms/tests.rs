//! Compares [`LogTerms`] with a simple model: a vector with one term per entry.

use super::*;
use crate::NodeId;
use crate::testing::Dice;
use alloc::vec;

/// `terms[i]` is the term of the entry at `base.index + 1 + i`.
struct Model {
    base: Position,
    terms: Vec<u64>,
}

impl Model {
    fn term_at(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.base.index.0)? {
            0 => Some(self.base.term.0),
            offset => self.terms.get(offset as usize - 1).copied(),
        }
    }

    fn last_index(&self) -> u64 {
        self.base.index.0 + self.terms.len() as u64
    }
}

fn check(log_terms: &LogTerms, model: &Model) {
    let last = model.last_index();
    assert_eq!(log_terms.base(), model.base);
    assert_eq!(log_terms.last(), Position::new(model.term_at(last).unwrap(), last));
    assert_eq!(log_terms.is_empty(), model.terms.is_empty());
    assert_eq!(log_terms.first_index(), model.base.index.next());
    for index in 0..=last + 2 {
        let term = model.term_at(index);
        assert_eq!(log_terms.term_at(Index(index)), term.map(Term));
        let position = term.map(|term| Position::new(term, index));
        assert_eq!(log_terms.position_at(Index(index)), position);
        for term in 0..12 {
            let held = model.term_at(index) == Some(term);
            assert_eq!(log_terms.contains(Position::new(term, index)), held);
            let back = (model.base.index.0..=index.min(last))
                .rev()
                .find(|&at| model.term_at(at).unwrap() <= term)
                .map_or(model.base, |at| Position::new(model.term_at(at).unwrap(), at));
            if index >= model.base.index.0 {
                assert_eq!(log_terms.last_at_most(Term(term), Index(index)), back);
            }
        }
    }
    let mut expected: Option<TermRange> = None;
    let mut runs = Vec::new();
    for index in model.base.index.0 + 1..=last {
        let term = model.term_at(index).unwrap();
        match &mut expected {
            Some(run) if run.term.0 == term => run.last = Index(index),
            _ => runs.extend(expected.replace(TermRange::new(term, index, index))),
        }
    }
    runs.extend(expected);
    assert_eq!(log_terms.runs(), runs);
}

#[test]
fn log_terms_match_a_list_with_one_term_per_entry() {
    for seed in 0..300 {
        let mut dice = Dice::new(seed);
        let base = Position::new(dice.below(3), dice.below(4));
        let mut log_terms = LogTerms::new(base, Membership::default());
        let mut model = Model { base, terms: vec![] };
        for _ in 0..25 {
            let last = log_terms.last();
            match dice.below(8) {
                0..=3 => {
                    let term = last.term.0 + dice.below(3);
                    let count = 1 + dice.below(3);
                    log_terms.append(TermRange::new(term, last.index.0 + 1, last.index.0 + count));
                    model.terms.extend((0..count).map(|_| term));
                }
                4 | 5 => {
                    let from = model.base.index.0 + 1 + dice.below(model.terms.len() as u64 + 2);
                    log_terms.truncate_from(Index(from));
                    model.terms.truncate((from - model.base.index.0 - 1) as usize);
                }
                6 => {
                    let gone = dice.below(model.terms.len() as u64 + 1);
                    let index = model.base.index.0 + gone;
                    let through = Position::new(model.term_at(index).unwrap(), index);
                    log_terms.compact(through);
                    model.terms.drain(..gone as usize);
                    model.base = through;
                }
                _ if dice.below(5) == 0 => {
                    let base = Position::new(last.term.0 + 1, last.index.0 + 2);
                    log_terms.reset(base, Membership::default());
                    model = Model { base, terms: vec![] };
                }
                _ => {}
            }
            check(&log_terms, &model);
            check_ranges(&log_terms, &model, &mut dice);
        }
    }
}

fn check_ranges(log_terms: &LogTerms, model: &Model, dice: &mut Dice) {
    let first = dice.below(model.last_index() + 2);
    let last = first + dice.below(6);
    let mut terms = Vec::new();
    for run in &log_terms.runs_between(Index(first), Index(last)) {
        assert!(run.first.0 >= first);
        assert!(run.last.0 <= last);
        terms.extend((run.first.0..=run.last.0).map(|index| (index, run.term.0)));
    }
    let expected: Vec<_> = (first.max(model.base.index.0 + 1)..=last)
        .filter_map(|index| Some((index, model.term_at(index)?)))
        .collect();
    assert_eq!(terms, expected);

    // The entries that another log would send from `first` on: the same ones, with one change.
    let changed = first + dice.below(6);
    let mut offered = Vec::new();
    let mut term = 0;
    for index in first..=last {
        let ours = model.term_at(index).unwrap_or(term);
        term = ours.max(term) + u64::from(index == changed);
        push_run(&mut offered, TermRange::new(term, index, index));
    }
    let missing = offered
        .iter()
        .flat_map(|run| (run.first.0..=run.last.0).map(|index| (index, run.term.0)))
        .find(|&(index, term)| index > model.base.index.0 && model.term_at(index) != Some(term))
        .map(|(index, _)| Index(index));
    assert_eq!(log_terms.first_missing(&offered), missing);
}

#[test]
fn memberships_are_truncated_and_compacted_with_their_entries() {
    let of = |voters: u64| Membership::of((1..=voters).map(NodeId));
    let entry = |index, voters| MembershipEntry { index: Index(index), membership: of(voters) };
    let mut log_terms = LogTerms::of(of(1));
    log_terms.append(TermRange::new(1, 1, 9));
    for (index, voters) in [(3, 2), (5, 3), (8, 4)] {
        log_terms.append_membership(entry(index, voters));
    }
    assert_eq!(log_terms.memberships(), [entry(3, 2), entry(5, 3), entry(8, 4)]);
    for (index, voters) in [(0, 1), (2, 1), (3, 2), (4, 2), (5, 3), (7, 3), (8, 4), (9, 4)] {
        assert_eq!(*log_terms.membership_at(Index(index)), of(voters), "{index}");
    }
    log_terms.truncate_from(Index(8));
    assert_eq!(log_terms.memberships(), [entry(3, 2), entry(5, 3)]);
    assert_eq!((log_terms.membership_index(), log_terms.membership()), (Index(5), &of(3)));
    log_terms.compact(Position::new(1, 3));
    assert_eq!(log_terms.memberships(), [entry(5, 3)]);
    assert_eq!(*log_terms.membership_at(Index(3)), of(2));
    log_terms.truncate_from(Index(5));
    assert_eq!((log_terms.membership_index(), log_terms.membership()), (Index(3), &of(2)));
}

#[test]
#[should_panic(expected = "a gap in the log")]
fn appending_after_a_gap_panics() {
    LogTerms::default().append(TermRange::new(1, 2, 2));
}

#[test]
#[should_panic(expected = "decreasing terms in the log")]
fn appending_a_lower_term_panics() {
    let mut log_terms = LogTerms::new(Position::new(2, 5), Membership::default());
    log_terms.append(TermRange::new(1, 6, 6));
}

#[test]
#[should_panic(expected = "is not in the log")]
fn compacting_up_to_a_missing_entry_panics() {
    let mut log_terms = LogTerms::default();
    log_terms.append(TermRange::new(1, 1, 3));
    log_terms.compact(Position::new(2, 2));
}
