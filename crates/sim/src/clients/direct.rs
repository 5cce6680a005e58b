//! Clients that call a node directly. Each client sends one request at a time, to any member, and records
//! the request, the answer and their times.

use crate::cluster::Cluster;
use crate::describe::describe_answer;
use crate::engine::clock::WorldTime;
use crate::engine::event::{ClientEvent, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::erased::{AnyHistory, AnyWorkload, InputId, OutputId};
use crate::history::{History, OperationId};
use crate::observer::Observation;
use crate::property::{Breach, ensure};
use crate::random::Random;
use crate::scenario::Sabotage;
use crate::situation::Situation;
use crate::stall::Stall;
use crate::workload::{Ask, Request};
use driftless_node::raft::{GroupId, Index, NodeId, Role};
use driftless_node::{Answer, ClientRequest, Node, RequestError, RequestToken};
use std::collections::BTreeMap;

/// A client.
#[derive(Debug)]
struct Client {
    number: u64,
    /// The member that receives its requests, unless that member is not running.
    target: NodeId,
    pending_request: Option<RequestToken>,
}

impl Client {
    fn new(number: u64, members: u64) -> Self {
        Self { number, target: NodeId(1 + number % members), pending_request: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sender {
    Client(usize),
    /// The check of an outage, which repeats a failed request.
    Probe {
        timeout_us: u64,
    },
    /// The end of a run. These requests must succeed.
    Final,
}

/// A request without an answer yet.
struct PendingRequest {
    sender: Sender,
    operation: OperationId,
    input: InputId,
    is_read: bool,
    receiver: Replica,
    sent_at: WorldTime,
    /// The highest commit index of all members at the time of the request.
    committed: Index,
    /// The node's answer, on its way to the client.
    answer: Option<ClientOutcome>,
}

/// An answer, as the client receives it.
enum ClientOutcome {
    Output(OutputId),
    Refused,
    Unknown,
}

/// How much the direct clients of a group ask of it.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) clients: u64,
    /// Longest pause of a client between two requests.
    pub(super) think_us_max: u64,
}

/// The clients of one group, their requests, and the history that they record.
pub(super) struct DirectClients {
    group: GroupId,
    think_us_max: u64,
    all: Vec<Client>,
    random: Random,
    /// Requests without an answer.
    pending: BTreeMap<RequestToken, PendingRequest>,
    /// When the last successful probe was sent, by its replica and by whether it was a read.
    served_probes: BTreeMap<(Replica, bool), WorldTime>,
    history: AnyHistory,
}

impl DirectClients {
    pub(super) fn new(group: GroupId, members: u64, load: Load, random: Random) -> Self {
        let all = (0..load.clients).map(|number| Client::new(number, members)).collect();
        Self {
            group,
            think_us_max: load.think_us_max,
            all,
            random,
            pending: BTreeMap::new(),
            served_probes: BTreeMap::new(),
            history: History::new(),
        }
    }

    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn history(&self) -> &AnyHistory {
        &self.history
    }

    /// Schedules the first request of each client.
    pub(super) fn schedule_first_requests(&mut self, cluster: &mut Cluster<'_>) {
        for client in 0..self.all.len() {
            let at = self.random.below(cluster.scenario.election_timeout_us * 3);
            cluster.after(at, SimEvent::Client(self.group, ClientEvent::NextClientRequest(client)));
        }
    }

    pub(super) fn send_client_request(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        number: usize,
    ) {
        if !cluster.has_load(self.group) || self.all[number].pending_request.is_some() {
            return;
        }
        let random = self.random.chance(1, 5);
        let member = if random { self.random_member(cluster) } else { self.all[number].target };
        let answers = !cluster.witnesses.contains(&member);
        let Some(receiver) = cluster.replica_on(member, self.group).filter(|_| answers) else {
            // No process listens there: the next request goes to another member.
            self.all[number].target = self.random_member(cluster);
            self.schedule_client_request(cluster, number);
            return;
        };
        let request = workload.next(&mut self.random);
        let token = self.send_request(cluster, workload, Sender::Client(number), receiver, request);
        self.all[number].pending_request = Some(token);
    }

    /// A random member, for the next request of a client.
    fn random_member(&mut self, cluster: &mut Cluster<'_>) -> NodeId {
        let members: Vec<NodeId> = cluster.current_members().collect();
        self.random.pick(&members).copied().unwrap_or(NodeId(1))
    }

    /// Sends a request to a member and records it in the history.
    fn send_request(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &dyn AnyWorkload,
        sender: Sender,
        receiver: Replica,
        request: Request<InputId>,
    ) -> RequestToken {
        let token = cluster.new_token();
        let Request { input, ask } = request;
        let number = self.number_of(sender, receiver);
        let patience_us = match sender {
            Sender::Probe { timeout_us } => timeout_us,
            Sender::Client(_) | Sender::Final => cluster.scenario.patience_us,
        };
        cluster.log_about(receiver, |name| {
            format!("client {number} sends to {name}: {}", workload.describe_input(input))
        });
        if cluster.is_observed() {
            let (token, client, member) = (token.0, number, receiver.process.member);
            let text = workload.describe_input(input);
            cluster.observe(Observation::Request { token, client, member, text });
        }
        let operation = self.history.invoke(number, input, cluster.now * 1_000);
        let member =
            cluster.members.get_mut(&receiver.process.member).expect("a member of this world");
        let deadline = member.clock.at(cluster.now).after(patience_us);
        let is_read = matches!(ask, Ask::Read);
        let request = match ask {
            Ask::Command(command) => {
                cluster.checker(self.group).command_requested(&command);
                ClientRequest::Propose { token, command, deadline }
            }
            Ask::Read => ClientRequest::Read { token, deadline },
        };
        let committed = cluster.checker(self.group).commit_index();
        let sent_at = cluster.now;
        let answer = None;
        let pending = PendingRequest {
            sender,
            operation,
            input,
            is_read,
            receiver,
            sent_at,
            committed,
            answer,
        };
        self.pending.insert(token, pending);
        let travel_us = self.random.between(20, 500);

        cluster.after(travel_us, SimEvent::request(receiver, request));
        // A paused member answers late; the client gives up after this time.
        let timeout_us = patience_us * 3 + 1_000_000;
        cluster.after(timeout_us, SimEvent::Client(self.group, ClientEvent::ClientTimeout(token)));
        token
    }

    /// The client of a request in the history.
    fn number_of(&self, sender: Sender, receiver: Replica) -> u64 {
        match sender {
            Sender::Client(client) => self.all[client].number,
            Sender::Probe { .. } | Sender::Final => 1_000 + receiver.process.member.0,
        }
    }

    fn schedule_client_request(&mut self, cluster: &mut Cluster<'_>, number: usize) {
        let think_us = self.random.below(self.think_us_max + 1);
        cluster
            .after(think_us, SimEvent::Client(self.group, ClientEvent::NextClientRequest(number)));
    }

    /// A request reaches its member. Returns whether to pass it to the node.
    pub(super) fn on_request_arrival(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        request: &ClientRequest,
    ) -> Result<bool, Breach> {
        let token = request.token();
        let Some(pending) = self.pending.get(&token) else { return Ok(false) };
        if cluster.scenario.sabotage == Some(Sabotage::ReadWithoutBarrier) && pending.is_read {
            self.on_answer(cluster, workload, pending.receiver, token, Answer::ReadReady)?;
            return Ok(false);
        }
        if pending.is_read && cluster.scenario.lease_drift_ppm.is_some() {
            let member = &cluster.members[&pending.receiver.process.member];
            let raft = cluster.node(pending.receiver).map(Node::raft);
            let leads = raft.filter(|raft| raft.role() == Role::Leader);
            let has_lease = leads.map(|raft| raft.has_lease(member.clock.at(cluster.now)));
            match has_lease {
                Some(true) => cluster.count(Situation::LeaseRead),
                Some(false) => cluster.count(Situation::LeaseExpired),
                None => {}
            }
        }
        Ok(true)
    }

    /// A node answers a request.
    pub(super) fn on_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        replica: Replica,
        token: RequestToken,
        answer: Answer,
    ) -> Result<(), Breach> {
        let process = replica.process;
        // A host may have erased the member after this answer.
        let status = cluster.node(replica).map(Node::status);
        let Some(pending) = self.pending.get(&token) else {
            // Its client has given up waiting.
            return Ok(());
        };
        ensure!(
            pending.receiver == replica && pending.answer.is_none(),
            AnsweredOnce,
            "member {} answers a request once more, with {}",
            process.member,
            describe_answer(&answer)
        );
        let answer_text = match &answer {
            Answer::Refused(error) => error.to_string(),
            _ => String::new(),
        };
        let outcome = match answer {
            Answer::Applied { position, reply } => {
                let check =
                    cluster.checker(self.group).check_acknowledged(process.member, position);
                cluster.enforce(check, ())?;
                match workload.output(pending.input, &reply) {
                    Ok(output) => ClientOutcome::Output(output),
                    Err(why) => {
                        ensure!(
                            false,
                            Linearizable,
                            "no reply to {}: {why}",
                            workload.describe_input(pending.input)
                        );
                        ClientOutcome::Unknown
                    }
                }
            }
            Answer::ReadReady => {
                if let Some(status) = &status
                    && cluster.scenario.sabotage != Some(Sabotage::ReadWithoutBarrier)
                {
                    let fresh =
                        check_read_freshness(process, status.applied_index, pending.committed);
                    cluster.enforce(fresh, ())?;
                }
                ClientOutcome::Output(workload.read(pending.input, &cluster.reader(replica)))
            }
            Answer::Changed | Answer::Transferred | Answer::Replied(_) => {
                ensure!(
                    false,
                    AnsweredOnce,
                    "{} has an answer of the wrong kind",
                    workload.describe_input(pending.input)
                );
                ClientOutcome::Unknown
            }
            Answer::Refused(
                RequestError::TimedOut
                | RequestError::Stopped
                | RequestError::ReplyLost
                | RequestError::Unconfirmed
                | RequestError::SessionLost,
            ) => ClientOutcome::Unknown,
            Answer::Refused(error) => {
                match error {
                    RequestError::DiskFull => cluster.report.count(Situation::RefusedDiskFull),
                    RequestError::Busy => cluster.report.count(Situation::RefusedBusy),
                    _ => {}
                }
                ClientOutcome::Refused
            }
        };
        Stall::Client.unless(
            pending.sender != Sender::Final || matches!(outcome, ClientOutcome::Output(_)),
            || {
                format!(
                    "member {} does not execute {}: {answer_text}",
                    process.member,
                    workload.describe_input(pending.input)
                )
            },
        )?;
        if matches!(outcome, ClientOutcome::Output(_))
            && cluster.members[&process.member].disk_is_full
        {
            match pending.is_read {
                true => cluster.report.count(Situation::ReadOnFullDisk),
                false if status.as_ref().is_some_and(|status| status.low_space) => {
                    cluster.report.count(Situation::FreedOnFullDisk);
                }
                false => {}
            }
        }
        let leads = status.is_some_and(|status| status.role == Role::Leader);
        let situation = match (&outcome, pending.is_read) {
            (ClientOutcome::Output(_), true) => Situation::ReadServed,
            (ClientOutcome::Output(_), false) => Situation::Acknowledged,
            (ClientOutcome::Refused, _) => Situation::RefusedCleanly,
            (ClientOutcome::Unknown, _) => Situation::UnknownOutcome,
        };
        cluster.report.count(situation);
        match situation {
            Situation::ReadServed if !leads => cluster.report.count(Situation::FollowerRead),
            Situation::Acknowledged if !leads => cluster.report.count(Situation::Forwarded),
            _ => {}
        }
        if cluster.has_event_log() || cluster.is_observed() {
            let number = self.number_of(pending.sender, replica);
            let outcome = match &outcome {
                ClientOutcome::Output(output) => workload.describe_output(*output),
                ClientOutcome::Refused => format!("refused, {answer_text}"),
                ClientOutcome::Unknown => "outcome unknown".to_owned(),
            };
            cluster.log_about(replica, |name| format!("{name} answers client {number}: {outcome}"));
            cluster.observe(Observation::Answer { token: token.0, text: outcome });
        }
        self.pending.get_mut(&token).expect("it is pending").answer = Some(outcome);
        let travel_us = self.random.between(20, 500);
        cluster.after(travel_us, SimEvent::Client(self.group, ClientEvent::AnswerArrives(token)));
        Ok(())
    }

    pub(super) fn on_answer_arrival(&mut self, cluster: &mut Cluster<'_>, token: RequestToken) {
        let Some(PendingRequest {
            sender,
            operation,
            receiver,
            is_read,
            sent_at,
            answer: Some(outcome),
            ..
        }) = self.pending.remove(&token)
        else {
            return;
        };
        match outcome {
            ClientOutcome::Output(output) => {
                self.history.respond(operation, output, cluster.now * 1_000);
                if matches!(sender, Sender::Probe { .. }) {
                    cluster.count(Situation::ProbeServed);
                    self.served_probes.insert((receiver, is_read), sent_at);
                }
            }
            ClientOutcome::Refused => self.history.refuse(operation),
            ClientOutcome::Unknown => {}
        }
        self.continue_client(cluster, sender);
    }

    pub(super) fn on_client_timeout(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &dyn AnyWorkload,
        token: RequestToken,
    ) -> Result<(), Breach> {
        let Some(pending) = self.pending.remove(&token) else { return Ok(()) };
        Stall::Client.unless(pending.sender != Sender::Final, || {
            format!(
                "member {} does not answer {}",
                pending.receiver.process.member,
                workload.describe_input(pending.input)
            )
        })?;
        let responsive_since =
            cluster.responsive_since(pending.receiver).filter(|_| pending.answer.is_none());
        ensure!(
            responsive_since.is_none_or(|since| since > pending.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer {} by its deadline",
            pending.receiver.process.member,
            workload.describe_input(pending.input)
        );
        cluster.count(Situation::UnknownOutcome);
        if cluster.is_observed() {
            cluster.observe(Observation::Answer { token: token.0, text: "no answer".to_owned() });
        }
        self.continue_client(cluster, pending.sender);
        Ok(())
    }

    fn continue_client(&mut self, cluster: &mut Cluster<'_>, sender: Sender) {
        if let Sender::Client(number) = sender {
            self.all[number].pending_request = None;
            self.schedule_client_request(cluster, number);
        }
    }

    /// The replica ended: its clients lose their connections.
    pub(super) fn disconnect_clients(&mut self, cluster: &mut Cluster<'_>, replica: Replica) {
        let lost: Vec<RequestToken> = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.receiver == replica && pending.answer.is_none())
            .map(|(token, _)| *token)
            .collect();
        for token in lost {
            let notices_us = self.random.between(20, 2_000);
            cluster
                .after(notices_us, SimEvent::Client(self.group, ClientEvent::ClientTimeout(token)));
        }
    }

    /// Sends a member the final reads of the workload, and one more write.
    pub(super) fn send_final_requests(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        id: NodeId,
    ) {
        let Some(replica) = cluster.replica_on(id, self.group) else { return };
        for input in workload.last_reads() {
            self.send_request(
                cluster,
                workload,
                Sender::Final,
                replica,
                Request { input, ask: Ask::Read },
            );
        }
        if let Some(request) = self.next_write(workload) {
            self.send_request(cluster, workload, Sender::Final, replica, request);
        }
    }

    /// See [`Clients::probe`](super::Clients::probe). A replica has at most one write and one read at a time.
    pub(super) fn probe(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        replica: Replica,
        since: WorldTime,
        timeout_us: u64,
    ) -> bool {
        let mut has_served = true;
        for is_read in [false, true] {
            if self.served_probes.get(&(replica, is_read)).is_some_and(|sent_at| *sent_at >= since)
            {
                continue;
            }
            if self
                .pending
                .values()
                .filter(|pending| matches!(pending.sender, Sender::Probe { .. }))
                .any(|pending| pending.receiver == replica && pending.is_read == is_read)
            {
                has_served = false;
                continue;
            }
            let request = if is_read {
                workload.last_reads().pop().map(|input| Request { input, ask: Ask::Read })
            } else {
                self.next_write(workload)
            };
            if let Some(request) = request {
                self.send_request(
                    cluster,
                    workload,
                    Sender::Probe { timeout_us },
                    replica,
                    request,
                );
                has_served = false;
            }
        }
        has_served
    }

    /// `None` if the workload only reads.
    fn next_write(&mut self, workload: &mut dyn AnyWorkload) -> Option<Request<InputId>> {
        let mut requests = (0..1_000).map(|_| workload.next(&mut self.random));
        requests.find(|request| matches!(request.ask, Ask::Command(_)))
    }
}

/// A read must be served from a state that includes all that was committed when it was sent.
fn check_read_freshness(process: Process, applied: Index, committed: Index) -> Result<(), Breach> {
    ensure!(
        applied >= committed,
        ReadIsFresh,
        "member {} serves a read at {applied}, but {committed} was committed before the request",
        process.member
    );
    Ok(())
}
