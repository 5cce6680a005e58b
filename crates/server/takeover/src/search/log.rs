//! A log of the model, in either program.

use crate::Position;

/// A set of members, as bits.
pub(super) type Members = u8;

pub(super) fn contains(members: Members, id: usize) -> bool {
    members >> id & 1 == 1
}

pub(super) fn ids_of(members: Members) -> impl Iterator<Item = usize> + Clone {
    (0..8).filter(move |id| contains(members, *id))
}

pub(super) fn is_majority(voters: Members, counts: impl Fn(usize) -> bool) -> bool {
    2 * ids_of(voters).filter(|id| counts(*id)).count() > voters.count_ones() as usize
}

/// The state of Raft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    /// 0 is the original history, and 1 the one after the [fork](super::forks).
    pub(super) history: u8,
    pub(super) term: u8,
    pub(super) entries: Vec<Entry>,
    pub(super) commit: u8,
}

/// An entry is identified by its index, its term, and the history in which it was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Entry {
    pub(super) history: u8,
    pub(super) term: u8,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    /// A write to etcd.
    Request,
    /// A write to Driftless.
    Command,
    /// The entry for which the first snapshot of a takeover stands.
    Empty,
    /// These are the voters from now on.
    Voters(Members),
}

impl Log {
    /// A new or restored log has one entry of term 1.
    pub(super) fn initial(history: u8, voters: Members) -> Self {
        let mut log = Self { history, term: 1, entries: Vec::new(), commit: 0 };
        log.push_committed(Kind::Voters(voters));
        log
    }

    pub(super) fn push(&mut self, kind: Kind) {
        self.entries.push(Entry { history: self.history, term: self.term, kind });
    }

    pub(super) fn push_committed(&mut self, kind: Kind) {
        self.push(kind);
        self.commit = self.entries.len() as u8;
    }

    pub(super) fn last(&self) -> Position {
        let term = self.entries.last().map_or(0, |entry| entry.term);
        Position { term: term.into(), index: self.entries.len() as u64 }
    }

    pub(super) fn committed(&self) -> &[Entry] {
        &self.entries[..self.commit.into()]
    }

    /// The index of the last committed write to etcd, or 0.
    pub(super) fn last_request(&self) -> usize {
        self.committed().iter().rposition(|it| it.kind == Kind::Request).map_or(0, |at| at + 1)
    }

    pub(super) fn is_changing_members(&self) -> bool {
        voters_after(self.committed()) != voters_after(&self.entries)
    }

    /// The members whose removal is known to be committed.
    pub(super) fn removed(&self) -> Members {
        named_in(self.committed()) & !voters_after(self.committed())
    }
}

pub(super) fn voters_after(entries: &[Entry]) -> Members {
    memberships(entries).next_back().unwrap_or(0)
}

/// All members, including the removed ones.
pub(super) fn named_in(entries: &[Entry]) -> Members {
    memberships(entries).fold(0, |all, voters| all | voters)
}

fn memberships(entries: &[Entry]) -> impl DoubleEndedIterator<Item = Members> {
    entries.iter().filter_map(|entry| match entry.kind {
        Kind::Voters(voters) => Some(voters),
        _ => None,
    })
}
