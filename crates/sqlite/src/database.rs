//! The boundary to `driftless-typed`, which keeps the sessions and the timers.

use crate::app::{Context, SqlApp};
use crate::contents::{self, Contents};
use crate::files::{Aside, Durability, Files};
use crate::pages::Pages;
use crate::program::Program;
use crate::sql::Sql;
use crate::sqlite::{Role, Sqlite};
use crate::test_disk::SimulatedDisk;
use crate::wal::Frames;
use crate::writer::{Writer, check};
use crate::{arrivals, export, schema, tokens, trial};
use driftless_machine::Snapshot;
use driftless_typed::{
    Backend, Behaviour, Conditions, Database, ExportJob, InDatabase, Outcome, Syncer, TrialJob,
    VisitRow,
};
use driftless_typed::{CommandError, MemberError};
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

impl<D: SqlApp> Backend for Sqlite<D> {
    type Store = InDatabase<Self>;
}

impl<D: SqlApp> Sqlite<D> {
    const PROGRAM: Program = Program { schema: D::SCHEMA, functions: D::FUNCTIONS };

    /// Closes the database, lets `change` work on its files, and opens it.
    fn reopen(&mut self, change: fn(&Files) -> std::io::Result<()>) -> Result<(), MemberError> {
        let files = self.files()?.clone();
        self.role = Role::Closed(Sql::closed());
        let opened =
            change(&files).map_err(Into::into).and_then(|()| Writer::open(&files, Self::PROGRAM));
        let writer = opened.map_err(|error| format!("{}: {error}", files.database().display()))?;
        self.role = Role::Writer(Box::new(writer));
        Ok(())
    }
}

#[doc(hidden)]
impl<D: SqlApp> Database for Sqlite<D> {
    type TestDisk = SimulatedDisk;

    const MIGRATIONS: &[&str] = D::SCHEMA;

    fn digest_of(texts: &[&str]) -> u64 {
        tokens::digest_of(texts)
    }

    fn closed() -> Self {
        Self::new(Role::Closed(Sql::closed()), None)
    }

    fn open(&mut self, directory: Option<&Path>) -> Result<Option<Syncer>, MemberError> {
        schema::rehearse(Self::PROGRAM)?;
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

    fn clear(&mut self) -> Result<(), MemberError> {
        self.reopen(|files| {
            let aside = files.set_aside(Aside::WithoutPosition)?;
            log::warn!("the database has no position in the log, and is in {} until a snapshot replaces it", aside.display());
            Ok(())
        })
    }

    fn mark_as_damaged(&self) {
        self.files.iter().for_each(|files| files.mark_as_damaged());
    }

    fn rows(&self, visit: &mut VisitRow<'_>) -> Result<(), MemberError> {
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

    fn schema_version(&self) -> Option<u32> {
        self.version
    }

    fn begin(&mut self, behaviour: Behaviour) -> Result<(), MemberError> {
        self.writer_mut()?.begin(behaviour)
    }

    fn is_failure(reply: &D::Reply) -> bool {
        D::is_failure(reply)
    }

    fn migrate(&mut self, version: u32, conditions: Conditions) -> Result<(), MemberError> {
        self.writer_mut()?.migrate(version, conditions)
    }

    fn attempt_migrations(
        &mut self,
        texts: &[&str],
        conditions: Conditions,
    ) -> Result<Result<(), CommandError>, MemberError> {
        let result = self.writer_mut()?.attempt_migrations(texts, conditions)?;
        if let Err(why) = &result {
            log::warn!("an upgrade has stopped, and the previous version serves: {why}");
        }
        Ok(result)
    }

    fn execute(
        &mut self,
        command: D::Command,
        context: &mut Context<'_, D>,
        conditions: Conditions,
    ) -> Result<Outcome<Self>, MemberError> {
        let outcome = self.writer_mut()?.execute(
            conditions,
            |sql| D::apply(sql, command, context),
            D::is_failure,
        )?;
        if let (Err(why), Some(_)) = (&outcome, context.timer()) {
            log::warn!("the command of a timer has failed, and has no effect: {why}");
        }
        Ok(outcome)
    }

    fn hash_of_changes(&self) -> u64 {
        self.writer().map_or(0, |writer| writer.hash_of_changes)
    }

    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), MemberError> {
        self.writer()?.put(key, value)
    }

    fn commit(&mut self) -> Result<(), MemberError> {
        self.writer_mut()?.commit()
    }

    fn abort(&mut self, why: MemberError) -> Result<(), MemberError> {
        self.writer_mut()?.abort(why)
    }

    fn bytes(&self) -> Result<u64, MemberError> {
        let size = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
        self.own(|connection| connection.query_row(size, [], |row| row.get(0)))
            .map_err(|error| MemberError(error.to_string()))
    }

    fn export(&self) -> Result<ExportJob, MemberError> {
        let view = self.frozen_view()?;
        Ok(Box::new(move |key| {
            export::write(view, key).map_err(|error| MemberError(error.to_string()))
        }))
    }

    fn try_migrations(&self, conditions: Conditions) -> Result<TrialJob, MemberError> {
        let view = self.frozen_view()?;
        Ok(Box::new(move || {
            trial::run(view, Self::PROGRAM, conditions)
                .map_err(|error| MemberError(error.to_string()))
        }))
    }

    /// If no further connection can be opened, the writer's own serves the read.
    fn view(&self) -> Option<Self> {
        let writer = self.writer().ok().filter(|writer| !writer.is_starved_by_reads())?;
        let view = writer.views.begin(&writer.sql, false).ok()?;
        Some(Self::new(Role::View(view), self.files.clone()))
    }

    fn check_read(&self) -> Result<(), MemberError> {
        check(self, self.files()?)
    }

    fn snapshot(&self) -> Result<Box<dyn Snapshot>, MemberError> {
        let view = self.frozen_view()?;
        let pages =
            self.own(Frames::count).map_err(Into::into).and_then(|frames| Pages::of(view, frames));
        Ok(Box::new(pages.map_err(|error| MemberError(error.to_string()))?))
    }

    fn data_to_compare(&self) -> Result<Box<dyn Snapshot>, MemberError> {
        Ok(Box::new(Contents::of(self.frozen_view()?)))
    }

    fn fingerprint(&self) -> Result<u64, MemberError> {
        self.own(contents::fingerprint).map_err(|error| MemberError(error.to_string()))
    }

    fn receive(&self, snapshot: &mut dyn Read, emptied: &[u8]) -> Result<(), MemberError> {
        arrivals::receive(self.files()?, snapshot, emptied, Self::PROGRAM)
            .map_err(|error| format!("the snapshot cannot become the database: {error}").into())
    }

    fn install(&mut self) -> Result<(), MemberError> {
        self.reopen(Files::install)
    }

    fn check_file(file: &Path) -> Result<(), MemberError> {
        arrivals::check_existing(file, Self::PROGRAM)
            .map_err(|error| MemberError(error.to_string()))
    }
}
