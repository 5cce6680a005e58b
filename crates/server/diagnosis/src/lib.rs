//! Part of the server: the diagnosis of a cluster, from the facts that its members report.
//!
//! This crate is internal: its items may change in any version.
//!
//! Each member measures [`Facts`] about itself. An observer, which is a member or `driftless status`,
//! collects them as a list of [`Member`]s, and [`judge()`] derives the [`Verdict`]. There is no I/O and
//! no clock here. The JSON of these types is the page `/status` of a member.
//!
//! # Code map
//!
//! The state of the cluster follows from outcomes (`judge/quorum.rs`, `judge/symptoms.rs`), and the other
//! rules in `judge/` explain that state. During a migration, `judge/sides.rs` first sets aside the members
//! whose `Program` is not that of the majority. `diagnosis/` in `driftless-server` measures the facts.

#![forbid(unsafe_code)]

mod facts;
mod judge;
mod migration;
mod report;
mod verdict;

pub use facts::*;
pub use judge::{Refusal, duration, judge, may_stop};
pub use migration::{Program, Programs};
pub use report::*;
pub use verdict::*;
