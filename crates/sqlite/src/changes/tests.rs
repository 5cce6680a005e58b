//! Tests of `changes.rs`.

use crate::contents::fingerprint;
use crate::files::{Durability, Files};
use crate::program::Program;
use crate::writer::Writer;
use driftless_typed::{Behaviour, Conditions};
use std::collections::BTreeMap;

const SCHEMA: &[&str] = &[
    "CREATE TABLE plain (a UNIQUE, b, twice AS (a * 2));
     CREATE TABLE \"it's \"\"odd\"\"\" (a UNIQUE, b);
     CREATE TABLE keyed (a PRIMARY KEY, b, old) WITHOUT ROWID;
     CREATE VIRTUAL TABLE texts USING fts5 (a, b);
     CREATE VIRTUAL TABLE places USING rtree (id, a, b);
     INSERT INTO plain VALUES (1, 1), (2, 2);
     INSERT INTO keyed VALUES (1, 1, 0), (2, 2, 0);
     INSERT INTO texts VALUES (1, 1), (2, 2);
     INSERT INTO places VALUES (1, 1, 1), (2, 2, 2)",
    "ALTER TABLE keyed DROP COLUMN old; ALTER TABLE keyed ADD COLUMN c",
];

/// The hash of a command with these statements, whose errors it ignores, and a hash of the database after it.
fn hashes_after(schema: &'static [&'static str], script: &str) -> (u64, u64) {
    let files = Files::temporary(Durability::None).unwrap();
    let mut writer = Writer::open(&files, Program { schema, functions: &[] }).unwrap();
    writer.begin(Behaviour::Release03).unwrap();
    for version in 0..schema.len() as u32 {
        writer.migrate(version, Conditions::default()).unwrap();
    }

    let command = |sql: &crate::Sql| {
        for statement in script.split(';') {
            let _ = sql.execute(statement, []);
        }
        Ok(())
    };
    writer.execute(Conditions::default(), command, |()| false).unwrap().unwrap();
    (writer.hash_of_changes, writer.sql.own(fingerprint).unwrap())
}

#[test]
fn commands_that_leave_different_rows_have_different_hashes() {
    let mut scripts = vec![
        "SELECT 1".to_owned(),
        "INSERT INTO plain (rowid, a, b) VALUES (9, 3, 3)".to_owned(),
        "INSERT INTO \"it's \"\"odd\"\"\" (rowid, a, b) VALUES (3, 3, 3)".to_owned(),
        "UPDATE keyed SET c = 1".to_owned(),
        "UPDATE plain SET rowid = 7 WHERE a = 1".to_owned(),
        "INSERT OR FAIL INTO plain VALUES (8, 8), (1, 1)".to_owned(),
        "DELETE FROM plain".to_owned(),
        "DELETE FROM keyed".to_owned(),
    ];
    for table in ["plain", "keyed", "texts", "places"] {
        for value in ["3", "4", "4.5", "'5'", "x'36'"] {
            scripts.push(format!("INSERT INTO {table} (a, b) VALUES (3, {value})"));
            scripts.push(format!("UPDATE {table} SET b = {value} WHERE a = 1"));
        }
        scripts.extend([1, 2].map(|a| format!("DELETE FROM {table} WHERE a = {a}")));
    }

    let mut by_hash = BTreeMap::new();
    for script in &scripts {
        let (hash, rows) = hashes_after(SCHEMA, script);
        let (other_rows, other) = *by_hash.entry(hash).or_insert((rows, script));
        assert_eq!(rows, other_rows, "`{script}` and `{other}` have one hash");
    }
    assert!(by_hash.len() > 50, "only {} commands have changed rows", by_hash.len());
}

#[test]
fn the_order_of_the_writes_and_those_that_were_undone_do_not_count() {
    for table in ["plain", "keyed"] {
        for (one, other) in [
            (
                "UPDATE # SET b = 5 WHERE a = 1; DELETE FROM # WHERE a = 2",
                "DELETE FROM # WHERE a = 2; UPDATE # SET b = 5",
            ),
            (
                "INSERT INTO # (a, b) VALUES (3, 3)",
                "INSERT INTO # (a) VALUES (3); UPDATE # SET b = 3 WHERE a = 3",
            ),
            (
                "DELETE FROM # WHERE a = 2",
                "DELETE FROM # WHERE a = 2; DROP TABLE IF EXISTS missing",
            ),
            ("SELECT 1", "INSERT INTO # (a) VALUES (3); DELETE FROM # WHERE a = 3"),
            ("SELECT 1", "INSERT INTO # (a) VALUES (1); UPDATE # SET b = 0 WHERE a = 9"),
        ] {
            let [one, other] = [one, other].map(|it| it.replace('#', table));
            assert_eq!(hashes_after(SCHEMA, &one), hashes_after(SCHEMA, &other), "{other}");
        }
    }
}

#[test]
fn the_last_column_of_the_widest_table_counts() {
    for kind in ["", "WITHOUT ROWID"] {
        let columns: Vec<String> = (0..2_000).map(|number| format!("c{number}")).collect();
        let table = format!("CREATE TABLE wide ({}, PRIMARY KEY (c0)) {kind}", columns.join(", "));
        let schema = vec![&*table.leak()].leak();
        let [one, other] = [1, 2].map(|value| {
            hashes_after(schema, &format!("INSERT INTO wide (c0, c1999) VALUES (0, {value})")).0
        });
        assert_ne!(one, other, "{kind}");
    }
}
