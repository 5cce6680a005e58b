//! The client ports of the typed members of one group. A single member opens its port when it starts. A host
//! has a port only while clients have streams to the group.
//!
//! In some runs without the default options, the ports have a small budget, and some clients are greedy: their queries
//! run long and have large answers. They read slowly, or freeze and keep their connections open for ever.

use crate::clients::pipes::carry;
use crate::clients::streams::Streams;
use crate::cluster::Cluster;
use crate::cluster::running::Running;
use crate::erased::{AnyReader, RemoteApp};
use crate::stall::Stall;
use driftless_host::{Metadata, host_of};
use driftless_typed::Query;

use crate::engine::event::{Phase, Pipe, PortEvent, RemoteEvent, SimEvent, ToProcess};
use crate::engine::network::{End, Process, Replica};
use crate::property::Breach;
use crate::random::Random;
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::raft::{GroupId, NodeId, Time};
use driftless_node::{Answer, ClientRequest, Lineage, Members, Node, RequestToken};
use driftless_typed::{
    Admitted, Budget, CallError, ClientAddress, Cursor, Limits, Origin, Port, PortMember,
    Provisional, Stage, TICK_INTERVAL, Ticket,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::Wake;

/// The number of greedy clients, which have the first indexes.
pub(super) const GREEDY: usize = 2;
const SMALL_BUDGET_BYTES: usize = 16 << 10;
/// The size of the answers of greedy clients.
const ANSWER_BYTES: usize = 48 << 10;
/// Beyond the budget, a port may hold one answer, and the small results of the requests in progress.
const HELD_BYTES_MAX: usize = SMALL_BUDGET_BYTES + ANSWER_BYTES + (24 << 10);

/// The ports of the running processes.
pub(super) struct Ports<'a> {
    pub(super) group: GroupId,
    pub(super) app: Box<dyn RemoteApp + 'a>,
    /// Decides about the connections and about the calls of the clients.
    pub(super) random: Random,
    limits: Limits,
    pub(super) has_greedy_clients: bool,
    /// Whether the application has large replies, for which [`HELD_BYTES_MAX`] does not hold.
    has_large_replies: bool,
    open: BTreeMap<Process, SimPort>,
    /// The number of ports that each process has closed.
    generations: BTreeMap<Process, u64>,
}

/// The port of one process.
struct SimPort {
    port: Port,
    /// The client of each connection of the port, with that client's number for it.
    connections: BTreeMap<u64, Pipe>,
    tickets: BTreeMap<RequestToken, Ticket>,
    has_events: Arc<HasEvents>,
    budget: Arc<Budget>,
    /// The connections whose last output is not read yet.
    writing: BTreeSet<u64>,
    /// The numbers of the pipes that are frozen, or that the port has closed.
    deaf: BTreeSet<u64>,
    /// The answer of the query that runs.
    running_query: Option<Provisional<Bytes>>,
}

/// Whether clients that wait at a port have events.
#[derive(Default)]
struct HasEvents(AtomicBool);

impl Wake for HasEvents {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

/// The member, as its port sees it during one call.
struct Member<'a> {
    id: NodeId,
    /// The metadata of its host, which has the addresses for clients.
    metadata: Option<&'a Metadata>,
    node: &'a Node,
    reader: AnyReader,
    app: &'a dyn RemoteApp,
    requests: Vec<(Ticket, Option<Bytes>, Time)>,
    woken: Vec<u64>,
    has_queries: bool,
    ended: Vec<u64>,
}

