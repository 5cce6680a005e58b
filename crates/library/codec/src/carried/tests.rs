//! Tests of `carried.rs`.

use super::*;
use driftless_raft::{ChangeRefusal, GroupId};

const GROUP: GroupId = GroupId(3);

/// Checks both directions against a frame that is built without the encoder.
fn check(message: PeerFrame, kind: u8, body: &[u8]) {
    let checked = [&[1, kind, 0, 0][..], &GROUP.0.to_le_bytes(), body].concat();
    let length = u32::try_from(8 + checked.len()).unwrap();
    let checksum = crc32c::crc32c(&checked);
    let frame = [&length.to_le_bytes()[..], &checksum.to_le_bytes(), &checked].concat();
    assert_eq!(message.encode(GROUP).concat(), frame, "{message:?}");
    assert_eq!(PeerFrame::decode_owned(frame.into()), Ok((GROUP, message)));
}

#[test]
fn messages_inside_other_frames_keep_their_released_bytes() {
    let index = Index(0x0102);
    let probe = PeerFrame::ApplyProbe;
    check(probe(ApplyProbe::Question(index)), 10, b"applied?\0\x02\x01\0\0\0\0\0\0");
    check(probe(ApplyProbe::Confirmation(index)), 10, b"applied!\0\x02\x01\0\0\0\0\0\0");
    let claim = PeerFrame::SnapshotClaim;
    check(claim(SnapshotClaim::Saving), 10, b"snapsave\0\0\0\0\0\0\0\0\0");
    check(claim(SnapshotClaim::Waiting(index)), 10, b"snapwait\0\x02\x01\0\0\0\0\0\0");
    check(claim(SnapshotClaim::None), 10, b"snapnone\0\0\0\0\0\0\0\0\0");
    let fitness = PeerFrame::Fitness;
    check(fitness(Fitness { is_unfit: false, rank: 3 }), 10, b"lead yes\0\x03\0\0\0\0\0\0\0");
    check(fitness(Fitness { is_unfit: true, rank: 0 }), 10, b"lead not\0\0\0\0\0\0\0\0\0");
    check(PeerFrame::Bootstrap(BootstrapId(0x0102)), 10, b"founding\0\x02\x01\0\0\0\0\0\0");
    check(PeerFrame::Disputed, 10, b"disputed\0\0\0\0\0\0\0\0\0");
    check(PeerFrame::DiskFull, 6, b"\x03\0\0\0\0");
    check(PeerFrame::Ping(7), 13, &[&[7][..], &[0; 23]].concat());
    check(PeerFrame::Pong(7), 14, &[&[7][..], &[0; 15], &[3]].concat());
}

#[test]
fn a_leader_that_awaits_answers_sends_a_refusal_that_0_1_7_knows() {
    let answer = |refusal| PeerFrame::ChangeAnswer { request: 7, answer: Err(refusal) };
    let bytes = answer(ChangeRefusal::AwaitsAnswers).encode(GROUP);
    assert_eq!(bytes, answer(ChangeRefusal::TermNotCommitted).encode(GROUP));
}

#[test]
fn ordinary_answers_and_refusals_remain_frames() {
    for message in [
        PeerFrame::ChangeAnswer { request: 7, answer: Ok(Index(1)) },
        PeerFrame::ChangeAnswer { request: APPLY_QUESTION, answer: Err(ChangeRefusal::NoChange) },
        PeerFrame::ForwardRefused { refusal: ForwardRefusal::DiskFull, sequences: vec![1] },
        PeerFrame::ForwardRefused { refusal: ForwardRefusal::Busy, sequences: Vec::new() },
    ] {
        let bytes = message.encode(GROUP).concat();
        assert_eq!(PeerFrame::decode_owned(bytes.into()), Ok((GROUP, message)));
    }
}
