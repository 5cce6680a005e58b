//! The file of an export. All numbers are little-endian.
//!
//! | offset | size | content |
//! |---|---|---|
//! | 0 | 16 | `driftless export` |
//! | 16 | 4 | format, 1 |
//! | 20 | 8 + 8 | term and index of the last entry |
//! | 36 | 2 + 4 | agreed versions of the protocol and of the state machine |
//! | 42 | 8 | length of the state |
//! | 50 | 4 | CRC32C of the bytes above |
//! | 54 | | the state: the snapshot of the state machine |
//! | | 4 | CRC32C of the state |
//!
//! If the state is an SQLite database, the file begins with it and its checksum, and the header comes last. SQLite
//! ignores bytes after its last page, so it opens such a file.
//!
//! Members, their addresses and their own sessions belong to the old cluster, and are not exported.

use super::whole_file;
use crate::system::FileExt;
use bytes::{Buf, BufMut};
use crc32c::{Crc32cReader, crc32c};
use driftless_node::codec::{Version, Versions};
use driftless_node::machine::Snapshot;
use driftless_node::raft::Position;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;
use tokio::sync::oneshot;

const MAGIC: &[u8; 16] = b"driftless export";
const FORMAT: u32 = 1;
const SQLITE_MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The length of an SQLite database is a multiple of this, and that of its export is not.
const SQLITE_PAGE_BYTES_MIN: u64 = 512;
const HEADER_BYTES: usize = 54;
const CHECKSUM_BYTES: usize = 4;
const BUFFER_BYTES: usize = 256 << 10;

/// Why a new cluster cannot start from a file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportFileError {
    /// The file cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file is of another kind.
    #[error("it is not an export: use a file from `Handle::export`")]
    NotAnExport,
    /// The file is an SQLite database, from which this state machine cannot start.
    #[error("it is an SQLite database, but {0}")]
    Database(String),
    /// A newer version of this library wrote the file.
    #[error("it has format {0}, and this program reads format {FORMAT}: use a newer program")]
    NewerFormat(u32),
    /// The end of the file is missing.
    #[error("it is truncated after {bytes} bytes: use a complete copy")]
    Truncated {
        /// The length of the file.
        bytes: u64,
    },
    /// A checksum does not match, or bytes follow the end.
    #[error("it is damaged, because {0}: use another copy")]
    Damaged(&'static str),
    /// The exported cluster used versions that this program does not support.
    #[error(
        "it needs version {agreed}, and this program supports {supported}: use a newer program"
    )]
    OlderProgram {
        /// The versions that this program supports.
        supported: Versions,
        /// The versions that the exported cluster had agreed on.
        agreed: Versions,
    },
}

/// The state of a state machine after an entry.
pub(crate) struct Export {
    pub(crate) last: Position,
    pub(crate) agreed: Versions,
    pub(crate) state: Box<dyn Read + Send>,
}

/// The state in an export, as a snapshot to save.
pub(crate) struct Exported(pub(crate) Box<dyn Read + Send>);

impl Snapshot for Exported {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        self.0.by_ref().take(bytes_max as u64).read_to_end(out).map(drop)
    }
}

/// Receives an open snapshot, which stays readable when a newer snapshot replaces it.
pub(crate) type OpenReply = oneshot::Sender<io::Result<Export>>;

/// Writes the file under another name, and renames it when it is durable. Returns its last entry.
pub(crate) fn write(path: &Path, export: Export) -> io::Result<Position> {
    let last = export.last;
    whole_file::write(path, |file| write_to(file, export))?;
    Ok(last)
}

fn write_to(mut file: &File, Export { last, agreed, mut state }: Export) -> io::Result<()> {
    let mut start = Vec::new();
    state.by_ref().take(SQLITE_MAGIC.len() as u64).read_to_end(&mut start)?;
    let is_database = start == SQLITE_MAGIC;
    if !is_database {
        file.write_all(&[0; HEADER_BYTES])?;
    }
    let mut state = Crc32cReader::new(Read::chain(start.as_slice(), state));
    let length = whole_file::copy(&mut state, file)?;
    file.write_all(&state.crc32c().to_le_bytes())?;

    let mut header = MAGIC.to_vec();
    header.put_u32_le(FORMAT);
    header.put_u64_le(last.term.0);
    header.put_u64_le(last.index.0);
    header.put_u16_le(agreed.protocol.0);
    header.put_u32_le(agreed.machine);
    header.put_u64_le(length);
    header.put_u32_le(crc32c(&header));
    if is_database { file.write_all(&header) } else { file.write_all_at(&header, 0) }
}

fn begins_as_database(file: &File) -> io::Result<bool> {
    let mut start = Vec::new();
    file.take(SQLITE_MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start == SQLITE_MAGIC)
}

/// Whether the file is an SQLite database, and not the export of one.
pub(crate) fn is_plain_database(path: &Path) -> io::Result<bool> {
    let file = File::open(path)?;
    Ok(begins_as_database(&file)? && file.metadata()?.len().is_multiple_of(SQLITE_PAGE_BYTES_MIN))
}

