//! Part of the library: a replicated service whose state is in SQLite.
//!
//! You write commands, a schema and one function: see [`SqlApp`]. [`Sqlite<YourApp>`](Sqlite) then takes the place of an
//! `App` in `driftless::Typed`, `driftless::Client` and `driftless_sim::simulate`.
//!
//! ```
//! use driftless::{LocalCluster, Typed};
//! use driftless_sqlite::{Context, Result, Sql, SqlApp, Sqlite};
//!
//! struct Guests;
//!
//! impl SqlApp for Guests {
//!     type Command = String;
//!     type Reply = i64;
//!
//!     const SCHEMA: &[&str] = &["CREATE TABLE guests (id INTEGER PRIMARY KEY, name TEXT UNIQUE)"];
//!
//!     fn apply(sql: &Sql, name: String, _: &mut Context<Self>) -> Result<i64> {
//!         let insert = "INSERT INTO guests (name) VALUES (?) RETURNING id";
//!         Ok(sql.query_row(insert, [name], |row| row.get(0))?)
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<()> {
//!     let cluster = LocalCluster::start(3, |_| Typed::<Sqlite<Guests>>::new())?;
//!     let guests = cluster.leader().await;
//!     assert_eq!(guests.call("Ada".into()).await?, 1);
//!
//!     let error = guests.call("Ada".into()).await.unwrap_err();
//!     assert_eq!(error.to_string(), "UNIQUE constraint failed: guests.name");
//!     Ok(())
//! }
//! ```
//!
//! **The guide**, `docs/library/sqlite.md` in the repository, leads to three processes, a new column and a backup.

// | file | job |
// |---|---|
// | `app.rs`, `program.rs` | the traits of an application, and its SQL functions |
// | `sql.rs`, `trouble.rs` | its statements, and the errors of the data and of the machine that they meet |
// | `authorizer.rs`, `functions.rs`, `math.rs`, `special.rs` | keep these statements deterministic |
// | `reset.rs`, `deferred.rs` | keep them independent of the start of a member, and of its batches |
// | `sqlite.rs`, `database.rs` | the state, and its boundary to `driftless-typed` |
// | `writer.rs`, `views.rs` | the transactions of batches, and those of reads |
// | `schema.rs`, `trial.rs`, `tokens.rs`, `catalogue.rs` | migrations, their trial on a copy, their comparison, and the objects of a schema |
// | `files.rs`, `wal.rs`, `full_disk.rs` | the files of a member, their syncs and their size |
// | `pages.rs`, `export.rs`, `contents.rs` | copies of the database for members and for operators, and the bytes by which members compare it |
// | `changes.rs`, `compared.rs` | the hash of the rows that a command writes, and the tables that count |
// | `arrivals.rs` | a database from another member, or from before the cluster |
// | `test_disk.rs` | power cuts in a simulation |

#![forbid(unsafe_code)]

mod app;
mod arrivals;
mod authorizer;
mod catalogue;
mod changes;
mod compared;
mod contents;
mod database;
mod deferred;
mod error;
mod export;
mod files;
mod full_disk;
mod functions;
mod math;
mod pages;
mod program;
#[cfg(test)]
mod reopening_tests;
mod reset;
mod schema;
mod special;
mod sql;
mod sqlite;
mod test_disk;
mod tokens;
mod trial;
mod trouble;
mod views;
mod wal;
mod writer;

pub use app::{Context, SqlApp, SqlEvents, SqlQueries};
pub use error::{Error, Result};
pub use program::Function;
pub use rusqlite;
pub use sql::Sql;
pub use sqlite::Sqlite;
