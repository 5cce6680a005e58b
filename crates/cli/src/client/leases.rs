//! The `lease` commands.

use super::Connection;
use crate::failure::Failure;
use crate::output::{print, print_json, readable};
use clap::{Args, Subcommand};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::LeaseClient;
use driftless_etcd_client::Error;
use serde_json::{Map, Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Code;

/// Grant, renew and revoke leases, which delete their keys when they end
#[derive(Subcommand)]
#[command(after_help = "\
A lease ends when it was not renewed for its TTL, and all keys that were put with it are deleted. The
IDs of leases are hexadecimal, as in etcdctl.

Example:
  driftless lease grant 30                       prints the ID
  driftless put --lease 7c9f1e2a lock me
  driftless lease keep-alive 7c9f1e2a            renews it until you press Ctrl-C")]
pub(crate) enum LeaseCommand {
    Grant(GrantArguments),
    Revoke(RevokeArguments),
    KeepAlive(KeepAliveArguments),
    List(ListArguments),
    #[command(name = "timetolive")]
    TimeToLive(TimeToLiveArguments),
}

/// Grant a new lease
#[derive(Args)]
pub(crate) struct GrantArguments {
    /// When it ends if it is not renewed, such as 30 (seconds) or 5m. The cluster has a minimum, usually 2s
    #[arg(value_parser = crate::duration::ttl)]
    ttl: i64,
    #[command(flatten)]
    connection: Connection,
}

/// End a lease now, and delete its keys
#[derive(Args)]
pub(crate) struct RevokeArguments {
    /// The lease
    #[arg(value_parser = parse_lease_id)]
    id: i64,
    #[command(flatten)]
    connection: Connection,
}

/// Renew a lease regularly, until it is interrupted or the lease has ended
#[derive(Args)]
pub(crate) struct KeepAliveArguments {
    /// The lease
    #[arg(value_parser = parse_lease_id)]
    id: i64,
    /// Renew it only once
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    connection: Connection,
}

/// List all leases
#[derive(Args)]
pub(crate) struct ListArguments {
    #[command(flatten)]
    connection: Connection,
}

/// Show the remaining time of a lease
#[derive(Args)]
pub(crate) struct TimeToLiveArguments {
    /// The lease
    #[arg(value_parser = parse_lease_id)]
    id: i64,
    /// Also show its keys
    #[arg(long)]
    keys: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Parses the ID of a lease: a hexadecimal number other than 0.
pub(super) fn parse_lease_id(text: &str) -> Result<i64, String> {
    match u64::from_str_radix(text, 16) {
        Ok(id) if id != 0 => Ok(id.cast_signed()),
        _ => {
            Err("the ID of a lease is a hexadecimal number; see `driftless lease list`".to_owned())
        }
    }
}

pub(super) async fn run(command: LeaseCommand) -> Result<(), Failure> {
    match command {
        LeaseCommand::Grant(arguments) => grant(&arguments).await,
        LeaseCommand::Revoke(arguments) => revoke(&arguments).await,
        LeaseCommand::KeepAlive(arguments) => keep_alive(&arguments).await,
        LeaseCommand::List(arguments) => list(&arguments).await,
        LeaseCommand::TimeToLive(arguments) => time_to_live(&arguments).await,
    }
}

async fn grant(arguments: &GrantArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let (id, ttl) = cluster.grant_lease(arguments.ttl).await?;
    if arguments.connection.json {
        return print_json(&json!({ "id": format!("{id:x}"), "ttl": ttl }));
    }
    print(&format!("lease {id:x} ends after {ttl} s, unless it is renewed\n"))
}

async fn revoke(arguments: &RevokeArguments) -> Result<(), Failure> {
    let id = arguments.id;
    let revision =
        arguments.connection.cluster()?.revoke_lease(id).await.map_err(failure_with_lease)?;
    if arguments.connection.json {
        return print_json(&json!({ "revision": revision }));
    }
    print(&format!("lease {id:x} has ended, and its keys are deleted at revision {revision}\n"))
}

async fn keep_alive(arguments: &KeepAliveArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let id = arguments.id;
    let mut renewed: Option<(Instant, Duration)> = None;
    loop {
        let sent = Instant::now();
        let ttl = match cluster.renew_lease(id).await {
            Ok(ttl) => ttl,
            // The cluster may be electing a leader. Until the lease has ended, try again.
            Err(error)
                if error.is_unanswered()
                    && renewed.is_some_and(|(since, ttl)| since.elapsed() < ttl) =>
            {
                sleep(Duration::from_millis(200)).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        if ttl <= 0 {
            return Err(missing(id));
        }
        if arguments.connection.json {
            print_json(&json!({ "id": format!("{id:x}"), "ttl": ttl }))?;
        } else {
            print(&format!("lease {id:x} was renewed for {ttl} s\n"))?;
        }
        if arguments.once {
            return Ok(());
        }
        let ttl = Duration::from_secs(ttl.unsigned_abs());
        renewed = Some((sent, ttl));
        // Like etcd's clients.
        sleep(ttl / 3).await;
    }
}

async fn list(arguments: &ListArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let answer = cluster
        .read("lease list", async |channel| {
            let request = cluster.request(pb::LeaseLeasesRequest {});
            LeaseClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .lease_leases(request)
                .await
        })
        .await?;
    let leases = answer.into_inner().leases;
    let ids: Vec<String> = leases.iter().map(|lease| format!("{:x}", lease.id)).collect();
    if arguments.connection.json {
        return print_json(&json!({ "leases": ids }));
    }
    if ids.is_empty() { print("no leases\n") } else { print(&format!("{}\n", ids.join("\n"))) }
}

async fn time_to_live(arguments: &TimeToLiveArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let id = arguments.id;
    let request = pb::LeaseTimeToLiveRequest { id, keys: arguments.keys };
    let left = cluster
        .read(&format!("lease timetolive {id:x}"), async |channel| {
            LeaseClient::new(channel)
                .max_decoding_message_size(usize::MAX)
                .lease_time_to_live(cluster.request(request))
                .await
        })
        .await?
        .into_inner();
    if left.ttl < 0 {
        return Err(missing(id));
    }
    let keys: Vec<String> = left.keys.iter().map(|key| readable(key)).collect();
    if arguments.connection.json {
        let mut object = Map::new();
        object.insert("id".to_owned(), format!("{id:x}").into());
        object.insert("ttl".to_owned(), left.ttl.into());
        object.insert("granted_ttl".to_owned(), left.granted_ttl.into());
        if arguments.keys {
            object.insert("keys".to_owned(), keys.into_iter().map(Value::from).collect());
        }
        return print_json(&object);
    }
    print(&format!("lease {id:x} has {} of {} s left\n", left.ttl, left.granted_ttl))?;
    keys.iter().try_for_each(|key| print(&format!("  {key}\n")))
}

/// The failure of a request that names a lease.
pub(super) fn failure_with_lease(error: Error) -> Failure {
    match &error {
        Error::Refused { status, .. } if status.code() == Code::NotFound => Failure::Absent(
            format!("{error}\nThe lease does not exist: it was revoked or has expired."),
        ),
        _ => error.into(),
    }
}

fn missing(id: i64) -> Failure {
    Failure::Absent(format!("lease {id:x} does not exist: it was revoked or has expired"))
}

#[cfg(test)]
mod tests {
    use super::parse_lease_id;

    #[test]
    fn lease_ids_are_hexadecimal() {
        assert_eq!(parse_lease_id("7c9f"), Ok(0x7c9f));
        assert_eq!(parse_lease_id(&format!("{:x}", -5_i64)), Ok(-5));
        for wrong in ["", "0", "lease", "-5", "10000000000000000"] {
            assert!(parse_lease_id(wrong).is_err(), "{wrong:?}");
        }
    }
}
