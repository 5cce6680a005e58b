//! The file of an export. All numbers are little-endian.
//!
//! | offset | size | content |
//! |---|---|---|
//! | 0 | 16 | `driftless export` |
//! | 16 | 4 | format, 1 or 2 |
//! | 20 | 8 + 8 | term and index of the last entry |
//! | 36 | 2 + 4 | agreed versions of the protocol and of the state machine |
//! | 42 | 8 | length of the state |
//! | 50 | 4 | CRC32C of the bytes above |
//! | 54 | | the state: the snapshot of the state machine |
//! | | 4 | CRC32C of the state |
//! | | 8 + 4 | only in format 2: the bootstrap ID of the cluster, and its CRC32C |
//!
//! Format 2 is written once the members have agreed on protocol 5, so that a rollback can read all exports before that.
//! If the state is an SQLite database, the file begins with it, and the header comes last. SQLite
//! ignores bytes after its last page, so it opens such a file.
//!
//! Members, their addresses and their own sessions belong to the old cluster, and are not exported.

use super::whole_file;
use crate::system::FileExt;
use bytes::{Buf, BufMut};
use crc32c::{Crc32cReader, crc32c};
use driftless_node::codec::{BootstrapId, Version, Versions};
use driftless_node::machine::Snapshot;
use driftless_node::raft::Position;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use tokio::sync::oneshot;

const MAGIC: &[u8; 16] = b"driftless export";
const FORMAT: u32 = 2;
const FORMAT_WITHOUT_ID: u32 = 1;
const ID_BYTES: usize = 8 + CHECKSUM_BYTES;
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
    pub(crate) bootstrap: BootstrapId,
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

/// Writes the file under another name, and renames it when it is durable. Returns the new name of a file that was in the way.
pub(crate) fn write(path: &Path, export: Export) -> io::Result<Option<PathBuf>> {
    let Export { last, agreed, bootstrap, state } = export;
    write_stream(path, (last, agreed), state, |_| bootstrap)
}

/// Like [`write`], for a `state` after whose end the `bootstrap` ID can be read.
pub(crate) fn write_stream<R: Read>(
    path: &Path,
    head: (Position, Versions),
    state: R,
    bootstrap: impl FnOnce(R) -> BootstrapId,
) -> io::Result<Option<PathBuf>> {
    whole_file::write_backup(path, |file| write_to(file, head, state, bootstrap), supersedes)
}

/// Whether `old` is an export of the same history as `new`, and has no later entry.
fn supersedes(new: &Path, old: &Path) -> bool {
    let header = |path| Header::read(&File::open(path).ok()?).ok();
    header(new).zip(header(old)).is_some_and(|(new, old)| {
        // Two restores of one file have the same ID. The second may have more terms, and fewer entries.
        let is_later = new.last.term >= old.last.term && new.last.index >= old.last.index;
        new.bootstrap.is_complete() && new.bootstrap == old.bootstrap && is_later
    })
}

fn write_to<R: Read>(
    mut file: &File,
    (last, agreed): (Position, Versions),
    mut state: R,
    bootstrap: impl FnOnce(R) -> BootstrapId,
) -> io::Result<()> {
    let mut start = Vec::new();
    state.by_ref().take(SQLITE_MAGIC.len() as u64).read_to_end(&mut start)?;
    let is_database = start == SQLITE_MAGIC;
    if !is_database {
        file.write_all(&[0; HEADER_BYTES])?;
    }
    let mut content = Crc32cReader::new(Read::chain(start.as_slice(), &mut state));
    let length = whole_file::copy(&mut content, file)?;
    file.write_all(&content.crc32c().to_le_bytes())?;

    let has_id = agreed.protocol >= Version::RELEASE_0_3;
    if has_id {
        let id = bootstrap(state).0.to_le_bytes();
        file.write_all(&id)?;
        file.write_all(&crc32c(&id).to_le_bytes())?;
    }

    let mut header = MAGIC.to_vec();
    header.put_u32_le(if has_id { FORMAT } else { FORMAT_WITHOUT_ID });
    header.put_u64_le(last.term.0);
    header.put_u64_le(last.index.0);
    header.put_u16_le(agreed.protocol.0);
    header.put_u32_le(agreed.machine);
    header.put_u64_le(length);
    header.put_u32_le(crc32c(&header));
    if is_database { file.write_all(&header) } else { file.write_all_at(&header, 0) }
}

fn begins_as_database(mut file: &File) -> io::Result<bool> {
    let mut start = Vec::new();
    file.rewind()?;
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
    Ok((Export { last: Position::ZERO, agreed, bootstrap: BootstrapId::UNKNOWN, state }, identity))
}

/// A file that another program may be writing. The last read fails unless it still has its checksum.
struct Unchanged<R: Read> {
    content: Crc32cReader<R>,
    checksum: u32,
}

