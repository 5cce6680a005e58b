//! Recognises a history by the content of its log.
//!
//! A restore begins a new history with the same IDs, whose terms and indexes begin again. But each request
//! in etcd's log has a random ID. So one equal entry shows that two logs belong to one history, and one
//! different committed entry shows that they do not.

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    Different,
    /// The logs have no entry in common, for example because etcd has deleted the older ones.
    Unknown,
}

impl History {
    /// A log without marks, which is committed up to this index.
    pub fn new(committed: u64) -> Self {
        Self { marks: Vec::new(), committed }
    }

    /// Adds pairs of an index and a digest. An index that has a digest keeps it.
    pub fn add_entries(&mut self, marks: impl IntoIterator<Item = (u64, u64)>) {
        self.marks.extend(marks);
        self.marks.sort_by_key(|(index, _)| *index);
        self.marks.dedup_by_key(|(index, _)| *index);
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
    }

    /// The first mark, the last ones at growing distances, and those at the indexes that `others` have.
    /// If two logs overlap, the samples of their members therefore come to have an index in common.
    pub(crate) fn sample<'a>(&self, others: impl Iterator<Item = &'a Self>) -> Self {
        let distances = std::iter::successors(Some(1_usize), |distance| distance.checked_mul(2));
        let spread = distances.map_while(|distance| self.marks.len().checked_sub(distance));
        let spread = spread.chain([0]).filter_map(|at| self.marks.get(at).copied());
        let asked = others.flat_map(|other| other.marks.iter().take(ASKED_MARKS_MAX));
        let asked = asked.filter_map(|(index, _)| Some((*index, self.digest(*index)?)));
        let mut sample = Self::new(self.committed);
        sample.add_entries(spread.chain(asked));
        sample
    }

    pub(crate) fn compare(&self, other: &Self) -> Comparison {
        let mut comparison = Comparison::Unknown;
        for (index, digest) in &other.marks {
            match self.digest(*index) {
                Some(own) if own == *digest => return Comparison::Same,
                Some(_) if *index <= self.committed.min(other.committed) => {
                    comparison = Comparison::Different;
                }
                _ => {}
            }
        }
        comparison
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
            let is_restored = random.bool();
            let [(a, own), (b, other)] = [0, u64::from(is_restored)].map(|history| {
                let first = random.u64(1..3000);
                let range = first..first + random.u64(1..3000);
                let mut log = History::new(range.end);
                log.add_entries(range.clone().map(|index| (index, 2 * index + history)));
                (range, log)
            });
            let question = own.sample([].iter());
            let answer = other.sample([&question].into_iter());
            assert!(answer.marks.len() < 30);
            let expected = match () {
                () if a.end <= b.start || b.end <= a.start => Comparison::Unknown,
                () if is_restored => Comparison::Different,
                () => Comparison::Same,
            };
            assert_eq!(own.compare(&answer), expected, "seed {seed}");
        }
    }
}
