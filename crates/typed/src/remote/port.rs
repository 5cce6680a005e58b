//! A member's side of the connections of clients. It checks each request before it proposes it.
//!
//! A result is never dropped while its connection lasts. Instead, a connection whose
//! [window](super::window) is full is not read.

use super::waiters::Waiters;
use super::window::Window;
use super::wire::{self, Frame, Request, WELCOME, Welcome};
use crate::admission::{AGREEMENT_WAIT, Admitted};
use crate::agenda::micros;
use crate::entry::{ClientAddress, Entry, Origin, failed, succeeded};
use crate::error::{CallError, command_error, read_error, unavailable};
use crate::feed::{Cursor, Delivery};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_node::codec::{Version, Versions};
use driftless_node::raft::{NodeId, Time};
use driftless_node::{MemberKind, Members, RequestError};
use slab::Slab;
use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

/// How often to call [`Port::tick`].
pub const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// The longest that a request waits for the cluster, whatever its client asks for.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// An address is announced again if it is not in the state after this time.
const ANNOUNCE_WAIT: Duration = Duration::from_secs(5);
/// A request counts once towards the limit for each part of this size.
const PENDING_UNIT_BYTES: usize = 4 << 10;
/// Events are added to the output of a connection only up to this size.
const EVENT_OUTPUT_BYTES: usize = 256 << 10;

/// The member of a port.
pub trait Host {
    /// The ID of the member, and that of its leader.
    fn ids(&self) -> (NodeId, Option<NodeId>);
    /// The members, as far as this member has applied the log.
    fn members(&self) -> Members;
    /// The versions that they have agreed on.
    fn agreed(&self) -> Versions;
    /// The client address of a member, from the replicated state.
    fn announced(&self, member: NodeId) -> Option<ClientAddress>;
    /// The address at which clients reach this member, given its peer address.
    fn client_address(&self, peer_address: &str) -> String;
    /// Calls [`admit`](crate::internal::admit).
    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError>;
    /// The result of a query, from the current state.
    fn answer(&self, query: Bytes) -> Result<Bytes, CallError>;
    /// Calls [`Reader::cursor`](crate::Reader::cursor).
    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor;
    /// Proposes an entry, or without one requests a read barrier. [`Port::answered`] follows later.
    fn request(&mut self, ticket: Ticket, entry: Option<Bytes>, deadline: Time);
    /// A connection has output, or wants input again.
    fn wake(&mut self, connection: u64);
}

/// Identifies a request of a port to its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket(usize);

/// The limits of a client port.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The ID of the cluster.
    pub cluster: u64,
    /// The size of the largest entry.
    pub command_bytes_max: usize,
    /// How long an unused session lasts.
    pub session_timeout: Duration,
    /// The most sessions in the cluster.
    pub sessions_max: u64,
    /// The most requests that wait at this member.
    pub pending_max: u32,
    /// Further connections get an error.
    pub connections_max: usize,
}

/// The connections of clients to one member, and their requests.
pub struct Port {
    limits: Limits,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    pending: Slab<Pending>,
    pending_units: usize,
    waiters: Waiters,
    /// The commands that wait for an agreement on versions, and until when.
    early: Vec<(Ticket, Admitted, Time)>,
    /// The addresses that the connections know.
    addresses: Vec<(u64, String)>,
    is_announcing: bool,
}

#[derive(Default)]
struct Connection {
    input: BytesMut,
    output: Vec<u8>,
    /// The size of the output that was taken, and is not written yet.
    writing_bytes: usize,
    window: Window,
    stage: Stage,
}

/// How far a connection is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The client has sent no hello yet.
    #[default]
    Greeting,
    /// The connection accepts requests.
    Serving,
    /// The connection is to be closed when its output is written.
    Refused(CallError),
}

struct Pending {
    /// The connection and the number of the request. `None`: the announcement of the port.
    from: Option<(u64, u32)>,
    bytes: usize,
    deadline: Time,
    next: Next,
}

/// The step that follows the member's answer.
enum Next {
    Reply,
    Query(Bytes),
    Position,
    Wait(u64, Bytes),
    Propose(Admitted),
}

impl Port {
    /// A port without connections. Call [`Port::deliver`] after `waker` is woken, from any thread.
    pub fn new(limits: Limits, waker: Waker) -> Self {
        let (connections, pending, early, addresses) = Default::default();
        let (opened, pending_units, is_announcing) = (0, 0, false);
        Self {
            limits,
            connections,
            opened,
            pending,
            pending_units,
            waiters: Waiters::new(waker),
            early,
            addresses,
            is_announcing,
        }
    }

