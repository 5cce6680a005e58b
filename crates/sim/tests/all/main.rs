//! Simulations of whole clusters.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod allowances;
mod changed_programs;
mod chosen_seeds;
mod distance;
mod drawn;
mod hosts;
mod joining;
mod majority;
mod mutations;
mod neighbours;
mod outages;
mod outcomes;
mod scenarios;
mod simulations;
mod slow_applies;
mod snapshot_turns;
mod support;
mod typed;
mod witnesses;
