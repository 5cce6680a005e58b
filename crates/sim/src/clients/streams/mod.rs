//! The connections between remote clients and hosts, with the code that a `HostClient` and a host run.
//!
//! A caller and a port use a stream as they use the connection to a single member: they write bytes to a
//! [`Pipe`], and an empty write closes it. All streams of a client to one host share a socket.

mod routing;
mod socket;

use crate::clients::pipes::{CLIENTS, CLUSTER, listener_at};
use crate::clients::streams::routing::client_addresses;
use crate::clients::streams::socket::Socket;
use crate::cluster::Cluster;
use crate::engine::event::{Phase, Pipe, SocketEvent, SocketInput};
use crate::engine::network::{End, Process, Replica};
use crate::property::Breach;
use crate::random::Random;
use crate::scenario::Scenario;
use crate::situation::Situation;
use crate::stall::Stall;
use bytes::Bytes;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_typed::{Caller, ConnectionId, InvalidFrame, KnownHosts, SocketOrder};
use std::collections::BTreeMap;

/// The only address that the last client is given. It leads to host 1 until the faults have ended. From
/// then on, the client depends on the addresses that it has learnt.
const TEMPORARY_ADDRESS: &str = "gateway";

/// The clients of hosts, and their sockets. A cluster of single members does not use them.
pub(super) struct Streams {
    random: Random,
    clients: Vec<HostClient>,
    sockets: BTreeMap<u64, Socket>,
    last_socket: u64,
}

struct HostClient {
    known: KnownHosts,
    /// The numbers of its open sockets.
    sockets: BTreeMap<ConnectionId, u64>,
    /// Whether it has read from any stream. The greeting of that host has arrived before.
    is_greeted: bool,
    /// Whether a host that was starting has greeted it with no addresses.
    has_empty_greeting: bool,
    /// Whether any host has greeted it with addresses.
    has_full_greeting: bool,
}

/// Bytes that one end of a stream has read; none if the stream has ended.
pub(super) struct Arrival {
    /// The host and the group of the stream.
    pub(super) replica: Replica,
    pub(super) pipe: Pipe,
    pub(super) bytes: Bytes,
}

