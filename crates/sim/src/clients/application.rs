//! The application on each member: background work of a workload that runs beside the state machine,
//! with the member's own clock.

use crate::engine::network::Process;
use crate::property::{Breach, Property};
use crate::workload::{Ask, Workload};
use crate::world::{Phase, SimEvent, ToNode, World};
use bytes::Bytes;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{NodeId, Role};
use driftless_node::{Answer, ClientRequest, Event};

/// The information that the application on a member has when it runs.
#[derive(Debug)]
pub struct Host<'a, R> {
    /// The member.
    pub member: NodeId,
    /// The number of its process. A new process has lost the memory of the previous one.
    pub run: u64,
    /// The time on the member's clock, in microseconds.
    pub now_us: u64,
    /// The time of the simulation, for checks only: a real application does not know it.
    pub world_us: u64,
    /// The current term, if the member is a leader or a deposed leader that has not detected it
    /// yet.
    pub leading_term: Option<u64>,
    /// Reads the state machine.
    pub reader: &'a R,
    /// The results of earlier requests, by their numbers.
    pub results: Vec<(u64, AskResult)>,
}

/// The result of a request of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AskResult {
    /// The command was applied, with this reply.
    Applied(Bytes),
    /// The state machine contains everything that was acknowledged before the request.
    ReadReady,
    /// The request was refused, or its result is unknown.
    Failed,
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Schedules the next turn of the application, if there is one.
    pub(crate) fn schedule_application(&mut self, process: Process) {
        if let Some(interval_us) = self.workload.application_interval_us()
            && self.phase < Phase::Converging
        {
            self.after(interval_us, SimEvent::Node(process, ToNode::Application));
        }
    }

    pub(crate) fn run_application(&mut self, process: Process) -> Result<(), Breach> {
        let id = process.member;
        self.schedule_application(process);
        if self.phase >= Phase::Converging || self.cluster.witnesses.contains(&id) {
            return Ok(());
        }
        let (now, clock) = (self.now, self.members[&id].clock);
        let deadline = clock.at(now).after(self.plan.patience_us);
        let running = self.running(process);
        let status = running.node.status();
        let reader = running.machine.reader();
        let host = Host {
            member: id,
            run: process.run,
            now_us: clock.at(now).0,
            world_us: now,
            leading_term: (status.role == Role::Leader).then_some(status.term.0),
            reader: &reader,
            results: std::mem::take(&mut running.results),
        };
        let asks = self
            .workload
            .run_application(host)
            .map_err(|why| Breach(Property::Machine, format!("member {id}: {why}")))?;
        for (number, ask) in asks {
            let token = self.clients.new_token();
            let request = match ask {
                Ask::Command(command) => {
                    self.invariants.command_requested(&command);
                    ClientRequest::Propose { token, command, deadline }
                }
                Ask::Read => ClientRequest::Read { token, deadline },
            };
            self.application_requests.insert(token, (process, number));
            self.handle(process, Event::Client(request))?;
            if !self.is_running(process) {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Keeps the result of a request until the application runs again.
    pub(crate) fn on_application_answer(&mut self, process: Process, number: u64, answer: Answer) {
        let result = match answer {
            Answer::Applied { reply, .. } => AskResult::Applied(reply),
            Answer::ReadReady => AskResult::ReadReady,
            _ => AskResult::Failed,
        };
        self.running(process).results.push((number, result));
    }
}
