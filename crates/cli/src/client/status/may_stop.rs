//! `status --may-stop`: whether the others keep a quorum if a member stops.

use super::survey::{Survey, survey};
use crate::client::Connection;
use crate::failure::Failure;
use crate::output::{print, print_json};
use driftless_diagnosis::{Refusal, judge, may_stop};
use driftless_etcd_api::escape::escape_controls;
use driftless_etcd_client::Cluster;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(
    connection: &Connection,
    name: &str,
    wait: Duration,
) -> Result<(), Failure> {
    let (cluster, deadline) = (connection.cluster()?, Instant::now() + wait);
    let answer = loop {
        match ask(connection, &cluster, name).await {
            // A member that was just restarted may be the only endpoint.
            Ok(Err(Refusal { is_final: false, .. })) | Err(Failure::Unreachable(_))
                if Instant::now() < deadline =>
            {
                sleep(POLL_INTERVAL).await;
            }
            answer => break answer?.map_err(|refusal| refusal.reason),
        }
    };
    if connection.json {
        let reason = answer.as_ref().err();
        print_json(&json!({ "member": name, "may_stop": answer.is_ok(), "reason": reason }))?;
    } else {
        let line = match &answer {
            Ok(()) => format!("{name} may stop: the others have a quorum."),
            Err(reason) => format!("{name} must not stop: {reason}"),
        };
        print(&format!("{}\n", escape_controls(&line)))?;
    }
    answer.map_err(|_| Failure::Command(6))
}

/// The inner error says why the member must not stop.
async fn ask(
    connection: &Connection,
    cluster: &Cluster,
    name: &str,
) -> Result<Result<(), Refusal>, Failure> {
    let Survey { mut members, programs, strangers, .. } = survey(connection, cluster).await?;
    if let Some(stranger) = strangers.first() {
        return Err(Failure::new(format!(
            "status: {stranger} belongs to another cluster than the other endpoints, so it is unclear \
             which cluster is meant. Correct the endpoints"
        )));
    }
    let verdict = judge(&mut members, &programs);
    let mut named = members.iter().filter(|member| member.name == name || member.id == name);
    let (Some(member), None) = (named.next(), named.next()) else {
        return Err(Failure::new(format!(
            "status: {name:?} is not the name or the ID of exactly one member. `driftless member list` \
             shows them"
        )));
    };
    let problems: String =
        verdict.problems.iter().flat_map(|problem| [" ", &problem.text]).collect();
    let explain = |no: Refusal| Refusal { reason: format!("{}.{problems}", no.reason), ..no };
    Ok(may_stop(&members, member).map_err(explain))
}
