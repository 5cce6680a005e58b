//! Keeps SQLite's write-ahead log (WAL) short, without long pauses of commands.
//!
//! A checkpoint of SQLite moves pages from the WAL to the database, and syncs both. A thread does most of that in
//! *passes*. The WAL begins again only if it is moved completely between two transactions, so the writer moves the rest.

use crate::files::Files;
use crate::sql::Sql;
use crate::trouble::{MachineFailure, Trouble, UnclearError};
use rusqlite::{Connection, OpenFlags, hooks};
use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The WAL is moved to the database from this size on.
const MOVED_FROM_BYTES: u64 = 32 << 20;
/// The size to which the file shrinks, after a copy or a comparison has let it grow.
const FILE_BYTES: u64 = 2 * MOVED_FROM_BYTES;
/// It shrinks by this much at a time, because commands wait for that.
const SHRINK_BYTES: u64 = 32 << 20;
/// The writer moves a rest of this size.
const REST_BYTES: u64 = 2 << 20;
/// It also moves the rest after this many passes, if it is faster than they are.
const PASSES_MAX: u32 = 6;
/// The pause after a pass that a reader or a full disk has stopped.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The numbers of frames in the WAL, each of which has one page.
#[derive(Clone, Copy)]
pub(crate) struct Frames {
    pub(crate) written: u64,
    /// Those that are in the database too.
    pub(crate) moved: u64,
}

impl Frames {
    /// Counts the frames, and moves none.
    pub(crate) fn count(connection: &Connection) -> rusqlite::Result<Self> {
        Self::after(connection, "PRAGMA wal_checkpoint(NOOP)")
    }

    /// Moves the frames that no reader needs in the WAL.
    pub(crate) fn move_to_database(connection: &Connection) -> rusqlite::Result<Self> {
        Self::after(connection, "PRAGMA wal_checkpoint(PASSIVE)")
    }

    /// While another process makes a checkpoint, both numbers are -1.
    fn after(connection: &Connection, pragma: &str) -> rusqlite::Result<Self> {
        connection.query_row(pragma, [], |row| {
            Ok(Self { written: row.get(1).unwrap_or(u64::MAX), moved: row.get(2).unwrap_or(0) })
        })
    }
}

/// The writer's side of the thread.
pub(crate) struct Wal {
    files: Arc<Files>,
    page_bytes: u64,
    /// The size of the WAL after the last commit, in frames.
    frames: Arc<AtomicU64>,
    /// `None` while it is dropped.
    thread: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
    /// For each pass, the frames that it has moved; `None` if it was stopped.
    results: mpsc::Receiver<Option<u64>>,
    is_passing: bool,
    /// The complete passes since the writer has last moved the rest.
    passes: u32,
    bytes: u64,
    is_file_too_large: bool,
}

impl Wal {
    /// Takes over the checkpoints of `writer`. `database` is the open file.
    pub(crate) fn start(
        files: Arc<Files>,
        database: Arc<File>,
        writer: &mut Connection,
    ) -> crate::error::Result<Self> {
        let frames = Arc::new(AtomicU64::new(0));
        let committed = frames.clone();
        writer.wal_hook(Some(move |_: &mut hooks::Wal, count| {
            committed.store(count as u64, Relaxed);
            Ok(())
        }))?;
        let page_bytes = writer.pragma_query_value(None, "page_size", |row| row.get(0))?;
        let (connection, own_files) =
            (files.connect(OpenFlags::SQLITE_OPEN_READ_WRITE)?, files.clone());
        let ((requests, requested), (report, results)) = (mpsc::channel(), mpsc::channel());
        let thread = thread::Builder::new().name("sqlite-wal".into()).spawn(move || {
            for () in requested {
                let moved = pass(&own_files, &connection, &database);
                if moved.is_none() {
                    // Otherwise the next complete pass would sync all of it at once, and delay the syncs of the log.
                    let _ = own_files.sync();
                    thread::sleep(RETRY_AFTER);
                }
                let _ = report.send(moved);
            }
        })?;
        let thread = Some((requests, thread));
        let is_file_too_large = files.wal_bytes() > FILE_BYTES;
        Ok(Self {
            files,
            page_bytes,
            frames,
            thread,
            results,
            is_passing: false,
            passes: 0,
            bytes: 0,
            is_file_too_large,
        })
    }

    /// Whether readers have kept the WAL from beginning again.
    pub(crate) fn is_overgrown(&self) -> bool {
        self.bytes > 2 * FILE_BYTES
    }

    /// To be called right after each commit of `writer`.
    pub(crate) fn after_commit(&mut self, writer: &Sql) {
        self.bytes = self.frames.load(Relaxed) * self.page_bytes;
        let moved = match self.results.try_recv() {
            Ok(moved) => moved,
            Err(_) if self.is_passing => return,
            Err(_) => None,
        };
        self.is_passing = false;
        self.passes = moved.map_or(0, |_| self.passes + 1);

        let rest_bytes = moved.map(|frames| self.bytes.saturating_sub(frames * self.page_bytes));
        let limit = if self.is_file_too_large { REST_BYTES } else { MOVED_FROM_BYTES };
        if rest_bytes.is_some_and(|bytes| bytes <= REST_BYTES) || self.passes >= PASSES_MAX {
            self.move_rest(writer);
        } else if self.bytes >= limit {
            self.is_passing =
                self.thread.as_ref().is_some_and(|(requests, _)| requests.send(()).is_ok());
        }
    }

    /// Moves all frames now, so that the next transaction begins the WAL again.
    fn move_rest(&mut self, writer: &Sql) {
        self.passes = 0;
        let shrunk_bytes = self.files.wal_bytes().saturating_sub(SHRINK_BYTES).max(FILE_BYTES);
        self.is_file_too_large = shrunk_bytes > FILE_BYTES;
        let _ = writer.own(|connection| {
            connection.pragma_update(None, "journal_size_limit", shrunk_bytes)?;
            Frames::move_to_database(connection)
        });
        note_failure(&self.files, writer.take_trouble());
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        if let Some((requests, thread)) = self.thread.take() {
            drop(requests);
            let _ = thread.join();
        }
    }
}

/// Returns the number of frames that are in the database, unless the pass was stopped.
fn pass(files: &Files, connection: &Connection, database: &File) -> Option<u64> {
    let frames = Frames::move_to_database(connection);
    let frames = frames.inspect_err(|error| note_failure(files, Trouble::of(error))).ok()?;

    // SQLite syncs the database only if no commit has come in between, which would leave that to the writer.
    if files.is_real() {
        database
            .sync_data()
            .inspect_err(|error: &io::Error| files.fail(MachineFailure::Other(error.to_string())))
            .ok()?;
    }
    (frames.moved == frames.written).then_some(frames.moved)
}

/// On a full disk, the pages stay in the WAL.
pub(crate) fn note_failure(files: &Files, trouble: Option<Trouble>) {
    if let Some(trouble) =
        trouble.filter(|trouble| !matches!(trouble, Trouble::Unclear(UnclearError::Full)))
    {
        files.fail(trouble);
    }
}
