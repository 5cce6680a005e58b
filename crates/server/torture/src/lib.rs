//! Part of the server: `driftless torture`, which tests a cluster with real faults.
//!
//! This crate is internal: its items may change in any version.
//!
//! The command kills and pauses real processes with real disks at random, while clients read and write,
//! and checks the result.
//!
//! `nemesis.rs` injects the faults, and `reshape.rs` changes the membership instead. `load.rs` runs the
//! clients, `record.rs` keeps their results, and `checks.rs` checks them.

#![forbid(unsafe_code)]

mod checks;
mod clients;
mod error;
mod lease_record;
mod leases;
mod load;
mod nemesis;
pub mod process;
mod record;
mod reshape;
mod restarts;
mod run;
mod system;

pub use error::Error;
pub use run::{Options, run};

use std::time::Duration;

/// Receives the progress of a run as lines of text. An error ends the run.
pub type Output = fn(&str) -> std::io::Result<()>;

/// Entries that members keep behind a snapshot.
const CATCHUP_ENTRIES: u64 = 100;

/// How long a complete cluster may take to accept writes again.
const TIMEOUT: Duration = Duration::from_secs(30);
