//! All senders of requests except the operator: clients that call a node directly, the applications on
//! the members, and the remote clients of a typed state machine. Each group has its own clients, and each
//! kind checks the answers to its own requests.

mod applications;
mod direct;
mod leader_requests;
mod pipes;
mod ports;
mod remote;
mod streams;

use crate::clients::applications::{Applications, schedule_application};
use crate::clients::direct::{DirectClients, Load};
use crate::clients::leader_requests::LeaderRequests;
use crate::clients::ports::Ports;
use crate::clients::remote::RemoteClients;
use crate::clients::streams::{Arrival, Streams};
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{ClientEvent, PortEvent, RemoteEvent, SimEvent, SocketEvent};
use crate::engine::network::{End, Process, Replica};
use crate::erased::Workloads;
use crate::property::{Breach, Check};
use crate::random::Random;
use crate::scenario::Scenario;
use crate::workload::Ask;
use bytes::Bytes;
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{Answer, ClientRequest, ReplyTo, RequestToken};
use std::collections::BTreeMap;

/// Only this many hosted groups have the clients of the scenario. The others have one client with long pauses.
const BUSY_GROUPS: usize = 3;

/// The workloads, and all clients that run them.
pub(crate) struct Clients<'a> {
    workloads: Workloads<'a>,
    /// A hosted group gets its clients when its first member starts.
    groups: BTreeMap<GroupId, GroupClients<'a>>,
    streams: Streams,
    random: Random,
}

struct GroupClients<'a> {
    is_busy: bool,
    direct: DirectClients,
    applications: Applications,
    leader_requests: LeaderRequests,
    remote: Option<RemoteClients<'a>>,
}

impl<'a> Clients<'a> {
    pub(crate) fn new(scenario: &Scenario, workloads: Workloads<'a>, random: Random) -> Self {
        Self { workloads, groups: BTreeMap::new(), streams: Streams::new(scenario), random }
    }

