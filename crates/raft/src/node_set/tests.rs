//! Compares [`NodeSet`] with the set of the standard library.

use super::*;
use crate::testing::Dice;
use alloc::collections::BTreeSet;
use alloc::format;

#[test]
fn node_set_matches_btree_set() {
    for seed in 0..200 {
        let mut dice = Dice::new(seed);
        let (mut ours, mut model) = (NodeSet::NONE, BTreeSet::<NodeId>::new());
        for _ in 0..40 {
            let id = NodeId(dice.below(12));
            match dice.below(5) {
                0 => assert_eq!(ours.remove(&id), model.remove(&id)),
                1 if dice.below(8) == 0 => {
                    ours.retain(|other| other.0 % 2 == id.0 % 2);
                    model.retain(|other| other.0 % 2 == id.0 % 2);
                }
                _ => assert_eq!(ours.insert(id), model.insert(id)),
            }
            assert!(ours.iter().eq(&model), "{ours:?} {model:?}");
            assert_eq!(ours.contains(&id), model.contains(&id));
            assert_eq!(format!("{ours:?}"), format!("{model:?}"));
        }
    }
}

#[test]
fn set_operations_match_btree_set() {
    for seed in 0..200 {
        let mut dice = Dice::new(seed);
        let mut ids =
            || -> BTreeSet<NodeId> { (0..dice.below(9)).map(|_| NodeId(dice.below(12))).collect() };
        let (one, other) = (ids(), ids());
        // The order of insertion does not matter.
        let ours = |model: &BTreeSet<NodeId>| -> NodeSet { model.iter().rev().copied().collect() };
        let (left, right) = (ours(&one), ours(&other));
        assert!(left.iter().eq(&one) && one.iter().eq(&left));
        assert_eq!(left == right, one == other);
        assert!(left.intersection(&right).eq(one.intersection(&other)));
        assert!(left.difference(&right).eq(one.difference(&other)));
        let mut union = left;
        union.extend(right);
        assert!(union.iter().eq(one.union(&other)));
    }
}

#[test]
fn duplicates_are_removed() {
    let set: NodeSet = [3, 1, 3, 2, 1].map(NodeId).into_iter().collect();
    assert_eq!(set[..], [1, 2, 3].map(NodeId));
}