impl<R: Read> Read for Unchanged<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.content.read(buffer)? {
            0 if !buffer.is_empty() && self.content.crc32c() != self.checksum => {
                Err(io::Error::other("the file is being changed: stop the program that writes it"))
            }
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
    let header = Header::read(&file)?;
    file.seek(SeekFrom::Start(header.state_at))?;
    let (_, checksum) = length_and_checksum((&file).take(header.length))?;
    if checksum != header.state_checksum {
        return Err(ExportFileError::Damaged("the checksum of its state does not match"));
    }

    file.seek(SeekFrom::Start(header.state_at))?;
    let state =
        Box::new(Unchanged { content: Crc32cReader::new(file.take(header.length)), checksum });
    let Header { last, agreed, bootstrap, .. } = header;
    let identity = u64::from(header.checksum) << 32 | u64::from(checksum);
    Ok((Export { last, agreed, bootstrap, state }, identity))
}

/// All of a file but its state.
struct Header {
    last: Position,
    agreed: Versions,
    bootstrap: BootstrapId,
    checksum: u32,
    state_at: u64,
    length: u64,
    state_checksum: u32,
}

impl Header {
    fn read(mut file: &File) -> Result<Self, ExportFileError> {
        let bytes = file.metadata()?.len();
        let is_database = begins_as_database(file)? && !bytes.is_multiple_of(SQLITE_PAGE_BYTES_MIN);
        let (header_at, state_at) = if is_database {
            (bytes.saturating_sub(HEADER_BYTES as u64), 0)
        } else {
            (0, HEADER_BYTES as u64)
        };

        let mut header = Vec::new();
        file.seek(SeekFrom::Start(header_at))?;
        file.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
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
        let agreed =
            Versions { protocol: Version(fields.get_u16_le()), machine: fields.get_u32_le() };
        let (length, header_checksum) = (fields.get_u64_le(), fields.get_u32_le());
        if header_checksum != crc32c(&header[..HEADER_BYTES - CHECKSUM_BYTES]) {
            return Err(ExportFileError::Damaged("the checksum of its header does not match"));
        }
        let id_bytes = if format == FORMAT { ID_BYTES } else { 0 };
        let expected = length.saturating_add((HEADER_BYTES + CHECKSUM_BYTES + id_bytes) as u64);
        if bytes < expected {
            return Err(ExportFileError::Truncated { bytes });
        }
        if bytes > expected {
            return Err(ExportFileError::Damaged("other bytes follow its end"));
        }

        let mut trailer = [0; CHECKSUM_BYTES + ID_BYTES];
        file.seek(SeekFrom::Start(state_at + length))?;
        file.read_exact(&mut trailer[..CHECKSUM_BYTES + id_bytes])?;
        let mut fields = &trailer[..];
        let (state_checksum, bootstrap) = (fields.get_u32_le(), BootstrapId(fields.get_u64_le()));
        if format == FORMAT && fields.get_u32_le() != crc32c(&bootstrap.0.to_le_bytes()) {
            return Err(ExportFileError::Damaged(
                "the checksum of its cluster's ID does not match",
            ));
        }
        Ok(Self {
            last,
            agreed,
            bootstrap,
            checksum: header_checksum,
            state_at,
            length,
            state_checksum,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::raft::{Membership, NodeId};
    use std::fs;
    use whole_file::SYNC_EVERY_BYTES;

    /// Files outlive programs, so these bytes must stay readable.
    #[test]
    fn the_bytes_of_format_1_do_not_change() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("export");
        let (last, agreed) = (Position::new(2, 7), Versions { protocol: Version(3), machine: 5 });
        write(
            &path,
            Export { last, agreed, bootstrap: BootstrapId(9), state: Box::new(&b"123456789"[..]) },
        )
        .unwrap();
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
            write(&path, Export { last, agreed, bootstrap: BootstrapId(9), state }).unwrap();
            let (mut export, _) = read(&path).unwrap();
            assert_eq!(io::copy(&mut export.state, &mut io::sink()).unwrap(), length);
        }
    }

    #[test]
    fn only_an_empty_file_or_an_older_export_of_the_same_history_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("nightly");
        let database = [&SQLITE_MAGIC[..], &[0; 496]].concat();
        let export = |random, index| {
            let bootstrap = BootstrapId::by(&Membership::of([NodeId(1)])).completed(random);
            let agreed = Versions { protocol: Version::NEWEST, machine: 0 };
            let state = Box::new(io::Cursor::new(database[(index % 2) as usize..].to_vec()));
            let before = fs::read(&path).unwrap();
            let kept =
                write(&path, Export { last: Position::new(1, index), agreed, bootstrap, state });
            assert_eq!(read(&path).unwrap().0.bootstrap, bootstrap);
            kept.unwrap().inspect(|kept| assert_eq!(fs::read(kept).unwrap(), before)).is_some()
        };

        fs::write(&path, "").unwrap();
        for (history, index, keeps) in [
            (5, 10, false),
            (5, 10, false),
            (5, 11, false),
            (5, 4, true),
            (7, 20, true),
            (7, 21, false),
        ] {
            assert_eq!(export(history, index), keeps, "{history}, {index}");
        }
        fs::write(&path, "my notes").unwrap();
        assert!(export(7, 22));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 4);
    }
}
