//! `member replace`: removes a lost member and adds its successor, from wherever an earlier call ended.
//!
//! The lists of members and of removed members are the only record of the progress. The successor has the
//! name of the old member and may have its URLs, so only the ID tells the two apart.

use super::{AddArguments, add, all_json, display_name};
use crate::client::inspect::{is_witness, member_json};
use crate::client::status::survey::survey;
use crate::failure::Failure;
use crate::hexadecimal;
use crate::output::{notify, print, print_json};
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClusterClient, MaintenanceClient};
use driftless_etcd_client::{Cluster, Endpoint, Error, accepts_connections};
use driftless_server_data::{Url, share_address};
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const WHAT: &str = "member replace";
/// The cluster refuses a change until its members have been connected for five seconds.
const HEALTHY_WITHIN: Duration = Duration::from_secs(20);

/// Replace a lost member by a new one with the same name; start it afterwards
#[derive(Args)]
#[command(after_help = "\
The command removes the member with --old-id, which must be down, and adds the new one. The removal
cannot be undone. If the command is interrupted, repeat it: it never removes another member than
--old-id. `driftless member list` shows the IDs.

Example:
  driftless member replace n2 --old-id 8e9e05c52164694d --peer-urls http://10.0.0.4:2380")]
pub(crate) struct ReplaceArguments {
    /// The ID of the lost member, in hexadecimal
    #[arg(long, value_name = "ID", value_parser = hexadecimal::parse)]
    old_id: u64,
    #[command(flatten)]
    new: AddArguments,
}

pub(super) async fn run(arguments: &ReplaceArguments) -> Result<(), Failure> {
    let deadline = Instant::now() + HEALTHY_WITHIN;
    loop {
        match attempt(arguments).await {
            Err(Failure::Unhealthy(_)) if Instant::now() < deadline => {
                sleep(Duration::from_millis(500)).await;
            }
            result => return result,
        }
    }
}

async fn attempt(ReplaceArguments { old_id, new }: &ReplaceArguments) -> Result<(), Failure> {
    let (cluster, name) = (new.connection.cluster()?, &new.name);
    let refused = |text: String| Err(Failure::new(format!("{WHAT}: nothing was changed: {text}")));
    let mut urls = Vec::new();
    for text in &new.peer_urls {
        // The cluster would refuse these only after the removal.
        match Url::parse("peer-urls", text.trim()) {
            Ok(_) if text.trim().ends_with('/') => return refused(format!("{text} ends with `/`")),
            Ok(url) => urls.push(url.to_string()),
            Err(error) => return refused(error.to_string()),
        }
    }
    let members = agreed_members(&cluster).await?;
    let old = members.iter().find(|it| it.id == *old_id);
    let survey = survey(&new.connection, &cluster).await?;
    if old.is_none() && survey.was_removed(*old_id) == Some(false) {
        return refused(format!(
            "the cluster has never had a member {old_id:x}. `driftless member list` shows the IDs"
        ));
    }
    let has_url = |member: &pb::Member| share_address(&member.peer_urls, &urls);
    for other in members.iter().filter(|it| it.id != *old_id) {
        let shown = display_name(other);
        // etcd and earlier releases record no name before the first start.
        let is_successor = has_url(other) && (other.name == *name || other.name.is_empty());
        if is_successor && old.is_none() {
            return print_finished(new, other, &members);
        } else if has_url(other) {
            return refused(format!("{shown} has this peer URL: choose another one"));
        } else if other.name == *name {
            return refused(format!(
                "{shown} has this name, other peer URLs, and not the ID {old_id:x}. To replace that \
                 member, give its ID"
            ));
        }
    }
    if let Some(old) = old {
        let shown = display_name(old);
        if !old.name.is_empty() && old.name != *name {
            return refused(format!("the member with this ID is {shown}, and not {name}"));
        } else if (old.is_learner, is_witness(old)) != (new.learner, new.witness) {
            return refused(format!("give --learner or --witness if and only if {shown} is one"));
        } else if survey.is_waiting(old.id) || is_running(&cluster, old).await {
            return refused(format!("{shown} is running. Check the ID, or stop that member"));
        }
        let request = pb::MemberRemoveRequest { id: old.id };
        let removal = cluster.write(WHAT, async |channel| {
            ClusterClient::new(channel).member_remove(cluster.request(request)).await
        });
        removal.await?;
        notify(&format!("removed {shown}. If the addition fails, repeat this command"));
    }
    add(new).await
}

/// The members after all completed changes. The answer also shows that the cluster has a quorum.
async fn agreed_members(cluster: &Cluster) -> Result<Vec<pb::Member>, Error> {
    let request = pb::MemberListRequest { linearizable: true };
    let answer = cluster.read(WHAT, async |channel| {
        ClusterClient::new(channel).member_list(cluster.request(request)).await
    });
    Ok(answer.await?.into_inner().members)
}

async fn is_running(cluster: &Cluster, member: &pb::Member) -> bool {
    // A witness and a member that is joining have no client URLs.
    if member.client_urls.is_empty() {
        return accepts_connections(member, cluster.timeout()).await.is_ok();
    }
    let endpoints = member.client_urls.iter().filter_map(|url| url.parse::<Endpoint>().ok());
    let itself = Cluster::new(endpoints.collect(), cluster.connector().clone(), cluster.timeout());
    let status = itself.read(WHAT, async |channel| {
        MaintenanceClient::new(channel).status(itself.request(pb::StatusRequest {})).await
    });
    match status.await {
        Ok(status) => status.get_ref().header.as_ref().is_some_and(|it| it.member_id == member.id),
        Err(error) => !error.is_unanswered(),
    }
}

fn print_finished(
    new: &AddArguments,
    successor: &pb::Member,
    members: &[pb::Member],
) -> Result<(), Failure> {
    if new.connection.json {
        let (member, members) = (member_json(successor), all_json(members));
        return print_json(&json!({ "member": member, "members": members, "changed": false }));
    }
    print(&format!(
        "{} has these peer URLs, and no member has the old ID: the replacement was already made, so \
         nothing was changed. To replace this member too, use --old-id {:x}\n",
        display_name(successor),
        successor.id
    ))
}
