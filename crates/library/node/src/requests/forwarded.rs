//! The entries that followers have forwarded to this leader and that are not proposed yet.

use crate::envelope::Envelope;
use crate::storage::log_space::entry_bytes;
use bytes::Bytes;
use driftless_codec::frame::ForwardRefusal;
use driftless_codec::{EntryKind, PeerFrame};
use driftless_raft::NodeId;
use std::collections::BTreeMap;

/// The maximum number of refused commands in one message.
const REFUSED_MAX: usize = 1 << 16;

/// An entry, and the member that forwarded it.
pub(crate) type ForwardedEntry = (NodeId, EntryKind, Bytes);

/// The waiting entries, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Forwarded {
    waiting: Vec<ForwardedEntry>,
}

impl Forwarded {
    pub(crate) fn add(&mut self, entries: impl IntoIterator<Item = ForwardedEntry>) {
        self.waiting.extend(entries);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The total size of the waiting payloads, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.waiting.iter().map(|(_, _, payload)| payload.len()).sum()
    }

    /// The size of the next entry in the log.
    pub(crate) fn next_bytes(&self) -> Option<u64> {
        self.waiting.first().map(|(_, _, payload)| entry_bytes(payload.len()))
    }

    /// Takes the first entries, as many as fit into `free` bytes of the log, and subtracts their
    /// size from `free`. If an entry does not fit, `free` becomes 0.
    pub(crate) fn take(&mut self, free: &mut u64) -> Vec<ForwardedEntry> {
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let fits = |(_, _, payload): &&ForwardedEntry| {
            let bytes = entry_bytes(payload.len());
            let fits = bytes <= *free;
            *free = free.saturating_sub(bytes);
            fits
        };
        let fitting = self.waiting.iter().take_while(fits).count();
        let waiting = self.waiting.split_off(fitting);
        std::mem::replace(&mut self.waiting, waiting)
    }

    /// Puts back entries that were taken but not proposed.
    pub(crate) fn put_back(&mut self, entries: Vec<ForwardedEntry>) {
        self.waiting.splice(0..0, entries);
    }

    /// Refuses all waiting entries. Returns the frames that inform the followers.
    pub(crate) fn refuse(&mut self, refusal: ForwardRefusal) -> Vec<(NodeId, PeerFrame)> {
        refusals(std::mem::take(&mut self.waiting), refusal)
    }

    /// Refuses the waiting entries that are not allowed. Returns the frames that inform the
    /// followers.
    pub(crate) fn refuse_except(
        &mut self,
        refusal: ForwardRefusal,
        is_allowed: impl Fn(EntryKind, &Bytes) -> bool,
    ) -> Vec<(NodeId, PeerFrame)> {
        let all = std::mem::take(&mut self.waiting).into_iter();
        let (allowed, refused) = all.partition(|(_, kind, payload)| is_allowed(*kind, payload));
        self.waiting = allowed;
        refusals(refused, refusal)
    }
}

/// The frames that report the refused commands to the members that forwarded them.
fn refusals(entries: Vec<ForwardedEntry>, refusal: ForwardRefusal) -> Vec<(NodeId, PeerFrame)> {
    let mut by_peer: BTreeMap<NodeId, Vec<u64>> = BTreeMap::new();
    for (peer, kind, payload) in entries {
        if kind == EntryKind::Command
            && let Ok(envelope) = Envelope::decode(&payload)
        {
            by_peer.entry(peer).or_default().push(envelope.sequence);
        }
    }
    let frames = by_peer.into_iter().flat_map(|(peer, sequences)| {
        let frame = |part: &[u64]| PeerFrame::ForwardRefused { refusal, sequences: part.to_vec() };
        sequences.chunks(REFUSED_MAX).map(|part| (peer, frame(part))).collect::<Vec<_>>()
    });
    frames.collect()
}
