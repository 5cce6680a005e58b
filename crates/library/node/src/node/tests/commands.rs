//! Commands and reads, from the request to the answer.

use super::cluster::{Cluster, elected, options};
use crate::envelope::OpenSession;
use crate::port::{
    Answer, ClientRequest, Event, LogDone, NodeOptions, RequestError, RequestToken, StopReason,
};
use bytes::Bytes;
use driftless_codec::EntryKind;
use driftless_raft::{NodeId, Time};

#[test]
fn every_member_answers_its_own_clients() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    cluster.propose(followers[0], 2, "two");
    cluster.propose(followers[1], 3, "three");
    cluster.advance(200_000);
    cluster.assert_applied(leader, 1, "1");
    cluster.assert_applied(followers[0], 2, "2");
    cluster.assert_applied(followers[1], 3, "3");
    cluster.assert_same_state();
}

#[test]
fn a_single_member_serves_at_once() {
    let mut cluster = Cluster::new(1, options);
    cluster.advance(1);
    cluster.propose(1, 1, "one");
    cluster.assert_applied(1, 1, "1");
    cluster.read(1, 2);
    assert_eq!(cluster.answer(1, 2), Some(&Answer::ReadReady));
}

#[test]
fn every_member_serves_linearizable_reads() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    cluster.propose(leader, 1, "one");
    for id in 1..=3 {
        cluster.read(id, 10);
        assert_eq!(cluster.answer(id, 10), Some(&Answer::ReadReady), "member {id}");
        assert_eq!(cluster.members[&id].machine.seen.len(), 1, "member {id}");
    }
}

#[test]
fn a_restarted_member_applies_its_log_again() {
    let mut cluster = elected(3, options);
    let follower = cluster.followers()[0];
    for token in 0..20 {
        cluster.propose(follower, token, "more");
    }
    cluster.kill(follower);
    cluster.start(follower);
    cluster.advance(500_000);
    assert_eq!(cluster.members[&follower].machine.seen.len(), 20);
    cluster.propose(follower, 100, "after");
    cluster.assert_applied(follower, 100, "21");
    cluster.assert_same_state();
}

#[test]
fn a_command_is_retried_after_a_leader_change_and_applied_once() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.propose(follower, 1, "before");
    cluster.assert_applied(follower, 1, "1");
    // The leader crashes before it receives the command.
    cluster.members.get_mut(&leader).expect("the leader").node = None;
    cluster.propose(follower, 2, "during");
    assert_eq!(cluster.answer(follower, 2), None);
    cluster.kill(leader);
    cluster.advance(3_000_000);
    cluster.assert_applied(follower, 2, "2");
    cluster.start(leader);
    cluster.advance(1_000_000);
    assert_eq!(cluster.members[&leader].machine.seen, ["before", "during"]);
}

#[test]
fn requests_without_a_quorum_time_out() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.kill(followers[0]);
    cluster.kill(followers[1]);
    cluster.propose(leader, 1, "lost");
    cluster.read(leader, 2);
    cluster.advance(3_000_000);
    cluster.propose(leader, 3, "never sent");
    cluster.read(leader, 4);
    cluster.advance(6_000_000);
    let refused = |error| Some(Answer::Refused(error));
    assert_eq!(cluster.answer(leader, 1), refused(RequestError::TimedOut).as_ref());
    assert_eq!(cluster.answer(leader, 2), refused(RequestError::NoLeader).as_ref());
    assert_eq!(cluster.answer(leader, 3), refused(RequestError::NoLeader).as_ref());
    assert_eq!(cluster.answer(leader, 4), refused(RequestError::NoLeader).as_ref());
}

#[test]
fn a_command_above_the_size_limit_is_refused() {
    fn small_commands(id: NodeId) -> NodeOptions {
        NodeOptions { command_bytes_max: 3, ..NodeOptions::new(id) }
    }
    let mut cluster = elected(1, small_commands);
    cluster.propose(1, 1, "four");
    let error = RequestError::TooLarge { bytes: 4, bytes_max: 3 };
    assert_eq!(cluster.answer(1, 1), Some(&Answer::Refused(error)));
    cluster.propose(1, 2, "two");
    cluster.assert_applied(1, 2, "1");
}

#[test]
fn a_command_larger_than_the_queue_is_too_large_not_busy() {
    fn small_queue(id: NodeId) -> NodeOptions {
        NodeOptions { pending_bytes_max: 30, ..NodeOptions::new(id) }
    }
    let mut cluster = elected(1, small_queue);
    cluster.propose(1, 1, "more than six");
    let error = RequestError::TooLarge { bytes: 13, bytes_max: 6 };
    assert_eq!(cluster.answer(1, 1), Some(&Answer::Refused(error)));
    cluster.propose(1, 2, "sixsix");
    cluster.assert_applied(1, 2, "1");
}

/// In one batch with the end of its session, the command would still count as unanswered, and would
/// be sent again in the next session.
#[test]
fn a_command_is_applied_once_if_its_session_ends_right_after_it() {
    let mut cluster = elected(1, options);
    cluster.propose(1, 1, "one");
    let request = ClientRequest::Propose {
        token: RequestToken(2),
        command: Bytes::from_static(b"two"),
        deadline: Time(cluster.now + 5_000_000),
    };
    let moment = cluster.moment();
    let mut actions = Vec::new();
    let node = cluster.members.get_mut(&1).and_then(|member| member.node.as_mut());
    let node = node.expect("it runs");
    node.handle(moment, Event::Client(request), &mut actions);
    node.flush(moment, &mut actions);
    // A late request for a session of an earlier boot.
    let open = OpenSession { node: NodeId(1), boot: 99 };
    node.requests.forwarded.add([(NodeId(1), EntryKind::Session, open.encode())]);
    node.flush(moment, &mut actions);
    cluster.carry_out(1, actions);
    // One sync made both durable.
    let first = cluster.queue.pop_front();
    assert!(matches!(first, Some((1, Event::Log(LogDone::Appended { .. })))), "{first:?}");
    cluster.settle();
    cluster.advance(1_000_000);
    cluster.assert_applied(1, 2, "2");
    assert_eq!(cluster.members[&1].machine.seen, ["one", "two"]);
}

/// The replies could not be matched to the commands.
#[test]
fn a_missing_reply_of_the_state_machine_stops_the_member() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    cluster.members.get_mut(&leader).expect("the leader").drops_replies = true;
    cluster.propose(leader, 1, "one");
    let stopped = &cluster.members[&leader].stopped;
    assert_eq!(*stopped, Some(StopReason::WrongReplies { commands: 1, replies: 0 }));
    assert_eq!(cluster.answer(leader, 1), Some(&Answer::Refused(RequestError::Stopped)));
}
