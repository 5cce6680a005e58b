//! Elections, transfers, changes and backlogs on links that are slow or narrow.

use super::cluster::{Cluster, elected, options};
use crate::port::{Answer, ClientRequest, Event, NodeOptions, RequestError, RequestToken};
use driftless_raft::{Change, ChangeRefusal, NodeId, Role, Term, Time, TransferRefusal};
use std::collections::BTreeMap;

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// A cluster in which the frames from and to one member take time.
struct SlowLinks {
    cluster: Cluster,
    slow: u64,
    latency_us: u64,
    us_per_byte: u64,
    /// Each frame on its way, with the time of its arrival and its receiver.
    travelling: Vec<(u64, u64, Event)>,
    /// When each link has sent its last byte.
    busy_until: BTreeMap<u64, u64>,
}

impl SlowLinks {
    fn new(cluster: Cluster, slow: u64, latency_us: u64) -> Self {
        Self {
            cluster,
            slow,
            latency_us,
            us_per_byte: 0,
            travelling: Vec::new(),
            busy_until: BTreeMap::new(),
        }
    }

    fn advance(&mut self, micros: u64) {
        self.settle();
        for _ in 0..micros / (5 * MILLI) {
            self.cluster.now += 5 * MILLI;
            let now = self.cluster.now;
            let arrived = self.travelling.extract_if(.., |(at, ..)| *at <= now);
            let mut due: Vec<_> = arrived.map(|(_, to, event)| (to, event)).collect();
            due.extend(self.cluster.members.keys().map(|id| (*id, Event::Wake)));
            for event in due {
                self.cluster.queue.push_front(event);
                self.cluster.deliver_one();
                self.settle();
            }
        }
    }

    /// Delivers all events, except the frames that must travel.
    fn settle(&mut self) {
        while let Some((_, event)) = self.cluster.queue.front() {
            if let Event::Frame { link, frame } = event
                && self
                    .cluster
                    .links
                    .get(&link.0)
                    .is_some_and(|&(from, to)| from == self.slow || to == self.slow)
            {
                let sent_at = self.busy_until.entry(link.0).or_default();
                *sent_at = self.cluster.now.max(*sent_at) + frame.len() as u64 * self.us_per_byte;
                let (to, event) = self.cluster.queue.pop_front().unwrap();
                self.travelling.push((*sent_at + self.latency_us, to, event));
            } else {
                self.cluster.deliver_one();
            }
        }
    }

    fn answer_to(
        &mut self,
        at: u64,
        request: impl FnOnce(RequestToken, Time) -> ClientRequest,
    ) -> Answer {
        let token = self.cluster.now;
        let request = request(RequestToken(token), Time(self.cluster.now + 10 * SECOND));
        self.cluster.queue.push_back((at, Event::Client(request)));
        self.advance(11 * SECOND);
        self.cluster.answer(at, token).unwrap().clone()
    }

    fn transfer(&mut self, to: u64) -> Answer {
        self.answer_to(self.cluster.leader(), |token, deadline| ClientRequest::Transfer {
            token,
            to: NodeId(to),
            deadline,
        })
    }

    fn remove(&mut self, at: u64, id: u64) -> Answer {
        let change = Change::Remove(NodeId(id)).into();
        self.answer_to(at, |token, deadline| ClientRequest::Change { token, change, deadline })
    }

    fn term_of(&self, id: u64) -> Term {
        self.cluster.members[&id].node.as_ref().unwrap().raft().term()
    }
}

/// The round trips of the member that `choose` returns take longer than the election timeout.
fn with_slow_member(choose: fn(&Cluster) -> u64) -> SlowLinks {
    let cluster = elected(3, options);
    let leader = cluster.leader();
    let slow = choose(&cluster);
    let mut links = SlowLinks::new(cluster, slow, 600 * MILLI);
    links.advance(5 * SECOND);
    assert_eq!(links.cluster.leader(), leader);
    links
}

#[test]
fn a_leader_behind_slow_links_can_hand_over() {
    for commands in 0..2 {
        let mut links = with_slow_member(Cluster::leader);
        for token in 0..commands {
            links.cluster.enqueue_command(links.slow, token, "not acknowledged yet");
        }
        let follower = links.cluster.followers()[0];
        assert_eq!(links.transfer(follower), Answer::Transferred);
    }
}

#[test]
fn a_leader_behind_slow_links_can_be_removed() {
    let mut links = with_slow_member(Cluster::leader);
    let follower = links.cluster.followers()[0];
    assert_eq!(links.remove(follower, links.slow), Answer::Changed);
}

