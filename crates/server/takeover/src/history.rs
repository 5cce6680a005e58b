//! Recognises a history by the content of its log.
//!
//! A restore begins a new history with the same terms and indexes, and often with the same IDs. Copies of
//! directories and `--force-new-cluster` fork a history. But each request in etcd's log has a random ID. So
//! two logs with an equal entry have the same beginning (§5.3), and two logs with different committed
//! entries belong to different histories, whatever precedes those entries.

use crate::guard::Guard;
use crate::position::Position;
use serde::{Deserialize, Serialize};

/// The marks of a peer beyond this number are not answered.
const ASKED_MARKS_MAX: usize = 1024;
/// Marks from this index on are the IDs of clusters. No log is that long.
const FIRST_CLUSTER_MARK: u64 = 1 << 63;

/// Digests of entries of one log: all that a member has, or a sample for other members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct History {
    /// Pairs of an index and a digest, in the order of the indexes.
    marks: Vec<(u64, u64)>,
    /// The last entry that is known to be committed.
    committed: u64,
    /// The last committed request that etcd has received. No log of Driftless has it after its first snapshot.
    #[serde(default)]
    last_request: u64,
    #[serde(default)]
    periods: Vec<Period>,
    /// The indexes of the entries without a request, in ascending order. A sample has none.
    #[serde(skip)]
    unmarked: Vec<u64>,
}

/// The entries that a cluster of Driftless had committed before a hand-back. They have no marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Period {
    cluster: u64,
    first: u64,
    last: u64,
}

/// The content of an entry in etcd's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A request that etcd has received, with its digest.
    Request(u64),
    /// A command of Driftless that a hand-back has translated, with its digest.
    Translated(u64),
    /// An empty entry or a change of members. Other histories may have the same one.
    Other,
}

/// The cluster ID after a restore with a label. After a rollback, etcd has only this ID to keep out a member
/// that has missed the restore or its undo. `restore` is a digest of the label and the state.
pub fn restored_cluster_id(initial_id: u64, restore: u64) -> u64 {
    if Guard::LabelChangesClusterId.check(false) { initial_id } else { initial_id ^ restore }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    Different,
    /// The logs have no entry in common, for example because etcd has deleted the older ones.
    Unknown,
}

/// A cluster of Driftless that continues a log of etcd.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Successor {
    /// Its bootstrap ID, which contains a random number.
    pub id: u64,
    /// The position of its first snapshot: the term of the donor's election, and the index after the
    /// donor's log.
    pub first: Position,
    /// The last entry of the donor's log; zero if release 0.1.3 has created the cluster.
    pub origin: Position,
    /// A sample of the donor's log.
    pub history: History,
}

impl History {
    /// A log without marks, which is committed up to this index.
    pub fn new(committed: u64) -> Self {
        Self { committed, ..Self::default() }
    }

    /// Adds entries of etcd's log, each with its index. An index that has a digest keeps it.
    pub fn add_log(&mut self, entries: impl IntoIterator<Item = (u64, Mark)>) {
        let mut marks = Vec::new();
        for (index, mark) in entries {
            match mark {
                Mark::Request(digest) | Mark::Translated(digest) => marks.push((index, digest)),
                Mark::Other => self.unmarked.push(index),
            }
            if matches!(mark, Mark::Request(_)) && index <= self.committed {
                self.last_request = self.last_request.max(index);
            }
        }
        self.unmarked.sort_unstable();
        self.add_entries(marks);
    }

    fn add_entries(&mut self, marks: impl IntoIterator<Item = (u64, u64)>) {
        self.marks.extend(marks);
        self.marks.sort_by_key(|(index, _)| *index);
        self.marks.dedup_by_key(|(index, _)| *index);
    }

    /// Records that this cluster has committed the entries from its first snapshot to `last`.
    pub fn add_period(&mut self, cluster: &Successor, last: u64) {
        let period = Period { cluster: cluster.id, first: cluster.first.index, last };
        self.periods.retain(|it| it.cluster != cluster.id);
        self.periods.push(period);
    }

    /// Adds the digest of a restored store. It identifies a log that has no request yet.
    pub fn add_restored_state(&mut self, digest: u64) {
        self.add_entries([(0, digest)]);
    }

    /// Adds the random ID of a cluster of Driftless whose log this one continues.
    pub fn add_cluster(&mut self, id: u64) {
        self.add_entries([(FIRST_CLUSTER_MARK | id, id)]);
    }

