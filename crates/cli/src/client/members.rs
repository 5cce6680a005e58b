//! The `member` commands and `move-leader`.

mod replace;

use super::Connection;
use super::inspect::{MembersArguments, member_json, member_list, members};
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::{Args, Subcommand};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClusterClient, MaintenanceClient, StateClient};
use driftless_etcd_api::escape::escape_controls;
use driftless_etcd_client::{Cluster, Endpoint, Error};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// List, add, remove, replace, promote or move members of the cluster
#[derive(Subcommand)]
#[command(after_help = "\
The cluster serves while its members change, one at a time. To replace a machine, add the
new member, start it, wait until `driftless member list` shows it as a voter, then remove
the old one. If the old one is down, use `driftless member replace`.
`driftless member COMMAND --help` explains each command.")]
pub(crate) enum MemberCommand {
    List(MembersArguments),
    Add(AddArguments),
    Remove(RemoveArguments),
    Replace(replace::ReplaceArguments),
    Promote(PromoteArguments),
    Update(UpdateArguments),
    ChooseState(ChooseStateArguments),
}

/// Add a member to the cluster; start it afterwards
#[derive(Args)]
#[command(after_help = "\
The command prints how to start the new member. It receives all data first, and votes once
it has caught up, so a new member that is slow or never starts does not affect the others.
With --learner it does not vote before `driftless member promote`. With --witness it
counts as a voter immediately, even if it does not run, and never stores data
(docs/operators/beyond-etcd.md).

Examples:
  driftless member add n4 --peer-urls http://10.0.0.4:2380
  driftless member add w --witness --peer-urls http://10.0.0.6:2380
  driftless member add reader --learner --peer-urls http://10.0.0.5:2380 --json")]
