//! Requests to the application on the leader.

use super::cluster::{Cluster, elected, options};
use crate::port::{
    Action, Answer, ClientRequest, Event, LeaderReply, LeaderRequestRefusal, LinkId, NodeOptions,
    RequestError, RequestToken,
};
use bytes::Bytes;
use driftless_codec::PeerFrame;
use driftless_raft::{NodeId, Time};

fn request(cluster: &Cluster, token: u64, request: impl Into<Bytes>) -> Event {
    Event::Client(ClientRequest::AskLeader {
        token: RequestToken(token),
        request: request.into(),
        deadline: Time(cluster.now + 5_000_000),
    })
}

/// The application on member `id` sends a request to the leader.
fn ask(cluster: &mut Cluster, id: u64, token: u64, payload: impl Into<Bytes>) {
    let request = request(cluster, token, payload);
    cluster.queue.push_back((id, request));
    cluster.settle();
}

/// The application on member `id` answers the oldest request that it has. Returns the request.
#[track_caller]
fn reply(cluster: &mut Cluster, id: u64, reply: LeaderReply) -> Bytes {
    let member = cluster.members.get_mut(&id).expect("a member");
    let (request, to) = member.asked.pop_front().expect("a request");
    cluster.queue.push_back((id, Event::LeaderReply { to, reply }));
    cluster.settle();
    request
}

fn replied(reply: &'static str) -> Answer {
    Answer::Replied(reply.into())
}

fn refused(error: RequestError) -> Answer {
    Answer::Refused(error)
}

#[test]
fn every_member_asks_the_leader_without_a_log_entry() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    let last = cluster.members[&leader].node.as_ref().expect("it runs").status().last;
    for id in 1..=3 {
        ask(&mut cluster, id, 10, "ask");
        assert_eq!(cluster.answer(id, 10), None);
        assert_eq!(reply(&mut cluster, leader, Ok("reply".into())), "ask");
        assert_eq!(cluster.answer(id, 10), Some(&replied("reply")), "member {id}");
    }
    let after = cluster.members[&leader].node.as_ref().expect("it runs").status().last;
    assert_eq!(last, after);
}

#[test]
fn the_requests_and_replies_of_a_turn_share_a_frame() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let turn = |cluster: &mut Cluster, id: u64, events: Vec<Event>| {
        let (moment, mut actions) = (cluster.moment(), Vec::new());
        let node = cluster.members.get_mut(&id).and_then(|member| member.node.as_mut());
        let node = node.expect("it runs");
        for event in events {
            node.handle(moment, event, &mut actions);
        }
        node.flush(moment, &mut actions);
        let frames = actions.iter().filter(|it| matches!(it, Action::Write { .. })).count();
        cluster.carry_out(id, actions);
        frames
    };
    let requests = (0..100).map(|token| request(&cluster, token, "ask")).collect();
    assert_eq!(turn(&mut cluster, follower, requests), 1);
    cluster.settle();
    let asked = std::mem::take(&mut cluster.members.get_mut(&leader).expect("it runs").asked);
    assert_eq!(asked.len(), 100);
    let replies = asked.into_iter().map(|(reply, to)| Event::LeaderReply { to, reply: Ok(reply) });
    assert_eq!(turn(&mut cluster, leader, replies.collect()), 1);
    cluster.settle();
    assert!((0..100).all(|token| cluster.answer(follower, token) == Some(&replied("ask"))));
}

#[test]
fn the_next_leader_answers_unanswered_requests() {
    let mut cluster = elected(3, options);
    let (first, follower) = (cluster.leader(), cluster.followers()[0]);
    ask(&mut cluster, follower, 10, "ask");
    assert_eq!(cluster.members[&first].asked.len(), 1);
    cluster.kill(first);
    cluster.advance(3_000_000);
    let next = cluster.leader();
    assert_eq!(reply(&mut cluster, next, Ok("reply".into())), "ask");
    assert_eq!(cluster.answer(follower, 10), Some(&replied("reply")));
}

/// The error must not say that nothing was done: the first leader may have executed the request.
#[test]
fn a_missing_handler_of_the_next_leader_is_reported() {
    let mut cluster = elected(3, options);
    let (first, follower) = (cluster.leader(), cluster.followers()[0]);
    ask(&mut cluster, follower, 10, "ask");
    cluster.kill(first);
    cluster.advance(3_000_000);
    let next = cluster.leader();
    reply(&mut cluster, next, Err(LeaderRequestRefusal::NoHandler));
    let error = RequestError::NoHandler { leader: NodeId(next) };
    assert_eq!(cluster.answer(follower, 10), Some(&refused(error)));
    assert!(error.may_be_done());
}

/// The next leader may not know its effects.
#[test]
fn the_reply_of_a_deposed_leader_does_not_count() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    ask(&mut cluster, leader, 10, "ask");
    cluster.kill(followers[0]);
    cluster.kill(followers[1]);
    cluster.advance(2_000_000);
    reply(&mut cluster, leader, Ok("reply".into()));
    assert_eq!(cluster.answer(leader, 10), None);
    cluster.start(followers[0]);
    cluster.advance(2_500_000);
    let next = cluster.leader();
    assert_eq!(reply(&mut cluster, next, Ok("another".into())), "ask");
    assert_eq!(cluster.answer(leader, 10), Some(&replied("another")));
}

#[test]
fn a_request_is_repeated_after_its_link_broke() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    ask(&mut cluster, follower, 10, "ask");
    cluster.unlink(follower);
    cluster.settle();
    reply(&mut cluster, leader, Ok("lost".into()));
    assert_eq!(cluster.answer(follower, 10), None);
    cluster.connect(leader, follower);
    cluster.connect(follower, leader);
    cluster.advance(500_000);
    assert_eq!(cluster.leader(), leader);
    reply(&mut cluster, leader, Ok("reply".into()));
    assert_eq!(cluster.answer(follower, 10), Some(&replied("reply")));
}

