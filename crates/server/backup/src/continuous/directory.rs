//! The directory of a continuous backup.
//!
//! | file | content |
//! |---|---|
//! | `snapshot-REVISION-TIME.db` | a snapshot in etcd's format, and when it was requested, in milliseconds since 1970 |
//! | `revisions-NUMBER.log` | a part of the log |
//! | `interrupted` | why the backup cannot record, while that is so. A full disk leaves it empty |
//!
//! The log and the snapshots are independent: a moment can be restored if there is a snapshot before
//! it, and the log contains all revisions from there on. A log file that is no continuation begins a
//! *period*. Nothing from one period is combined with another, which may belong to another history.

use super::log::{LogHeader, LogReader, LogRecord};
use crate::BackupError;
use crate::database::DatabaseFile;
use crate::error::LogError;
use driftless::internal::create_directory;
use driftless_etcd_files::schema;
use rustix::fs::{FlockOperation, flock};
use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A running backup writes a record more often than this. After a longer silence, revisions may be
/// missing.
const SILENCE_MS_MAX: i64 = 30_000;

const INTERRUPTED: &str = "interrupted";

/// A revision, and a time at which it was the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The revision.
    pub revision: i64,
    /// The time in milliseconds since 1970.
    pub time_ms: i64,
}

/// Consecutive moments that can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first one.
    pub first: Moment,
    /// The last one.
    pub last: Moment,
}

/// Why a backup does not contain a moment.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MomentError {
    /// It is before the first snapshot.
    #[error("{}", first.map_or("the backup contains no snapshot".to_owned(), |first| {
        format!("the backup begins with revision {}", first.revision)
    }))]
    TooEarly {
        /// The first moment, if there is any.
        first: Option<Moment>,
    },
    /// The state at that moment was not received.
    #[error("the backup has not received the state at that moment: the last revision before is {}", last.revision)]
    NotReceived {
        /// The last known moment before.
        last: Moment,
    },
    /// The log is damaged before that moment.
    #[error("{error}. The last revision before the damage is {}", last.revision)]
    Damaged {
        /// The last moment before the damage.
        last: Moment,
        /// The damage.
        error: Arc<LogError>,
    },
    /// The backup cannot be read.
    #[error("{0}")]
    Backup(BackupError),
}

impl From<BackupError> for MomentError {
    fn from(error: BackupError) -> Self {
        Self::Backup(error)
    }
}

/// Whether a backup takes a file with this name for one of its own, complete or not.
pub fn is_file_of_backup(name: &str) -> bool {
    let name = name.strip_suffix(".part").unwrap_or(name);
    moment_in(name).is_some() || log_number_in(name).is_some() || name == INTERRUPTED
}

fn moment_in(name: &str) -> Option<Moment> {
    let (revision, time_ms) =
        name.strip_prefix("snapshot-")?.strip_suffix(".db")?.split_once('-')?;
    let moment = Moment { revision: revision.parse().ok()?, time_ms: time_ms.parse().ok()? };
    (moment.revision < i64::MAX).then_some(moment)
}

fn log_number_in(name: &str) -> Option<u64> {
    name.strip_prefix("revisions-")?.strip_suffix(".log")?.parse().ok()
}

#[derive(Debug)]
pub(super) struct SnapshotFile {
    pub(super) path: PathBuf,
    pub(super) moment: Moment,
}

#[derive(Debug)]
pub(super) struct LogFile {
    pub(super) path: PathBuf,
    number: u64,
    pub(super) header: LogHeader,
    /// Whether no file is missing or unreadable between the previous one and this one.
    pub(super) follows_previous: bool,
}

/// A log file with a damaged header.
#[derive(Debug)]
pub(super) struct UnreadableFile {
    pub(super) path: PathBuf,
    number: u64,
    pub(super) error: Arc<LogError>,
}

/// How far the log was read.
pub(super) struct Scan {
    pub(super) last: Moment,
    /// Set if damage hides what follows.
    pub(super) damage: Option<Arc<LogError>>,
}

/// The files of a backup.
#[derive(Debug)]
pub struct BackupDirectory {
    path: PathBuf,
    /// Ordered by revision and time.
    pub(super) snapshots: Vec<SnapshotFile>,
    /// Ordered by number.
    pub(super) logs: Vec<LogFile>,
    pub(super) unreadable: Vec<UnreadableFile>,
    /// The numbers of the log files whose creation was interrupted.
    empty: Vec<u64>,
    next_log_number: u64,
}

