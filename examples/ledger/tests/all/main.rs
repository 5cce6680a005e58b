//! The example, in the simulator and as a real process.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod disk;
#[path = "../../src/machine.rs"]
mod machine;
#[path = "../../../../crates/driftless/tests/all/support/ports.rs"]
mod ports;
mod process;
mod simulated;
