//! A log file of a continuous backup: the events of consecutive revisions.
//!
//! ```text
//! magic      16 bytes  "driftless backup"
//! version     4 bytes  little-endian
//! records              see `frame.rs`: first a LogHeader, then LogRecords with their Notes
//! ```
//!
//! A file is never changed after a restart: the next file continues after its last complete record.

use super::frame::{self, HEAD_BYTES};
use super::notes::Notes;
use crate::error::{LOG_FORMAT, LogError};
use driftless_etcd_api as pb;
use driftless_kv::{BuildError, Version};
use prost::Message;
use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

const MAGIC: &[u8; 16] = b"driftless backup";
const START_BYTES: usize = MAGIC.len() + 4;
/// The start and the header are synced before anything follows.
const HEADER_END_MAX: u64 = 64;

/// The first record of a file.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct LogHeader {
    /// The cluster ID.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The revision of the first events in this file.
    #[prost(int64, tag = "2")]
    pub first_revision: i64,
    /// When the file was created, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub time_ms: i64,
    /// Whether this file continues the previous one. Otherwise, revisions are missing between them.
    #[prost(bool, tag = "4")]
    pub(crate) is_continuation: bool,
}

/// The events of a revision, or the time until which there was no further one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct LogRecord {
    /// When it was received, in milliseconds since 1970.
    #[prost(int64, tag = "1")]
    pub time_ms: i64,
    /// The revision; 0 if there was none.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    /// All events of the revision, in order.
    #[prost(message, repeated, tag = "3")]
    pub events: Vec<pb::Event>,
    /// The leases in these events that the file has not named before. Without events: the leases that
    /// were granted since the last such record.
    #[prost(message, repeated, tag = "4")]
    pub leases: Vec<LeaseTtl>,
}

/// A record with its notes.
pub(super) struct Entry {
    pub(super) record: LogRecord,
    pub(super) notes: Notes,
}

impl LogRecord {
    /// The events as versions.
    pub(super) fn changes(&self) -> Result<Vec<Version<'_>>, BuildError> {
        let revision = self.revision;
        let changes = (0..).zip(&self.events).map(|(sub_revision, event)| {
            let kv = event.kv.as_ref().ok_or(BuildError::InvalidVersion { revision })?;
            let is_put = event.r#type == pb::EventType::Put as i32;
            Ok(Version {
                revision,
                sub_revision,
                key: &kv.key,
                value: is_put.then_some(&kv.value),
                create_revision: kv.create_revision,
                version: kv.version,
                lease: kv.lease,
            })
        });
        changes.collect()
    }
}

/// The TTL of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct LeaseTtl {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Its TTL in seconds; 0 if it had ended before the TTL was requested.
    #[prost(int64, tag = "2")]
    pub ttl: i64,
}

fn first_checksum() -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(MAGIC), &LOG_FORMAT.to_le_bytes())
}

/// Writes a log file.
#[derive(Debug)]
pub(crate) struct LogWriter {
    file: BufWriter<File>,
    checksum: u32,
    bytes: u64,
    has_unsynced: bool,
}

impl LogWriter {
    /// Creates the file. It must not exist.
    pub(crate) fn create(path: &Path, header: &LogHeader) -> io::Result<Self> {
        // The file contains keys and values.
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let mut file = BufWriter::new(file);
        file.write_all(MAGIC)?;
        file.write_all(&LOG_FORMAT.to_le_bytes())?;
        let mut writer = Self { file, checksum: first_checksum(), bytes: 0, has_unsynced: true };
        writer.write(&header.encode_to_vec())?;
        writer.sync()?;
        if let Some(directory) = path.parent() {
            File::open(directory)?.sync_all()?;
        }
        Ok(writer)
    }

    /// Appends a record, which is durable after the next [`LogWriter::sync`].
    pub(super) fn append(&mut self, record: &LogRecord, notes: &Notes) -> io::Result<()> {
        let mut message = record.encode_to_vec();
        message.extend(notes.encode_to_vec());
        self.write(&message)
    }

    /// The approximate size of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes all records durable. Do not use the writer after an error.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if self.has_unsynced {
            self.file.flush()?;
            self.file.get_ref().sync_data()?;
            self.has_unsynced = false;
        }
        Ok(())
    }

    fn write(&mut self, message: &[u8]) -> io::Result<()> {
        let length = u32::try_from(message.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
        self.checksum = frame::checksum(self.checksum, message);
        self.file.write_all(&length.to_le_bytes())?;
        self.file.write_all(&self.checksum.to_le_bytes())?;
        self.file.write_all(message)?;
        self.bytes += (HEAD_BYTES + message.len()) as u64;
        self.has_unsynced = true;
        Ok(())
    }
}

