//! Finds the counterparts among the elements of two sets, although the elements of one set may have further fields.

use super::STORED_LEVELS_MAX;
use super::error::Error;
use super::reader::{Reader, Token};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// For the hash of each path of keys: how much more often it occurs in the first set than in the second.
type Surplus = BTreeMap<u64, i64>;

/// The hashes of an element, from the most to the least tolerant. A later one decides only if the earlier ones are equal.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Hashes {
    /// Leaves out the fields that the two sets do not have equally often, and the order of lists, which may be sets too.
    common: u64,
    /// Has that order.
    ordered: u64,
    /// Has those fields too.
    whole: u64,
}

/// Returns pairs of positions in `first` and `second`; `None` if some element has no counterpart.
pub(super) fn pairs(
    first: &[&[u8]],
    second: &[&[u8]],
) -> Result<Option<Vec<(usize, usize)>>, Error> {
    let mut surplus = Surplus::new();
    for (elements, sign) in [(first, 1), (second, -1)] {
        sorted(elements, &mut |path| {
            *surplus.entry(path).or_default() += sign;
            true
        })?;
    }

    let is_common = &mut |path| surplus[&path] == 0;
    let (first, second) = (sorted(first, is_common)?, sorted(second, is_common)?);
    let common = |(hashes, _): &(Hashes, usize)| hashes.common;
    let is_complete = first.iter().map(common).eq(second.iter().map(common));
    Ok(is_complete
        .then(|| first.iter().zip(&second).map(|(one, other)| (one.1, other.1)).collect()))
}

/// The hashes of the elements, with their positions.
fn sorted(
    elements: &[&[u8]],
    is_common: &mut dyn FnMut(u64) -> bool,
) -> Result<Vec<(Hashes, usize)>, Error> {
    let mut sorted = Vec::with_capacity(elements.len());
    for (position, &rest) in elements.iter().enumerate() {
        sorted.push((hash(&mut Reader { rest }, 0, STORED_LEVELS_MAX, is_common)?, position));
    }
    sorted.sort_unstable();
    Ok(sorted)
}

/// Calls `is_common` with the path of each entry whose key is a text.
fn hash(
    reader: &mut Reader<'_>,
    path: u64,
    levels_left: u32,
    is_common: &mut dyn FnMut(u64) -> bool,
) -> Result<Hashes, Error> {
    let levels_left = levels_left.checked_sub(1).ok_or_else(Error::too_deep)?;
    let mut sum = Hashes::default();
    match reader.token()? {
        Token::Some => sum = sum.with(hash(reader, path, levels_left, is_common)?),
        Token::Array(length) => {
            for _ in 0..length {
                let element = hash(reader, path, levels_left, is_common)?;
                let common = sum.common.wrapping_add(hash_of(element.common));
                sum = Hashes { common, ..sum.with(element) };
            }
        }
        Token::Map(length) => {
            for _ in 0..length {
                let is_field = matches!(Reader { rest: reader.rest }.token()?, Token::Text(_));
                let key = hash(reader, path, levels_left, is_common)?;
                let path = hash_of((path, is_field.then_some(key.whole)));
                let entry = key.with(hash(reader, path, levels_left, is_common)?);

                sum.whole = sum.whole.wrapping_add(entry.whole);
                if !is_field || is_common(path) {
                    sum.common = sum.common.wrapping_add(entry.common);
                    sum.ordered = sum.ordered.wrapping_add(entry.ordered);
                }
            }
        }
        token => {
            let hash = hash_of(token.leaf());
            sum = Hashes { common: hash, ordered: hash, whole: hash };
        }
    }
    Ok(sum)
}

impl Hashes {
    fn with(self, next: Self) -> Self {
        Self {
            common: hash_of((self.common, next.common)),
            ordered: hash_of((self.ordered, next.ordered)),
            whole: hash_of((self.whole, next.whole)),
        }
    }
}

pub(super) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
