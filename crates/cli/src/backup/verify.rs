//! `driftless backup verify`: checks a whole backup without restoring it.

use crate::failure::Failure;
use crate::output::{print, print_json};
use crate::time::format_time;
use clap::Args;
use driftless_backup::continuous::BackupDirectory;
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Check all files of a backup, also while it is written
#[derive(Args)]
#[command(after_help = "\
Checks each checksum, that the log leads from each snapshot to the state in the next one, and that the
last moment can be restored. Prints one line with that moment. If there are problems, or if `backup run`
cannot record, it prints a line for each to standard error, and the exit code is 1.

Example:
  driftless backup verify ./backup --max-age 5m")]
pub(crate) struct VerifyArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// Also fail if the last moment is older than this, such as 5m, because `backup run` has ended
    #[arg(long, value_name = "TIME", value_parser = crate::duration::with_unit)]
    max_age: Option<Duration>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &VerifyArguments) -> Result<(), Failure> {
    let path = &arguments.directory;
    // A running backup goes on meanwhile, and only the verified moment may be reported.
    let began = SystemTime::now();
    let backup = BackupDirectory::open(path)?;
    let last = backup.last_restorable();
    let mut problems = backup.verify();
    let last = match last {
        Ok(last) if problems.is_empty() => last,
        Err(error) if problems.is_empty() => return Err(Failure::new(error)),
        _ => return Err(Failure::new(problems.join("\n"))),
    };

    let (revision, time) = (last.revision, format_time(last.time_ms));
    if let Some(reason) = backup.interruption() {
        let reason = if reason.is_empty() {
            "its disk is full"
        } else {
            reason.trim_end().trim_start_matches("backup: ")
        };
        problems.push(format!("the backup cannot record: {reason}"));
    }
    let recorded_at = UNIX_EPOCH + Duration::from_millis(last.time_ms.try_into().unwrap_or(0));
    if arguments
        .max_age
        .is_some_and(|max_age| began.duration_since(recorded_at).is_ok_and(|age| age > max_age))
    {
        problems.push(
            "the backup is older than --max-age: check that `driftless backup run` runs".into(),
        );
    }
    if !problems.is_empty() {
        problems.push(format!(
            "The files of the backup are intact, and end with revision {revision} at {time}."
        ));
        return Err(Failure::new(problems.join("\n")));
    }
    if arguments.json {
        return print_json(&json!({ "last": { "revision": revision, "time": time } }));
    }
    print(&format!(
        "no damage found in {}: it ends with revision {revision} at {time}\n",
        path.display()
    ))
}
