//! One connection between a client and a host, with a `Multiplexer` at each end. The client is the dialer.
//!
//! Callers repeat what a stream loses, which would hide a bug of the multiplexer. So each stream is checked
//! here: it reads exactly what the other end has written, and it never stalls on a working connection.

use crate::clients::pipes::{CLUSTER, carry};
use crate::clients::streams::Arrival;
use crate::clients::streams::routing::look_up;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{Pipe, SimEvent, SocketEvent, SocketInput, ToProcess};
use crate::engine::network::{End, Process, Replica};
use crate::property::{Check, ensure};
use crate::random::Random;
use crate::situation::Situation;
use crate::stall::Stall;
use bytes::{Buf, Bytes, BytesMut};
use driftless_host::METADATA_GROUP;
use driftless_node::Lineage;
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::{
    Acceptor, ConnectionId, GroupLookup, InvalidFrame, Multiplexer, Routing, StreamId, StreamRead,
    route_stream,
};
use std::collections::BTreeMap;

/// How often a host looks for the members that new streams wait for.
const ROUTING_INTERVAL_US: u64 = 20_000;
/// The kernels end a broken or silent connection within this time.
const BROKEN_US_MAX: u64 = 5_000_000;

pub(super) struct Socket {
    pub(super) client: usize,
    /// The client's name for it.
    pub(super) id: ConnectionId,
    pub(super) host: Process,
    pub(super) is_routing_scheduled: bool,
    number: u64,
    random: Random,
    acceptor: Acceptor,
    /// By [`End`].
    multiplexers: [Multiplexer; 2],
    /// The direction in which each end writes.
    pipes: [Pipe; 2],
    /// The streams, until both ends have closed them.
    streams: BTreeMap<StreamId, Stream>,
    /// The bytes that were sent in either direction and have not arrived, lost bytes included.
    in_flight_bytes: usize,
    /// Whether the client has refused the host, which may have lost its disk and so names no cluster.
    is_refused: bool,
}

struct Stream {
    group: GroupId,
    /// Identifies the stream for its caller and its port.
    pipe: Pipe,
    ends: [StreamEnd; 2],
}

#[derive(Default)]
struct StreamEnd {
    stage: Stage,
    /// The bytes that wait for credit.
    unsent: BytesMut,
    /// Whether the multiplexer has refused them, and has not reported the stream as writable since.
    is_blocked: bool,
    /// The bytes that the other end has written, and that this end has not read.
    expected: BytesMut,
    has_read: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The host has not received the stream yet.
    #[default]
    Unknown,
    /// The host waits for its member until this time.
    Routing(WorldTime),
    Open,
    /// The end closes when all of its bytes are sent.
    Closing,
    Closed,
}

impl Socket {
    pub(super) fn new(
        number: u64,
        client: usize,
        id: ConnectionId,
        host: Process,
        random: Random,
    ) -> Self {
        Self {
            client,
            id,
            host,
            is_routing_scheduled: false,
            number,
            random,
            acceptor: Acceptor::new(CLUSTER, host.member),
            multiplexers: Default::default(),
            pipes: [Pipe { client, number, busy_until: Some(0) }; 2],
            streams: BTreeMap::new(),
            in_flight_bytes: 0,
            is_refused: false,
        }
    }

    pub(super) fn multiplexer(&mut self, end: End) -> &mut Multiplexer {
        &mut self.multiplexers[end as usize]
    }

    pub(super) fn has_ended(&self, end: End) -> bool {
        self.multiplexers[end as usize].is_shut_down()
    }

    pub(super) fn stream_count(&self) -> usize {
        self.streams.len()
    }

    pub(super) fn stream_of(&self, group: GroupId, pipe: Pipe) -> Option<StreamId> {
        let is_meant = |stream: &Stream| stream.group == group && stream.pipe.number == pipe.number;
        self.streams.iter().find(|(_, stream)| is_meant(stream)).map(|(id, _)| *id)
    }

    /// Opens and closes a stream to the metadata group, so that the host greets the client.
    pub(super) fn greet(&mut self, cluster: &mut Cluster<'_>) {
        let id = self.open(METADATA_GROUP, self.pipes[End::Dialer as usize]);
        self.write(id, End::Dialer, &[]);
        self.send(cluster, End::Dialer);
    }