    pub(crate) fn workloads(&mut self) -> &mut Workloads<'a> {
        &mut self.workloads
    }

    /// Checks the history of each group, also of deleted groups.
    pub(crate) fn check_histories(&mut self, cluster: &Cluster<'_>) -> Check {
        for (group, clients) in &self.groups {
            let check = self.workloads.of(*group).check_history(clients.direct.history());
            cluster.in_group(*group, check)?;
        }
        Ok(())
    }

    /// The number of operations in all histories.
    pub(crate) fn operation_count(&self) -> usize {
        self.groups.values().map(|clients| clients.direct.history().operations().len()).sum()
    }

    /// The number of requests of direct clients that have no answer yet.
    pub(crate) fn pending_count(&self) -> usize {
        self.groups.values().map(|clients| clients.direct.pending_count()).sum()
    }

    /// The number of open streams between clients and hosts.
    pub(crate) fn stream_count(&self) -> usize {
        self.streams.open_count()
    }

    /// Whether no client waits for an answer or an event.
    pub(crate) fn are_done(&self, cluster: &Cluster<'_>) -> bool {
        let mut remote = self.groups.values().filter_map(|clients| clients.remote.as_ref());
        self.pending_count() == 0 && remote.all(|remote| remote.are_done(cluster))
    }

    /// Creates the clients of a group. Their direct requests wait for [`begin`](Self::begin).
    pub(crate) fn add_group(&mut self, cluster: &mut Cluster<'_>, group: GroupId) {
        let busy =
            self.groups.iter().filter(|(id, clients)| clients.is_busy && cluster.has_load(**id));
        let is_busy = busy.count() < BUSY_GROUPS && cluster.has_load(group);
        let scenario = &cluster.scenario;
        let load = if is_busy {
            Load { clients: scenario.clients, think_us_max: scenario.think_us_max }
        } else {
            Load { clients: 1, think_us_max: scenario.active_us }
        };
        // Each hosted group needs random sequences of its own.
        let seed = if cluster.has_hosts() { self.random.draw() } else { scenario.seed };
        let random = if cluster.has_hosts() { self.random.split() } else { self.random.clone() };
        let mut clients = GroupClients {
            is_busy,
            direct: DirectClients::new(group, scenario.members, load, random),
            applications: Applications::default(),
            leader_requests: LeaderRequests::new(group, seed),
            remote: None,
        };
        if is_busy && let Some(app) = self.workloads.take_remote_app(group) {
            clients.remote = Some(RemoteClients::new(cluster, &self.streams, group, seed, app));
        }
        self.groups.insert(group, clients);
    }

    /// Schedules the first requests to a group.
    pub(crate) fn begin(&mut self, cluster: &mut Cluster<'_>, group: GroupId) {
        let clients = self.group(group);
        clients.direct.schedule_first_requests(cluster);
        if cluster.scenario.asks_leader && clients.is_busy {
            cluster.after(0, SimEvent::Client(group, ClientEvent::AskLeader));
        }
    }

    pub(crate) fn on_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        group: GroupId,
        event: ClientEvent,
    ) -> Check {
        let clients = self.groups.get_mut(&group).expect("the group has clients");
        match event {
            ClientEvent::NextClientRequest(client) => {
                clients.direct.send_client_request(cluster, self.workloads.of(group), client);
            }
            ClientEvent::AnswerArrives(token) => clients.direct.on_answer_arrival(cluster, token),
            ClientEvent::ClientTimeout(token) => {
                clients.direct.on_client_timeout(cluster, self.workloads.of(group), token)?;
            }
            ClientEvent::AskLeader => clients.leader_requests.ask_leader(cluster),
            ClientEvent::LeaderRequestTimeout(token) => {
                clients.leader_requests.on_timeout(cluster, token)?;
            }
            ClientEvent::Remote(event) => {
                let remote =
                    clients.remote.as_mut().expect("only typed simulations have these events");
                remote.on_remote_event(cluster, &mut self.streams, event)?;
            }
        }
        Ok(())
    }

    /// Passes the bytes that have arrived on a connection with a host to their callers or ports.
    pub(crate) fn on_socket(&mut self, cluster: &mut Cluster<'_>, event: SocketEvent) -> Check {
        let end = event.end;
        for Arrival { replica, pipe, bytes } in self.streams.on_event(cluster, event)? {
            let Replica { process, group } = replica;
            let remote = self.groups.get_mut(&group).and_then(|clients| clients.remote.as_mut());
            let remote = remote.expect("only remote clients open streams");
            let streams = &mut self.streams;
            let check = match end {
                End::Dialer => {
                    remote.on_remote_event(cluster, streams, RemoteEvent::Arrives(pipe, bytes))
                }
                End::Acceptor if cluster.node(replica).is_none() => {
                    streams.write(cluster, group, pipe, end, &[]);
                    continue;
                }
                End::Acceptor => {
                    remote.ports.open_port(cluster, process);
                    remote.ports.on_port_event(
                        cluster,
                        streams,
                        process,
                        PortEvent::Arrives(pipe, bytes),
                    )
                }
            };
            check.map_err(|breach| breach.in_group(group))?;
        }
        Ok(())
    }

    /// A replica has started: its application starts too, and the port of a single member.
    pub(crate) fn on_replica_start(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        if !self.groups.contains_key(&replica.group) {
            self.add_group(cluster, replica.group);
            self.begin(cluster, replica.group);
        }
        schedule_application(cluster, self.workloads.of(replica.group), replica);
        if !cluster.has_hosts()
            && let Some(ports) = self.group(replica.group).ports()
        {
            ports.open_port(cluster, replica.process);
        }
    }

    /// A replica has ended: its clients lose their connections.
    pub(crate) fn on_replica_end(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        let clients = self.groups.get_mut(&replica.group).expect("the group has clients");
        if let Some(ports) = clients.ports() {
            ports.close_port(cluster, &mut self.streams, replica.process);
        }
        clients.applications.drop_requests(replica);
        clients.direct.disconnect_clients(cluster, replica);
    }

    /// A process has ended, with all of its replicas.
    pub(crate) fn on_process_end(&mut self, cluster: &mut Cluster<'_>, process: Process) {
        self.streams.on_process_end(cluster, process);
        for group in self.groups.keys().copied().collect::<Vec<_>>() {
            self.on_replica_end(cluster, Replica { process, group });
        }
    }

    /// The state machine of a replica may have changed, or its state may be confirmed now.
    pub(crate) fn on_machine_change(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        if let Some(ports) = self.groups.get_mut(&replica.group).and_then(GroupClients::ports) {
            ports.wake_port(cluster, replica.process);
        }
    }

    /// Passes an event to a port, unless that port was closed.
    pub(crate) fn on_port(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        generation: u64,
        event: PortEvent,
    ) -> Check {
        match self.groups.get_mut(&replica.group).and_then(GroupClients::ports) {
            Some(ports) if ports.generation(replica.process) == generation => {
                ports.on_port_event(cluster, &mut self.streams, replica.process, event)
            }
            _ => Ok(()),
        }
    }

    /// Whether the port of a replica makes its next batch wait.
    pub(crate) fn blocks_apply(&mut self, replica: Replica) -> bool {
        self.group(replica.group).ports().is_some_and(|ports| ports.blocks_apply(replica.process))
    }

    /// A request reaches its member. Returns whether to pass it to the node.
    pub(crate) fn admit_request(
        &mut self,
        cluster: &mut Cluster<'_>,
        group: GroupId,
        request: &ClientRequest,
    ) -> Result<bool, Breach> {
        let Some(clients) = self.groups.get_mut(&group) else { return Ok(false) };
        let token = request.token();
        Ok(clients.leader_requests.contains(token)
            || clients.ports().is_some_and(|ports| ports.is_of_port(token))
            || clients.direct.on_request_arrival(cluster, self.workloads.of(group), request)?)
    }

    /// Passes the answer of a node to the client that has sent the request.
    pub(crate) fn pass_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        token: RequestToken,
        answer: Answer,
    ) -> Check {
        let Replica { process, group } = replica;
        let Some(clients) = self.groups.get_mut(&group) else { return Ok(()) };
        if clients.leader_requests.on_leader_answer(cluster, process, token, &answer)?
            || clients
                .ports()
                .is_some_and(|ports| ports.on_port_answer(cluster, process, token, &answer))
            || clients.applications.on_application_answer(token, &answer)
        {
            return Ok(());
        }
        clients.direct.on_answer(cluster, self.workloads.of(group), replica, token, answer)
    }

    /// A leader passes the request of another member to its application.
    pub(crate) fn pass_request(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        request: Bytes,
        reply_to: ReplyTo,
    ) {
        let requests = &mut self.group(replica.group).leader_requests;
        requests.reply_as_application(cluster, replica.process, request, reply_to);
    }

    /// Runs the application of a replica, and returns its requests with their numbers.
    pub(crate) fn application_turn(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
    ) -> Result<Vec<(u64, Ask)>, Breach> {
        let clients = self.groups.get_mut(&replica.group).expect("the group has clients");
        clients.applications.run_application(cluster, self.workloads.of(replica.group), replica)
    }

    /// Records a request of an application, and returns it as a request to the node.
    pub(crate) fn application_request(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        number: u64,
        ask: Ask,
    ) -> ClientRequest {
        self.group(replica.group).applications.submit_ask(cluster, replica, number, ask)
    }

    /// Sends the replica of `group` in the process of `id` the final reads, and one more write.
    pub(crate) fn finish_with(&mut self, cluster: &mut Cluster<'_>, group: GroupId, id: NodeId) {
        let clients = self.groups.get_mut(&group).expect("the group has clients");
        clients.direct.send_final_requests(cluster, self.workloads.of(group), id);
    }

    /// Whether `replica` has served a write and a read that were sent since this time. Otherwise sends them.
    pub(crate) fn probe(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        since: WorldTime,
        timeout_us: u64,
    ) -> bool {
        let clients = self.groups.get_mut(&replica.group).expect("the group has clients");
        clients.direct.probe(cluster, self.workloads.of(replica.group), replica, since, timeout_us)
    }

    /// Whether each remote client of `group` has been served a command and a query that it has sent since this time.
    /// Otherwise it sends them in its next turn.
    pub(crate) fn probe_remotely(&mut self, group: GroupId, since: WorldTime) -> bool {
        let remote = self.groups.get_mut(&group).and_then(|clients| clients.remote.as_mut());
        remote.is_none_or(|remote| remote.probe(since))
    }

    /// When a remote client last got new addresses, because it knew no healthy voter.
    pub(crate) fn readdressed_at(&self) -> WorldTime {
        let remotes = self.groups.values().filter_map(|clients| clients.remote.as_ref());
        remotes.map(|remote| remote.readdressed_at).max().unwrap_or(0)
    }

    fn group(&mut self, group: GroupId) -> &mut GroupClients<'a> {
        self.groups.get_mut(&group).expect("the group has clients")
    }
}

impl<'a> GroupClients<'a> {
    fn ports(&mut self) -> Option<&mut Ports<'a>> {
        self.remote.as_mut().map(|remote| &mut remote.ports)
    }
}
