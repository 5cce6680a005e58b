//! What is wrong with a cluster.
//!
//! Each member measures [`Facts`] about itself. An observer, which is a member or `driftless status`,
//! collects them as a list of [`Member`]s, and [`judge()`] derives the [`Verdict`]. There is no I/O and
//! no clock here. The JSON of these types is the page `/status` of a member.

#![forbid(unsafe_code)]

mod facts;
mod judge;
mod migration;
mod report;
mod verdict;

pub use facts::*;
pub use judge::{Refusal, duration, judge, judge_with, may_stop};
pub use migration::*;
pub use report::*;
pub use verdict::*;

#[doc(hidden)]
#[deprecated(note = "renamed to `StatusReport`")]
pub type Report = crate::StatusReport;
