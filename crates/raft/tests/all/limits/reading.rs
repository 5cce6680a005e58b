//! Reads: which followers confirm the leadership, and how long the leader waits for them.

use super::flow::elected_leader;
use crate::one_member::{BOB, CAROL, Member, TIMEOUT, append, at, follower, heard_by, sent};
use driftless_raft::{
    Effect, Index, Input, Message, NodeId, ReadId, ReadRefusal, Round, Term, TermRange, Time,
};

const ID: ReadId = ReadId(9);

/// The heartbeat interval. The other voters are asked after an eighth of it.
const HEARTBEAT: u64 = 100_000;

fn read(me: &mut Member, deadline: Time) -> Vec<Effect> {
    me.step(Input::Read { id: ID, deadline })
}

/// The followers that are sent a round, and its number.
fn asked(effects: &[Effect]) -> Vec<(NodeId, u64)> {
    let round = |message: &Message| match message {
        Message::Append { round, .. } => round.0,
        other => panic!("{other:?}"),
    };
    sent(effects).iter().map(|(to, message)| (*to, round(message))).collect()
}

fn refused(reason: ReadRefusal) -> Effect {
    Effect::ReadRefused { id: ID, reason }
}

fn ready(index: u64) -> Effect {
    Effect::ReadReady { id: ID, index: Index(index) }
}

/// A leader whose first entry is committed. Both followers have responded to its first round.
fn leader() -> Member {
    let mut me = elected_leader(|_| {});
    for follower in [BOB, CAROL] {
        me.hear(follower, heard_by(1, 1));
    }
    me
}

#[test]
fn a_read_round_goes_to_a_quorum_first_and_to_all_voters_after_a_delay() {
    let mut me = leader();
    let deadline = me.now.after(TIMEOUT);
    assert_eq!(asked(&read(&mut me, deadline)), [(BOB, 2)]);
    // The other voter is asked after an eighth of the heartbeat interval.
    assert_eq!(asked(&me.wait(HEARTBEAT / 8 - 1)), []);
    assert_eq!(asked(&me.wait(1)), [(CAROL, 2)]);
    assert!(me.hear(CAROL, heard_by(1, 2)).contains(&ready(1)));
    // Bob has missed a round, so Carol is asked first from now on.
    assert_eq!(asked(&read(&mut me, deadline)), [(CAROL, 3)]);
    assert!(me.hear(CAROL, heard_by(1, 3)).contains(&ready(1)));
    assert_eq!(asked(&read(&mut me, deadline)), [(CAROL, 4)]);
}

#[test]
fn a_lost_connection_sends_the_read_round_to_other_voters() {
    let mut me = leader();
    let deadline = me.now.after(TIMEOUT);
    assert_eq!(asked(&read(&mut me, deadline)), [(BOB, 2)]);
    assert_eq!(asked(&me.step(Input::Disconnected { peer: BOB })), [(CAROL, 2)]);
}

#[test]
fn a_leader_refuses_a_read_at_its_deadline() {
    let mut me = leader();
    let (first, deadline) = (me.now, me.now.after(30_000));
    read(&mut me, deadline);
    assert_eq!(me.raft.deadline(), Some(first.after(HEARTBEAT / 8)));
    me.wait(HEARTBEAT / 8);
    assert_eq!(me.raft.deadline(), Some(deadline));
    assert!(!me.wait(17_499).contains(&refused(ReadRefusal::TimedOut)));
    assert!(me.wait(1).contains(&refused(ReadRefusal::TimedOut)));
    // The response arrives too late.
    assert_eq!(me.hear(BOB, heard_by(1, 2)), []);
}

#[test]
fn a_read_times_out_if_the_term_has_no_committed_entry() {
    let mut me = crate::one_member::leader(0, &[]);
    let deadline = me.now.after(30_000);
    assert_eq!(asked(&read(&mut me, deadline)), []);
    assert_eq!(me.raft.deadline(), Some(deadline));
    assert!(me.wait(30_000).contains(&refused(ReadRefusal::TimedOut)));
}

