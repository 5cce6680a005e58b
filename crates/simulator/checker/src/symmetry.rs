//! Symmetry reduction: members that are equal at the start are interchangeable. Of states that
//! differ only in the names of such members, a search visits a single state.
//!
//! A renaming is a permutation of the members that changes neither the first state nor the rules.
//! Each part of a state (a member with its disk, a message, the history) has a fingerprint under
//! each renaming, and the fingerprint of a state is the least of those under all renamings. The
//! fingerprint of a part is that of its `Debug` text with the names replaced, so that no field can
//! be forgotten. Each distinct part is read once.

use crate::fingerprint::{ByFingerprint, Shared, hash_of, mix};
use crate::rules::Rules;
use crate::state::State;
use driftless_raft::NodeId;
use std::fmt::{Debug, Write as _};
use std::hash::Hash;

/// The renamings, and the fingerprints of parts under each of them.
pub(crate) struct Symmetry {
    /// Member `id` gets the name of member `renaming[id]`.
    renamings: Vec<Vec<usize>>,
    known: ByFingerprint<Vec<u64>>,
    text: String,
}

impl Symmetry {
    /// Finds every renaming that changes neither the first state nor the rules.
    pub(crate) fn of(start: &State) -> Self {
        let all = permutations(start.members.len());
        let identity = all[0].clone();
        let mut symmetry =
            Self { renamings: all, known: ByFingerprint::default(), text: String::new() };
        let under = symmetry.each(start);
        // For a read, a leader asks one of several equal followers: the follower with the lowest ID.
        let has_reads = start.budget.reads > 0;
        let fits = |(renaming, fingerprint): &(Vec<usize>, u64)| {
            let is_identity = *renaming == identity;
            *fingerprint == under[0]
                && keeps_rules(&start.rules, renaming)
                && (is_identity || !has_reads)
        };
        let renamings = symmetry.renamings.into_iter().zip(under.iter().copied());
        let renamings: Vec<_> = renamings.filter(fits).map(|(renaming, _)| renaming).collect();
        assert_eq!(renamings[0], identity, "the identity is the first permutation");
        Self { renamings, known: ByFingerprint::default(), text: String::new() }
    }

    /// How many renamings there are, the identity included.
    pub(crate) fn size(&self) -> usize {
        self.renamings.len()
    }

    /// The renamings. The first renaming is the identity.
    pub(crate) fn renamings(&self) -> &[Vec<usize>] {
        &self.renamings
    }

    /// The fingerprint of a state without its messages and bounds.
    #[cfg(test)]
    pub(crate) fn members_fingerprint(&mut self, state: &State) -> u64 {
        let mut sums = vec![0; self.renamings.len()];
        for member in &state.members {
            self.add(member, 1, &mut sums);
        }
        self.add(&state.history, 3, &mut sums);
        sums.into_iter().map(mix).min().expect("the identity is a renaming")
    }

    /// The fingerprint of a part of this kind under each renaming.
    pub(crate) fn under<T: Debug>(&mut self, part: &Shared<T>, kind: u64) -> Vec<u64> {
        let Self { renamings, text, .. } = self;
        text.clear();
        write!(text, "{:?}", part.value).expect("writing to a string succeeds");
        let under = |renaming: &Vec<usize>| TextHasher::new(text, renaming).read();
        renamings.iter().map(|renaming| mix(under(renaming) ^ kind)).collect()
    }

    /// The fingerprint of a state: equal for states that differ only by a renaming.
    pub(crate) fn fingerprint(&mut self, state: &State) -> u64 {
        if self.renamings.len() == 1 {
            return state.fingerprint();
        }
        self.each(state).into_iter().min().expect("the identity is a renaming")
    }

    /// A state's fingerprint under each renaming.
    fn each(&mut self, state: &State) -> Vec<u64> {
        let mut sums = vec![hash_of(&state.budget); self.renamings.len()];
        for member in &state.members {
            self.add(member, 1, &mut sums);
        }
        for envelope in &state.network {
            self.add(envelope, 2, &mut sums);
        }
        self.add(&state.history, 3, &mut sums);
        sums
    }

    fn add<T: Debug + Hash>(&mut self, part: &Shared<T>, kind: u64, sums: &mut [u64]) {
        let Self { renamings, known, text } = self;
        let under = known.entry(part.hash ^ kind).or_insert_with(|| {
            text.clear();
            write!(text, "{:?}", part.value).expect("writing to a string succeeds");
            let under = |renaming: &Vec<usize>| TextHasher::new(text, renaming).read();
            renamings.iter().map(under).collect()
        });
        for (sum, fingerprint) in sums.iter_mut().zip(under) {
            *sum = sum.wrapping_add(mix(*fingerprint ^ kind));
        }
    }

    /// Empties the cache if it contains more than `parts_max` parts.
    pub(crate) fn limit_cache(&mut self, parts_max: usize) {
        if self.known.len() > parts_max {
            self.known = ByFingerprint::default();
        }
    }
}

