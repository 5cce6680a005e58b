//! A local network of standalone processes. It knows them by their addresses, so several may have the same ID.

use crate::random::Random;
use crate::standalone::Standalone;
use driftless_host::{HostAction, HostEvent};
use driftless_node::raft::{NodeId, Time};
use driftless_node::{Action, Answer, LinkId, StopReason};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// The pauses of a real member between two attempts to connect.
const REDIAL_US_MIN: u64 = 10_000;
const REDIAL_US_MAX: u64 = 500_000;
/// TCP notices a silent machine within this time.
pub(super) const KEEPALIVE_US: u64 = 5_000_000;

pub(super) type Address = u64;

pub(super) struct Network {
    pub(super) now: Time,
    pub(super) processes: BTreeMap<Address, Box<dyn Standalone>>,
    /// The processes that have stopped by themselves.
    pub(super) stopped: BTreeMap<Address, StopReason>,
    /// The tokens of the acknowledged commands.
    pub(super) acknowledged: BTreeSet<u64>,
    /// The starts, ends and reports of all processes.
    events: Vec<String>,
    dials: BTreeMap<(Address, NodeId), Dial>,
    links: BTreeMap<LinkId, Link>,
    /// By the time of arrival, and then in the order of sending.
    in_flight: BTreeMap<(Time, u64), (Address, HostEvent)>,
    last_number: u64,
    random: Random,
}

/// A peer to which a process wants a link.
struct Dial {
    /// The next attempt begins with the first address.
    addresses: Vec<Address>,
    link: Option<LinkId>,
    next_at: Time,
    pause_us: u64,
}

struct Link {
    ends: [Address; 2],
    latency_us: u64,
}