pub(super) fn log_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("revisions-{number:08}.log"))
}

impl BackupDirectory {
    /// Creates the directory if it does not exist, and reserves it for this process until the returned
    /// file is closed.
    pub fn reserve(path: &Path) -> Result<File, BackupError> {
        let failed = |error| BackupError::Write { path: path.to_owned(), error };
        // The files contain keys, values and the hashes of passwords.
        create_directory(path).map_err(failed)?;
        let directory = File::open(path).map_err(failed)?;
        match flock(&directory, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(directory),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(BackupError::Reserved(path.to_owned())),
            Err(error) => Err(failed(error.into())),
        }
    }

    /// Finds the files.
    pub fn open(path: &Path) -> Result<Self, BackupError> {
        let failed = |error| BackupError::Io { path: path.to_owned(), error };
        let mut directory = Self {
            path: path.to_owned(),
            snapshots: Vec::new(),
            logs: Vec::new(),
            unreadable: Vec::new(),
            empty: Vec::new(),
            next_log_number: 1,
        };
        for entry in fs::read_dir(path).map_err(failed)? {
            directory.add(entry.map_err(failed)?.path())?;
        }
        directory.snapshots.sort_by_key(|file| (file.moment.revision, file.moment.time_ms));
        directory.logs.sort_by_key(|file| file.number);
        directory.unreadable.sort_by_key(|file| file.number);
        for n in 1..directory.logs.len() {
            let mut between = (directory.logs[n - 1].number..directory.logs[n].number).skip(1);
            directory.logs[n].follows_previous = between.all(|it| directory.empty.contains(&it));
        }
        Ok(directory)
    }

