//! The client ports of typed members, and the connections to them.
//!
//! A connection carries bytes in order, in pieces of any size. While faults occur, it may break, or
//! fall silent without either side being told.

use crate::clients::remote_app::RemoteApp;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{Phase, Pipe, PortEvent, RemoteEvent, SimEvent, ToNode};
use crate::engine::network::Process;
use crate::random::Random;
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Time};
use driftless_node::{Answer, ClientRequest, Event, Members, Node, RequestToken};
use driftless_typed::CallError;
use driftless_typed::internal::{
    Admitted, ClientAddress, Cursor, Host, Limits, Origin, Port, Stage, TICK_INTERVAL, Ticket,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Wake;

/// The ports of the running processes.
pub(super) struct Ports<'a, M: StateMachine> {
    pub(super) app: Box<dyn RemoteApp<M> + 'a>,
    /// Decides about the connections and about the calls of the clients.
    pub(super) random: Random,
    limits: Limits,
    open: BTreeMap<Process, SimPort>,
}

/// The port of one process.
struct SimPort {
    port: Port,
    /// The client of each connection of the port, with that client's number for it.
    connections: BTreeMap<u64, Pipe>,
    tickets: BTreeMap<RequestToken, Ticket>,
    has_events: Arc<HasEvents>,
}

/// Whether clients that wait at a port have events.
#[derive(Default)]
struct HasEvents(AtomicBool);

impl Wake for HasEvents {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

struct SimHost<'a, M: StateMachine> {
    id: NodeId,
    node: &'a Node,
    reader: M::Reader,
    app: &'a dyn RemoteApp<M>,
    requests: Vec<(Ticket, Option<Bytes>, Time)>,
    woken: Vec<u64>,
}

impl<M: StateMachine> Host for SimHost<'_, M> {
    fn ids(&self) -> (NodeId, Option<NodeId>) {
        (self.id, self.node.status().leader)
    }

    fn members(&self) -> Members {
        self.node.members()
    }

    fn agreed(&self) -> Versions {
        self.node.agreed_versions()
    }

    fn announced(&self, member: NodeId) -> Option<ClientAddress> {
        self.app.announced(&self.reader, member)
    }

    fn client_address(&self, _: &str) -> String {
        self.id.to_string()
    }

    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError> {
        self.app.admit(&command, origin)
    }

    fn answer(&self, _: Bytes) -> Result<Bytes, CallError> {
        self.app.count_steps(&self.reader)
    }

    fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor {
        self.app.cursor(&self.reader, topic, after)
    }

    fn request(&mut self, ticket: Ticket, entry: Option<Bytes>, deadline: Time) {
        self.requests.push((ticket, entry, deadline));
    }

    fn wake(&mut self, connection: u64) {
        self.woken.push(connection);
    }
}

impl<'a, M: StateMachine> Ports<'a, M> {
    pub(super) fn new(app: Box<dyn RemoteApp<M> + 'a>, random: Random, limits: Limits) -> Self {
        Self { app, random, limits, open: BTreeMap::new() }
    }
}

