//! Which memberships are reported to the driver when appends arrive, and which learners are promoted.

use crate::one_member::{BOB, CAROL, ME, Member, at, elected, follower, heard_by, plain, stored};
use driftless_raft::{
    Change, Config, Effect, Index, Input, Membership, MembershipEntry, Message, NodeId, Promotion,
    Round, Term, TermRange,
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

#[test]
fn only_a_forced_change_promotes_a_learner_whose_program_is_too_old() {
    for (is_too_old, forced) in [(false, false), (true, false), (true, true)] {
        for promotion in [Promotion::ByHand, Promotion::All] {
            let mut membership = Membership::of([ME, BOB]);
            membership.learners.insert(CAROL);
            let mut me = elected(Config { promotion, ..plain() }, membership);
            if is_too_old {
                me.step(Input::TooOld([CAROL].into()));
            }
            me.use_permissions();
            for peer in [BOB, CAROL] {
                me.hear(peer, heard_by(1, me.raft.round().0));
                me.hear(peer, stored(1, 1));
            }
            me.step(Input::ChangeMembership { changes: vec![Change::Promote(CAROL)], forced });
            assert_eq!(me.raft.membership().is_voter(CAROL), !is_too_old || forced);
        }
    }
}