    fn add(&mut self, path: PathBuf) -> Result<(), BackupError> {
        let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
        if let Some(moment) = moment_in(name) {
            self.snapshots.push(SnapshotFile { path, moment });
            return Ok(());
        }
        let Some(number) = log_number_in(name) else { return Ok(()) };
        self.next_log_number = self.next_log_number.max(number.saturating_add(1));
        match LogReader::open(&path) {
            Ok(reader) => {
                let header = reader.header();
                self.logs.push(LogFile { path, number, header, follows_previous: false });
            }
            Err(LogError::Truncated { .. }) => self.empty.push(number),
            // A running backup has just deleted it.
            Err(LogError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error @ (LogError::NewerVersion { .. } | LogError::Io { .. })) => {
                return Err(error.into());
            }
            // The other files may contain all that is needed.
            Err(error) => {
                self.unreadable.push(UnreadableFile { path, number, error: error.into() });
            }
        }
        Ok(())
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Why the backup cannot record, if its last process has said so. The text may be empty.
    pub fn interruption(&self) -> Option<String> {
        fs::read(self.path.join(INTERRUPTED))
            .ok()
            .map(|text| String::from_utf8_lossy(&text).into_owned())
    }

    /// Stores that reason as far as the disk allows, or removes it.
    pub(crate) fn set_interruption(directory: &Path, reason: Option<&str>) {
        let path = directory.join(INTERRUPTED);
        let _ = match reason {
            Some(reason) => fs::write(path, reason),
            None => fs::remove_file(path),
        };
    }

    /// The cluster ID, if there is a log.
    pub fn cluster_id(&self) -> Option<u64> {
        self.logs.last().map(|log| log.header.cluster_id)
    }

    pub(super) fn next_log_number(&self) -> u64 {
        self.next_log_number
    }

    /// The last revision in the log, or before its damage.
    pub fn last_log_revision(&self) -> Result<Option<i64>, BackupError> {
        let scan = self.logs.last().map(|log| log.scan(|_| true)).transpose()?;
        Ok(scan.map(|scan| scan.last.revision))
    }

    /// The last snapshot, if the log continues it.
    pub(crate) fn last_snapshot(&self) -> Option<(&Path, Moment)> {
        let begins = self.logs.chunk_by(is_continued).next_back()?[0].header.first_revision;
        let last = self.snapshots.last()?;
        (last.moment.revision + 1 >= begins).then_some((&last.path, last.moment))
    }

    /// Adds a snapshot to a directory, by renaming its file. The time is that of the request.
    pub(crate) fn add_snapshot(directory: &Path, file: &Path, moment: Moment) -> io::Result<()> {
        let Moment { revision, time_ms } = moment;
        fs::rename(file, directory.join(format!("snapshot-{revision:016}-{time_ms}.db")))?;
        File::open(directory)?.sync_all()
    }

    /// Deletes the files that no moment from `time_ms` on needs. Returns the number of deleted
    /// snapshots.
    pub(crate) fn remove_before(&self, time_ms: i64) -> io::Result<usize> {
        let last_old = self.snapshots.iter().rposition(|file| file.moment.time_ms <= time_ms);
        let Some(last_old) = last_old else { return Ok(0) };
        // A damaged snapshot cannot replace the earlier ones.
        let first = (1..=last_old).rfind(|n| self.snapshots[*n].open().is_ok()).unwrap_or(0);
        for snapshot in &self.snapshots[..first] {
            fs::remove_file(&snapshot.path)?;
        }
        let kept = self.first_log(self.snapshots[first].moment).map(|n| &self.logs[n]);
        let numbers = self.logs.iter().map(|log| log.number);
        let numbers = numbers.chain(self.unreadable.iter().map(|log| log.number));
        for number in numbers.chain(self.empty.iter().copied()) {
            if kept.is_some_and(|kept| number < kept.number) {
                fs::remove_file(log_path(&self.path, number))?;
            }
        }
        Ok(first)
    }

    /// The moments that can be restored, according to the names and headers of the files.
    pub fn spans(&self) -> Result<Vec<Span>, BackupError> {
        let mut spans = Vec::new();
        let mut chains = self.logs.chunk_by(is_continued).peekable();
        while let Some(chain) = chains.next() {
            let begins = chain[0].header.first_revision - 1;
            let until = chains.peek().map_or(i64::MAX, |next| next[0].header.first_revision - 1);
            let snapshots = self.snapshots.iter().map(|file| file.moment);
            let mut snapshots = snapshots.filter(|at| (begins..until).contains(&at.revision));
            if let Some(first) = snapshots.next() {
                let logged = chain[chain.len() - 1].scan(|_| true)?.last;
                let last = later(logged, snapshots.next_back().unwrap_or(first));
                spans.push(Span { first, last });
            }
        }
        Ok(spans)
    }

    /// The last moment.
    pub fn last(&self) -> Result<Moment, MomentError> {
        self.intact(self.end()?.ok_or_else(|| self.too_early())?)
    }

    /// The last moment in the log or in a snapshot. `None` if there is neither.
    pub(super) fn end(&self) -> Result<Option<Scan>, BackupError> {
        let snapshot = self.snapshots.last().map(|file| Scan { last: file.moment, damage: None });
        let logged = self.logs.last().map(|log| log.scan(|_| true)).transpose()?;
        let end = logged
            .into_iter()
            .chain(snapshot)
            .reduce(|logged, snapshot| Scan { last: later(logged.last, snapshot.last), ..logged });
        let hidden = self.damage_after(self.logs.len().checked_sub(1));
        Ok(end.map(|end| Scan { damage: end.damage.or(hidden), ..end }))
    }

    /// The last moment with this revision.
    pub fn at_revision(&self, revision: i64) -> Result<Moment, MomentError> {
        let snapshots = self.snapshots.iter().map(|file| file.moment);
        let snapshot = snapshots.rev().find(|moment| moment.revision == revision);
        let log = self.logs.iter().rposition(|log| log.header.first_revision - 1 <= revision);
        let scan = log.map(|n| self.logs[n].scan(|record| record.revision <= revision));
        match (scan.transpose()?, snapshot) {
            (Some(logged), Some(snapshot)) => self.restorable(later(logged.last, snapshot)),
            (None, Some(snapshot)) => Ok(snapshot),
            (Some(Scan { last, damage }), None) if last.revision < revision => {
                self.intact(Scan { last, damage: damage.or_else(|| self.damage_after(log)) })?;
                Err(MomentError::NotReceived { last })
            }
            (Some(logged), None) => self.restorable(logged.last),
            (None, None) => Err(match self.base(Moment { revision, time_ms: i64::MAX }) {
                Some(earlier) => MomentError::NotReceived { last: earlier.moment },
                None => self.too_early(),
            }),
        }
    }

    /// The moment at this time, in milliseconds since 1970.
    pub fn at_time(&self, time_ms: i64) -> Result<Moment, MomentError> {
        let n = self.logs.iter().rposition(|log| log.header.time_ms <= time_ms);
        let n = n.ok_or_else(|| self.too_early())?;
        let has_later = Cell::new(false);
        let Scan { last, damage } = self.logs[n].scan(|record| {
            has_later.set(record.time_ms > time_ms);
            !has_later.get()
        })?;
        if has_later.get() {
            self.restorable(last)?;
        } else {
            self.intact(Scan { last, damage: damage.or_else(|| self.damage_after(Some(n))) })?;
        }
        let is_lost = |next: &LogFile| {
            next.header.is_continuation && next.header.first_revision - 1 > last.revision
        };
        let lacks_records = !has_later.get() && self.logs.get(n + 1).is_some_and(is_lost);
        if lacks_records || time_ms.saturating_sub(last.time_ms) > SILENCE_MS_MAX {
            return Err(MomentError::NotReceived { last });
        }
        Ok(last)
    }

    fn too_early(&self) -> MomentError {
        MomentError::TooEarly { first: self.snapshots.first().map(|file| file.moment) }
    }

    fn intact(&self, Scan { last, damage }: Scan) -> Result<Moment, MomentError> {
        match damage {
            Some(error) => Err(MomentError::Damaged { last, error }),
            None => self.restorable(last),
        }
    }

    fn restorable(&self, moment: Moment) -> Result<Moment, MomentError> {
        self.base(moment).map(|_| moment).ok_or_else(|| self.too_early())
    }

    /// The last snapshot before a moment.
    pub(super) fn base(&self, moment: Moment) -> Option<&SnapshotFile> {
        let has_earlier = |file: &&SnapshotFile| file.moment.revision <= moment.revision;
        let mut earlier = self.snapshots.iter().filter(has_earlier);
        // The first snapshot may come from a member that had fewer revisions than the log.
        let first = earlier.clone().next();
        earlier.rfind(|file| file.moment.time_ms <= moment.time_ms).or(first)
    }

    /// The log file with the first record after the snapshot of a moment.
    pub(super) fn first_log(&self, base: Moment) -> Option<usize> {
        self.logs.iter().rposition(|log| {
            let is_before = log.header.time_ms <= base.time_ms || !log.header.is_continuation;
            is_before && log.header.first_revision <= base.revision + 1
        })
    }

    /// The log file that begins the period of a snapshot. `None` if that file was deleted.
    pub(super) fn period_of(&self, snapshot: &SnapshotFile) -> Option<usize> {
        self.logs.iter().rposition(|log| {
            !log.header.is_continuation && log.header.first_revision <= snapshot.moment.revision + 1
        })
    }

    /// The damage of a file between the log file with this position and the next one.
    pub(super) fn damage_after(&self, n: Option<usize>) -> Option<Arc<LogError>> {
        let number = |n: usize| self.logs.get(n).map(|log| log.number);
        let from = n.and_then(number).unwrap_or(0);
        let until = number(n.map_or(0, |n| n + 1)).unwrap_or(u64::MAX);
        let between = self.unreadable.iter().find(|log| (from..until).contains(&log.number));
        between.map(|log| Arc::clone(&log.error))
    }
}

impl SnapshotFile {
    /// Opens the file, and verifies its checksum and its name.
    pub(super) fn open(&self) -> Result<DatabaseFile, BackupError> {
        let file = DatabaseFile::verified(&self.path)?;
        if file.read(schema::revision)? != self.moment.revision {
            return Err(BackupError::Contradiction(self.path.clone()));
        }
        Ok(file)
    }
}

impl LogFile {
    /// Reads up to the first record that is not included.
    pub(super) fn scan(
        &self,
        is_included: impl Fn(&LogRecord) -> bool,
    ) -> Result<Scan, BackupError> {
        let LogHeader { first_revision, time_ms, .. } = self.header;
        let mut last = Moment { revision: first_revision - 1, time_ms };
        let mut reader = LogReader::open(&self.path)?;
        loop {
            match reader.next_record() {
                Ok(Some(record)) if is_included(&record) => {
                    last.revision = last.revision.max(record.revision);
                    last.time_ms = record.time_ms;
                }
                Ok(_) | Err(LogError::Truncated { .. }) => return Ok(Scan { last, damage: None }),
                Err(error @ LogError::Io { .. }) => return Err(error.into()),
                Err(error) => return Ok(Scan { last, damage: Some(Arc::new(error)) }),
            }
        }
    }
}

fn is_continued(_: &LogFile, next: &LogFile) -> bool {
    next.header.is_continuation && next.follows_previous
}

fn later(one: Moment, other: Moment) -> Moment {
    if (one.revision, one.time_ms) < (other.revision, other.time_ms) { other } else { one }
}
