//! `driftless backup verify`: checks a whole backup without restoring it.

use super::time::format_time;
use crate::failure::Failure;
use crate::output::{print, print_json};
use clap::Args;
use driftless_backup::continuous::BackupDirectory;
use serde_json::json;
use std::path::PathBuf;

/// Check all files of a backup, also while it is written
#[derive(Args)]
#[command(after_help = "\
Checks each checksum, and that the log leads from each snapshot to the state in the next one. Prints
one line with the last moment. If a file is damaged or missing, it prints a line for each problem to
standard error, and the exit code is 1.

Example:
  driftless backup verify ./backup")]
pub(crate) struct VerifyArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &VerifyArguments) -> Result<(), Failure> {
    let path = &arguments.directory;
    let open = || BackupDirectory::open(path);
    let problems = open()?.verify();
    if !problems.is_empty() {
        return Err(Failure::new(problems.join("\n")));
    }
    // A running backup has gone on meanwhile.
    let last = open()?.last().map_err(|error| Failure::new(error.to_string()))?;
    let (revision, time) = (last.revision, format_time(last.time_ms));
    if arguments.json {
        return print_json(&json!({ "last": { "revision": revision, "time": time } }));
    }
    print(&format!(
        "no damage found in {}: it ends with revision {revision} at {time}\n",
        path.display()
    ))
}
