//! Runs the application of a workload on each member, and passes on its requests.

use crate::application::{AskResult, Host};
use crate::cluster::Cluster;
use crate::engine::event::{Phase, SimEvent, ToProcess};
use crate::engine::network::Replica;
use crate::erased::AnyWorkload;
use crate::property::{Breach, Property};
use crate::workload::Ask;
use driftless_node::raft::Role;
use driftless_node::{Answer, ClientRequest, Node, RequestToken};
use std::collections::BTreeMap;

/// The pending requests of the applications, each with its replica and its number.
#[derive(Default)]
pub(super) struct Applications {
    requests: BTreeMap<RequestToken, (Replica, u64)>,
    /// The results that each application has not seen.
    results: BTreeMap<Replica, Vec<(u64, AskResult)>>,
}

impl Applications {
    /// The replica ended: its requests are lost.
    pub(super) fn drop_requests(&mut self, replica: Replica) {
        self.requests.retain(|_, (receiver, _)| *receiver != replica);
        self.results.remove(&replica);
    }

    /// Runs the application of a replica, and returns its requests with their numbers.
    pub(super) fn run_application(
        &mut self,
        cluster: &mut Cluster<'_>,
        workload: &mut dyn AnyWorkload,
        replica: Replica,
    ) -> Result<Vec<(u64, Ask)>, Breach> {
        let id = replica.process.member;
        let Some(status) = cluster.node(replica).map(Node::status) else { return Ok(Vec::new()) };
        schedule_application(cluster, workload, replica);
        let is_busy =
            cluster.has_load(replica.group) || cluster.lasting.busy_groups.contains(&replica.group);
        if !is_busy || cluster.witnesses.contains(&id) {
            return Ok(Vec::new());
        }
        let (now, clock) = (cluster.now, cluster.members[&id].clock);

        let reader = cluster.reader(replica);
        let input = Host {
            member: id,
            run: replica.process.run,
            now_us: clock.at(now).0,
            world_us: now,
            leading_term: (status.role == Role::Leader).then_some(status.term.0),
            reader: &reader,
            results: self.results.remove(&replica).unwrap_or_default(),
        };
        workload
            .run_application(input)
            .map_err(|why| Breach::new(Property::Machine, format!("member {id}: {why}")))
    }

    /// Records a request of the application, and returns it as a request to the node.
    pub(super) fn submit_ask(
        &mut self,
        cluster: &mut Cluster<'_>,
        replica: Replica,
        number: u64,
        ask: Ask,
    ) -> ClientRequest {
        let deadline = cluster.members[&replica.process.member]
            .clock
            .at(cluster.now)
            .after(cluster.scenario.patience_us);
        let token = cluster.new_token();
        let request = match ask {
            Ask::Command(command) => {
                cluster.checker(replica.group).command_requested(&command);
                ClientRequest::Propose { token, command, deadline }
            }
            Ask::Read => ClientRequest::Read { token, deadline },
        };
        self.requests.insert(token, (replica, number));
        request
    }

    /// Keeps the result of a request until the application runs again. Returns false if no application has
    /// sent the request.
    pub(super) fn on_application_answer(&mut self, token: RequestToken, answer: &Answer) -> bool {
        let Some((replica, number)) = self.requests.remove(&token) else { return false };
        let result = match answer {
            Answer::Applied { reply, .. } => AskResult::Applied(reply.clone()),
            Answer::ReadReady => AskResult::ReadReady,
            _ => AskResult::Failed,
        };
        self.results.entry(replica).or_default().push((number, result));
        true
    }
}

/// Schedules the next turn of the application, if the workload has an application.
pub(super) fn schedule_application(
    cluster: &mut Cluster<'_>,
    workload: &mut dyn AnyWorkload,
    replica: Replica,
) {
    if let Some(interval_us) = workload.application_interval_us()
        && (cluster.has_load(replica.group) || cluster.phase == Phase::Outage)
    {
        cluster.after(
            interval_us,
            SimEvent::Process(replica.process, ToProcess::Application(replica.group)),
        );
    }
}
