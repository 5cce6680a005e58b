//! Sums over all groups of a log. Every append needs them, and a host has thousands of groups, so the
//! log computes them again only after the few records that do more than append entries.

use crate::api::Record;
use crate::group::{COPY, Group, Place};
use driftless_raft::GroupId;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct Totals {
    /// The oldest record with entries that no snapshot covers.
    pub(crate) first_since_snapshot: Option<Place>,
    /// The sum of [`Group::rewritten_bytes`].
    pub(crate) rewritten_bytes: u64,
    /// The sum of [`Group::uncovered_bytes`]. A copy does not count, because it gets no snapshot.
    pub(crate) uncovered_bytes: u64,
}

impl Totals {
    pub(crate) fn of(groups: &BTreeMap<GroupId, Group>) -> Self {
        let places = groups.values().filter_map(first_since_snapshot);
        let originals = groups.iter().filter(|(id, _)| **id != COPY);
        Self {
            first_since_snapshot: places.min_by_key(|place| (place.segment, place.offset)),
            rewritten_bytes: groups.values().map(|group| group.rewritten_bytes).sum(),
            uncovered_bytes: originals.map(|(_, group)| group.uncovered_bytes).sum(),
        }
    }

    /// Whether the sums must be computed again after `record`. Otherwise [`Totals::add`] is enough.
    pub(crate) fn are_outdated_by(&self, record: &Record) -> bool {
        let is_first_since_snapshot =
            self.first_since_snapshot.is_none() && !record.entries.is_empty();
        record.snapshot.is_some() || record.truncate_from.is_some() || is_first_since_snapshot
    }

    /// Counts a record that was written at `place`.
    pub(crate) fn add(&mut self, record: &Record, place: Place) {
        if record.group != COPY && !record.entries.is_empty() {
            self.uncovered_bytes += place.bytes();
        }
    }
}

fn first_since_snapshot(group: &Group) -> Option<Place> {
    let base = group.base()?.last.index;
    group.entry_ranges_from(base.next()).next().map(|range| range.place)
}