/// Reads a log file, which may be damaged.
#[derive(Debug)]
pub struct LogReader {
    path: PathBuf,
    file: BufReader<File>,
    header: LogHeader,
    offset: u64,
    file_bytes: u64,
    checksum: u32,
}

impl LogReader {
    /// Opens a file. Records that are appended later are not read.
    pub(crate) fn open(path: &Path) -> Result<Self, LogError> {
        let failed = |error| LogError::Io { path: path.to_owned(), error };
        let file = File::open(path).map_err(failed)?;
        let file_bytes = file.metadata().map_err(failed)?.len();
        let mut file = BufReader::new(file);
        let mut start = Vec::new();
        file.by_ref()
            .take(file_bytes.min(START_BYTES as u64))
            .read_to_end(&mut start)
            .map_err(failed)?;
        let expected = [&MAGIC[..], &LOG_FORMAT.to_le_bytes()].concat();
        let same =
            start.iter().zip(&expected).take_while(|(found, expected)| found == expected).count();
        let truncated = || LogError::Truncated { path: path.to_owned(), offset: 0 };
        if same < START_BYTES {
            let mut rest = start[same..].to_vec();
            file.take(HEADER_END_MAX).read_to_end(&mut rest).map_err(failed)?;
            let version = start.strip_prefix(MAGIC).and_then(|version| version.try_into().ok());
            return Err(match version.map(u32::from_le_bytes) {
                _ if same == start.len() => truncated(),
                _ if file_bytes <= HEADER_END_MAX && rest.iter().all(|byte| *byte == 0) => {
                    truncated()
                }
                Some(version @ 1..) => LogError::NewerVersion { path: path.to_owned(), version },
                _ => LogError::NotALog(path.to_owned()),
            });
        }
        let mut reader = Self {
            path: path.to_owned(),
            file,
            header: LogHeader::default(),
            offset: START_BYTES as u64,
            file_bytes,
            checksum: first_checksum(),
        };
        let is_valid = |header: &LogHeader| header.first_revision > 0;
        reader.header =
            match reader.read(|message| LogHeader::decode(message).ok().filter(is_valid)) {
                Err(LogError::Truncated { path, offset }) if file_bytes > HEADER_END_MAX => {
                    return Err(LogError::Damaged { path, offset });
                }
                header => header?.ok_or_else(truncated)?,
            };
        Ok(reader)
    }

    /// The first record.
    pub(crate) fn header(&self) -> LogHeader {
        self.header
    }

    /// The next record; `None` at the end. Nothing can be read after an error.
    pub(crate) fn next_record(&mut self) -> Result<Option<LogRecord>, LogError> {
        Ok(self.next_entry()?.map(|entry| entry.record))
    }

    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, LogError> {
        self.read(|message| {
            let (record, notes) = (LogRecord::decode(message).ok()?, Notes::decode(message).ok()?);
            Some(Entry { record, notes })
        })
    }

    fn read<M>(&mut self, decode: impl Fn(&[u8]) -> Option<M>) -> Result<Option<M>, LogError> {
        let (offset, rest_bytes) = (self.offset, self.file_bytes - self.offset);
        if rest_bytes == 0 {
            return Ok(None);
        }
        let message = self.read_message();
        let failed = |error| LogError::Io { path: self.path.clone(), error };
        let damaged = || LogError::Damaged { path: self.path.clone(), offset };
        if let Some(message) = message.map_err(failed)? {
            return decode(&message).map(Some).ok_or_else(damaged);
        }
        let mut rest = vec![0; rest_bytes as usize];
        self.file.get_ref().read_exact_at(&mut rest, offset).map_err(failed)?;
        if frame::is_incomplete(self.checksum, &rest) {
            return Err(LogError::Truncated { path: self.path.clone(), offset });
        }
        Err(damaged())
    }

    /// `None` if the next record is not complete and intact.
    fn read_message(&mut self) -> io::Result<Option<Vec<u8>>> {
        let from = self.offset + HEAD_BYTES as u64;
        let Some(rest_bytes) = self.file_bytes.checked_sub(from) else { return Ok(None) };
        let mut head = [0; HEAD_BYTES];
        self.file.read_exact(&mut head)?;
        let (length, checksum) = frame::parse_head(head);
        if u64::from(length) > rest_bytes {
            return Ok(None);
        }
        let mut message = vec![0; length as usize];
        self.file.read_exact(&mut message)?;
        if frame::checksum(self.checksum, &message) != checksum {
            return Ok(None);
        }
        (self.offset, self.checksum) = (from + u64::from(length), checksum);
        Ok(Some(message))
    }
}