impl PortMember for Member<'_> {
    fn ids(&self) -> (NodeId, Option<NodeId>) {
        (self.id, self.node.status().leader)
    }

    fn members(&self) -> Members {
        self.node.members()
    }

    fn lineage(&self) -> Option<Lineage> {
        self.metadata.is_none().then(|| self.node.lineage())
    }

    fn agreed(&self) -> Versions {
        self.node.agreed_versions()
    }

    fn announced(&self, member: NodeId) -> Option<ClientAddress> {
        let Some(metadata) = self.metadata else {
            return self.app.announced(&self.reader, member);
        };
        let peer_address = self.node.members().members.remove(&member)?.address?;
        let address =
            metadata.read(|state| state.client_address(host_of(member)).map(str::to_owned))?;
        Some(ClientAddress { member: member.0, peer_address, address })
    }

    fn client_address(&self, _: &str) -> String {
        host_of(self.id).0.to_string()
    }

    fn admit(&self, command: Bytes, origin: Origin) -> Result<Admitted, CallError> {
        self.app.admit(&command, origin)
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

    fn wake_queries(&mut self) {
        self.has_queries = true;
    }

    fn is_answering(&self) -> bool {
        true
    }

    fn hang_up(&mut self, connection: u64) {
        self.ended.push(connection);
    }
}

/// The results of one turn of a port.
#[derive(Default)]
struct Work {
    /// The bytes for each connection, in order. No bytes mean that the port closes it.
    outputs: Vec<(u64, Vec<u8>)>,
    /// Events for the port, each with its delay in microseconds.
    later: Vec<(u64, PortEvent)>,
}

impl SimPort {
    /// Writes to the connections, and begins a query. `greed` decides how greedy clients behave.
    fn work(&mut self, now: Time, member: &mut Member<'_>, mut greed: Option<&mut Random>) -> Work {
        let mut work = Work::default();
        while member.has_queries || !member.woken.is_empty() {
            if std::mem::take(&mut member.has_queries) {
                self.begin_query(now, member, greed.as_deref_mut(), &mut work);
            }
            if let Some(id) = member.woken.pop()
                && !self.writing.contains(&id)
            {
                self.write_to(id, now, member, greed.as_deref_mut(), &mut work);
            }
        }
        work
    }

    /// The query of a greedy client is not empty. It runs for long, and has a large answer.
    fn begin_query(
        &mut self,
        now: Time,
        member: &mut Member<'_>,
        greed: Option<&mut Random>,
        work: &mut Work,
    ) {
        let Some(Query { ticket, encoded: query, .. }) = self.port.next_query(now, member) else {
            return;
        };

        self.running_query = Some(member.app.count_steps(&member.reader).map(|answer| {
            let mut answer = Vec::from(answer);
            answer.resize(answer.len().max(query.len() * ANSWER_BYTES), 0);
            answer.into()
        }));
        let takes_us = match greed {
            Some(random) if !query.is_empty() => random.below(200_000),
            _ => 1,
        };
        work.later.push((takes_us, PortEvent::QueryDone(ticket)));
    }

    fn write_to(
        &mut self,
        id: u64,
        now: Time,
        member: &mut Member<'_>,
        greed: Option<&mut Random>,
        work: &mut Work,
    ) {
        let output = self.port.take_output(now, id, member);
        if output.is_empty() {
            return;
        }

        let pipe = self.connections[&id];
        let per_mille = match greed {
            Some(random) if pipe.client < GREEDY => Some(random.below(1_000)),
            _ => None,
        };
        match per_mille {
            // The client never reads again.
            Some(0) => {
                self.writing.insert(id);
                self.deaf.insert(pipe.number);
            }
            // The client reads slowly.
            Some(delay_ms @ 1..20) => {
                self.writing.insert(id);
                work.later.push((delay_ms * 1_000, PortEvent::Written(id)));
            }
            // The write ends at once, so the port may have more.
            _ => member.woken.push(id),
        }

        // The network gets the pieces that follow each other together.
        match work.outputs.last_mut() {
            Some((last, before)) if *last == id && !before.is_empty() => {
                before.extend_from_slice(&output);
            }
            _ => work.outputs.push((id, output.into())),
        }
        if matches!(self.port.stage(id), Some((Stage::Refused(_), _))) {
            work.outputs.push((id, Vec::new()));
        }
    }
}

