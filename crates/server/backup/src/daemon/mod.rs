//! [`BackupDaemon`]: keeps a directory up to date with all changes of a cluster.
//!
//! It works in [sessions](MemberSessions) with one member each (`recording.rs`). `Recorder` in
//! [`continuous`](crate::continuous) decides what may be written.

mod checks;
mod recording;

use crate::continuous::{BackupDirectory, Start, now_ms};
use crate::copy_error::CopyError;
use crate::{BackupError, BoxedFuture};
use driftless_etcd_api as pb;
use driftless_etcd_client::{Cluster, MemberSessions};
use recording::Recording;
use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const WHAT: &str = "backup";
/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause doubles after each failure that has cost a download, up to this time.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// How long a backup that is stopped may take to record the last changes.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// An event that a [`BackupDaemon`] reports.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum BackupEvent {
    /// The backup begins with this revision, or continues after it.
    Started { revision: i64, is_continued: bool },
    /// The cluster no longer has these revisions. The backup begins again with a new snapshot.
    Missing { first: i64, last: i64 },
    /// The last moment cannot be read. The backup begins again with a new snapshot.
    Damaged { reason: String },
    /// A snapshot was saved.
    Snapshot { revision: i64, bytes: u64 },
    /// The backup tries again until this error ends. A repeated error is reported once.
    Interrupted(CopyError),
    /// The log is durable up to this revision, after an interruption.
    Resumed { revision: i64 },
    /// The log could not be synced at the end of a session.
    SyncFailed(CopyError),
    /// The backup ends with this revision.
    Stopped { revision: i64 },
}

/// Records all changes of a cluster of Driftless or etcd in a directory: `driftless backup run`.
pub struct BackupDaemon<'a> {
    directory: &'a Path,
    report: &'a dyn Fn(BackupEvent),
    snapshot_every: Duration,
    keep: Option<Duration>,
    /// Set when it is asked to stop.
    stopping: watch::Sender<bool>,
    /// The last revision in the log, once a session has compared the cluster with it.
    last_revision: Cell<Option<i64>>,
    /// The error that interrupts the backup.
    interruption: RefCell<Option<String>>,
    /// Whether the last attempt to save a snapshot has failed. The interruption then lasts, although the log is written.
    lacks_snapshot: Cell<bool>,
    /// The pause after the next failure that costs a download.
    backoff: Cell<Duration>,
}

/// The scope of a failure: it ends a request, a session or the backup.
enum FailureScope {
    Request(CopyError),
    Session(CopyError),
    Backup(CopyError),
}

impl From<CopyError> for FailureScope {
    fn from(error: CopyError) -> Self {
        Self::Request(error)
    }
}

impl From<driftless_etcd_client::Error> for FailureScope {
    fn from(error: driftless_etcd_client::Error) -> Self {
        Self::Request(error.into())
    }
}

impl From<BackupError> for FailureScope {
    fn from(error: BackupError) -> Self {
        // A full disk can get space again.
        if matches!(error, BackupError::Write { .. }) {
            Self::Session(error.into())
        } else {
            Self::Backup(error.into())
        }
    }
}

impl<'a> BackupDaemon<'a> {
    /// A daemon that takes a snapshot every day, and keeps all files.
    pub fn new(directory: &'a Path, report: &'a dyn Fn(BackupEvent)) -> Self {
        Self {
            directory,
            report,
            snapshot_every: Duration::from_hours(24),
            keep: None,
            stopping: watch::Sender::new(false),
            last_revision: Cell::new(None),
            interruption: RefCell::new(None),
            lacks_snapshot: Cell::new(false),
            backoff: Cell::new(RETRY_PAUSE),
        }
    }

    /// Sets the time between two snapshots.
    #[must_use]
    pub fn snapshot_every(self, snapshot_every: Duration) -> Self {
        Self { snapshot_every, ..self }
    }

    /// Deletes the files that are only needed for moments longer ago. `None` keeps all.
    #[must_use]
    pub fn keep(self, keep: Option<Duration>) -> Self {
        Self { keep, ..self }
    }

