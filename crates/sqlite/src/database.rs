//! The boundary to `driftless-typed`, which keeps the sessions and the timers.

use crate::app::{Context, SqlApp};
use crate::contents::{self, Contents};
use crate::files::{Durability, Files};
use crate::pages::Pages;
use crate::sql::Sql;
use crate::sqlite::{Role, Sqlite};
use crate::test_disk::SimulatedDisk;
use crate::wal::Frames;
use crate::writer::{Writer, check};
use crate::{arrivals, schema};
use driftless_machine::Snapshot;
use driftless_typed::{Backend, Conditions, Database, InDatabase, Outcome, Syncer, VisitRow};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

impl<D: SqlApp> Backend for Sqlite<D> {
    type Store = InDatabase<Self>;
}

impl<D: SqlApp> Sqlite<D> {
    /// Closes the database, lets `change` work on its files, and opens it.
    fn reopen(&mut self, change: fn(&Files) -> std::io::Result<()>) -> Result<(), String> {
        let files = self.files()?.clone();
        self.role = Role::Closed(Sql::closed());
        let opened =
            change(&files).map_err(Into::into).and_then(|()| Writer::open(&files, D::SCHEMA));
        let writer = opened.map_err(|error| format!("{}: {error}", files.database().display()))?;
        self.role = Role::Writer(Box::new(writer));
        Ok(())
    }
}

#[doc(hidden)]
impl<D: SqlApp> Database for Sqlite<D> {
    type TestDisk = SimulatedDisk;

    fn closed() -> Self {
        Self::new(Role::Closed(Sql::closed()), None)
    }

    fn open(&mut self, directory: Option<&Path>) -> Result<Option<Syncer>, String> {
        schema::rehearse(D::SCHEMA)?;
        if self.files.is_none() {
            let files =
                directory.map_or_else(|| Files::temporary(Durability::None), Files::in_directory);
            self.use_files(files.map_err(|error| format!("the database gets no folder: {error}"))?);
        }
        self.reopen(|_| Ok(()))?;

        let files = self.files()?.clone();
        let is_durable = !matches!(files.durability, Durability::None);
        Ok(is_durable.then(|| Arc::new(move || files.sync()) as Syncer))
    }

    fn clear(&mut self) -> Result<(), String> {
        self.reopen(Files::remove_database)
    }

    fn mark_as_damaged(&self) {
        self.files.iter().for_each(|files| files.mark_as_damaged());
    }

    fn rows(&self, visit: &mut VisitRow<'_>) -> Result<(), String> {
        let visited = self.own(|connection| {
            let mut statement =
                connection.prepare("SELECT key, value FROM _driftless ORDER BY key")?;
            let mut rows = statement.query([])?;
            while let Some(row) = rows.next()? {
                let bytes = |column| row.get_ref(column).map(|it| it.as_blob().unwrap_or_default());
                if let Err(why) = visit(bytes(0)?, bytes(1)?) {
                    return Ok(Err(why));
                }
            }
            Ok(Ok(()))
        });
        self.writer()?.checked(visited)?
    }

    fn has_schema(&self) -> bool {
        self.version.is_some()
    }

    fn begin(&mut self) -> Result<(), String> {
        self.writer_mut()?.begin()
    }

    fn migrate(&mut self, version: u32, conditions: Conditions) -> Result<(), String> {
        self.writer_mut()?.migrate(version, conditions)
    }

    fn execute(
        &mut self,
        command: D::Command,
        context: &mut Context<'_, D>,
        conditions: Conditions,
    ) -> Result<Outcome<Self>, String> {
        let outcome =
            self.writer_mut()?.execute(conditions, |sql| D::apply(sql, command, context))?;
        if let (Err(why), Some(_)) = (&outcome, context.timer()) {
            log::warn!("the command of a timer has failed, and has no effect: {why}");
        }
        Ok(outcome)
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        self.writer()?.put(key, value)
    }

    fn commit(&mut self) -> Result<(), String> {
        self.writer_mut()?.commit()
    }

    fn abort(&mut self) -> bool {
        self.writer_mut().is_ok_and(Writer::abort)
    }

    /// If no further connection can be opened, the writer's own serves the read.
    fn view(&self) -> Option<Self> {
        let writer = self.writer().ok().filter(|writer| !writer.is_starved_by_reads())?;
        let view = writer.views.begin(&writer.sql, false).ok()?;
        Some(Self::new(Role::View(view), self.files.clone()))
    }

    fn check_read(&self) -> Result<(), String> {
        check(self, self.files()?)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot>, String> {
        let view = self.frozen_view()?;
        let pages =
            self.own(Frames::count).map_err(Into::into).and_then(|frames| Pages::of(view, frames));
        Ok(Box::new(pages.map_err(|error| error.to_string())?))
    }

    fn data_to_compare(&self) -> Result<Box<dyn Snapshot>, String> {
        Ok(Box::new(Contents::of(self.frozen_view()?)))
    }

    fn fingerprint(&self) -> Result<u64, String> {
        self.own(contents::fingerprint).map_err(|error| error.to_string())
    }

    fn receive(&self, snapshot: &mut dyn Read, emptied: &[u8]) -> Result<(), String> {
        arrivals::receive(self.files()?, snapshot, emptied, D::SCHEMA)
            .map_err(|error| format!("the snapshot cannot become the database: {error}"))
    }

    fn install(&mut self) -> Result<(), String> {
        self.reopen(Files::install)
    }

    fn check_file(file: &Path) -> Result<(), String> {
        arrivals::check_existing(file, D::SCHEMA).map_err(|error| error.to_string())
    }
}
