//! The streams between a client and a host, with both ends in memory.

#[path = "../fuzz/streams.rs"]
mod fuzz;

use bytes::{Bytes, BytesMut};
use driftless_node::Lineage;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_typed::{
    Acceptor, CallerCache, ConnectionId, InvalidFrame, KnownHosts, Multiplexer, SocketOrder,
    StreamId, StreamRead,
};
use fastrand::Rng;
use std::collections::BTreeMap;

const CLUSTER: u64 = 7;
const WINDOW_BYTES: usize = Multiplexer::WINDOW_BYTES;

/// A client and a host, with a connection between them.
struct Pair {
    client: End,
    host: End,
    known_hosts: KnownHosts,
    acceptor: Acceptor,
}

#[derive(Default)]
struct End {
    multiplexer: Multiplexer,
    users: BTreeMap<StreamId, User>,
    /// The output that has not reached the other end.
    in_transit: BytesMut,
    largest_output: usize,
}

/// The user of a stream. Like a task, it repeats a blocked call only after it was woken.
#[derive(Default)]
struct User {
    unwritten: Bytes,
    /// The bytes that it has yet to read. `None`: it never reads.
    expected: Option<Bytes>,
    is_read_blocked: bool,
    is_write_blocked: bool,
}

impl Pair {
    fn new() -> Self {
        let known_hosts = KnownHosts::new(CLUSTER, vec!["given:1".into()]);
        Self {
            client: End::default(),
            host: End::default(),
            known_hosts,
            acceptor: Acceptor::new(CLUSTER, NodeId(1)),
        }
    }

    fn open(&mut self) -> StreamId {
        let stream = self.client.multiplexer.open(CLUSTER, GroupId(1));
        self.carry_to_host(usize::MAX);
        stream
    }

    fn carry_to_host(&mut self, bytes_max: usize) {
        self.host.multiplexer.receive(&self.client.transmit(bytes_max));
        let all_hosts = || [(NodeId(1), "a:1".into()), (NodeId(2), "b:1".into())].into();
        while self
            .acceptor
            .accept(&mut self.host.multiplexer, Lineage::default(), all_hosts)
            .unwrap()
            .is_some()
        {}
    }

    fn carry_to_client(&mut self, bytes_max: usize) {
        self.client.multiplexer.receive(&self.host.transmit(bytes_max));
        self.known_hosts
            .handle_frames(Time(0), ConnectionId(0), &mut self.client.multiplexer)
            .unwrap();
    }

    /// Runs both ends in a random order, until neither can continue.
    fn run(&mut self, random: &mut Rng) {
        while self.client.can_continue() || self.host.can_continue() {
            match random.u8(..4) {
                0 => self.carry_to_host(any_size(random)),
                1 => self.carry_to_client(any_size(random)),
                2 => self.client.run_users(random),
                _ => self.host.run_users(random),
            }
            self.client.wake_users();
            self.host.wake_users();
        }
    }
}

impl End {
    fn transmit(&mut self, bytes_max: usize) -> BytesMut {
        if self.in_transit.is_empty() {
            self.in_transit.extend_from_slice(&self.multiplexer.take_output());
            self.largest_output = self.largest_output.max(self.in_transit.len());
        }
        self.in_transit.split_to(self.in_transit.len().min(bytes_max))
    }

    fn run_users(&mut self, random: &mut Rng) {
        for (&stream, user) in &mut self.users {
            if user.can_write() {
                let count = user.unwritten.len().min(any_size(random));
                match self.multiplexer.write(stream, &user.unwritten[..count]) {
                    Some(written) => user.unwritten = user.unwritten.slice(written..),
                    None => user.is_write_blocked = true,
                }
            }
            if user.can_read() {
                match self.multiplexer.read(stream, any_size(random)) {
                    StreamRead::Data(data) => {
                        let expected = user.expected.as_mut().unwrap().split_to(data.len());
                        assert!(data == expected, "{stream:?} has delivered other bytes");
                    }
                    StreamRead::Blocked => user.is_read_blocked = true,
                    StreamRead::Ended => panic!("{stream:?} has ended, but was not closed"),
                }
            }
        }
    }

    fn wake_users(&mut self) {
        while let Some(stream) = self.multiplexer.next_readable() {
            self.users.get_mut(&stream).unwrap().is_read_blocked = false;
        }
        while let Some(stream) = self.multiplexer.next_writable() {
            self.users.get_mut(&stream).unwrap().is_write_blocked = false;
        }
    }

    fn can_continue(&self) -> bool {
        self.multiplexer.has_output()
            || !self.in_transit.is_empty()
            || self.users.values().any(|user| user.can_read() || user.can_write())
    }

    fn has_read_everything(&self) -> bool {
        self.users.values().all(|user| user.expected.as_ref().is_none_or(Bytes::is_empty))
    }
}

impl User {
    fn new(unwritten: Bytes, expected: Option<Bytes>) -> Self {
        Self { unwritten, expected, ..Self::default() }
    }

    fn can_read(&self) -> bool {
        self.expected.is_some() && !self.is_read_blocked
    }

    fn can_write(&self) -> bool {
        !self.unwritten.is_empty() && !self.is_write_blocked
    }
}

/// A size between a part of a header and two windows.
fn any_size(random: &mut Rng) -> usize {
    let bits = random.u32(..20);
    random.usize(1..=1 << bits)
}

