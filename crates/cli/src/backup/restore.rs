//! `driftless backup restore`: the data directory of a new member with the state of a moment.

use super::time::{format_time, parse_time};
use crate::failure::Failure;
use crate::snapshot::RestoreOptions;
use clap::Args;
use driftless_backup::continuous::{BackupDirectory, Moment, MomentError};
use std::path::PathBuf;

/// Create the data directory of a member of a new cluster with the state of any moment
#[derive(Args)]
#[command(after_help = "\
Without --revision and --time, it is the last moment of the backup. For a cluster with several members,
run this command for each of them with the same --revision. The other options are those of
`driftless snapshot restore`.

Examples:
  driftless backup restore ./backup --data-dir ./restored
  driftless backup restore ./backup --time '2026-12-21 15:00' --data-dir ./restored
  driftless backup restore ./backup --revision 48211 --data-dir ./restored")]
pub(crate) struct RestoreArguments {
    /// The directory of the backup
    directory: PathBuf,
    /// The last revision to restore
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    revision: Option<i64>,
    /// The time of the state, such as 2026-12-21T15:00:00Z, '2026-12-21 15:00', 15:00 or
    /// '10 minutes ago'. Without an offset, it is in the local time zone
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "revision")]
    time: Option<i64>,
    /// If the backup lacks the users and roles of the moment, restore those from before their change
    #[arg(long)]
    accept_older_users: bool,
    #[command(flatten)]
    options: RestoreOptions,
}

pub(super) fn run(arguments: &RestoreArguments) -> Result<(), Failure> {
    let RestoreArguments { directory, revision, time, accept_older_users, options } = arguments;
    let backup = BackupDirectory::open(directory)?;
    let moment = match (revision, time) {
        (Some(revision), _) => backup.at_revision(*revision),
        (None, Some(time_ms)) => backup.at_time(*time_ms),
        (None, None) => backup.last(),
    };
    let moment = moment.map_err(|error| failure(&error))?;
    options.create(|bump_revision, values_directory| {
        let loaded =
            backup.load_in(moment, bump_revision, values_directory, *accept_older_users)?;
        if loaded.has_unchecked_users {
            crate::output::notify(
                "an earlier release wrote this log, or the cluster is etcd 3.4. The users, \
                 the roles and whether authentication is enabled are those of the snapshot before \
                 the moment: check them after the start",
            );
        }
        Ok(loaded)
    })
}

fn failure(error: &MomentError) -> Failure {
    let describe = |moment: &Moment| {
        format!("revision {} at {}", moment.revision, format_time(moment.time_ms))
    };
    Failure::new(match error {
        MomentError::TooEarly { first: Some(first) } => {
            format!("the backup begins later, with {}", describe(first))
        }
        MomentError::NotReceived { last } => format!(
            "the backup has not received the state at that moment. The last state before is {}: to \
             restore it, use --revision {}",
            describe(last),
            last.revision
        ),
        MomentError::Damaged { last, error } => format!(
            "{error}. The last state before the damage is {}: to restore it, use --revision {}",
            describe(last),
            last.revision
        ),
        error => error.to_string(),
    })
}