/// When the leader connects again, the follower repeats its request at once. The leader may get and
/// answer it before it learns that the follower has accepted the new link.
#[test]
fn a_reply_waits_for_the_link_to_its_receiver() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    ask(&mut cluster, follower, 10, "ask");
    let to_follower = |(_, ends): &(&u64, &(u64, u64))| **ends == (leader, follower);
    let link = *cluster.links.iter().find(to_follower).expect("a link").0;
    cluster.links.remove(&link);
    // Only the leader has noticed that the link is broken.
    cluster.queue.push_back((leader, Event::Closed { link: LinkId(link) }));
    cluster.settle();
    reply(&mut cluster, leader, Ok("lost".into()));

    cluster.connect(leader, follower);
    let is_hello_reply = |(to, event): &(u64, Event)| match event {
        Event::Frame { frame, .. } if *to == leader => {
            matches!(PeerFrame::decode(frame), Ok((_, PeerFrame::HelloReply(_))))
        }
        _ => false,
    };
    cluster.run_until(|cluster| cluster.queue.iter().any(is_hello_reply));
    let at = cluster.queue.iter().position(is_hello_reply).expect("it was found");
    let late = cluster.queue.remove(at).expect("it was found");
    cluster.settle();
    reply(&mut cluster, leader, Ok("reply".into()));
    assert_eq!(cluster.answer(follower, 10), None);
    cluster.queue.push_back(late);
    cluster.settle();
    assert_eq!(cluster.answer(follower, 10), Some(&replied("reply")));
}

#[test]
fn requests_end_at_their_deadline() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    ask(&mut cluster, followers[0], 10, "never answered");
    cluster.advance(5_100_000);
    assert_eq!(cluster.answer(followers[0], 10), Some(&refused(RequestError::TimedOut)));
    reply(&mut cluster, leader, Ok("late".into()));

    cluster.kill(leader);
    cluster.kill(followers[1]);
    cluster.advance(3_000_000);
    ask(&mut cluster, followers[0], 11, "never sent");
    cluster.advance(5_100_000);
    assert_eq!(cluster.answer(followers[0], 11), Some(&refused(RequestError::NoLeader)));
}

#[test]
fn the_size_of_requests_is_limited() {
    fn small_queue(id: NodeId) -> NodeOptions {
        NodeOptions { command_bytes_max: 1_000, pending_bytes_max: 2_000, ..NodeOptions::new(id) }
    }
    let mut cluster = elected(3, small_queue);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    ask(&mut cluster, followers[0], 10, vec![0; 1_001]);
    let error = RequestError::TooLarge { bytes: 1_001, bytes_max: 1_000 };
    assert_eq!(cluster.answer(followers[0], 10), Some(&refused(error)));

    ask(&mut cluster, followers[0], 11, vec![0; 1_000]);
    ask(&mut cluster, followers[0], 12, vec![0; 1_000]);
    assert_eq!(cluster.answer(followers[0], 12), Some(&refused(RequestError::Busy)));
    // The leader also limits what it accepts from all members together.
    ask(&mut cluster, followers[1], 13, vec![0; 1_000]);
    assert_eq!(cluster.answer(followers[1], 13), Some(&refused(RequestError::Busy)));

    reply(&mut cluster, leader, Ok(vec![0; 1_001].into()));
    assert_eq!(cluster.answer(followers[0], 11), Some(&refused(RequestError::HandlerFailed)));
    ask(&mut cluster, followers[1], 14, vec![0; 1_000]);
    reply(&mut cluster, leader, Ok("reply".into()));
    assert_eq!(cluster.answer(followers[1], 14), Some(&replied("reply")), "there is space again");
}

/// The link also carries the messages of the Raft algorithm.
#[test]
fn large_requests_are_sent_one_after_the_other() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    for token in 0..5 {
        ask(&mut cluster, follower, token, vec![0; 2_000_000]);
    }
    for token in 0..5 {
        let asked = cluster.members[&leader].asked.len() as u64;
        assert_eq!(asked, (5 - token).min(2), "request {token}");
        reply(&mut cluster, leader, Ok("reply".into()));
        assert_eq!(cluster.answer(follower, token), Some(&replied("reply")));
    }
}

#[test]
fn a_leader_without_a_handler_is_reported() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    for id in 1..=3 {
        ask(&mut cluster, id, 10, "ask");
        reply(&mut cluster, leader, Err(LeaderRequestRefusal::NoHandler));
        let error = RequestError::NoHandler { leader: NodeId(leader) };
        assert_eq!(cluster.answer(id, 10), Some(&refused(error)));
    }
}

#[test]
fn a_request_ends_the_quiescence_of_the_group() {
    let mut cluster = elected(3, |id| {
        let mut options = options(id);
        options.raft.quiesce_after_us = Some(500_000);
        options
    });
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let is_quiesced = |cluster: &Cluster| {
        cluster.members[&leader].node.as_ref().expect("it runs").raft().is_quiesced()
    };
    cluster.advance(5_000_000);
    for id in [leader, follower] {
        assert!(is_quiesced(&cluster));
        ask(&mut cluster, id, 10, "ask");
        assert!(!is_quiesced(&cluster), "member {id}");
        reply(&mut cluster, leader, Ok("reply".into()));
        assert_eq!(cluster.answer(id, 10), Some(&replied("reply")));
        cluster.advance(5_000_000);
    }
}
