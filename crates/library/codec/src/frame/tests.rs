//! Tests of `frame.rs` and `frame_encoding.rs`.

use super::*;
use crate::version::Version;
use driftless_raft::{DelegateReport, GroupId, Memberships, ReadId, Runs, SnapshotOutcome, Zone};

fn entry(term: u64, index: u64, size: usize) -> Entry {
    Entry {
        position: Position::new(term, index),
        kind: EntryKind::Command,
        payload: Bytes::from(vec![index as u8; size]),
    }
}

fn report(report: DelegateReport) -> Message {
    Message::DelegateReport { term: Term(4), to: NodeId(9), report }
}

fn one_of_each() -> Vec<PeerFrame> {
    let last = Position::new(3, 7);
    let membership = Membership::of([NodeId(1), NodeId(2), NodeId(9)]);
    let origin = DiskOrigin::Readmitted { as_of: last };
    let mut boot_history = BootHistory::default();
    boot_history.begin(5);
    let disk = DiskId { incarnation: 77, boots: 3, nonce: 9, boot_history, origin };
    let mut frames = vec![
        PeerFrame::Hello(Hello {
            cluster_id: 5,
            node_id: NodeId(1),
            disk,
            to: NodeId(2),
            address: "10.0.0.1:7000".into(),
            setup: Setup { promise_us: 1_000_000, zone: Zone(7) },
            term: Term(4),
            last: Index(81),
            version: Version(3),
        }),
        PeerFrame::HelloReply(HelloReply {
            cluster_id: 5,
            node_id: NodeId(2),
            disk: DiskId { origin: DiskOrigin::First, ..disk },
            refusal: Some(HelloRefusal::Incarnation),
            is_too_old: false,
            version: Version::FIRST,
            machine_version: None,
            founding: 0,
        }),
        PeerFrame::HelloReply(HelloReply {
            cluster_id: 5,
            node_id: NodeId(2),
            disk,
            refusal: None,
            is_too_old: true,
            version: Version(4),
            machine_version: Some(9),
            founding: 81,
        }),
        PeerFrame::Append {
            term: Term(4),
            prev_log: last,
            leader_commit: Index(6),
            round: Round(11),
            entries: vec![entry(3, 8, 10), entry(4, 9, 5000), entry(4, 10, 0), entry(4, 11, 9000)],
        },
        PeerFrame::Forward {
            entries: vec![
                (EntryKind::Command, Bytes::from_static(b"put")),
                (EntryKind::Session, Bytes::from(vec![1; 6000])),
            ],
        },
        PeerFrame::ForwardRefused { refusal: ForwardRefusal::Busy, sequences: vec![4, 5, 9] },
        PeerFrame::SnapshotChunk {
            term: Term(4),
            leader: NodeId(2),
            last,
            membership: membership.clone(),
            maker: 77,
            offset: 4096,
            done: true,
            bytes: Bytes::from_static(b"chunk"),
        },
        PeerFrame::SnapshotAck { term: Term(4), last, received: 9, done: false },
    ];
    let messages = [
        Message::PreVote { term: Term(4), last_log: last },
        Message::PreVoteReply { term: Term(4), granted: true },
        Message::RequestVote { term: Term(4), last_log: last, transfer: true },
        Message::TimeoutNow { term: Term(4) },
        Message::Quiesce { term: Term(4) },
        Message::VoteReply { term: Term(4), vote_granted: false },
        Message::Append {
            term: Term(4),
            prev_log: last,
            runs: Runs::NONE,
            memberships: Memberships::NONE,
            leader_commit: Index(6),
            round: Round(2),
        },
        Message::AppendHeard { term: Term(4), round: Round(2) },
        Message::AppendStored { term: Term(4), last: Index(9) },
        Message::AppendRejected {
            term: Term(4),
            round: Round(2),
            prev_log: last,
            hint: Position::new(2, 5),
        },
        Message::InstallSnapshot {
            term: Term(4),
            leader: NodeId(2),
            last,
            membership: Box::new(membership),
        },
        Message::DelegateSnapshot {
            term: Term(4),
            to: NodeId(9),
            least: Index(5),
            resume: (last, 4096),
        },
        Message::RecallSnapshot { term: Term(4), to: NodeId(9) },
        report(DelegateReport::Progress { snapshot: last, received: 4096 }),
        report(DelegateReport::Ended(SnapshotOutcome::Delivered)),
        report(DelegateReport::Ended(SnapshotOutcome::Failed)),
        Message::Read { id: ReadId(8) },
        Message::ReadReply { id: ReadId(8), index: Some(Index(7)) },
        Message::ReadReply { id: ReadId(8), index: None },
    ];
    frames.extend(messages.into_iter().map(PeerFrame::Raft));
    frames.extend(membership_frames());
    frames
}

