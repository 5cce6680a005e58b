//! Simulated clients. Each sends one request at a time, to any member, and records the
//! request, the answer and their times.

pub(crate) mod application;
pub(crate) mod emitted;
pub(crate) mod leader_requests;
pub(crate) mod ports;
pub(crate) mod remote_clients;

use crate::engine::clock::WorldTime;
use crate::engine::network::Process;
use crate::history::OperationId;
use crate::observer::Observation;
use crate::plan::Plan;
use crate::plan::Sabotage;
use crate::property::{Breach, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::{Ask, Request, Workload};
use crate::world::PendingRequests;
use crate::world::{ModelInput, Phase, SimEvent, ToNode, World};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Index, NodeId, Role};
use driftless_node::{Answer, ClientRequest, Event, RequestError, RequestToken};
use std::collections::BTreeMap;

/// A client.
#[derive(Debug)]
pub(crate) struct Client {
    number: u64,
    /// The member that receives its requests, unless that one is not running.
    target: NodeId,
    pending_request: Option<RequestToken>,
}

impl Client {
    pub(crate) fn new(number: u64, members: u64) -> Self {
        Self { number, target: NodeId(1 + number % members), pending_request: None }
    }
}

/// A request without an answer yet.
#[derive(Debug)]
pub(crate) struct PendingRequest<I, O> {
    /// The client; `None` for the final requests of a run.
    client: Option<usize>,
    operation: OperationId,
    input: I,
    is_read: bool,
    receiver: Process,
    sent_at: WorldTime,
    /// The highest commit index of all members at the time of the request.
    committed: Index,
    /// The node's answer, on its way to the client.
    answer: Option<ClientOutcome<O>>,
}

/// An answer, as the client receives it.
#[derive(Debug)]
enum ClientOutcome<O> {
    Output(O),
    Refused,
    Unknown,
}

/// The clients of the cluster and their requests.
pub(crate) struct Clients<M: StateMachine, W: Workload<M>> {
    pub(crate) all: Vec<Client>,
    pub(crate) random: Random,
    /// Requests without an answer.
    pub(crate) pending: PendingRequests<M, W>,
    last_token: u64,
    /// Members that have not been sent the last requests.
    pub(crate) final_request_targets: Vec<NodeId>,
}

impl<M: StateMachine, W: Workload<M>> Clients<M, W> {
    pub(crate) fn new(plan: &Plan, random: Random) -> Self {
        Self {
            all: (0..plan.clients).map(|number| Client::new(number, plan.members)).collect(),
            random,
            pending: BTreeMap::new(),
            last_token: 0,
            final_request_targets: Vec::new(),
        }
    }

    /// A token for a new request of a client or the operator.
    pub(crate) fn new_token(&mut self) -> RequestToken {
        self.last_token += 1;
        RequestToken(self.last_token)
    }
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    pub(crate) fn send_client_request(&mut self, number: usize) {
        if self.phase >= Phase::Converging || self.clients.all[number].pending_request.is_some() {
            return;
        }
        let random = self.clients.random.chance(1, 5);
        let member = if random { self.random_member() } else { self.clients.all[number].target };
        let answers = !self.cluster.witnesses.contains(&member);
        let Some(receiver) = self.members[&member].process().filter(|_| answers) else {
            // No process listens there: the next request goes to another member.
            self.clients.all[number].target = self.random_member();
            self.schedule_client_request(number);
            return;
        };
        let request = self.workload.next(&mut self.clients.random);
        let token = self.send_request(Some(number), receiver, request);
        self.clients.all[number].pending_request = Some(token);
    }

    /// A random member, for the next request of a client.
    fn random_member(&mut self) -> NodeId {
        let members: Vec<NodeId> = self.current_members().collect();
        self.clients.random.pick(&members).copied().unwrap_or(NodeId(1))
    }

    /// Sends a request to a member and records it in the history.
    fn send_request(
        &mut self,
        client: Option<usize>,
        receiver: Process,
        request: Request<ModelInput<M, W>>,
    ) -> RequestToken {
        let token = self.clients.new_token();
        let Request { input, ask } = request;
        let number =
            client.map_or(1_000 + receiver.member.0, |client| self.clients.all[client].number);
        self.log(|| format!("client {number} sends to member {}: {input:?}", receiver.member));
        if self.observing.is_some() {
            let (token, client, member) = (token.0, number, receiver.member);
            let text = format!("{input:?}");
            self.observe(Observation::Request { token, client, member, text });
        }
        let operation = self.history.invoke(number, input.clone(), self.now * 1_000);
        let member = self.members.get_mut(&receiver.member).expect("a member of this world");
        let deadline = member.clock.at(self.now).after(self.plan.patience_us);
        let is_read = matches!(ask, Ask::Read);
        let request = match ask {
            Ask::Command(command) => {
                self.invariants.command_requested(&command);
                ClientRequest::Propose { token, command, deadline }
            }
            Ask::Read => ClientRequest::Read { token, deadline },
        };
        let committed = self.invariants.commit_index();
        let sent_at = self.now;
        let answer = None;
        let pending = PendingRequest {
            client,
            operation,
            input,
            is_read,
            receiver,
            sent_at,
            committed,
            answer,
        };
        self.clients.pending.insert(token, pending);
        let travel_us = self.clients.random.between(20, 500);
        let event = ToNode::Event(Event::Client(request));
        self.after(travel_us, SimEvent::Node(receiver, event));
        // A paused member answers late; the client gives up after this time.
        let timeout_us = self.plan.patience_us * 3 + 1_000_000;
        self.after(timeout_us, SimEvent::ClientTimeout(token));
        token
    }