    /// The client ends the connection.
    pub(super) fn close(&mut self, cluster: &mut Cluster<'_>) {
        cluster.after(0, self.event(End::Dialer, SocketInput::Ended));
        self.transmit(cluster, End::Dialer, Bytes::new());
    }

    pub(super) fn open(&mut self, group: GroupId, pipe: Pipe) -> StreamId {
        let id = self.multiplexer(End::Dialer).open(CLUSTER, group);
        let ends = [StreamEnd { stage: Stage::Open, ..StreamEnd::default() }, StreamEnd::default()];
        let replaced = self.streams.insert(id, Stream { group, pipe, ends });
        assert!(
            replaced.is_none(),
            "a new stream has the number of a stream that the host still uses"
        );
        id
    }

    /// Queues bytes for the next [`send`](Self::send). Without bytes, closes this end of the stream.
    pub(super) fn write(&mut self, id: StreamId, end: End, bytes: &[u8]) {
        let ends = &mut self.stream(id).ends;
        if ends[end as usize].stage != Stage::Open {
            return;
        }
        if bytes.is_empty() {
            ends[end as usize].stage = Stage::Closing;
        }
        ends[end as usize].unsent.extend_from_slice(bytes);
        ends[end.other() as usize].expected.extend_from_slice(bytes);
    }

    /// Sends all that the streams of this end have credit for.
    pub(super) fn send(&mut self, cluster: &mut Cluster<'_>, end: End) {
        loop {
            while let Some(id) = self.multiplexer(end).next_writable() {
                self.stream(id).ends[end as usize].is_blocked = false;
            }
            let multiplexer = &mut self.multiplexers[end as usize];
            for (id, stream) in &mut self.streams {
                let own = &mut stream.ends[end as usize];
                while !own.unsent.is_empty() && !own.is_blocked {
                    if let Some(count) = multiplexer.write(*id, &own.unsent) {
                        own.unsent.advance(count);
                    } else {
                        own.is_blocked = true;
                        cluster.count(Situation::StreamBlocked);
                    }
                }
                if own.stage == Stage::Closing && own.unsent.is_empty() {
                    own.stage = Stage::Closed;
                    multiplexer.close(*id);
                }
            }
            if !multiplexer.has_output() {
                break;
            }
            let output = multiplexer.take_output();
            self.transmit(cluster, end, output.into());
        }
        self.streams.retain(|_, stream| stream.ends.iter().any(|end| end.stage != Stage::Closed));
    }

    /// Passes bytes to the network. Without bytes, closes the connection.
    pub(super) fn transmit(&mut self, cluster: &mut Cluster<'_>, from: End, bytes: Bytes) {
        self.in_flight_bytes += bytes.len();
        let pipe = &mut self.pipes[from as usize];
        if pipe.busy_until.is_none() {
            return;
        }
        for (at, piece) in carry(cluster, &mut self.random, pipe, bytes) {
            let input =
                if piece.is_empty() { SocketInput::Ended } else { SocketInput::Bytes(piece) };
            cluster.at(at, self.event(from.other(), input));
        }
        if self.pipes[from as usize].busy_until.is_none() {
            for end in End::BOTH {
                let notices_us = self.random.below(BROKEN_US_MAX) >> self.random.below(8);
                cluster.after(notices_us, self.event(end, SocketInput::Ended));
            }
        }
    }

    /// The client has shut its end down because of the host's identity.
    pub(super) fn refuse(&mut self, cluster: &mut Cluster<'_>) {
        self.is_refused = true;
        self.transmit(cluster, End::Dialer, Bytes::new());
    }

    pub(super) fn receive(&mut self, end: End, bytes: &[u8]) {
        self.in_flight_bytes -= bytes.len();
        self.multiplexer(end).receive(bytes);
    }

    /// Lets the host accept the new streams.
    pub(super) fn accept(
        &mut self,
        now: WorldTime,
        lineage: Lineage,
        mut all_hosts: impl FnMut() -> BTreeMap<NodeId, String>,
    ) -> Result<(), InvalidFrame> {
        let at = End::Acceptor as usize;
        while let Some(accepted) =
            self.acceptor.accept(&mut self.multiplexers[at], lineage, &mut all_hosts)?
        {
            let stream = self.stream(accepted.id);
            assert!(accepted.cluster_matches, "a stream arrives for another cluster");
            assert_eq!(accepted.group, stream.group, "a stream arrives for another group");
            stream.ends[at].stage = Stage::Routing(now + GroupLookup::WAIT.as_micros() as u64);
        }
        Ok(())
    }

