//! The tests of applications in SQLite. `examples/bank` has those with processes.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod commands;
mod files;
mod migrations;
mod released;
mod simulated;
mod small_disk;
mod support;