    fn schedule_client_request(&mut self, number: usize) {
        let think_us = self.clients.random.below(self.plan.think_us_max + 1);
        self.after(think_us, SimEvent::NextClientRequest(number));
    }

    /// A request reaches its member. Returns whether to pass it to the node.
    pub(crate) fn on_request_arrival(&mut self, request: &ClientRequest) -> Result<bool, Breach> {
        let token = request.token();
        if self.operator.requests.contains_key(&token)
            || self.leader_requests.contains(token)
            || self.is_of_port(token)
        {
            return Ok(true);
        }
        let Some(pending) = self.clients.pending.get(&token) else { return Ok(false) };
        if self.plan.sabotage == Some(Sabotage::ReadWithoutBarrier) && pending.is_read {
            self.on_answer(pending.receiver, token, Answer::ReadReady)?;
            return Ok(false);
        }
        if pending.is_read && self.plan.lease_drift_ppm.is_some() {
            let member = &self.members[&pending.receiver.member];
            let raft = member.running.as_ref().map(|running| running.node.raft());
            let leads = raft.filter(|raft| raft.role() == Role::Leader);
            let has_lease = leads.map(|raft| raft.has_lease(member.clock.at(self.now)));
            match has_lease {
                Some(true) => self.count(Situation::LeaseRead),
                Some(false) => self.count(Situation::LeaseExpired),
                None => {}
            }
        }
        Ok(true)
    }

    /// A node answers a request.
    pub(crate) fn on_answer(
        &mut self,
        process: Process,
        token: RequestToken,
        answer: Answer,
    ) -> Result<(), Breach> {
        if self.on_operator_answer(process, token, &answer)?
            || self.on_leader_answer(process, token, &answer)?
            || self.on_port_answer(process, token, &answer)
        {
            return Ok(());
        }
        if let Some((_, number)) = self.application_requests.remove(&token) {
            self.on_application_answer(process, number, answer);
            return Ok(());
        }
        let member = &self.members[&process.member];
        let running = member.running.as_ref().expect("the process is running");
        let status = running.node.status();
        let Some(pending) = self.clients.pending.get(&token) else {
            // Its client has given up waiting.
            return Ok(());
        };
        ensure!(
            pending.receiver == process && pending.answer.is_none(),
            AnsweredOnce,
            "member {} answers {token:?} once more: {answer:?}",
            process.member
        );
        // A member that differs stays so if no majority agrees.
        let is_corrupt = matches!(answer, Answer::Refused(RequestError::Corrupt));
        let answer_text = match &answer {
            Answer::Refused(error) => error.to_string(),
            _ => String::new(),
        };
        let outcome = match answer {
            Answer::Applied { position, reply } => {
                let check = self.invariants.check_acknowledged(process.member, position);
                self.enforce(check, ())?;
                match self.workload.output(&pending.input, &reply) {
                    Ok(output) => ClientOutcome::Output(output),
                    Err(why) => {
                        ensure!(false, Linearizable, "no reply to {:?}: {why}", pending.input);
                        ClientOutcome::Unknown
                    }
                }
            }
            Answer::ReadReady => {
                let fresh = check_read_freshness(process, status.applied_index, pending.committed);
                if self.plan.sabotage != Some(Sabotage::ReadWithoutBarrier) {
                    self.enforce(fresh, ())?;
                }
                ClientOutcome::Output(self.workload.read(&pending.input, &running.machine.reader()))
            }
            Answer::Changed | Answer::Transferred | Answer::Replied(_) => {
                ensure!(false, AnsweredOnce, "{:?} has an answer of the wrong kind", pending.input);
                ClientOutcome::Unknown
            }
            Answer::Refused(
                RequestError::TimedOut
                | RequestError::Stopped
                | RequestError::ReplyLost
                | RequestError::SessionLost,
            ) => ClientOutcome::Unknown,
            Answer::Refused(error) => {
                match error {
                    RequestError::DiskFull => self.report.count(Situation::RefusedDiskFull),
                    RequestError::Busy => self.report.count(Situation::RefusedBusy),
                    _ => {}
                }
                ClientOutcome::Refused
            }
        };
        ensure!(
            pending.client.is_some() || matches!(outcome, ClientOutcome::Output(_)) || is_corrupt,
            Liveness,
            "all faults are over and member {} does not execute {:?}: {answer_text}",
            process.member,
            pending.input
        );
        if matches!(outcome, ClientOutcome::Output(_)) && member.disk_is_full {
            match pending.is_read {
                true => self.report.count(Situation::ReadOnFullDisk),
                false if status.low_space => self.report.count(Situation::FreedOnFullDisk),
                false => {}
            }
        }
        let leads = status.role == Role::Leader;
        let situation = match (&outcome, pending.is_read) {
            (ClientOutcome::Output(_), true) => Situation::ReadServed,
            (ClientOutcome::Output(_), false) => Situation::Acknowledged,
            (ClientOutcome::Refused, _) => Situation::RefusedCleanly,
            (ClientOutcome::Unknown, _) => Situation::UnknownOutcome,
        };
        self.report.count(situation);
        match situation {
            Situation::ReadServed if !leads => self.report.count(Situation::FollowerRead),
            Situation::Acknowledged if !leads => self.report.count(Situation::Forwarded),
            _ => {}
        }
        if self.has_event_log() || self.observing.is_some() {
            let number =
                pending.client.map_or(1_000 + process.member.0, |c| self.clients.all[c].number);
            let outcome = match &outcome {
                ClientOutcome::Output(output) => format!("{output:?}"),
                ClientOutcome::Refused => format!("refused, {answer_text}"),
                ClientOutcome::Unknown => "outcome unknown".to_owned(),
            };
            let member = process.member;
            self.log(|| format!("member {member} answers client {number}: {outcome}"));
            self.observe(Observation::Answer { token: token.0, text: outcome });
        }
        self.clients.pending.get_mut(&token).expect("it is pending").answer = Some(outcome);
        let travel_us = self.clients.random.between(20, 500);
        self.after(travel_us, SimEvent::AnswerArrives(token));
        Ok(())
    }

