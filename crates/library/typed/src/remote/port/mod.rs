//! A member's side of the connections of clients. It checks each request before it proposes it.
//!
//! A result is never dropped while its connection lasts. Instead, a connection whose
//! [window](super::window) is full is not read, and all connections share one [`Budget`]. A connection
//! ends if it keeps that budget from the others.

mod output;
mod queries;
mod sharing;
mod unconfirmed;
mod waiters;

pub use output::Budget;
pub use queries::Query;

use self::{output::Output, queries::Queries, unconfirmed::Unconfirmed, waiters::Waiters};
use super::window::Window;
use super::wire::{self, Frame, Request, WELCOME, Welcome};
use crate::admission::{AGREEMENT_WAIT, Admitted};
use crate::agenda::micros;
use crate::entry::{ClientAddress, Entry, Origin, failed, succeeded};
use crate::error::{CallError, command_error, read_error, unavailable};
use crate::feed::{Cursor, Delivery};
use crate::interrupt::Interrupt;
use bytes::{Bytes, BytesMut};
use driftless_node::codec::Versions;
use driftless_node::raft::{NodeId, Time};
use driftless_node::{Lineage, MemberKind, Members, RequestError};
use slab::Slab;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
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

/// The member of a port.
pub trait PortMember {
    /// The ID of the member, and that of its leader.
    fn ids(&self) -> (NodeId, Option<NodeId>);
    /// The members, as far as this member has applied the log.
    fn members(&self) -> Members;
    /// The identity of the cluster. `None` in a hosted group.
    fn lineage(&self) -> Option<Lineage>;
    /// The versions that they have agreed on.
    fn agreed(&self) -> Versions;
    /// The client address of a member, from the replicated state.
    fn announced(&self, member: NodeId) -> Option<ClientAddress>;
    /// The address at which clients reach this member, given its peer address.
    fn client_address(&self, peer_address: &str) -> String;
    /// Calls [`admit`](crate::admit).
    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError>;
    /// Calls [`cursor_of`](crate::cursor_of).
    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor;
    /// Proposes an entry, or without one requests a read barrier. [`Port::answered`] follows later.
    fn request(&mut self, ticket: Ticket, entry: Option<Bytes>, deadline: Time);
    /// A connection has output, or wants input again.
    fn wake(&mut self, connection: u64);
    /// [`Port::next_query`] may have a query.
    fn wake_queries(&mut self);
    /// Whether a query has the state, and does not wait for its lock.
    fn is_answering(&self) -> bool;
    /// Leaves the running query its thread, and uses another one for further queries. Returns false if they cannot run beside it.
    fn overtake_query(&mut self) -> bool {
        false
    }
    /// The port has ended a connection.
    fn hang_up(&mut self, connection: u64);
}

/// Identifies a request of a port to its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket(pub usize);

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
    budget: Arc<Budget>,
    queries: Queries,
    unconfirmed: Unconfirmed,
    waiters: Waiters,
    /// The connections whose events wait for the budget.
    starved: VecDeque<u64>,
    waiting: Option<output::Waiting>,
    /// The commands that wait for an agreement on versions, and until when.
    early: Vec<(Ticket, Admitted, Time)>,
    /// The addresses and the identity that the connections know.
    addresses: Vec<(u64, String)>,
    lineage: Option<Lineage>,
    is_announcing: bool,
}

struct Connection {
    input: BytesMut,
    output: Output,
    window: Window,
    stage: Stage,
    /// The interrupts of its unanswered queries, by their numbers.
    queries: BTreeMap<u32, Interrupt>,
    /// Whether it is not read, until it has room again.
    is_paused: bool,
    is_starved: bool,
    /// The ticks at which others have waited for its part of the budget, since it was last idle.
    held_up_ticks: u32,
}

/// How far a connection is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The client has sent no hello yet.
    Greeting,
    /// The connection accepts requests.
    Serving,
    /// The connection is to be closed when its output is written.
    Refused(CallError),
}

struct Pending {
    /// The connection and the number of the request. `None`: the port itself.
    from: Option<(u64, u32)>,
    bytes: usize,
    deadline: Time,
    next: Next,
}

/// The step that follows the member's answer.
enum Next {
    Reply,
    /// With the time at which its caller gives up.
    Query(Bytes, Time),
    Position,
    Wait(u64, u64, Bytes),
    Propose(Admitted),
    EndAnnouncing,
    RunQueries,
}

