//! The temporary file for values that the store evicts from memory, and the thread that writes it.
//!
//! The file has no name and is never synced: the log and the snapshots are the durable state. The
//! kernel caches it as long as there is free memory.

mod extent;
mod free_space;
mod system;
#[cfg(test)]
mod tests;

use driftless::machine::StateMachine;
use driftless_kv::{Reader, Store, StoredValues, ValueStorage};
use extent::Extent;
use free_space::FreeSpace;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// The file leaves this much disk space to the log, and twice its own size to snapshots.
const KEEP_FREE_BYTES: u64 = 1 << 30;
/// The interval of attempts after a failed write, and of checks of an idle file.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of attempts while compacted values are released.
const EVACUATION_INTERVAL: Duration = Duration::from_millis(2);
/// The kernel would write hundreds of megabytes at once, and delay the syncs of the log. So about a
/// MiB is written back in each interval, after a delay that keeps this out of a restart.
const WRITE_BACK_BYTES: u64 = 768 << 10;
const WRITE_BACK_INTERVAL: Duration = Duration::from_millis(20);
const WRITE_BACK_DELAY: Duration = Duration::from_secs(2);
/// Older ranges are left to the kernel, which begins to write them after 30 seconds.
const WRITE_BACK_AGE_MAX: Duration = Duration::from_secs(25);

/// The values of a snapshot are loaded this long after its keys. Until then, the cores apply the log.
const LOAD_DELAY: Duration = Duration::from_secs(1);

/// The thread that evicts values. It stops when this is dropped.
pub struct Evictor(Arc<ValueFile>);

impl Evictor {
    /// Lets `store` keep `cache_bytes` of values in memory, and the others in `directory`.
    pub fn start(store: &Store, directory: &Path, cache_bytes: usize) -> io::Result<Self> {
        let file = Arc::new(ValueFile::new(directory, KEEP_FREE_BYTES));
        let (shared, reader) = (Arc::clone(&file), store.reader());
        let thread =
            thread::Builder::new().name("values".into()).spawn(move || shared.run(&reader))?;
        file.thread.get_or_init(|| thread.thread().clone());
        store.evict_values_to(file.clone(), cache_bytes);
        Ok(Self(file))
    }

    /// Leaves the values of a restored snapshot in its file until the result is dropped.
    pub fn postpone_loading(&self) -> PostponedLoading {
        self.0.is_loading_postponed.store(true, Relaxed);
        PostponedLoading(Arc::clone(&self.0))
    }
}

/// See [`Evictor::postpone_loading`].
#[must_use]
pub struct PostponedLoading(Arc<ValueFile>);

impl Drop for PostponedLoading {
    fn drop(&mut self) {
        self.0.is_loading_postponed.store(false, Relaxed);
    }
}

impl Drop for Evictor {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
        self.0.request_transfer();
    }
}

/// A file in `directory` without a thread, for an owner that moves the values itself.
pub fn without_thread(directory: &Path) -> Arc<dyn ValueStorage> {
    Arc::new(ValueFile::new(directory, 0))
}

struct ValueFile {
    directory: PathBuf,
    keep_free_bytes: u64,
    /// Created by the first write, so small stores have none.
    open: OnceLock<Arc<OpenFile>>,
    space: Mutex<FreeSpace>,
    /// The ranges that are not written back, and when they were written.
    dirty: Mutex<VecDeque<(Instant, Range<u64>)>>,
    /// When the store asked to load the values of a snapshot, until all are loaded.
    load_requested: Mutex<Option<Instant>>,
    is_loading_postponed: AtomicBool,
    thread: OnceLock<Thread>,
    has_failed: AtomicBool,
    is_stopped: AtomicBool,
}

/// The part that extents share.
struct OpenFile {
    file: File,
    /// The ranges of dropped extents. Any thread drops extents, so this takes no system call.
    released: Mutex<Vec<Range<u64>>>,
}

