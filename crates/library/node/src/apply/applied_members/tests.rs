//! The effect of entries on the applied members.

use super::*;

fn ids(ids: impl IntoIterator<Item = u64>) -> Membership {
    Membership::of(ids.into_iter().map(NodeId))
}

fn founders(addresses: &[PeerAddress]) -> Founders {
    Founders { membership: ids([1, 2, 3]), contacts: addresses.to_vec() }
}

fn address(id: u64, address: &str) -> PeerAddress {
    PeerAddress { node_id: NodeId(id), address: address.to_owned() }
}

fn coded(applied_members: &AppliedMembers) -> AppliedMembers {
    let mut out = BytesMut::new();
    applied_members.put(&mut out);
    let mut reader = Reader::new(out.freeze());
    let back = AppliedMembers::take(&mut reader, false).unwrap();
    reader.end().unwrap();
    back
}

#[test]
fn removed_members_are_recorded_without_their_addresses() {
    let mut applied_members = AppliedMembers::of(ids([1, 2, 3]));
    for id in 1..=4 {
        applied_members.apply_address(Index(id), address(id, "a:1"));
    }
    let mut joint = ids([1, 2, 4]);
    joint.outgoing = ids([1, 2, 3]).voters;
    applied_members.apply_membership(joint);
    assert!(!applied_members.is_removed(NodeId(3)), "it is still a member");
    assert!(!applied_members.satisfies(&[Change::AddVoter(NodeId(4))]), "the change is pending");
    applied_members.apply_membership(ids([1, 2, 4]));
    assert!(applied_members.is_removed(NodeId(3)));
    assert!(applied_members.satisfies(&[Change::AddVoter(NodeId(4)), Change::Remove(NodeId(3))]));
    assert_eq!(applied_members.address(NodeId(3)), None);
    applied_members.apply_address(Index(9), address(3, "late:1"));
    assert_eq!(applied_members.address(NodeId(3)), None, "a late entry does not restore it");
    assert_eq!(applied_members.address(NodeId(4)), Some("a:1"));
    assert_eq!(coded(&applied_members), applied_members);
}

#[test]
fn only_the_newest_addresses_of_non_members_are_kept() {
    let mut applied_members = AppliedMembers::of(ids([1]));
    applied_members.apply_address(Index(1), address(1, "member:1"));
    let non_members = 2..2 + NON_MEMBERS_MAX as u64;
    for id in non_members.clone() {
        // The highest ID has the oldest address.
        applied_members.apply_address(Index(1000 - id), address(id, "x:1"));
    }
    let highest = NodeId(non_members.end - 1);
    assert!(applied_members.address(highest).is_some());
    applied_members.apply_address(Index(1001), address(1_000, "new:1"));
    assert_eq!(applied_members.address(highest), None);
    assert_eq!(applied_members.address(NodeId(1_000)), Some("new:1"));
    assert_eq!(applied_members.address(NodeId(1)), Some("member:1"));
    assert_eq!(coded(&applied_members), applied_members);
}

/// A joining member starts with an empty membership. Without the founders, it would not notice the
/// removal of one of them.
#[test]
fn joining_members_learn_the_founders() {
    let (mut founder, mut joiner) = (AppliedMembers::of(ids([1, 2, 3])), AppliedMembers::default());
    for applied_members in [&mut founder, &mut joiner] {
        applied_members.apply_founders(Index(1), founders(&[]));
        applied_members.apply_membership(ids([1, 2]));
        applied_members.apply_founders(Index(3), founders(&[]));
    }
    assert!(joiner.is_removed(NodeId(3)));
    assert_eq!(founder, joiner);
}

/// A leader publishes the founders with the addresses from its options. An operator may have set a
/// newer address before.
#[test]
fn addresses_set_by_an_operator_are_kept() {
    let mut applied_members = AppliedMembers::of(ids([1, 2, 3]));
    applied_members.apply_address(Index(1), address(2, "moved:2"));
    applied_members
        .apply_founders(Index(2), founders(&[address(1, "start:1"), address(2, "start:2")]));
    assert_eq!(applied_members.address(NodeId(1)), Some("start:1"));
    assert_eq!(applied_members.address(NodeId(2)), Some("moved:2"));
    applied_members.apply_address(Index(3), address(1, "moved:1"));
    // Another leader publishes the founders again.
    applied_members
        .apply_founders(Index(4), founders(&[address(1, "start:1"), address(3, "start:3")]));
    assert_eq!(applied_members.address(NodeId(1)), Some("moved:1"));
    assert_eq!(applied_members.address(NodeId(3)), None);
}
