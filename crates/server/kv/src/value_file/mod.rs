//! The file with the values of a store.
//!
//! The file is an array of pages, and has no other structure. The values of a segment are cut into pages, which go to
//! any free places. An [`Extent`] has their numbers and checksums, and a [checkpoint](crate::checkpoint) stores them.
//!
//! A page is written once. It becomes free when all values in it are obsolete, no reader has its extent, and no
//! checkpoint that a restart could load refers to it. So a crash can tear only pages that nothing refers to.

mod extent;
mod free_pages;

pub(crate) use extent::Extent;

use crate::value_storage::ValueStorage;
use extent::Page;
use free_pages::FreePages;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Weak};

/// The most calls and pages in one step that returns disk space. Reads and the log's syncs may wait for them.
const DISCARD_CALLS_MAX: usize = 64;
const DISCARD_PAGES_MAX: u32 = 4096;

pub(crate) struct ValueFile {
    pub(crate) storage: Arc<dyn ValueStorage>,
    pub(crate) page_bytes: usize,
    /// `None` until it is known which pages a checkpoint refers to.
    space: Mutex<Option<Space>>,
    /// The pages of dropped extents. Any thread drops extents, so this lock is never held for long.
    released: Mutex<Vec<u32>>,
    /// The extents of [conversions](crate::conversion) that are not loaded yet, by their first pages.
    converted: Mutex<BTreeMap<u32, Weak<Extent>>>,
    /// The number of pages in extents, and of the spare ones.
    used: AtomicU32,
    spare: AtomicU32,
    /// Whether a checkpoint that a restart could load was dropped. Another process may own the file soon.
    is_closed: AtomicBool,
    has_unsynced: AtomicBool,
    /// Held during a sync, because the kernel reports a failed write to only one caller.
    has_failed_sync: Mutex<bool>,
}

/// The unused pages.
#[derive(Default)]
struct Space {
    /// They have disk space, so they are used first.
    spare: FreePages,
    /// Their disk space was returned.
    holes: FreePages,
    /// The number of pages in the file.
    end: u32,
}

impl ValueFile {
    pub(crate) fn new(storage: Arc<dyn ValueStorage>, page_bytes: usize) -> Self {
        Self {
            storage,
            page_bytes,
            space: Mutex::default(),
            released: Mutex::default(),
            converted: Mutex::default(),
            used: AtomicU32::new(0),
            spare: AtomicU32::new(0),
            is_closed: AtomicBool::new(false),
            has_unsynced: AtomicBool::new(false),
            has_failed_sync: Mutex::new(false),
        }
    }

    /// Begins to use the file, in which a loaded checkpoint refers to `extents`. All other pages are free. It has no effect
    /// on a file that is in use.
    pub(crate) fn open(&self, extents: &[Arc<Extent>]) -> io::Result<()> {
        let mut space = self.space.lock();
        if space.is_some() { Ok(()) } else { self.open_with(&mut space, extents) }
    }

    fn is_open(&self) -> bool {
        self.space.lock().is_some()
    }

    fn open_with(&self, space: &mut Option<Space>, extents: &[Arc<Extent>]) -> io::Result<()> {
        let length = self.storage.length()?;
        let end = u32::try_from(length / self.page_bytes as u64).map_err(io::Error::other)?;
        let mut is_used = vec![false; end as usize];
        for number in extents.iter().flat_map(|extent| extent.page_numbers()) {
            match is_used.get_mut(number as usize) {
                None => return Err(self.unreadable(length, &"the file is missing or too short")),
                Some(true) => return Err(io::Error::other("it refers to a page twice")),
                Some(is_used) => *is_used = true,
            }
        }

        let (mut spare, mut from) = (FreePages::default(), 0);
        for run in is_used.chunk_by(bool::eq) {
            let until = from + run.len() as u32;
            if !run[0] {
                spare.insert(from..until);
            }
            from = until;
        }

        // The extents of a checkpoint that could not be loaded have released their pages.
        self.released.lock().clear();
        self.publish(space.insert(Space { spare, holes: FreePages::default(), end }));
        Ok(())
    }

    /// The space of a store that has a state, with the pages that were released. If that state is not from a
    /// checkpoint, nothing in the file is needed.
    fn space(&self) -> io::Result<MutexGuard<'_, Option<Space>>> {
        let mut guard = self.space.lock();
        if self.is_closed.load(Relaxed) {
            return Err(io::Error::other("the member has stopped"));
        }
        if guard.is_none() {
            self.open_with(&mut guard, &[])?;
        }

