//! The algorithm, through its public interface.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod cluster;
mod interrupted_changes;
mod lasting_faults;
mod limits;
mod one_member;
mod rules;
mod stories;
mod thesis;
