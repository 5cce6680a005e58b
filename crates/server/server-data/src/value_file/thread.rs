//! The thread that evicts values, and returns the disk space of compacted ones.

use super::{Kind, ValueFile};
use driftless::machine::StateMachine;
use driftless_kv::{Reader, Store, ValueFileSize};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The interval of attempts after a failed write, and of checks of an idle file.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval of attempts while compacted values are released.
const EVACUATION_INTERVAL: Duration = Duration::from_millis(2);
/// A file keeps its spare pages for new values, unless they exceed both this size and the needed pages.
const SPARE_BYTES_MIN: u64 = 1 << 20;
/// It keeps none if the disk has less than this besides the space for a copy of the store. The log refuses writes a
/// little later.
const TIGHT_BYTES: u64 = 512 << 20;

/// The thread. It stops when this is dropped.
pub struct ValueThread {
    thread: Option<JoinHandle<()>>,
    is_stopped: Arc<AtomicBool>,
}

impl ValueThread {
    /// Lets `store` keep its values in the directory `files`, and `cache_bytes` of them in memory. The file is not
    /// touched until the node, which locks the directory, loads or applies something.
    pub fn start(store: &Store, files: &Path, cache_bytes: usize) -> io::Result<Self> {
        let (file, is_stopped) = (Arc::new(ValueFile::new(files, Kind::OfServer)), Arc::default());
        store.keep_values_in(Arc::<ValueFile>::clone(&file), cache_bytes);

        let (shared, stops, reader) = (Arc::clone(&file), Arc::clone(&is_stopped), store.reader());
        let thread = thread::Builder::new().name("values".into());
        let thread = thread.spawn(move || run(&shared, &reader, &stops))?;
        file.thread.get_or_init(|| thread.thread().clone());
        Ok(Self { thread: Some(thread), is_stopped })
    }
}

/// Waits for the thread, because the next owner of the directory uses the same file.
impl Drop for ValueThread {
    fn drop(&mut self) {
        self.is_stopped.store(true, Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

fn run(file: &ValueFile, reader: &Reader, is_stopped: &AtomicBool) {
    let mut returns_spare = false;
    while !is_stopped.load(Relaxed) {
        if reader.transfer_values() {
            continue;
        }

        // The kernel would write hundreds of megabytes at once, and delay the syncs of the log. An error ends the process.
        let began = Instant::now();
        let _ = reader.sync_values();

        reader.collect_free_pages();
        returns_spare = returns_spare || has_too_much_spare(reader);
        if returns_spare {
            returns_spare = reader.return_spare_pages();
            thread::sleep(began.elapsed().min(IDLE_INTERVAL));
        } else if file.has_failed.load(Relaxed) {
            // Every write of a client requests another attempt. A compaction frees space.
            let pause =
                if reader.is_evacuating() { EVACUATION_INTERVAL } else { IDLE_INTERVAL / 10 };
            thread::sleep(pause);
        } else {
            thread::park_timeout(IDLE_INTERVAL);
        }
    }
}

/// Under a steady load, the next values fill the spare pages. To return those would only fragment the file.
fn has_too_much_spare(reader: &Reader) -> bool {
    let ValueFileSize { needed, spare, .. } = reader.value_file_size();
    let is_tight = || reader.free_disk_bytes().is_some_and(|free| free < TIGHT_BYTES);
    spare > needed.max(SPARE_BYTES_MIN) || spare > 0 && is_tight()
}
