//! `endpoint health`: the health check that Compose files and manifests for etcd run.

use super::Connection;
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::Subcommand;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{KvClient, MaintenanceClient};
use driftless_etcd_api::escape::escape_within_lines;
use driftless_etcd_client::Cluster;
use serde_json::json;
use std::time::Instant;
use tonic::Code;

/// Check members one by one, as etcdctl does
#[derive(Subcommand)]
pub(crate) enum EndpointCommand {
    /// Fail unless each endpoint answers a linearizable read, and no alarm is active
    Health(Connection),
}

pub(super) async fn run(
    EndpointCommand::Health(connection): EndpointCommand,
) -> Result<(), Failure> {
    let cluster = connection.cluster()?;
    // The default endpoints after the first are those of `driftless up`.
    let count = if connection.names_endpoints()? { usize::MAX } else { 1 };
    let (mut results, mut lines, mut is_healthy) = (Vec::new(), Vec::new(), true);
    for endpoint in cluster.endpoints().iter().take(count) {
        let began = Instant::now();
        let error = check(&cluster.only(endpoint)).await.err();
        let took = format!("{:?}", began.elapsed());
        lines.push(match &error {
            None => format!("{endpoint} is healthy: took = {took}\n"),
            Some(error) => format!("{endpoint} is unhealthy: {}\n", escape_within_lines(error)),
        });
        is_healthy &= error.is_none();
        results.push(json!({
            "endpoint": endpoint.to_string(), "health": error.is_none(), "took": took, "error": error,
        }));
    }
    if connection.json { print_json(&results) } else { print(&lines.concat()) }?;
    if is_healthy { Ok(()) } else { Err(Failure::new("unhealthy cluster")) }
}

async fn check(member: &Cluster) -> Result<(), String> {
    let alarms = member.read("health", async |channel| {
        let read = pb::RangeRequest { key: "health".into(), ..Default::default() };
        match KvClient::new(channel.clone()).range(member.request(read)).await {
            // A member refuses a user only after the quorum has confirmed its state.
            Err(status) if status.code() != Code::PermissionDenied => return Err(status),
            _ => {}
        }
        MaintenanceClient::new(channel).alarm(member.request(pb::AlarmRequest::default())).await
    });
    match alarms.await.map_err(|error| error.to_string())?.into_inner().alarms.first() {
        Some(alarm) => {
            Err(format!("the alarm {} is active", format!("{:?}", alarm.alarm()).to_uppercase()))
        }
        None => Ok(()),
    }
}
