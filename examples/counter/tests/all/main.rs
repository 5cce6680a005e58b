//! The example, in the simulator and as real processes.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

#[path = "../../../../crates/driftless/tests/all/support/ports.rs"]
mod ports;
mod sigkill;
mod simulated;
