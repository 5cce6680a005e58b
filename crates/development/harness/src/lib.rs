//! For development: runs members as child processes, for the tests and benchmarks of all packages.
//!
//! The harness reserves ports, passes etcd's options, reads output line by line, and waits for conditions.
//! An unexpected result is a panic, with the output of the process.

mod cluster;
mod ports;
mod process;
mod server;
mod stretch;
mod system;
mod wait;
mod watchdog;

pub use cluster::Cluster;
pub use ports::{reserve_address, reserve_port, reserve_ports};
pub use process::{Process, command};
pub use server::{READY, ServerMember, initial_cluster};
pub use stretch::{with_stretched_times, with_stretched_times_async};
pub use system::*;
pub use wait::{TIMEOUT, eventually, eventually_async, wait_until};
pub use watchdog::limit_test_time;

use std::io::Write as _;

/// Reports that this test, or a part of it, cannot run here. `.ci/run` collects these lines. The test
/// runner would hide the output of `eprintln!`.
pub fn report_skipped(why: &str) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let line = format!("SKIPPED: {test}: {why}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}