    /// Runs until `stop` completes, and then records the last changes.
    pub fn run(
        self,
        cluster: &'a Cluster,
        stop: BoxedFuture<'a, ()>,
    ) -> BoxedFuture<'a, Result<(), CopyError>> {
        Box::pin(async move {
            let _reserved = BackupDirectory::reserve(self.directory)?;
            let stopped = async {
                stop.await;
                self.stopping.send_replace(true);
                if self.last_revision.get().is_some() {
                    sleep(STOP_TIMEOUT).await;
                }
            };
            let result = tokio::select! {
                result = Box::pin(self.run_sessions(cluster)) => result,
                () = stopped => Ok(()),
            };
            let has_begun =
                BackupDirectory::open(self.directory).is_ok_and(|it| it.cluster_id().is_some());
            let reason = result.as_ref().err().filter(|_| has_begun).map(CopyError::to_string);
            BackupDirectory::set_interruption(self.directory, reason.as_deref());
            result?;
            if let Some(revision) = self.last_revision.get() {
                (self.report)(BackupEvent::Stopped { revision });
            }
            Ok(())
        })
    }

    async fn run_sessions(&self, cluster: &Cluster) -> Result<(), CopyError> {
        let mut sessions = MemberSessions::new(cluster, WHAT);
        let has_connected = Cell::new(false);
        loop {
            // The session needs space for a snapshot.
            self.expire();
            let session = sessions.run(async |member, header| {
                has_connected.set(true);
                self.check_cluster_id(&header)?;
                Recording::start(self, member, header.cluster_id).await?.run().await
            });
            let failure = match session.await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(FailureScope::Backup(failure))) => return Err(failure),
                Ok(Err(FailureScope::Request(failure) | FailureScope::Session(failure))) => failure,
                Err(error) => error.into(),
            };
            // The options may be wrong, for example the user.
            let is_refused = !failure.is_unanswered();
            if !has_connected.get() || is_refused && self.last_revision.get().is_none() {
                return Err(failure);
            }
            if *self.stopping.borrow() {
                return Ok(());
            }
            self.report_interruption(failure);
            sleep(if is_refused { self.next_backoff() } else { RETRY_PAUSE }).await;
        }
    }

    fn next_backoff(&self) -> Duration {
        self.backoff.replace((2 * self.backoff.get()).min(BACKOFF_MAX))
    }

    /// The backup has the snapshot that it needs.
    fn has_snapshot(&self) {
        self.lacks_snapshot.set(false);
        self.backoff.set(RETRY_PAUSE);
    }

    /// Deletes the files beyond `keep`.
    fn expire(&self) {
        let Some(keep) = self.keep else { return };
        let Ok(directory) = BackupDirectory::open(self.directory) else { return };
        let keep_ms = i64::try_from(keep.as_millis()).unwrap_or(i64::MAX);
        if let Err(error) = directory.remove_before(now_ms() - keep_ms) {
            let error = BackupError::Write { path: self.directory.to_owned(), error };
            self.report_interruption(error.into());
        }
    }

    fn check_cluster_id(&self, header: &pb::ResponseHeader) -> Result<(), FailureScope> {
        let (path, found) = (self.directory, header.cluster_id);
        match BackupDirectory::open(path)?.cluster_id() {
            Some(recorded) if recorded != found => {
                Err(FailureScope::Backup(CopyError::BackupOfOtherCluster {
                    path: path.to_owned(),
                    recorded,
                    found,
                }))
            }
            _ => Ok(()),
        }
    }

    fn write_failed(&self, error: io::Error) -> FailureScope {
        BackupError::Write { path: self.directory.to_owned(), error }.into()
    }

    fn report_start(&self, start: Start, revision: i64) {
        if self.last_revision.replace(Some(revision)).is_none() {
            BackupDirectory::set_interruption(self.directory, None);
            let is_continued = matches!(start, Start::Continued);
            (self.report)(BackupEvent::Started { revision, is_continued });
        }
        match start {
            Start::Empty | Start::Continued => {}
            Start::Compacted(first) => {
                (self.report)(BackupEvent::Missing { first, last: revision });
            }
            Start::Unreadable(reason) => (self.report)(BackupEvent::Damaged { reason }),
        }
    }

    /// Reports an error of the cluster once.
    fn report_interruption(&self, error: CopyError) {
        let message = Some(error.to_string());
        if self.interruption.replace(message.clone()) != message {
            BackupDirectory::set_interruption(self.directory, message.as_deref());
            (self.report)(BackupEvent::Interrupted(error));
        }
    }

    /// To be called when the log is durable up to this revision.
    fn recorded(&self, revision: i64) {
        if !self.lacks_snapshot.get() && self.interruption.take().is_some() {
            BackupDirectory::set_interruption(self.directory, None);
            (self.report)(BackupEvent::Resumed { revision });
        }
    }
}
