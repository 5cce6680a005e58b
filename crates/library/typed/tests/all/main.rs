//! The typed state machine through the byte interface, without a cluster.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod budget;
mod formats;
mod snapshots;
mod streams;
mod support;
mod tester;
mod ticks;
mod values;
mod versions;