    /// A client has connected. Returns the ID of its connection.
    pub fn open(&mut self) -> u64 {
        self.opened += 1;
        self.connections.insert(self.opened, Connection::default());
        self.opened
    }

    /// A connection has ended. Its commands may still be applied.
    pub fn close(&mut self, id: u64) {
        self.connections.remove(&id);
        self.waiters.close(id);
    }

    /// How far an open connection is.
    pub fn stage(&self, id: u64) -> &Stage {
        &self.connections[&id].stage
    }

    /// Whether to read from an open connection.
    pub fn wants_input(&self, id: u64) -> bool {
        self.connections[&id].wants_input()
    }

    /// The bytes to write to an open connection. The next call confirms that they are written.
    pub fn take_output(&mut self, now: Time, id: u64, host: &mut impl Host) -> Vec<u8> {
        let Some(connection) = self.connections.get_mut(&id) else { return Vec::new() };
        let was_full = !connection.wants_input();
        connection.writing_bytes = connection.output.len();
        let output = std::mem::take(&mut connection.output);
        if was_full && connection.wants_input() {
            host.wake(id);
            self.received(now, id, &[], host);
        }
        self.deliver_to(now, id, host);
        output
    }

    /// Bytes have arrived on a connection.
    pub fn received(&mut self, now: Time, id: u64, bytes: &[u8], host: &mut impl Host) {
        self.connections.entry(id).and_modify(|it| it.input.extend_from_slice(bytes));
        let bytes_max = self.request_bytes_max();
        while let Some(connection) = self.connections.get_mut(&id).filter(|it| it.wants_input()) {
            if connection.stage == Stage::Greeting {
                let Some(hello) = Frame::take(&mut connection.input, wire::hello(0).len()) else {
                    return;
                };
                self.greet(id, &hello, host);
                continue;
            }
            match Frame::take(&mut connection.input, bytes_max + wire::REQUEST_HEADER_BYTES) {
                None => return,
                Some(Frame::Whole(number, body)) => self.begin(now, id, number, &body, host),
                Some(Frame::TooLarge(number, bytes)) => {
                    let (bytes, bytes_max) = (bytes as u64, bytes_max as u64);
                    self.refuse(id, number, CallError::TooLarge { bytes, bytes_max }, host);
                }
            }
        }
    }

    /// The member has answered a request: a proposal with its reply, and a read barrier with no bytes.
    pub fn answered(
        &mut self,
        now: Time,
        ticket: Ticket,
        answer: Result<Bytes, RequestError>,
        host: &mut impl Host,
    ) {
        let pending = &mut self.pending[ticket.0];
        let too_large = |what| format!("its {what} has more than {} bytes", wire::RESULT_BYTES_MAX);
        let fitting = |result: Bytes| (result.len() <= wire::RESULT_BYTES_MAX).then_some(result);
        let result = match (std::mem::replace(&mut pending.next, Next::Reply), answer) {
            (Next::Reply, answer) => answer.map_err(command_error).and_then(|reply| {
                fitting(reply).ok_or_else(|| CallError::ReplyLost(too_large("reply")))
            }),
            (_, Err(error)) => Err(read_error(error)),
            (Next::Query(query), Ok(_)) => host.answer(query).and_then(|answer| {
                fitting(answer).ok_or_else(|| CallError::Invalid(too_large("answer")))
            }),
            (Next::Position, Ok(_)) => Ok(delivered(&host.cursor(&[], None).take())),
            (Next::Wait(after, topic), Ok(_)) => {
                let from = pending.from.filter(|(id, _)| self.connections.contains_key(id));
                let cursor = host.cursor(&topic, Some(after));
                match from.filter(|from| self.waiters.add(now, *from, cursor, topic.len())) {
                    Some((id, _)) => {
                        self.finish(now, ticket, None, host);
                        return self.deliver_to(now, id, host);
                    }
                    None => Err(CallError::Busy),
                }
            }
            (Next::Propose(command), Ok(_)) => {
                let until = pending.deadline.min(now.after(micros(AGREEMENT_WAIT)));
                return self.propose_when_agreed(now, (ticket, command, until), host);
            }
        };
        self.finish(now, ticket, Some(result), host);
    }

