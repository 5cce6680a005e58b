//! Whether the members have equal keys. All members get the keys of the donor, so one damaged member must not be it.

use super::{Report, View};
use crate::history::Comparison;

impl View {
    /// Records whether another member has the keys of this member. The result outlasts a restart of that member, which may
    /// come just before its election.
    pub fn set_keys_equal(&mut self, id: u64, are_equal: bool) {
        self.own.equal_keys.insert(id, are_equal);
    }

    /// Whether the member `id`, which has sent `report`, may become the donor: no member is known to have other keys, or a
    /// majority is known to have its keys.
    pub(super) fn has_trusted_keys(&self, id: u64, report: &Report) -> bool {
        self.member_with_other_keys(id).is_none()
            || report.is_majority(|other| other == id || self.keys_equal(id, other) == Some(true))
    }

    /// A member whose keys differ from those of the member `id`. A member of another history takes no part anyway.
    pub(crate) fn member_with_other_keys(&self, id: u64) -> Option<u64> {
        let has_other_history = |other: u64| {
            let report = self.waiting(other);
            report.is_some_and(|it| self.history.compare(&it.history) == Comparison::Different)
        };
        let mut members = self.peers.keys().copied().chain([self.id]);
        members
            .find(|other| self.keys_equal(id, *other) == Some(false) && !has_other_history(*other))
    }

    /// `None` if neither of the two members has reported a comparison. A difference outweighs an earlier match.
    fn keys_equal(&self, one: u64, other: u64) -> Option<bool> {
        let found_by = |id: u64, about: u64| {
            let report = if id == self.id { &self.own } else { self.waiting(id)? };
            report.equal_keys.get(&about).copied()
        };
        found_by(one, other).into_iter().chain(found_by(other, one)).min()
    }
}