#[test]
fn a_leader_behind_slow_links_does_not_rely_on_a_member_that_has_just_hung() {
    let mut links = with_slow_member(Cluster::leader);
    let followers = links.cluster.followers();
    links.cluster.isolated.push(followers[0]);
    let refusal = RequestError::Change(ChangeRefusal::QuorumUnreachable);
    assert_eq!(links.remove(links.slow, followers[1]), Answer::Refused(refusal));
}

#[test]
fn a_fast_leader_does_not_rely_on_a_follower_behind_slow_links() {
    let mut links = with_slow_member(|cluster| cluster.followers()[0]);
    let refusal = RequestError::Transfer(TransferRefusal::Unreachable(NodeId(links.slow)));
    assert_eq!(links.transfer(links.slow), Answer::Refused(refusal));
    let refusal = RequestError::Change(ChangeRefusal::QuorumUnreachable);
    let fast = links.cluster.followers()[1];
    assert_eq!(links.remove(links.cluster.leader(), fast), Answer::Refused(refusal));
}

#[test]
fn two_distant_voters_do_not_split_their_votes_again_and_again() {
    let mut terms = Vec::new();
    for seed in 0..40 {
        let mut links = SlowLinks::new(Cluster::new(2, options), 1, 100 * MILLI);
        links.cluster.random = seed;
        links.advance(8 * SECOND);
        terms.push(links.term_of(links.cluster.leader()).0);
    }
    assert!(terms.iter().any(|term| *term > 2), "the votes must split: {terms:?}");
    assert!(terms.iter().all(|term| *term <= 7), "{terms:?}");
}

/// The dead leader never refuses its vote, but neither candidate can win without it.
#[test]
fn distant_survivors_of_a_leader_do_not_split_their_votes_again_and_again() {
    let mut pauses_ms = Vec::new();
    for seed in 0..40 {
        let cluster = elected(3, options);
        let (leader, followers) = (cluster.leader(), cluster.followers());
        let mut links = SlowLinks::new(cluster, followers[0], 100 * MILLI);
        links.cluster.random = seed;
        links.cluster.kill(leader);
        let killed_at = links.cluster.now;
        let leads = |links: &SlowLinks, id| {
            links.cluster.members[id].node.as_ref().unwrap().raft.role() == Role::Leader
        };
        while !followers.iter().any(|id| leads(&links, id)) {
            links.advance(50 * MILLI);
        }
        pauses_ms.push((links.cluster.now - killed_at) / MILLI);
    }
    pauses_ms.sort_unstable();
    assert!(pauses_ms[20] > 500, "the votes must split: {pauses_ms:?}");
    assert!(pauses_ms[20] < 2_500 && pauses_ms[39] < 5_000, "{pauses_ms:?}");
}

/// The manual recommends an election timeout of twenty round trips, and ranks that are two apart.
#[test]
fn ranks_let_distant_survivors_elect_a_leader_in_one_term() {
    let ranked: fn(NodeId) -> NodeOptions = |id| {
        let mut options = options(id);
        options.raft.election_rank = 2 * (id.0 as u32 - 1);
        options
    };
    for (options, has_split_votes) in [(ranked, false), (options, true)] {
        let mut new_terms = Vec::new();
        for seed in 0..40 {
            let cluster = elected(3, options);
            let (leader, followers) = (cluster.leader(), cluster.followers());
            let mut links = SlowLinks::new(cluster, followers[0], 25 * MILLI);
            let before = links.term_of(leader);
            links.cluster.random = seed;
            links.cluster.kill(leader);
            links.advance(5 * SECOND);
            new_terms.push(links.term_of(links.cluster.leader()).0 - before.0);
        }
        assert_eq!(new_terms.iter().any(|terms| *terms > 1), has_split_votes, "{new_terms:?}");
    }
}

/// The backlog needs three election timeouts, and the leader has no quorum without the follower.
#[test]
fn a_backlog_on_a_narrow_link_causes_no_election() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    let followers = cluster.followers();
    cluster.kill(followers[0]);
    let command = "-".repeat(1_000).leak();
    for token in 0..100 {
        cluster.propose(leader, token, command);
    }
    cluster.start(followers[0]);
    cluster.kill(followers[1]);
    assert!(cluster.members[&followers[0]].machine.seen.is_empty());
    let mut links = SlowLinks { us_per_byte: 30, ..SlowLinks::new(cluster, followers[0], 0) };
    let term = links.term_of(leader);
    links.advance(5 * SECOND);
    assert_eq!(links.cluster.members[&followers[0]].machine.seen.len(), 100);
    assert_eq!(links.term_of(links.cluster.leader()), term);
}
