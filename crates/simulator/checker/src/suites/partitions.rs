//! Suite E, liveness: partial partitions. A shape defines for each pair of members whether their
//! messages arrive, with three members also for each direction. The tests use all shapes of
//! networks of three and of five members. If a leader can be elected, there must be a leader after a
//! limited time, and it must remain the leader, both in this shape and after all links are
//! restored. Time is virtual, and a seed determines delays and timeouts.
//!
//! A leader can be elected if one member reaches a majority whose logs are no newer than its own.
//! This is always the case if all members of a majority reach each other, because one of them has
//! every committed entry. If only one member reaches a majority and its log is outdated, no leader
//! can be elected. This follows from Raft (§5.4.1), and is not a fault of the implementation.

use super::mutations::print_row;
use super::random::Random;
use crate::disk;
use crate::envelope::node_id;
use crate::profile::inform;
use driftless_raft::{
    Config, Effect, Effects, Input, Membership, Memberships, Message, Moment, NodeId, Raft,
    Restored, Role, Term, TermRange, Time,
};
use std::collections::BTreeMap;

const TIMEOUT_US: u64 = 1_000_000;
/// A leader must be elected within this number of election timeouts, and lead for as long.
const TIMEOUTS: u64 = 20;

/// The links that work: one bit for each pair of members and each direction.
#[derive(Clone, Copy, Debug)]
struct Shape {
    size: usize,
    up: u32,
    down: u32,
}

impl Shape {
    fn pairs(size: usize) -> u32 {
        1 << (size * (size - 1) / 2)
    }

    /// Every shape in which links work in both directions or not at all.
    fn all(size: usize) -> impl Iterator<Item = Self> {
        (0..Self::pairs(size)).map(move |pairs| Self { size, up: pairs, down: pairs })
    }

    /// Every shape, including links that work in one direction.
    fn all_one_way(size: usize) -> impl Iterator<Item = Self> {
        let pairs = Self::pairs(size);
        (0..pairs).flat_map(move |up| (0..pairs).map(move |down| Self { size, up, down }))
    }

    fn arrives(self, from: usize, to: usize) -> bool {
        let (low, high) = (from.min(to), from.max(to));
        let pairs = if from < to { self.up } else { self.down };
        from == to || pairs >> (high * (high - 1) / 2 + low) & 1 == 1
    }

    fn are_linked(self, one: usize, other: usize) -> bool {
        self.arrives(one, other) && self.arrives(other, one)
    }

    /// Whether all members of some majority reach each other.
    fn has_connected_majority(self) -> bool {
        (0..1_u32 << self.size).any(|set| {
            let within: Vec<usize> = (0..self.size).filter(|id| set >> id & 1 == 1).collect();
            within.len() > self.size / 2
                && within.iter().all(|&one| within.iter().all(|&other| self.are_linked(one, other)))
        })
    }

    /// Whether a member reaches a majority whose logs are no newer than its own.
    fn can_elect(self, disks: &[Restored]) -> bool {
        let last = |id: usize| disks[id].trail.last();
        (0..self.size).any(|id| {
            let votes = |other: &usize| self.are_linked(id, *other) && last(*other) <= last(id);
            (0..self.size).filter(votes).count() > self.size / 2
        })
    }
}

/// Members, and the messages between them.
struct Network {
    shape: Shape,
    members: Vec<Raft>,
    now: Time,
    /// By their time of arrival, and by the order in which they were sent.
    in_flight: BTreeMap<(Time, u64), (usize, NodeId, Message)>,
    sent: u64,
    random: Random,
}

impl Network {
    fn new(shape: Shape, disks: &[Restored], pre_vote: bool, seed: u64) -> Self {
        let mut random = Random::new(seed);
        let now = Time(TIMEOUT_US);
        let member = |(id, disk): (usize, &Restored)| {
            let config = Config {
                pre_vote,
                election_timeout_us: TIMEOUT_US,
                election_jitter_us: TIMEOUT_US,
                heartbeat_interval_us: TIMEOUT_US / 3,
                ..Config::new(node_id(id))
            };
            let moment = Moment { now, random: random.below(u64::MAX) };
            let mut raft = Raft::new(config, disk.clone(), moment).expect("a sound disk");
            // With an even seed, the members are configured as in a node.
            if seed.is_multiple_of(2) {
                inform(&mut raft, Input::AllowForRetransmissions);
            }
            raft
        };
        let members = disks.iter().enumerate().map(member).collect();
        Self { shape, members, now, in_flight: BTreeMap::new(), sent: 0, random }
    }

    /// Runs for this time.
    fn run(&mut self, micros: u64, mut look: impl FnMut(&Self)) {
        let end = self.now.after(micros);
        loop {
            let deadlines = self.members.iter().enumerate();
            let wake = deadlines.filter_map(|(id, raft)| Some((raft.deadline()?, id))).min();
            let arrival = self.in_flight.keys().next().copied();
            let wakes = wake.filter(|(at, _)| arrival.is_none_or(|(arrives, _)| *at <= arrives));
            let (id, input) = match (wakes, arrival) {
                (Some((at, id)), _) if at <= end => {
                    self.now = self.now.max(at);
                    (id, Input::Wake)
                }
                (None, Some(key)) if key.0 <= end => {
                    self.now = self.now.max(key.0);
                    let (to, from, message) = self.in_flight.remove(&key).expect("it is the next");
                    (to, Input::Receive { from, message })
                }
                _ => break,
            };
            self.step(id, input);
            look(self);
        }
        self.now = end;
    }