    pub(crate) fn on_answer_arrival(&mut self, token: RequestToken) {
        let Some(PendingRequest { client, operation, answer: Some(outcome), .. }) =
            self.clients.pending.remove(&token)
        else {
            return;
        };
        match outcome {
            ClientOutcome::Output(output) => {
                self.history.respond(operation, output, self.now * 1_000);
            }
            ClientOutcome::Refused => self.history.refuse(operation),
            ClientOutcome::Unknown => {}
        }
        self.continue_client(client);
    }

    pub(crate) fn on_client_timeout(&mut self, token: RequestToken) -> Result<(), Breach> {
        let Some(pending) = self.clients.pending.remove(&token) else { return Ok(()) };
        ensure!(
            pending.client.is_some(),
            Liveness,
            "all faults are over and member {} does not answer {:?}",
            pending.receiver.member,
            pending.input
        );
        let responsive_since =
            self.responsive_since(pending.receiver).filter(|_| pending.answer.is_none());
        ensure!(
            responsive_since.is_none_or(|since| since > pending.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer {:?} by its deadline",
            pending.receiver.member,
            pending.input
        );
        self.count(Situation::UnknownOutcome);
        if self.observing.is_some() {
            self.observe(Observation::Answer { token: token.0, text: "no answer".to_owned() });
        }
        self.continue_client(pending.client);
        Ok(())
    }

    /// The time since which the process has been running without a pause.
    pub(crate) fn responsive_since(&self, process: Process) -> Option<WorldTime> {
        let running = self.members[&process.member].running.as_ref()?;
        (running.process == process && !running.paused).then_some(running.responsive_since)
    }

    fn continue_client(&mut self, client: Option<usize>) {
        if let Some(number) = client {
            self.clients.all[number].pending_request = None;
            self.schedule_client_request(number);
        }
    }

    /// The process ended: its clients lose their connections.
    pub(crate) fn disconnect_clients(&mut self, process: Process) {
        let lost: Vec<RequestToken> = self
            .clients
            .pending
            .iter()
            .filter(|(_, pending)| pending.receiver == process && pending.answer.is_none())
            .map(|(token, _)| *token)
            .collect();
        self.drop_operator_requests(process);
        self.close_port(process);
        self.application_requests.retain(|_, (receiver, _)| *receiver != process);
        for token in lost {
            let notices_us = self.clients.random.between(20, 2_000);
            self.after(notices_us, SimEvent::ClientTimeout(token));
        }
    }

    /// Sends a member the final reads of the workload, and one more write.
    pub(crate) fn send_final_requests(&mut self, id: NodeId) {
        let Some(process) = self.members[&id].process() else { return };
        for input in self.workload.last_reads() {
            self.send_request(None, process, Request { input, ask: Ask::Read });
        }
        let write = (0..1_000).find_map(|_| {
            let request = self.workload.next(&mut self.clients.random);
            matches!(request.ask, Ask::Command(_)).then_some(request)
        });
        if let Some(request) = write {
            self.send_request(None, process, request);
        }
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
