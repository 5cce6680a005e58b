//! The process between `driftless lock` and its command. If the holder of the lock is killed, its lease runs out, and the
//! command must not run beside the next holder. So the guard then kills the command with all of its processes.

use super::job::{Job, exit};
use super::runtime;
use crate::failure::{Context as _, Failure};
use crate::system::own_program;
use clap::Args;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::parent_id;
use std::time::Duration;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

/// How often the guard looks for the holder. A lease lasts at least a second.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Args)]
pub(crate) struct GuardArguments {
    holder: u32,
    program: OsString,
    options: Vec<OsString>,
}

/// Runs `program` under a guard of this process.
pub(super) fn command(program: &OsStr, options: &[OsString]) -> io::Result<Command> {
    let mut command = Command::new(own_program()?);
    command
        .arg0("driftless")
        .args(["lock-guard", "--", &std::process::id().to_string()])
        .arg(program)
        .args(options);
    Ok(command)
}

/// Ends with the exit code of the command.
pub(crate) fn run(
    GuardArguments { holder, program, options }: &GuardArguments,
) -> Result<(), Failure> {
    runtime()?.block_on(async {
        // The command gets these signals too, and decides when it ends.
        for kind in [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::hangup(),
            SignalKind::quit(),
        ] {
            // The handler stays installed.
            drop(signal(kind).context("cannot handle signals")?);
        }
        let mut job = Job::start(Command::new(program).args(options))
            .context(format!("cannot run {}", program.display()))?;
        let holder_ended = async {
            while parent_id() == *holder {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            status = job.wait() => return exit(status.context("cannot wait for the command")?),
            () = holder_ended => {}
        }
        job.kill().await;
        Err(Failure::new("`driftless lock` has ended, so its command was killed"))
    })
}