impl Streams {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let client = |index| {
            let given = if index + 1 == CLIENTS {
                vec![TEMPORARY_ADDRESS.to_owned()]
            } else {
                (1..=scenario.members).map(|id| id.to_string()).collect()
            };
            let known = KnownHosts::new(CLUSTER, given);
            HostClient {
                known,
                sockets: BTreeMap::new(),
                is_greeted: false,
                has_empty_greeting: false,
                has_full_greeting: false,
            }
        };
        Self {
            random: Random::new(scenario.seed ^ u64::from_le_bytes(*b"streamed")),
            clients: (0..CLIENTS).map(client).collect(),
            sockets: BTreeMap::new(),
            last_socket: 0,
        }
    }

    pub(super) fn caller(&self, client: usize, group: GroupId) -> Caller {
        self.clients[client].known.caller(group)
    }

    /// Whether the only address of `client` leads to a failed host, which has never named the others.
    pub(super) fn is_stranded(&self, cluster: &Cluster<'_>, client: usize) -> bool {
        let client = &self.clients[client];
        cluster.has_hosts()
            && client.known.given() == [TEMPORARY_ADDRESS]
            && !client.has_full_greeting
            && cluster.lasting.failed.contains_key(&NodeId(1))
    }

    /// The number of streams that a client or a host has not closed.
    pub(super) fn open_count(&self) -> usize {
        self.sockets.values().map(Socket::stream_count).sum()
    }

    /// Opens a stream for `pipe`, and returns its host. `None`: no host listens at the address.
    pub(super) fn open(
        &mut self,
        cluster: &mut Cluster<'_>,
        group: GroupId,
        pipe: Pipe,
        address: &str,
    ) -> Option<Process> {
        let client = &mut self.clients[pipe.client];
        if client.has_retired(cluster, address) {
            cluster.count(Situation::AddressRetired);
            return None;
        }
        let chosen = client.known.choose(Time(cluster.now), address, self.random.draw());
        self.execute_orders(cluster, pipe.client);

        let number = self.clients[pipe.client].sockets.get(&chosen.ok()?)?;
        let socket = self.sockets.get_mut(number).expect("the socket is open");
        socket.open(group, pipe);
        socket.send(cluster, End::Dialer);
        Some(socket.host)
    }

    /// Opens and closes the sockets of a client as it wants.
    fn execute_orders(&mut self, cluster: &mut Cluster<'_>, index: usize) {
        let client = &mut self.clients[index];
        while let Some(order) = client.known.next_order() {
            match order {
                SocketOrder::Dial(id, address) => {
                    let number = if address == TEMPORARY_ADDRESS { "1" } else { &address };
                    let host = listener_at(cluster, number)
                        .filter(|_| !client.has_retired(cluster, &address));
                    let Some(host) = host else {
                        client.known.ended(Time(cluster.now), id);
                        continue;
                    };
                    self.last_socket += 1;
                    let mut socket =
                        Socket::new(self.last_socket, index, id, host, self.random.split());
                    socket.greet(cluster);
                    self.sockets.insert(self.last_socket, socket);
                    client.sockets.insert(id, self.last_socket);
                }
                SocketOrder::Close(id) => {
                    let number = client.sockets.remove(&id);
                    if let Some(socket) = number.and_then(|number| self.sockets.get_mut(&number)) {
                        socket.close(cluster);
                    }
                }
            }
        }
    }

    /// Writes to the stream of `pipe`, unless this end is closed. Without bytes, closes this end.
    pub(super) fn write(
        &mut self,
        cluster: &mut Cluster<'_>,
        group: GroupId,
        pipe: Pipe,
        end: End,
        bytes: &[u8],
    ) {
        for socket in self.sockets.values_mut() {
            if let Some(id) = socket.stream_of(group, pipe) {
                socket.write(id, end, bytes);
                socket.send(cluster, end);
            }
        }
    }

    /// Returns what the streams at the event's end have read.
    pub(super) fn on_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        event: SocketEvent,
    ) -> Result<Vec<Arrival>, Breach> {
        let SocketEvent { socket: number, end, input } = event;
        let Some(socket) = self.sockets.get_mut(&number).filter(|socket| !socket.has_ended(end))
        else {
            return Ok(Vec::new());
        };
        let client = &mut self.clients[socket.client];
        match input {
            SocketInput::Bytes(bytes) => {
                socket.receive(end, &bytes);
                client.handle_frames(cluster, socket, end).map_err(|InvalidFrame| {
                    Stall::Stream.because(format!("its {end:?} gets an invalid frame"))
                })?;
            }
            SocketInput::Ended => socket.multiplexer(end).shut_down(),
            SocketInput::Route => socket.is_routing_scheduled = false,
        }
        let mut arrivals = Vec::new();
        if end == End::Acceptor {
            socket.route(cluster, &mut arrivals)?;
        }
        socket.read(end, &mut arrivals)?;
        socket.send(cluster, end);
        socket.check_progress()?;
        client.is_greeted |=
            end == End::Dialer && arrivals.iter().any(|read| !read.bytes.is_empty());
        if socket.has_ended(End::Dialer) && client.sockets.remove(&socket.id).is_some() {
            client.known.ended(Time(cluster.now), socket.id);
        }
        let index = socket.client;
        self.execute_orders(cluster, index);
        self.remove_ended();
        Ok(arrivals)
    }

    /// The process of a host has ended. Its clients learn of it sooner or later.
    pub(super) fn on_process_end(&mut self, cluster: &mut Cluster<'_>, host: Process) {
        for socket in self.sockets.values_mut().filter(|socket| socket.host == host) {
            socket.multiplexer(End::Acceptor).shut_down();
            socket.transmit(cluster, End::Acceptor, Bytes::new());
        }
        self.remove_ended();
    }

    fn remove_ended(&mut self) {
        self.sockets.retain(|_, socket| !End::BOTH.into_iter().all(|end| socket.has_ended(end)));
    }
}

impl HostClient {
    /// Whether `address` is the temporary one, and leads nowhere any more.
    fn has_retired(&self, cluster: &Cluster<'_>, address: &str) -> bool {
        address == TEMPORARY_ADDRESS
            && cluster.phase > Phase::Faults
            && self.is_greeted
            && !self.has_empty_greeting
    }

    /// Processes the frames that one end of this client's socket has received.
    fn handle_frames(
        &mut self,
        cluster: &mut Cluster<'_>,
        socket: &mut Socket,
        end: End,
    ) -> Result<(), InvalidFrame> {
        if end == End::Dialer {
            self.known.handle_frames(Time(cluster.now), socket.id, socket.multiplexer(end))?;
            if socket.multiplexer(end).is_shut_down() {
                socket.refuse(cluster);
            }
            return Ok(());
        }
        let host = socket.host;
        let lineage = cluster.running(host).node().lineage();
        socket.accept(cluster.now, lineage, || {
            let addresses = client_addresses(cluster, host);
            self.has_empty_greeting |= addresses.is_empty();
            self.has_full_greeting |= !addresses.is_empty();
            addresses
        })
    }
}
