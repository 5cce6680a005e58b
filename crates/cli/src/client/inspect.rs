//! `status` and `member list`.

use super::Connection;
use super::load::Load;
use crate::failure::Failure;
use crate::output::{Table, human_bytes, join_lines, print, print_json};
use clap::Args;
use driftless_api as pb;
use driftless_api::client::{ClusterClient, LoadClient, MaintenanceClient};
use driftless_client::Connector;
use driftless_client::{Cluster, Endpoint, accepts_connections, describe};
use serde_json::{Value, json};
use std::cell::Cell;
use std::io::ErrorKind;
use tokio::time::timeout;
use tonic::Status;

/// Show the state of each member, and the heaviest clients and keys
#[derive(Args)]
#[command(after_help = "\
Reads the member list from one member, and the state from each of them. The exit code is 1
if a member does not answer or knows no leader.

VERSION is the version of the etcd API. PROTOCOL and STORE are the versions that all members
use. If a member supports a newer one, it is shown too. It is used as soon as all members
support it.

CLIENT and KEYS show the load of the last minute: the heaviest clients, by the common name in their
certificate or their address, and the prefixes of their keys. TIME is the sum of the durations of their
requests.

Examples:
  driftless status
  driftless status --endpoints 10.0.0.1:2379 --json")]
pub(crate) struct StatusArguments {
    #[command(flatten)]
    connection: Connection,
}

/// List the members of the cluster
#[derive(Args)]
pub(crate) struct MembersArguments {
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn members(arguments: &MembersArguments) -> Result<(), Failure> {
    let members = member_list(&arguments.connection.cluster()?, "members").await?;
    if arguments.connection.json {
        let members: Vec<Value> = members.iter().map(member_json).collect();
        return print_json(&json!({ "members": members }));
    }
    let mut table = Table::new(["ID", "NAME", "KIND", "PEER URLS", "CLIENT URLS"]);
    for member in members {
        let kind = kind(&member).to_owned();
        table.row([
            format!("{:x}", member.id),
            if member.name.is_empty() { "(not started yet)".to_owned() } else { member.name },
            kind,
            member.peer_urls.join(","),
            member.client_urls.join(","),
        ]);
    }
    print(&table.render(""))
}

const NO_ADDRESS: &str = "it has not published a client URL";

/// The state of one member, or why it is unknown.
struct MemberStatus {
    member: pb::Member,
    endpoint: String,
    status: Result<ReportedStatus, String>,
    load: pb::LoadResponse,
}

enum ReportedStatus {
    Status(Box<pb::StatusResponse>),
    /// A witness, which has no address for clients. The text describes what is known.
    Witness(&'static str),
}

pub(super) async fn status(arguments: &StatusArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let members = member_list(&cluster, "status").await?;
    let query =
        |member| tokio::spawn(query(member, cluster.connector().clone(), cluster.timeout()));
    let queries: Vec<_> = members.into_iter().map(query).collect();
    let mut statuses = Vec::with_capacity(queries.len());
    for answer in queries {
        statuses.push(answer.await.map_err(|error| Failure::new(error.to_string()))?);
    }
    let load = Load::of(statuses.iter().map(|status| &status.load));
    if arguments.connection.json {
        let members: Vec<Value> = statuses.iter().map(status_json).collect();
        let (clients, prefixes) = (load.clients_json(), load.prefixes_json());
        print_json(&json!({ "members": members, "clients": clients, "prefixes": prefixes }))?;
    } else {
        print(&(status_table(&statuses).render("") + &load.text()))?;
    }
    status_errors(&statuses).map_or(Ok(()), |errors| Err(Failure::new(errors)))
}

pub(super) async fn member_list(cluster: &Cluster, what: &str) -> Result<Vec<pb::Member>, Failure> {
    // Not linearizable: this command must work without a leader.
    let request = pb::MemberListRequest { linearizable: false };
    // A witness knows the members, but not their addresses for clients.
    let from_witness = Cell::new(None);
    let answer = cluster
        .read(what, async |channel| {
            let answer = ClusterClient::new(channel).member_list(cluster.request(request)).await?;
            let answer = answer.into_inner();
            let responder = answer.header.as_ref().map(|header| header.member_id);
            let itself = answer.members.iter().find(|member| Some(member.id) == responder);
            if itself.is_some_and(is_witness) {
                from_witness.set(Some(answer.members));
                return Err(Status::unavailable("it is a witness"));
            }
            Ok(answer.members)
        })
        .await;
    let mut members = match (answer, from_witness.take()) {
        (Ok(members), _) | (Err(_), Some(members)) => members,
        (Err(error), None) => return Err(error.into()),
    };
    // They are sorted by ID, which is not useful for people.
    members.sort_by(|a, b| a.name.cmp(&b.name).then(a.id.cmp(&b.id)));
    Ok(members)
}

async fn query(
    member: pb::Member,
    connector: Connector,
    max_wait: std::time::Duration,
) -> MemberStatus {
    let mut endpoint = String::new();
    if is_witness(&member) {
        let status = probe_witness(&member, max_wait).await.map(ReportedStatus::Witness);
        return MemberStatus { member, endpoint, status, load: pb::LoadResponse::default() };
    }
    let mut status = Err(NO_ADDRESS.to_owned());
    for url in &member.client_urls {
        endpoint.clone_from(url);
        status = match url.parse::<Endpoint>() {
            Ok(parsed) => {
                endpoint = parsed.to_string();
                query_endpoint(&parsed, &connector, max_wait).await
            }
            Err(error) => Err(error.to_string()),
        };
        if status.is_ok() {
            break;
        }
    }
    let (status, load) = match status {
        Ok((status, load)) => (Ok(ReportedStatus::Status(Box::new(status))), load),
        Err(reason) => (Err(reason), pb::LoadResponse::default()),
    };
    MemberStatus { member, endpoint, status, load }
}

/// The state of a witness as far as it can be determined from here. Its peers may have a
/// separate network, but if the connection is refused, it is not running.
async fn probe_witness(
    member: &pb::Member,
    max_wait: std::time::Duration,
) -> Result<&'static str, String> {
    match accepts_connections(member, max_wait).await {
        Ok(()) => Ok("witness"),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(format!("nothing listens on {}", member.peer_urls.join(",")))
        }
        Err(_) => Ok("witness, not reachable from here"),
    }
}

