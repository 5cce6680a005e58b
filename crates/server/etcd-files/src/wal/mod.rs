//! The write-ahead log of a stopped etcd: the files in `member/wal`.
//!
//! Each record has its length in 8 bytes (with the padding in the highest byte), then a message with a
//! type, a checksum and data. The checksum of a record covers the data of all records before it. A
//! file starts with the checksum so far. The end of the last file is filled with zeros, or contains a
//! record whose write was interrupted.
//!
//! The checksum covers neither the length nor the type of a record. So both are checked against its
//! content, and only a record that nothing follows can be an interrupted write.

mod requests;
#[cfg(test)]
mod tests;
pub mod v2;
pub mod writer;

pub use requests::{Digest, TRANSLATED_END, digests};

use crate::bbolt::ReadAt;
use bytes::{Buf as _, Bytes};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

const LENGTH_BYTES: usize = 8;
const SECTOR_BYTES: usize = 512;
/// The type, the checksum and the length of the data are within these first bytes of a record.
const RECORD_START_BYTES: u64 = 32;

/// Why a write-ahead log cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WalError {
    /// The directory contains no log.
    #[error("{0} contains no write-ahead log")]
    NotFound(PathBuf),
    /// A file is missing.
    #[error("the file before {before} is missing")]
    MissingFile {
        /// The file after it.
        before: PathBuf,
    },
    /// A record is damaged.
    #[error("{file} is damaged at byte {offset}: {what}")]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The offset of the record.
        offset: usize,
        /// A description of the problem.
        what: &'static str,
    },
    /// Entries that are needed are not in the log.
    #[error(
        "the write-ahead log lacks the entries from {first} to {}, which the database does not \
         contain",
        .next - 1
    )]
    MissingEntries {
        /// The first one that is missing.
        first: u64,
        /// The next one that exists.
        next: u64,
    },
    /// A read failed.
    #[error("cannot read {path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        #[source]
        error: io::Error,
    },
}

#[derive(Clone, PartialEq, Eq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

/// The owner of a log.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Metadata {
    /// The member ID.
    #[prost(uint64, tag = "1")]
    pub node_id: u64,
    /// The cluster ID.
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
}

/// An entry of the log.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LogEntry {
    /// 0 for requests; others change the members.
    #[prost(int32, tag = "1")]
    pub kind: i32,
    /// The term.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The index.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// A request as an encoded message (`etcdserverpb.InternalRaftRequest`). Empty in the first
    /// entry of a leader.
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

impl LogEntry {
    /// The requests in `data`: their field numbers and encoded messages. `None` if it is invalid.
    pub fn requests(&self) -> Option<Vec<(u32, Bytes)>> {
        let mut data = self.data.clone();
        let mut requests = Vec::new();
        while data.has_remaining() {
            let (number, wire_type) = decode_key(&mut data).ok()?;
            if wire_type != WireType::LengthDelimited {
                skip_field(wire_type, number, &mut data, DecodeContext::default()).ok()?;
                continue;
            }
            let len = usize::try_from(decode_varint(&mut data).ok()?).ok()?;
            if len > data.len() {
                return None;
            }
            requests.push((number, data.split_to(len)));
        }
        Some(requests)
    }
}

/// The persistent state of Raft.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HardState {
    /// The current term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The member that received the vote in this term.
    #[prost(uint64, tag = "2")]
    pub vote: u64,
    /// The commit index.
    #[prost(uint64, tag = "3")]
    pub commit: u64,
}

/// Any record except an entry, which has a fourth field.
#[derive(Clone, PartialEq, Eq, Message)]
struct NoEntry {
    #[prost(bytes = "bytes", optional, tag = "4")]
    data: Option<Bytes>,
}

/// The first field of `walpb.Snapshot`.
#[derive(Clone, PartialEq, Eq, Message)]
struct SnapshotIndex {
    #[prost(uint64, tag = "1")]
    index: u64,
}

/// The content of a write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wal {
    /// The owner.
    pub metadata: Metadata,
    /// The last state.
    pub hard_state: HardState,
    /// The entries after the requested index, without gaps.
    pub entries: Vec<LogEntry>,
}

/// Reads the log in `directory`. Only the entries after the index `after` are returned.
pub fn read(directory: &Path, after: u64) -> Result<Wal, WalError> {
    read_with(directory, after, |_| true)
}

