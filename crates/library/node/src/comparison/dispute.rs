//! Decides when a member refuses requests because the states differ and no majority agrees.
//!
//! That takes different digests, and an answer of each connected voter. So a healthy majority serves while one of its
//! members is slow, or takes no part because it has been upgraded. Later comparisons do not interrupt the refusal.

use crate::apply::tally::Tally;
use driftless_raft::{Membership, NodeId};
use std::collections::BTreeSet;

/// This member if it is a data voter, or a data voter to which it is connected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectedVoter {
    pub(crate) id: NodeId,
    /// Only a program with the agreed versions takes part in comparisons.
    pub(crate) has_agreed_versions: bool,
}

#[derive(Debug, Default)]
pub(super) enum Dispute {
    /// This process has not seen the current tally yet.
    #[default]
    Unknown,
    None,
    /// These voters have answered without making a majority.
    Among(BTreeSet<NodeId>),
}

impl Dispute {
    /// `takes_part` says whether this member takes part in comparisons.
    pub(super) fn update(
        &mut self,
        tally: &Tally,
        members: &Membership,
        connected: &[ConnectedVoter],
        takes_part: bool,
    ) {
        let mut answered = match std::mem::replace(self, Self::None) {
            _ if !tally.is_undecided => return,
            Self::Among(answered) => answered,
            // The previous process may have refused. This one soon knows, because it asks for a comparison.
            Self::Unknown if takes_part => BTreeSet::new(),
            Self::Unknown | Self::None
                if have_all_answered(tally, connected)
                    && (tally.has_conflict(members) || tally.has_majority_of_copies(members)) =>
            {
                BTreeSet::new()
            }
            Self::Unknown | Self::None => return,
        };
        answered.extend(members.iter().filter(|id| tally.has_answer_of(*id)));

        // Such a voter may complete a healthy majority, but cannot say so before the upgrade is complete.
        let cannot_answer =
            |voter: &ConnectedVoter| !voter.has_agreed_versions && !answered.contains(&voter.id);
        if !connected.iter().any(cannot_answer) {
            *self = Self::Among(answered);
        }
    }
}

pub(crate) fn have_all_answered(tally: &Tally, connected: &[ConnectedVoter]) -> bool {
    connected.iter().all(|voter| tally.has_answer_of(voter.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::tally::ComparisonEntry;

    struct Member {
        members: Membership,
        tally: Tally,
        dispute: Dispute,
    }

    impl Member {
        fn of_three() -> Self {
            let members = Membership::of((1..=3).map(NodeId));
            Self { members, tally: Tally::default(), dispute: Dispute::None }
        }

        /// Members 1, 2, ... answer a new comparison.
        fn compare(&mut self, digests: &[u64]) {
            let at = self.tally.at.next();
            self.tally.apply(at, ComparisonEntry::Begin { after: self.tally.at }, &self.members);
            for (member, &digest) in (1..).zip(digests) {
                self.tally.apply(at, ComparisonEntry::digest(at.0, member, digest), &self.members);
            }
        }

        /// Whether member 1 refuses while it reaches the first `count` members, of which `upgraded` takes no part.
        fn refuses(&mut self, count: u64, upgraded: Option<u64>) -> bool {
            let voter =
                |id| ConnectedVoter { id: NodeId(id), has_agreed_versions: Some(id) != upgraded };
            let connected: Vec<_> = (1..=count).map(voter).collect();
            self.dispute.update(&self.tally, &self.members, &connected, upgraded != Some(1));
            matches!(self.dispute, Dispute::Among(_))
        }
    }

    #[test]
    fn only_a_difference_with_all_answers_and_no_majority_stops_a_member() {
        for (digests, connected, refuses) in [
            (&[7, 8, 9][..], 3, true),
            (&[7, 8], 2, true),
            (&[7, 8], 3, false),
            (&[7, 8, 7], 3, false),
            (&[7], 1, false),
            (&[7], 3, false),
        ] {
            let mut member = Member::of_three();
            member.compare(digests);
            assert_eq!(member.refuses(connected, None), refuses, "{digests:?}, {connected}");
        }
    }

    #[test]
    fn the_refusal_lasts_through_comparisons_and_restarts_until_a_majority_agrees() {
        let mut member = Member::of_three();
        member.compare(&[7, 8]);
        assert!(member.refuses(2, None) && member.refuses(3, None));
        member.compare(&[]);
        assert!(member.refuses(3, None));
        member.dispute = Dispute::Unknown;
        assert!(member.refuses(3, None));
        member.compare(&[7, 8, 7]);
        assert!(!member.refuses(3, None));
    }

    #[test]
    fn an_upgraded_voter_ends_the_refusal_unless_it_has_answered_before() {
        for (digests, refuses) in [(&[7, 8][..], false), (&[7, 8, 9], true)] {
            let mut member = Member::of_three();
            member.compare(digests);
            assert!(member.refuses(2, None));
            assert_eq!(member.refuses(3, Some(3)), refuses);
            member.compare(&[7, 8]);
            assert_eq!(member.refuses(3, Some(3)), refuses);
        }
    }
}
