//! An application whose commands are SQL, and members with real files.

use driftless::{Builder, CallError, Handle, NodeId, StartError, Typed};
use driftless_harness::{Cluster, TIMEOUT};
use driftless_sqlite::rusqlite::types::Value;
use driftless_sqlite::{Context, Result, Sql, SqlApp, SqlEvents, SqlQueries, Sqlite};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

pub(crate) const SCHEMA: &str = "
    CREATE TABLE authors (name TEXT PRIMARY KEY, notes INTEGER DEFAULT 0) WITHOUT ROWID;
    CREATE TABLE notes (
        id INTEGER PRIMARY KEY AUTOINCREMENT,
        author TEXT REFERENCES authors ON DELETE CASCADE,
        text TEXT CHECK (text <> ''),
        token DEFAULT (hex(randomblob(4))),
        made_at DEFAULT CURRENT_TIMESTAMP
    );
    CREATE INDEX by_day ON notes (date(made_at));
    CREATE VIRTUAL TABLE search USING fts5 (text);
    CREATE TRIGGER noted AFTER INSERT ON notes BEGIN
        INSERT INTO search (rowid, text) VALUES (new.id, new.text);
        UPDATE authors SET notes = notes + 1 WHERE name = new.author;
    END;
    CREATE TABLE likes (author TEXT REFERENCES authors DEFERRABLE INITIALLY DEFERRED);
    CREATE VIRTUAL TABLE places USING rtree (id, west, east);
    CREATE TABLE numbers (number UNIQUE, padding);";

/// The variants of the program.
pub(crate) const FIRST: usize = 0;
pub(crate) const REBUILT: usize = 1;
pub(crate) const FAILING: usize = 2;
pub(crate) const EDITED: usize = 3;
pub(crate) const MISSPELT: usize = 4;
pub(crate) const WITH_TIMESTAMP: usize = 5;
pub(crate) const WITH_TIME: usize = 6;
pub(crate) const STALE_INDEX: usize = 7;
pub(crate) const VIRTUAL_COLUMN: usize = 8;
/// The migration of `FAILING` in another layout.
pub(crate) const REFORMATTED: usize = 9;

const SCHEMAS: [&[&str]; 10] = [
    &[SCHEMA],
    &[
        SCHEMA,
        "PRAGMA foreign_keys = OFF;
         BEGIN;
         DROP TRIGGER noted;
         CREATE TABLE new (name TEXT PRIMARY KEY, notes INTEGER DEFAULT 0, key) WITHOUT ROWID;
         INSERT INTO new SELECT name, notes, random() FROM authors;
         DROP TABLE authors;
         ALTER TABLE new RENAME TO authors;
         COMMIT;",
    ],
    &[SCHEMA, "DELETE FROM numbers; CREATE UNIQUE INDEX one_each ON notes (author)"],
    &["CREATE TABLE numbers (number)"],
    &[SCHEMA, "ALTER TABLE nots ADD COLUMN title"],
    &[SCHEMA, "CREATE INDEX recent ON notes (id) WHERE made_at > CURRENT_TIMESTAMP"],
    &[SCHEMA, "CREATE INDEX expired ON numbers (padding) WHERE number < unixepoch()"],
    // It lacks a trigger for updates.
    &[
        SCHEMA,
        "CREATE VIRTUAL TABLE words USING fts5 (padding, content = numbers);
         CREATE TRIGGER indexed AFTER INSERT ON numbers BEGIN
             INSERT INTO words (rowid, padding) VALUES (new.rowid, new.padding);
         END;
         CREATE TRIGGER unindexed AFTER DELETE ON numbers BEGIN
             INSERT INTO words (words, rowid, padding) VALUES ('delete', old.rowid, old.padding);
         END",
    ],
    &[
        SCHEMA,
        "INSERT INTO numbers VALUES (1, 'no JSON'); ALTER TABLE numbers ADD COLUMN title AS (padding ->> 'title')",
    ],
    &[
        SCHEMA,
        "DELETE FROM numbers;\r\n-- One note for each author.\r\nCREATE UNIQUE INDEX one_each ON notes(author)",
    ],
];

pub(crate) struct Notes<const VARIANT: usize = FIRST>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    Run(String),
    /// Runs a statement, and ignores its error.
    Try(String),
    /// Runs a statement, and outputs the number of changed rows.
    Count(String),
    Emit(u64),
    /// Makes the reply a failure.
    Refuse,
    After(Duration, Vec<Step>),
    CancelTimer(driftless::TimerId),
}

impl<const VARIANT: usize> SqlApp for Notes<VARIANT> {
    type Command = Vec<Step>;
    /// The rows of the statements, and the last timer that was set.
    type Reply = (String, Option<driftless::TimerId>);

    const SCHEMA: &[&str] = SCHEMAS[VARIANT];

    fn apply(sql: &Sql, steps: Vec<Step>, context: &mut Context<Self>) -> Result<Self::Reply> {
        let (mut output, mut timer) = (String::new(), None);
        for step in steps {
            match step {
                Step::Run(statement) => output += &rows(sql, &statement)?,
                Step::Count(statement) => output += &sql.execute(&statement, [])?.to_string(),
                Step::Try(statement) => _ = rows(sql, &statement),
                Step::Refuse => output.insert_str(0, "refused: "),
                Step::Emit(event) => context.emit("events", &event),
                Step::After(delay, steps) => timer = Some(context.after(delay, steps)),
                Step::CancelTimer(timer) => _ = context.cancel(timer),
            }
        }
        Ok((output, timer))
    }

