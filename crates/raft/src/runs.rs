//! Ranges of log entries by term, and the memberships among them, as used in records and
//! messages.

use crate::membership::Membership;
use crate::types::{Index, Position, Term};
use alloc::boxed::Box;
use alloc::vec::{self, Vec};
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
use core::slice;

#[cfg(test)]
mod tests;

/// Consecutive entries of one term: `first ..= last`, never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TermRange {
    /// The term of the entries.
    pub term: Term,
    /// The first entry.
    pub first: Index,
    /// The last entry, inclusive.
    pub last: Index,
}

impl TermRange {
    /// The entries `first ..= last` of `term`.
    pub fn new(term: u64, first: u64, last: u64) -> Self {
        Self { term: Term(term), first: Index(first), last: Index(last) }
    }

    /// The number of entries.
    pub fn count(&self) -> u64 {
        self.last.0 - self.first.0 + 1
    }

    /// The position of the last entry.
    pub fn end(&self) -> Position {
        Position { term: self.term, index: self.last }
    }

    /// Whether the range contains `index`.
    pub fn covers(&self, index: Index) -> bool {
        self.first <= index && index <= self.last
    }
}

/// Consecutive ranges. There is rarely more than one, so a single range needs no allocation.
#[derive(Clone, Default)]
pub struct Runs {
    few: Few,
}

#[derive(Clone, Default)]
enum Few {
    #[default]
    None,
    One(TermRange),
    More(Vec<TermRange>),
}

impl Runs {
    /// No entries.
    pub const NONE: Self = Self { few: Few::None };

    /// Appends a range. Merges it with the last range if both have the same term.
    pub fn push(&mut self, run: TermRange) {
        match &mut self.few {
            Few::None => self.few = Few::One(run),
            Few::One(one) if one.term == run.term => one.last = run.last,
            Few::One(one) => self.few = Few::More([*one, run].into()),
            Few::More(more) => push_run(more, run),
        }
    }

    /// Removes the entries after `last`.
    pub fn cut_after(&mut self, last: Index) {
        let kept = self.iter().filter(|run| run.first <= last);
        *self = kept.map(|run| TermRange { last: run.last.min(last), ..*run }).collect();
    }
}

impl From<TermRange> for Runs {
    fn from(run: TermRange) -> Self {
        Self { few: Few::One(run) }
    }
}

impl Deref for Runs {
    type Target = [TermRange];

    fn deref(&self) -> &[TermRange] {
        match &self.few {
            Few::None => &[],
            Few::One(run) => slice::from_ref(run),
            Few::More(runs) => runs,
        }
    }
}

/// Keeps the ranges as they are, without merging them.
impl FromIterator<TermRange> for Runs {
    fn from_iter<I: IntoIterator<Item = TermRange>>(runs: I) -> Self {
        let mut runs = runs.into_iter();
        let few = match (runs.next(), runs.next()) {
            (None, _) => Few::None,
            (Some(one), None) => Few::One(one),
            (Some(one), Some(other)) => Few::More([one, other].into_iter().chain(runs).collect()),
        };
        Self { few }
    }
}

impl<'a> IntoIterator for &'a Runs {
    type Item = &'a TermRange;
    type IntoIter = slice::Iter<'a, TermRange>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Runs {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Runs {}

impl Hash for Runs {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

/// A log entry that contains a membership.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MembershipEntry {
    /// The index of the entry.
    pub index: Index,
    /// The membership.
    pub membership: Membership,
}

/// The memberships among a range of entries, in the order of the log. There is rarely one, so
/// they are stored behind a pointer: this keeps records and messages small.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Memberships {
    // Never empty.
    #[expect(clippy::box_collection, reason = "an empty vector takes three words, not one")]
    some: Option<Box<Vec<MembershipEntry>>>,
}

impl Memberships {
    /// No memberships.
    pub const NONE: Self = Self { some: None };

    /// Appends a membership, which must come after the others in the log.
    pub fn push(&mut self, entry: MembershipEntry) {
        self.some.get_or_insert_default().push(entry);
    }

    /// Removes the memberships after `last`.
    pub fn cut_after(&mut self, last: Index) {
        if let Some(some) = &mut self.some {
            some.retain(|entry| entry.index <= last);
        }
        self.some.take_if(|some| some.is_empty());
    }
}

impl Deref for Memberships {
    type Target = [MembershipEntry];

    fn deref(&self) -> &[MembershipEntry] {
        self.some.as_ref().map_or(&[], |some| some)
    }
}

impl FromIterator<MembershipEntry> for Memberships {
    fn from_iter<I: IntoIterator<Item = MembershipEntry>>(entries: I) -> Self {
        let mut memberships = Self::NONE;
        entries.into_iter().for_each(|entry| memberships.push(entry));
        memberships
    }
}

impl IntoIterator for Memberships {
    type Item = MembershipEntry;
    type IntoIter = vec::IntoIter<MembershipEntry>;

    fn into_iter(self) -> Self::IntoIter {
        self.some.map_or_default(|some| *some).into_iter()
    }
}

impl<'a> IntoIterator for &'a Memberships {
    type Item = &'a MembershipEntry;
    type IntoIter = slice::Iter<'a, MembershipEntry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Hash for Memberships {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for Memberships {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

/// Appends a range to `runs`. Merges it with the last one if both have the same term.
pub(crate) fn push_run(runs: &mut Vec<TermRange>, run: TermRange) {
    match runs.last_mut() {
        Some(last) if last.term == run.term => last.last = run.last,
        _ => runs.push(run),
    }
}

/// The part of `runs` from `index` on.
pub(crate) fn runs_from(runs: &[TermRange], index: Index) -> impl Iterator<Item = TermRange> {
    runs.iter()
        .filter(move |run| run.last >= index)
        .map(move |run| TermRange { first: run.first.max(index), ..*run })
}
