//! All senders of requests except the operator: clients that call a node directly, the applications on
//! the members, and the remote clients of a typed state machine. Each kind checks the answers to its own
//! requests.

mod applications;
mod direct;
pub(crate) mod emitted;
mod leader_requests;
mod ports;
mod remote;
pub(crate) mod remote_app;

use crate::clients::applications::{Applications, run_application, schedule_application};
use crate::clients::direct::DirectClients;
use crate::clients::leader_requests::LeaderRequests;
use crate::clients::ports::Ports;
use crate::clients::remote::RemoteClients;
use crate::clients::remote_app::RemoteApp;
use crate::cluster::Cluster;
use crate::engine::event::{ClientEvent, PortEvent};
use crate::engine::network::Process;
use crate::plan::Plan;
use crate::property::Breach;
use crate::random::Random;
use crate::workload::{Ask, HistoryOf, Workload};
use bytes::Bytes;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Answer, ClientRequest, ReplyTo, RequestToken};

/// The workload, and all clients that run it.
pub(crate) struct Clients<'a, M: StateMachine, W: Workload<M>> {
    workload: W,
    direct: DirectClients<M, W>,
    applications: Applications,
    leader_requests: LeaderRequests,
    /// Only simulations of a typed state machine have remote clients.
    remote: Option<RemoteClients<'a, M>>,
}

impl<'a, M: StateMachine, W: Workload<M>> Clients<'a, M, W> {
    pub(crate) fn new(plan: &Plan, workload: W, random: Random) -> Self {
        Self {
            workload,
            direct: DirectClients::new(plan, random),
            applications: Applications::default(),
            leader_requests: LeaderRequests::new(plan.seed),
            remote: None,
        }
    }

    /// Gives each member a port, and adds clients for the ports.
    pub(crate) fn add_remote(&mut self, cluster: &mut Cluster<'_, M>, app: impl RemoteApp<M> + 'a) {
        self.remote = Some(RemoteClients::new(cluster, Box::new(app)));
    }

    pub(crate) fn workload(&mut self) -> &mut W {
        &mut self.workload
    }

    pub(crate) fn history(&self) -> &HistoryOf<M, W> {
        self.direct.history()
    }

    /// Lets the workload check the history.
    pub(crate) fn examine_history(&self) -> Result<(), String> {
        self.workload.examine_history(self.history())
    }

    /// The number of requests of direct clients that have no answer yet.
    pub(crate) fn pending_count(&self) -> usize {
        self.direct.pending_count()
    }

    /// Whether no client waits for an answer or an event.
    pub(crate) fn are_done(&self) -> bool {
        self.pending_count() == 0 && self.remote.iter().all(RemoteClients::are_done)
    }

    /// Schedules the first requests.
    pub(crate) fn begin(&mut self, cluster: &mut Cluster<'_, M>) {
        self.direct.schedule_first_requests(cluster);
        if cluster.plan.asks_leader {
            cluster.after(0, ClientEvent::AskLeader);
        }
    }

    pub(crate) fn on_event(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        event: ClientEvent,
    ) -> Result<(), Breach> {
        match event {
            ClientEvent::NextClientRequest(client) => {
                self.direct.send_client_request(cluster, &mut self.workload, client);
            }
            ClientEvent::AnswerArrives(token) => self.direct.on_answer_arrival(cluster, token),
            ClientEvent::ClientTimeout(token) => self.direct.on_client_timeout(cluster, token)?,
            ClientEvent::AskLeader => self.leader_requests.ask_leader(cluster),
            ClientEvent::LeaderRequestTimeout(token) => {
                self.leader_requests.on_timeout(cluster, token)?;
            }
            ClientEvent::Remote(event) => {
                let remote =
                    self.remote.as_mut().expect("only typed simulations have these events");
                remote.on_remote_event(cluster, event)?;
            }
        }
        Ok(())
    }

    /// A process has started: its application and its port start too.
    pub(crate) fn on_process_start(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        schedule_application(cluster, &mut self.workload, process);
        if let Some(ports) = self.ports() {
            ports.open_port(cluster, process);
        }
    }

    /// A process has ended: its clients lose their connections.
    pub(crate) fn on_process_end(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        if let Some(ports) = self.ports() {
            ports.close_port(cluster, process);
        }
        self.applications.drop_requests(process);
        self.direct.disconnect_clients(cluster, process);
    }

    /// The state machine of a process has changed.
    pub(crate) fn on_machine_change(&mut self, cluster: &mut Cluster<'_, M>, process: Process) {
        if let Some(ports) = self.ports() {
            ports.wake_port(cluster, process);
        }
    }

    pub(crate) fn on_port(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        event: PortEvent,
    ) -> Result<(), Breach> {
        self.ports().map_or(Ok(()), |ports| ports.on_port_event(cluster, process, event))
    }

    /// Postpones the batch of a process if its port makes it wait. Returns whether it does.
    pub(crate) fn delay_apply(&mut self, cluster: &mut Cluster<'_, M>, process: Process) -> bool {
        self.ports().is_some_and(|ports| ports.delay_apply(cluster, process))
    }

    /// A request reaches its member. Returns whether to pass it to the node.
    pub(crate) fn admit_request(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        request: &ClientRequest,
    ) -> Result<bool, Breach> {
        let token = request.token();
        Ok(self.leader_requests.contains(token)
            || self.ports().is_some_and(|ports| ports.is_of_port(token))
            || self.direct.on_request_arrival(cluster, &mut self.workload, request)?)
    }

    /// Passes the answer of a node to the client that has sent the request.
    pub(crate) fn pass_answer(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        token: RequestToken,
        answer: Answer,
    ) -> Result<(), Breach> {
        if self.leader_requests.on_leader_answer(cluster, process, token, &answer)?
            || self
                .ports()
                .is_some_and(|ports| ports.on_port_answer(cluster, process, token, &answer))
            || self.applications.on_application_answer(cluster, process, token, &answer)
        {
            return Ok(());
        }
        self.direct.on_answer(cluster, &mut self.workload, process, token, answer)
    }

    /// A leader passes the request of another member to its application.
    pub(crate) fn pass_request(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        request: Bytes,
        reply_to: ReplyTo,
    ) {
        self.leader_requests.reply_as_application(cluster, process, request, reply_to);
    }

    /// Runs the application of a process, and returns its requests with their numbers.
    pub(crate) fn application_turn(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
    ) -> Result<Vec<(u64, Ask)>, Breach> {
        run_application(cluster, &mut self.workload, process)
    }

    /// Records a request of an application, and returns it as a request to the node.
    pub(crate) fn application_request(
        &mut self,
        cluster: &mut Cluster<'_, M>,
        process: Process,
        number: u64,
        ask: Ask,
    ) -> ClientRequest {
        self.applications.submit_ask(cluster, process, number, ask)
    }

    /// Sends a member the final reads of the workload, and one more write.
    pub(crate) fn finish_with(&mut self, cluster: &mut Cluster<'_, M>, id: NodeId) {
        self.direct.send_final_requests(cluster, &mut self.workload, id);
    }

    fn ports(&mut self) -> Option<&mut Ports<'a, M>> {
        self.remote.as_mut().map(|remote| &mut remote.ports)
    }
}
