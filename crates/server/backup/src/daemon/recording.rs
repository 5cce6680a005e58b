//! [`Recording`]: what `backup run` does in one session.
//!
//! Two loops run side by side. One checks the cluster and writes the revisions up to each check. The
//! other takes snapshots.

use super::checks::Checker;
use super::{BackupDaemon, BackupEvent, FailureScope, RETRY_PAUSE, WHAT};
use crate::continuous::{BackupDirectory, Check, Recorder, Start, now_ms};
use crate::copy_error::CopyError;
use crate::download::{self, with_new_login};
use driftless_etcd_api as pb;
use driftless_etcd_client::Cluster;
use driftless_etcd_client::{RevisionEvents, Revisions, RevisionsError};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The time between two checks while the cluster changes, and while it does not.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// How long a watch may take for a revision that the member has.
const REVISION_TIMEOUT: Duration = Duration::from_secs(60);
/// How often old files are deleted, apart from the times of snapshots.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// The session ends if the member does not answer this often in a row.
const ATTEMPTS: u32 = 3;
/// A snapshot is taken early if the log since the last one is larger than this and than twice the
/// snapshot. Restoring would otherwise take long.
const LOG_BYTES_MAX: u64 = 1 << 30;
/// After a change of users, the next snapshot waits for this multiple of the duration of the last one.
const SNAPSHOT_SPACING: u32 = 20;

pub(super) struct Recording<'a> {
    backup: &'a BackupDaemon<'a>,
    member: &'a Cluster,
    recorder: RefCell<Recorder>,
    last_snapshot: Cell<ReceivedSnapshot>,
    /// The size of the log after the last snapshot was added.
    log_bytes: Cell<u64>,
    /// When a later download has shown that the last snapshot still has the current users.
    users_confirmed_at: Cell<Option<Instant>>,
    /// Asks for a check after a snapshot, because only a check ends an interruption.
    has_new_snapshot: Notify,
}

/// A snapshot that was received.
#[derive(Clone, Copy)]
struct ReceivedSnapshot {
    requested_ms: i64,
    bytes: u64,
    /// How long it took.
    duration: Duration,
}

impl<'a> Recording<'a> {
    /// Receives a snapshot, and compares it with the backup.
    pub(super) async fn start(
        backup: &'a BackupDaemon<'a>,
        member: &'a Cluster,
        cluster_id: u64,
    ) -> Result<Self, FailureScope> {
        let (path, incoming) = (backup.directory, incoming(backup));
        let mut snapshot = receive_snapshot(backup, member).await?;
        // Not on another thread, which would go on after the end of the session.
        let (recorder, start) =
            Recorder::start(path, cluster_id, &incoming, snapshot.requested_ms)?;
        let revision = recorder.log().last_revision();
        let is_continued = matches!(start, Start::Continued);
        backup.report_start(start, revision);
        if is_continued {
            std::fs::remove_file(incoming).map_err(|error| backup.write_failed(error))?;
            let directory = BackupDirectory::open(path)?;
            snapshot.requested_ms =
                directory.last_snapshot().map_or(0, |(_, moment)| moment.time_ms);
        }
        let (recorder, last_snapshot) = (RefCell::new(recorder), Cell::new(snapshot));
        let recording = Self {
            backup,
            member,
            recorder,
            last_snapshot,
            log_bytes: Cell::new(0),
            users_confirmed_at: Cell::new(None),
            has_new_snapshot: Notify::new(),
        };
        if !is_continued {
            recording.saved(revision, snapshot);
        }
        Ok(recording)
    }

    /// Ends without an error when the backup is stopped.
    pub(super) async fn run(&self) -> Result<(), FailureScope> {
        tokio::select! {
            ended = self.record() => ended?,
            ended = self.take_snapshots() => ended?,
        }
        if self.recorder.borrow().lacks_users() {
            self.take_snapshot().await?;
        }
        Ok(())
    }

