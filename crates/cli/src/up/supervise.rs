//! Supervises a member: restarts it, and replaces it if its data is lost.

use super::event::{MemberEvent, ProcessExit};
use super::placeholder_dir::PlaceholderDir;
use super::recovery::{
    self, Admission, Recovery, RecoverySlot, data_id, has_data, rename_damaged_dir,
};
use driftless::StartMode;
use driftless::internal::RealDisk;
use driftless_server::DATA_LOST;
use driftless_torture::process::{Launcher, Process, describe_end};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{SemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep};

/// A process that ran for this long did not fail at startup.
const START: Duration = Duration::from_secs(5);

const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(30);
const LAST_LINES: usize = 5;

/// How often a member's data directory is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How often a new member is checked until it has data. If its directory is deleted before that was seen, it
/// does not count as lost.
const STARTUP_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A supervised member.
pub(crate) struct SupervisedMember {
    pub(crate) launcher: Launcher,
    /// Its place in the list.
    pub(crate) at: usize,
    /// Whether it has had data.
    pub(crate) has_had_data: bool,
    /// Whether its data is damaged beyond repair.
    pub(crate) is_damaged: bool,
    pub(crate) recovery_slot: Arc<RecoverySlot>,
    pub(crate) events: mpsc::Sender<MemberEvent>,
    pub(crate) stopping: watch::Receiver<bool>,
}

/// Why a process ended.
enum ProcessEnd {
    /// It ended or was killed by another program.
    Exited(Result<ExitStatus, driftless_torture::Error>),
    /// It was killed because its data is lost and it is being replaced.
    Replaced,
    /// It was stopped because it was removed from the cluster.
    Removed,
    /// It was stopped because `up` stops.
    Stopped,
}

/// Runs a member until `stopping` is true, then stops it.
pub(crate) async fn supervise(mut supervised: SupervisedMember) {
    let recovery_slot = supervised.recovery_slot.clone();
    let mut permit: Option<SemaphorePermit<'_>> = None;
    let mut startup_failures = 0;
    // Sending fails only when `up` is stopping.
    while !*supervised.stopping.borrow() {
        let start_mode = if supervised.has_lost_data() {
            if permit.is_none() {
                match supervised.wait_for_admission(&recovery_slot).await {
                    Some(Admission::Granted(granted)) => permit = Some(granted),
                    Some(Admission::Removed) => {
                        supervised.report(MemberEvent::Removed { at: supervised.at }).await;
                        return;
                    }
                    _ => continue,
                }
            }
            if !supervised.prepare_directory().await {
                return;
            }
            StartMode::ReplaceDisk
        } else {
            StartMode::Bootstrap
        };
        let mut process = match supervised.launcher.start_as(start_mode, supervised.member()) {
            Ok(process) => process,
            Err(error) => {
                supervised.report(MemberEvent::StartFailed(error.into())).await;
                return;
            }
        };
        let (at, pid, started) = (supervised.at, process.pid(), Instant::now());
        supervised.report(MemberEvent::Started { at, pid }).await;
        let end = match supervised.watch(&mut process, &recovery_slot, &mut permit).await {
            ProcessEnd::Exited(end) => end,
            ProcessEnd::Replaced => continue,
            ProcessEnd::Removed => {
                supervised.report(MemberEvent::Removed { at }).await;
                return;
            }
            ProcessEnd::Stopped => return,
        };
        let is_clean_exit = end.as_ref().is_ok_and(ExitStatus::success);
        if is_clean_exit && supervised.is_removed().await {
            supervised.report(MemberEvent::Removed { at }).await;
            return;
        }
        if end.as_ref().is_ok_and(|end| end.code() == Some(DATA_LOST.into())) {
            // A single member has no peers to recover from.
            supervised.is_damaged = supervised.launcher.members.len() > 1;
        }
        // If it was killed, its log does not explain that.
        let has_exit_code = end.as_ref().is_ok_and(|end| end.code().is_some());
        let reason = end.map_or_else(|error| error.to_string(), describe_end);
        let is_startup_failure = has_exit_code && started.elapsed() < START;
        startup_failures = if is_startup_failure { startup_failures + 1 } else { 0 };
        let last_lines =
            if is_startup_failure { process.last_lines(LAST_LINES) } else { Vec::new() };
        let delay = delay(startup_failures);
        let exit = ProcessExit { at, pid, reason, startup_failures, last_lines, delay };
        supervised.report(MemberEvent::Exited(exit)).await;
        tokio::select! {
            () = sleep(delay) => {}
            () = wait_for_stop(&mut supervised.stopping) => return,
        }
    }
}

impl SupervisedMember {
    fn member(&self) -> &driftless_torture::process::LocalMember {
        &self.launcher.members[self.at]
    }

    fn directory(&self) -> PathBuf {
        self.launcher.data_dir(self.member())
    }

    async fn report(&self, event: MemberEvent) {
        // An error means that `up` is stopping.
        let _ = self.events.send(event).await;
    }

    fn has_lost_data(&self) -> bool {
        self.has_had_data && (self.is_damaged || !has_data(&self.directory()))
    }

