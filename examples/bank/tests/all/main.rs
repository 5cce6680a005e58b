//! The tests of the bank.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

#[path = "../../src/bank.rs"]
mod bank;
#[path = "../../src/dated.rs"]
mod dated;
mod processes;
mod refusals;
mod simulated;
mod without_cluster;