/// Whether the rules are the same after a renaming.
fn keeps_rules(rules: &Rules, renaming: &[usize]) -> bool {
    let identity: Vec<usize> = (0..renaming.len()).collect();
    let texts = |renaming: &[usize]| {
        let each = rules
            .changes
            .iter()
            .map(|changes| TextHasher::new(&format!("{changes:?}"), renaming).read());
        sorted(each.collect())
    };
    let links = |renaming: &[usize]| {
        let ends = rules.links.iter().map(|&(one, other)| (renaming[one], renaming[other]));
        sorted(ends.map(|(one, other)| (one.min(other), one.max(other))).collect())
    };
    let clock_steps = rules.clock_steps.iter().map(|(steps, paused)| {
        let mut renamed = steps.clone();
        for (id, step) in steps.iter().enumerate() {
            renamed[renaming[id]] = *step;
        }
        (renamed, paused.map(|id| renaming[id]))
    });
    texts(renaming) == texts(&identity)
        && links(renaming) == links(&identity)
        && sorted(clock_steps.collect()) == sorted(rules.clock_steps.clone())
}

fn sorted<T: Ord>(mut list: Vec<T>) -> Vec<T> {
    list.sort();
    list
}

/// All permutations of `0..size`, the identity first.
fn permutations(size: usize) -> Vec<Vec<usize>> {
    let mut all = vec![Vec::new()];
    for _ in 0..size {
        let longer = |shorter: Vec<usize>| {
            let free = (0..size).filter(|id| !shorter.contains(id)).collect::<Vec<_>>();
            free.into_iter().map(move |id| [&shorter[..], &[id]].concat())
        };
        all = all.into_iter().flat_map(longer).collect();
    }
    all
}

/// Reads a `Debug` text and computes its fingerprint under a renaming.
struct TextHasher<'a> {
    rest: &'a [u8],
    renaming: &'a [usize],
}

const NAME: &[u8] = b"NodeId(";
const PAIR: &[u8] = b"(NodeId(";
const EMPTY: u64 = 0xcbf2_9ce4_8422_2325;

impl<'a> TextHasher<'a> {
    fn new(text: &'a str, renaming: &'a [usize]) -> Self {
        Self { rest: text.as_bytes(), renaming }
    }

    fn read(mut self) -> u64 {
        self.group(false)
    }

    /// Reads up to the closing bracket. In braces (maps and sets) the order of entries does not
    /// matter.
    fn group(&mut self, unordered: bool) -> u64 {
        let (mut sum, mut entry) = (0_u64, EMPTY);
        while let Some((&byte, rest)) = self.rest.split_first() {
            if byte == b'N' && self.rest.starts_with(NAME) {
                self.rest = &self.rest[NAME.len()..];
                let name = NodeId(self.read_number());
                let id = (name.0 as usize).checked_sub(1).and_then(|id| self.renaming.get(id));
                let name = id.map_or(name.0, |id| *id as u64 + 1);
                entry = mix(entry ^ name);
                continue;
            }
            self.rest = rest;
            match byte {
                b'{' => entry = mix(entry ^ self.group(true)),
                // A list of pairs that begin with a member's name is a map, too.
                b'[' => {
                    let is_map = self.rest.starts_with(PAIR);
                    entry = mix(entry ^ self.group(is_map));
                }
                b'(' => entry = mix(entry ^ self.group(false)),
                b'}' | b')' | b']' => break,
                b',' if unordered => {
                    sum = sum.wrapping_add(mix(entry));
                    entry = EMPTY;
                }
                b' ' => {}
                _ => {
                    entry = (entry ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                    entry = entry.rotate_left(23);
                }
            }
        }
        mix(sum.wrapping_add(mix(entry)))
    }

    fn read_number(&mut self) -> u64 {
        let mut number = 0;
        while let Some((&byte, rest)) = self.rest.split_first() {
            self.rest = rest;
            if !byte.is_ascii_digit() {
                break;
            }
            number = number * 10 + u64::from(byte - b'0');
        }
        number
    }
}

#[test]
fn fingerprints_replace_names_and_ignore_the_order_in_sets() {
    let read = |text, renaming: &[usize]| TextHasher::new(text, renaming).read();
    let (same, swapped) = ([0, 1, 2], [1, 0, 2]);
    let text = "A { votes: {NodeId(1): [NodeId(2)], NodeId(2): []}, at: NodeId(3) }";
    let other = "A { votes: {NodeId(1): [], NodeId(2): [NodeId(1)]}, at: NodeId(3) }";
    assert_eq!(read(text, &swapped), read(other, &same));
    assert_ne!(read(text, &same), read(other, &same));
    assert_ne!(read("[NodeId(1), NodeId(2)]", &same), read("[NodeId(2), NodeId(1)]", &same));
    let (row, other) = ("[(NodeId(1), 7), (NodeId(2), 8)]", "[(NodeId(1), 8), (NodeId(2), 7)]");
    assert_eq!(read(row, &swapped), read(other, &same));
    assert_ne!(read(row, &same), read(other, &same));
    assert_ne!(read("{(1, 2)}", &same), read("{(2, 1)}", &same));
    assert_eq!(permutations(3).len(), 6);
}
