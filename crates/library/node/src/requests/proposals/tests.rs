//! Commands of clients: submitted, sent, sent again, answered.

use super::*;

fn proposals() -> Proposals {
    let mut proposals = Proposals::new(NodeId(1), 7, 1000);
    for token in 0..3 {
        let command = Bytes::from(vec![token as u8; 10]);
        assert_eq!(proposals.submit(RequestToken(token), command, Time(100 + token)), Ok(()));
    }
    proposals
}

fn open(proposals: &mut Proposals, id: u64) {
    let payload = proposals.open_session(Time(1)).expect("no request is pending");
    let open = OpenSession::decode(&payload).expect("it is valid");
    proposals.opened(SessionId(id), open);
}

fn sequences(taken: &[(u64, Bytes)]) -> Vec<u64> {
    taken.iter().map(|(sequence, _)| *sequence).collect()
}

#[test]
fn commands_wait_for_a_session_that_is_requested_once() {
    let mut proposals = proposals();
    assert!(proposals.take(1000).is_empty());
    assert!(proposals.open_session(Time(1)).is_some());
    assert!(proposals.open_session(Time(2)).is_none());
    assert!(proposals.open_session(Time(2 + OPEN_RETRY_US)).is_some());
    proposals.opened(SessionId(9), OpenSession { node: NodeId(2), boot: 7 });
    assert_eq!(proposals.session(), None, "it belongs to another member");
    proposals.opened(SessionId(10), OpenSession { node: NodeId(1), boot: 7 });
    assert_eq!(sequences(&proposals.take(1000)), [0, 1, 2]);
}

#[test]
fn an_answer_advances_the_lowest_unanswered_request() {
    let mut proposals = proposals();
    open(&mut proposals, 5);
    proposals.take(1000);
    assert_eq!(proposals.applied(SessionId(5), 1).map(|it| it.token), Some(RequestToken(1)));
    assert_eq!(proposals.applied(SessionId(5), 1), None, "answered once");
    assert_eq!(proposals.applied(SessionId(5), 0).map(|it| it.token), Some(RequestToken(0)));
    proposals.requeue_all();
    let again = proposals.take(1000);
    assert_eq!(sequences(&again), [2]);
    assert_eq!(Envelope::decode(&again[0].1).expect("it is valid").lowest, 2);
}

#[test]
fn a_refusal_is_final_only_for_commands_sent_once() {
    let mut proposals = proposals();
    open(&mut proposals, 5);
    proposals.take(1000);
    let busy = Some(RequestError::Busy);
    assert_eq!(proposals.refused(&[0], busy), [(RequestToken(0), RequestError::Busy)]);
    proposals.requeue_all();
    proposals.take(1000);
    assert!(proposals.refused(&[1, 2], busy).is_empty(), "they may be in a log already");
    assert_eq!(sequences(&proposals.take(1000)), [1, 2]);
}

#[test]
fn the_error_at_the_deadline_says_whether_a_command_was_sent() {
    let mut proposals = proposals();
    assert_eq!(proposals.expire(Time(100)), [(RequestToken(0), RequestError::NoLeader)]);
    open(&mut proposals, 5);
    proposals.take(1000);
    assert_eq!(proposals.expire(Time(101)), [(RequestToken(1), RequestError::TimedOut)]);
    assert_eq!(proposals.unanswered(), [2]);
}

#[test]
fn commands_are_sent_again_after_an_earlier_boot_closes_the_session() {
    let mut proposals = proposals();
    open(&mut proposals, 5);
    proposals.take(1000);
    proposals.opened(SessionId(8), OpenSession { node: NodeId(1), boot: 6 });
    assert_eq!(proposals.session(), None);
    assert_eq!(proposals.applied(SessionId(5), 0), None);
    open(&mut proposals, 9);
    assert_eq!(sequences(&proposals.take(1000)), [0, 1, 2]);
    assert_eq!(proposals.applied(SessionId(9), 0).map(|it| it.token), Some(RequestToken(0)));
}

#[test]
fn pending_commands_are_limited_in_bytes() {
    let mut proposals = Proposals::new(NodeId(1), 7, 100);
    let command = Bytes::from(vec![0; 60]);
    assert_eq!(proposals.submit(RequestToken(1), command.clone(), Time(9)), Ok(()));
    let refused = proposals.submit(RequestToken(2), command.clone(), Time(9));
    assert_eq!(refused, Err(RequestError::Busy));
    assert_eq!(proposals.expire(Time(9)).len(), 1);
    assert_eq!(proposals.submit(RequestToken(3), command, Time(20)), Ok(()));
}

#[test]
fn sequence_numbers_of_two_boots_do_not_overlap() {
    let first_of = |boot: u64| {
        let mut proposals = Proposals::new(NodeId(1), boot, 1000);
        let submitted = proposals.submit(RequestToken(0), Bytes::from_static(b"x"), Time(9));
        assert_eq!(submitted, Ok(()));
        open(&mut proposals, 5);
        sequences(&proposals.take(1000))[0]
    };
    let (one, other) = (first_of(0x1234_5678_9abc_def0), first_of(0x0fed_cba9_8765_4321));
    assert!(one.abs_diff(other) > WINDOW_MAX, "{one} {other}");
}

#[test]
fn commands_are_taken_in_order_and_in_batches() {
    let count = 2 * TAKEN_MAX as u64 + 5;
    let mut proposals = Proposals::new(NodeId(1), 7, 1 << 20);
    for token in 0..count {
        let submitted = proposals.submit(RequestToken(token), Bytes::from_static(b"x"), Time(9));
        assert_eq!(submitted, Ok(()));
    }
    open(&mut proposals, 5);
    let taken: Vec<Vec<u64>> = (0..4).map(|_| sequences(&proposals.take(u64::MAX))).collect();
    assert_eq!(taken.iter().map(Vec::len).collect::<Vec<_>>(), [TAKEN_MAX, TAKEN_MAX, 5, 0]);
    assert!(taken.concat().windows(2).all(|pair| pair[0] + 1 == pair[1]), "in order");
}

#[test]
fn a_member_that_gets_no_session_does_not_flood_the_log() {
    let mut proposals = Proposals::new(NodeId(1), 0, 1_000);
    let minute = (0..600).filter_map(|tenth| proposals.open_session(Time(tenth * 100_000)));
    assert_eq!(minute.count(), 11);
    proposals.requeue_all();
    assert!(proposals.open_session(Time(60_000_000)).is_some(), "a new leader is asked at once");
}