/// The state of a member, and its load. Members of earlier versions do not report their load.
async fn query_endpoint(
    endpoint: &Endpoint,
    connector: &Connector,
    max_wait: std::time::Duration,
) -> Result<(pb::StatusResponse, pb::LoadResponse), String> {
    let channel = connector.connect(endpoint, max_wait).await?;
    let mut client = MaintenanceClient::new(channel.clone());
    match timeout(max_wait, client.status(pb::StatusRequest {})).await {
        Ok(Ok(answer)) => {
            let mut client = LoadClient::new(channel);
            let load = timeout(max_wait, client.load(pb::LoadRequest {})).await;
            let load = load.ok().and_then(Result::ok).map(tonic::Response::into_inner);
            Ok((answer.into_inner(), load.unwrap_or_default()))
        }
        Ok(Err(status)) => Err(describe(&status)),
        Err(_) => Err(format!("no answer within {} s", max_wait.as_secs_f64())),
    }
}

fn status_table(statuses: &[MemberStatus]) -> Table {
    let mut table = Table::new([
        "NAME",
        "ENDPOINT",
        "ID",
        "ROLE",
        "TERM",
        "COMMITTED",
        "APPLIED",
        "SIZE",
        "VERSION",
        "PROTOCOL",
        "STORE",
    ]);
    for MemberStatus { member, endpoint, status, .. } in statuses {
        let (name, endpoint) = (member.name.clone(), endpoint.clone());
        let id = format!("{:x}", member.id);
        match status {
            Ok(ReportedStatus::Status(status)) => table.row([
                name,
                endpoint,
                id,
                role(member.id, status).to_owned(),
                status.raft_term.to_string(),
                status.raft_index.to_string(),
                status.raft_applied_index.to_string(),
                human_bytes(status.db_size.max(0) as u64),
                status.version.clone(),
                version(status, |it| (it.protocol_agreed, it.protocol_supported)),
                version(status, |it| (it.store_agreed, it.store_supported)),
            ]),
            // Clients must not connect to a witness, so its address is not shown.
            Ok(ReportedStatus::Witness(role)) => {
                let dash = || "-".to_owned();
                let role = (*role).to_owned();
                table.row(unknown(name, dash(), id, role));
            }
            Err(reason) => {
                let endpoint = if endpoint.is_empty() { "-".to_owned() } else { endpoint };
                table.row(unknown(name, endpoint, id, format!("unreachable: {reason}")));
            }
        }
    }
    table
}