    /// Lets the host serve or answer the streams that wait for their members.
    pub(super) fn route(
        &mut self,
        cluster: &mut Cluster<'_>,
        arrivals: &mut Vec<Arrival>,
    ) -> Check {
        let end = End::Acceptor;
        for id in self.streams.keys().copied().collect::<Vec<_>>() {
            let Stream { group, ref ends, .. } = self.streams[&id];
            let Stage::Routing(until) = ends[end as usize].stage else { continue };
            let lookup = look_up(cluster, Replica { process: self.host, group });
            match lookup {
                GroupLookup::NotCurrent if cluster.now < until => {
                    if !self.is_routing_scheduled {
                        self.is_routing_scheduled = true;
                        cluster.after(ROUTING_INTERVAL_US, self.event(end, SocketInput::Route));
                    }
                    continue;
                }
                GroupLookup::TypedMember => cluster.count(Situation::StreamServed),
                GroupLookup::Elsewhere { .. } => {
                    cluster.count(Situation::StreamRedirected);
                }
                _ => {}
            }
            self.stream(id).ends[end as usize].stage = Stage::Open;
            match route_stream(self.host.member, group, lookup) {
                Routing::Serve => self.read_stream(id, end, arrivals)?,
                Routing::Answer(answer) => {
                    self.write(id, end, &answer);
                    self.write(id, end, &[]);
                }
            }
        }
        Ok(())
    }

    pub(super) fn read(&mut self, end: End, arrivals: &mut Vec<Arrival>) -> Check {
        while let Some(id) = self.multiplexer(end).next_readable() {
            self.read_stream(id, end, arrivals)?;
        }
        Ok(())
    }

    fn read_stream(&mut self, id: StreamId, end: End, arrivals: &mut Vec<Arrival>) -> Check {
        let multiplexer = &mut self.multiplexers[end as usize];
        let stream = self.streams.get_mut(&id).expect("the stream is not closed");
        let own = &mut stream.ends[end as usize];
        while own.stage == Stage::Open {
            let bytes = match multiplexer.read(id, usize::MAX) {
                StreamRead::Blocked => break,
                StreamRead::Data(bytes) => bytes,
                StreamRead::Ended => {
                    let is_whole = own.expected.is_empty() || multiplexer.is_shut_down();
                    ensure!(is_whole, AnsweredOnce, "stream {} ends before its last bytes", id.0);
                    own.stage = Stage::Closing;
                    Bytes::new()
                }
            };
            if own.expected.starts_with(&bytes) {
                own.expected.advance(bytes.len());
            } else {
                let is_refusal = self.is_refused && end == End::Dialer && !own.has_read;
                ensure!(
                    is_refusal,
                    AnsweredOnce,
                    "stream {} reads bytes that were not written",
                    id.0
                );
            }
            own.has_read = true;
            let replica = Replica { process: self.host, group: stream.group };
            arrivals.push(Arrival { replica, pipe: stream.pipe, bytes });
        }
        Ok(())
    }

    /// While no bytes are in flight on a working connection, an open end must have read everything.
    pub(super) fn check_progress(&self) -> Check {
        if self.in_flight_bytes > 0 || self.multiplexers.iter().any(Multiplexer::is_shut_down) {
            return Ok(());
        }
        for (id, stream) in &self.streams {
            for end in End::BOTH {
                let own = &stream.ends[end as usize];
                let is_other_closed = stream.ends[end.other() as usize].stage == Stage::Closed;
                Stall::Stream.unless(
                    own.stage != Stage::Open || own.expected.is_empty() && !is_other_closed,
                    || {
                        format!(
                            "stream {} stalls: its {end:?} lacks {} bytes, or its end",
                            id.0,
                            own.expected.len()
                        )
                    },
                )?;
            }
        }
        Ok(())
    }

    fn stream(&mut self, id: StreamId) -> &mut Stream {
        self.streams.get_mut(&id).expect("the stream is not closed")
    }

    fn event(&self, end: End, input: SocketInput) -> SimEvent {
        let event = SocketEvent { socket: self.number, end, input };
        match end {
            End::Dialer => SimEvent::Socket(event),
            End::Acceptor => SimEvent::Process(self.host, ToProcess::Socket(event)),
        }
    }
}
