//! Lists the recorded changes of a continuous backup.

use super::directory::{BackupDirectory, LogFile, Moment, UnreadableFile};
use super::log::LogReader;
use crate::error::LogError;
use driftless_etcd_api as pb;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A part of the history in a backup.
#[derive(Debug)]
pub enum Recorded {
    /// The events of a revision, and the time at which the backup received them.
    Revision(Moment, Vec<pb::Event>),
    /// These revisions are not in the log: they are older than the backup, or it has missed them.
    Gap(RangeInclusive<i64>),
}

/// The iterator of [`BackupDirectory::changes`].
pub struct Changes<'a> {
    files: &'a [LogFile],
    unreadable: &'a [UnreadableFile],
    /// The revision of the last snapshot, which the log may not have reached.
    saved_revision: i64,
    reader: Option<LogReader>,
    next_revision: i64,
}

impl BackupDirectory {
    /// The revisions from `first` on, in order. After a damaged record, it continues with the next file.
    pub fn changes(&self, first: i64) -> Changes<'_> {
        let begins = self.logs.iter().rposition(|log| log.header.first_revision <= first);
        Changes {
            files: &self.logs[begins.unwrap_or(0)..],
            unreadable: &self.unreadable,
            saved_revision: self.snapshots.last().map_or(0, |file| file.moment.revision),
            reader: None,
            // The first write has revision 2.
            next_revision: first.max(2),
        }
    }

    /// Whether the directory has no file of a backup.
    pub fn is_empty(&self) -> bool {
        self.logs.is_empty() && self.unreadable.is_empty() && self.snapshots.is_empty()
    }
}

impl Changes<'_> {
    /// The gap before `revision`, if there is one.
    fn skip_to(&mut self, revision: i64) -> Option<Recorded> {
        let missing = self.next_revision..=revision - 1;
        self.next_revision = self.next_revision.max(revision);
        (!missing.is_empty()).then_some(Recorded::Gap(missing))
    }

    fn read(&mut self) -> Result<Option<Recorded>, LogError> {
        loop {
            let Some(mut reader) = self.reader.take() else {
                let Some(file) = self.files.split_off_first() else {
                    return Ok(self.skip_to(self.saved_revision + 1));
                };
                self.reader = Some(LogReader::open(&file.path)?);
                match self.skip_to(file.header.first_revision) {
                    None => continue,
                    gap => return Ok(gap),
                }
            };

            let record = match reader.next_record() {
                Ok(Some(record)) => record,
                Ok(None) | Err(LogError::Truncated { .. }) => continue,
                Err(error) => return Err(error),
            };
            self.reader = Some(reader);
            // Two files may contain the same revision.
            if record.revision >= self.next_revision {
                self.next_revision = record.revision + 1;
                let moment = Moment { revision: record.revision, time_ms: record.time_ms };
                return Ok(Some(Recorded::Revision(moment, record.events)));
            }
        }
    }
}

impl Iterator for Changes<'_> {
    type Item = Result<Recorded, Arc<LogError>>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(file) = self.unreadable.split_off_first() {
            return Some(Err(Arc::clone(&file.error)));
        }
        self.read().map_err(Arc::new).transpose()
    }
}
