//! [`LogAppender`]: writes the log of a continuous backup as a sequence of files.

use super::directory::{BackupDirectory, log_path};
use super::log::{LeaseTtl, LogHeader, LogRecord, LogWriter};
use super::notes::Notes;
use super::now_ms;
use driftless_etcd_api as pb;
use std::collections::HashSet;
use std::io;
use std::path::PathBuf;

/// The size after which the next file begins. Old files are deleted as a whole.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Appends revisions to the log of a backup.
#[derive(Debug)]
pub struct LogAppender {
    directory: PathBuf,
    cluster_id: u64,
    number: u64,
    writer: LogWriter,
    last_revision: i64,
    /// The time of the first file.
    first_time_ms: i64,
    last_time_ms: i64,
    /// Whether the current file has only its header.
    is_file_new: bool,
    /// The leases that the current file names.
    leases: HashSet<i64>,
    /// The size of the previous files.
    previous_bytes: u64,
}

impl LogAppender {
    /// Begins the next file of the log in `directory`.
    pub(super) fn with_header(directory: &BackupDirectory, header: &LogHeader) -> io::Result<Self> {
        let (path, number) = (directory.path().to_owned(), directory.next_log_number());
        Ok(Self {
            writer: LogWriter::create(&log_path(&path, number), header)?,
            directory: path,
            cluster_id: header.cluster_id,
            number,
            last_revision: header.first_revision - 1,
            first_time_ms: header.time_ms,
            last_time_ms: header.time_ms,
            is_file_new: true,
            leases: HashSet::new(),
            previous_bytes: 0,
        })
    }

    /// The last revision in the log.
    pub(crate) fn last_revision(&self) -> i64 {
        self.last_revision
    }

    /// The number of bytes that this process has written.
    pub(crate) fn bytes(&self) -> u64 {
        self.previous_bytes + self.writer.bytes()
    }

    pub(super) fn is_file_new(&self) -> bool {
        self.is_file_new
    }

    /// The time for a snapshot: not before earlier runs, even if the clock was set back.
    pub(super) fn time_of(&self, requested_ms: i64) -> i64 {
        requested_ms.max(self.first_time_ms)
    }

    /// The leases in these events that the current file has not named. [`LogAppender::append`] needs
    /// their TTLs.
    pub(crate) fn new_leases(&self, events: &[pb::Event]) -> Vec<i64> {
        let leases = events.iter().filter_map(|event| Some(event.kv.as_ref()?.lease));
        let new = leases.filter(|id| *id != 0 && !self.leases.contains(id));
        new.collect::<HashSet<i64>>().into_iter().collect()
    }

    /// Appends the next revision.
    pub(super) fn append(
        &mut self,
        revision: i64,
        events: Vec<pb::Event>,
        leases: Vec<LeaseTtl>,
        notes: &Notes,
    ) -> io::Result<()> {
        self.leases.extend(leases.iter().map(|lease| lease.id));
        self.write(LogRecord { time_ms: now_ms(), revision, events, leases }, notes)?;
        self.last_revision = revision;
        if self.writer.bytes() > FILE_BYTES_MAX {
            self.start_file(revision, true)?;
        }
        Ok(())
    }

    /// Notes that there was no further revision until `time_ms`, with the leases that were granted
    /// since the last mark.
    pub(super) fn mark(
        &mut self,
        time_ms: i64,
        leases: Vec<LeaseTtl>,
        notes: &Notes,
    ) -> io::Result<()> {
        // The IDs may be used again, with another TTL.
        for id in &notes.ended_leases {
            self.leases.remove(id);
        }
        self.write(LogRecord { time_ms, leases, ..LogRecord::default() }, notes)
    }

    fn write(&mut self, mut record: LogRecord, notes: &Notes) -> io::Result<()> {
        self.last_time_ms = self.last_time_ms.max(record.time_ms);
        record.time_ms = self.last_time_ms;
        self.is_file_new = false;
        self.writer.append(&record, notes)
    }

    /// Makes everything durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.writer.sync()
    }

    /// Begins the next file. `last_revision` is higher than before if revisions are missing.
    pub(crate) fn start_file(
        &mut self,
        last_revision: i64,
        is_continuation: bool,
    ) -> io::Result<()> {
        self.writer.sync()?;
        self.previous_bytes += self.writer.bytes();
        self.number += 1;
        self.last_time_ms = self.last_time_ms.max(now_ms());
        self.last_revision = last_revision;
        let header = LogHeader {
            cluster_id: self.cluster_id,
            first_revision: last_revision + 1,
            time_ms: self.last_time_ms,
            is_continuation,
        };
        self.writer = LogWriter::create(&log_path(&self.directory, self.number), &header)?;
        self.leases.clear();
        self.is_file_new = true;
        Ok(())
    }
}
