//! Reads a database that may be damaged.
//!
//! Every offset is checked against the page, and every page number against the file. The keys must be
//! in ascending order, and no tree may have more pages than the file. So a damaged file cannot cause
//! an endless loop.

use super::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, IS_BUCKET, LEAF, META_BYTES, Meta, PAGE_HEADER_BYTES,
    u32_at, u64_at,
};
use bytes::Bytes;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Databases have a handful of levels.
const DEPTH_MAX: usize = 32;
const TOO_DEEP: &str = "the tree is too deep";
/// The page sizes that bbolt supports.
const PAGE_BYTES_MIN: u64 = 1 << 10;
const PAGE_BYTES_MAX: u64 = 1 << 24;
/// The first pages that are not meta pages.
const FIRST_PAGE: u64 = 2;

/// A file or a buffer.
pub trait ReadAt {
    /// The length in bytes.
    fn bytes_len(&self) -> io::Result<u64>;

    /// Fills `buffer` with the bytes from `offset` on.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for File {
    fn bytes_len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(buffer, offset)
    }
}

impl ReadAt for &[u8] {
    fn bytes_len(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let rest = usize::try_from(offset).ok().and_then(|offset| self.get(offset..));
        match rest.and_then(|rest| rest.get(..buffer.len())) {
            Some(bytes) => buffer.copy_from_slice(bytes),
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
        Ok(())
    }
}

impl ReadAt for Vec<u8> {
    fn bytes_len(&self) -> io::Result<u64> {
        self.as_slice().bytes_len()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.as_slice().read_at(buffer, offset)
    }
}

/// Why a database cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DatabaseError {
    /// There is no valid meta page.
    #[error("this is not a database of etcd, or both of its meta pages are damaged")]
    NotADatabase,
    /// The file is shorter than its meta page says.
    #[error(
        "the database is truncated: {expected_bytes} bytes are expected, and the file has \
         {found_bytes}"
    )]
    Truncated {
        /// The length of the file.
        found_bytes: u64,
        /// The length of the complete database.
        expected_bytes: u64,
    },
    /// A page is damaged.
    #[error("the database is damaged: in page {page}, {what}")]
    Damaged {
        /// The number of the page.
        page: u64,
        /// A description of the problem.
        what: &'static str,
    },
    /// A read failed.
    #[error("the database cannot be read: {0}")]
    Io(#[from] io::Error),
}

/// An open database.
#[derive(Debug)]
pub struct Database<S> {
    source: S,
    meta: Meta,
}

impl<S: ReadAt> Database<S> {
    /// Opens a database. Bytes after its last page are ignored.
    pub fn open(source: S) -> Result<Self, DatabaseError> {
        let found_bytes = source.bytes_len()?;
        let meta = find_meta(&source, found_bytes)?.ok_or(DatabaseError::NotADatabase)?;
        let page_bytes = u64::from(meta.page_bytes);
        let is_valid = page_bytes.is_power_of_two()
            && (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&page_bytes)
            && meta.pages >= FIRST_PAGE;
        let expected_bytes = meta.pages.checked_mul(page_bytes).filter(|_| is_valid);
        let expected_bytes = expected_bytes.ok_or(DatabaseError::NotADatabase)?;
        if found_bytes < expected_bytes {
            return Err(DatabaseError::Truncated { found_bytes, expected_bytes });
        }
        Ok(Self { source, meta })
    }

    /// The size of all pages. The file may be longer.
    pub(crate) fn database_bytes(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_bytes)
    }

    /// All buckets with their names, in order. Buckets within buckets are not supported: etcd has
    /// none.
    pub(crate) fn buckets(&self) -> Result<Vec<(Bytes, Bucket<'_, S>)>, DatabaseError> {
        let root = Root::Page(self.meta.root);
        let mut buckets = Vec::new();
        for entry in (Bucket { database: self, root }).elements()? {
            let Element { page, flags, key, value, value_offset } = entry?;
            if flags & IS_BUCKET == 0 {
                let what = "the root contains an entry outside of a bucket";
                return Err(DatabaseError::Damaged { page, what });
            }
            if value.len() < BUCKET_BYTES {
                return Err(DatabaseError::Damaged { page, what: "a bucket is incomplete" });
            }
            let root = match u64_at(&value, 0) {
                0 => {
                    let offset = value_offset + BUCKET_BYTES as u64;
                    Root::Inline { page, offset, content: value.slice(BUCKET_BYTES..) }
                }
                root => Root::Page(root),
            };
            buckets.push((key, Bucket { database: self, root }));
        }
        Ok(buckets)
    }

    /// The bucket with this name.
    pub fn bucket(&self, name: &str) -> Result<Option<Bucket<'_, S>>, DatabaseError> {
        let buckets = self.buckets()?;
        Ok(buckets.into_iter().find(|(found, _)| found == name).map(|(_, bucket)| bucket))
    }

    fn page(&self, id: u64) -> Result<Page, DatabaseError> {
        let damaged = |what| DatabaseError::Damaged { page: id, what };
        let Meta { page_bytes, pages, .. } = self.meta;
        if !(FIRST_PAGE..pages).contains(&id) {
            return Err(damaged("which another page refers to, is outside of the file"));
        }
        let mut bytes = vec![0; page_bytes as usize];
        let offset = id * u64::from(page_bytes);
        self.source.read_at(&mut bytes, offset)?;
        if u64_at(&bytes, 0) != id {
            return Err(damaged("the header has another page number"));
        }
        let overflow = u64::from(u32_at(&bytes, 12));
        if overflow >= pages - id {
            return Err(damaged("the length exceeds the file"));
        }
        if overflow > 0 {
            let first = bytes.len();
            bytes.resize(first + (overflow * u64::from(page_bytes)) as usize, 0);
            self.source.read_at(&mut bytes[first..], offset + u64::from(page_bytes))?;
        }
        Page::parse(id, offset, bytes.into())
    }
}