/// The row of a member whose state is unknown.
fn unknown(name: String, endpoint: String, id: String, role: String) -> [String; 11] {
    let dash = || "-".to_owned();
    [name, endpoint, id, role, dash(), dash(), dash(), dash(), dash(), dash(), dash()]
}

/// The version in use, and the newest one that the member supports if it differs.
fn version(status: &pb::StatusResponse, of: fn(&pb::MemberVersions) -> (u32, u32)) -> String {
    match status.versions.as_ref().map(of) {
        None => "-".to_owned(),
        Some((agreed, supported)) if agreed == supported => agreed.to_string(),
        Some((agreed, supported)) => format!("{agreed} (supports {supported})"),
    }
}

fn role(member_id: u64, status: &pb::StatusResponse) -> &'static str {
    match status.leader {
        0 => "no leader",
        leader if leader == member_id => "leader",
        _ if status.is_learner => "learner",
        _ if status.role() == pb::MemberRole::Witness => "witness",
        _ => "follower",
    }
}

fn status_errors(statuses: &[MemberStatus]) -> Option<String> {
    let mut errors = Vec::new();
    for MemberStatus { member, endpoint, status, .. } in statuses {
        let name = if member.name.is_empty() { endpoint } else { &member.name };
        match status {
            Ok(ReportedStatus::Witness(_)) => {}
            Err(reason) => errors.push(format!("{name} does not answer: {reason}")),
            Ok(ReportedStatus::Status(status)) if status.leader == 0 => {
                errors.push(format!("{name} knows no leader. Is a majority of the members up?"));
            }
            Ok(ReportedStatus::Status(status)) => {
                errors.extend(status.errors.iter().map(|error| format!("{name}: {error}")));
            }
        }
    }
    (!errors.is_empty()).then(|| join_lines(errors))
}

fn is_witness(member: &pb::Member) -> bool {
    member.role() == pb::MemberRole::Witness
}

/// The kind of a member, for people and programs.
fn kind(member: &pb::Member) -> &'static str {
    match member.role() {
        _ if member.is_learner => "learner",
        // It was added as a voter, or lost its disk: it votes once it has caught up.
        pb::MemberRole::Learner => "voter to be",
        pb::MemberRole::Witness => "witness",
        _ => "voter",
    }
}

pub(super) fn member_json(member: &pb::Member) -> Value {
    json!({
        "id": format!("{:x}", member.id),
        "name": member.name,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "is_learner": member.is_learner,
        "kind": kind(member),
    })
}

fn status_json(queried: &MemberStatus) -> Value {
    let mut object = member_json(&queried.member);
    object["endpoint"] = queried.endpoint.clone().into();
    match &queried.status {
        Ok(ReportedStatus::Status(status)) => {
            object["role"] = role(queried.member.id, status).into();
            object["leader"] = format!("{:x}", status.leader).into();
            object["term"] = status.raft_term.into();
            object["committed"] = status.raft_index.into();
            object["applied"] = status.raft_applied_index.into();
            object["size_bytes"] = status.db_size.into();
            object["version"] = status.version.clone().into();
            object["errors"] = status.errors.clone().into();
            if let Some(versions) = &status.versions {
                let pair = |agreed, supported| json!({ "agreed": agreed, "supported": supported });
                object["protocol"] = pair(versions.protocol_agreed, versions.protocol_supported);
                object["store"] = pair(versions.store_agreed, versions.store_supported);
            }
        }
        Ok(ReportedStatus::Witness(role)) => object["role"] = (*role).into(),
        Err(reason) => object["silent"] = reason.clone().into(),
    }
    object
}
