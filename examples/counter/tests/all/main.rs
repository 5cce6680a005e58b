//! The example, in the simulator and as real processes.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod sigkill;
mod simulated;
