//! `driftless backup`: a continuous backup, and restoring any moment from it.

mod list;
pub(crate) mod moment;
mod restore;
mod run;
mod set_aside;
mod verify;

use crate::failure::Failure;
use clap::Subcommand;

/// Record all changes continuously, and restore any moment
#[derive(Subcommand)]
#[command(after_help = "\
`driftless backup run` keeps a directory up to date while the cluster works. From this directory, the
state at any revision or time can be restored. docs/operators/backup.md is a short manual.

Examples:
  driftless backup run ./backup
  driftless backup list ./backup
  driftless backup verify ./backup
  driftless backup restore ./backup --time '10 minutes ago' --data-dir ./restored")]
pub(crate) enum BackupCommand {
    Run(run::RunArguments),
    List(list::ListArguments),
    Verify(verify::VerifyArguments),
    Restore(restore::RestoreArguments),
    Export(restore::ExportArguments),
    SetAside(set_aside::SetAsideArguments),
}

/// Runs a subcommand of `driftless backup`.
pub(crate) fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Run(arguments) => run::run(&arguments),
        BackupCommand::List(arguments) => list::run(&arguments),
        BackupCommand::Verify(arguments) => verify::run(&arguments),
        BackupCommand::Restore(arguments) => restore::run(&arguments),
        BackupCommand::Export(arguments) => restore::export(&arguments),
        BackupCommand::SetAside(arguments) => set_aside::run(&arguments),
    }
}
