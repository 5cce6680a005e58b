//! `driftless data`: sets the data of a stopped member aside, and puts it back.

use crate::failure::{Context as _, Failure};
use crate::output::print;
use crate::owner::KeepOwner;
use clap::{Args, Subcommand};
use driftless::internal::keep_cluster;
use driftless_server_data::data_dir::{Outcome, Refusal, Replacement};
use std::path::{Path, PathBuf};

/// Set the data of a stopped member aside, or undo that or a restore
#[derive(Subcommand)]
#[command(after_help = "\
These commands rename data, and never delete it. If one is interrupted, repeat it. A label of your
choice identifies each replacement of the data (docs/operators/backup.md).

Examples:
  driftless data set-aside old-n2 --data-dir /var/lib/driftless
  driftless data undo 2026-12-21 --data-dir /var/lib/driftless")]
pub(crate) enum DataCommand {
    /// Let a stopped member start without data, and keep its old data
    #[command(after_help = "\
A second call with the same label changes nothing, even if the member has new data by then.

Example:
  driftless data set-aside old-n2 --data-dir /var/lib/driftless")]
    SetAside(DataArguments),
    /// Put back the data from before `restore --replace` or `data set-aside`
    #[command(after_help = "\
Stop all members, and run this command for each of them. It keeps the data that was in use. It
changes nothing on a member that the restore has not reached.

Example:
  driftless data undo 2026-12-21 --data-dir /var/lib/driftless")]
    Undo(DataArguments),
    /// Let a member start that an earlier cluster has stopped, because you have reset the cluster on purpose
    #[command(after_help = "\
A member that starts alone on an empty disk stops if a member of an earlier cluster calls it. After this
command, it serves its own data, and refuses those members. It works for `driftless serve` and for
applications of the library.

Example:
  driftless data keep-cluster --data-dir /var/lib/driftless")]
    KeepCluster {
        /// The data directory of the member
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
}

#[derive(Args)]
pub(crate) struct DataArguments {
    /// The label of the replacement
    #[arg(value_parser = Replacement::parse_label)]
    label: String,
    /// The data directory of the member
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The --wal-dir of the member, if it has one
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
}

/// Runs `driftless data`.
pub(crate) fn run(command: &DataCommand) -> Result<(), Failure> {
    let (arguments, change): (_, fn(&DataArguments) -> _) = match command {
        DataCommand::SetAside(arguments) => (arguments, set_aside),
        DataCommand::Undo(arguments) => (arguments, undo),
        DataCommand::KeepCluster { data_dir } => return keep(data_dir),
    };
    let DataArguments { data_dir, wal_dir, .. } = arguments;
    let _owner = KeepOwner::of(data_dir, wal_dir.as_deref());
    print(&change(arguments).map_err(|error| failure(data_dir, &error))?)
}

fn keep(data_dir: &Path) -> Result<(), Failure> {
    let shown = data_dir.display();
    if !keep_cluster(data_dir).context(format!("cannot change {shown}"))? {
        return Err(Failure::new(format!(
            "no earlier cluster has stopped a member in {shown}, so nothing was changed: check --data-dir"
        )));
    }
    print(
        "The member keeps its cluster. Start it again, and stop the members of the earlier cluster.\n",
    )
}

fn set_aside(arguments: &DataArguments) -> Result<String, Refusal> {
    let DataArguments { label, data_dir, wal_dir } = arguments;
    let mut replacement = Replacement::open(data_dir, wal_dir.as_deref(), label)?;
    if replacement.begin(Replacement::SET_ASIDE)?.is_some() {
        replacement.prepared()?;
    }
    let shown = data_dir.display();
    let result = match replacement.finish()? {
        Outcome::Changed => format!("A member starts without data in {shown}."),
        _ => already_finished(data_dir, label),
    };
    Ok(format!("{result}\n{}", kept("The old data", &replacement)))
}

fn undo(arguments: &DataArguments) -> Result<String, Refusal> {
    let DataArguments { label, data_dir, wal_dir } = arguments;
    let mut replacement = Replacement::open(data_dir, wal_dir.as_deref(), label)?;
    let shown = data_dir.display();
    let result = match replacement.undo()? {
        Outcome::Changed => format!("{shown} has the data from before {label} again."),
        Outcome::AlreadyFinished => format!(
            "{label} was already undone in {shown}, so nothing was changed. To replace the data \
             again, choose a new label."
        ),
        Outcome::NeverReplaced => {
            let labels = replacement.other_labels();
            let labels = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
            return Ok(format!(
                "{label} has not replaced the data in {shown}, so that data stays.\nLabels in this directory: {labels}.\n"
            ));
        }
    };
    Ok(format!("{result}\n{}", kept("The data that was undone", &replacement)))
}

pub(crate) fn already_finished(data_dir: &Path, label: &str) -> String {
    format!(
        "{label} has already replaced the data in {}, so nothing was changed. To replace the data \
         again, choose a new label.",
        data_dir.display()
    )
}

/// A line that names the folders with the data that is not in use, if there is any.
pub(crate) fn kept(subject: &str, replacement: &Replacement) -> String {
    let folders: Vec<_> = replacement.kept().iter().map(|it| it.display().to_string()).collect();
    if folders.is_empty() {
        return String::new();
    }
    format!("{subject} is in {}.\n", folders.join(" and "))
}

pub(crate) fn failure(data_dir: &Path, error: &Refusal) -> Failure {
    Failure::new(format!("{}: {error}", data_dir.display()))
}