    /// Adds the marks of a log that this one continues.
    pub fn inherit(&mut self, earlier: &Self) {
        self.add_entries(earlier.marks.iter().copied());
        self.last_request = self.last_request.max(earlier.last_request);
        self.periods.extend(&earlier.periods);
    }

    /// The first mark, the last committed one, the last ones at growing distances, and those at the indexes
    /// that `others` have. If two logs overlap, their samples therefore come to have an index in common.
    pub(crate) fn sample<'a>(&self, others: impl Iterator<Item = &'a Self>) -> Self {
        let distances = std::iter::successors(Some(1_usize), |distance| distance.checked_mul(2));
        let spread = distances.map_while(|distance| self.marks.len().checked_sub(distance));
        let committed = self.marks.partition_point(|(index, _)| *index <= self.committed);
        let spread = spread.chain([0, committed.saturating_sub(1)]);
        let spread = spread.filter_map(|at| self.marks.get(at).copied());
        let asked = others.flat_map(|other| other.marks.iter().take(ASKED_MARKS_MAX));
        let asked = asked.filter_map(|(index, _)| Some((*index, self.digest(*index)?)));
        let mut sample = Self {
            last_request: self.last_request,
            periods: self.periods.clone(),
            ..Self::new(self.committed)
        };
        sample.add_entries(spread.chain(asked));
        sample
    }

    pub(crate) fn compare(&self, other: &Self) -> Comparison {
        let is_equal = |(index, digest): &(u64, u64)| self.digest(*index) == Some(*digest);
        let is_different = |(index, digest): &(u64, u64)| {
            *index <= self.committed.min(other.committed)
                && match self.digest(*index) {
                    Some(own) => own != *digest,
                    None => self.unmarked.binary_search(index).is_ok(),
                }
        };
        let has_equal = other.marks.iter().any(is_equal);
        let has_different = other.marks.iter().any(is_different);
        let is_in_period = self.has_period_with(other) || other.has_period_with(self);
        // A sample of release 0.1.4 states no request, and may have entries that a snapshot has replaced.
        let outweighs = has_different && other.last_request > 0;
        if !Guard::NoRequestInPeriod.check(!is_in_period) {
            Comparison::Different
        } else if has_equal && Guard::NoDifferentEntry.check(!outweighs) {
            Comparison::Same
        } else if has_different {
            Comparison::Different
        } else {
            Comparison::Unknown
        }
    }

    /// Whether this log has a committed entry that the cluster cannot have, because it is from etcd or from
    /// another cluster, and follows the cluster's first snapshot.
    pub(crate) fn has_left(&self, cluster: &Successor) -> bool {
        let others = self.periods.iter().filter(|period| period.cluster != cluster.id);
        others
            .map(|period| period.last)
            .chain([self.last_request])
            .any(|it| it >= cluster.first.index)
    }

    /// Whether `other` has committed an entry of etcd or of another cluster during a period of this log.
    fn has_period_with(&self, other: &Self) -> bool {
        self.periods.iter().any(|own| {
            let others = other.periods.iter().filter(|period| period.cluster != own.cluster);
            let mut indexes = others.map(|period| period.first).chain([other.last_request]);
            indexes.any(|index| (own.first..=own.last).contains(&index))
        })
    }

    fn digest(&self, index: u64) -> Option<u64> {
        let at = self.marks.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(self.marks[at].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fastrand::Rng;

    #[test]
    fn the_samples_of_overlapping_logs_decide_after_one_answer() {
        for seed in 0..500 {
            let mut random = Rng::with_seed(seed);
            // A restore is a fork at 0.
            let fork = [0, random.u64(..6000), u64::MAX][random.usize(..3)];
            let [(a, own), (b, other)] = [0, 1].map(|side| {
                let first = random.u64(1..3000);
                let range = first..first + random.u64(1..3000);
                let mark = |index| Mark::Request(2 * index + if index >= fork { side } else { 0 });
                let mut log = History::new(range.end - 1);
                log.add_log(range.clone().map(|index| (index, mark(index))));
                (range, log)
            });
            let question = own.sample([].iter());
            let answer = other.sample([&question].into_iter());
            assert!(answer.marks.len() < 30);
            let expected = match () {
                () if a.end <= b.start || b.end <= a.start => Comparison::Unknown,
                () if fork < a.end.min(b.end) => Comparison::Different,
                () => Comparison::Same,
            };
            assert_eq!(own.compare(&answer), expected, "seed {seed}");
        }
    }
}