/// All membership changes and their results.
fn membership_frames() -> Vec<PeerFrame> {
    let id = NodeId(4);
    let changes = vec![
        Change::AddVoter(id),
        Change::AddLearner(id),
        Change::AddWitness(id),
        Change::Promote(id),
        Change::Demote(id),
        Change::Remove(id),
        Change::Readmit { id, incarnation: 5 },
    ];
    let answers = [
        Ok(Index(8)),
        Err(ChangeRefusal::NotLeader { leader: None }),
        Err(ChangeRefusal::NotLeader { leader: Some(id) }),
        Err(ChangeRefusal::Transferring { to: id }),
        Err(ChangeRefusal::TermNotCommitted),
        Err(ChangeRefusal::ChangeOpen { at: Index(3) }),
        Err(ChangeRefusal::AlreadyMember(id)),
        Err(ChangeRefusal::NotMember(id)),
        Err(ChangeRefusal::NotLearner(id)),
        Err(ChangeRefusal::NotVoter(id)),
        Err(ChangeRefusal::NotCaughtUp(id)),
        Err(ChangeRefusal::NoVoters),
        Err(ChangeRefusal::TooManyWitnesses),
        Err(ChangeRefusal::ReadmitAlone(id)),
        Err(ChangeRefusal::NoChange),
        Err(ChangeRefusal::QuorumUnreachable),
    ];
    let addresses = BTreeMap::from([(NodeId(1), "a:1".to_owned()), (id, "b:2,c:3".to_owned())]);
    let membership = Membership::of([NodeId(1), id]);
    let mut frames = vec![
        PeerFrame::AskChange { request: 7, changes, forced: true },
        PeerFrame::Lookup { address: "a:1".into() },
        PeerFrame::LookupReply { cluster_id: 5, member: Some(id), membership, addresses },
        PeerFrame::LookupReply {
            cluster_id: 5,
            member: None,
            membership: Membership::default(),
            addresses: BTreeMap::new(),
        },
        PeerFrame::AskEntries { first: Position::new(3, 7), last: Index(9) },
        PeerFrame::AskSnapshot { term: Term(4), least: Index(7) },
    ];
    let given = [
        RepairReply::Entries(vec![entry(3, 7, 10), entry(4, 8, 5000), entry(4, 9, 0)]),
        RepairReply::Superseded,
        RepairReply::InSnapshot,
    ];
    let first = Position::new(3, 7);
    frames.extend(given.map(|given| PeerFrame::GiveEntries { first, given }));
    frames.extend(leader_request_frames());
    frames.extend(frames_of_protocol_5());
    frames.extend(answers.map(|answer| PeerFrame::ChangeAnswer { request: 7, answer }));
    frames
}

/// Requests to the leader, and all kinds of replies.
fn leader_request_frames() -> [PeerFrame; 2] {
    let requests = vec![(7, Bytes::from_static(b"ask")), (8, vec![1; 6000].into())];
    let replies = vec![
        (7, Ok(Bytes::new())),
        (8, Ok(vec![2; 6000].into())),
        (u64::MAX, Err(LeaderRequestRefusal::NotLeader)),
        (0, Err(LeaderRequestRefusal::Busy)),
        (1, Err(LeaderRequestRefusal::NoHandler)),
        (2, Err(LeaderRequestRefusal::HandlerFailed)),
    ];
    [PeerFrame::LeaderRequests { requests }, PeerFrame::LeaderReplies { replies }]
}