/// The newest valid meta page. The second one is found by the page size, which only the first one
/// contains. If that is damaged, all sizes are tried.
fn find_meta(source: &impl ReadAt, len: u64) -> Result<Option<Meta>, DatabaseError> {
    let read = |page_offset: u64| -> Result<Option<Meta>, DatabaseError> {
        let offset = page_offset + PAGE_HEADER_BYTES as u64;
        if offset + META_BYTES as u64 > len {
            return Ok(None);
        }
        let mut bytes = [0; META_BYTES];
        source.read_at(&mut bytes, offset)?;
        Ok(Meta::decode(&bytes))
    };
    if let Some(first) = read(0)? {
        let second = read(first.page_bytes.into())?;
        let is_newer = |meta: &Meta| {
            meta.transaction > first.transaction && meta.page_bytes == first.page_bytes
        };
        return Ok(Some(second.filter(is_newer).unwrap_or(first)));
    }
    let mut page_bytes = PAGE_BYTES_MIN;
    while page_bytes <= PAGE_BYTES_MAX {
        if let Some(second) = read(page_bytes)?.filter(|m| u64::from(m.page_bytes) == page_bytes) {
            return Ok(Some(second));
        }
        page_bytes *= 2;
    }
    Ok(None)
}

/// A page of a tree, with checked elements.
#[derive(Clone, Debug)]
struct Page {
    id: u64,
    /// The offset of `bytes` in the file.
    offset: u64,
    is_leaf: bool,
    count: usize,
    bytes: Bytes,
}

impl Page {
    fn parse(id: u64, offset: u64, bytes: Bytes) -> Result<Self, DatabaseError> {
        let damaged = |what| DatabaseError::Damaged { page: id, what };
        if bytes.len() < PAGE_HEADER_BYTES {
            return Err(damaged("the header is incomplete"));
        }
        let flags = u32_at(&bytes, 8) as u16;
        let count = (u32_at(&bytes, 8) >> 16) as usize;
        if flags != LEAF && flags != BRANCH {
            return Err(damaged("the type is not that of a page with entries"));
        }
        if PAGE_HEADER_BYTES + count * ELEMENT_BYTES > bytes.len() {
            return Err(damaged("there are more elements than fit"));
        }
        Ok(Self { id, offset, is_leaf: flags == LEAF, count, bytes })
    }

    /// Returns `length` bytes at a position that is relative to element `n`.
    fn slice(&self, n: usize, position: u64, length: u32) -> Result<Bytes, DatabaseError> {
        let from = (PAGE_HEADER_BYTES + n * ELEMENT_BYTES) as u64 + position;
        let until = from + u64::from(length);
        if until > self.bytes.len() as u64 {
            let what = "an element refers to bytes outside of the page";
            return Err(DatabaseError::Damaged { page: self.id, what });
        }
        Ok(self.bytes.slice(from as usize..until as usize))
    }

    fn child(&self, n: usize) -> u64 {
        u64_at(&self.bytes, PAGE_HEADER_BYTES + n * ELEMENT_BYTES + 8)
    }

    fn element(&self, n: usize) -> Result<Element, DatabaseError> {
        let at = PAGE_HEADER_BYTES + n * ELEMENT_BYTES;
        let word = |n: usize| u32_at(&self.bytes, at + 4 * n);
        let (flags, position, key_bytes, value_bytes) = (word(0), word(1), word(2), word(3));
        let key = self.slice(n, position.into(), key_bytes)?;
        let value_position = u64::from(position) + u64::from(key_bytes);
        let value = self.slice(n, value_position, value_bytes)?;
        let value_offset = self.offset + at as u64 + value_position;
        Ok(Element { page: self.id, flags, key, value, value_offset })
    }
}

