//! The example, in the simulator and as a real process.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod disk;
#[path = "../../src/machine.rs"]
mod machine;
mod process;
mod simulated;