fn frames_of_protocol_5() -> [PeerFrame; 4] {
    let hash = crate::OutcomeHash { at: Index(9), changes: 1, replies: u64::MAX, program: Some(2) };
    let outcomes = Outcomes {
        own: Some(hash),
        confirmed: Some(crate::OutcomeHash { program: None, ..hash }),
        has_callers: true,
        ..Outcomes::default()
    };
    [
        PeerFrame::Outcomes(outcomes),
        PeerFrame::Outcomes(Outcomes { contradicts: true, ..Outcomes::default() }),
        PeerFrame::Migrations(7),
        PeerFrame::CompleteUpgrade,
    ]
}

fn joined(frame: &PeerFrame) -> Vec<u8> {
    frame.encode(GroupId(3)).concat()
}

#[test]
fn every_frame_survives_encoding() {
    for frame in one_of_each() {
        let bytes = Bytes::from(joined(&frame));
        assert_eq!(frame_len(&bytes), Ok(bytes.len()));
        assert_eq!(PeerFrame::decode(&bytes), Ok((GroupId(3), frame)));
    }
}

/// The data for a member of the first release must never change: it refuses unknown data.
/// These bytes were created by the first release, except for the two bytes that it ignores.
#[test]
fn a_member_of_the_first_release_reads_a_hello_and_its_answer() {
    let disk = DiskId {
        incarnation: 77,
        boots: 3,
        nonce: 9,
        boot_history: BootHistory::default(),
        origin: DiskOrigin::First,
    };
    let hello = PeerFrame::Hello(Hello {
        cluster_id: 5,
        node_id: NodeId(1),
        disk,
        to: NodeId(2),
        address: "a:1".into(),
        setup: Setup::default(),
        term: Term(4),
        last: Index(81),
        version: Version(0x0102),
    });
    let reply = PeerFrame::HelloReply(HelloReply {
        cluster_id: 5,
        node_id: NodeId(2),
        disk,
        refusal: None,
        is_too_old: false,
        version: Version(0x0102),
        machine_version: None,
        founding: 0,
    });
    for (frame, kind, length) in [(hello, 1, 240), (reply, 2, 194)] {
        let bytes = joined(&frame);
        assert_eq!(bytes.len(), length);
        assert_eq!(bytes[8..12], [1, kind, 2, 1]);
    }
}

/// A member of the first release cannot decode the reason, but it reports that the frame has a
/// newer format than its own.
#[test]
fn a_member_that_is_too_old_gets_a_reply_in_a_newer_format() {
    let disk = DiskId {
        incarnation: 77,
        boots: 3,
        nonce: 9,
        boot_history: BootHistory::default(),
        origin: DiskOrigin::First,
    };
    let reply = HelloReply {
        cluster_id: 5,
        node_id: NodeId(2),
        disk,
        refusal: None,
        is_too_old: true,
        version: Version::NEWEST,
        machine_version: None,
        founding: 0,
    };
    let bytes = Bytes::from(joined(&PeerFrame::HelloReply(reply)));
    assert_eq!(PeerFrame::decode(&bytes), Err(FrameError::Version(2)));
}

#[test]
fn large_payloads_are_shared_not_copied() {
    let payload = Bytes::from(vec![7; 8192]);
    let frame = PeerFrame::Forward { entries: vec![(EntryKind::Command, payload.clone())] };
    assert!(frame.encode(GroupId(1)).iter().any(|part| part.as_ptr() == payload.as_ptr()));
}