/// Reads the log, with the data only of the entries that `needs_data` selects.
fn read_with(
    directory: &Path,
    after: u64,
    needs_data: fn(&LogEntry) -> bool,
) -> Result<Wal, WalError> {
    let files = files(directory, after)?;
    let mut reading = Reading { after, needs_data: Some(needs_data), ..Reading::default() };
    let last = files.len() - 1;
    for (n, file) in files.iter().enumerate() {
        let read = File::open(file).and_then(|opened| reading.read_file(&opened, n == last));
        let read = read.map_err(|error| WalError::Io { path: file.clone(), error })?;
        read.map_err(|(offset, what)| WalError::Damaged { file: file.clone(), offset, what })?;
    }
    let wal = reading.wal;
    let first = after.saturating_add(1);
    if let Some(next) = wal.entries.first().map(|entry| entry.index).filter(|next| *next != first) {
        return Err(WalError::MissingEntries { first, next });
    }
    let last = wal.entries.last().map_or(after, |entry| entry.index);
    if wal.hard_state.commit > last {
        let next = wal.hard_state.commit.saturating_add(1);
        return Err(WalError::MissingEntries { first: last + 1, next });
    }
    Ok(wal)
}

/// Reads a log of one file, for fuzzing.
pub fn parse(file: &[u8]) -> Option<Wal> {
    let mut reading = Reading::default();
    reading.read_file(&file, true).ok()?.ok().map(|()| reading.wal)
}

/// The files of the log in order. Their names consist of their number and of the index of their first
/// entry. As in etcd, those before the last one that begins at or before `after` are not needed.
fn files(directory: &Path, after: u64) -> Result<Vec<PathBuf>, WalError> {
    let failed = |error| WalError::Io { path: directory.to_owned(), error };
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let number = path.file_name().and_then(|name| {
            let (number, index) = name.to_str()?.strip_suffix(".wal")?.split_once('-')?;
            Some((u64::from_str_radix(number, 16).ok()?, u64::from_str_radix(index, 16).ok()?))
        });
        files.extend(number.map(|(number, index)| (number, path, index)));
    }
    files.sort();
    files.drain(..files.iter().rposition(|(_, _, index)| *index <= after).unwrap_or(0));
    if let Some(gap) = files.windows(2).find(|pair| pair[0].0.checked_add(1) != Some(pair[1].0)) {
        return Err(WalError::MissingFile { before: gap[1].1.clone() });
    }
    if files.is_empty() {
        return Err(WalError::NotFound(directory.to_owned()));
    }
    Ok(files.into_iter().map(|(_, path, _)| path).collect())
}