    async fn record(&self) -> Result<(), FailureScope> {
        let watch = pb::WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: self.last_revision() + 1,
            ..Default::default()
        };
        let mut revisions = Revisions::new(self.member, WHAT, watch);
        let checker = Checker::new(self.member);
        let mut stopping = self.backup.stopping.subscribe();
        let mut received = None;
        loop {
            let (began, is_last) = (Instant::now(), *stopping.borrow());
            let known_ttl = |id| self.recorder.borrow().ttl(id);
            let check = self.retry(async || Ok(checker.check(known_ttl, is_last).await?)).await?;
            self.recorder.borrow_mut().begin_check(&check);
            while self.last_revision() < check.moment.revision {
                let next = match received.take() {
                    Some(next) => next,
                    None => timeout(REVISION_TIMEOUT, self.receive(&mut revisions))
                        .await
                        .map_err(|_| self.missing(false))??,
                };
                self.append(next, &check, &checker).await?;
            }
            self.write(|recorder| recorder.end_check(&check))?;
            self.backup.recorded(self.last_revision());
            if is_last {
                return Ok(());
            }
            sleep_until(began + CHECK_INTERVAL_MIN).await;
            tokio::select! {
                next = self.receive(&mut revisions), if received.is_none() => received = Some(next?),
                () = sleep_until(began + CHECK_INTERVAL_MAX) => {}
                () = self.has_new_snapshot.notified() => {}
                _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
            }
        }
    }

    async fn receive(&self, revisions: &mut Revisions<'_>) -> Result<RevisionEvents, FailureScope> {
        self.retry(async || match revisions.next().await {
            Ok(next) if next.revision == self.last_revision() + 1 => Ok(next),
            // The next session begins a new period.
            Ok(_) | Err(RevisionsError::Compacted { .. }) => Err(self.missing(true)),
            Err(RevisionsError::Failed(failure)) => Err(failure.into()),
        })
        .await
    }

    fn missing(&self, is_compacted: bool) -> FailureScope {
        FailureScope::Session(CopyError::NotReceived {
            revision: self.last_revision() + 1,
            is_compacted,
        })
    }

    async fn append(
        &self,
        RevisionEvents { revision, events }: RevisionEvents,
        check: &Check,
        checker: &Checker<'_>,
    ) -> Result<(), FailureScope> {
        let mut ttls = BTreeMap::new();
        // A lease that a later list lacks has ended.
        if check.leases.is_none() {
            let mut unknown = self.recorder.borrow().log().new_leases(&events);
            unknown.retain(|id| self.recorder.borrow().ttl(*id).is_none());
            ttls = self.retry(async || Ok(checker.ttls(&unknown).await?)).await?;
        }
        self.write(|recorder| recorder.append(revision, events, &ttls))
    }

    /// Also deletes old files. While no snapshot can be saved, the log continues.
    async fn take_snapshots(&self) -> Result<(), FailureScope> {
        let mut expires_at = Instant::now();
        let mut attempt_at = Instant::now();
        loop {
            sleep(2 * CHECK_INTERVAL_MIN).await;
            let is_due = Instant::now() >= attempt_at
                && (self.is_full_snapshot_due() || self.are_users_due());
            if is_due || Instant::now() >= expires_at {
                self.backup.expire();
                expires_at = Instant::now() + EXPIRY_INTERVAL;
            }
            if !is_due {
                continue;
            }

            match self.take_snapshot().await {
                Err(FailureScope::Request(failure)) if !failure.is_unanswered() => {
                    self.backup.lacks_snapshot.set(true);
                    self.backup.report_interruption(failure);
                    attempt_at = Instant::now() + self.backup.next_backoff();
                }
                // The other loop ends the session if the member is gone.
                Err(FailureScope::Request(_)) => {
                    attempt_at = Instant::now() + self.backup.next_backoff();
                }
                Err(failure) => return Err(failure),
                Ok(()) => self.has_new_snapshot.notify_one(),
            }
        }
    }

    fn age_of_snapshot(&self) -> Duration {
        Duration::from_millis(now_ms().abs_diff(self.last_snapshot.get().requested_ms))
    }

    /// Whether a snapshot must be saved, whatever its users are.
    fn is_full_snapshot_due(&self) -> bool {
        let logged_bytes = self.recorder.borrow().log().bytes() - self.log_bytes.get();
        self.age_of_snapshot() >= self.backup.snapshot_every
            || logged_bytes > LOG_BYTES_MAX.max(2 * self.last_snapshot.get().bytes)
    }

    fn are_users_due(&self) -> bool {
        let spacing = self.last_snapshot.get().duration * SNAPSHOT_SPACING;
        let age =
            self.users_confirmed_at.get().map_or_else(|| self.age_of_snapshot(), |at| at.elapsed());
        self.recorder.borrow().lacks_users() && age >= spacing
    }

    async fn take_snapshot(&self) -> Result<(), FailureScope> {
        let is_for_users = !self.is_full_snapshot_due();
        let snapshot = receive_snapshot(self.backup, self.member).await?;
        let file = incoming(self.backup);
        if is_for_users && self.recorder.borrow_mut().confirm_users(&file)? {
            self.users_confirmed_at.set(Some(Instant::now()));
            self.backup.has_snapshot();
            return std::fs::remove_file(file).map_err(|error| self.backup.write_failed(error));
        }
        let revision = self.recorder.borrow_mut().add_snapshot(&file, snapshot.requested_ms)?;
        self.saved(revision, snapshot);
        Ok(())
    }

    /// To be called when a snapshot was added to the directory.
    fn saved(&self, revision: i64, snapshot: ReceivedSnapshot) {
        self.last_snapshot.set(snapshot);
        self.users_confirmed_at.set(None);
        self.log_bytes.set(self.recorder.borrow().log().bytes());
        self.backup.has_snapshot();
        self.backup.expire();
        (self.backup.report)(BackupEvent::Snapshot { revision, bytes: snapshot.bytes });
    }

    /// Repeats a request within the session, because the next session costs a snapshot.
    async fn retry<T>(
        &self,
        mut request: impl AsyncFnMut() -> Result<T, FailureScope>,
    ) -> Result<T, FailureScope> {
        let (mut unanswered, mut has_new_login) = (0, false);
        loop {
            let failure = match request().await {
                Err(FailureScope::Request(failure)) => failure,
                ended => return ended,
            };
            unanswered += u32::from(failure.is_unanswered());
            if unanswered == ATTEMPTS {
                return Err(FailureScope::Session(failure));
            }
            // The users may have changed.
            self.member.connector().forget_login().await;
            if std::mem::replace(&mut has_new_login, true) {
                self.backup.report_interruption(failure);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    fn last_revision(&self) -> i64 {
        self.recorder.borrow().log().last_revision()
    }

    fn write(
        &self,
        write: impl FnOnce(&mut Recorder) -> io::Result<()>,
    ) -> Result<(), FailureScope> {
        write(&mut self.recorder.borrow_mut()).map_err(|error| self.backup.write_failed(error))
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        // The next file continues after these records.
        if let Err(FailureScope::Session(failure)) = self.write(Recorder::sync) {
            (self.backup.report)(BackupEvent::SyncFailed(failure));
        }
        self.backup.last_revision.set(Some(self.last_revision()));
    }
}

/// The file of a snapshot that is not part of the backup yet.
fn incoming(backup: &BackupDaemon<'_>) -> PathBuf {
    backup.directory.join("incoming.db")
}

async fn receive_snapshot(
    backup: &BackupDaemon<'_>,
    member: &Cluster,
) -> Result<ReceivedSnapshot, CopyError> {
    let (requested_ms, started) = (now_ms(), Instant::now());
    // The member then has all writes up to that time.
    member.with_new_login(async || member.current_header(WHAT).await).await?;
    let file = incoming(backup);
    let save = async || download::save_to(member, &file, |_, _| true).await;
    let bytes = with_new_login(member, save).await?.bytes;
    Ok(ReceivedSnapshot { requested_ms, bytes, duration: started.elapsed() })
}
