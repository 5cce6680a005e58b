//! The measurements of a member: counters, the heaviest load, the access log, and the text of `/metrics`.

mod access_log;
mod call_counters;
mod call_timer;
mod client;
mod counters;
mod exposition;
mod health_checks;
mod load;
mod outcomes;
mod phases;
mod slow_requests;

pub(crate) use access_log::AccessLog;
pub(crate) use call_counters::CallTotals;
pub(crate) use call_timer::{CallTimer, ClientMeter, StreamMeter, Unsent};
pub(crate) use client::Client;
pub(crate) use counters::Count;
pub use counters::Metrics;
pub(crate) use exposition::{MemberCondition, OutOfSpace, render};
pub(crate) use load::{Label, Load};
pub(crate) use outcomes::{SERVICES, Tally};
pub(crate) use phases::{Phase, Waiting};
