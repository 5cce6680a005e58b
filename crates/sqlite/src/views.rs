//! Views: read transactions, which keep one state of the database while further batches are applied.

use crate::files::Files;
use crate::math;
use crate::program::Program;
use crate::sql::Sql;
use parking_lot::Mutex;
use rusqlite::{OpenFlags, Result};
use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Further connections are closed after their read.
const IDLE_CONNECTIONS_MAX: usize = 8;

/// The source of the views of one database file.
pub(crate) struct Views {
    /// `None` once the writer has closed the database.
    idle: Mutex<Option<Vec<Sql>>>,
    /// Counts the changes of the statistics, which an open connection would not see.
    generation: AtomicUsize,
    /// The number of views for copies and comparisons.
    frozen: AtomicUsize,
    /// Closing any descriptor of this file would release the locks of all connections in the process. So there is
    /// only one, which outlives them.
    pub(crate) database: Arc<File>,
    files: Arc<Files>,
    program: Program,
}

pub(crate) struct View {
    /// `None` while it is dropped.
    sql: Option<Sql>,
    is_frozen: bool,
    generation: usize,
    views: Arc<Views>,
}

impl Views {
    pub(crate) fn new(files: Arc<Files>, database: File, program: Program) -> Arc<Self> {
        let idle = Mutex::new(Some(Vec::new()));
        let (generation, frozen) = Default::default();
        Arc::new(Self { idle, generation, frozen, database: Arc::new(database), files, program })
    }

    fn connect(&self) -> Result<Sql> {
        let connection = self.files.connect(OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        math::add(&connection)?;
        self.program.add_functions(&connection, 0..=self.program.version())?;
        Sql::reading(connection)
    }

    /// Lets further views use new connections.
    pub(crate) fn renew_connections(&self) {
        let mut idle = self.idle.lock();
        self.generation.fetch_add(1, Relaxed);
        idle.iter_mut().for_each(Vec::clear);
    }

    /// A view of what `writer` has committed. It `is_frozen` for a copy or a comparison.
    pub(crate) fn begin(self: &Arc<Self>, writer: &Sql, is_frozen: bool) -> Result<View> {
        let idle = self.idle.lock().as_mut().and_then(Vec::pop);
        let mut sql = idle.map_or_else(|| self.connect(), Ok)?;
        sql.version = writer.version;

        // The transaction begins only with its first read.
        sql.execute_own("/* own */ BEGIN", [])?;
        sql.execute_own("/* own */ SELECT 1 FROM _driftless_schema WHERE 0", [])?;
        self.frozen.fetch_add(is_frozen.into(), Relaxed);
        Ok(View {
            sql: Some(sql),
            is_frozen,
            generation: self.generation.load(Relaxed),
            views: self.clone(),
        })
    }

    pub(crate) fn has_frozen(&self) -> bool {
        self.frozen.load(Relaxed) > 0
    }

    pub(crate) fn close(&self) {
        *self.idle.lock() = None;
    }
}

impl View {
    pub(crate) fn sql(&self) -> &Sql {
        self.sql.as_ref().expect("it is not dropped yet")
    }

    pub(crate) fn files(&self) -> &Files {
        &self.views.files
    }

    pub(crate) fn database(&self) -> &File {
        &self.views.database
    }
}

impl Drop for View {
    fn drop(&mut self) {
        self.views.frozen.fetch_sub(self.is_frozen.into(), Relaxed);
        if let Some(sql) = self.sql.take()
            && sql.trouble().is_none()
            && sql.execute_own("/* own */ COMMIT", []).is_ok()
            && let Some(idle) = &mut *self.views.idle.lock()
            && self.generation == self.views.generation.load(Relaxed)
            && idle.len() < IDLE_CONNECTIONS_MAX
        {
            idle.push(sql);
        }
    }
}