/// An element of a leaf page.
struct Element {
    page: u64,
    flags: u32,
    key: Bytes,
    value: Bytes,
    /// The offset of the value in the file.
    value_offset: u64,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key. Key and value share the buffer of their page.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
}

/// A bucket of a database.
#[derive(Debug)]
pub struct Bucket<'a, S> {
    database: &'a Database<S>,
    root: Root,
}

#[derive(Clone, Debug)]
enum Root {
    Page(u64),
    /// The content of the page, its offset in the file, and the page that contains it.
    Inline {
        page: u64,
        offset: u64,
        content: Bytes,
    },
}

impl<'a, S: ReadAt> Bucket<'a, S> {
    /// All entries in the order of their keys. Nothing follows after an error.
    pub(crate) fn entries(&self) -> Result<Entries<'a, S>, DatabaseError> {
        Ok(Entries(self.elements()?))
    }

    /// The value of a key. Reads all entries before it, so it is meant for small buckets.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DatabaseError> {
        for entry in self.entries()? {
            let entry = entry?;
            if entry.key >= key {
                return Ok((entry.key == key).then_some(entry.value));
            }
        }
        Ok(None)
    }

    /// The last key, without reading those before it.
    pub(crate) fn last_key(&self) -> Result<Option<Bytes>, DatabaseError> {
        let mut page = self.root_page()?;
        for _ in 0..DEPTH_MAX {
            let Some(last) = page.count.checked_sub(1) else { return Ok(None) };
            if page.is_leaf {
                return Ok(Some(page.element(last)?.key));
            }
            page = self.database.page(page.child(last))?;
        }
        Err(DatabaseError::Damaged { page: page.id, what: TOO_DEEP })
    }

    fn root_page(&self) -> Result<Page, DatabaseError> {
        match &self.root {
            Root::Page(id) => self.database.page(*id),
            Root::Inline { page, offset, content } => Page::parse(*page, *offset, content.clone()),
        }
    }

    fn elements(&self) -> Result<Elements<'a, S>, DatabaseError> {
        let root = self.root_page()?;
        let pages_left = self.database.meta.pages;
        Ok(Elements { database: self.database, path: vec![(root, 0)], last_key: None, pages_left })
    }
}

/// The entries of a bucket.
#[derive(Debug)]
pub struct Entries<'a, S>(Elements<'a, S>);

impl<S: ReadAt> Iterator for Entries<'_, S> {
    type Item = Result<Entry, DatabaseError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_with_offset()?.map(|(entry, _)| entry))
    }
}

impl<S: ReadAt> Entries<'_, S> {
    /// The next entry, and the offset of its value in the file.
    pub(crate) fn next_with_offset(&mut self) -> Option<Result<(Entry, u64), DatabaseError>> {
        let element = self.0.next()?;
        Some(element.and_then(|Element { page, flags, key, value, value_offset }| {
            if flags & IS_BUCKET != 0 {
                let what = "there is a bucket within a bucket, which etcd does not use";
                return Err(DatabaseError::Damaged { page, what });
            }
            Ok((Entry { key, value }, value_offset))
        }))
    }
}

#[derive(Debug)]
struct Elements<'a, S> {
    database: &'a Database<S>,
    /// The pages from the root to the current one, with the next element of each.
    path: Vec<(Page, usize)>,
    last_key: Option<Bytes>,
    /// No tree has more pages than the database.
    pages_left: u64,
}

impl<S: ReadAt> Elements<'_, S> {
    fn advance(&mut self) -> Result<Option<Element>, DatabaseError> {
        loop {
            let Some((page, next)) = self.path.last_mut() else { return Ok(None) };
            let n = *next;
            if n == page.count {
                self.path.pop();
                continue;
            }
            *next += 1;
            let id = page.id;
            let damaged = |what| DatabaseError::Damaged { page: id, what };
            if page.is_leaf {
                let element = page.element(n)?;
                if self.last_key.as_ref().is_some_and(|last| *last >= element.key) {
                    return Err(damaged("the keys are not in ascending order"));
                }
                self.last_key = Some(element.key.clone());
                return Ok(Some(element));
            }
            let child = page.child(n);
            if self.path.len() == DEPTH_MAX {
                return Err(damaged(TOO_DEEP));
            }
            self.pages_left -= 1;
            if self.pages_left == 0 {
                return Err(damaged("the tree has more pages than the file"));
            }
            let child = self.database.page(child)?;
            self.path.push((child, 0));
        }
    }
}

impl<S: ReadAt> Iterator for Elements<'_, S> {
    type Item = Result<Element, DatabaseError>;

    fn next(&mut self) -> Option<Self::Item> {
        let element = self.advance().transpose();
        if matches!(element, Some(Err(_)) | None) {
            self.path.clear();
        }
        element
    }
}
