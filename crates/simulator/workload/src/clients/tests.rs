//! The additional checks of the key-value store.

use super::{Access, Answer, OpResult, Verb};
use driftless_sim::history::History;

fn answered(history: &mut History<Access, Answer>, from: u64, verb: Verb, answer: (i64, OpResult)) {
    let id = history.invoke(1, Access { key: 0, verb }, from);
    let (revision, result) = answer;
    history.respond(id, Answer { revision, result }, from + 5);
}

#[test]
fn a_revision_that_does_not_increase_is_detected() {
    let put = |value| Verb::Put { value, with_previous: false };
    for (second, is_good) in [(3, true), (2, false), (1, false)] {
        let mut history = History::new();
        answered(&mut history, 10, put(1), (2, OpResult::Done));
        answered(&mut history, 20, put(2), (second, OpResult::Done));
        assert_eq!(super::check_revisions(&history).is_ok(), is_good, "{second}");
    }
    for (seen, is_good) in [(3, true), (2, true), (1, false)] {
        let mut history = History::new();
        answered(&mut history, 10, put(1), (2, OpResult::Done));
        answered(&mut history, 20, Verb::Get, (seen, OpResult::Value(Some((1, 2)))));
        assert_eq!(super::check_revisions(&history).is_ok(), is_good, "{seen}");
    }
}

#[test]
fn a_value_that_changes_its_revision_is_detected() {
    let mut history = History::new();
    answered(&mut history, 10, Verb::Put { value: 1, with_previous: false }, (2, OpResult::Done));
    assert!(super::check_value_revisions(&history).is_ok());
    answered(&mut history, 20, Verb::Get, (3, OpResult::Value(Some((1, 3)))));
    assert!(super::check_value_revisions(&history).is_err());
}
