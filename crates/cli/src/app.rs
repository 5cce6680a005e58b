//! `driftless app`: operates a member of an application of the library, through its data directory.

use crate::failure::Failure;
use crate::hexadecimal;
use crate::output::print;
use clap::{Args, Subcommand};
use driftless::internal::{AdminError, Request, ask, export, mark_as_replacement};
use std::path::PathBuf;

/// Operate a member of an application that is built on the library
#[derive(Subcommand)]
#[command(after_help = "\
Run these commands on the machine of a member, as its user or as root. They use a socket in its data
directory (docs/library/operating.md). For `driftless serve`, use `status` and `member` instead.

Examples:
  driftless app status --data-dir /var/lib/locks
  driftless app export /backups/monday --data-dir /var/lib/locks")]
pub(crate) enum AppCommand {
    /// Show the status of the member, and the members of its cluster
    Status(Directory),
    /// Print the metrics of the member, in Prometheus' text format
    Metrics(Directory),
    /// Transfer the leadership to another voter; run it on the leader
    MoveLeader(MemberArguments),
    /// Remove a member permanently, unless the cluster would lose its quorum
    Remove(MemberArguments),
    /// Prepare the empty data directory of a member that lost its disk
    #[command(after_help = REPLACING_A_DISK)]
    ReplaceDisk(Directory),
    /// Re-admit a member that has started with a new disk, and wait until it has its role again
    #[command(after_help = REPLACING_A_DISK)]
    Readmit(MemberArguments),
    /// Write the state to a file, from which a new cluster can start
    Export {
        /// The file. It replaces an existing one, and only your user can read it
        file: PathBuf,
        #[command(flatten)]
        directory: Directory,
    },
}

const REPLACING_A_DISK: &str = "\
To replace the disk of member 3:
  1. On member 3, while it is stopped:  driftless app replace-disk --data-dir /var/lib/locks
  2. Start member 3 as usual.
  3. On another member:                 driftless app readmit 3 --data-dir /var/lib/locks

Never use the old disk again. If a command is interrupted, repeat it.";

#[derive(Args)]
pub(crate) struct Directory {
    /// The data directory of the member on this machine
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

#[derive(Args)]
pub(crate) struct MemberArguments {
    /// The ID of a member, in hexadecimal, as `driftless app status` shows it
    #[arg(value_parser = |text: &str| hexadecimal::parse(text).map(|_| text.to_owned()))]
    id: String,
    #[command(flatten)]
    directory: Directory,
}

/// Runs `driftless app`.
pub(crate) fn run(command: &AppCommand) -> Result<(), Failure> {
    let text = match command {
        AppCommand::Status(it) => ask(&it.data_dir, Request::Status),
        AppCommand::Metrics(it) => ask(&it.data_dir, Request::Metrics),
        AppCommand::MoveLeader(it) => ask(&it.directory.data_dir, Request::MoveLeader(&it.id)),
        AppCommand::Remove(it) => ask(&it.directory.data_dir, Request::Remove(&it.id)),
        AppCommand::Readmit(it) => ask(&it.directory.data_dir, Request::Readmit(&it.id)),
        AppCommand::ReplaceDisk(it) => mark_as_replacement(&it.data_dir).map(|()| {
            "Start the member, and then run `driftless app readmit ID` on another member.\n".into()
        }),
        AppCommand::Export { file, directory } => export(&directory.data_dir, file).map(|last| {
            format!("{} has the state after entry {}.\n", file.display(), last.index.0)
        }),
    };
    print(&text.map_err(|error| match error {
        AdminError::Refused(text) => Failure::Failed(text),
        AdminError::Unavailable(text) => Failure::Unreachable(text),
    })?)
}
