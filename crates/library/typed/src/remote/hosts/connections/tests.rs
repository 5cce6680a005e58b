//! The links of groups in generated networks: with load balancers, unreachable addresses and a silent host.

use crate::error::unavailable;
use crate::remote::link::Link;
use crate::remote::wire::{Welcome, welcome_frame};
use crate::{
    Acceptor, ConnectionId, KnownHosts, Multiplexer, SocketOrder, StreamId, StreamRead, redirection,
};
use driftless_node::Lineage;
use driftless_node::raft::{GroupId, NodeId, Time};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const STEP_US: u64 = 5_000;
const BALANCER: &str = "balancer";

/// The effect of a connection to an advertised address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direct {
    Works,
    Refused,
    Silent,
    /// All hosts advertise the load balancer.
    Shared,
}

struct Network {
    now: Time,
    random: Rng,
    hosts: u64,
    direct: Direct,
    /// The hosts behind the load balancer.
    balanced: Vec<u64>,
    silent_host: Option<u64>,
    known: KnownHosts,
    sockets: BTreeMap<ConnectionId, Socket>,
    dials: usize,
}

struct Socket {
    client: Multiplexer,
    /// `None` if nothing answers.
    host: Option<(u64, Multiplexer, Acceptor)>,
}

impl Network {
    fn new(seed: u64, hosts: u64, direct: Direct) -> Self {
        Self {
            now: Time(0),
            random: Rng::with_seed(seed),
            hosts,
            direct,
            balanced: (1..=hosts).collect(),
            silent_host: None,
            known: KnownHosts::new(1, vec![BALANCER.into()]),
            sockets: BTreeMap::new(),
            dials: 0,
        }
    }

    fn addresses(&self, hosts: impl Iterator<Item = u64>) -> BTreeMap<NodeId, String> {
        let is_shared = self.direct == Direct::Shared;
        hosts
            .map(|id| (NodeId(id), if is_shared { BALANCER.into() } else { id.to_string() }))
            .collect()
    }

    /// Lets a new link look for a group on `hosts`. Returns the time that it has needed, or its error after ten seconds.
    fn reach(&mut self, hosts: &BTreeSet<u64>) -> Result<u64, String> {
        let began = self.now;
        let mut link = Link::new(1, vec![BALANCER.into(), "another host".into()]);
        link.is_of_group = true;
        let mut stream: Option<(u64, ConnectionId, StreamId)> = None;
        while link.welcome().is_none() {
            if self.now.since(began) > 10_000_000 {
                return Err(link.why_closed().to_string());
            }
            self.now = self.now.after(STEP_US);
            self.exchange(hosts);
            link.advance(self.now, true, &mut Vec::new());
            let Some((number, address)) = link.wanted() else { continue };
            if stream.is_none_or(|(open, ..)| open != number) {
                match self.open(address) {
                    Ok((id, opened)) => stream = Some((number, id, opened)),
                    Err(why) => {
                        link.disconnected(self.now, unavailable(why, false), &mut Vec::new());
                        continue;
                    }
                }
            }

            let (_, id, opened) = stream.unwrap();
            match self.sockets.get_mut(&id).map(|socket| socket.client.read(opened, usize::MAX)) {
                Some(StreamRead::Data(bytes)) => link.received(self.now, &bytes, &mut Vec::new()),
                Some(StreamRead::Blocked) => {}
                _ => link.disconnected(self.now, unavailable("closed", false), &mut Vec::new()),
            }
        }
        assert!(hosts.contains(&link.welcome().unwrap().member));
        Ok(self.now.since(began))
    }

    fn open(&mut self, address: &str) -> Result<(ConnectionId, StreamId), String> {
        let chosen = self.known.choose(self.now, address, self.random.u64(..));
        self.execute_orders();
        let id = chosen?;
        Ok((id, self.sockets.get_mut(&id).ok_or("refused")?.client.open(1, GroupId(1))))
    }

