//! `driftless snapshot` and `driftless import`: backups in etcd's format.

mod create;
mod save;
mod status;

pub(crate) use create::{ImportArguments, RestoreOptions, import};

use crate::failure::Failure;
use clap::Subcommand;

/// Save, check and restore backups, in the format of etcd
#[derive(Subcommand)]
#[command(after_help = "\
The files are those of `etcdctl snapshot save` and `etcdutl snapshot restore`: each program reads
those of the other. docs/operators/backup.md is a short manual.

Examples:
  driftless snapshot save backup.db
  driftless snapshot status backup.db
  driftless snapshot restore backup.db --data-dir ./restored")]
pub(crate) enum SnapshotCommand {
    Save(save::SaveArguments),
    Status(status::StatusArguments),
    Restore(create::RestoreArguments),
}

/// Runs a subcommand of `driftless snapshot`.
pub(crate) fn run(command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(arguments) => save::run(&arguments),
        SnapshotCommand::Status(arguments) => status::run(&arguments),
        SnapshotCommand::Restore(arguments) => create::restore(&arguments),
    }
}