impl Network {
    pub(super) fn new(random: Random) -> Self {
        Self {
            now: Time(0),
            processes: BTreeMap::new(),
            stopped: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            events: Vec::new(),
            dials: BTreeMap::new(),
            links: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            last_number: 0,
            random,
        }
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// The events that explain a failure, one in each line.
    pub(super) fn last_events(&self) -> String {
        self.events[self.events.len().saturating_sub(40)..].join("\n")
    }

    fn note(&mut self, at: Address, what: impl Display) {
        self.events.push(format!("{:>9} µs, at {at}: {what}", self.now.0));
    }

    pub(super) fn add(&mut self, at: Address, process: Box<dyn Standalone>) {
        assert!(self.processes.insert(at, process).is_none(), "the address is in use");
        self.stopped.remove(&at);
        self.note(at, "starts");
        self.give_turn(at);
    }

    /// Ends a process. If it ends silently, its links look alive to its peers for some seconds.
    pub(super) fn remove(&mut self, at: Address, is_silent: bool) {
        let own = self.links.iter().filter(|(_, link)| link.ends.contains(&at));
        for link in own.map(|(id, _)| *id).collect::<Vec<_>>() {
            let delay_us = if is_silent { self.random.below(KEEPALIVE_US) } else { 0 };
            self.close(link, delay_us);
        }
        self.note(at, if is_silent { "falls silent" } else { "ends" });
        self.processes.remove(&at);
        self.dials.retain(|(from, _), _| *from != at);
        self.in_flight.retain(|_, (to, _)| *to != at);
    }

    pub(super) fn run_for(&mut self, duration_us: u64) {
        let until = self.now.after(duration_us);
        while self.now < until {
            let turns = self.processes.values().map(|process| process.due_at());
            let attempts =
                self.dials.values().filter(|dial| dial.link.is_none()).map(|dial| dial.next_at);
            let arrival = self.in_flight.keys().next().map(|(at, _)| *at);
            self.now =
                turns.chain(attempts).chain(arrival).fold(until, Time::min).max(self.now.after(50));

            self.deliver();
            self.connect();
            let due = self.processes.iter().filter(|(_, process)| process.due_at() <= self.now);
            for at in due.map(|(at, _)| *at).collect::<Vec<_>>() {
                self.give_turn(at);
            }
        }
    }

    fn deliver(&mut self) {
        while let Some(first) =
            self.in_flight.first_entry().filter(|first| first.key().0 <= self.now)
        {
            let (to, event) = first.remove();
            match event {
                HostEvent::Closed(link) => self.redial(to, link),
                // As in a real member, a caller ends the pauses, because it may be a peer that has returned.
                HostEvent::Accepted(_) => {
                    for (_, dial) in self.dials.iter_mut().filter(|((from, _), _)| *from == to) {
                        dial.next_at = dial.next_at.min(self.now.after(REDIAL_US_MIN));
                    }
                }
                _ => {}
            }
            self.processes
                .get_mut(&to)
                .expect("the events of an ended process are dropped")
                .receive(event);
        }
    }

    /// The process at `at` has noticed the end of `link`.
    fn redial(&mut self, at: Address, link: LinkId) {
        for ((from, _), dial) in &mut self.dials {
            if *from == at && dial.link == Some(link) {
                dial.link = None;
            }
        }
    }

    fn connect(&mut self) {
        let due =
            self.dials.iter().filter(|(_, dial)| dial.link.is_none() && dial.next_at <= self.now);
        for (from, peer) in due.map(|(key, _)| *key).collect::<Vec<_>>() {
            let link = LinkId(self.next_number());
            let dial = self.dials.get_mut(&(from, peer)).expect("it is due");
            let was_stable = self.now.since(dial.next_at) > REDIAL_US_MAX;
            dial.pause_us =
                if was_stable { REDIAL_US_MIN } else { (2 * dial.pause_us).min(REDIAL_US_MAX) };
            dial.next_at = self.now.after(self.random.between(dial.pause_us / 2, dial.pause_us));

            let listens = |to: &Address| *to != from && self.processes.contains_key(to);
            let Some(position) = dial.addresses.iter().position(listens) else { continue };
            let to = dial.addresses[position];
            dial.addresses.rotate_left(position + 1);
            dial.link = Some(link);

            let latency_us = self.random.between(500, 2_000);
            self.links.insert(link, Link { ends: [from, to], latency_us });
            self.send(to, latency_us, HostEvent::Accepted(link));
            self.send(from, latency_us, HostEvent::Connected(link, peer));
        }
    }

    fn give_turn(&mut self, at: Address) {
        for action in self.processes.get_mut(&at).expect("it runs").turn(self.now) {
            match action {
                HostAction::Write(link, frame) => {
                    if let Some(&Link { ends: [one, other], latency_us }) = self.links.get(&link) {
                        let to = if at == one { other } else { one };
                        self.send(
                            to,
                            latency_us,
                            HostEvent::Frame(link, frame.parts.concat().into()),
                        );
                    }
                }
                HostAction::Close(link) => {
                    self.close(link, 0);
                    self.redial(at, link);
                }
                HostAction::Dial(peer, addresses) | HostAction::LookUp(peer, addresses) => {
                    self.hang_up(at, peer);
                    let addresses = addresses
                        .split(',')
                        .map(|it| it.parse().expect("it is a number"))
                        .collect();
                    let dial =
                        Dial { addresses, link: None, next_at: self.now, pause_us: REDIAL_US_MIN };
                    self.dials.insert((at, peer), dial);
                }
                HostAction::HangUp(peer) => self.hang_up(at, peer),
                HostAction::Member(_, Action::Answer { token, answer: Answer::Applied { .. } }) => {
                    self.acknowledged.insert(token.0);
                }
                HostAction::Member(_, Action::Report(report)) => {
                    self.note(at, format!("{report:?}"));
                }
                HostAction::Stop(reason) => _ = self.stopped.insert(at, reason),
                _ => {}
            }
        }
        if self.stopped.contains_key(&at) {
            self.remove(at, false);
        }
    }

    fn hang_up(&mut self, at: Address, peer: NodeId) {
        if let Some(link) = self.dials.remove(&(at, peer)).and_then(|dial| dial.link) {
            self.close(link, 0);
        }
    }

    fn close(&mut self, link: LinkId, delay_us: u64) {
        let Some(Link { ends, latency_us }) = self.links.remove(&link) else { return };
        for end in ends {
            self.send(end, latency_us + delay_us, HostEvent::Closed(link));
        }
    }

    fn send(&mut self, to: Address, after_us: u64, event: HostEvent) {
        let key = (self.now.after(after_us), self.next_number());
        self.in_flight.insert(key, (to, event));
    }
}
