//! The keys of the upper level of the index.

use std::borrow::Borrow;
use std::cmp::Ordering;

/// A key that separates two leaves. Short ones are stored in place, because a search compares
/// about a dozen of them, and each pointer would be a cache miss.
#[derive(Clone)]
pub(super) enum Separator {
    Short { length: u8, bytes: [u8; SHORT_MAX] },
    Long(Box<[u8]>),
}

/// Enough for most separators between keys of Kubernetes.
const SHORT_MAX: usize = 62;

impl Separator {
    pub(super) fn new(key: &[u8]) -> Self {
        Self::short(key).unwrap_or_else(|| Self::Long(key.into()))
    }

    /// `None` if the key is too long. A search for a short separator is faster than one for its bytes.
    #[inline]
    pub(super) fn short(key: &[u8]) -> Option<Self> {
        let mut bytes = [0; SHORT_MAX];
        bytes.get_mut(..key.len())?.copy_from_slice(key);
        Some(Self::Short { length: key.len() as u8, bytes })
    }

    /// The shortest key after `below` that is not after `above`.
    pub(super) fn between(below: &[u8], above: &[u8]) -> Self {
        Self::new(&above[..=common_bytes(below, above)])
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => &bytes[..usize::from(*length)],
            Self::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Separator {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self.bytes()
    }
}

impl PartialEq for Separator {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Separator {}

impl PartialOrd for Separator {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Separator {
    /// The order of the bytes. Short separators are padded with zeros, so they are compared as numbers.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Short { length, bytes }, Self::Short { length: other_length, bytes: other }) => {
                let by_word = |at| word(bytes, at).cmp(&word(other, at));
                by_word(0)
                    .then_with(|| by_word(WORD_BYTES))
                    .then_with(|| by_word(2 * WORD_BYTES))
                    .then_with(|| by_word(SHORT_MAX - WORD_BYTES))
                    .then_with(|| length.cmp(other_length))
            }
            _ => self.bytes().cmp(other.bytes()),
        }
    }
}

/// The last two words of a short separator overlap.
const WORD_BYTES: usize = size_of::<u128>();
const _: () = assert!(SHORT_MAX <= 4 * WORD_BYTES);

#[inline]
fn word(bytes: &[u8; SHORT_MAX], at: usize) -> u128 {
    u128::from_be_bytes(*bytes[at..].first_chunk().expect("the word is within the array"))
}

/// The length of the common prefix.
pub(super) fn common_bytes(one: &[u8], other: &[u8]) -> usize {
    if other.starts_with(one) {
        return one.len();
    }
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_have_the_order_of_their_bytes() {
        // Keys of all lengths that differ in one byte, or only in trailing zeros.
        let mut keys = Vec::new();
        for length in (0..=SHORT_MAX + 2).filter(|length| length % 16 < 2 || *length > 60) {
            keys.push(vec![0; length]);
            for (at, byte) in (0..length).flat_map(|at| [(at, 1), (at, 0xff)]) {
                let mut key = vec![0; length];
                key[at] = byte;
                keys.push(key);
            }
        }
        for one in &keys {
            for other in &keys {
                let order = Separator::new(one).cmp(&Separator::new(other));
                assert_eq!(order, one.cmp(other), "{one:?}, {other:?}");
            }
        }
    }
}
