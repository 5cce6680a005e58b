//! When a member dials its peer again.

use super::{AT_ONCE, Channels};
use crate::connections::Direction;
use crate::port::Settings;
use crate::shared::Shared;
use driftless_node::codec::HostHeartbeat;
use driftless_node::raft::{GroupId, Moment, NodeId, Time};
use driftless_node::{Event, LinkId, NodeOptions};
use std::collections::VecDeque;
use std::sync::Arc;

const PEER: NodeId = NodeId(2);
const OUTBOUND: LinkId = LinkId(10);
const INBOUND: LinkId = LinkId(11);

/// A member that has opened the link 1 to [`PEER`]. The election timeout is 3,200 microseconds.
struct Fixture {
    channels: Channels,
    shared: Shared,
    events: VecDeque<Event>,
}

impl Fixture {
    fn new() -> Self {
        let mut options = NodeOptions::new(NodeId(1));
        options.raft.election_timeout_us = 3_200;
        options.compare_every_us = u64::MAX;
        let settings = Settings {
            options,
            factory: Arc::new(|_, _| None),
            machines: Vec::new(),
            problem: Arc::new(|| None),
            client_address: String::new(),
            adds_itself: false,
            waking_max: 1,
            throttle: Arc::new(|snapshot| snapshot),
        };
        let mut shared = Shared::new(settings, Moment { now: Time(0), random: 0 });
        shared.connections.open(Time(0), OUTBOUND, Direction::Dialled);
        shared.connections.open(Time(0), INBOUND, Direction::Accepted);
        let serving = HostHeartbeat { is_serving: true, ..HostHeartbeat::default() };
        shared.connections.on_heartbeat(Time(0), OUTBOUND, serving);
        shared.connections.update(|_| Some(PEER), &mut Vec::new());

        let mut channels = Channels::new(GroupId(7));
        channels.dial(PEER);
        channels.update(&shared, &mut VecDeque::new());
        assert!(channels.is_opening());
        Self { channels, shared, events: VecDeque::new() }
    }

    fn peer_closes(&mut self, connection: LinkId) {
        self.channels.on_closed_by_peer(connection, &mut self.shared, &mut self.events);
    }

    fn peer_dials(&mut self) {
        self.channels.accept(INBOUND, PEER, &mut self.events);
    }

    fn next_attempt(&self) -> Option<Time> {
        self.channels.deadline(&self.shared)
    }
}

#[test]
fn an_absent_peer_is_dialled_again_when_its_hello_arrives() {
    let mut member = Fixture::new();
    member.peer_closes(OUTBOUND);
    assert_eq!(member.next_attempt(), Some(Time(25_600)));
    member.peer_dials();
    assert_eq!(member.next_attempt(), Some(AT_ONCE));
}

#[test]
fn a_peer_whose_hello_has_overtaken_the_refusal_is_dialled_soon() {
    let mut member = Fixture::new();
    member.peer_dials();
    member.peer_closes(OUTBOUND);
    assert_eq!(member.next_attempt(), Some(Time(100)));
}

#[test]
fn the_pause_doubles_up_to_eight_election_timeouts() {
    let mut member = Fixture::new();
    for pause_us in [100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 25_600] {
        member.channels.receive(OUTBOUND).unwrap();
        member.peer_closes(OUTBOUND);
        member.shared.now = member.shared.now.after(pause_us);
        assert_eq!(member.next_attempt(), Some(member.shared.now));
        member.channels.update(&member.shared, &mut member.events);
    }
}

#[test]
fn the_dialling_end_waits_for_the_confirmation_of_its_close() {
    let mut member = Fixture::new();
    member.channels.close(LinkId(1), &mut member.shared, &mut member.events);
    assert_eq!(member.next_attempt(), None);
    member.shared.connections.get_mut(OUTBOUND).unwrap().closing.clear();
    assert_eq!(member.next_attempt(), Some(Time(100)));
}

#[test]
fn only_the_accepting_end_confirms_a_close() {
    let mut member = Fixture::new();
    member.peer_dials();
    member.peer_closes(OUTBOUND);
    assert_eq!(member.shared.actions.len(), 0);
    member.peer_closes(INBOUND);
    assert_eq!(member.shared.actions.len(), 1);
}

#[test]
fn the_node_learns_of_a_lost_connection() {
    let mut member = Fixture::new();
    member.shared.connections.remove(OUTBOUND);
    member.channels.update(&member.shared, &mut member.events);
    assert!(matches!(member.events.make_contiguous(), [Event::Closed { link: LinkId(1) }]));
    assert_eq!(member.next_attempt(), None);
}
