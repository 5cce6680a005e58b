//! One connection, with an election timeout of 100 microseconds.

use super::{Connections, Direction};
use driftless_node::codec::HostHeartbeat;
use driftless_node::raft::{GroupId, Index, NodeId, Time};
use driftless_node::{Frame, LinkId};

const LINK: LinkId = LinkId(1);
const PEER: NodeId = NodeId(2);
const SERVING: HostHeartbeat = HostHeartbeat {
    is_serving: true,
    metadata_index: Index(5),
    received_bytes: 0,
    answers_requests: true,
};

fn after_handshake(direction: Direction) -> Connections {
    let mut connections = Connections::new(100, 1_000);
    connections.open(Time(0), LINK, direction);
    assert_eq!(update(&mut connections), []);
    connections
}

fn update(connections: &mut Connections) -> Vec<NodeId> {
    connections.update(|_| Some(PEER), &mut Vec::new())
}

#[test]
fn channels_need_a_dialled_connection_to_a_serving_host() {
    let mut accepted = after_handshake(Direction::Accepted);
    accepted.on_heartbeat(Time(0), LINK, SERVING);
    assert_eq!(update(&mut accepted), []);

    let mut dialled = after_handshake(Direction::Dialled);
    dialled.on_heartbeat(Time(0), LINK, SERVING);
    assert_eq!(update(&mut dialled), [PEER]);
    assert_eq!(update(&mut dialled), []);
    assert_eq!(dialled.for_new_channel(PEER, GroupId(1)), Some(LINK));
    assert_eq!(dialled.remove(LINK), Some(PEER));
    assert_eq!(dialled.for_new_channel(PEER, GroupId(1)), None);
}

#[test]
fn a_connection_is_silent_after_two_timeouts_in_which_this_process_ran() {
    let mut connections = after_handshake(Direction::Dialled);
    connections.on_heartbeat(Time(0), LINK, SERVING);
    for now in [100, 5_000, 5_100, 5_200] {
        assert_eq!(connections.tick(Time(now), &mut Vec::new()), []);
    }
    assert_eq!(connections.tick(Time(5_201), &mut Vec::new()), [LINK]);
}

#[test]
fn heartbeats_acknowledge_received_bytes() {
    let mut connections = after_handshake(Direction::Dialled);
    let mut actions = Vec::new();
    for _ in 0..5 {
        connections.on_frame(Time(0), LINK, 500, &mut actions);
    }
    assert_eq!(actions.len(), 2);

    connections.write(LINK, Frame { parts: vec![vec![0; 70].into()] }, &mut actions);
    for (received_bytes, unacknowledged) in [(30, 40), (u64::MAX, 0)] {
        connections.on_heartbeat(Time(0), LINK, HostHeartbeat { received_bytes, ..SERVING });
        update(&mut connections);
        assert_eq!(connections.unacknowledged_bytes(PEER), unacknowledged);
    }
}

#[test]
fn only_serving_hosts_hold_back_the_metadata_index() {
    let mut connections = after_handshake(Direction::Dialled);
    connections.announce_serving(Index(9), &mut Vec::new());
    assert_eq!(connections.metadata_index_of_all(), Index(9));
    connections.on_heartbeat(Time(0), LINK, SERVING);
    assert_eq!(connections.metadata_index_of_all(), Index(5));
}

/// The accepting end gets its first heartbeat a round trip after its reply. Hosts behind slow links never connected.
#[test]
fn the_first_heartbeat_may_take_as_long_as_a_handshake() {
    let mut connections = after_handshake(Direction::Accepted);
    let closed_at = (0..20)
        .find(|timeouts| !connections.tick(Time(100 * timeouts), &mut Vec::new()).is_empty());
    assert_eq!(closed_at, Some(11));
}
