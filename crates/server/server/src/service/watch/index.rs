//! Finds the watchers of a key, in a time that hardly depends on the number of other watchers.
//!
//! This is an interval tree (Cormen et al., Introduction to Algorithms, 14.3): a search tree that is ordered
//! by the first keys of the ranges, in which each node knows the highest end below it. It is balanced as a
//! treap: a node is above those with a lower random priority.

use super::event::{End, Range};
use bytes::Bytes;
use std::cmp::Ordering;
use std::hash::{BuildHasher as _, Hash, RandomState};

/// The watchers, ordered by their ranges.
pub(super) struct Index<K> {
    root: Tree<K>,
    priorities: RandomState,
}

type Tree<K> = Option<Box<Node<K>>>;

struct Node<K> {
    range: Range,
    watcher: K,
    priority: u64,
    /// The highest end of this range and of those below.
    end_max: End,
    left: Tree<K>,
    right: Tree<K>,
}

impl<K: Copy + Ord + Hash> Index<K> {
    pub(super) fn new() -> Self {
        Self { root: None, priorities: RandomState::new() }
    }

    /// Adds a watcher.
    pub(super) fn insert(&mut self, watcher: K, range: &Range) {
        let (priority, end_max) = (self.priorities.hash_one(watcher), range.end.clone());
        let (left, right) = (None, None);
        let node = Node { range: range.clone(), watcher, priority, end_max, left, right };
        let (before, after) = split(self.root.take(), node.order());
        self.root = merge(merge(before, Some(Box::new(node))), after);
    }

    /// Removes a watcher that was added with this range.
    pub(super) fn remove(&mut self, watcher: K, range: &Range) {
        remove(&mut self.root, (&range.key, watcher));
    }

    /// Calls `visitor` once for each watcher of this key.
    pub(super) fn visit(&self, key: &[u8], mut visitor: impl FnMut(K)) {
        visit(self.root.as_deref(), key, &mut visitor);
    }
}

impl<K: Copy> Node<K> {
    fn order(&self) -> (&Bytes, K) {
        (&self.range.key, self.watcher)
    }

    /// To be called after a change of the children.
    fn update(&mut self) {
        let children = [&self.left, &self.right].into_iter().flatten();
        let end_max = children.map(|child| &child.end_max).fold(&self.range.end, Ord::max);
        if *end_max != self.end_max {
            self.end_max = end_max.clone();
        }
    }
}

/// The nodes before `order`, and the others.
fn split<K: Copy + Ord>(tree: Tree<K>, order: (&Bytes, K)) -> (Tree<K>, Tree<K>) {
    let Some(mut node) = tree else { return (None, None) };
    let other;
    if node.order() < order {
        (node.right, other) = split(node.right.take(), order);
        node.update();
        (Some(node), other)
    } else {
        (other, node.left) = split(node.left.take(), order);
        node.update();
        (other, Some(node))
    }
}

/// All nodes of `left` must be before those of `right`.
fn merge<K: Copy>(left: Tree<K>, right: Tree<K>) -> Tree<K> {
    let mut root = match (left, right) {
        (None, tree) | (tree, None) => return tree,
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = merge(left.right.take(), Some(right));
            left
        }
        (left, Some(mut right)) => {
            right.left = merge(left, right.left.take());
            right
        }
    };
    root.update();
    Some(root)
}

fn remove<K: Copy + Ord>(tree: &mut Tree<K>, order: (&Bytes, K)) {
    let Some(node) = tree else { return };
    match order.cmp(&node.order()) {
        Ordering::Less => remove(&mut node.left, order),
        Ordering::Greater => remove(&mut node.right, order),
        Ordering::Equal => return *tree = merge(node.left.take(), node.right.take()),
    }
    node.update();
}

fn visit<K: Copy>(tree: Option<&Node<K>>, key: &[u8], visitor: &mut impl FnMut(K)) {
    let Some(node) = tree.filter(|node| node.end_max.is_after(key)) else { return };
    visit(node.left.as_deref(), key, visitor);
    if node.range.key <= key {
        if node.range.end.is_after(key) {
            visitor(node.watcher);
        }
        visit(node.right.as_deref(), key, visitor);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All keys of up to three bytes, from the first, the last and two consecutive byte
    /// values.
    fn keys() -> Vec<Bytes> {
        const BYTES: [u8; 4] = [0, b'a', b'b', 0xff];
        let mut keys = vec![Vec::new()];
        for begin in [0, 1, 5] {
            for n in begin..keys.len() {
                keys.extend(BYTES.map(|byte| [&keys[n][..], &[byte]].concat()));
            }
        }
        keys.sort();
        keys.dedup();
        keys.into_iter().map(Bytes::from).collect()
    }

    fn contains(range: &Range, key: &[u8]) -> bool {
        match range.as_request() {
            (first, b"") => key == first,
            (first, b"\0") => key >= first,
            (first, end) => key >= first && key < end,
        }
    }

    /// Compares the index with a check of all watchers, for every range between two keys.
    #[test]
    fn the_index_finds_the_same_watchers_as_a_scan() {
        let keys = keys();
        assert_eq!(keys.len(), 85);
        let mut ranges = Vec::new();
        for key in &keys {
            ranges.extend(keys.iter().filter_map(|end| Range::new(key.clone(), end.clone())));
        }
        let mut index = Index::new();
        for (watcher, range) in ranges.iter().enumerate() {
            index.insert(watcher, range);
        }
        // With all watchers, with half of them, and with none.
        for left in [|_: usize| true, |watcher| watcher % 2 == 0, |_| false] {
            for (watcher, range) in ranges.iter().enumerate().filter(|(watcher, _)| !left(*watcher))
            {
                index.remove(watcher, range);
            }
            for key in keys.iter().filter(|key| !key.is_empty()) {
                let mut found = Vec::new();
                index.visit(key, |watcher| found.push(watcher));
                found.sort_unstable();
                let expected: Vec<usize> = (0..ranges.len())
                    .filter(|watcher| left(*watcher) && contains(&ranges[*watcher], key))
                    .collect();
                assert_eq!(found, expected, "{key:?}");
            }
        }
        assert!(index.root.is_none());
    }
}