impl ValueFile {
    fn new(directory: &Path, keep_free_bytes: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            keep_free_bytes,
            open: OnceLock::new(),
            space: Mutex::default(),
            dirty: Mutex::default(),
            load_requested: Mutex::default(),
            is_loading_postponed: AtomicBool::new(false),
            thread: OnceLock::new(),
            has_failed: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        }
    }

    fn run(&self, reader: &Reader) {
        let mut maintained = Instant::now();
        while !self.is_stopped.load(Relaxed) {
            if maintained.elapsed() >= WRITE_BACK_INTERVAL {
                self.reclaim();
                self.write_back();
                maintained = Instant::now();
            }
            if reader.transfer_values() || self.load_values(reader) {
                continue;
            }
            if self.has_failed.load(Relaxed) {
                // Every write of a client requests another attempt. A compaction frees space.
                let frees_space = reader.is_evacuating();
                thread::sleep(if frees_space { EVACUATION_INTERVAL } else { IDLE_INTERVAL });
            } else {
                let is_idle = self.dirty.lock().is_empty() && self.load_requested.lock().is_none();
                thread::park_timeout(if is_idle { IDLE_INTERVAL } else { WRITE_BACK_INTERVAL });
            }
        }
    }

    /// Loads some values of a snapshot, if that is due. Returns whether there may be more.
    fn load_values(&self, reader: &Reader) -> bool {
        if self.is_loading_postponed.load(Relaxed) {
            return false;
        }
        let due = self.load_requested.lock().take_if(|at| at.elapsed() >= LOAD_DELAY);
        let Some(requested) = due.filter(|_| reader.load_values()) else { return false };
        self.load_requested.lock().get_or_insert(requested);
        true
    }

    fn try_write(&self, values: &[u8]) -> io::Result<Extent> {
        let disk = rustix::fs::statvfs(&self.directory)?;
        let needed = self.keep_free_bytes.saturating_add(2 * self.space.lock().used_bytes());
        // A file system that reports no size has no known limit.
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < needed {
            return Err(io::Error::other(format!("less than {} MiB are free", needed >> 20)));
        }
        let open = if let Some(open) = self.open.get() {
            open
        } else {
            let file = tempfile::tempfile_in(&self.directory)?;
            self.open.get_or_init(|| Arc::new(OpenFile { file, released: Mutex::default() }))
        };
        let range = self.space.lock().allocate(values.len() as u64);
        // It releases the range if the write fails.
        let extent = Extent::new(Arc::clone(open), range.clone(), values);
        open.file.write_all_at(values, range.start)?;
        self.dirty.lock().push_back((Instant::now(), range));
        Ok(extent)
    }

    /// Returns the space of dropped extents to the file system, and makes their ranges reusable.
    fn reclaim(&self) {
        let Some(open) = self.open.get() else { return };
        let released = std::mem::take(&mut *open.released.lock());
        for range in released {
            system::discard(&open.file, &range);
            self.space.lock().release(range);
        }
    }

    fn write_back(&self) {
        let Some(open) = self.open.get() else { return };
        let take_due = || {
            let mut dirty = self.dirty.lock();
            (dirty.front()?.0.elapsed() >= WRITE_BACK_DELAY).then(|| dirty.pop_front())?
        };
        let mut bytes = 0;
        while bytes < WRITE_BACK_BYTES
            && let Some((written, range)) = take_due()
        {
            if written.elapsed() < WRITE_BACK_AGE_MAX {
                system::start_write_back(&open.file, &range);
                bytes += range.end - range.start;
            }
        }
    }
}

impl ValueStorage for ValueFile {
    fn write(&self, values: &[u8]) -> Option<Arc<dyn StoredValues>> {
        if self.thread.get().is_none() {
            self.reclaim();
        }
        let written = self.try_write(values);
        let had_failed = self.has_failed.swap(written.is_err(), Relaxed);
        if !had_failed && let Err(error) = &written {
            log::warn!(
                "more values than --value-cache-bytes stay in memory, because they cannot be \
                 written to {}: {error}",
                self.directory.display()
            );
        }
        Some(Arc::new(written.ok()?))
    }

    fn request_load(&self) {
        *self.load_requested.lock() = Some(Instant::now());
        self.request_transfer();
    }

    fn snapshot_lost(&self, error: io::Error) -> ! {
        log::error!(
            "this member stops, because it cannot read a value from its snapshot: {error}. Check \
             the disk of the data directory, and restart the member"
        );
        std::process::exit(1)
    }

    fn request_transfer(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}
