//! The command of `driftless lock`, and all processes that it starts.
//!
//! The command stays in the process group of this program, so a terminal treats both as one job: it can
//! read input, and Ctrl-C and Ctrl-Z reach it. Its processes are found by their parents, also
//! those that have their own group or session. On Linux, orphans become children of this program.

use crate::failure::Failure;
use crate::system::{Process, adopt_orphans, processes};
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, waitpid};
use std::collections::HashSet;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::sleep;

/// How often the processes are listed while they stop.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running command.
pub(super) struct Job {
    command: Child,
    /// Children that this program had before: a shell can start some before it calls `exec`.
    inherited: Vec<Pid>,
    child_ended: unix::Signal,
    /// Whether orphans become children of this program, which must then reap them.
    adopts_orphans: bool,
    /// The processes that were asked to stop.
    terminated: HashSet<Pid>,
}

impl Job {
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        let adopts_orphans = adopt_orphans()?;
        let child_ended = unix::signal(SignalKind::child())?;
        let inherited = children(&processes(), getpid()).collect();
        let command = command.spawn()?;
        Ok(Self { command, inherited, child_ended, adopts_orphans, terminated: HashSet::new() })
    }

    /// Waits for the command. After [`Self::terminate`], it also waits for all other processes.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = loop {
            tokio::select! {
                status = self.command.wait() => break status?,
                _ = self.child_ended.recv(), if self.adopts_orphans => {
                    self.running_children(&processes());
                }
            }
        };
        while !self.terminated.is_empty() {
            let all = processes();
            let mut orphans = self.running_children(&all);
            if orphans.is_empty() {
                break;
            }
            // A process that was started while the signals were sent has got none.
            orphans.retain(|orphan| !self.terminated.contains(orphan));
            self.terminated.extend(signal_trees(&all, orphans, Signal::TERM));
            sleep(POLL_INTERVAL).await;
        }
        Ok(status)
    }

    /// Asks all processes to stop.
    pub(super) fn terminate(&mut self) {
        let all = processes();
        let children = self.running_children(&all);
        self.terminated.extend(signal_trees(&all, children, Signal::TERM));
    }

    /// Kills all processes, and waits until they have ended.
    pub(super) async fn kill(&mut self) {
        loop {
            // Removes the command from the list of processes, if it has ended.
            let _ = self.command.try_wait();
            let all = processes();
            if signal_trees(&all, self.running_children(&all), Signal::KILL).is_empty() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The command and the orphans. An orphan that has ended is reaped, and listed for the last time,
    /// because it may have started a process after `all` was read.
    fn running_children(&self, all: &[Process]) -> Vec<Pid> {
        let command = self.command.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let is_orphan = |pid: &Pid| Some(*pid) != command && !self.inherited.contains(pid);
        let orphans = children(all, getpid()).filter(is_orphan).inspect(|orphan| {
            let _ = waitpid(Some(*orphan), WaitOptions::NOHANG);
        });
        command.into_iter().chain(orphans).collect()
    }
}

/// The result of a command, with the exit codes of shells.
pub(super) fn exit(status: ExitStatus) -> Result<(), Failure> {
    let code = status.code().or_else(|| Some(128 + status.signal()?)).unwrap_or(1);
    if code == 0 { Ok(()) } else { Err(Failure::Command(u8::try_from(code).unwrap_or(1))) }
}

/// Sends a signal to these processes and their descendants, parents first. Returns those that have got
/// it: a process may have ended, or belong to another user.
fn signal_trees(all: &[Process], mut pids: Vec<Pid>, signal: Signal) -> Vec<Pid> {
    let mut next = 0;
    while let Some(&parent) = pids.get(next) {
        let new: Vec<Pid> = children(all, parent).filter(|child| !pids.contains(child)).collect();
        pids.extend(new);
        next += 1;
    }
    pids.retain(|pid| kill_process(*pid, signal).is_ok());
    pids
}

fn children(all: &[Process], parent: Pid) -> impl Iterator<Item = Pid> {
    all.iter().filter(move |process| process.parent == parent).map(|process| process.pid)
}
