//! `driftless backup run`: its arguments and its output.

use crate::client::{Connection, runtime};
use crate::failure::{Context as _, Failure};
use crate::output::{human_bytes, notify, print, print_json};
use clap::Args;
use driftless_backup::{BackupDaemon, BackupEvent};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Record all changes of a cluster in a directory, until it is interrupted
#[derive(Args)]
#[command(after_help = "\
The directory contains snapshots, and a log of all revisions since the first of them. Started again with
the same directory, the backup continues where it ended. While authentication is enabled, it needs a
user with the role `root`. The cluster may also be one of etcd.

Examples:
  driftless backup run ./backup
  driftless backup run ./backup --keep 7d --endpoints 10.0.0.1:2379,10.0.0.2:2379")]
pub(crate) struct RunArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// Take a snapshot this often, such as 12h. Restoring begins with the last one before its moment
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = crate::duration::with_unit)]
    snapshot_every: Duration,
    /// Delete files that are only needed for moments longer ago, such as 7d [default: keep all]
    #[arg(long, value_name = "TIME", value_parser = crate::duration::with_unit)]
    keep: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(arguments: &RunArguments) -> Result<(), Failure> {
    let RunArguments { directory, snapshot_every, keep, connection } = arguments;
    super::set_aside::check_not_interrupted(directory)?;
    let cluster = connection.cluster()?;
    let report = |event| report(event, connection.json);
    let daemon = BackupDaemon::new(directory, &report).snapshot_every(*snapshot_every).keep(*keep);
    runtime()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).context("cannot wait for signals")?;
        let stop = async move {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
        };
        Ok(daemon.run(&cluster, Box::pin(stop)).await?)
    })
}

fn report(event: BackupEvent, json: bool) {
    const AGAIN: &str = "the backup begins again with a new snapshot";
    let (object, text) = match event {
        BackupEvent::Started { revision, is_continued } => {
            let text = if is_continued { "continues after" } else { "begins with" };
            (
                json!({ "event": "started", "revision": revision }),
                format!("the backup {text} revision {revision}"),
            )
        }
        BackupEvent::Missing { first, last } => (
            json!({ "event": "missing", "first_revision": first, "last_revision": last }),
            format!(
                "the changes from revision {first} to {last} are missing, because the cluster has compacted \
                 them, or was restored or recovered: {AGAIN}"
            ),
        ),
        BackupEvent::Damaged { reason } => (
            json!({ "event": "damaged", "reason": reason }),
            format!("{AGAIN}, because its last moment cannot be read: {reason}"),
        ),
        BackupEvent::Snapshot { revision, bytes } => (
            json!({ "event": "snapshot", "revision": revision, "bytes": bytes }),
            format!("saved a snapshot of revision {revision}: {}", human_bytes(bytes)),
        ),
        BackupEvent::Resumed { revision } => (
            json!({ "event": "resumed", "revision": revision }),
            format!("the backup works again, at revision {revision}"),
        ),
        BackupEvent::Stopped { revision } => (
            json!({ "event": "stopped", "revision": revision }),
            format!("the backup ends with revision {revision}"),
        ),
        BackupEvent::Interrupted(error) => {
            let failure = Failure::from(error);
            return notify(&format!("{failure}\nThe backup tries again until this works."));
        }
        BackupEvent::SyncFailed(error) => return notify(&Failure::from(error).to_string()),
    };
    // The backup continues if the output is closed.
    let _ = if json { print_json(&object) } else { print(&format!("{text}\n")) };
}
