//! `member list`.

use super::Connection;
use crate::failure::Failure;
use crate::output::{Table, print, print_json};
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::ClusterClient;
use driftless_etcd_client::Cluster;
use serde_json::{Value, json};
use std::cell::Cell;
use tonic::Status;

const NOT_STARTED: &str = "(not started yet)";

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
        let has_started = !member.client_urls.is_empty() || is_witness(&member);
        let client_urls = if has_started || member.name.is_empty() {
            member.client_urls.join(",")
        } else {
            NOT_STARTED.to_owned()
        };
        table.row([
            format!("{:x}", member.id),
            if member.name.is_empty() { NOT_STARTED.to_owned() } else { member.name },
            kind,
            member.peer_urls.join(","),
            client_urls,
        ]);
    }
    print(&table.render(""))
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

pub(super) fn is_witness(member: &pb::Member) -> bool {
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
