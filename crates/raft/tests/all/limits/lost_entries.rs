//! A leader lacks committed entries, because a majority has returned to older copies of its disks.

use crate::one_member::{BOB, append, at, follower, snapshot};
use driftless_raft::TermRange;

#[test]
fn only_a_current_leader_with_another_committed_entry_is_a_contradiction() {
    // Both members have committed up to index 4, in term 2.
    let mut with_log = follower(4, &[TermRange::new(1, 1, 2), TermRange::new(2, 3, 6)]);
    with_log.hear(BOB, append(4, at(2, 4), &[], 4));
    let mut compacted = follower(4, &[]);
    compacted.hear(BOB, snapshot(4, at(2, 4)));
    for (message, expected) in [
        (append(5, at(2, 3), &[TermRange::new(5, 4, 9)], 0), true),
        (append(4, at(1, 1), &[TermRange::new(4, 2, 2)], 0), true),
        (append(5, at(5, 4), &[], 0), true),
        (append(5, at(5, 5), &[], 0), false),
        (append(5, at(2, 4), &[TermRange::new(5, 5, 9)], 0), false),
        (append(5, at(1, 2), &[TermRange::new(2, 3, 4), TermRange::new(5, 5, 5)], 0), false),
        // The algorithm rejects a stale leader, and ignores a malformed message.
        (append(3, at(2, 3), &[TermRange::new(3, 4, 4)], 0), false),
        (append(5, at(1, 1), &[TermRange::new(5, 4, 4)], 0), false),
    ] {
        for member in [&with_log, &compacted] {
            assert_eq!(member.raft.contradicts_committed(&message), expected, "{message:?}");
        }
    }
    let earlier_term = append(5, at(1, 2), &[TermRange::new(1, 3, 3)], 0);
    assert!(with_log.raft.contradicts_committed(&earlier_term));
}

/// The model checker has no driver, and relies on this assertion.
#[test]
#[should_panic(expected = "a leader truncates committed entries")]
fn a_step_never_truncates_committed_entries() {
    let mut me = follower(1, &[TermRange::new(1, 1, 2)]);
    me.hear(BOB, append(1, at(1, 2), &[], 2));
    me.hear(BOB, append(2, at(1, 1), &[TermRange::new(2, 2, 2)], 0));
}
