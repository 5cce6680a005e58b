//! The state of one group that the log keeps in memory: hard state, base, and the locations of
//! its records on disk. It needs one small item for each record, not for each entry.

use crate::api::{Recovered, SnapshotMeta};
use driftless_codec::Entry;
use driftless_raft::{
    GroupId, HardState, Index, LogTerms, Membership, MembershipEntry, Position, TermRange,
};
use std::collections::VecDeque;
use std::sync::OnceLock;

/// The group that collects the entries of another group, while they are copied in batches.
pub(crate) const COPY: GroupId = GroupId(u64::MAX - 1);

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) head_len: u32,
    pub(crate) body_len: u32,
}

impl Place {
    pub(crate) fn bytes(self) -> u64 {
        u64::from(self.head_len) + u64::from(self.body_len)
    }
}

/// A record, and the range of its entries that are still valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntryRange {
    pub(crate) first: Index,
    pub(crate) last: Index,
    pub(crate) place: Place,
}

/// The content of a record, from a caller or from disk.
pub(crate) struct RecordContent<R> {
    pub(crate) truncate_from: Option<Index>,
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) runs: R,
    pub(crate) memberships: Vec<MembershipEntry>,
    pub(crate) hard_state: HardState,
    pub(crate) place: Place,
}

#[derive(Clone, Debug)]
struct Base {
    meta: SnapshotMeta,
    segment: u64,
    /// The size of the snapshot, so that its file is opened only once.
    bytes: OnceLock<u64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub(crate) hard_state: HardState,
    hard_state_segment: u64,
    /// The newest snapshot, or position zero with the initial membership. `None` only while a
    /// log is read whose first segments were recycled.
    base: Option<Base>,
    /// Contiguous. The first one may start below the base.
    entry_ranges: VecDeque<EntryRange>,
    /// The terms of the entries in `entry_ranges`.
    runs: Vec<TermRange>,
    /// The membership entries. Some may be below the base.
    memberships: Vec<MembershipEntry>,
    /// Entries whose payloads were damaged when the log was opened, in log order.
    damaged: Vec<Position>,
    /// The state of the group after the records of the current call.
    draft: Draft,
    /// The newest note. Only the groups of a host have one.
    pub(crate) note: Option<StoredNote>,
    /// The node does not read the entries up to here.
    released: Index,
    /// The size of the records that have last rewritten the entries since the base.
    pub(crate) rewritten_bytes: u64,
    /// The size of the records with entries after the base.
    pub(crate) uncovered_bytes: u64,
}

/// The bytes that the log keeps for a group beside its records.
#[derive(Clone, Debug)]
pub(crate) struct StoredNote {
    pub(crate) bytes: Box<[u8]>,
    /// The segment with the note. The note is written again before that segment is recycled.
    pub(crate) segment: u64,
}

/// See [`Group::draft_record`].
#[derive(Clone, Copy, Debug, Default)]
struct Draft {
    call: u64,
    base: Index,
    last: Index,
    hard_state: HardState,
}

impl Group {
    /// The last entry, or the base if there is none after it.
    pub(crate) fn last(&self) -> Index {
        let last = self.entry_ranges.back().map_or(Index(0), |range| range.last);
        last.max(self.base_index())
    }

    /// The first entry that can be read.
    pub(crate) fn first(&self) -> Index {
        self.entry_ranges.front().map_or(self.base_index().next(), |range| range.first)
    }

    pub(crate) fn base(&self) -> Option<&SnapshotMeta> {
        self.base.as_ref().map(|base| &base.meta)
    }

    pub(crate) fn base_index(&self) -> Index {
        self.base.as_ref().map_or(Index(0), |base| base.meta.last.index)
    }

    /// The ranges from the one that contains `first` on.
    pub(crate) fn entry_ranges_from(
        &self,
        first: Index,
    ) -> impl Iterator<Item = &EntryRange> + Clone {
        let from = self.entry_ranges.partition_point(|range| range.last < first);
        self.entry_ranges.range(from..)
    }

