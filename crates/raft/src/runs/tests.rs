//! Tests of `runs.rs`: the representation of term ranges has no effect.

use super::*;
use alloc::format;
use alloc::vec;
use std::hash::DefaultHasher;

fn hash_of(runs: &Runs) -> u64 {
    let mut hasher = DefaultHasher::new();
    runs.hash(&mut hasher);
    hasher.finish()
}

#[test]
fn consecutive_ranges_of_one_term_are_merged() {
    let mut runs = Runs::NONE;
    assert_eq!(*runs, []);
    runs.push(TermRange::new(1, 4, 4));
    runs.push(TermRange::new(1, 5, 7));
    assert_eq!(*runs, [TermRange::new(1, 4, 7)]);
    runs.push(TermRange::new(2, 8, 8));
    runs.push(TermRange::new(2, 9, 9));
    runs.push(TermRange::new(4, 10, 10));
    assert_eq!(
        *runs,
        [TermRange::new(1, 4, 7), TermRange::new(2, 8, 9), TermRange::new(4, 10, 10)]
    );
}

#[test]
fn cut_after_removes_later_entries() {
    let whole: Runs = [TermRange::new(1, 4, 7), TermRange::new(2, 8, 9)].into_iter().collect();
    for (last, expected) in [
        (3, &[][..]),
        (4, &[TermRange::new(1, 4, 4)]),
        (7, &[TermRange::new(1, 4, 7)]),
        (8, &[TermRange::new(1, 4, 7), TermRange::new(2, 8, 8)]),
        (12, &[TermRange::new(1, 4, 7), TermRange::new(2, 8, 9)]),
    ] {
        let mut runs = whole.clone();
        runs.cut_after(Index(last));
        assert_eq!(*runs, *expected, "{last}");
    }
}

#[test]
fn equality_and_hash_do_not_depend_on_the_representation() {
    let one: Runs = [TermRange::new(1, 4, 7)].into_iter().collect();
    let cut_to_one = {
        let mut runs: Runs =
            [TermRange::new(1, 4, 7), TermRange::new(2, 8, 9)].into_iter().collect();
        runs.cut_after(Index(7));
        runs
    };
    assert_eq!((&one, hash_of(&one)), (&cut_to_one, hash_of(&cut_to_one)));
    let other: Runs = [TermRange::new(1, 4, 6)].into_iter().collect();
    assert!(one != other && hash_of(&one) != hash_of(&other));
    assert_eq!(format!("{one:?}"), format!("{:?}", vec![TermRange::new(1, 4, 7)]));
    assert_eq!((&one).into_iter().count(), 1);
}
