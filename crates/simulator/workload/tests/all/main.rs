//! Simulations with the workloads of `driftless sim`.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod campaigns;
mod fixed_scenarios;
mod recordings;
mod slow_hosts;
mod store;
mod witnesses;
