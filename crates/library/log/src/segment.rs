//! A segment file: one page of header, then records.
//!
//! Each use of a segment file has its own ID, in the name and in the header. The IDs of all
//! segments are consecutive. A file whose records are no longer needed is recycled under the
//! next ID (it is named `free-…` until then). Its old records are invalid under the new ID.

use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, OpenError};
use crate::options::PAGE;
use std::io;

const MAGIC: &[u8; 8] = b"DRIFTseg";
const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 8 + 4 + 4 + 8 + 8 + 4;
/// The offset of the header's second copy.
const SECOND_COPY: usize = 2048;
/// The file that is being filled with zeros, to become a segment.
pub(crate) const FILLING: &str = "filling";
const ID_MAX: u64 = 1 << 62;
/// Bytes written in one step. An append may have to wait for it, so it is short.
const FILL_SLICE: usize = 256 << 10;
static ZEROS: [u8; FILL_SLICE] = [0; FILL_SLICE];

/// An open segment.
pub(crate) struct Segment<F> {
    pub(crate) id: u64,
    pub(crate) file: F,
    /// The length of the file in bytes.
    pub(crate) len: u64,
}

pub(crate) fn segment_name(id: u64) -> String {
    format!("segment-{id:016x}")
}

pub(crate) fn free_name(id: u64) -> String {
    format!("free-{id:016x}")
}

pub(crate) fn segment_id(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("segment-")?;
    let id = u64::from_str_radix(digits, 16).ok()?;
    (id <= ID_MAX && segment_name(id) == name).then_some(id)
}

pub(crate) fn is_free(name: &str) -> bool {
    name.starts_with("free-")
}

/// Opens segment `id`, checks its header and, unless `read_only`, syncs the file first.
pub(crate) fn open<D: Disk>(
    disk: &D,
    incarnation: u64,
    id: u64,
    read_only: bool,
) -> Result<Segment<D::File>, OpenError> {
    let name = segment_name(id);
    let mut file = disk.open(&name)?;
    if !read_only {
        file.sync()?;
    }
    let len = file.len()?;
    let damage = |what| Damage { file: name.clone(), offset: 0, what };
    if len < 2 * PAGE {
        return Err(damage("the file is shorter than any segment").into());
    }
    let header = read_header(&file)?
        .ok_or_else(|| damage("both copies of the segment's header are damaged"))?;
    if header.format > FORMAT {
        let (found, known) = (header.format, FORMAT);
        return Err(OpenError::NewerFormat { file: name, found, known });
    }
    if header.incarnation != incarnation {
        return Err(damage("the segment belongs to another data directory").into());
    }
    if header.id != id {
        return Err(damage("the file contains another segment than its name says").into());
    }
    if u64::from(header.pages) * PAGE != len {
        return Err(damage("the length of the file differs from the one in its header").into());
    }
    Ok(Segment { id, file, len })
}

/// The header on the first page of a segment.
pub(crate) struct Header {
    pub(crate) format: u32,
    /// The file's length in pages.
    pub(crate) pages: u32,
    pub(crate) incarnation: u64,
    pub(crate) id: u64,
}

/// The header, from the first intact copy.
pub(crate) fn read_header<F: DiskFile>(file: &F) -> io::Result<Option<Header>> {
    let mut page = vec![0; PAGE as usize];
    match file.read_at(&mut page, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        other => other?,
    }
    Ok(verify(&page).or_else(|| verify(&page[SECOND_COPY..])))
}

fn verify(copy: &[u8]) -> Option<Header> {
    let word = |at: usize| u32::from_le_bytes(copy[at..at + 4].try_into().expect("four bytes"));
    let long = |at: usize| u64::from_le_bytes(copy[at..at + 8].try_into().expect("eight bytes"));
    let verifies = &copy[..8] == MAGIC && crc32c::crc32c(&copy[..32]) == word(32);
    verifies.then(|| Header {
        format: word(8),
        pages: word(12),
        incarnation: long(16),
        id: long(24),
    })
}

fn header_page(incarnation: u64, id: u64, len: u64) -> Vec<u8> {
    let mut copy = Vec::with_capacity(HEADER_BYTES);
    copy.extend_from_slice(MAGIC);
    copy.extend_from_slice(&FORMAT.to_le_bytes());
    copy.extend_from_slice(&((len / PAGE) as u32).to_le_bytes());
    copy.extend_from_slice(&incarnation.to_le_bytes());
    copy.extend_from_slice(&id.to_le_bytes());
    copy.extend_from_slice(&crc32c::crc32c(&copy).to_le_bytes());
    let mut page = vec![0; PAGE as usize];
    page[..HEADER_BYTES].copy_from_slice(&copy);
    page[SECOND_COPY..SECOND_COPY + HEADER_BYTES].copy_from_slice(&copy);
    page
}

/// Makes the file `from` segment `id`. All of its `len` bytes must have been written. The name
/// is durable only after the directory is synced. Only then may a record in the segment be
/// acknowledged.
pub(crate) fn activate<D: Disk>(
    disk: &D,
    incarnation: u64,
    from: &str,
    mut file: D::File,
    len: u64,
    id: u64,
) -> io::Result<Segment<D::File>> {
    file.write_at(&header_page(incarnation, id, len), 0)?;
    file.sync()?;
    file.drop_cache(0);
    disk.rename(from, &segment_name(id))?;
    Ok(Segment { id, file, len })
}

/// A new file that is filled with zeros, slice by slice. Overwriting written blocks is several
/// times faster than extending a file or filling holes.
pub(crate) struct Filling<F> {
    pub(crate) file: F,
    pub(crate) written: u64,
    pub(crate) len: u64,
}

impl<F: DiskFile> Filling<F> {
    pub(crate) fn begin<D: Disk<File = F>>(disk: &D, len: u64) -> io::Result<Self> {
        match disk.remove(FILLING) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        Ok(Self { file: disk.create(FILLING)?, written: 0, len })
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.written >= self.len
    }

    /// Writes and syncs the next slice of zeros.
    pub(crate) fn advance(&mut self) -> io::Result<()> {
        let slice = (self.len - self.written).min(FILL_SLICE as u64) as usize;
        self.file.write_at(&ZEROS[..slice], self.written)?;
        self.file.sync()?;
        self.written += slice as u64;
        Ok(())
    }
}