        let space = guard.as_mut().expect("it is open");
        let mut released = std::mem::take(&mut *self.released.lock());
        released.sort_unstable();
        for run in released.chunk_by(|one, next| one + 1 == *next) {
            space.spare.insert(run[0]..run[0] + run.len() as u32);
        }
        self.publish(space);
        Ok(guard)
    }

    fn publish(&self, Space { spare, holes, end }: &Space) {
        self.used.store(end - spare.count() - holes.count(), Relaxed);
        self.spare.store(spare.count(), Relaxed);
    }

    /// Lets [`Self::used_bytes`] and [`Self::spare_bytes`] include the latest changes. The store must have a state.
    pub(crate) fn collect(&self) {
        // The next write reports an error.
        drop(self.space());
    }

    /// The size of the pages that a segment, a reader or a checkpoint refers to.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.offset_of(self.used.load(Relaxed))
    }

    /// The size of the free pages that have disk space.
    pub(crate) fn spare_bytes(&self) -> u64 {
        self.offset_of(self.spare.load(Relaxed))
    }

    /// Writes the `needed` pages of `values`. They are durable after the next [`Self::sync`].
    pub(crate) fn write(
        self: &Arc<Self>,
        values: &[u8],
        needed: Box<[bool]>,
    ) -> io::Result<Arc<Extent>> {
        let count = needed.iter().filter(|is_needed| **is_needed).count();
        let mut numbers = self.allocate(count as u32)?.into_iter().flatten();
        let pages = values.chunks(self.page_bytes).zip(&needed).map(|(page, is_needed)| {
            if !is_needed {
                return Page::default();
            }
            Page { number: numbers.next().expect("counted above"), checksum: crc32c::crc32c(page) }
        });

        // It releases the pages if the write fails.
        let extent = Extent::new(Arc::clone(self), pages.collect(), needed, values.len());
        extent.write(values)?;
        self.has_unsynced.store(true, SeqCst);
        Ok(Arc::new(extent))
    }

    /// Writes all of `values`, for a checkpoint that this process will load.
    pub(crate) fn write_converted(self: &Arc<Self>, values: &[u8]) -> io::Result<Arc<Extent>> {
        let pages = values.len().div_ceil(self.page_bytes);
        let extent = self.write(values, vec![true; pages].into())?;
        if let Some(first) = extent.page_numbers().next() {
            self.converted.lock().insert(first, Arc::downgrade(&extent));
        }
        Ok(extent)
    }

    fn take_converted(&self, first_page: u32) -> Option<Arc<Extent>> {
        self.converted.lock().remove(&first_page)?.upgrade()
    }

    /// Forgets the extents of conversions that were never loaded, and are free.
    pub(crate) fn forget_abandoned(&self) {
        self.converted.lock().retain(|_, extent| extent.strong_count() > 0);
    }

    /// Takes the first free pages, so that the end of the file can become free.
    fn allocate(&self, mut count: u32) -> io::Result<Vec<Range<u32>>> {
        let mut guard = self.space()?;
        let space = guard.as_mut().expect("it is open");
        if space.end.checked_add(count).is_none() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }

        let mut runs = Vec::new();
        while count > 0 {
            let run = space.spare.take_first(count).or_else(|| space.holes.take_first(count));
            let run = run.unwrap_or_else(|| {
                space.end += count;
                space.end - count..space.end
            });
            count -= run.end - run.start;
            runs.push(run);
        }
        self.publish(space);
        Ok(runs)
    }

    fn release(&self, pages: impl Iterator<Item = u32>) {
        self.released.lock().extend(pages);
    }

    /// No further page is allocated or returned.
    pub(crate) fn close(&self) {
        let _space = self.space.lock();
        self.is_closed.store(true, Relaxed);
    }

    /// Makes all extents durable. After a failure, the pages may be lost although a further sync would succeed.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let mut has_failed = self.has_failed_sync.lock();
        if *has_failed {
            return Err(io::Error::other(format!("a sync of {} has failed", self.storage.name())));
        }
        if !self.has_unsynced.swap(false, SeqCst) {
            return Ok(());
        }
        self.storage.sync().inspect_err(|_| *has_failed = true)
    }

    /// Returns the disk space of some spare pages. Returns whether there are more. The store must have a state.
    pub(crate) fn return_spare(&self) -> bool {
        let Ok(mut guard) = self.space() else { return false };
        let space = guard.as_mut().expect("it is open");

        let mut pages_left = DISCARD_PAGES_MAX;
        for _ in 0..DISCARD_CALLS_MAX {
            let Some(run) = space.spare.take_last(pages_left) else { break };
            pages_left -= run.end - run.start;
            space.holes.insert(run.clone());
            if let Some(end) = space.holes.take_run_until(space.end) {
                space.end = end;
                self.storage.truncate(self.offset_of(end));
            } else {
                self.storage.discard(self.offset_of(run.start)..self.offset_of(run.end));
            }
            if pages_left == 0 {
                break;
            }
        }

        self.publish(space);
        space.spare.count() > 0
    }

    fn offset_of(&self, page: u32) -> u64 {
        u64::from(page) * self.page_bytes as u64
    }

    /// The error for a value without its hash in an intact page. It has changed in memory.
    pub(crate) fn changed_value(&self, revision: i64) -> io::Error {
        let text = format!("{}: revision {revision} has changed in memory", self.storage.name());
        io::Error::new(io::ErrorKind::InvalidData, text)
    }

    fn unreadable(&self, offset: u64, why: &dyn Display) -> io::Error {
        let text = format!("{} at byte {offset}: {why}", self.storage.name());
        io::Error::new(io::ErrorKind::InvalidData, text)
    }
}
