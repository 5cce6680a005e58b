//! Finds the members that apply the log, but whose states are not compared.
//!
//! A member with other entries than the majority may begin its comparisons at other entries too. Each side then ignores
//! the digests of the other. A member may also fail to compute its digests. An absence alone does not prove that a state is
//! wrong, so it is only reported. `Tally::has_other_history` says when it is proved.

use crate::apply::applied_members::AppliedMembers;
use driftless_raft::{Index, NodeId, Time};
use std::collections::BTreeSet;

/// A member is absent once it has missed this many comparisons in a row, over [`MISSED_US`] or more. Each start of a
/// member begins a comparison, so a rolling restart can overtake a few digests.
const MISSED_MIN: u32 = 3;
const MISSED_US: u64 = 60_000_000;

/// The comparisons that this member has joined since its last digest.
#[derive(Debug, Default)]
pub(super) struct Attendance {
    joined: u32,
    first_at: Time,
    last_at: Time,
    /// The highest commit index that a leader has sent.
    leader_commit: Index,
    /// That index at the last comparison that has counted.
    behind_until: Index,
}

impl Attendance {
    pub(super) fn note_leader_commit(&mut self, leader_commit: Index) {
        self.leader_commit = self.leader_commit.max(leader_commit);
    }

    /// This member has joined the comparison at entry `at`. While it catches up, each old comparison may overtake the
    /// digest of the one before, so only the first of them counts.
    pub(super) fn join(&mut self, now: Time, at: Index) {
        if at <= self.behind_until {
            return;
        }
        self.behind_until = self.leader_commit;

        if self.joined == 0 {
            self.first_at = now;
        }
        self.joined = self.joined.saturating_add(1);
        self.last_at = now;
    }

    /// The absent members, as far as `me` can tell. Only a member that a majority has confirmed may blame others.
    pub(super) fn absent(
        &self,
        me: NodeId,
        is_confirmed: bool,
        members: &AppliedMembers,
    ) -> BTreeSet<NodeId> {
        // A witness misses the comparisons that its snapshots cover.
        if members.membership().is_witness(me) {
            return BTreeSet::new();
        }

        let lacks_digests =
            self.joined > MISSED_MIN && self.last_at.since(self.first_at) >= MISSED_US;
        if lacks_digests || members.tally().is_outnumbered(members.membership()) {
            BTreeSet::from([me])
        } else if is_confirmed {
            members.tally().out_of_step.members.clone()
        } else {
            BTreeSet::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tally::ComparisonEntry;
    use driftless_raft::Membership;

    const ME: NodeId = NodeId(1);

    /// The absent members after the comparisons at the entries 5 and 10, and these digests of a member for an entry.
    fn absent_after(size: u64, is_confirmed: bool, digests: &[(u64, u64)]) -> Vec<u64> {
        let mut members = AppliedMembers::of(Membership::of((1..=size).map(NodeId)));
        members.apply_comparison(Index(5), ComparisonEntry::Begin { after: Index(0) });
        members.apply_comparison(Index(10), ComparisonEntry::Begin { after: Index(5) });
        for &(member, at) in digests {
            members.apply_comparison(Index(30), ComparisonEntry::digest(at, member, 7));
        }
        Attendance::default().absent(ME, is_confirmed, &members).iter().map(|id| id.0).collect()
    }

    #[test]
    fn the_side_without_a_majority_is_absent() {
        assert_eq!(absent_after(3, true, &[(3, 20)]), [3]);
        assert_eq!(absent_after(3, false, &[(2, 20), (3, 20)]), [1]);
        assert_eq!(absent_after(2, false, &[(2, 20)]), [1]);
        assert_eq!(absent_after(5, true, &[(2, 20), (3, 20)]), [2, 3]);
    }

    #[test]
    fn silence_late_digests_and_an_unconfirmed_accuser_raise_no_alarm() {
        assert!(absent_after(3, true, &[]).is_empty());
        assert!(absent_after(3, true, &[(2, 5), (3, 5)]).is_empty());
        assert!(absent_after(3, false, &[(3, 20)]).is_empty());
        assert!(absent_after(3, true, &[(3, 20), (3, 10)]).is_empty());
        assert!(absent_after(3, true, &[(9, 20)]).is_empty());
    }

    #[test]
    fn only_many_missed_comparisons_over_a_long_time_are_an_absence() {
        let members = AppliedMembers::of(Membership::of([ME]));
        for (count, pause_s, is_absent) in [(4, 30, true), (3, 300, false), (20, 1, false)] {
            let mut attendance = Attendance::default();
            for number in 1..=count {
                attendance.note_leader_commit(Index(number));
                attendance.join(Time(number * pause_s * 1_000_000), Index(number));
            }
            assert_eq!(attendance.absent(ME, true, &members).contains(&ME), is_absent);
        }
    }

    #[test]
    fn a_member_that_catches_up_is_not_absent() {
        let mut attendance = Attendance::default();
        attendance.note_leader_commit(Index(100));
        for number in 1..=100 {
            attendance.join(Time(number * MISSED_US), Index(number));
        }
        assert!(attendance.absent(ME, true, &AppliedMembers::of(Membership::of([ME]))).is_empty());
    }
}