impl<M: StateMachine> Ports<'_, M> {
    /// Opens the port of a process that has started.
    pub(super) fn open_port(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        let (connections, tickets, has_events) = Default::default();
        let port = Port::new(self.limits, Arc::<HasEvents>::clone(&has_events).into());
        self.open.insert(process, SimPort { port, connections, tickets, has_events });
        cluster.after(0, SimEvent::Node(process, ToNode::Port(PortEvent::Tick)));
    }

    /// A process has ended. Its clients learn of it, unless its machine has lost power.
    pub(super) fn close_port(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        let Some(port) = self.open.remove(&process) else {
            return;
        };
        for mut pipe in port.connections.into_values() {
            self.send_to_client(cluster, &mut pipe, Bytes::new());
        }
    }

    /// The state machine of a process has changed, which may have woken its port.
    pub(super) fn wake_port(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        let port = self.open.get(&process);
        if port.is_some_and(|port| port.has_events.0.swap(false, Relaxed)) {
            cluster.after(1, SimEvent::Node(process, ToNode::Port(PortEvent::HasEvents)));
        }
    }

    pub(super) fn on_port_event(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        event: PortEvent,
    ) {
        if matches!(event, PortEvent::Tick) {
            let tick = SimEvent::Node(process, ToNode::Port(PortEvent::Tick));
            cluster.after(TICK_INTERVAL.as_micros() as u64, tick);
        }
        let member = &cluster.members[&process.member];
        let (now, running) = (member.clock.at(cluster.now), member.running.as_ref());
        let Some(running) = running else { return };
        let Some(mut sim) = self.open.remove(&process) else { return };
        self.app.observe_agreement(running.node.agreed_versions());
        let mut host = SimHost {
            id: process.member,
            node: &running.node,
            reader: running.machine.reader(),
            app: &*self.app,
            requests: Vec::new(),
            woken: Vec::new(),
        };
        match event {
            PortEvent::Tick => sim.port.tick(now, &mut host),
            PortEvent::HasEvents => sim.port.deliver(now, &mut host),
            PortEvent::Answered(ticket, answer) => {
                sim.port.answered(now, ticket, answer, &mut host);
            }
            PortEvent::Arrives(pipe, bytes) => {
                let known = sim.connections.iter().find(|(_, it)| it.number == pipe.number);
                let id = known.map_or_else(|| sim.port.open(), |(id, _)| *id);
                sim.connections.entry(id).or_insert(Pipe { busy_until: Some(0), ..pipe });
                sim.port.received(now, id, &bytes, &mut host);
                if bytes.is_empty() {
                    sim.port.close(id);
                    sim.connections.remove(&id);
                }
            }
        }
        let mut outputs = Vec::new();
        while let Some(id) = host.woken.pop() {
            let output = sim.port.take_output(now, id, &mut host);
            if !output.is_empty() {
                host.woken.push(id);
                outputs.push((id, Bytes::from(output)));
                if matches!(sim.port.stage(id), Stage::Refused(_)) {
                    outputs.push((id, Bytes::new()));
                }
            }
        }
        let requests = host.requests;
        for (id, output) in outputs {
            let pipe = sim.connections.get_mut(&id).expect("only open connections have output");
            self.send_to_client(cluster, pipe, output);
        }
        for (ticket, entry, deadline) in requests {
            let token = cluster.new_token();
            sim.tickets.insert(token, ticket);
            if let Some(command) = &entry {
                cluster.invariants.command_requested(command);
            }
            let request = entry.map_or(ClientRequest::Read { token, deadline }, |command| {
                ClientRequest::Propose { token, command, deadline }
            });
            cluster.after(1, SimEvent::Node(process, ToNode::Event(Event::Client(request))));
        }
        self.open.insert(process, sim);
    }

    /// Whether a request belongs to a port.
    pub(super) fn is_of_port(&self, token: RequestToken) -> bool {
        self.open.values().any(|port| port.tickets.contains_key(&token))
    }

    /// Passes the answer of a node to its port, if the port has asked.
    pub(super) fn on_port_answer(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> bool {
        let port = self.open.get_mut(&process);
        let Some(ticket) = port.and_then(|port| port.tickets.remove(&token)) else { return false };
        let answer = match answer {
            Answer::Applied { reply, .. } => Ok(reply.clone()),
            Answer::Refused(error) => Err(*error),
            _ => Ok(Bytes::new()),
        };
        cluster
            .after(1, SimEvent::Node(process, ToNode::Port(PortEvent::Answered(ticket, answer))));
        true
    }

    fn send_to_client(&mut self, cluster: &mut Cluster<'_, M>, pipe: &mut Pipe, bytes: Bytes) {
        for (at, piece) in self.carry(cluster, pipe, bytes) {
            cluster.at(at, RemoteEvent::Arrives(*pipe, piece));
        }
    }

    /// The pieces in which bytes arrive, with their times. An empty one closes the connection.
    pub(super) fn carry(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        pipe: &mut Pipe,
        mut bytes: Bytes,
    ) -> Vec<(WorldTime, Bytes)> {
        let (now, has_faults) = (cluster.now, cluster.phase == Phase::Faults);
        let random = &mut self.random;
        let mut pieces = Vec::new();
        while let Some(busy_until) = pipe.busy_until {
            let delay_us = if has_faults && random.chance(1, 100) { 3_000_000 } else { 500 };
            let at = now.max(busy_until + 1) + random.below(delay_us);
            let piece = match random.below(100) {
                0 if has_faults => {
                    pipe.busy_until = None;
                    break;
                }
                1..3 if has_faults => Bytes::new(),
                3..20 if bytes.len() > 1 => {
                    bytes.split_to(1 + random.below(bytes.len() as u64) as usize)
                }
                _ => std::mem::take(&mut bytes),
            };
            pipe.busy_until = (!piece.is_empty()).then_some(at);
            pieces.push((at, piece));
            if bytes.is_empty() {
                break;
            }
        }
        pieces
    }
}
