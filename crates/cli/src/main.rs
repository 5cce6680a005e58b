//! The server: the `driftless` command, with a local cluster, a single member, a client and tools.
//!
//! This crate has the arguments and the output of the command. `up/` supervises a local cluster.

#![forbid(unsafe_code)]

mod app;
mod backup;
mod bench;
mod client;
mod command_line;
mod data;
mod duration;
mod etcd_tools;
mod failure;
mod flags;
mod hand_back;
mod help;
mod hexadecimal;
mod output;
mod owner;
mod play;
mod recover;
mod sim_command;
mod snapshot;
mod system;
mod time;
mod torture;
mod up;
mod verify;
mod write_out;

use clap::{Parser, Subcommand};
use failure::Failure;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::ExitCode;

/// It returns free memory to the system in threads of its own. Others do this in the next thread that allocates
/// or frees, and after large responses to clients it would delay consensus for 10 to 30 ms.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A strongly consistent, replicated key-value store with the etcd v3 API
#[derive(Parser)]
#[command(name = "driftless", version, long_version = LONG_VERSION, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

const LONG_VERSION: &str =
    concat!(env!("CARGO_PKG_VERSION"), "\netcd Version: ", driftless_server::etcd_version!());

const EXAMPLES: &str = "\
Examples:
  driftless up                          three members on this machine; Ctrl-C stops them
  driftless put greeting hello          store a value ...
  driftless get greeting                ... and read it
  driftless watch --prefix app/         show changes under app/
  driftless status                      whether the cluster is healthy, and what is wrong
  driftless history --prefix app/       past changes; `revert` brings deleted keys back
  driftless member --help               add, remove or replace members
  driftless snapshot save backup.db     back up the cluster, in etcd's format
  driftless backup run ./backup         record all changes, to restore any moment
  driftless bench put --seconds 10      measure the speed
  driftless sim --seeds 1000            simulate a thousand clusters with faults
  driftless play                        watch Raft decide, step by step, in a browser

The options of a connection, such as --endpoints, and -w may also come before the command.

Exit codes:
  0  success
  1  an error, or the request was refused; the message names the remedy
  2  invalid command line; `serve`: invalid options or data directory
  3  no member could be reached, or none answered in time
  4  the key or the lease does not exist
  5  `serve`: the log is damaged, and the other members cannot repair it
  6  `status --check`: the cluster serves, but has a problem
  7  `status --check`: the cluster accepts no writes";

#[derive(Subcommand)]
enum Command {
    Up(up::UpArguments),
    /// Run one member of a cluster, with etcd's options
    #[command(disable_help_flag = true)]
    Serve {
        /// See `driftless serve --help`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        options: Vec<String>,
    },
    #[command(flatten)]
    Client(client::ClientCommand),
    #[command(subcommand)]
    App(app::AppCommand),
    Bench(bench::BenchArguments),
    Torture(torture::TortureArguments),
    Sim(sim_command::SimArguments),
    Play(play::PlayArguments),
    #[command(subcommand)]
    Log(verify::LogCommand),
    Recover(recover::RecoverArguments),
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    #[command(subcommand)]
    Data(data::DataCommand),
    Import(snapshot::ImportArguments),
    /// Check beside a running etcd whether Driftless can replace it; this changes nothing
    #[command(after_help = "\
Run it on each member, as etcd's user and with etcd's options, environment or configuration file.
The exit code is 0 for go, and 1 for no-go.

Examples:
  driftless preflight --data-dir /var/lib/etcd --name n1 ...
  driftless preflight --config-file /etc/etcd/etcd.conf.yml
  (set -a; . /etc/default/etcd; driftless preflight)")]
    Preflight {
        /// The options of etcd. The name of its program may come first
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        options: Vec<String>,
    },
    HandBack(hand_back::HandBackArguments),
    #[command(hide = true)]
    LockGuard(client::guard::GuardArguments),
    /// Print a script that completes commands and options in a shell
    #[command(after_help = "\
Examples:
  source <(driftless completion bash)
  driftless completion fish > ~/.config/fish/completions/driftless.fish")]
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
}

fn main() -> ExitCode {
    if is_named_etcd() {
        return driftless_server::serve_command(std::env::args().skip(1));
    }
    if let Some(error) = run_as_named_program().or_else(|| Some(etcd_tools::command()?.exec())) {
        return Failure::new(format!("cannot start: {error}")).report();
    }
    let arguments: Arguments = match command_line::parse() {
        Ok(arguments) => arguments,
        Err(failure) => return failure.report(),
    };
    let result = match arguments.command {
        Command::Up(arguments) => up::run(&arguments),
        Command::Serve { options } => return driftless_server::serve_command(options),
        Command::Client(command) => {
            warn_about_variables();
            client::run(command)
        }
        Command::App(command) => app::run(&command),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Torture(arguments) => torture::run(arguments),
        Command::Sim(arguments) => match sim_command::run(&arguments) {
            Ok(true) => Ok(()),
            Ok(false) => return ExitCode::FAILURE,
            Err(failure) => Err(failure),
        },
        Command::Play(arguments) => play::run(&arguments),
        Command::Log(command) => verify::run(&command),
        Command::Recover(arguments) => recover::run(&arguments),
        Command::Backup(command) => backup::run(command),
        Command::Snapshot(command) => snapshot::run(command),
        Command::Data(command) => data::run(&command),
        Command::Import(arguments) => snapshot::import(&arguments),
        Command::Preflight { options } => {
            let has_program = options.first().is_some_and(|first| !first.starts_with('-'));
            return driftless_server::preflight_command(
                options.into_iter().skip(has_program.into()),
            );
        }
        Command::HandBack(arguments) => hand_back::run(&arguments),
        Command::LockGuard(arguments) => client::guard::run(&arguments),
        Command::Completion { shell } => print_completion(shell),
    };
    result.map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

/// The `ETCD_` variables are left to the server.
fn warn_about_variables() {
    let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
    let all: Vec<_> = std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
    for warning in driftless_server::variable_warnings(&all, &["DRIFTLESS_"]) {
        output::notify(&warning);
    }
}

fn print_completion(shell: clap_complete::Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(
        shell,
        &mut command_line::commands::<Arguments>(),
        "driftless",
        &mut script,
    );
    output::print_bytes(&script)
}

/// Whether the program was started as `etcd`, by a unit or manifest that was written for etcd.
fn is_named_etcd() -> bool {
    let name = std::env::args_os().next();
    name.is_some_and(|name| Path::new(&name).file_stem().is_some_and(|stem| stem == "etcd"))
}

/// Replaces this process if its first argument is the name of a program, as in `driftless etcd --name n1`.
/// The image has this program as its entry point, but commands for etcd's image begin with a program.
fn run_as_named_program() -> Option<std::io::Error> {
    let mut words = std::env::args_os().skip(1);
    let name = words.next()?;
    let file = Path::new(&name).file_name()?.to_str()?;
    ["etcd", "etcdctl", "etcdutl", "driftless"].contains(&file).then(
        || match std::env::current_exe() {
            Ok(program) => std::process::Command::new(program).arg0(&name).args(words).exec(),
            Err(error) => error,
        },
    )
}