#[test]
fn streams_deliver_all_bytes_in_order_with_bounded_memory_while_others_are_not_read() {
    let mut content = vec![0; 4 * WINDOW_BYTES];
    Rng::with_seed(0).fill(&mut content);
    let content = Bytes::from(content);
    let mut has_filled_output = false;
    for seed in 0..100 {
        println!("seed {seed}");
        let mut random = Rng::with_seed(seed);
        let mut pair = Pair::new();
        let mut unread_streams = Vec::new();
        for _ in 0..random.usize(..8) {
            let stream = pair.open();
            pair.client.users.insert(stream, User::new(Bytes::new(), None));
            pair.host.users.insert(stream, User::new(content.clone(), None));
            unread_streams.push(stream);
        }
        for _ in 0..random.usize(1..12) {
            let stream = pair.open();
            let requests = content.slice(random.usize(..content.len())..);
            let replies = content.slice(random.usize(..content.len())..);
            pair.client.users.insert(stream, User::new(requests.clone(), Some(replies.clone())));
            pair.host.users.insert(stream, User::new(replies, Some(requests)));
        }
        pair.run(&mut random);
        for end in [&pair.client, &pair.host] {
            assert!(end.has_read_everything());
            // The last write may add a window, and credit never waits.
            assert!(end.largest_output < Multiplexer::OUTPUT_BYTES_MAX + WINDOW_BYTES + 1_024);
            has_filled_output |= end.largest_output >= Multiplexer::OUTPUT_BYTES_MAX;
        }

        // An unread stream holds exactly one window, and continues when it is read.
        for stream in unread_streams {
            assert_eq!(pair.host.users[&stream].unwritten.len(), content.len() - WINDOW_BYTES);
            pair.client.users.get_mut(&stream).unwrap().expected = Some(content.clone());
        }
        pair.run(&mut random);
        assert!(pair.client.has_read_everything());
    }
    assert!(has_filled_output);
}

#[test]
fn a_closed_stream_delivers_its_last_bytes_and_ignores_those_in_flight() {
    let mut pair = Pair::new();
    let stream = pair.open();
    assert_eq!(pair.client.multiplexer.write(stream, b"hello"), Some(5));
    assert_eq!(pair.host.multiplexer.write(stream, b"no"), Some(2));
    pair.host.multiplexer.close(stream);
    pair.carry_to_host(usize::MAX);
    pair.carry_to_client(usize::MAX);
    assert_eq!(pair.host.multiplexer.next_readable(), None);

    let client = &mut pair.client.multiplexer;
    assert_eq!(client.write(stream, b"late"), Some(4));
    assert_eq!(client.read(stream, 9), StreamRead::Data("no".into()));
    assert_eq!(client.read(stream, 9), StreamRead::Ended);
    client.close(stream);
    assert!(!client.has_output());
}

#[test]
fn data_beyond_the_credit_is_invalid() {
    let mut pair = Pair::new();
    let stream = pair.open();
    assert!(pair.host.multiplexer.write(stream, &vec![0; WINDOW_BYTES / 2]).is_some());
    let half_a_window = pair.host.multiplexer.take_output();
    for expected in [Ok(()), Ok(()), Err(InvalidFrame)] {
        pair.client.multiplexer.receive(&half_a_window);
        assert_eq!(
            pair.known_hosts.handle_frames(Time(0), ConnectionId(0), &mut pair.client.multiplexer),
            expected
        );
    }
}

#[test]
fn frames_have_the_documented_format() {
    let mut client = Multiplexer::default();
    let stream = client.open(CLUSTER, GroupId(9));
    assert_eq!(client.write(stream, b"x"), Some(1));
    client.close(stream);
    let frames: [&[u8]; 3] = [
        b"\x11\0\0\0\x01\0\0\0\x01\x07\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0",
        b"\x02\0\0\0\x01\0\0\0\x02x",
        b"\x01\0\0\0\x01\0\0\0\x04",
    ];
    assert_eq!(client.take_output(), frames.concat());
}

#[test]
fn a_client_learns_the_hosts_only_of_its_own_cluster() {
    for (cluster, expected) in [(CLUSTER, ["a:1", "b:1"]), (CLUSTER + 1, ["given:1"; 2])] {
        let mut pair = Pair::new();
        pair.client.multiplexer.open(cluster, GroupId(1));
        pair.carry_to_host(usize::MAX);
        pair.carry_to_client(usize::MAX);
        let dialled = [0, 1].map(|random| {
            let id = pair.known_hosts.choose(Time(0), "another host", random).unwrap();
            pair.known_hosts.ended(Time(0), id);
            let Some(SocketOrder::Dial(_, address)) = pair.known_hosts.next_order() else {
                panic!("no order")
            };
            address
        });
        assert_eq!(dialled, expected);
    }
}

#[test]
fn the_caller_of_a_group_is_kept_while_it_is_used() {
    let mut cache = CallerCache::default();
    let mut created_in_minute = |group, minute: u64| {
        *cache.get_or_create(Time(minute * 60_000_000), GroupId(group), || minute)
    };
    assert_eq!(created_in_minute(1, 0), 0);
    assert_eq!(created_in_minute(2, 0), 0);
    assert_eq!(created_in_minute(1, 11), 0);
    assert_eq!(created_in_minute(1, 22), 0);
    assert_eq!(created_in_minute(2, 22), 22);
}

#[test]
fn any_frames_are_handled_without_a_panic_and_within_the_window() {
    let mut random = Rng::with_seed(1);
    for seed in fuzz::seeds() {
        assert_eq!(fuzz::check_input(&seed), Ok(()));
        let mut refused = 0;
        for _ in 0..1_000 {
            let mut input = seed.clone();
            for _ in 0..random.usize(1..4) {
                let byte = if random.bool() { random.u8(..9) } else { random.u8(..) };
                input[random.usize(..seed.len())] = byte;
            }
            refused += usize::from(fuzz::check_input(&input).is_err());
        }
        assert!((100..900).contains(&refused), "{refused}");
    }
}