impl Port {
    /// A port without connections. Call [`Port::deliver`] after `waker` is woken, from any thread.
    pub fn new(limits: Limits, budget: Arc<Budget>, waker: Waker) -> Self {
        let (connections, pending, queries, starved, early, addresses) = Default::default();
        let (opened, pending_units, is_announcing) = (0, 0, false);
        Self {
            limits,
            connections,
            opened,
            pending,
            pending_units,
            budget,
            queries,
            unconfirmed: Unconfirmed::new(waker.clone()),
            waiters: Waiters::new(waker),
            starved,
            waiting: None,
            early,
            addresses,
            lineage: None,
            is_announcing,
        }
    }

    /// A client has connected. Returns the ID of its connection.
    pub fn open(&mut self) -> u64 {
        self.opened += 1;
        let (input, window, queries, is_paused, is_starved, held_up_ticks) = Default::default();
        let (output, stage) = (Output::new(self.budget.clone()), Stage::Greeting);
        let connection = Connection {
            input,
            output,
            window,
            stage,
            queries,
            is_paused,
            is_starved,
            held_up_ticks,
        };
        self.connections.insert(self.opened, connection);
        self.opened
    }

    /// A connection has ended. Its commands may still be applied.
    pub fn close(&mut self, id: u64) {
        self.connections.remove(&id);
        self.waiters.close(id);
        for ticket in self.queries.close(id) {
            let bytes = self.pending.remove(ticket.0).bytes;
            self.pending_units -= self.units(bytes);
        }
    }

    /// How far a connection is, and whether to read from it. `None`: it has ended.
    pub fn stage(&self, id: u64) -> Option<(&Stage, bool)> {
        self.connections.get(&id).map(|it| (&it.stage, !it.is_paused))
    }

    /// The bytes to write to a connection. The next call confirms that they are written.
    pub fn take_output(&mut self, now: Time, id: u64, member: &mut impl PortMember) -> Bytes {
        let Some(connection) = self.connections.get_mut(&id) else { return Bytes::new() };
        connection.output.confirm();
        self.read_on(now, id, member);
        self.share_budget(now, member);
        self.deliver_to(now, id, member);
        self.connections.get_mut(&id).map_or_default(|it| it.output.take())
    }

    /// Continues with the input of a connection that has room again.
    fn read_on(&mut self, now: Time, id: u64, member: &mut impl PortMember) {
        if self.connections.get(&id).is_some_and(|it| it.is_paused && it.has_room(&self.budget)) {
            member.wake(id);
            self.received(now, id, &[], member);
        }
    }

