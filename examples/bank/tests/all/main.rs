//! The tests of the bank.

#[path = "../../src/bank.rs"]
mod bank;
#[path = "../../src/dated.rs"]
mod dated;
mod processes;
mod simulated;
