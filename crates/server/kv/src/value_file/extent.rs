//! The pages with the values of one segment. Their checksums are in memory, and every read is verified.

use super::ValueFile;
use crate::encoding::{get_varint, put_varint};
use crate::value_storage::StoredValues;
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A page of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) number: u32,
    pub(super) checksum: u32,
}

/// The values of a segment, cut into pages. Its pages are not overwritten until it is dropped.
pub(crate) struct Extent {
    file: Arc<ValueFile>,
    pages: Arc<[Page]>,
    /// For each of `pages`, whether it is valid. The others had only obsolete values.
    is_kept: Box<[bool]>,
    length: usize,
    /// The extent that has taken over some of the pages.
    trimmed: OnceLock<Arc<Self>>,
}

impl Extent {
    pub(super) fn new(
        file: Arc<ValueFile>,
        pages: Arc<[Page]>,
        is_kept: Box<[bool]>,
        length: usize,
    ) -> Self {
        assert_eq!(pages.len(), length.div_ceil(file.page_bytes));
        assert_eq!(pages.len(), is_kept.len());
        Self { file, pages, is_kept, length, trimmed: OnceLock::new() }
    }

    /// The numbers of its pages in the file.
    pub(super) fn page_numbers(&self) -> impl Iterator<Item = u32> {
        self.pages.iter().zip(&self.is_kept).filter(|(_, kept)| **kept).map(|(page, _)| page.number)
    }

    pub(crate) fn kept_pages(&self) -> usize {
        self.page_numbers().count()
    }

    /// Whether it has all of the `needed` pages.
    pub(crate) fn covers(&self, needed: &[bool]) -> bool {
        needed.len() == self.is_kept.len()
            && needed.iter().zip(&self.is_kept).all(|(needed, kept)| *kept || !*needed)
    }

    /// An extent with only the `needed` pages. The others become free when this one is dropped.
    pub(crate) fn trim(&self, needed: Box<[bool]>) -> Arc<Self> {
        assert!(self.covers(&needed), "an obsolete value stays obsolete");
        let (file, pages) = (Arc::clone(&self.file), Arc::clone(&self.pages));
        let trimmed = Arc::new(Self::new(file, pages, needed, self.length));
        assert!(
            self.trimmed.set(Arc::clone(&trimmed)).is_ok(),
            "only the newest extent is trimmed"
        );
        trimmed
    }

