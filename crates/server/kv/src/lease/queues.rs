//! The keys of locks and elections, in the order of their creation.
//!
//! etcd's clients and our own services queue up with keys `NAME/LEASE`, which are attached to the lease
//! whose ID they end in. Each client asks for the oldest key below `NAME/`, and for the one before its own.
//! Without this index, each of these requests would sort all waiting clients.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The queues, by the prefixes of their keys. They are derived from the keys, and not in snapshots.
#[derive(Default)]
pub(crate) struct Queues(BTreeMap<Box<[u8]>, Queue>);

#[derive(Default)]
pub(crate) struct Queue {
    /// The create revision of the key of each lease.
    created: BTreeMap<i64, i64>,
    /// The entries of `created` as pairs of create revision and lease.
    order: BTreeSet<(i64, i64)>,
}

impl Queues {
    pub(crate) fn get(&self, prefix: &[u8]) -> Option<&Queue> {
        self.0.get(prefix)
    }

    /// A key was attached to a lease.
    pub(super) fn insert(&mut self, key: &[u8], lease: i64, create_revision: i64) {
        let Some(prefix) = prefix_of(key, lease) else { return };
        let queue = self.0.entry(prefix.into()).or_default();
        queue.created.insert(lease, create_revision);
        queue.order.insert((create_revision, lease));
    }

    /// A key is no longer attached to a lease.
    pub(super) fn remove(&mut self, key: &[u8], lease: i64) {
        let Some(prefix) = prefix_of(key, lease) else { return };
        let Some(queue) = self.0.get_mut(prefix) else { return };
        if let Some(create_revision) = queue.created.remove(&lease) {
            queue.order.remove(&(create_revision, lease));
        }
        if queue.created.is_empty() {
            self.0.remove(prefix);
        }
    }
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.created.len()
    }

    /// The create revisions and the last parts of the keys that were `created` at these revisions, oldest
    /// first.
    pub(crate) fn keys(
        &self,
        created: RangeInclusive<i64>,
    ) -> impl DoubleEndedIterator<Item = (i64, String)> {
        let bounds = (*created.start(), i64::MIN)..=(*created.end(), i64::MAX);
        let found = (!created.is_empty()).then(|| self.order.range(bounds));
        found.into_iter().flatten().map(|(revision, lease)| (*revision, name(*lease)))
    }
}

/// The prefix of the queue, if this is the key of this lease in a queue.
fn prefix_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    let (prefix, last) = key.split_at(key.iter().rposition(|byte| *byte == b'/')? + 1);
    // Parsing refuses other keys quickly, but accepts several spellings.
    let parsed = i64::from_str_radix(str::from_utf8(last).ok()?, 16);
    (parsed == Ok(lease) && last == name(lease).as_bytes()).then_some(prefix)
}

/// The ID of a lease in the name of a key, as Go formats it.
pub fn name(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

#[cfg(test)]
mod tests {
    #[test]
    fn leases_are_named_as_by_clients_in_go() {
        let names = [0x7c9f, i64::MAX, -5, i64::MIN].map(super::name);
        assert_eq!(names, ["7c9f", "7fffffffffffffff", "-5", "-8000000000000000"]);
    }
}
