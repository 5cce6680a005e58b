//! Which memberships are reported to the driver when appends arrive.

use crate::one_member::{BOB, Member, at, follower};
use driftless_raft::{
    Effect, Index, Membership, MembershipEntry, Message, NodeId, Round, Term, TermRange,
};

/// Sends the entries from 5 to `last`; entry 5 is a membership. Returns whether it is reported to
/// the driver.
fn is_reported(me: &mut Member, last: u64) -> bool {
    let membership = Membership::of([1, 2, 3, 4].map(NodeId));
    let entry = MembershipEntry { index: Index(5), membership };
    let effects = me.hear(
        BOB,
        Message::Append {
            term: Term(5),
            prev_log: at(5, 4),
            runs: [TermRange::new(5, 5, last)].into_iter().collect(),
            memberships: [entry].into_iter().collect(),
            leader_commit: Index(0),
            round: Round(1),
        },
    );
    effects.iter().any(|effect| matches!(effect, Effect::MembershipChanged { .. }))
}

#[test]
fn a_membership_that_is_received_twice_is_reported_once() {
    let mut me = follower(5, &[TermRange::new(5, 1, 4)]);
    assert!(is_reported(&mut me, 6));
    assert!(!is_reported(&mut me, 8));
    assert_eq!(me.raft.last(), at(5, 8));
}
