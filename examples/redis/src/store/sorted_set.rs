//! Members with scores, in the order of score and then of name.

use super::table::{Table, owned};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// A member is found by its name or its score in logarithmic time, but by its rank in linear time.
#[derive(Debug, Default)]
pub(crate) struct SortedSet {
    scores: Table<f64>,
    order: BTreeSet<(i64, Bytes)>,
}

pub(crate) type Members<'a> = Box<dyn DoubleEndedIterator<Item = (&'a Bytes, f64)> + 'a>;

/// An integer with the order of the score. Both zeros have the same.
fn ordinal(score: f64) -> i64 {
    let magnitude = score.abs().to_bits() as i64;
    if score < 0.0 { -magnitude } else { magnitude }
}

fn score(ordinal: i64) -> f64 {
    f64::from_bits(ordinal.unsigned_abs()).copysign(ordinal as f64)
}

impl SortedSet {
    pub(crate) fn scores(&self) -> &Table<f64> {
        &self.scores
    }

    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn insert(&mut self, member: &Bytes, score: f64) {
        self.remove(member);
        // The sum turns -0 into 0.
        self.scores.insert(member, score + 0.0);
        self.order.insert((ordinal(score), owned(member)));
    }

    pub(crate) fn remove(&mut self, member: &Bytes) -> bool {
        let score = self.scores.remove(member);
        score.is_some_and(|score| self.order.remove(&(ordinal(score), member.clone())))
    }

    pub(crate) fn members(&self) -> Members<'_> {
        self.between(f64::NEG_INFINITY..=f64::INFINITY)
    }

    pub(crate) fn between(&self, scores: RangeInclusive<f64>) -> Members<'_> {
        let from = ordinal(*scores.start());
        let until = if scores.is_empty() { from } else { ordinal(*scores.end()) + 1 };
        let range = self.order.range((from, Bytes::new())..(until, Bytes::new()));
        Box::new(range.map(|(ordinal, member)| (member, score(*ordinal))))
    }

    pub(super) fn is_consistent(&self) -> bool {
        self.scores.len() == self.len()
            && self.members().all(|(member, score)| self.scores.get(member) == Some(&score))
    }
}

impl Serialize for SortedSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.scores.serialize(serializer)
    }
}

impl<'a> Deserialize<'a> for SortedSet {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        let scores = Table::<f64>::deserialize(deserializer)?;
        let order =
            scores.iter().map(|(member, score)| (ordinal(*score), member.clone())).collect();
        Ok(Self { scores, order })
    }
}
