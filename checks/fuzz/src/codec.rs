//! Peer frames and log records. The checksums of an input are corrected, so that it reaches the
//! parser.

use bytes::Bytes;
use driftless_codec::frame::HEADER_BYTES;
use driftless_codec::raft::{GroupId, HardState, Index, Membership, NodeId, Position, Term};
use driftless_codec::record::{
    Content, EntryHead, Head, HeadContent, RECORD_ALIGNMENT, Salt, Stamp, State, encode,
    head_len_claimed,
};
use driftless_codec::{Entry, EntryKind, PeerFrame};

const SEGMENT: u64 = 4;

/// A frame that is accepted can be encoded, and decoded to the same frame.
pub fn peer_frame(input: &[u8]) {
    if input.len() < HEADER_BYTES {
        return;
    }
    let mut frame = input.to_vec();
    let length = frame.len() as u32;
    frame[..4].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c::crc32c(&frame[8..]);
    frame[4..8].copy_from_slice(&checksum.to_le_bytes());
    let frame = Bytes::from(frame);
    let _ = driftless_codec::HostFrame::decode(&frame);
    // This reply is encoded in a format that no member accepts, so that the first release reports it.
    if let Ok((_, PeerFrame::HelloReply(reply))) = PeerFrame::decode(&frame)
        && reply.is_too_old
        && reply.machine_version.is_none()
    {
        return;
    }
    if let Ok((group, frame)) = PeerFrame::decode(&frame) {
        let encoded: Bytes = frame.encode(group).concat().into();
        assert_eq!(PeerFrame::decode(&encoded), Ok((group, frame)));
    }
}

/// The entries of a record that is accepted lie within its body.
pub fn log_record(input: &[u8]) {
    let salt = Salt::of(7);
    let mut record = input.to_vec();
    let Some(head_len) = head_len_claimed(&record) else { return };
    if head_len > record.len() {
        return;
    }
    let tables = crc32c::crc32c(&record[112..head_len]);
    record[104..108].copy_from_slice(&tables.to_le_bytes());
    let checksum = salt.checksum(&record[8..112]);
    record[4..8].copy_from_slice(&checksum.to_le_bytes());
    if let Ok(head) = Head::parse(&record, salt, SEGMENT) {
        assert!(head.total_len().is_multiple_of(RECORD_ALIGNMENT));
        if let HeadContent::State(state) = &head.content {
            let entries: Vec<EntryHead> = state.entries().collect();
            assert_eq!(entries.len(), state.entry_count());
            assert_eq!(entries.iter().map(|entry| entry.length).sum::<usize>(), head.body_len);
        }
    }
}

fn entries() -> Vec<Entry> {
    let entry = |term, index, kind, payload| Entry {
        position: Position::new(term, index),
        kind,
        payload: Bytes::from_static(payload),
    };
    vec![
        entry(3, 8, EntryKind::Noop, b""),
        entry(3, 9, EntryKind::Command, b"first"),
        entry(5, 10, EntryKind::Command, b"second"),
    ]
}

/// Valid inputs for [`peer_frame`], and one of each other kind without a body.
pub fn peer_frame_seeds() -> Vec<Vec<u8>> {
    let append = PeerFrame::Append {
        term: Term(5),
        prev_log: Position::new(3, 7),
        leader_commit: Index(6),
        round: driftless_codec::raft::Round(1),
        entries: entries(),
    };
    let kinds = (0..40).chain([128, 129]).map(|kind| {
        let mut frame = vec![0; 150];
        (frame[8], frame[9]) = (1, kind);
        frame
    });
    std::iter::once(append.encode(GroupId(6)).concat()).chain(kinds).collect()
}

/// Valid inputs for [`log_record`].
pub fn log_record_seeds() -> Vec<Vec<u8>> {
    let (entries, membership) = (entries(), Membership::of([1, 2, 300].map(NodeId)));
    let state = State {
        group: GroupId(6),
        truncate_from: Some(Index(8)),
        snapshot: Some((Position::new(2, 7), &membership)),
        entries: &entries,
        hard_state: HardState {
            current_term: Term(9),
            voted_for: Some(NodeId(2)),
            commit_index: Index(7),
        },
    };
    let stamp = Stamp { segment: SEGMENT, sequence: 12, synced_through: 10, previous: 3 };
    let record = |content| {
        let mut record = Vec::new();
        encode(&mut record, Salt::of(7), &stamp, &content);
        record
    };
    vec![record(Content::State(state)), record(Content::Mark { first_segment: 3 })]
}