    /// For each page, its number plus 1 and its checksum, or 0 if it is not kept.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for (page, is_kept) in self.pages.iter().zip(&self.is_kept) {
            if *is_kept {
                put_varint(out, u64::from(page.number) + 1);
                out.extend_from_slice(&page.checksum.to_le_bytes());
            } else {
                out.push(0);
            }
        }
    }

    /// Decodes an extent of `length` bytes at `at`, and advances that. In a file that is in use, it must be the
    /// result of a conversion.
    pub(crate) fn decode(
        file: &Arc<ValueFile>,
        length: usize,
        bytes: &[u8],
        at: &mut usize,
    ) -> Option<Arc<Self>> {
        let (mut pages, mut is_kept) = (Vec::new(), Vec::new());
        for _ in 0..length.div_ceil(file.page_bytes) {
            let mut page = Page::default();
            let number = u32::try_from(get_varint(bytes, at)?).ok()?.checked_sub(1);
            if let Some(number) = number {
                let checksum = u32::from_le_bytes(*bytes.get(*at..)?.first_chunk()?);
                *at += size_of::<u32>();
                page = Page { number, checksum };
            }
            pages.push(page);
            is_kept.push(number.is_some());
        }

        // Each page has one owner.
        if let Some(first) = pages.first().filter(|_| file.is_open()) {
            let converted = file.take_converted(first.number)?;
            return (*converted.pages == *pages && converted.length == length).then_some(converted);
        }
        Some(Arc::new(Self::new(Arc::clone(file), pages.into(), is_kept.into(), length)))
    }

    /// Writes the kept pages of `values`.
    pub(super) fn write(&self, values: &[u8]) -> io::Result<()> {
        let (storage, page_bytes) = (&self.file.storage, self.file.page_bytes);
        for run in self.runs(0..self.pages.len()) {
            let offset = self.file.offset_of(self.pages[run.start].number);
            let bytes = &values[run.start * page_bytes..values.len().min(run.end * page_bytes)];

            // A partial page would have to be read from the disk first.
            let (whole, rest) = bytes.split_at(bytes.len() / page_bytes * page_bytes);
            if !whole.is_empty() {
                storage.write_at(whole, offset)?;
            }
            if !rest.is_empty() {
                let mut last = rest.to_vec();
                last.resize(page_bytes, 0);
                storage.write_at(&last, offset + whole.len() as u64)?;
            }
        }
        Ok(())
    }

    /// Reads and verifies all kept pages.
    pub(crate) fn try_read_all(&self) -> io::Result<Vec<u8>> {
        self.read_with(0..self.length, |pages, offset| self.file.storage.read_at(pages, offset))
    }

    /// The kept pages among `pages`, in groups that are consecutive in the file.
    fn runs(&self, mut pages: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        std::iter::from_fn(move || {
            let from = pages.find(|page| self.is_kept[*page])?;
            let follows = |page: usize| {
                self.is_kept[page] && self.pages[page].number == self.pages[page - 1].number + 1
            };
            while !pages.is_empty() && follows(pages.start) {
                pages.start += 1;
            }
            Some(from..pages.start)
        })
    }

    /// Pages that are not kept are read as zeros.
    fn read_with(
        &self,
        range: Range<usize>,
        read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    ) -> io::Result<Vec<u8>> {
        let page_bytes = self.file.page_bytes;
        let pages = range.start / page_bytes..range.end.div_ceil(page_bytes);
        #[expect(
            clippy::slow_vector_initialization,
            reason = "a large `vec![0; _]` would cost a fault for each page"
        )]
        let mut bytes = Vec::with_capacity(pages.len() * page_bytes);
        bytes.resize(pages.len() * page_bytes, 0);

        for run in self.runs(pages.clone()) {
            let buffer =
                &mut bytes[(run.start - pages.start) * page_bytes..][..run.len() * page_bytes];
            let offset = self.file.offset_of(self.pages[run.start].number);
            read(buffer, offset).map_err(|error| self.file.unreadable(offset, &error))?;

            for (content, page) in buffer.chunks(page_bytes).zip(run) {
                let length = page_bytes.min(self.length - page * page_bytes);
                if crc32c::crc32c(&content[..length]) != self.pages[page].checksum {
                    let offset = self.file.offset_of(self.pages[page].number);
                    return Err(self.file.unreadable(offset, &"a page is damaged"));
                }
            }
        }

        let from = pages.start * page_bytes;
        bytes.truncate(range.end - from);
        bytes.drain(..range.start - from);
        Ok(bytes)
    }

    /// A read of neighbours may cover obsolete values, but it begins and ends in readable ones.
    fn assert_readable(&self, range: &Range<usize>) {
        let is_kept = |offset: usize| self.is_kept[offset / self.file.page_bytes];
        let is_readable = range.is_empty() || is_kept(range.start) && is_kept(range.end - 1);
        assert!(is_readable, "obsolete values are not read");
    }
}

impl StoredValues for Extent {
    fn read(&self, range: Range<usize>) -> Vec<u8> {
        self.assert_readable(&range);
        let storage = &self.file.storage;
        let read = self.read_with(range, |pages, offset| storage.read_at(pages, offset));
        read.unwrap_or_else(|error| storage.value_lost(error))
    }

    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>> {
        self.assert_readable(&range);
        self.read_with(range, |pages, offset| self.file.storage.read_cached_at(pages, offset)).ok()
    }

    fn prefetch(&self, range: Range<usize>) {
        let page_bytes = self.file.page_bytes;
        for run in self.runs(range.start / page_bytes..range.end.div_ceil(page_bytes)) {
            let offset = self.file.offset_of(self.pages[run.start].number);
            self.file.storage.prefetch(offset..offset + (run.len() * page_bytes) as u64);
        }
    }

    fn read_all(&self, _: usize) -> Vec<u8> {
        self.try_read_all().unwrap_or_else(|error| self.file.storage.value_lost(error))
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        let trimmed = self.trimmed.get();
        let is_own = |page: &usize| {
            self.is_kept[*page] && trimmed.is_none_or(|trimmed| !trimmed.is_kept[*page])
        };
        self.file.release((0..self.pages.len()).filter(is_own).map(|page| self.pages[page].number));
    }
}
