//! How a leader processes responses that are outdated, invalid, or about compacted entries
//! (`roles/replicate.rs`).

use super::flow::{bob, elected_leader, to_bob};
use crate::one_member::{BOB, CAROL, Member, at, leader, stored};
use driftless_raft::progress::{Delivery, Flow};
use driftless_raft::{Effect, Index, Input, Message, Round, Term, TermRange};

fn rejected(prev_log: u64, hint: u64) -> Message {
    let (prev_log, hint) = (at(1, prev_log), at(1, hint));
    Message::AppendRejected { term: Term(1), round: Round(1), prev_log, hint }
}

/// A leader with 6 entries. All of them were sent to Bob, who has stored the first 3.
fn leader_with_six_entries() -> Member {
    let mut me = elected_leader(|_| {});
    me.step(Input::Propose { count: 5 });
    me.sync();
    me.step(Input::Sent { to: BOB, term: Term(1), last: Index(6), bytes: 50 });
    me.hear(BOB, stored(1, 3));
    me
}

/// `match_index` and `next_index` of Bob.
fn match_and_next(me: &Member) -> (u64, u64) {
    (bob(me).match_index().0, bob(me).next_index().0)
}

#[test]
fn acknowledgements_of_another_term_are_ignored() {
    let mut me = leader(4, &[TermRange::new(3, 1, 8)]);
    assert_eq!(me.raft.term(), Term(5));
    me.hear(BOB, stored(4, 8));
    assert_eq!((match_and_next(&me).0, me.raft.commit_index()), (0, Index(0)));
    me.hear(BOB, stored(5, 9));
    assert_eq!((match_and_next(&me).0, me.raft.commit_index()), (9, Index(9)));
}

#[test]
fn an_acknowledgement_past_the_end_of_the_log_is_ignored() {
    let mut me = leader_with_six_entries();
    me.hear(BOB, stored(1, 7));
    assert_eq!((match_and_next(&me), me.raft.commit_index()), ((3, 7), Index(3)));
}

#[test]
fn a_late_rejection_does_not_decrease_match_index() {
    let mut me = leader_with_six_entries();
    for prev_log in [2, 3] {
        me.hear(BOB, rejected(prev_log, 1));
        assert_eq!(match_and_next(&me), (3, 7));
        assert!(matches!(bob(&me).flow(), Flow::Replicate(_)));
    }
    // The same for an entry that was never sent.
    me.hear(BOB, rejected(7, 1));
    assert_eq!(match_and_next(&me), (3, 7));
    // The message after the acknowledged ones was lost.
    me.hear(BOB, rejected(6, 5));
    assert_eq!((match_and_next(&me), bob(&me).flow()), ((3, 6), &Flow::Probe { sent: false }));
}

#[test]
fn a_rejection_from_before_the_probe_is_ignored() {
    let mut me = leader_with_six_entries();
    me.hear(BOB, rejected(6, 5));
    me.step(Input::Sent { to: BOB, term: Term(1), last: Index(6), bytes: 10 });
    // A rejection of a message that was sent before the probe.
    me.hear(BOB, rejected(4, 1));
    assert_eq!((match_and_next(&me), bob(&me).flow()), ((3, 6), &Flow::Probe { sent: true }));
    me.hear(BOB, rejected(5, 4));
    assert_eq!((match_and_next(&me), bob(&me).flow()), ((3, 5), &Flow::Probe { sent: false }));
}

/// A leader with a log that is compacted up to entry 4. Bob has stored `stored_by_bob` entries.
fn compacted(stored_by_bob: u64) -> Member {
    let mut me = elected_leader(|_| {});
    me.step(Input::Propose { count: 5 });
    me.sync();
    for to in [BOB, CAROL] {
        me.step(Input::Sent { to, term: Term(1), last: Index(6), bytes: 50 });
    }
    me.hear(CAROL, stored(1, 6));
    me.hear(BOB, stored(1, stored_by_bob));
    me.step(Input::Compacted { through: at(1, 4) });
    me
}

#[test]
fn a_follower_that_needs_compacted_entries_needs_a_snapshot() {
    let is_sent_snapshot =
        |me: &Member| matches!(bob(me).flow(), Flow::Snapshot(Delivery::UnderWay { .. }));
    // Bob needs a compacted entry.
    let mut me = compacted(1);
    me.hear(BOB, rejected(6, 3));
    assert!(is_sent_snapshot(&me));
    // Bob has the last compacted entry, so he needs no snapshot.
    let mut me = compacted(1);
    me.hear(BOB, rejected(6, 4));
    assert_eq!((match_and_next(&me), bob(&me).flow()), ((1, 5), &Flow::Probe { sent: false }));
    // Bob has acknowledged the last compacted entry, whatever the hint says.
    let mut me = compacted(4);
    me.hear(BOB, rejected(6, 2));
    assert_eq!((match_and_next(&me), bob(&me).flow()), ((4, 5), &Flow::Probe { sent: false }));
}

#[test]
fn unreadable_entries_are_sent_again_after_a_response() {
    let mut me = elected_leader(|_| {});
    assert!(to_bob(&me.step(Input::Propose { count: 2 })).is_some());
    let unreadable = |term| Input::Unreadable { to: BOB, term: Term(term) };
    // A report about a permission of another term is ignored.
    me.step(unreadable(0));
    assert!(matches!(bob(&me).flow(), Flow::Replicate(_)));
    let effects = me.step(unreadable(1));
    assert!(!effects.iter().any(|it| matches!(it, Effect::SendEntries { .. })));
    assert_eq!(*bob(&me).flow(), Flow::Probe { sent: true });
    assert!(to_bob(&me.hear(BOB, stored(1, 1))).is_some());
    // A second report about the same permission is ignored.
    me.step(Input::Sent { to: BOB, term: Term(1), last: Index(3), bytes: 2 });
    me.step(unreadable(1));
    assert!(matches!(bob(&me).flow(), Flow::Replicate(_)));
}
