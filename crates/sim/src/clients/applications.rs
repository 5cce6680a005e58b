//! Runs the application of a workload on each member, and passes on its requests.

use crate::application::{AskResult, Host};
use crate::cluster::Cluster;
use crate::engine::event::{Phase, SimEvent, ToNode};
use crate::engine::network::Process;
use crate::property::{Breach, Property};
use crate::workload::{Ask, Workload};
use driftless_node::machine::StateMachine;
use driftless_node::raft::Role;
use driftless_node::{Answer, ClientRequest, RequestToken};
use std::collections::BTreeMap;

/// The pending requests of the applications, each with its process and its number.
#[derive(Default)]
pub(super) struct Applications {
    requests: BTreeMap<RequestToken, (Process, u64)>,
}

impl Applications {
    /// The process ended: its requests are lost.
    pub(super) fn drop_requests(&mut self, process: Process) {
        self.requests.retain(|_, (receiver, _)| *receiver != process);
    }

    /// Records a request of the application, and returns it as a request to the node.
    pub(super) fn submit_ask(
        &mut self,
        cluster: &mut Cluster<'_, impl StateMachine>,
        process: Process,
        number: u64,
        ask: Ask,
    ) -> ClientRequest {
        let deadline =
            cluster.members[&process.member].clock.at(cluster.now).after(cluster.plan.patience_us);
        let token = cluster.new_token();
        let request = match ask {
            Ask::Command(command) => {
                cluster.invariants.command_requested(&command);
                ClientRequest::Propose { token, command, deadline }
            }
            Ask::Read => ClientRequest::Read { token, deadline },
        };
        self.requests.insert(token, (process, number));
        request
    }

    /// Keeps the result of a request until the application runs again. Returns false if no application has
    /// sent the request.
    pub(super) fn on_application_answer(
        &mut self,
        cluster: &mut Cluster<'_, impl StateMachine>,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> bool {
        let Some((_, number)) = self.requests.remove(&token) else { return false };
        let result = match answer {
            Answer::Applied { reply, .. } => AskResult::Applied(reply.clone()),
            Answer::ReadReady => AskResult::ReadReady,
            _ => AskResult::Failed,
        };
        cluster.running(process).results.push((number, result));
        true
    }
}

/// Schedules the next turn of the application, if the workload has an application.
pub(super) fn schedule_application<M: StateMachine>(
    cluster: &mut Cluster<'_, M>,
    workload: &mut impl Workload<M>,
    process: Process,
) {
    if let Some(interval_us) = workload.application_interval_us()
        && cluster.phase < Phase::Converging
    {
        cluster.after(interval_us, SimEvent::Node(process, ToNode::Application));
    }
}

/// Runs the application of a process, and returns its requests with their numbers.
pub(super) fn run_application<M: StateMachine>(
    cluster: &mut Cluster<'_, M>,
    workload: &mut impl Workload<M>,
    process: Process,
) -> Result<Vec<(u64, Ask)>, Breach> {
    let id = process.member;
    schedule_application(cluster, workload, process);
    if cluster.phase >= Phase::Converging || cluster.witnesses.contains(&id) {
        return Ok(Vec::new());
    }
    let (now, clock) = (cluster.now, cluster.members[&id].clock);

    let running = cluster.running(process);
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
    workload
        .run_application(host)
        .map_err(|why| Breach(Property::Machine, format!("member {id}: {why}")))
}
