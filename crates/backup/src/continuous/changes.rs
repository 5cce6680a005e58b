//! Lists the recorded changes of a continuous backup.

use super::directory::{BackupDirectory, LogFile, Moment};
use super::log::LogReader;
use crate::BackupError;
use crate::error::LogError;
use driftless_api as pb;
use std::ops::RangeInclusive;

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
    reader: Option<LogReader>,
    next_revision: i64,
}

impl BackupDirectory {
    /// The revisions from `first` on, in order. After a damaged record, it continues with the next file.
    pub fn changes(&self, first: i64) -> Changes<'_> {
        let begins = self.logs.iter().rposition(|log| log.header.first_revision <= first);
        // The first write has revision 2.
        Changes {
            files: &self.logs[begins.unwrap_or(0)..],
            reader: None,
            next_revision: first.max(2),
        }
    }
}

impl Changes<'_> {
    fn read(&mut self) -> Result<Option<Recorded>, LogError> {
        loop {
            let Some(mut reader) = self.reader.take() else {
                let Some(file) = self.files.split_off_first() else { return Ok(None) };
                self.reader = Some(LogReader::open(&file.path)?);
                let missing = self.next_revision..=file.header.first_revision - 1;
                if missing.is_empty() {
                    continue;
                }
                self.next_revision = file.header.first_revision;
                return Ok(Some(Recorded::Gap(missing)));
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
    type Item = Result<Recorded, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().map_err(BackupError::from).transpose()
    }
}