/// Offset and description of a damaged record.
type Damage = (usize, &'static str);

#[derive(Default)]
struct Reading {
    after: u64,
    needs_data: Option<fn(&LogEntry) -> bool>,
    /// The number of records that were read from the current file.
    records: u64,
    checksum: u32,
    /// The offset after the last whole record of the current file.
    end: u64,
    /// If this is set, it gets the entries instead of `wal`.
    digests: Option<requests::Digests>,
    wal: Wal,
}

impl Reading {
    fn read_file(&mut self, file: &impl ReadAt, is_last: bool) -> io::Result<Result<(), Damage>> {
        let (file_bytes, used_bytes) = (file.bytes_len()?, used_bytes(file)?);
        let read = |from: u64, until: u64| {
            let mut bytes = vec![0; until.min(file_bytes).saturating_sub(from) as usize];
            file.read_at(&mut bytes, from.min(file_bytes)).map(|()| bytes)
        };
        // A write is interrupted at the end of a sector, or of the file.
        let written_bytes = used_bytes.next_multiple_of(SECTOR_BYTES as u64).min(file_bytes);
        let mut offset = 0;
        self.records = 0;
        while offset < used_bytes {
            let from = offset + LENGTH_BYTES as u64;
            let mut header = read(offset, from)?;
            header.resize(LENGTH_BYTES, 0);
            let header = u64::from_le_bytes(header.try_into().expect("eight bytes"));
            let len = header & ((1 << 56) - 1);
            let padding = if header >> 63 == 1 { header >> 56 & 7 } else { 0 };
            let until = from + len;
            let result = if until > file_bytes {
                Err("a record is longer than the file")
            } else {
                self.read_record(read(from, until)?.into())
            };
            if let Err(what) = result {
                let start = read(from, written_bytes.min(from + RECORD_START_BYTES))?;
                if is_last && until > written_bytes && may_have_length(&start, len) {
                    break;
                }
                return Ok(Err((offset as usize, what)));
            }
            offset = until + padding;
        }
        self.end = offset;
        // etcd gives a file its name after it has written these records.
        Ok(if self.records < 2 { Err((0, "the first records are missing")) } else { Ok(()) })
    }

    fn read_record(&mut self, bytes: Bytes) -> Result<(), &'static str> {
        let Record { kind, checksum, data } =
            Record::decode(bytes).map_err(|_| "a record is invalid")?;
        let is_in_place = match self.records {
            0 => kind == CHECKSUM,
            1 => kind == METADATA,
            _ => [ENTRY, STATE, SNAPSHOT].contains(&kind),
        };
        let is_no_entry = || NoEntry::decode(data.clone()).is_ok_and(|other| other.data.is_none());
        if !is_in_place || kind != ENTRY && !is_no_entry() {
            return Err("a record has the wrong type");
        }
        self.records += 1;
        if kind == CHECKSUM {
            if self.checksum != 0 && self.checksum != checksum {
                return Err("the file does not continue the one before it");
            }
            self.checksum = checksum;
            return Ok(());
        }
        let expected = crc32c::crc32c_append(self.checksum, &data);
        if checksum != expected {
            return Err("a record does not match its checksum");
        }
        self.checksum = expected;
        match kind {
            METADATA => {
                self.wal.metadata = Metadata::decode(data).map_err(|_| "the owner is invalid")?;
            }
            ENTRY => self.add(LogEntry::decode(data).map_err(|_| "an entry is invalid")?)?,
            STATE => {
                self.wal.hard_state =
                    HardState::decode(data).map_err(|_| "the state is invalid")?;
            }
            _ => {
                if let (Some(digests), Ok(snapshot)) =
                    (&mut self.digests, SnapshotIndex::decode(data))
                {
                    digests.add_snapshot(snapshot.index, self.wal.hard_state.commit);
                }
            }
        }
        Ok(())
    }

    /// Adds an entry. It replaces those from its index on, which a new leader has truncated.
    fn add(&mut self, mut entry: LogEntry) -> Result<(), &'static str> {
        // etcd writes requests, and changes of members with their content.
        if entry.kind != 0 && (entry.kind != 1 || entry.data.is_empty()) {
            return Err("an entry has the wrong type");
        }
        if let Some(digests) = &mut self.digests {
            digests.add(&entry);
            return Ok(());
        }
        if entry.index <= self.after {
            self.wal.entries.clear();
            return Ok(());
        }
        if self.needs_data.is_some_and(|needs_data| !needs_data(&entry)) {
            entry.data = Bytes::new();
        }
        let entries = &mut self.wal.entries;
        if let Some(first) = entries.first().map(|first| first.index) {
            let at = entry.index.saturating_sub(first);
            if at > entries.len() as u64 {
                return Err("entries are missing before this one");
            }
            entries.truncate(at as usize);
        }
        entries.push(entry);
        Ok(())
    }
}

/// The length of a file without the zeros at its end.
fn used_bytes(file: &impl ReadAt) -> io::Result<u64> {
    static ZEROS: [u8; 1 << 16] = [0; 1 << 16];
    let mut piece = ZEROS.to_vec();
    let mut until = file.bytes_len()?;
    while until > 0 {
        let from = until.saturating_sub(ZEROS.len() as u64);
        let piece = &mut piece[..(until - from) as usize];
        file.read_at(piece, from)?;
        if *piece != ZEROS[..piece.len()] {
            let zeros = piece.iter().rev().take_while(|byte| **byte == 0).count();
            return Ok(until - zeros as u64);
        }
        until = from;
    }
    Ok(0)
}

/// Whether a [`Record`] that begins with these bytes can have `len` bytes. Its third field tells.
fn may_have_length(start: &[u8], len: u64) -> bool {
    let mut rest = start;
    let mut number = 0;
    for expected in [1 << 3, 2 << 3, 3 << 3 | WireType::LengthDelimited as u8] {
        let Some((key, value)) = rest.split_first() else { return true };
        rest = value;
        if *key != expected {
            return false;
        }
        // The write has ended within the number.
        if rest.iter().all(|byte| *byte >= 0x80) {
            return true;
        }
        let Ok(decoded) = decode_varint(&mut rest) else { return false };
        number = decoded;
    }
    number.checked_add((start.len() - rest.len()) as u64) == Some(len)
}
