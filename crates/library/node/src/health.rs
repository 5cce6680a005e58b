//! The rules that the verdicts on a server, on hosts and on a single group share.
//!
//! Each product gathers its facts in its own way, and names members and zones with its own types. These rules say which
//! voters are a quorum, what a comparison means for a member, and whether a member may stop.

use crate::comparison::Comparison;
use driftless_raft::NodeId;
use std::collections::BTreeMap;
use std::fmt;

/// What the comparisons have found for one member, from the least to the most serious. A verdict takes the most serious
/// problem that any member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateProblem {
    /// See [`Comparison::absent`].
    NotCompared = 1,
    /// See [`Comparison::is_undecided`].
    Undecided = 2,
    /// See [`Comparison::needs_choice`].
    NeedsChoice = 3,
    /// See [`Comparison::replay_mismatch`].
    ReplayMismatch = 4,
    /// See [`Comparison::differing`].
    Differs = 5,
    /// See [`Comparison::has_other_history`].
    OtherHistory = 6,
}

impl StateProblem {
    /// The problems that the member `own` knows from its `comparison`, each with its member.
    pub fn known_to(own: NodeId, comparison: &Comparison) -> impl Iterator<Item = (NodeId, Self)> {
        let of_own = [
            comparison.is_undecided.then_some(Self::Undecided),
            comparison.needs_choice.then_some(Self::NeedsChoice),
            comparison.replay_mismatch.map(|_| Self::ReplayMismatch),
            comparison.has_other_history.then_some(Self::OtherHistory),
        ];
        let absent = comparison.absent.iter().map(|id| (*id, Self::NotCompared));
        let differing = comparison.differing.iter().map(|id| (*id, Self::Differs));
        absent.chain(differing).chain(of_own.into_iter().flatten().max().map(|it| (own, it)))
    }

    /// The problem whose number a member has sent.
    pub fn from_number(number: u8) -> Option<Self> {
        [
            Self::NotCompared,
            Self::Undecided,
            Self::NeedsChoice,
            Self::ReplayMismatch,
            Self::Differs,
            Self::OtherHistory,
        ]
        .into_iter()
        .find(|problem| *problem as u8 == number)
    }

    /// Whether the member refuses requests. It then does not count as working, although it votes.
    pub fn stops_service(self) -> bool {
        self >= Self::NeedsChoice
    }
}

/// The text continues the name of the member.
impl fmt::Display for StateProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotCompared => "takes no part in the comparisons",
            Self::Undecided => "knows of different states, and no majority agrees so far",
            Self::NeedsChoice => {
                "refuses requests, because the states differ and no majority agrees: start all voters, \
                 or run `choose-state`"
            }
            Self::ReplayMismatch => {
                "refuses requests, because it has computed other results than a majority had: if no \
                 member repairs it, run the previous program, or `choose-state`"
            }
            Self::Differs => "has diverged from the majority, and waits for a repair",
            Self::OtherHistory => {
                "refuses requests, because a majority has applied other entries: save a copy of its \
                 state, and replace it"
            }
        })
    }
}

/// A member that votes.
#[derive(Clone, Debug)]
pub struct Voter<Id, Zone> {
    /// Its ID.
    pub id: Id,
    /// Whether it stores no data.
    pub is_witness: bool,
    /// `None` if its zone is unknown. As in the algorithm, that counts as a separate zone.
    pub zone: Option<Zone>,
}

/// The voters of a group. A quorum is a majority of them with data in enough zones.
#[derive(Clone, Debug)]
pub struct Voters<Id, Zone> {
    /// All voters, whether or not they work.
    pub all: Vec<Voter<Id, Zone>>,
    /// The highest setting that any member has reported.
    pub commit_zones_min: usize,
}

impl<Id: Ord, Zone: Ord> Voters<Id, Zone> {
    /// How many of the voters that work may fail before they are no quorum. `None` if they are none now.
    pub fn spare(&self, works: impl Fn(&Id) -> bool) -> Option<usize> {
        let mut zones = BTreeMap::new();
        for voter in self.all.iter().filter(|voter| !voter.is_witness) {
            let zone = voter.zone.as_ref().ok_or(&voter.id);
            *zones.entry(zone).or_insert(0) += usize::from(works(&voter.id));
        }
        let needed = self.commit_zones_min.min(zones.len()).max(1);
        let mut sizes: Vec<usize> = zones.into_values().collect();
        sizes.sort_unstable();
        // Without these voters, only the largest zones are left, and they are one too few.
        let decisive: usize = sizes.iter().rev().skip(needed - 1).sum();

        let working = self.all.iter().filter(|voter| works(&voter.id)).count();
        let beyond_majority = working.checked_sub(self.all.len() / 2 + 1)?;
        Some(beyond_majority.min(decisive.checked_sub(1)?))
    }

    /// Whether `member` may stop: it does not vote, or the other voters that work are a quorum.
    pub fn may_stop(&self, member: &Id, works: impl Fn(&Id) -> bool) -> bool {
        self.all.iter().all(|voter| voter.id != *member)
            || self.spare(|id| id != member && works(id)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// `working` has a bit for each voter.
    fn is_quorum(voters: &Voters<u32, u32>, working: u32) -> bool {
        let zones = |of: u32| {
            let data = voters.all.iter().filter(|it| !it.is_witness && of >> it.id & 1 == 1);
            data.map(|voter| voter.zone.unwrap_or(100 + voter.id)).collect::<BTreeSet<_>>().len()
        };
        2 * working.count_ones() as usize > voters.all.len()
            && zones(working) >= voters.commit_zones_min.min(zones(u32::MAX)).max(1)
    }

    /// Each voter but the first may be a witness, and each is in one of two zones or in an unknown one.
    fn all_groups() -> impl Iterator<Item = Voters<u32, u32>> {
        let numbers =
            (1..=4).flat_map(|size| (0..6_u32.pow(size) * 3).map(move |number| (size, number)));
        numbers.map(|(size, number)| {
            let voter = |id| {
                let digit = number / 3 / 6_u32.pow(id) % 6;
                Voter {
                    id,
                    is_witness: id > 0 && digit >= 3,
                    zone: Some(digit % 3).filter(|zone| *zone > 0),
                }
            };
            Voters {
                all: (0..size).map(voter).collect(),
                commit_zones_min: number as usize % 3 + 1,
            }
        })
    }

    #[test]
    fn the_spare_voters_are_the_most_whose_failure_always_leaves_a_quorum() {
        for voters in all_groups() {
            let subsets = 0..1_u32 << voters.all.len();
            for working in subsets.clone() {
                let fatal = subsets.clone().filter(|failed| !is_quorum(&voters, working & !failed));
                let fewest = fatal.map(u32::count_ones).min().expect("the failure of all is fatal");
                let works = |id: &u32| working >> id & 1 == 1;
                assert_eq!(
                    voters.spare(works),
                    (fewest as usize).checked_sub(1),
                    "{voters:?}, {working:b}"
                );
                assert_eq!(voters.may_stop(&0, works), is_quorum(&voters, working & !1));
                assert!(voters.may_stop(&9, works), "a learner is never needed");
            }
        }
    }
}