/// Reads a plain database like [`read`], as the state of a cluster that has agreed on `agreed`.
pub(crate) fn read_database(path: &Path, agreed: Versions) -> io::Result<(Export, u64)> {
    let file = File::open(path)?;
    let (length, checksum) = length_and_checksum(&file)?;
    (&file).rewind()?;
    let state = Box::new(Unchanged { content: Crc32cReader::new(file.take(length)), checksum });
    let identity = u64::from(agreed.machine) << 32 | u64::from(checksum);
    Ok((Export { last: Position::ZERO, agreed, state }, identity))
}

/// A file that another program may be writing. The last read fails unless it still has its checksum.
struct Unchanged<R: Read> {
    content: Crc32cReader<R>,
    checksum: u32,
}

impl<R: Read> Read for Unchanged<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.content.read(buffer)? {
            0 if !buffer.is_empty() && self.content.crc32c() != self.checksum => Err(
                io::Error::other("the database is being changed: stop the program that uses it"),
            ),
            bytes => Ok(bytes),
        }
    }
}

fn length_and_checksum(content: impl Read) -> io::Result<(u64, u32)> {
    let mut content = Crc32cReader::new(BufReader::with_capacity(BUFFER_BYTES, content));
    Ok((io::copy(&mut content, &mut io::sink())?, content.crc32c()))
}

/// Verifies the whole file. Returns its content, and a checksum that identifies it.
pub(crate) fn read(path: &Path) -> Result<(Export, u64), ExportFileError> {
    let mut file = File::open(path)?;
    let bytes = file.metadata()?.len();
    let is_database = begins_as_database(&file)? && !is_plain_database(path)?;
    let (header_at, state_at) = if is_database {
        (bytes.saturating_sub(HEADER_BYTES as u64), 0)
    } else {
        (0, HEADER_BYTES as u64)
    };

    let mut header = Vec::new();
    file.seek(SeekFrom::Start(header_at))?;
    (&file).take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    if !header.iter().zip(MAGIC).all(|(found, expected)| found == expected) {
        let truncated = is_database.then_some(ExportFileError::Truncated { bytes });
        return Err(truncated.unwrap_or(ExportFileError::NotAnExport));
    }
    if header.len() < HEADER_BYTES {
        return Err(ExportFileError::Truncated { bytes });
    }
    let mut fields = &header[MAGIC.len()..];
    let format = fields.get_u32_le();
    if format > FORMAT {
        return Err(ExportFileError::NewerFormat(format));
    }
    let last = Position::new(fields.get_u64_le(), fields.get_u64_le());
    let agreed = Versions { protocol: Version(fields.get_u16_le()), machine: fields.get_u32_le() };
    let (length, header_checksum) = (fields.get_u64_le(), fields.get_u32_le());
    if header_checksum != crc32c(&header[..HEADER_BYTES - CHECKSUM_BYTES]) {
        return Err(ExportFileError::Damaged("the checksum of its header does not match"));
    }
    let expected = length.saturating_add((HEADER_BYTES + CHECKSUM_BYTES) as u64);
    if bytes < expected {
        return Err(ExportFileError::Truncated { bytes });
    }
    if bytes > expected {
        return Err(ExportFileError::Damaged("other bytes follow its end"));
    }
    file.seek(SeekFrom::Start(state_at))?;
    let (_, state_checksum) = length_and_checksum((&file).take(length))?;
    let mut stored = [0; CHECKSUM_BYTES];
    file.read_exact(&mut stored)?;
    if stored != state_checksum.to_le_bytes() {
        return Err(ExportFileError::Damaged("the checksum of its state does not match"));
    }
    file.seek(SeekFrom::Start(state_at))?;
    let checksum = u64::from(header_checksum) << 32 | u64::from(state_checksum);
    Ok((Export { last, agreed, state: Box::new(file.take(length)) }, checksum))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use whole_file::SYNC_EVERY_BYTES;

    /// Files outlive programs, so these bytes must stay readable.
    #[test]
    fn the_bytes_of_format_1_do_not_change() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("export");
        let (last, agreed) = (Position::new(2, 7), Versions { protocol: Version(3), machine: 5 });
        write(&path, Export { last, agreed, state: Box::new(&b"123456789"[..]) }).unwrap();
        let mut expected = b"driftless export\x01\0\0\0\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\
            \x03\0\x05\0\0\0\x09\0\0\0\0\0\0\0"
            .to_vec();
        expected.extend(crc32c(&expected).to_le_bytes());
        expected.extend(b"123456789\x83\x92\x06\xe3");
        assert_eq!(fs::read(&path).unwrap(), expected);
    }

    #[test]
    fn a_state_that_is_synced_in_parts_is_read_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("export");
        for length in [0, SYNC_EVERY_BYTES, SYNC_EVERY_BYTES + 1] {
            let state = Box::new(io::repeat(7).take(length));
            let (last, agreed) = (Position::new(1, 1), Versions::default());
            write(&path, Export { last, agreed, state }).unwrap();
            let (mut export, _) = read(&path).unwrap();
            assert_eq!(io::copy(&mut export.state, &mut io::sink()).unwrap(), length);
        }
    }
}
