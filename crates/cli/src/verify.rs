//! `driftless log verify`: checks a data directory offline.

use crate::failure::Failure;
use crate::output::print;
use clap::{Args, Subcommand};
use driftless_server_data::verify_log;
use std::path::PathBuf;

/// Inspect a member's log on disk
#[derive(Subcommand)]
pub(crate) enum LogCommand {
    Verify(VerifyArguments),
}

/// Check a data directory without changing it
#[derive(Args)]
#[command(after_help = "\
Shows the member, the content of its log, and any damage. The member must not be
running. Exit code 1 if there is damage.

Example:
  driftless log verify ./driftless-data/n1")]
pub(crate) struct VerifyArguments {
    /// The data directory of one member
    dir: PathBuf,
    /// The --wal-dir of the member, if its log was moved or copied since its last start
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
}

/// Verifies the Raft log in a data directory, and prints the report.
pub(crate) fn run(command: &LogCommand) -> Result<(), Failure> {
    let LogCommand::Verify(VerifyArguments { dir, wal_dir }) = command;
    let report = verify_log(dir, wal_dir.as_deref())?;
    print(&format!("{}\n", report.to_string().trim_end()))?;
    if report.is_whole() {
        Ok(())
    } else {
        Err(Failure::new(format!("{} is damaged; see above", dir.display())))
    }
}