    /// Bytes have arrived on a connection.
    pub fn received(&mut self, now: Time, id: u64, bytes: &[u8], member: &mut impl PortMember) {
        self.connections.entry(id).and_modify(|it| it.input.extend_from_slice(bytes));
        let bytes_max = self.request_bytes_max();
        while let Some(connection) = self.connections.get_mut(&id) {
            connection.is_paused = !connection.has_room(&self.budget);
            if connection.is_paused {
                return;
            }
            if connection.stage == Stage::Greeting {
                let Some(hello) = Frame::take(&mut connection.input, wire::hello(0).len()) else {
                    return;
                };
                self.greet(id, &hello, member);
                continue;
            }
            match Frame::take(&mut connection.input, bytes_max + wire::REQUEST_HEADER_BYTES) {
                None => return,
                Some(Frame::Whole(number, body)) => self.begin(now, id, number, &body, member),
                Some(Frame::TooLarge(number, bytes)) => {
                    let (bytes, bytes_max) = (bytes as u64, bytes_max as u64);
                    self.refuse(id, number, CallError::TooLarge { bytes, bytes_max }, member);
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
        member: &mut impl PortMember,
    ) {
        let pending = &mut self.pending[ticket.0];
        let from = pending.from.filter(|(id, _)| self.connections.contains_key(id));
        let result = match (std::mem::replace(&mut pending.next, Next::Reply), answer) {
            (Next::Reply, answer) => answer.map_err(command_error).and_then(|reply| {
                too_large("reply", &reply).map_or(Ok(reply), |why| Err(CallError::ReplyLost(why)))
            }),
            // After an error, the next tick tries again.
            (Next::EndAnnouncing, _) => {
                self.is_announcing = false;
                Ok(Bytes::new())
            }
            (Next::RunQueries, _) => {
                self.queries.is_catching_up = false;
                member.wake_queries();
                Ok(Bytes::new())
            }
            (_, Err(error)) => Err(read_error(error)),
            (Next::Query(encoded, ends_at), Ok(_)) => {
                let Some(from) = from else { return self.finish(now, ticket, None, member) };
                let interrupt = self.interrupt_of(from);
                return self.add_query(
                    now,
                    from.0,
                    Query { ticket, encoded, interrupt, ends_at },
                    member,
                );
            }
            (Next::Position, Ok(_)) => Ok(delivered(&member.cursor(&[], None).take())),
            (Next::Wait(after, mark, topic), Ok(_)) => {
                self.finish(now, ticket, None, member);
                let Some(from) = from else { return };
                let mut cursor = member.cursor(&topic, Some(after));
                cursor.require_mark(mark);
                for (id, number) in self.waiters.add(now, from, cursor, topic.len()) {
                    self.send(id, number, failed(&CallError::Busy), member);
                }
                return self.deliver_to(now, from.0, member);
            }
            (Next::Propose(command), Ok(_)) => {
                let until = pending.deadline.min(now.after(micros(AGREEMENT_WAIT)));
                return self.propose_when_agreed(now, (ticket, command, until), member);
            }
        };
        self.finish(now, ticket, Some(result), member);
    }

    /// Ends old waiters and queries, retries the commands that came early, announces the address of this
    /// member, and tells the connections those of all members.
    pub fn tick(&mut self, now: Time, member: &mut impl PortMember) {
        self.reclaim_budget(now, member);
        self.tick_queries(now, member);
        self.deliver(now, member);
        for early in std::mem::take(&mut self.early) {
            self.propose_when_agreed(now, early, member);
        }
        let ((id, _), members) = (member.ids(), member.members());
        if let Some(me) = members.members.get(&id).filter(|me| me.kind != MemberKind::Witness)
            && let Some(peer_address) = me.address.clone()
            && !self.is_announcing
        {
            let address = member.client_address(&peer_address);
            let own = ClientAddress { member: id.0, peer_address, address };
            if member.announced(id).as_ref() != Some(&own) {
                self.is_announcing = true;
                let deadline = now.after(micros(ANNOUNCE_WAIT));
                let pending = Pending { from: None, bytes: 0, deadline, next: Next::EndAnnouncing };
                let ticket = Ticket(self.pending.insert(pending));
                member.request(ticket, Some(Entry::Announce(own).encode()), deadline);
            }
        }
        let addresses = addresses(member);
        if addresses != self.addresses || member.lineage() != self.lineage {
            self.lineage = member.lineage();
            self.addresses = addresses;
            let welcome = self.welcome(member);
            let served = self.connections.iter_mut().filter(|(_, it)| it.stage == Stage::Serving);
            served.for_each(|(id, it)| it.send(*id, WELCOME, welcome.clone(), member));
        }
    }

    fn request_bytes_max(&self) -> usize {
        self.limits.command_bytes_max.saturating_sub(Entry::HEADER_BYTES_MAX)
    }

    fn greet(&mut self, id: u64, hello: &Frame, member: &mut impl PortMember) {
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
                let welcome = self.welcome(member);
                let connection = self.connections.get_mut(&id).expect("it has sent a hello");
                connection.stage = Stage::Serving;
                return connection.send(id, WELCOME, welcome, member);
            }
        };
        self.refuse(id, WELCOME, refusal, member);
    }

    fn served(&self) -> usize {
        self.connections.values().filter(|it| it.stage == Stage::Serving).count()
    }

    fn welcome(&self, member: &impl PortMember) -> Bytes {
        let (id, leader) = member.ids();
        let welcome = Welcome {
            member: id.0,
            leader: leader.map(|leader| leader.0),
            members: addresses(member),
            request_bytes_max: self.request_bytes_max(),
            session_timeout: self.limits.session_timeout,
            checks_marks: true,
            is_elsewhere: false,
            identity: member.lineage().map(Into::into),
            interrupts_queries: true,
        };
        succeeded(&welcome).expect("it has numbers and texts")
    }

    /// Sends an error, and ends the connection.
    fn refuse(&mut self, id: u64, number: u32, error: CallError, member: &mut impl PortMember) {
        let connection = self.connections.get_mut(&id).expect("it has sent a frame");
        connection.send(id, number, failed(&error), member);
        connection.stage = Stage::Refused(error);
    }

    fn begin(
        &mut self,
        now: Time,
        id: u64,
        number: u32,
        body: &Bytes,
        member: &mut impl PortMember,
    ) {
        let request = Request::decode(body);
        if let Some((Request::Cancel, _)) = request {
            return self.interrupt_of((id, number)).raise();
        }

        let planned = self.plan(now, request, body, member);
        let units = self.units(body.len());
        let connection = self.connections.get_mut(&id).expect("it has sent a frame");
        match planned {
            Err(error) => connection.send(id, number, failed(&error), member),
            Ok((entry, next, wait)) => {
                let (bytes, deadline) = (body.len(), now.after(micros(wait.min(WAIT_MAX))));
                connection.window.add(bytes);
                if let Next::Query(..) = next {
                    connection.queries.insert(number, Interrupt::default());
                }
                self.pending_units += units;
                let pending = Pending { from: Some((id, number)), bytes, deadline, next };
                member.request(Ticket(self.pending.insert(pending)), entry, deadline);
            }
        }
    }

    /// The interrupt of a query of an open connection. That of an answered query has no effect.
    fn interrupt_of(&self, (id, number): (u64, u32)) -> Interrupt {
        self.connections[&id].queries.get(&number).cloned().unwrap_or_default()
    }

    /// Returns the request to the member, the step that follows, and the time limit.
    fn plan(
        &self,
        now: Time,
        request: Option<(Request<'_>, Duration)>,
        body: &Bytes,
        member: &impl PortMember,
    ) -> Result<(Option<Bytes>, Next, Duration), CallError> {
        if self.pending_units + self.units(body.len()) > self.limits.pending_max as usize {
            return Err(CallError::Busy);
        }
        let unknown = || CallError::Invalid("the member does not know this kind of request".into());
        let (request, wait) = request.ok_or_else(unknown)?;
        let value = body.slice_ref(request.value());
        Ok(match request {
            Request::Query(_) => (None, Next::Query(value, Time(u64::MAX)), wait),
            Request::TimedQuery(limit, _) => {
                (None, Next::Query(value, now.after(micros(limit))), wait)
            }
            Request::Cancel => unreachable!("it needs no plan"),
            Request::Position => (None, Next::Position, wait),
            Request::Wait(after, mark, _) => (None, Next::Wait(after, mark, value), wait),
            Request::Call(origin, _) => {
                let command = member.admit(value, origin)?;
                match command.entry(member.agreed()) {
                    Ok(entry) if !command.prefers_newer(member.agreed()) => {
                        (Some(entry), Next::Reply, wait)
                    }
                    // This member may be behind, or the members may have started just now.
                    _ => (None, Next::Propose(command), wait),
                }
            }
            Request::Open | Request::OpenPlain => {
                let open = Entry::Open {
                    timeout_us: micros(self.limits.session_timeout),
                    sessions_max: self.limits.sessions_max,
                    makes_room: true,
                    is_plain: request == Request::OpenPlain,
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
        member: &mut impl PortMember,
    ) {
        match command.entry(member.agreed()) {
            Ok(entry) => member.request(ticket, Some(entry), self.pending[ticket.0].deadline),
            Err(_) if now.after(micros(TICK_INTERVAL)) < until => {
                self.early.push((ticket, command, until));
            }
            Err(error) => self.finish(now, ticket, Some(Err(error)), member),
        }
    }

    /// Ends a request. It has no result yet if it has become a waiter.
    fn finish(
        &mut self,
        now: Time,
        ticket: Ticket,
        result: Option<Result<Bytes, CallError>>,
        member: &mut impl PortMember,
    ) {
        let Pending { from, bytes, .. } = self.pending.remove(ticket.0);
        let Some((id, number)) = from else { return };
        self.pending_units -= self.units(bytes);
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.queries.remove(&number);
            let result = result.map(|result| result.unwrap_or_else(|error| failed(&error)));
            connection.window.remove(bytes, result.as_ref().map_or(0, Bytes::len));
            if let Some(result) = result {
                connection.send(id, number, result, member);
            }
            self.read_on(now, id, member);
        }
    }

    fn send(&mut self, id: u64, number: u32, result: Bytes, member: &mut impl PortMember) {
        self.connections.entry(id).and_modify(|it| it.send(id, number, result, member));
    }
}

impl Connection {
    fn has_room(&self, budget: &Budget) -> bool {
        !matches!(self.stage, Stage::Refused(_))
            && self.window.has_room(self.output.bytes())
            && !(self.output.is_long() && budget.is_half_full())
    }

    fn send(&mut self, id: u64, number: u32, result: Bytes, member: &mut impl PortMember) {
        if self.output.bytes() == 0 {
            member.wake(id);
        }
        self.output.push(number, result);
    }
}

fn too_large(what: &str, result: &Bytes) -> Option<String> {
    let bytes_max = wire::RESULT_BYTES_MAX;
    (result.len() > bytes_max).then(|| format!("its {what} has more than {bytes_max} bytes"))
}

fn delivered(delivery: &Delivery) -> Bytes {
    succeeded(delivery).expect("it has a number and bytes")
}

/// The members that listen for clients, with their addresses.
fn addresses(member: &impl PortMember) -> Vec<(u64, String)> {
    let current = member.members().members.into_iter().filter_map(|(id, peer)| {
        let known = member.announced(id)?;
        (peer.address? == known.peer_address).then_some((id.0, known.address))
    });
    current.collect()
}
