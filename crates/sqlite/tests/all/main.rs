//! The tests of applications in SQLite. `examples/bank` has those with processes.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod commands;
mod data_errors;
mod files;
mod migrations;
mod ordinary_sql;
mod outcomes;
mod queries;
mod released;
mod simulated;
mod small_disk;
mod support;
