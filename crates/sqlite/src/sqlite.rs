//! An application's database, as the state of a typed service.

use crate::files::Files;
use crate::sql::Sql;
use crate::views::View;
use crate::writer::Writer;
use driftless_typed::MemberError;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

const NOT_OPEN: &str = "the member has not opened its database";

/// The state of the [`SqlApp`](crate::SqlApp) `D`. Write `Sqlite<D>` wherever `driftless` takes an `App`.
///
/// `Handle::read` and the invariant of a simulation get this value, and call the methods of [`Sql`] on it. A member keeps
/// the database in the folder `state` of its data directory. In a `LocalCluster`, it uses a temporary directory.
pub struct Sqlite<D> {
    pub(crate) role: Role,
    /// Set once the folder is known.
    pub(crate) files: Option<Arc<Files>>,
    app: PhantomData<fn() -> D>,
}

pub(crate) enum Role {
    Closed(Sql),
    Writer(Box<Writer>),
    View(View),
}

impl<D> Deref for Sqlite<D> {
    type Target = Sql;

    fn deref(&self) -> &Sql {
        match &self.role {
            Role::Closed(sql) => sql,
            Role::Writer(writer) => &writer.sql,
            Role::View(view) => view.sql(),
        }
    }
}

impl<D> Drop for Sqlite<D> {
    fn drop(&mut self) {
        if let Role::Writer(writer) = &self.role {
            writer.tidy_up_at_close();
        }
    }
}

impl<D> fmt::Debug for Sqlite<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sqlite").field(&**self).finish()
    }
}

impl<D> Sqlite<D> {
    pub(crate) fn new(role: Role, files: Option<Arc<Files>>) -> Self {
        Self { role, files, app: PhantomData }
    }

    pub(crate) fn use_files(&mut self, files: Arc<Files>) {
        self.files = Some(files);
    }

    pub(crate) fn files(&self) -> Result<&Arc<Files>, &'static str> {
        self.files.as_ref().ok_or(NOT_OPEN)
    }

    pub(crate) fn writer(&self) -> Result<&Writer, &'static str> {
        if let Role::Writer(writer) = &self.role { Ok(writer) } else { Err(NOT_OPEN) }
    }

    pub(crate) fn writer_mut(&mut self) -> Result<&mut Writer, &'static str> {
        if let Role::Writer(writer) = &mut self.role { Ok(writer) } else { Err(NOT_OPEN) }
    }

    pub(crate) fn frozen_view(&self) -> Result<View, MemberError> {
        let writer = self.writer()?;
        writer.views.begin(&writer.sql, true).map_err(|error| MemberError(error.to_string()))
    }
}