    /// The oldest segment that holds an entry of this group.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.entry_ranges.front().map(|range| range.place.segment)
    }

    /// The last entry in `segment`, which must be the oldest segment of the log.
    pub(crate) fn last_in_segment(&self, segment: u64) -> Option<Index> {
        let count = self.entry_ranges.partition_point(|range| range.place.segment == segment);
        Some(self.entry_ranges.get(count.checked_sub(1)?)?.last)
    }

    /// Whether the payloads of its records have at most this size.
    pub(crate) fn has_at_most(&self, bytes_max: u64) -> bool {
        let mut bytes = 0;
        for range in &self.entry_ranges {
            bytes += u64::from(range.place.body_len);
            if bytes > bytes_max {
                return false;
            }
        }
        true
    }

    /// Whether the node may still read entries that the snapshot covers.
    pub(crate) fn retains_entries(&self) -> bool {
        self.first().max(self.released.next()) <= self.base_index()
    }

    /// Whether `other` has the base and all entries of this group. By Raft's log matching, the last entry decides.
    pub(crate) fn is_prefix_of(&self, other: &Self) -> bool {
        let last = self.last();
        let term =
            |group: &Self| group.runs.iter().find(|run| run.last >= last).map(|run| run.term);
        self.base() == other.base() && term(self) == term(other)
    }

    /// Takes the records of `copy` instead of its own.
    pub(crate) fn replace_with(&mut self, mut copy: Self) {
        if let Some(base) = &mut copy.base {
            // No snapshot file has the name of the copy, so the size must be measured again.
            base.bytes = OnceLock::new();
        }
        let rewritten_bytes =
            copy.entry_ranges.iter().map(|range| u64::from(range.place.body_len)).sum();
        *self = Self { note: self.note.take(), rewritten_bytes, ..copy };
    }

    /// The size of the newest snapshot, which `measure` finds out. 0 if there is none.
    pub(crate) fn snapshot_bytes(&self, measure: impl FnOnce(Position) -> u64) -> u64 {
        let base = self.base.as_ref().filter(|base| base.meta.last > Position::ZERO);
        base.map_or(0, |base| *base.bytes.get_or_init(|| measure(base.meta.last)))
    }

    /// A checkpoint file may have replaced the snapshot at the same position.
    pub(crate) fn forget_snapshot_bytes(&mut self) {
        self.base.iter_mut().for_each(|base| base.bytes = OnceLock::new());
    }

    /// Whether the newest hard state or base is in a segment before `segment`.
    pub(crate) fn has_state_before(&self, segment: u64) -> bool {
        self.hard_state_segment < segment
            || self.base.as_ref().is_some_and(|base| base.segment < segment)
    }

    /// Checks the record for errors of the caller before anything is written. `call`
    /// identifies the call, so that each of its records is checked against the previous one.
    pub(crate) fn draft_record(
        &mut self,
        call: u64,
        hard_state: &HardState,
        truncate_from: Option<Index>,
        snapshot: Option<&SnapshotMeta>,
        entries: &[Entry],
    ) {
        if self.draft.call != call {
            self.draft = Draft {
                call,
                base: self.base_index(),
                last: self.last(),
                hard_state: self.hard_state,
            };
        }
        let draft = &mut self.draft;
        let before = draft.hard_state;
        assert!(hard_state.current_term >= before.current_term, "the term decreases");
        assert!(hard_state.commit_index >= before.commit_index, "the commit index decreases");
        if hard_state.current_term == before.current_term && before.voted_for.is_some() {
            assert!(hard_state.voted_for == before.voted_for, "a second vote in one term");
        }
        draft.hard_state = *hard_state;
        if let Some(from) = truncate_from {
            let replaced = snapshot.is_some_and(|snapshot| snapshot.last.index >= from);
            assert!(from > draft.base || replaced, "a truncation below the snapshot");
            draft.last = draft.last.min(from.previous()).max(draft.base);
        }
        if let Some(snapshot) = snapshot {
            draft.base = draft.base.max(snapshot.last.index);
            draft.last = draft.last.max(draft.base);
        }
        if let Some(first) = entries.first() {
            assert!(first.position.index == draft.last.next(), "a gap in the log");
            for pair in entries.windows(2) {
                let (before, after) = (pair[0].position, pair[1].position);
                assert!(after.index == before.index.next(), "a gap in a record");
                assert!(after.term >= before.term, "the terms in a record decrease");
            }
            draft.last = Index(first.position.index.0 + entries.len() as u64 - 1);
        }
    }

    /// Applies a record at `change.place`. Returns false if its entries are not contiguous
    /// with the existing ones, which cannot happen after [`Group::draft_record`].
    pub(crate) fn apply(&mut self, change: RecordContent<impl Iterator<Item = TermRange>>) -> bool {
        let shrinks = change.truncate_from.is_some() || change.snapshot.is_some();
        if let Some(from) = change.truncate_from {
            self.truncate(from.max(self.base_index().next()));
        }
        if let Some(meta) = change.snapshot
            && meta.last.index >= self.base_index()
        {
            if self.last() < meta.last.index {
                self.entry_ranges.clear();
                self.runs.clear();
                self.memberships.clear();
                self.damaged.clear();
            }
            // Recycling and rewriting repeat the base. Only a rewrite also truncates the entries.
            let same_base = self.base.take().filter(|base| base.meta.last == meta.last);
            if change.truncate_from.is_some() || same_base.is_none() {
                self.rewritten_bytes = change.place.body_len.into();
            }
            let bytes = same_base.map_or_default(|base| base.bytes);
            self.base = Some(Base { meta, segment: change.place.segment, bytes });
        }
        if shrinks {
            let uncovered = self.entry_ranges_from(self.base_index().next());
            self.uncovered_bytes = uncovered.map(|range| range.place.bytes()).sum();
        }
        for run in change.runs {
            match self.entry_ranges.back_mut() {
                Some(last) if last.last.next() != run.first => return false,
                Some(last) if last.place == change.place => last.last = run.last,
                _ => {
                    let (first, last) = (run.first, run.last);
                    self.entry_ranges.push_back(EntryRange { first, last, place: change.place });
                    self.uncovered_bytes += change.place.bytes();
                }
            }
            match self.runs.last_mut() {
                Some(last) if last.term == run.term => last.last = run.last,
                Some(last) if last.term > run.term => return false,
                _ => self.runs.push(run),
            }
        }
        self.memberships.extend(change.memberships);
        self.hard_state = change.hard_state;
        self.hard_state_segment = change.place.segment;
        true
    }

    fn truncate(&mut self, from: Index) {
        while self.entry_ranges.back().is_some_and(|range| range.first >= from) {
            self.entry_ranges.pop_back();
        }
        if let Some(last) = self.entry_ranges.back_mut() {
            last.last = last.last.min(from.previous());
        }
        let keep = self.runs.partition_point(|run| run.first < from);
        self.runs.truncate(keep);
        if let Some(last) = self.runs.last_mut() {
            last.last = last.last.min(from.previous());
        }
        self.memberships.retain(|entry| entry.index < from);
        self.damaged.retain(|position| position.index < from);
    }

    /// Removes records whose entries are all at or before `through` and the base.
    pub(crate) fn release(&mut self, through: Index) {
        let through = through.min(self.base_index());
        self.released = self.released.max(through);
        while self.entry_ranges.front().is_some_and(|range| range.last <= through) {
            self.entry_ranges.pop_front();
        }
        // A ring buffer touches all of its capacity in the end, so it would grow for long after the first snapshot.
        if self.entry_ranges.len() < self.entry_ranges.capacity() / 4 {
            self.entry_ranges.shrink_to(2 * self.entry_ranges.len());
        }

        let first = self.first();
        let gone = self.runs.partition_point(|run| run.last < first);
        self.runs.drain(..gone);
        let base = self.base_index();
        self.memberships.retain(|entry| entry.index > base);
    }

    /// The node does not read the entries that the snapshot covers.
    pub(crate) fn forget_retained(&mut self) {
        self.released = self.base_index();
    }

    pub(crate) fn note_damage(&mut self, position: Position) {
        self.damaged.push(position);
    }

    /// These entries, in log order, have been repaired.
    pub(crate) fn forget_damage(&mut self, repaired: &[Position]) {
        self.damaged.retain(|position| repaired.binary_search(position).is_err());
    }

    /// The state that is reported to the node. `None` if the entries are not contiguous with
    /// the base.
    pub(crate) fn recovered(&self, group: GroupId) -> Option<Recovered> {
        let base = &self.base.as_ref()?.meta;
        let begins = base.last.index.next();
        if !self.entry_ranges.is_empty() && (self.first() > begins || self.last() < base.last.index)
        {
            return None;
        }
        let mut log_terms = LogTerms::new(base.last, base.membership.clone());
        for run in self.runs.iter().filter(|run| run.last >= begins) {
            if run.term < log_terms.last().term {
                return None;
            }
            log_terms.append(TermRange { first: run.first.max(begins), ..*run });
        }
        for entry in self.memberships.iter().filter(|entry| entry.index >= begins) {
            log_terms.append_membership(entry.clone());
        }
        let damaged =
            self.damaged.iter().copied().filter(|damaged| damaged.index >= begins).collect();
        Some(Recovered {
            group,
            hard_state: self.hard_state,
            membership: log_terms.membership().clone(),
            trail: log_terms,
            snapshot: (base.last != Position::ZERO).then(|| base.clone()),
            damaged,
        })
    }

    /// The base of a new group.
    pub(crate) fn genesis(membership: &Membership) -> SnapshotMeta {
        SnapshotMeta { last: Position::ZERO, membership: membership.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_raft::Term;

    #[test]
    fn released_records_give_their_memory_back() {
        let (mut group, term) = (Group::default(), Term(1));
        for index in (1..=10_000).map(Index) {
            let meta = |last| SnapshotMeta { last, membership: Membership::default() };
            assert!(group.apply(RecordContent {
                truncate_from: None,
                snapshot: (index.0 == 9_999).then(|| meta(Position { term, index: Index(9_990) })),
                runs: [TermRange { term, first: index, last: index }].into_iter(),
                memberships: Vec::new(),
                hard_state: HardState::default(),
                place: Place { segment: 1, offset: index.0, head_len: 1, body_len: 0 },
            }));
        }

        group.release(Index(9_900));
        assert_eq!((group.first(), group.last()), (Index(9_901), Index(10_000)));
        assert!(group.entry_ranges.capacity() <= 200);
    }
}
