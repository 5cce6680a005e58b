//! The tests of the package.

#![allow(clippy::unwrap_used)]

mod connections;
mod differential;
mod failover;
mod generator;
mod processes;
mod released;
mod scripts;
mod simulation;
mod support;
mod waiting;
