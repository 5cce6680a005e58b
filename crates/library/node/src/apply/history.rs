//! The replicated part of confirming outcomes: their hash, and its entries in the log (ADR 20).
//!
//! The hash covers all outcomes so far, and snapshots contain it. So a member that has once computed another outcome keeps
//! another hash, until it gets the state of another member.

use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::OutcomeHash;
use driftless_codec::wire::{DecodeError, Reader};
use driftless_codec::{Entry, EntryKind};
use driftless_machine::internal::OutcomeDigest;
use driftless_raft::{Index, NodeId};

/// The first bytes of the payloads.
const RECORD: u8 = 5;
const RESTART: u8 = 6;

/// The payload of an entry of kind `Noop` about the outcomes. Only a leader appends it, and it begins a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutcomeEntry {
    /// A majority has had this hash.
    Record(OutcomeHash),
    Restart(Restart),
}

/// The hash of the replies begins again on all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restart {
    /// Whether the hash of the changes does so too.
    pub(crate) of_changes: bool,
    /// Whether the unconfirmed outcomes must never be shown.
    pub(crate) discards: bool,
}

impl OutcomeEntry {
    pub(crate) fn encode(self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            Self::Record(hash) => {
                out.put_u8(RECORD);
                hash.put(&mut out);
            }
            Self::Restart(Restart { of_changes, discards }) => {
                out.put_slice(&[RESTART, of_changes.into(), discards.into()]);
            }
        }
        out.freeze()
    }

    /// `None` for any other entry.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        match *entry.payload {
            _ if entry.kind != EntryKind::Noop => None,
            [RECORD, ..] => {
                OutcomeHash::take(&mut Reader::new(entry.payload.slice(1..))).ok().map(Self::Record)
            }
            [RESTART, of_changes, discards] => Some(Self::Restart(Restart {
                of_changes: of_changes == 1,
                discards: discards == 1,
            })),
            _ => None,
        }
    }
}

/// The outcomes that have led to a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) hash: OutcomeHash,
    /// Whether some program has applied a command to `hash`.
    has_begun: bool,
    /// The log has recorded the hash of a majority up to this entry.
    pub(crate) recorded_at: Index,
    /// Another member has computed the hash up to this entry. A comparison cannot confirm the replies among these outcomes.
    pub(crate) copied_at: Index,
    /// The last entry that has chosen a state. Earlier hashes refute no state.
    pub(crate) chosen_at: Index,
    pub(crate) contradiction: Option<Contradiction>,
}

/// The state of `member` has another hash at entry `at` than a majority had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Contradiction {
    pub(crate) member: NodeId,
    pub(crate) at: Index,
}

impl History {
    /// This version of the state machine applies the next batch; `None` if it hashes no outcomes. Another version may hash
    /// other replies, or only some of them.
    pub(crate) fn use_program(&mut self, program: Option<u32>) {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        self.hash.program = program.filter(|_| is_first || self.hash.program == program);
    }

    /// The state machine has computed an outcome in `entry`.
    pub(crate) fn add(&mut self, entry: Index, digest: &OutcomeDigest) {
        let hash = &mut self.hash;
        assert!(entry >= hash.at, "outcomes are added in log order");

        hash.replies = chain(hash.replies, entry, digest.reply);
        if digest.changes != 0 {
            hash.changes = chain(hash.changes, entry, digest.changes);
        }
        hash.at = entry;
    }

    /// The entries up to `last` may have had replies whose hashes are unknown.
    pub(crate) fn skip_replies(&mut self, last: Index) {
        self.hash.at = last;
        self.hash.program = None;
    }

    /// Applies the entry at `index`.
    pub(crate) fn apply(&mut self, index: Index, entry: OutcomeEntry, program: Option<u32>) {
        match entry {
            OutcomeEntry::Record(hash) => self.recorded_at = self.recorded_at.max(hash.at),
            OutcomeEntry::Restart(restart) => {
                let changes = if restart.of_changes { 0 } else { self.hash.changes };
                self.hash = OutcomeHash { at: index, changes, replies: 0, program };
                self.has_begun = true;
                self.copied_at = Index(0);
            }
        }
    }

    /// The entry at `index` has chosen a state. `refuted` is its member, if the choice accepts a contradiction.
    pub(crate) fn choose(&mut self, index: Index, refuted: Option<NodeId>) {
        self.chosen_at = index;
        self.contradiction.take_if(|it| Some(it.member) == refuted);
    }

    pub(crate) fn put(&self, out: &mut BytesMut) {
        self.hash.put(out);
        out.put_u8(self.has_begun.into());
        out.put_u64_le(self.recorded_at.0);
        out.put_u64_le(self.copied_at.0);
        out.put_u64_le(self.chosen_at.0);
        out.put_u8(self.contradiction.is_some().into());
        if let Some(Contradiction { member, at }) = self.contradiction {
            out.put_u64_le(member.0);
            out.put_u64_le(at.0);
        }
    }

    /// Decodes the result of [`History::put`].
    pub(crate) fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut history = Self {
            hash: OutcomeHash::take(reader)?,
            has_begun: reader.bool("whether the hash has begun")?,
            recorded_at: Index(reader.u64("the last recorded outcome")?),
            copied_at: Index(reader.u64("the last copied outcome")?),
            chosen_at: Index(reader.u64("the last choice of a state")?),
            contradiction: None,
        };
        if reader.bool("whether the state contradicts a majority")? {
            let member = NodeId(reader.u64("the member with that state")?);
            let at = Index(reader.u64("the contradicted entry")?);
            history.contradiction = Some(Contradiction { member, at });
        }
        Ok(history)
    }
}

/// For each entry and digest, this is a permutation of the hashes. So no later outcome can cancel a difference.
fn chain(hash: u64, entry: Index, digest: u64) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let mixed = (hash ^ entry.0).wrapping_mul(ODD);
    (mixed ^ mixed >> 29).wrapping_mul(ODD).rotate_left(32) ^ digest
}