    fn step(&mut self, id: usize, input: Input) {
        let moment = Moment { now: self.now, random: self.random.below(u64::MAX) };
        let mut effects = Effects::new();
        self.members[id].step(moment, input, &mut effects);
        for effect in effects.list {
            match effect {
                // A write is durable at once.
                Effect::Persist(persist) => {
                    self.step(id, Input::Persisted { ticket: persist.ticket });
                }
                Effect::Send { to, message } => self.send(id, to, message),
                Effect::SendEntries { to, term, prev, last_max, leader_commit, round, .. } => {
                    let (prev_log, log_terms) = (prev, self.members[id].log_terms());
                    let runs = log_terms.runs_between(prev.index.next(), last_max);
                    let memberships = Memberships::NONE;
                    let message =
                        Message::Append { term, prev_log, runs, memberships, leader_commit, round };
                    self.send(id, to, message);
                    self.step(id, Input::Sent { to, term, last: last_max, bytes: 1 });
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, from: usize, to: NodeId, message: Message) {
        let to = to.0 as usize - 1;
        if self.shape.arrives(from, to) {
            let at = self.now.after(1_000 + self.random.below(20_000));
            self.sent += 1;
            self.in_flight.insert((at, self.sent), (to, node_id(from), message));
        }
    }

    /// The leader that a majority follows.
    fn leader(&self) -> Option<(usize, Term)> {
        let leads = |id: &usize| {
            let raft = &self.members[*id];
            let follows =
                |other: &&Raft| other.leader() == Some(raft.id()) && other.term() == raft.term();
            raft.role() == Role::Leader
                && self.members.iter().filter(follows).count() > self.members.len() / 2
        };
        (0..self.members.len()).find(leads).map(|id| (id, self.members[id].term()))
    }
}

/// The reason why no leader is stable. `None` if a leader is stable.
fn failure(
    shape: Shape,
    disks: &[Restored],
    settled: bool,
    pre_vote: bool,
    seed: u64,
) -> Option<String> {
    let whole = Shape { up: u32::MAX, down: u32::MAX, ..shape };
    let mut network = Network::new(if settled { whole } else { shape }, disks, pre_vote, seed);
    if settled {
        // A leader is elected before links break.
        network.run(4 * TIMEOUT_US, |_| {});
        network.shape = shape;
    }
    network.run(TIMEOUTS * TIMEOUT_US, |_| {});
    let Some(leader) = network.leader() else { return Some(String::from("there is no leader")) };
    for (shape, when) in [(shape, "in the same shape"), (whole, "when links are back")] {
        network.shape = shape;
        let mut stays = true;
        network.run(TIMEOUTS * TIMEOUT_US, |network| stays &= network.leader() == Some(leader));
        if !stays {
            return Some(format!("a leader does not stay {when}"));
        }
        network.step(leader.0, Input::Propose { count: 1 });
        network.run(TIMEOUT_US, |_| {});
        let raft = &network.members[leader.0];
        if raft.commit_index() != raft.last().index {
            return Some(format!("no entry can be committed {when}"));
        }
    }
    None
}

/// The disks of a cluster that S1 has led. The members for which `lags` returns true lack entries.
fn disks(size: usize, lags: impl Fn(usize) -> bool) -> Vec<Restored> {
    let membership = Membership::of((0..size).map(node_id));
    let log = |id: usize| TermRange::new(1, 1, if lags(id) { 1 } else { 3 });
    (0..size).map(|id| disk(&membership, 1, Some(1), &[log(id)])).collect()
}

/// Tests these shapes. Returns the number of those in which a majority is connected, and of those
/// in which a leader can be elected.
fn try_shapes(shapes: impl Iterator<Item = Shape>, seeds: u64) -> (usize, usize) {
    let (mut connected, mut electing) = (0, 0);
    for shape in shapes {
        // A minority lacks entries; if there was a leader before links broke, no member does.
        let (size, behind) = (shape.size, disks(shape.size, |id| id > shape.size / 2));
        for (settled, start) in [(false, behind), (true, disks(size, |_| false))] {
            if !shape.can_elect(&start) {
                assert!(!shape.has_connected_majority(), "{shape:?}");
                continue;
            }
            electing += 1;
            connected += usize::from(shape.has_connected_majority());
            for seed in 0..seeds {
                let why = failure(shape, &start, settled, true, seed);
                assert_eq!(why, None, "{shape:?}, settled before: {settled}, seed {seed}");
            }
        }
    }
    (connected, electing)
}

#[test]
fn three_members_elect_a_leader_that_stays() {
    assert_eq!(try_shapes(Shape::all(3), 20), (14, 14));
}

#[test]
fn three_members_elect_a_leader_with_one_way_links() {
    assert_eq!(try_shapes(Shape::all_one_way(3), 5), (74, 74));
}

#[test]
fn five_members_elect_a_leader_that_stays() {
    assert_eq!(try_shapes(Shape::all(5), 1), (1272, 1950));
}

#[test]
#[ignore = "deep: cargo xtask check --deep"]
fn deep_e_five_members_elect_a_leader_that_stays() {
    assert_eq!(try_shapes(Shape::all(5), 100), (1272, 1950));
}

/// Without pre-vote, a disconnected member increases its term again and again, and deposes the
/// leader when it reconnects.
#[test]
fn mutation_36_no_pre_vote() {
    let start = disks(3, |_| false);
    for (tried, shape) in Shape::all(3).filter(|it| it.has_connected_majority()).enumerate() {
        if let Some(why) = failure(shape, &start, true, false, 1) {
            assert_eq!(failure(shape, &start, true, true, 1), None, "with pre-vote");
            let (found, after) = (format!("liveness: {why}"), format!("{} of 8 shapes", tried + 1));
            let right = "in every shape of 3 and of 5 members the leader stays";
            print_row("36\tno pre-vote", &found, "shapes of 3 members", &after, right);
            return;
        }
    }
    panic!("the mutation is not found");
}
