//! `driftless backup run`: keeps a directory up to date with all changes of a cluster.
//!
//! It works in [sessions](super::session) with one member each (`recording.rs`). What may be written is
//! decided by `Recorder` in the server's `backup::continuous`.

mod checks;
mod recording;

use super::Connection;
use super::cluster::Cluster;
use super::session::Sessions;
use crate::backup::parse_duration;
use crate::failure::{Context as _, Failure};
use crate::output::{print, print_json};
use clap::Args;
use driftless_server::backup::BackupError;
use driftless_server::backup::continuous::{BackupDirectory, Start};
use driftless_server::pb;
use recording::Recording;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::sleep;

const WHAT: &str = "backup";
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a backup that is stopped may take to record the last changes.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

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
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    snapshot_every: Duration,
    /// Delete files that are only needed for moments longer ago, such as 7d [default: keep all]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    keep: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

struct Backup<'a> {
    arguments: &'a RunArguments,
    /// Set by a signal.
    stopping: watch::Sender<bool>,
    /// The last revision in the log, once a session has compared the cluster with it.
    last_revision: Cell<Option<i64>>,
    /// The error that interrupts the backup.
    interruption: RefCell<Option<String>>,
}

/// What a failure ends.
enum End {
    Request(Failure),
    Session(Failure),
    Backup(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> Self {
        Self::Request(failure)
    }
}

impl From<BackupError> for End {
    fn from(error: BackupError) -> Self {
        Self::Backup(Failure::new(error.to_string()))
    }
}

pub(super) async fn run(arguments: &RunArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let reserved = BackupDirectory::reserve(&arguments.directory);
    let _reserved = reserved.map_err(|error| Failure::new(error.to_string()))?;
    let backup = Backup {
        arguments,
        stopping: watch::Sender::new(false),
        last_revision: Cell::new(None),
        interruption: RefCell::new(None),
    };
    let mut terminate = signal(SignalKind::terminate()).context("cannot wait for signals")?;
    let stopped = async {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
        backup.stopping.send_replace(true);
        if backup.last_revision.get().is_some() {
            sleep(STOP_TIMEOUT).await;
        }
    };
    tokio::select! {
        result = Box::pin(backup.run_sessions(&cluster)) => result?,
        () = stopped => {}
    }
    if let Some(revision) = backup.last_revision.get() {
        backup.report(
            &json!({ "event": "stopped", "revision": revision }),
            &format!("the backup ends with revision {revision}"),
        );
    }
    Ok(())
}

impl Backup<'_> {
    async fn run_sessions(&self, cluster: &Cluster) -> Result<(), Failure> {
        let mut sessions = Sessions::new(cluster, WHAT);
        let has_connected = Cell::new(false);
        loop {
            let session = sessions.run(async |member, header| {
                has_connected.set(true);
                self.check_cluster_id(&header)?;
                Recording::start(self, member, header.cluster_id).await?.run().await
            });
            let failure = match session.await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(End::Backup(failure))) => return Err(failure),
                Ok(Err(End::Request(failure) | End::Session(failure))) | Err(failure) => failure,
            };
            // The options may be wrong, for example the user.
            let is_refused = matches!(failure, Failure::Failed(_));
            if !has_connected.get() || is_refused && self.last_revision.get().is_none() {
                return Err(failure);
            }
            if *self.stopping.borrow() {
                return Ok(());
            }
            self.report_interruption(&failure);
            sleep(RETRY_PAUSE).await;
        }
    }

    fn check_cluster_id(&self, header: &pb::ResponseHeader) -> Result<(), End> {
        let (path, found) = (&self.arguments.directory, header.cluster_id);
        match BackupDirectory::open(path)?.cluster_id() {
            Some(recorded) if recorded != found => Err(End::Backup(Failure::new(format!(
                "{} is a backup of cluster {recorded:x}, and the endpoints belong to cluster \
                 {found:x}: choose another directory",
                path.display()
            )))),
            _ => Ok(()),
        }
    }

    fn write_failed(&self, error: &io::Error) -> End {
        let shown = self.arguments.directory.display();
        End::Backup(Failure::new(format!("cannot write to {shown}: {error}")))
    }

    fn report_start(&self, start: &Start, revision: i64) {
        const AGAIN: &str = "the backup begins again with a new snapshot";
        if self.last_revision.replace(Some(revision)).is_none() {
            let text = if let Start::Continued = start { "continues after" } else { "begins with" };
            self.report(
                &json!({ "event": "started", "revision": revision }),
                &format!("the backup {text} revision {revision}"),
            );
        }
        match start {
            Start::Empty | Start::Continued => {}
            Start::Compacted(first) => self.report(
                &json!({ "event": "missing", "first_revision": first, "last_revision": revision }),
                &format!(
                    "the revisions from {first} to {revision} are missing, because the cluster has \
                     compacted them, or was restored with --bump-revision: {AGAIN}"
                ),
            ),
            Start::Unreadable(reason) => self.report(
                &json!({ "event": "damaged", "reason": reason }),
                &format!("{AGAIN}, because its last moment cannot be read: {reason}"),
            ),
        }
    }

    /// Reports an error of the cluster once.
    fn report_interruption(&self, failure: &Failure) {
        let message = Some(failure.to_string());
        if self.interruption.replace(message.clone()) != message {
            eprintln!("driftless: {failure}\nThe backup tries again until this works.");
        }
    }

    /// To be called when the log is durable up to this revision.
    fn recorded(&self, revision: i64) {
        if self.interruption.take().is_some() {
            self.report(
                &json!({ "event": "resumed", "revision": revision }),
                &format!("the backup works again, at revision {revision}"),
            );
        }
    }

    fn report(&self, event: &Value, text: &str) {
        let json = self.arguments.connection.json;
        // The backup continues if the output is closed.
        let _ = if json { print_json(event) } else { print(&format!("{text}\n")) };
    }
}
