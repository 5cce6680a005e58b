//! Whether the members have equal keys. All members get the keys of the donor, so one damaged member must not be it.

use super::{Report, View};
use crate::history::Comparison;

impl View {
    /// Records whether another member has the keys of this member. The result outlasts a restart of that member, which may
    /// come just before its election.
    pub fn set_keys_equal(&mut self, id: u64, are_equal: bool) {
        self.own.equal_keys.insert(id, are_equal);
    }

    /// Whether the member `id`, which has sent `report`, may become the donor: a majority is known to have its keys, and not
    /// those of any member that differs from it.
    ///
    /// A member that lags is compared only up to its own revision. It can match both sides, and then counts for neither.
    pub(super) fn has_trusted_keys(&self, id: u64, report: &Report) -> bool {
        self.members_with_other_keys(id).all(|rival| {
            report.is_majority(|other| {
                other == id
                    || self.keys_equal(id, other) == Some(true)
                        && self.keys_equal(other, rival) == Some(false)
            })
        })
    }

    pub(crate) fn member_with_other_keys(&self, id: u64) -> Option<u64> {
        self.members_with_other_keys(id).next()
    }

    /// The members whose keys differ from those of the member `id`. A member of another history takes no part anyway.
    fn members_with_other_keys(&self, id: u64) -> impl Iterator<Item = u64> {
        let has_other_history = |other: u64| {
            let report = self.waiting(other);
            report.is_some_and(|it| self.history.compare(&it.history) == Comparison::Different)
        };
        let members = self.peers.keys().copied().chain([self.id]);
        members.filter(move |other| {
            self.keys_equal(id, *other) == Some(false) && !has_other_history(*other)
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::{EtcdLog, Files, Promise};
    use crate::history::History;
    use crate::view::Peer;

    /// The members that member 1 trusts, if these pairs of three members are known to be equal or to differ.
    fn trusted(results: &[(u64, u64, bool)]) -> Vec<u64> {
        let log = EtcdLog {
            term: 1,
            last: Promise::default().last,
            voters: vec![vec![1, 2, 3]],
            removed: Vec::new(),
        };
        let files = Files {
            log,
            is_fenced: false,
            stored: Promise::default(),
            node: None,
            kept: Vec::new(),
        };
        let view_of = |id| {
            let mut view = View::new(id, &files, History::default());
            for (_, other, are_equal) in results.iter().filter(|result| result.0 == id) {
                view.set_keys_equal(*other, *are_equal);
            }
            view
        };

        let mut view = view_of(1);
        for id in [2, 3] {
            view.set_peer(id, Peer::Waiting(Box::new(view_of(id).report().clone())));
        }
        (1..=3).filter(|id| view.has_trusted_keys(*id, view.report())).collect()
    }

    #[test]
    fn a_member_that_lags_behind_a_difference_counts_for_neither_side() {
        assert_eq!(trusted(&[(1, 2, true), (1, 3, true), (2, 3, false)]), [1]);
        assert_eq!(trusted(&[(1, 2, true), (2, 3, false)]), [1]);
        assert_eq!(trusted(&[(1, 2, true), (1, 3, false), (2, 3, false)]), [1, 2]);
        assert_eq!(trusted(&[(1, 2, true)]), [1, 2, 3]);
    }
}