pub(crate) struct AddArguments {
    /// The name of the new member
    name: String,
    /// Its peer URLs, separated by commas
    #[arg(long, required = true, value_delimiter = ',', value_name = "URLS")]
    peer_urls: Vec<String>,
    /// Add a learner: it does not vote until it is promoted
    #[arg(long)]
    learner: bool,
    /// Add a witness: it votes, but stores no data and never leads. This cannot be changed
    #[arg(long, conflicts_with = "learner")]
    witness: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Remove a member permanently
#[derive(Args)]
#[command(after_help = "\
The member's process stops when it receives its removal. Its ID is never used again, and its data
directory becomes useless. The same machine can be added as a new member with an empty directory.
The request is refused if the remaining members that are up are not a majority.

Examples:
  driftless member remove n2
  driftless member remove 8e9e05c52164694d")]
pub(crate) struct RemoveArguments {
    /// Its name, or its ID in hexadecimal
    member: String,
    #[command(flatten)]
    connection: Connection,
}

/// Promote a learner to a voter
#[derive(Args)]
#[command(after_help = "\
The request is refused while the learner lags behind the leader: retry later.

Example:
  driftless member promote reader")]
pub(crate) struct PromoteArguments {
    /// Its name, or its ID in hexadecimal
    member: String,
    #[command(flatten)]
    connection: Connection,
}

/// Change the peer URLs of a member
#[derive(Args)]
#[command(after_help = "\
Run this command first. Then start the member at its new address, with its old data directory and
the new URL in its options. To avoid an interruption, let it listen on both addresses until all
members have the new one, because restarted members connect only to that.

Example:
  driftless member update n2 --peer-urls http://10.0.0.9:2380")]
pub(crate) struct UpdateArguments {
    /// Its name, or its ID in hexadecimal
    member: String,
    /// Its new peer URLs, separated by commas
    #[arg(long, required = true, value_delimiter = ',', value_name = "URLS")]
    peer_urls: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

/// If the data of the members differs and no majority agrees: let the data of one member win
#[derive(Args)]
#[command(after_help = "\
Save a snapshot of each member first, to find the right one. Each member with other data saves that
as a file `corrupt-INDEX`, and loads the chosen data (docs/operators/recovery.md#diverged-members).

Example:
  driftless member choose-state n2")]
pub(crate) struct ChooseStateArguments {
    /// Its name, or its ID in hexadecimal
    member: String,
    #[command(flatten)]
    connection: Connection,
}

/// Transfer leadership to another member
#[derive(Args)]
#[command(after_help = "\
Use this command before maintenance: writes are delayed for a moment instead of an election
timeout. --endpoints may contain any members.

Example:
  driftless move-leader n3")]
pub(crate) struct MoveLeaderArguments {
    /// The new leader: its name, or its ID in hexadecimal
    member: String,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(command: MemberCommand) -> Result<(), Failure> {
    match command {
        MemberCommand::List(arguments) => members(&arguments).await,
        MemberCommand::Add(arguments) => add(&arguments).await,
        MemberCommand::Remove(arguments) => remove(&arguments).await,
        MemberCommand::Replace(arguments) => replace::run(&arguments).await,
        MemberCommand::Promote(arguments) => promote(&arguments).await,
        MemberCommand::Update(arguments) => update(arguments).await,
        MemberCommand::ChooseState(arguments) => choose_state(&arguments).await,
    }
}

async fn add(arguments: &AddArguments) -> Result<(), Failure> {
    let AddArguments { ref name, ref peer_urls, learner, witness, ref connection } = *arguments;
    let cluster = connection.cluster()?;
    if witness {
        check_witness_support(&cluster).await?;
    }
    let request = pb::MemberAddRequest {
        peer_urls: peer_urls.clone(),
        is_learner: learner,
        is_witness: witness,
        name: name.clone(),
    };
    let answer = cluster
        .write("member add", async |channel| {
            ClusterClient::new(channel).member_add(cluster.request(request.clone())).await
        })
        .await?
        .into_inner();
    let cluster_id = answer.header.map_or(0, |header| header.cluster_id);
    let added = answer.member.unwrap_or_default();
    let initial_cluster = initial_cluster(&answer.members, &added, name);
    if connection.json {
        return print_json(&json!({
            "cluster_id": format!("{cluster_id:x}"),
            "member": member_json(&added),
            "members": all_json(&answer.members),
            "initial_cluster": initial_cluster,
        }));
    }
    let votes = match () {
        () if learner => "does not vote until it is promoted",
        () if witness => "votes now, and stores no data",
        () => "votes when it has caught up",
    };
    let urls = added.peer_urls.join(",");
    let [name, urls, initial_cluster] =
        [name, &urls, &initial_cluster].map(|it| escape_controls(it));
    print(&format!(
        "added {name} as member {:x} of cluster {cluster_id:x}; it {votes}\n\
         Start it with these options, and its own client URLs:\n\
         \x20 driftless serve --name {name} --data-dir ./{name} \\\n\
         \x20   --listen-client-urls URL --advertise-client-urls URL \\\n\
         \x20   --listen-peer-urls {urls} --initial-advertise-peer-urls {urls} \\\n\
         \x20   --initial-cluster {initial_cluster} \\\n\
         \x20   --initial-cluster-state existing\n",
        added.id
    ))
}

/// A server that does not support witnesses would ignore the field and add a voter.
async fn check_witness_support(cluster: &Cluster) -> Result<(), Failure> {
    let members = member_list(cluster, "member add").await?;
    if members.iter().any(|member| member.role() == pb::MemberRole::Unknown) {
        return Err(Failure::new(
            "member add: this cluster does not support witnesses (is it a cluster of etcd?): add a \
             member that stores data",
        ));
    }
    Ok(())
}

/// The value of `--initial-cluster` for the new member. Members without a name are listed with
/// their ID, because only the URL matters.
fn initial_cluster(members: &[pb::Member], added: &pb::Member, name: &str) -> String {
    let named = members.iter().flat_map(|member| {
        let name = match member.name.as_str() {
            _ if member.id == added.id => name.to_owned(),
            "" => format!("{:x}", member.id),
            name => name.to_owned(),
        };
        member.peer_urls.iter().map(move |url| format!("{name}={url}"))
    });
    named.collect::<Vec<_>>().join(",")
}

async fn remove(arguments: &RemoveArguments) -> Result<(), Failure> {
    let connection = &arguments.connection;
    let cluster = connection.cluster()?;
    let member = find(&cluster, "member remove", &arguments.member).await?;
    let request = pb::MemberRemoveRequest { id: member.id };
    let answer = cluster
        .write("member remove", async |channel| {
            ClusterClient::new(channel).member_remove(cluster.request(request)).await
        })
        .await?
        .into_inner();
    if connection.json {
        let members = all_json(&answer.members);
        return print_json(&json!({ "removed": member_json(&member), "members": members }));
    }
    let left = answer.members.len();
    let left =
        if left == 1 { "1 member is left".to_owned() } else { format!("{left} members are left") };
    print(&format!("removed {}; {left}\n", display_name(&member)))
}

async fn promote(arguments: &PromoteArguments) -> Result<(), Failure> {
    let connection = &arguments.connection;
    let cluster = connection.cluster()?;
    let member = find(&cluster, "member promote", &arguments.member).await?;
    let request = pb::MemberPromoteRequest { id: member.id };
    let answer = cluster
        .write("member promote", async |channel| {
            ClusterClient::new(channel).member_promote(cluster.request(request)).await
        })
        .await?;
    print_member(connection, &member, &answer.get_ref().members, "votes now")
}

async fn update(arguments: UpdateArguments) -> Result<(), Failure> {
    let UpdateArguments { member, peer_urls, connection } = arguments;
    let cluster = connection.cluster()?;
    let member = find(&cluster, "member update", &member).await?;
    let request = pb::MemberUpdateRequest { id: member.id, peer_urls };
    let answer = cluster
        .write("member update", async |channel| {
            ClusterClient::new(channel).member_update(cluster.request(request.clone())).await
        })
        .await?;
    let urls = request.peer_urls.join(",");
    let change = format!("has the peer URLs {urls}");
    print_member(&connection, &member, &answer.get_ref().members, &change)
}

/// Prints one member after a change.
fn print_member(
    connection: &Connection,
    before: &pb::Member,
    members: &[pb::Member],
    what: &str,
) -> Result<(), Failure> {
    if connection.json {
        let member = members.iter().find(|member| member.id == before.id).unwrap_or(before);
        let members = all_json(members);
        return print_json(&json!({ "member": member_json(member), "members": members }));
    }
    print(&format!("{} {what}\n", display_name(before)))
}

async fn choose_state(arguments: &ChooseStateArguments) -> Result<(), Failure> {
    const WHAT: &str = "member choose-state";
    let connection = &arguments.connection;
    let cluster = connection.cluster()?;
    let members = member_list(&cluster, WHAT).await?;
    let member = find_in(&members, WHAT, &arguments.member)?;
    let request = pb::ChooseStateRequest { member_id: member.id };
    only_at(&cluster, member)
        .write(WHAT, async |channel| {
            StateClient::new(channel).choose_state(cluster.request(request)).await
        })
        .await?;
    print_member(connection, member, &members, "has the data that the cluster keeps")
}

/// A connection to the client URLs of `member`.
fn only_at(cluster: &Cluster, member: &pb::Member) -> Cluster {
    let endpoints = member.client_urls.iter().filter_map(|url| url.parse::<Endpoint>().ok());
    Cluster::new(endpoints.collect(), cluster.connector().clone(), cluster.timeout())
}

pub(super) async fn move_leader(arguments: &MoveLeaderArguments) -> Result<(), Failure> {
    const WHAT: &str = "move-leader";
    let connection = &arguments.connection;
    let cluster = connection.cluster()?;
    let members = member_list(&cluster, WHAT).await?;
    let to = find_in(&members, WHAT, &arguments.member)?;
    let find_leader = async || {
        let status = cluster.read(WHAT, async |channel| {
            MaintenanceClient::new(channel).status(cluster.request(pb::StatusRequest {})).await
        });
        let id = status.await?.into_inner().leader;
        Ok::<_, Failure>(members.iter().find(|member| member.id == id))
    };
    let leader = find_leader().await?.ok_or_else(|| {
        Failure::new(format!("{WHAT}: there is no leader. Is a majority of the members up?"))
    })?;
    let (mut asked, deadline) = (leader, Instant::now() + cluster.timeout());
    loop {
        let at_leader = only_at(&cluster, asked);
        let request = pb::MoveLeaderRequest { target_id: to.id };
        let moved = at_leader.write(WHAT, async |channel| {
            MaintenanceClient::new(channel).move_leader(cluster.request(request)).await
        });
        match moved.await {
            // There was an election meanwhile.
            Err(Error::Refused { status, .. })
                if status.message() == "etcdserver: not leader" && Instant::now() < deadline =>
            {
                sleep(Duration::from_millis(100)).await;
                asked = find_leader().await?.unwrap_or(asked);
            }
            Err(error) => return Err(error.into()),
            Ok(_) => break,
        }
    }
    if connection.json {
        return print_json(&json!({ "from": member_json(leader), "to": member_json(to) }));
    }
    if leader.id == to.id {
        return print(&format!("{} is the leader already\n", display_name(to)));
    }
    let (to, from) = (display_name(to), display_name(leader));
    print(&format!("{to} is now the leader; the previous leader was {from}\n"))
}

async fn find(cluster: &Cluster, what: &str, name_or_id: &str) -> Result<pb::Member, Failure> {
    let members = member_list(cluster, what).await?;
    find_in(&members, what, name_or_id).cloned()
}

/// Finds a member by name or ID.
fn find_in<'a>(
    members: &'a [pb::Member],
    what: &str,
    name_or_id: &str,
) -> Result<&'a pb::Member, Failure> {
    let is_named = |member: &&pb::Member| !name_or_id.is_empty() && member.name == name_or_id;
    let named: Vec<_> = members.iter().filter(is_named).collect();
    if let [member] = named[..] {
        return Ok(member);
    }
    if named.len() > 1 {
        return Err(Failure::new(format!(
            "{what}: {} members have the name {name_or_id:?}: use the ID that \
             `driftless member list` shows",
            named.len()
        )));
    }
    let id = u64::from_str_radix(name_or_id.trim_start_matches("0x"), 16).ok();
    members.iter().find(|member| Some(member.id) == id).ok_or_else(|| {
        let known: Vec<_> = members.iter().map(display_name).collect();
        Failure::new(format!(
            "{what}: there is no member {name_or_id:?}; the members are {}",
            known.join(", ")
        ))
    })
}

fn display_name(member: &pb::Member) -> String {
    if member.name.is_empty() {
        format!("member {:x}", member.id)
    } else {
        format!("{} ({:x})", escape_controls(&member.name), member.id)
    }
}

fn all_json(members: &[pb::Member]) -> Vec<Value> {
    members.iter().map(member_json).collect()
}

#[cfg(test)]
mod tests {
    use super::{find_in, initial_cluster};
    use driftless_etcd_api::Member;

    fn member(id: u64, name: &str) -> Member {
        let peer_urls = vec![format!("http://h:{id}")];
        Member { id, name: name.to_owned(), peer_urls, ..Member::default() }
    }

    #[test]
    fn a_member_is_found_by_its_name_or_its_id() {
        let members =
            [member(0xa1, "a"), member(0xb, ""), member(0xc, "twin"), member(0xd, "twin")];
        let found = |name_or_id| find_in(&members, "find", name_or_id).map(|member| member.id);
        assert_eq!(found("a").unwrap(), 0xa1);
        assert_eq!(found("a1").unwrap(), 0xa1);
        assert_eq!(found("0xb").unwrap(), 0xb);
        assert!(format!("{:?}", found("twin")).contains("2 members have the name"));
        assert!(format!("{:?}", found("z")).contains("a (a1), member b"));
        assert!(found("").is_err(), "an empty name matches no member");
    }

    #[test]
    fn the_join_instructions_name_the_cluster() {
        let members = [member(0xa, "a"), member(0xb, ""), member(0xc, "")];
        assert_eq!(
            initial_cluster(&members, &members[2], "new"),
            "a=http://h:10,b=http://h:11,new=http://h:12"
        );
    }
}
