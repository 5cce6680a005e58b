//! `history`: prints the past changes of keys, from the cluster or from a continuous backup.

use super::Connection;
use super::key_output::{event_json, event_line};
use super::key_requests::KeyRange;
use super::pages::current_header;
use crate::backup::moment::describe;
use crate::failure::Failure;
use crate::output::{notify, print_each, print_json_lines};
use crate::time::format_time;
use clap::Args;
use driftless_backup::continuous::{BackupDirectory, Recorded};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::MaintenanceClient;
use driftless_etcd_client::{Cluster, Revisions, RevisionsError};
use std::path::{Path, PathBuf};

/// Print the past changes of a key, or of a range of keys
#[derive(Args)]
#[command(after_help = "\
Each change is one line, the oldest first: PUT or DELETE, the revision, the key, the value.
The cluster has the changes since its last compaction. A backup also has their times.

Examples:
  driftless history greeting
  driftless history --prefix app/ | grep DELETE
  driftless history --prefix app/ --backup ./backup")]
pub(crate) struct HistoryArguments {
    #[command(flatten)]
    keys: KeyRange,
    /// Start at this revision [default: the oldest one]
    #[arg(long, alias = "revision", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    rev: Option<i64>,
    /// Read this directory of `driftless backup run` instead of the cluster
    #[arg(long, value_name = "DIRECTORY")]
    backup: Option<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(arguments: &HistoryArguments) -> Result<(), Failure> {
    arguments.keys.check_order()?;
    let mut printer = Printer { json: arguments.connection.json, has_printed: false };
    match &arguments.backup {
        Some(directory) => read_backup(arguments, directory, &mut printer)?,
        None => read_cluster(arguments, &mut printer).await?,
    }
    if !printer.has_printed {
        let may_mean_prefix = arguments.keys.is_one_key() && arguments.rev.is_none();
        let hint = if may_mean_prefix { "; for a prefix, add --prefix" } else { "" };
        notify(&format!("history: no changes were found{hint}"));
    }
    Ok(())
}

async fn read_cluster(arguments: &HistoryArguments, printer: &mut Printer) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let what = format!("history {}", arguments.keys.name());
    let last = current_header(&cluster, &what, &arguments.keys).await?.revision;
    check_version(&cluster, &what).await?;
    let watch_from = |start_revision| {
        let (key, range_end) = arguments.keys.bounds();
        let watch = pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        Revisions::new(&cluster, &*what, watch)
    };

    let mut revisions = watch_from(arguments.rev.unwrap_or(1));
    let mut is_complete = true;
    loop {
        match revisions.next_until(last).await {
            Ok(Some(revision)) => printer.print(&revision.events, None)?,
            Ok(None) => return check_complete(is_complete),
            Err(RevisionsError::Compacted { oldest }) => {
                // By default, the history begins with the oldest revision that there is.
                is_complete &= arguments.rev.is_none() && !printer.has_printed;
                notify(&format!(
                    "history: the revisions before {oldest} were compacted; --backup reads them from a backup"
                ));
                revisions = watch_from(oldest);
            }
            Err(RevisionsError::Failed(error)) => return Err(error.into()),
        }
    }
}

fn check_complete(is_complete: bool) -> Result<(), Failure> {
    if is_complete { Ok(()) } else { Err(Failure::new("history: the output is incomplete")) }
}

/// Old releases of etcd report the progress of a watch before it has caught up, so the history would end too early.
async fn check_version(cluster: &Cluster, what: &str) -> Result<(), Failure> {
    let status = cluster.read(what, async |channel| {
        MaintenanceClient::new(channel).status(cluster.request(pb::StatusRequest {})).await
    });
    // A user may lack the permission for this call.
    let Ok(status) = status.await else { return Ok(()) };
    let version = status.into_inner().version;
    let numbers: Vec<u32> = version.split('.').map_while(|part| part.parse().ok()).collect();
    if matches!(numbers[..], [3, ..4, _] | [3, 4, ..31] | [3, 5, ..13]) {
        return Err(Failure::new(format!(
            "{what}: etcd {version} cannot tell where its history ends: use `watch --rev`"
        )));
    }
    Ok(())
}

/// A damaged file is reported at the end, because the later files may have the wanted changes.
fn read_backup(
    arguments: &HistoryArguments,
    directory: &Path,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let backup = open_backup(directory)?;
    let is_wanted = arguments.keys.contains();
    let mut damage = None;
    let mut is_complete = true;
    for (number, recorded) in backup.changes(arguments.rev.unwrap_or(1)).enumerate() {
        match recorded {
            Ok(Recorded::Revision(moment, mut events)) => {
                events.retain(|event| event.kv.as_ref().is_some_and(|kv| is_wanted(&kv.key)));
                if !events.is_empty() {
                    printer.print(&events, Some(&format_time(moment.time_ms)))?;
                }
            }
            Ok(Recorded::Gap(missing)) => {
                is_complete &= arguments.rev.is_none() && number == 0;
                notify(&format!(
                    "history: the backup lacks the changes of the revisions {} to {}",
                    missing.start(),
                    missing.end()
                ));
            }
            Err(error) => damage = damage.or(Some(error)),
        }
    }
    // The backup may have stopped before the change that the user looks for.
    if let Ok(last) = backup.last() {
        notify(&format!("history: the backup ends with {}", describe(&last)));
    }
    damage.map_or_else(|| check_complete(is_complete), |error| Err(Failure::new(error.to_string())))
}

pub(super) fn open_backup(directory: &Path) -> Result<BackupDirectory, Failure> {
    let backup = BackupDirectory::open(directory)?;
    if backup.is_empty() {
        let shown = directory.display();
        return Err(Failure::new(format!("{shown} is not a directory of `driftless backup run`")));
    }
    Ok(backup)
}

struct Printer {
    json: bool,
    has_printed: bool,
}

impl Printer {
    fn print(&mut self, events: &[pb::Event], time: Option<&str>) -> Result<(), Failure> {
        self.has_printed = true;
        if self.json {
            return print_json_lines(events.iter().map(|event| {
                let mut object = event_json(event);
                if let Some(time) = time {
                    object["time"] = time.into();
                }
                object
            }));
        }
        let time = time.map_or_default(|time| format!("{time}  "));
        print_each(events, |event| format!("{time}{}\n", event_line(event)).into_bytes())
    }
}
