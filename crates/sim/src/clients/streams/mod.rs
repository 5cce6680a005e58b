//! The connections between remote clients and hosts, with the code that a `HostClient` and a host run.
//!
//! A caller and a port use a stream as they use the connection to a single member: they write bytes to a
//! [`Pipe`], and an empty write closes it. All streams of a client to one address share a socket.

mod routing;
mod socket;

use crate::clients::pipes::{CLIENTS, CLUSTER, listener_at};
use crate::clients::streams::routing::client_addresses;
use crate::clients::streams::socket::Socket;
use crate::cluster::Cluster;
use crate::engine::event::{Phase, Pipe, SocketEvent, SocketInput};
use crate::engine::network::{End, Process, Replica};
use crate::plan::Plan;
use crate::property::{Breach, Property};
use crate::random::Random;
use crate::report::HostSituation;
use crate::stall::Stall;
use bytes::Bytes;
use driftless_node::internal::lineage;
use driftless_node::raft::{GroupId, Time};
use driftless_typed::internal::{Caller, InvalidFrame, KnownHosts};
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
    /// Its newest socket to each address.
    sockets: BTreeMap<String, u64>,
    /// Whether it has read from any stream. The greeting of that host has arrived before.
    is_greeted: bool,
    /// Whether a host that was starting has greeted it with no addresses.
    has_empty_greeting: bool,
}

/// Bytes that one end of a stream has read; none if the stream has ended.
pub(super) struct Arrival {
    /// The host and the group of the stream.
    pub(super) replica: Replica,
    pub(super) pipe: Pipe,
    pub(super) bytes: Bytes,
}

impl Streams {
    pub(super) fn new(plan: &Plan) -> Self {
        let client = |index| {
            let given = if index + 1 == CLIENTS {
                vec![TEMPORARY_ADDRESS.to_owned()]
            } else {
                (1..=plan.members).map(|id| id.to_string()).collect()
            };
            let known = KnownHosts::new(CLUSTER, given);
            HostClient {
                known,
                sockets: BTreeMap::new(),
                is_greeted: false,
                has_empty_greeting: false,
            }
        };
        Self {
            random: Random::new(plan.seed ^ u64::from_le_bytes(*b"streamed")),
            clients: (0..CLIENTS).map(client).collect(),
            sockets: BTreeMap::new(),
            last_socket: 0,
        }
    }

    pub(super) fn caller(&self, client: usize, group: GroupId) -> Caller {
        self.clients[client].known.caller(group)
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
        let address = client.known.resolve(Time(cluster.now), address, self.random.draw());
        let is_temporary = address == TEMPORARY_ADDRESS;
        if is_temporary
            && cluster.phase > Phase::Faults
            && client.is_greeted
            && !client.has_empty_greeting
        {
            cluster.count_on_hosts(HostSituation::AddressRetired);
            return None;
        }
        let newest = client.sockets.get(&address).and_then(|number| self.sockets.get(number));
        if newest.is_none_or(|socket| socket.has_ended(End::Dialer)) {
            let host = listener_at(cluster, if is_temporary { "1" } else { &address })?;
            self.last_socket += 1;
            let socket = Socket::new(self.last_socket, pipe.client, host, self.random.split());
            self.sockets.insert(self.last_socket, socket);
            client.sockets.insert(address.clone(), self.last_socket);
        }
        let socket = self.sockets.get_mut(&client.sockets[&address]).expect("the socket is open");
        socket.open(group, pipe);
        socket.send(cluster, End::Dialer);
        Some(socket.host)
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
                    Breach(
                        Property::Liveness,
                        Stall::Stream.because(format!("its {end:?} gets an invalid frame")),
                    )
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
    /// Processes the frames that one end of this client's socket has received.
    fn handle_frames(
        &mut self,
        cluster: &mut Cluster<'_>,
        socket: &mut Socket,
        end: End,
    ) -> Result<(), InvalidFrame> {
        if end == End::Dialer {
            self.known.handle_frames(Time(cluster.now), socket.multiplexer(end))?;
            if socket.multiplexer(end).is_shut_down() {
                socket.refuse(cluster);
            }
            return Ok(());
        }
        let host = socket.host;
        let lineage = lineage(cluster.running(host).node());
        socket.accept(cluster.now, lineage, || {
            let addresses = client_addresses(cluster, host);
            self.has_empty_greeting |= addresses.is_empty();
            addresses
        })
    }
}