    fn execute_orders(&mut self) {
        while let Some(order) = self.known.next_order() {
            let (id, address) = match order {
                SocketOrder::Dial(id, address) => (id, address),
                SocketOrder::Close(id) => {
                    self.sockets.remove(&id);
                    continue;
                }
            };
            self.dials += 1;
            let host = match self.direct {
                _ if address == BALANCER => self.random.choice(self.balanced.clone()),
                Direct::Works => address.parse().ok(),
                Direct::Silent => None,
                Direct::Refused | Direct::Shared => {
                    self.known.ended(self.now, id);
                    continue;
                }
            };
            let mut client = Multiplexer::default();
            client.open(1, GroupId(0));
            let host = host.map(|id| (id, Multiplexer::default(), Acceptor::new(1, NodeId(id))));
            self.sockets.insert(id, Socket { client, host });
        }
    }

    /// One round trip on each connection.
    fn exchange(&mut self, group: &BTreeSet<u64>) {
        let all_hosts = self.addresses(1..=self.hosts);
        let of_group = self.addresses(group.iter().copied());
        for (&id, Socket { client, host }) in &mut self.sockets {
            let Some((host, end, acceptor)) = host else { continue };
            if self.silent_host == Some(*host) || !client.has_output() {
                continue;
            }
            end.receive(&client.take_output());
            while let Some(stream) =
                acceptor.accept(end, Lineage::default(), || all_hosts.clone()).unwrap()
            {
                let answer = if group.contains(host) {
                    welcome_frame(&Welcome { member: *host, ..Welcome::default() })
                } else {
                    redirection(NodeId(*host), of_group.clone())
                };
                assert!(end.write(stream.id, &answer).is_some());
            }
            client.receive(&end.take_output());
            self.known.handle_frames(self.now, id, client).unwrap();
        }
        self.execute_orders();
    }

    fn any_group(&mut self, voters: usize) -> BTreeSet<u64> {
        self.random.choose_multiple(1..=self.hosts, voters).into_iter().collect()
    }

    fn connections_to_hosts(&self) -> u64 {
        self.sockets.values().filter(|socket| socket.host.is_some()).count() as u64
    }
}

const ALL_KINDS: [Direct; 4] = [Direct::Works, Direct::Refused, Direct::Silent, Direct::Shared];

#[test]
fn each_group_is_reached_through_one_address_with_one_connection_to_each_host() {
    for seed in 0..200 {
        let direct = ALL_KINDS[seed as usize % 4];
        let mut network = Network::new(seed, [3, 4, 6, 12, 30][seed as usize % 5], direct);
        for _ in 0..30 {
            let group = network.any_group(3);
            let reached = network.reach(&group);
            assert!(
                reached.as_ref().is_ok_and(|us| *us < 4_000_000),
                "seed {seed}, {direct:?}: {reached:?}"
            );
        }
        assert!(network.connections_to_hosts() <= network.hosts + 4, "seed {seed}");
    }
}

#[test]
fn only_the_first_groups_wait_for_a_silent_host_and_its_return_is_noticed() {
    for seed in 0..100 {
        let direct = ALL_KINDS[seed as usize % 4];
        let mut network = Network::new(seed, 4, direct);
        for host in 1..=4 {
            network.reach(&[host].into()).unwrap();
        }

        network.silent_host = Some(1);
        let dials = network.dials;
        let mut waits = 0;
        for _ in 0..100 {
            network.now = network.now.after(200_000);
            let group = network.any_group(3);
            waits += usize::from(network.reach(&group).unwrap() >= 1_000_000);
        }
        assert!(waits <= 2, "seed {seed}, {direct:?}: {waits} groups have waited");
        assert!(network.dials - dials <= 80, "seed {seed}, {direct:?}: {}", network.dials - dials);

        network.silent_host = None;
        network.reach(&[1].into()).unwrap();
    }
}

#[test]
fn the_error_names_a_load_balancer_that_always_chooses_the_same_host() {
    for direct in [Direct::Refused, Direct::Silent, Direct::Shared] {
        let mut network = Network::new(1, 4, direct);
        network.balanced = vec![1];
        let error = network.reach(&[2, 3, 4].into()).unwrap_err();
        assert!(error.contains("balancer always leads to host 1"), "{direct:?}: {error}");
        assert!(network.dials < 70, "{direct:?}: {}", network.dials);
    }
}