    /// For a member that does not run and has no data: waits until it can be recovered.
    /// Returns `None` if its data was restored, or `up` stops.
    async fn wait_for_admission<'a>(
        &mut self,
        recovery_slot: &'a RecoverySlot,
    ) -> Option<Admission<'a>> {
        let (at, directory, is_damaged) = (self.at, self.directory(), self.is_damaged);
        self.report(MemberEvent::DataLost { at, is_damaged }).await;
        let damaged_data = if is_damaged { data_id(&directory) } else { None };
        let mut known_impossible = false;
        loop {
            let admission = tokio::select! {
                admission = recovery_slot.admit(&self.launcher, at, known_impossible) => admission,
                () = wait_for_other_data(&directory, damaged_data) => {
                    self.is_damaged = false;
                    return None;
                }
                () = wait_for_stop(&mut self.stopping) => return None,
            };
            let Admission::Impossible { others_serve } = admission else { return Some(admission) };
            known_impossible = true;
            self.report(MemberEvent::Unrecoverable { at, others_serve }).await;
        }
    }

    async fn prepare_directory(&mut self) -> bool {
        match rename_damaged_dir(&self.directory()) {
            Ok(moved_to) => {
                self.is_damaged = false;
                self.report(MemberEvent::Replaced { at: self.at, moved_to }).await;
                true
            }
            Err(failure) => {
                self.report(MemberEvent::StartFailed(failure)).await;
                false
            }
        }
    }

    /// Watches a process until it has ended. Also reports the loss of its data and the
    /// progress of its recovery.
    async fn watch<'a>(
        &mut self,
        process: &mut Process,
        recovery_slot: &'a RecoverySlot,
        permit: &mut Option<SemaphorePermit<'a>>,
    ) -> ProcessEnd {
        let (at, directory, pid) = (self.at, self.directory(), process.pid());
        let mut seen = false;
        let mut lost = false;
        let (mut files, mut placeholder) = (directory.clone(), None);
        let mut known_impossible = false;
        let mut target = Recovery::Readmitted;
        loop {
            tokio::select! {
                end = process.wait() => return ProcessEnd::Exited(end),
                () = wait_for_stop(&mut self.stopping) => {
                    process.stop().await;
                    return ProcessEnd::Stopped;
                }
                () = wait_for_data(&directory, true), if !seen => {
                    seen = true;
                    files = RealDisk::locate(&directory);
                    if !self.has_had_data {
                        self.has_had_data = true;
                        self.report(MemberEvent::HasData { at }).await;
                    }
                }
                () = wait_for_data(&directory, false), if seen && !lost => {
                    lost = true;
                    self.report(MemberEvent::DataLost { at, is_damaged: false }).await;
                    if permit.is_some() {
                        // It lost its data again during its recovery.
                        process.kill().await;
                        return ProcessEnd::Replaced;
                    }
                }
                built = PlaceholderDir::build(&directory, &files, pid),
                    if lost && placeholder.is_none() =>
                {
                    placeholder = Some(built);
                }
                admission = recovery_slot.admit(&self.launcher, at, known_impossible),
                    if lost && permit.is_none() =>
                {
                    match admission {
                        Admission::Granted(granted) => {
                            *permit = Some(granted);
                            process.kill().await;
                            return ProcessEnd::Replaced;
                        }
                        Admission::Removed => {
                            process.stop().await;
                            return ProcessEnd::Removed;
                        }
                        Admission::Impossible { others_serve } => {
                            known_impossible = true;
                            self.report(MemberEvent::Unrecoverable { at, others_serve }).await;
                        }
                    }
                }
                () = recovery::reached(target, &self.launcher, at), if permit.is_some() && seen => {
                    self.report(MemberEvent::Recovered { at, recovery: target }).await;
                    if target == Recovery::Complete {
                        *permit = None;
                    }
                    target = Recovery::Complete;
                }
            }
        }
    }

    /// Whether the member was removed from the cluster.
    async fn is_removed(&self) -> bool {
        let url = self.member().peer_url();
        let members = recovery::members(&self.launcher, self.at).await;
        members.is_some_and(|members| !members.iter().any(|member| member.peer_urls.contains(&url)))
    }
}

/// Waits until the directory contains data, or if `target` is false, until it contains none.
async fn wait_for_data(directory: &Path, target: bool) {
    let began = Instant::now();
    while has_data(directory) != target {
        let is_starting = target && began.elapsed() < START;
        sleep(if is_starting { STARTUP_CHECK_INTERVAL } else { CHECK_INTERVAL }).await;
    }
}

/// Waits until the directory contains other data than this.
async fn wait_for_other_data(directory: &Path, damaged_data: Option<(u64, i64, i64)>) {
    while data_id(directory).is_none_or(|data| Some(data) == damaged_data) {
        sleep(CHECK_INTERVAL).await;
    }
}

/// If the sender was dropped, this returns too.
async fn wait_for_stop(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stop| *stop).await.is_ok();
}

fn delay(startup_failures: u32) -> Duration {
    let doublings = startup_failures.saturating_sub(1).min(16);
    DELAY_MIN.saturating_mul(1 << doublings).min(DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::{DELAY_MAX, delay};
    use std::time::Duration;

    #[test]
    fn the_restart_delay_grows_exponentially() {
        assert_eq!(delay(0), Duration::from_millis(500));
        assert_eq!(delay(1), Duration::from_millis(500));
        assert_eq!(delay(3), Duration::from_secs(2));
        assert_eq!(delay(u32::MAX), DELAY_MAX);
    }
}
