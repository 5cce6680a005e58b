//! Assigns a number to each distinct part of a state.

use crate::fingerprint::{ByFingerprint, Shared, both, mix};
use crate::symmetry::Symmetry;
use std::fmt::Debug;
use std::hash::Hash;

/// All distinct parts of one kind, and their fingerprints under each renaming.
pub(crate) struct Interned<T> {
    pub(crate) parts: Vec<Shared<T>>,
    numbers: ByFingerprint<u32>,
    pub(crate) under: Vec<u64>,
}

impl<T> Default for Interned<T> {
    fn default() -> Self {
        Self { parts: Vec::new(), numbers: ByFingerprint::default(), under: Vec::new() }
    }
}

impl<T: Clone + Debug + Hash> Interned<T> {
    /// The number of a part, and whether the part is new.
    pub(crate) fn intern(
        &mut self,
        part: &Shared<T>,
        symmetry: &mut Symmetry,
        kind: u64,
    ) -> (u32, bool) {
        if let Some(&number) = self.numbers.get(&part.hash) {
            return (number, false);
        }
        let number = self.parts.len() as u32;
        self.parts.push(part.clone());
        self.numbers.insert(part.hash, number);
        self.under.extend(symmetry.under(part, kind));
        (number, true)
    }
}

/// Sorted lists of numbers, each stored once.
#[derive(Default)]
pub(crate) struct Sets {
    pub(crate) sets: Vec<Box<[u32]>>,
    numbers: ByFingerprint<u32>,
}

impl Sets {
    pub(crate) fn intern(&mut self, set: Vec<u32>) -> u32 {
        let key = hash_list(&set);
        if let Some(&number) = self.numbers.get(&key) {
            return number;
        }
        self.sets.push(set.into());
        let number = self.sets.len() as u32 - 1;
        self.numbers.insert(key, number);
        number
    }

    pub(crate) fn get(&self, number: u32) -> &[u32] {
        &self.sets[number as usize]
    }

    /// Whether every number of one list is in the other.
    pub(crate) fn is_within(&self, one: u32, other: u32) -> bool {
        if one == other {
            return true;
        }
        let (one, other) = (self.get(one), self.get(other));
        let mut rest = other.iter();
        one.len() <= other.len() && one.iter().all(|has| rest.any(|other| other == has))
    }
}

/// The fingerprint of a list.
pub(crate) fn hash_list(numbers: &[u32]) -> u64 {
    let one = |key, &number: &u32| both(key, u64::from(number));
    numbers.iter().fold(mix(!(numbers.len() as u64)), one)
}

/// Combines two numbers into a key.
pub(crate) fn pair(one: u32, other: u32) -> u64 {
    mix(u64::from(one) << 32 | u64::from(other))
}