/// A follower of Bob.
fn follower_of_bob() -> Member {
    let mut me = follower(1, &[TermRange::new(1, 1, 3)]);
    me.hear(BOB, append(1, at(1, 3), &[], 3));
    me
}

#[test]
fn a_follower_forwards_a_read_and_refuses_it_at_its_deadline() {
    let mut me = follower_of_bob();
    let deadline = me.now.after(30_000);
    assert_eq!(sent(&read(&mut me, deadline)), [(BOB, Message::Read { id: ID })]);
    assert_eq!(me.raft.deadline(), Some(deadline));
    assert_eq!(me.wait(29_999), []);
    assert_eq!(me.wait(1), [refused(ReadRefusal::TimedOut)]);
    let reply = Message::ReadReply { id: ID, index: Some(Index(3)) };
    assert_eq!(me.hear(BOB, reply), []);
}

#[test]
fn a_forwarded_read_times_out_after_an_election_timeout() {
    let mut me = follower_of_bob();
    let deadline = me.now.after(9 * TIMEOUT);
    read(&mut me, deadline);
    assert_eq!(me.raft.deadline(), Some(me.now.after(TIMEOUT)));
    assert!(me.wait(TIMEOUT).contains(&refused(ReadRefusal::TimedOut)));
}

#[test]
fn read_replies_are_matched_by_id() {
    let mut me = follower_of_bob();
    let deadline = me.now.after(30_000);
    read(&mut me, deadline);
    let reply = |id, index| Message::ReadReply { id: ReadId(id), index };
    assert_eq!(me.hear(BOB, reply(8, Some(Index(2)))), []);
    assert_eq!(me.hear(BOB, reply(9, Some(Index(3)))), [ready(3)]);
    read(&mut me, deadline);
    assert_eq!(me.hear(BOB, reply(9, None)), [refused(ReadRefusal::NoLeader)]);
}

#[test]
fn a_read_is_refused_if_no_leader_is_known() {
    let mut me = follower(1, &[]);
    let deadline = me.now.after(30_000);
    assert_eq!(read(&mut me, deadline), [refused(ReadRefusal::NoLeader)]);
    let reply = Message::ReadReply { id: ID, index: None };
    assert_eq!(sent(&me.hear(CAROL, Message::Read { id: ID })), [(CAROL, reply)]);
}

#[test]
fn reads_are_refused_when_the_leader_changes() {
    let mut me = leader();
    let deadline = me.now.after(TIMEOUT);
    read(&mut me, deadline);
    me.hear(BOB, Message::Read { id: ReadId(4) });
    let later = Message::AppendHeard { term: Term(2), round: Round(1) };
    let effects = me.hear(CAROL, later);
    assert!(effects.contains(&refused(ReadRefusal::LeadershipLost)));
    let reply = Message::ReadReply { id: ReadId(4), index: None };
    assert_eq!(sent(&effects), [(BOB, reply)]);
    // Forwarded reads are refused when the leader changes.
    let mut me = follower_of_bob();
    read(&mut me, deadline);
    let effects = me.hear(CAROL, append(2, at(1, 3), &[], 3));
    assert!(effects.contains(&refused(ReadRefusal::NoLeader)));
}

#[test]
fn a_leader_refuses_a_forwarded_read_after_an_election_timeout_unless_its_round_has_begun() {
    let mut me = leader();
    let first = ReadId(ID.0 + 1);
    me.hear(BOB, Message::Read { id: first });
    me.hear(CAROL, Message::Read { id: ID });
    for _ in 0..9 {
        assert!(!me.wait(HEARTBEAT).iter().any(|it| matches!(it, Effect::ReadReady { .. })));
    }
    let reply = Message::ReadReply { id: ID, index: None };
    assert!(sent(&me.wait(HEARTBEAT)).contains(&(CAROL, reply)));
    let reply = Message::ReadReply { id: first, index: Some(me.raft.commit_index()) };
    let answer = heard_by(me.raft.term().0, 5);
    assert!(sent(&me.hear(BOB, answer)).contains(&(BOB, reply)));
}
