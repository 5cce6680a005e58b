//! Sets of keys, as ranges that neither overlap nor touch.

use crate::key_value::RangeEnd;
use std::collections::BTreeSet;
use std::ops::Bound;

/// A set of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeySet(Vec<KeyRange>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyRange {
    from: Vec<u8>,
    /// Exclusive. `None`: the range has no end.
    until: Option<Vec<u8>>,
}

impl KeySet {
    /// The keys in at least one of these ranges. Each has a key and a `range_end`, as in a range request.
    pub(super) fn union<'a>(ranges: impl IntoIterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let range = |(key, range_end): (&[u8], &[u8])| KeyRange {
            from: key.to_vec(),
            until: match RangeEnd::from_range_end(range_end) {
                // The next key after `key`.
                RangeEnd::Point => Some([key, b"\0"].concat()),
                RangeEnd::Before(end) => Some(end.to_vec()),
                RangeEnd::Open => None,
            },
        };
        let mut ranges: Vec<KeyRange> = ranges.into_iter().map(range).collect();
        ranges.sort_unstable_by(|one, other| one.from.cmp(&other.from));
        let mut merged: Vec<KeyRange> = Vec::new();
        for range in ranges {
            match merged.last_mut() {
                Some(last) if last.until.as_ref().is_none_or(|until| *until >= range.from) => {
                    if last.until.is_some() && (range.until.is_none() || range.until > last.until) {
                        last.until = range.until;
                    }
                }
                _ => merged.push(range),
            }
        }
        Self(merged)
    }

    /// Whether the set contains all keys of a range.
    pub(crate) fn contains(&self, key: &[u8], end: RangeEnd<'_>) -> bool {
        let after = self.0.partition_point(|range| range.from[..] <= *key);
        let Some(range) = after.checked_sub(1).map(|last| &self.0[last]) else { return false };
        let Some(until) = &range.until else { return true };
        key < &until[..]
            && match end {
                RangeEnd::Point => true,
                RangeEnd::Before(end) => end <= &until[..],
                RangeEnd::Open => false,
            }
    }

    /// Whether the set contains all these keys. The time depends on the number of ranges or of keys,
    /// whichever is lower.
    pub(crate) fn contains_all(&self, keys: &BTreeSet<Box<[u8]>>) -> bool {
        if keys.len() < self.0.len() {
            return keys.iter().all(|key| self.contains(key, RangeEnd::Point));
        }
        let is_free =
            |gap: (Bound<&[u8]>, Bound<&[u8]>)| keys.range::<[u8], _>(gap).next().is_none();
        let mut gap_from = Bound::Unbounded;
        for range in &self.0 {
            if !is_free((gap_from, Bound::Excluded(&range.from))) {
                return false;
            }
            let Some(until) = &range.until else { return true };
            gap_from = Bound::Included(&until[..]);
        }
        is_free((gap_from, Bound::Unbounded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ranges: &[(&str, &str)]) -> KeySet {
        KeySet::union(ranges.iter().map(|(key, end)| (key.as_bytes(), end.as_bytes())))
    }

    fn contains(set: &KeySet, key: &str, range_end: &str) -> bool {
        set.contains(key.as_bytes(), RangeEnd::from_range_end(range_end.as_bytes()))
    }

    #[test]
    fn ranges_are_merged() {
        let granted = set(&[("m", "p"), ("a", "c"), ("b", "e"), ("e", "g"), ("x", ""), ("b", "c")]);
        assert_eq!(granted.0.len(), 3, "{granted:?}");
        assert!(contains(&granted, "a", "g") && contains(&granted, "x", "x\0"));
        for (key, end) in [("a", "h"), ("a", "\0"), ("g", ""), ("m", "z"), ("x", "y"), ("A", "b")] {
            assert!(!contains(&granted, key, end), "{key} to {end}");
        }
    }

    #[test]
    fn a_permission_for_one_key_is_none_for_the_following_keys() {
        let granted = set(&[("k", "")]);
        assert!(contains(&granted, "k", ""));
        assert!(!contains(&granted, "k", "\0") && !contains(&granted, "k", "l"));
        assert!(!contains(&granted, "k\0", ""));
    }

    #[test]
    fn a_range_without_an_end_needs_a_permission_without_one() {
        let granted = set(&[("k", "\0"), ("p", "q")]);
        assert!(contains(&granted, "k", "\0") && contains(&granted, "z", "\0"));
        assert!(!contains(&granted, "a", "\0"));
        assert!(!contains(&set(&[("k", "z")]), "k", "\0"));
    }

    #[test]
    fn keys_are_found_in_the_gaps() {
        let keys = |keys: &[&str]| keys.iter().map(|key| Box::from(key.as_bytes())).collect();
        let granted = set(&[("b", "d"), ("f", ""), ("x", "\0")]);
        assert!(granted.contains_all(&keys(&["b", "c\u{ff}", "f", "x", "zz"])));
        for outside in ["a", "d", "e", "f\0", "w"] {
            assert!(!granted.contains_all(&keys(&["b", outside])), "{outside}");
        }
        assert!(KeySet::default().contains_all(&keys(&[])));
        assert!(!KeySet::default().contains_all(&keys(&["a"])));
    }
}
