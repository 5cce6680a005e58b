//! `driftless app`: operates a member or a host of an application of the library, through its data directory.

use crate::failure::Failure;
use crate::hexadecimal;
use crate::output::notify_kept;
use crate::output::{notify, print};
use clap::{Args, Subcommand};
use driftless::internal::Exported;
use driftless::internal::{
    AdminError, Request, ask, export, mark_as_replacement, mark_for_restore, recover_hosts,
};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// Operate a member or a host of an application that is built on the library
#[derive(Subcommand)]
#[command(after_help = "\
Run these commands on the machine of a member, as its user or as root. They use a socket in its data
directory (docs/library/operating.md). For `driftless serve`, use `status` and `member` instead.
The commands for hosts of many groups are described in docs/library/hosts.md.

Examples:
  driftless app status --data-dir /var/lib/locks
  driftless app export /backups/monday --data-dir /var/lib/locks")]
pub(crate) enum AppCommand {
    /// Show the status of the member and its cluster, or the verdict on all groups of hosts
    Status {
        /// Exit with 6 unless all members are healthy
        #[arg(long, conflicts_with_all = ["may_stop", "group"])]
        check: bool,
        /// Exit with 6 unless this member or host may stop now
        #[arg(long, conflicts_with = "group")]
        may_stop: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Print the metrics of the member or the host, in Prometheus' text format
    Metrics(Target),
    /// Transfer the leadership to another voter; run it on the leader
    MoveLeader {
        #[command(flatten)]
        member: MemberId,
        #[command(flatten)]
        target: Target,
    },
    /// Allow a new member or host to join; its log has this command
    Add {
        /// The ID of the new member or host, in decimal
        id: u64,
        /// Its peer address, such as 10.0.0.4:7000
        #[arg(value_parser = |text: &str| Ok::<_, String>(text.split_whitespace().collect::<String>()))]
        address: String,
        #[command(flatten)]
        directory: Directory,
    },
    /// Remove a member or a drained host permanently, unless the cluster would lose its quorum
    Remove(MemberArguments),
    /// Prepare the empty data directory of a member that lost its disk
    #[command(after_help = REPLACING_A_DISK)]
    ReplaceDisk(Directory),
    /// Re-admit a member that has started with a new disk, and wait until it has its role again
    #[command(after_help = REPLACING_A_DISK)]
    Readmit(MemberArguments),
    /// If the states differ and no majority agrees, or a replay is refused: let the state of this member win
    #[command(after_help = CHOOSING_A_STATE)]
    ChooseState(Target),
    /// Run the pending migrations of this member's program on a copy of its data; exit with 6 if one fails
    TryUpgrade(Directory),
    /// Agree on the version of the members' program, if they hold upgrades; the previous program cannot start afterwards
    CompleteUpgrade(Directory),
    /// Write the state, or that of all groups, to a file, from which a new cluster can start
    Export {
        /// The file, which only your user can read. It replaces an older export of this cluster; any other file is kept as FILE.kept-N
        file: PathBuf,
        /// On a host: leave out the data of these groups, such as 7,9
        #[arg(long, value_name = "GROUPS", value_delimiter = ',', value_parser = |text: &str| text.trim().parse::<u64>(), conflicts_with = "group")]
        without: Vec<u64>,
        #[command(flatten)]
        target: Target,
    },
    /// Prepare an empty data directory, so that the application starts a new cluster from a file
    Restore {
        /// A file from `export` or `recover-hosts`. The application reads it at its next start
        file: PathBuf,
        #[command(flatten)]
        directory: Directory,
    },
    /// On a host: list all groups, with their hosts, leaders and problems
    Groups(Directory),
    /// On a host: delete a group with all of its data, after a confirmation
    DeleteGroup {
        /// The ID of the group
        group: u64,
        /// The code that the command prints without this option
        #[arg(long, value_name = "CODE")]
        confirm: Option<u32>,
        #[command(flatten)]
        directory: Directory,
    },
    /// On a host: spread the groups over the zones and the hosts
    Rebalance {
        /// Only show the plan
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        directory: Directory,
    },
    /// On a host: add voters to each group that has fewer than this number
    GrowGroups {
        /// The number of voters, such as 3
        #[arg(value_parser = clap::value_parser!(u16).range(1..))]
        voters: u16,
        #[command(flatten)]
        directory: Directory,
    },
    /// On a host: transfer all of its leaderships to other hosts
    HandOver(Directory),
    /// On a host: move a group, and wait until the move is complete
    MoveGroup {
        /// The ID of the group
        group: u64,
        /// The hosts of its voters, such as 2,3,4
        #[arg(required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        directory: Directory,
    },
    /// On a host: move all groups away from this or another host
    Drain(MemberArguments),
    /// On a host: let a drained host get members again
    Undrain(MemberArguments),
    /// On a host: show how the groups without a majority would be recovered, or recover them
    RecoverGroups {
        /// Execute the plan that was shown with this code. The missing hosts must stay stopped
        #[arg(long, value_name = "CODE")]
        confirm: Option<u32>,
        #[command(flatten)]
        target: Target,
    },
    /// After a majority of all hosts is lost: write the data of stopped hosts to a file for `restore`
    RecoverHosts {
        /// The new file
        file: PathBuf,
        /// The data directory of a surviving host, or a copy of it. Repeat this option for each of them
        #[arg(long, value_name = "DIR", required = true)]
        data_dir: Vec<PathBuf>,
    },
}

const REPLACING_A_DISK: &str = "\
To replace the disk of member 3:
  1. On member 3, while it is stopped:  driftless app replace-disk --data-dir /var/lib/locks
  2. Start member 3 as usual.
  3. On another member:                 driftless app readmit 3 --data-dir /var/lib/locks

Never use the old disk again. If a command is interrupted, repeat it.
A host needs no step 3: wait until `driftless app status --check` succeeds.";

const CHOOSING_A_STATE: &str = "\
Fix the program first, and run this command on one member only. Each member with another state saves
that as a file `corrupt-INDEX`, and loads the chosen state. On a host, the command applies to all
groups that need it, unless --group names one. See docs/library/operating.md#members-with-different-states.";

#[derive(Args)]
pub(crate) struct Directory {
    /// The data directory of the member on this machine
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

#[derive(Args)]
pub(crate) struct Target {
    #[command(flatten)]
    directory: Directory,
    /// On a host: apply the command to this group only
    #[arg(long, value_name = "ID")]
    group: Option<u64>,
}

#[derive(Args)]
pub(crate) struct MemberId {
    /// The ID as `driftless app status` shows it: of a member in hexadecimal, or of a host in decimal
    #[arg(value_parser = |text: &str| hexadecimal::parse(text).map(|_| text.to_owned()))]
    id: String,
}

#[derive(Args)]
pub(crate) struct MemberArguments {
    #[command(flatten)]
    member: MemberId,
    #[command(flatten)]
    directory: Directory,
}

impl Target {
    /// Passes the request for this target to `send`.
    fn send<T>(&self, request: Request<'_>, send: impl FnOnce(&Path, Request<'_>) -> T) -> T {
        match self.group {
            Some(group) => {
                send(&self.directory.data_dir, Request::InGroup(group, &request.to_string()))
            }
            None => send(&self.directory.data_dir, request),
        }
    }
}

/// Runs `driftless app`.
pub(crate) fn run(command: &AppCommand) -> Result<(), Failure> {
    match execute(command) {
        Ok(text) => print(&text),
        Err(AdminError::Negative(text)) => {
            // The exit code is the answer, even if the output is closed.
            let _ = print(&text);
            Err(Failure::Command(6))
        }
        Err(AdminError::Refused(text)) => Err(Failure::Failed(text)),
        Err(AdminError::Unavailable(text)) => Err(Failure::Unreachable(text)),
    }
}

fn execute(command: &AppCommand) -> Result<String, AdminError> {
    match command {
        AppCommand::Status { check: true, target, .. } => target.send(Request::Check, ask),
        AppCommand::Status { may_stop: true, target, .. } => target.send(Request::MayStop, ask),
        AppCommand::Status { target, .. } => target.send(Request::Status, ask),
        AppCommand::Metrics(target) => target.send(Request::Metrics, ask),
        AppCommand::MoveLeader { member, target } => {
            target.send(Request::MoveLeader(&member.id), ask)
        }
        AppCommand::Add { id, address, directory } => {
            ask(&directory.data_dir, Request::Add(*id, address))
        }
        AppCommand::Remove(it) => ask(&it.directory.data_dir, Request::Remove(&it.member.id)),
        AppCommand::Readmit(it) => ask(&it.directory.data_dir, Request::Readmit(&it.member.id)),
        AppCommand::ReplaceDisk(it) => {
            mark_as_replacement(&it.data_dir)?;
            Ok("Start the application, unless it already waits for this command.\n\
                In a single cluster, then run `driftless app readmit ID` on another member.\n\
                With many groups, then wait until `driftless app status --check` succeeds.\n"
                .into())
        }
        AppCommand::Export { file, without, target } => export_to(file, without, target),
        AppCommand::ChooseState(target) => target.send(Request::ChooseState, ask),
        AppCommand::TryUpgrade(it) => ask(&it.data_dir, Request::TryUpgrade),
        AppCommand::CompleteUpgrade(it) => ask(&it.data_dir, Request::CompleteUpgrade),
        AppCommand::Groups(it) => ask(&it.data_dir, Request::Groups),
        AppCommand::DeleteGroup { group, confirm, directory } => {
            ask(&directory.data_dir, Request::DeleteGroup(*group, *confirm))
        }
        AppCommand::Rebalance { dry_run, directory } => {
            let plan = ask(&directory.data_dir, Request::PlanRebalance)?;
            if *dry_run {
                return Ok(plan);
            }
            // A closed output is reported with the result.
            let _ = print(&plan);
            ask_with_progress(&directory.data_dir, Request::Rebalance)
        }
        AppCommand::Restore { file, directory } => {
            let description = mark_for_restore(&directory.data_dir, file)?;
            Ok(format!(
                "{} is {description}.\n\
                Do the same on all other machines of the new cluster, and then start the application.\n\
                Its user must be able to read the file.\n",
                file.display()
            ))
        }
        AppCommand::GrowGroups { voters, directory } => {
            ask_with_progress(&directory.data_dir, Request::GrowGroups(usize::from(*voters)))
        }
        AppCommand::HandOver(it) => ask(&it.data_dir, Request::HandOver),
        AppCommand::MoveGroup { group, hosts, directory } => {
            let words =
                hosts.iter().flat_map(|list| list.split(',')).flat_map(str::split_whitespace);
            ask_with_progress(
                &directory.data_dir,
                Request::MoveGroup(*group, &words.collect::<Vec<_>>().join(",")),
            )
        }
        AppCommand::Drain(it) => {
            ask_with_progress(&it.directory.data_dir, Request::Drain(&it.member.id))
        }
        AppCommand::Undrain(it) => ask(&it.directory.data_dir, Request::Undrain(&it.member.id)),
        AppCommand::RecoverGroups { confirm, target } => {
            target.send(confirm.map_or(Request::PlanRecovery, Request::Recover), ask)
        }
        AppCommand::RecoverHosts { file, data_dir } => recover_hosts(data_dir, file),
    }
}

fn export_to(file: &Path, without: &[u64], target: &Target) -> Result<String, AdminError> {
    let left_out = without.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
    let request =
        if without.is_empty() { Request::Export } else { Request::ExportWithout(&left_out) };
    let Exported { last, kept } = target.send(request, |directory, request| {
        with_progress(directory, || export(directory, request, file))
    })?;
    notify_kept(kept.as_deref());

    let file = file.display();
    if let Some(last) = last {
        return Ok(format!("{file} has the state after entry {}.\n", last.index.0));
    }
    let except = if without.is_empty() { "" } else { " EXCEPT " };
    Ok(format!(
        "{file} has all groups{except}{left_out}. Each is consistent, but they are from different points in time.\n"
    ))
}

fn ask_with_progress(directory: &Path, request: Request<'_>) -> Result<String, AdminError> {
    with_progress(directory, || ask(directory, request))
}

/// Prints the progress of the host in `directory` while `work` runs. Single members report none.
fn with_progress<T>(directory: &Path, work: impl FnOnce() -> T) -> T {
    const INTERVAL: Duration = Duration::from_secs(3);
    let (_running, ended) = mpsc::channel::<()>();
    let directory = directory.to_owned();
    std::thread::spawn(move || {
        let mut shown = String::new();
        while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if let Ok(text) = ask(&directory, Request::Progress)
                && text != shown
            {
                text.trim().lines().for_each(notify);
                shown = text;
            }
        }
    });
    work()
}
