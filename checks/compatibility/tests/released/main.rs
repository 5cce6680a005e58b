//! A program for the release at commit 117c33d. Its files compile there as they stand here.
//!
//! It names every field of the structs that a program can build, and every variant of the
//! enums that it can match completely: a new field or variant there breaks programs.

#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]
#![allow(deprecated, reason = "released names remain")]

mod embedded;
mod in_memory;
mod journal;
mod literals;
mod matches;
mod simulated;
mod store;

use std::time::Duration;
use tokio::time::Instant;

/// A deadline that only a failure reaches.
fn soon() -> Instant {
    Instant::now() + Duration::from_secs(30)
}
