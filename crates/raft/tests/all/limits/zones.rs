//! Entries that are committed only when they are stored in several zones.

use crate::one_member::{BOB, CAROL, ME, Member, elected, plain, stored};
use driftless_raft::{Config, Index, Input, Membership, NodeId, Zone};

const ZONES: [(NodeId, u64); 2] = [(BOB, 1), (CAROL, 2)];

/// A leader in zone 1, like Bob. It has accepted two entries, which are durable on its own disk.
fn leading(membership: Membership, zones: &[(NodeId, u64)]) -> Member {
    let config = Config { zone: Zone(1), commit_zones_min: 2, ..plain() };
    let mut me = elected(config, membership);
    for &(peer, zone) in zones {
        me.step(Input::Located { peer, zone: Some(Zone(zone)) });
    }
    me.step(Input::Propose { count: 2 });
    me.sync();
    me
}

fn three() -> Membership {
    Membership::of([ME, BOB, CAROL])
}

#[test]
fn cz_1_committed_entries_are_stored_in_several_zones() {
    let mut me = leading(three(), &ZONES);
    me.hear(BOB, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(0), "both are in one zone");
    me.hear(CAROL, stored(1, 2));
    assert_eq!(me.raft.commit_index(), Index(2));
    me.hear(CAROL, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(3));
}

#[test]
fn a_voter_with_an_unknown_zone_may_be_in_any_zone() {
    let mut me = leading(three(), &[(BOB, 1)]);
    me.hear(BOB, stored(1, 3));
    me.hear(CAROL, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(0), "Carol may be in zone 1, too");
    me.step(Input::Located { peer: CAROL, zone: Some(Zone(1)) });
    assert_eq!(me.raft.commit_index(), Index(3), "there is only one zone");
}

#[test]
fn a_zone_whose_only_disk_is_lost_is_not_waited_for() {
    let mut me = leading(three(), &ZONES);
    me.hear(BOB, stored(1, 3));
    me.step(Input::Located { peer: CAROL, zone: None });
    assert_eq!(me.raft.commit_index(), Index(3));
}

#[test]
fn learners_and_witnesses_do_not_count_for_zones() {
    let mut membership = Membership::of([ME, BOB]);
    membership.learners.insert(CAROL);
    let mut me = leading(membership, &ZONES);
    me.hear(CAROL, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(0), "a quorum is still needed");
    me.hear(BOB, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(3));

    let mut membership = three();
    membership.witnesses.insert(CAROL);
    let mut me = leading(membership, &ZONES);
    me.hear(CAROL, stored(1, 3));
    assert_eq!(me.raft.commit_index(), Index(3), "all data members are in one zone");
}