    /// Answers the waiters that have events, or whose time is over.
    pub fn deliver(&mut self, now: Time, host: &mut impl Host) {
        for id in self.waiters.collect(now) {
            self.deliver_to(now, id, host);
        }
    }

    fn deliver_to(&mut self, now: Time, id: u64, host: &mut impl Host) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        while connection.output.len() < EVENT_OUTPUT_BYTES
            && let Some((number, delivery)) = self.waiters.take(now, id)
        {
            connection.send(id, number, &delivered(&delivery), host);
        }
    }

    /// Ends old waiters, retries the commands that came early, announces the address of this member, and
    /// tells the connections those of all members.
    pub fn tick(&mut self, now: Time, host: &mut impl Host) {
        self.deliver(now, host);
        for early in std::mem::take(&mut self.early) {
            self.propose_when_agreed(now, early, host);
        }
        let ((id, _), members) = (host.ids(), host.members());
        if let Some(me) = members.members.get(&id).filter(|me| me.kind != MemberKind::Witness)
            && let Some(peer_address) = me.address.clone()
            && !self.is_announcing
        {
            let address = host.client_address(&peer_address);
            let own = ClientAddress { member: id.0, peer_address, address };
            if host.announced(id).as_ref() != Some(&own) {
                self.is_announcing = true;
                let deadline = now.after(micros(ANNOUNCE_WAIT));
                let pending = Pending { from: None, bytes: 0, deadline, next: Next::Reply };
                let ticket = Ticket(self.pending.insert(pending));
                host.request(ticket, Some(Entry::Announce(own).encode()), deadline);
            }
        }
        let addresses = addresses(host);
        if addresses != self.addresses {
            self.addresses = addresses;
            let welcome = self.welcome(host);
            let served = self.connections.iter_mut().filter(|(_, it)| it.stage == Stage::Serving);
            served.for_each(|(id, it)| it.send(*id, WELCOME, &welcome, host));
        }
    }

    fn request_bytes_max(&self) -> usize {
        self.limits.command_bytes_max.saturating_sub(Entry::HEADER_BYTES_MAX)
    }

    fn greet(&mut self, id: u64, hello: &Frame, host: &mut impl Host) {
        let cluster =
            if let Frame::Whole(WELCOME, it) = hello { wire::cluster_in(it) } else { None };
        let limit = self.limits.connections_max;
        let refusal = match cluster {
            None => CallError::Refused(
                "this port serves only the clients of a typed state machine, without TLS or with it \
                 as the member is configured"
                    .into(),
            ),
            Some(cluster) if cluster != self.limits.cluster => {
                CallError::Refused("the member belongs to a cluster with another name".into())
            }
            Some(_) if self.connections.len() > limit && self.served() >= limit => {
                unavailable(format!("the member has reached its limit of {limit} connections"), false)
            }
            Some(_) => {
                let welcome = self.welcome(host);
                let connection = self.connections.get_mut(&id).expect("it has sent a hello");
                connection.stage = Stage::Serving;
                return connection.send(id, WELCOME, &welcome, host);
            }
        };
        self.refuse(id, WELCOME, refusal, host);
    }

    fn served(&self) -> usize {
        self.connections.values().filter(|it| it.stage == Stage::Serving).count()
    }

    fn welcome(&self, host: &impl Host) -> Bytes {
        let (member, leader) = host.ids();
        let welcome = Welcome {
            member: member.0,
            leader: leader.map(|leader| leader.0),
            members: addresses(host),
            request_bytes_max: self.request_bytes_max(),
            session_timeout: self.limits.session_timeout,
            opens_plain: true,
        };
        succeeded(&welcome, &mut Vec::new()).expect("it has numbers and texts")
    }

    /// Sends an error, and ends the connection.
    fn refuse(&mut self, id: u64, number: u32, error: CallError, host: &mut impl Host) {
        let connection = self.connections.get_mut(&id).expect("it has sent a frame");
        connection.send(id, number, &failed(&error), host);
        connection.stage = Stage::Refused(error);
    }

    fn begin(&mut self, now: Time, id: u64, number: u32, body: &Bytes, host: &mut impl Host) {
        let planned = self.plan(body, host);
        let units = self.units(body.len());
        let connection = self.connections.get_mut(&id).expect("it has sent a frame");
        match planned {
            Err(error) => connection.send(id, number, &failed(&error), host),
            Ok((entry, next, wait)) => {
                let (bytes, deadline) = (body.len(), now.after(micros(wait.min(WAIT_MAX))));
                connection.window.add(bytes);
                self.pending_units += units;
                let pending = Pending { from: Some((id, number)), bytes, deadline, next };
                host.request(Ticket(self.pending.insert(pending)), entry, deadline);
            }
        }
    }

    /// Returns the request to the member, the step that follows, and the time limit.
    fn plan(
        &self,
        body: &Bytes,
        host: &impl Host,
    ) -> Result<(Option<Bytes>, Next, Duration), CallError> {
        if self.pending_units + self.units(body.len()) > self.limits.pending_max as usize {
            return Err(CallError::Busy);
        }
        let unknown = || CallError::Invalid("the member does not know this kind of request".into());
        let (request, wait) = Request::decode(body).ok_or_else(unknown)?;
        let value = body.slice_ref(request.value());
        Ok(match request {
            Request::Query(_) => (None, Next::Query(value), wait),
            Request::Position => (None, Next::Position, wait),
            Request::Wait(after, _) => (None, Next::Wait(after, value), wait),
            Request::Call(origin, _) => {
                let command = host.admit(value, origin)?;
                match command.entry(host.agreed()) {
                    Ok(entry) => (Some(entry), Next::Reply, wait),
                    // This member may be behind, or the members may have started just now.
                    Err(_) => (None, Next::Propose(command), wait),
                }
            }
            Request::Open | Request::OpenPlain => {
                let makes_room = host.agreed().protocol >= Version::EXACT_VALUES;
                let open = Entry::Open {
                    timeout_us: micros(self.limits.session_timeout),
                    sessions_max: self.limits.sessions_max,
                    makes_room,
                    is_plain: makes_room && request == Request::OpenPlain,
                };
                (Some(open.encode()), Next::Reply, wait)
            }
        })
    }

    fn units(&self, bytes: usize) -> usize {
        (bytes / PENDING_UNIT_BYTES + 1).min(self.limits.pending_max as usize)
    }

    fn propose_when_agreed(
        &mut self,
        now: Time,
        (ticket, command, until): (Ticket, Admitted, Time),
        host: &mut impl Host,
    ) {
        match command.entry(host.agreed()) {
            Ok(entry) => host.request(ticket, Some(entry), self.pending[ticket.0].deadline),
            Err(_) if now.after(micros(TICK_INTERVAL)) < until => {
                self.early.push((ticket, command, until));
            }
            Err(error) => self.finish(now, ticket, Some(Err(error)), host),
        }
    }

    /// Ends a request. It has no result yet if it has become a waiter.
    fn finish(
        &mut self,
        now: Time,
        ticket: Ticket,
        result: Option<Result<Bytes, CallError>>,
        host: &mut impl Host,
    ) {
        let Pending { from, bytes, .. } = self.pending.remove(ticket.0);
        let Some((id, number)) = from else {
            // After an error, the next tick tries again.
            self.is_announcing = false;
            return;
        };
        self.pending_units -= self.units(bytes);
        if let Some(connection) = self.connections.get_mut(&id) {
            let result = result.map(|result| result.unwrap_or_else(|error| failed(&error)));
            let was_full = !connection.wants_input();
            connection.window.remove(bytes, result.as_ref().map_or(0, Bytes::len));
            if let Some(result) = result {
                connection.send(id, number, &result, host);
            }
            if was_full && connection.wants_input() {
                host.wake(id);
                self.received(now, id, &[], host);
            }
        }
    }
}

impl Connection {
    fn wants_input(&self) -> bool {
        !matches!(self.stage, Stage::Refused(_))
            && self.window.has_room(self.output.len() + self.writing_bytes)
    }

    fn send(&mut self, id: u64, number: u32, result: &[u8], host: &mut impl Host) {
        if self.output.is_empty() {
            host.wake(id);
        }
        Frame::put(&mut self.output, number, |out| out.put_slice(result));
    }
}

fn delivered(delivery: &Delivery) -> Bytes {
    succeeded(delivery, &mut Vec::new()).expect("it has a number and bytes")
}

/// The members that listen for clients, with their addresses.
fn addresses(host: &impl Host) -> Vec<(u64, String)> {
    let current = host.members().members.into_iter().filter_map(|(id, member)| {
        let known = host.announced(id)?;
        (member.address? == known.peer_address).then_some((id.0, known.address))
    });
    current.collect()
}