    fn is_failure((output, _): &Self::Reply) -> bool {
        output.starts_with("refused")
    }

    fn frees_space(steps: &Vec<Step>) -> bool {
        matches!(&steps[..], [Step::Run(statement)] if statement.starts_with("DELETE"))
    }
}

impl<const VARIANT: usize> SqlQueries for Notes<VARIANT> {
    type Query = String;
    type Answer = String;

    fn query(sql: &Sql, statement: String) -> Result<String> {
        rows(sql, &statement)
    }
}

impl<const VARIANT: usize> SqlEvents for Notes<VARIANT> {
    type Event = u64;
}

/// All values of a statement, separated by spaces.
pub(crate) fn rows(sql: &Sql, statement: &str) -> Result<String> {
    let text = |value| match value {
        Value::Integer(number) => number.to_string(),
        Value::Text(text) => text,
        other => format!("{other:?}"),
    };
    let rows = sql.query_all(statement, [], |row| {
        (0..row.as_ref().column_count())
            .map(|column| row.get(column).map(text))
            .collect::<std::result::Result<Vec<_>, _>>()
    })?;
    Ok(rows.concat().join(" "))
}

pub(crate) type Machine<const VARIANT: usize = FIRST> = Typed<Sqlite<Notes<VARIANT>>>;
pub(crate) type Member<const VARIANT: usize = FIRST> = Handle<Machine<VARIANT>>;

/// The statements of `script`, which semicolons separate, as one command.
pub(crate) fn steps(script: &str) -> Vec<Step> {
    script.split(';').map(|statement| Step::Run(statement.into())).collect()
}

pub(crate) async fn run<const V: usize>(
    member: &Member<V>,
    script: &str,
) -> std::result::Result<String, CallError> {
    member.with_timeout(TIMEOUT).call(steps(script)).await.map(|(output, _)| output)
}

pub(crate) async fn read<const V: usize>(member: &Member<V>, statement: &str) -> String {
    member.with_timeout(TIMEOUT).read(|sql| rows(sql, statement)).await.unwrap().unwrap()
}

/// All data of the application, with its row IDs, as a member or a plain connection has it.
pub(crate) const EVERYTHING: &str = "
    SELECT (SELECT group_concat(sql) FROM (SELECT sql FROM sqlite_schema ORDER BY name)),
        (SELECT group_concat(name || notes) FROM authors),
        (SELECT group_concat(id || author || text || token || made_at) FROM notes),
        (SELECT group_concat(name || seq) FROM sqlite_sequence),
        (SELECT group_concat(rowid) FROM search WHERE search MATCH 'raft'),
        (SELECT total(rowid * number) || ' ' || total(length(padding)) FROM numbers)";

/// Fills each table, and leaves gaps in the row IDs and at the end of the sequence.
pub(crate) async fn fill<const V: usize>(member: &Member<V>) {
    run(
        member,
        "INSERT INTO authors (name) VALUES ('ada'), ('bo'); INSERT INTO places VALUES (1, 2, 3)",
    )
    .await
    .unwrap();
    for number in 0..40 {
        let (author, word) = (["ada", "bo"][number % 2], ["raft", "boat", "ship"][number % 3]);
        let script = format!(
            "INSERT INTO notes (author, text) VALUES ('{author}', 'a {word} {number}');
             INSERT INTO numbers VALUES ({number}, randomblob(3000))"
        );
        run(member, &script).await.unwrap();
    }
    run(member, "DELETE FROM notes WHERE id % 5 = 0; DELETE FROM numbers WHERE number % 7 = 0")
        .await
        .unwrap();
}

/// A member that keeps only a few entries.
pub(crate) fn builder<const V: usize>(cluster: &Cluster, id: usize) -> Builder<Machine<V>> {
    Builder::new(NodeId(id as u64), "notes", cluster.data_dir(id), Machine::with_queries())
        .members(cluster.peers().split(','))
        .listen_for_clients(cluster.member(id).client_address.as_str())
        .election_timeout(Duration::from_millis(400))
        .snapshot_every_entries(20)
        .retained_entries(5)
        .readmit_lost_disks()
}

pub(crate) fn start<const V: usize>(cluster: &Cluster, id: usize) -> Member<V> {
    builder(cluster, id).start().unwrap().handle()
}

/// Why a member does not start.
pub(crate) fn refusal<const V: usize>(builder: Builder<Machine<V>>) -> String {
    builder.start().map(drop).as_ref().map_err(StartError::to_string).unwrap_err()
}

/// Why a member has stopped by itself.
pub(crate) async fn failure<const V: usize>(member: &Member<V>) -> String {
    tokio::time::timeout(TIMEOUT, member.ended())
        .await
        .expect("the member stops")
        .unwrap_err()
        .to_string()
}

pub(crate) fn database(cluster: &Cluster, id: usize) -> PathBuf {
    cluster.data_dir(id).join("state/database.sqlite")
}