/// Entries stay in memory for long, and one must not keep the others that arrived with it.
#[test]
fn a_small_payload_does_not_keep_the_receive_buffer() {
    let entries = vec![entry(3, 8, 100)];
    let prev_log = Position::new(3, 7);
    let (term, leader_commit, round) = (Term(3), Index(0), Round(0));
    let append = PeerFrame::Append { term, prev_log, leader_commit, round, entries };
    let forward = PeerFrame::Forward { entries: vec![(EntryKind::Command, vec![1; 100].into())] };
    let requests = PeerFrame::LeaderRequests { requests: vec![(7, vec![1; 100].into())] };
    let replies = PeerFrame::LeaderReplies { replies: vec![(7, Ok(vec![1; 100].into()))] };
    for frame in [append, forward, requests, replies] {
        let bytes = Bytes::from(joined(&frame));
        let payload = match PeerFrame::decode(&bytes).expect("it is valid").1 {
            PeerFrame::Append { entries, .. } => entries[0].payload.clone(),
            PeerFrame::Forward { entries } => entries[0].1.clone(),
            PeerFrame::LeaderRequests { requests } => requests[0].1.clone(),
            PeerFrame::LeaderReplies { replies } => replies[0].1.clone().expect("a reply"),
            other => panic!("{other:?}"),
        };
        assert!(!bytes.as_ptr_range().contains(&payload.as_ptr()));
    }
}

#[test]
fn every_prefix_and_every_flipped_byte_is_refused() {
    for frame in one_of_each() {
        let good = joined(&frame);
        for length in 0..good.len() {
            assert!(PeerFrame::decode(&Bytes::copy_from_slice(&good[..length])).is_err());
        }
        // The two reserved bytes are covered by the checksum as well.
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x41;
            assert!(PeerFrame::decode(&Bytes::from(bad)).is_err(), "byte {at} of {frame:?}");
        }
    }
}

/// With a correct checksum, the body itself is checked.
#[test]
fn an_invalid_body_never_causes_a_panic() {
    for frame in one_of_each() {
        let good = joined(&frame);
        for at in HEADER_BYTES - 12..good.len() {
            for value in [0, 1, 0x7f, 0x80, 0xff] {
                let mut bad = good.clone();
                bad[at] = value;
                let checksum = crc32c::crc32c(&bad[8..]);
                bad[4..8].copy_from_slice(&checksum.to_le_bytes());
                if let Ok((group, frame)) = PeerFrame::decode(&Bytes::from(bad)) {
                    assert!(PeerFrame::decode(&frame.encode(group).concat().into()).is_ok());
                }
            }
        }
    }
}

#[test]
fn runs_must_be_contiguous_with_increasing_terms() {
    let append = |entries: Vec<Entry>| {
        let frame = PeerFrame::Append {
            term: Term(4),
            prev_log: Position::new(3, 7),
            leader_commit: Index(0),
            round: Round(0),
            entries,
        };
        PeerFrame::decode(&joined(&frame).into())
    };
    assert!(append(vec![entry(3, 8, 1), entry(4, 9, 1)]).is_ok());
    assert!(append(vec![entry(2, 8, 1)]).is_err(), "below prev_log's term");
    assert!(append(vec![entry(5, 8, 1)]).is_err(), "above the sender's term");
    assert!(append(vec![entry(4, 8, 1), entry(3, 9, 1)]).is_err(), "the terms decrease");
}

#[test]
fn other_protocols_are_recognised() {
    let error = frame_len(b"GET / HTTP/1.1\r\n\r\n....").expect_err("not a frame");
    assert!(error.to_string().contains("is this a peer's port?"), "{error}");
}

/// There is no index after the highest one.
#[test]
fn no_entry_follows_the_highest_index() {
    let prev_log = Position::new(1, 0x0102_0304_0506_0708);
    let (term, leader_commit, round) = (Term(1), Index(0), Round(1));
    let head = AppendHead { term, prev_log, leader_commit, round };
    let mut frame = head.encode(GroupId(1), [].iter()).concat();
    let at = frame.windows(8).position(|word| word == prev_log.index.0.to_le_bytes());
    let at = at.expect("the frame contains it");
    frame[at..at + 8].fill(0xff);
    let checksum = crc32c::crc32c(&frame[8..]);
    frame[4..8].copy_from_slice(&checksum.to_le_bytes());
    let decoded = PeerFrame::decode(&Bytes::from(frame));
    assert!(decoded.is_err() || decoded.is_ok_and(|(_, frame)| frame.into_message().is_ok()));
}
