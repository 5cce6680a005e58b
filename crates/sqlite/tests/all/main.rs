//! The tests of applications in SQLite. `examples/bank` has those with processes.

mod commands;
mod files;
mod migrations;
mod simulated;
mod small_disk;
mod support;