impl<'a> Ports<'a> {
    pub(super) fn new(
        group: GroupId,
        app: Box<dyn RemoteApp + 'a>,
        mut random: Random,
        limits: Limits,
        has_default_options: bool,
    ) -> Self {
        // One frozen client fills half of the small budget, and then delays all queries for 30 s.
        let has_greedy_clients = random.chance(1, 3) && !has_default_options;
        Self {
            group,
            generations: BTreeMap::new(),
            app,
            random,
            limits,
            has_greedy_clients,
            has_large_replies: false,
            open: BTreeMap::new(),
        }
    }
}

impl Ports<'_> {
    /// An event for the current port of a process.
    pub(super) fn event(&self, process: Process, event: PortEvent) -> SimEvent {
        let generation = self.generation(process);
        SimEvent::Process(process, ToProcess::Port { group: self.group, generation, event })
    }

    pub(super) fn generation(&self, process: Process) -> u64 {
        self.generations.get(&process).copied().unwrap_or(0)
    }

    /// Opens the port of a process, unless it is open.
    pub(super) fn open_port(&mut self, cluster: &mut Cluster<'_>, process: Process) {
        if self.open.contains_key(&process) {
            return;
        }
        let (connections, tickets, has_events, writing, deaf, running_query) = Default::default();
        let budget =
            Budget::new(if self.has_greedy_clients { SMALL_BUDGET_BYTES } else { Budget::BYTES });
        let waker = Arc::<HasEvents>::clone(&has_events).into();
        let port = Port::new(self.limits, budget.clone(), waker);
        let port = SimPort {
            port,
            connections,
            tickets,
            has_events,
            budget,
            writing,
            deaf,
            running_query,
        };
        self.open.insert(process, port);
        cluster.after(0, self.event(process, PortEvent::Tick));
    }

    /// Closes the port of a process. Its clients learn of it, unless its machine has lost power.
    pub(super) fn close_port(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        process: Process,
    ) {
        let Some(port) = self.open.remove(&process) else {
            return;
        };
        *self.generations.entry(process).or_default() += 1;
        for mut pipe in port.connections.into_values() {
            self.send_to_client(cluster, streams, &mut pipe, Bytes::new());
        }
    }

    /// The state machine of a process has changed, which may have woken its port.
    pub(super) fn wake_port(&mut self, cluster: &mut Cluster<'_>, process: Process) {
        let port = self.open.get(&process);
        if port.is_some_and(|port| port.has_events.0.swap(false, Relaxed)) {
            cluster.after(1, self.event(process, PortEvent::HasEvents));
        }
    }

    /// Commands wait while a query runs, and while the budget is full.
    pub(super) fn blocks_apply(&self, process: Process) -> bool {
        self.open
            .get(&process)
            .is_some_and(|port| port.running_query.is_some() || port.budget.is_full())
    }

    pub(super) fn on_port_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        process: Process,
        event: PortEvent,
    ) -> Result<(), Breach> {
        if matches!(event, PortEvent::Tick) {
            if cluster.has_hosts() && self.open[&process].connections.is_empty() {
                self.close_port(cluster, streams, process);
                return Ok(());
            }
            let tick = self.event(process, PortEvent::Tick);
            cluster.after(TICK_INTERVAL.as_micros() as u64, tick);
        }
        let replica = Replica { process, group: self.group };
        let now = cluster.members[&process.member].clock.at(cluster.now);
        let host = cluster.members[&process.member].running.as_ref().and_then(Running::as_host);
        let Some(node) = cluster.node(replica) else { return Ok(()) };
        let Some(mut sim) = self.open.remove(&process) else { return Ok(()) };
        self.app.observe_agreement(node.agreed_versions());
        let mut member = Member {
            id: node.raft().id(),
            metadata: host.map(|host| host.core.metadata()),
            node,
            reader: cluster.reader(replica),
            app: &*self.app,
            requests: Vec::new(),
            woken: Vec::new(),
            has_queries: false,
            ended: Vec::new(),
        };
        match event {
            PortEvent::Tick => sim.port.tick(now, &mut member),
            PortEvent::HasEvents => sim.port.deliver(now, &mut member),
            PortEvent::Answered(ticket, answer) => {
                sim.budget.release(answer.as_ref().map_or(0, Bytes::len));
                sim.port.answered(now, ticket, answer, &mut member);
            }
            PortEvent::Written(id) => member.woken.extend(sim.writing.take(&id)),
            PortEvent::QueryDone(ticket) => {
                let answer = sim.running_query.take().expect("the query has begun");
                member.has_queries = true;
                sim.port.query_done(now, ticket, answer.map(Ok), &mut member);
            }
            PortEvent::Arrives(pipe, _) if sim.deaf.contains(&pipe.number) => {}
            PortEvent::Arrives(pipe, bytes) => {
                let known = sim.connections.iter().find(|(_, it)| it.number == pipe.number);
                let id = known.map_or_else(|| sim.port.open(), |(id, _)| *id);
                sim.connections.entry(id).or_insert(Pipe { busy_until: Some(0), ..pipe });
                sim.port.received(now, id, &bytes, &mut member);
                if bytes.is_empty() {
                    sim.port.close(id);
                    sim.connections.remove(&id);
                }
            }
        }
        let may_be_greedy = self.has_greedy_clients && cluster.phase == Phase::Faults;
        let Work { outputs, later } =
            sim.work(now, &mut member, may_be_greedy.then_some(&mut self.random));
        let (requests, ended) = (member.requests, member.ended);
        for (id, output) in outputs.into_iter().chain(ended.iter().map(|id| (*id, Vec::new()))) {
            let pipe = sim.connections.get_mut(&id).expect("only open connections have output");
            self.send_to_client(cluster, streams, pipe, output.into());
        }
        sim.deaf
            .extend(ended.iter().filter_map(|id| sim.connections.remove(id)).map(|it| it.number));
        for (delay_us, event) in later {
            cluster.after(delay_us, self.event(process, event));
        }
        for (ticket, entry, deadline) in requests {
            let token = cluster.new_token();
            sim.tickets.insert(token, ticket);
            if let Some(command) = &entry {
                cluster.checker(self.group).command_requested(command);
            }
            let request = entry.map_or(ClientRequest::Read { token, deadline }, |command| {
                ClientRequest::Propose { token, command, deadline }
            });
            cluster.after(1, SimEvent::request(replica, request));
        }
        let (held, mut is_bounded) = (sim.budget.used(), false);
        self.open.insert(process, sim);
        self.app
            .with_events(&mut |it| is_bounded = it.topics.is_empty() && !self.has_large_replies);
        Stall::Resources.unless(held <= HELD_BYTES_MAX || !is_bounded, || {
            format!("a port holds {held} bytes, and its budget is {SMALL_BUDGET_BYTES}")
        })?;
        Ok(())
    }

    /// Whether a request belongs to a port.
    pub(super) fn is_of_port(&self, token: RequestToken) -> bool {
        self.open.values().any(|port| port.tickets.contains_key(&token))
    }

    /// Passes the answer of a node to its port, if the port has asked.
    pub(super) fn on_port_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> bool {
        let Some(port) = self.open.get_mut(&process) else { return false };
        let Some(ticket) = port.tickets.remove(&token) else { return false };
        let answer = match answer {
            Answer::Applied { reply, .. } => {
                self.has_large_replies |= reply.len() > 64;
                port.budget.charge(reply.len());
                Ok(reply.clone())
            }
            Answer::Refused(error) => Err(*error),
            _ => Ok(Bytes::new()),
        };
        cluster.after(1, self.event(process, PortEvent::Answered(ticket, answer)));
        true
    }

    fn send_to_client(
        &mut self,
        cluster: &mut Cluster<'_>,
        streams: &mut Streams,
        pipe: &mut Pipe,
        bytes: Bytes,
    ) {
        if cluster.has_hosts() {
            return streams.write(cluster, self.group, *pipe, End::Acceptor, &bytes);
        }
        for (at, piece) in carry(cluster, &mut self.random, pipe, bytes) {
            cluster.at(at, SimEvent::remote(self.group, RemoteEvent::Arrives(*pipe, piece)));
        }
    }
}
