//! A member's known peers, as the note that the log keeps for it (`docs/contributors/log-format.md`).
//!
//! A single group stores its peers in the file `peers`. A note needs no file and no sync of its own.

use bytes::{Buf, BufMut};
use driftless_node::log::{AcknowledgedState, KnownPeer};
use driftless_node::raft::{Index, NodeId, Term};
use std::collections::BTreeMap;

/// Each peer has a row of eight numbers.
const ROW_BYTES: usize = 64;

pub(super) type KnownPeers = BTreeMap<NodeId, KnownPeer>;

pub(super) fn encode_peers(peers: &KnownPeers) -> Vec<u8> {
    let mut out = Vec::new();
    for (id, &KnownPeer { incarnation, boots, nonce, boot_digest, acknowledged }) in peers {
        let AcknowledgedState { term, stored, committed } = acknowledged;
        let words = [id.0, incarnation, boots, nonce, boot_digest, term.0, stored.0, committed.0];
        for word in words {
            out.put_u64_le(word);
        }
    }
    out
}

pub(super) fn decode_peers(note: &[u8]) -> KnownPeers {
    let mut peers = KnownPeers::new();
    for row in note.as_chunks::<ROW_BYTES>().0 {
        let mut row = &row[..];
        let id = NodeId(row.get_u64_le());
        let known = KnownPeer {
            incarnation: row.get_u64_le(),
            boots: row.get_u64_le(),
            nonce: row.get_u64_le(),
            boot_digest: row.get_u64_le(),
            acknowledged: AcknowledgedState {
                term: Term(row.get_u64_le()),
                stored: Index(row.get_u64_le()),
                committed: Index(row.get_u64_le()),
            },
        };
        peers.insert(id, known);
    }
    peers
}
