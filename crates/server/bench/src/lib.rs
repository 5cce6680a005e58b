//! Part of the server: the load generator of `driftless bench`.
//!
//! This crate is internal: its items may change in any version.
//!
//! The load runs on one thread. It is either the [`kubernetes`] workload, or clients in a closed loop,
//! each of which sends its next request after the reply to the previous request. Unlike the command,
//! this package is optimised in every release build.

mod clients;
mod connection;
mod cpu;
pub mod kubernetes;
mod results;
mod snapshots;

pub use results::Results;
pub use snapshots::DuringSnapshots;

use driftless_etcd_client::{Connector, Endpoint};
use hdrhistogram::Histogram;
use std::pin::Pin;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The load that a benchmark generates.
pub struct Load {
    /// The connections are distributed over these members.
    pub endpoints: Vec<Endpoint>,
    /// Opens the connections.
    pub connector: Connector,
    /// The requests that each client sends.
    pub requests: Requests,
    /// The number of concurrent requests.
    pub clients: u32,
    /// The number of connections that the clients share.
    pub connections: u32,
    /// The size of each value.
    pub value_bytes: usize,
    /// The beginning of each key. Its number follows.
    pub key_prefix: String,
    /// The number of keys. Each request uses a random one.
    pub keys: u64,
    /// Whether every key is written once before the warm-up.
    pub writes_keys_first: bool,
    /// The time before the measurement.
    pub warmup: Duration,
    /// The time of the measurement.
    pub duration: Duration,
    /// The processes whose CPU time is measured.
    pub pids: Vec<u32>,
    /// Whether latencies during a snapshot are counted separately.
    pub separates_snapshots: bool,
}

impl Load {
    /// Whether it changes keys.
    pub fn writes(&self) -> bool {
        self.writes_keys_first || matches!(self.requests, Requests::Put | Requests::Mixed { .. })
    }
}

/// The type of requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Requests {
    /// Writes.
    Put,
    /// Linearizable reads.
    Get,
    /// Reads of the connected member's own state.
    GetSerializable,
    /// Linearizable reads and writes.
    Mixed {
        /// The share of reads.
        read_percent: u8,
    },
}

/// How far a benchmark has come.
#[expect(missing_docs, reason = "the names say it")]
pub enum Stage {
    Loading { written: u64 },
    Measuring { elapsed: Duration, answered: u64 },
}

/// Why a benchmark could not run.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum BenchError {
    #[error("it was stopped")]
    Stopped,
    #[error("{endpoint}: {reason}")]
    Unreachable { endpoint: Endpoint, reason: String },
    #[error("loading the keys: {0}")]
    Loading(String),
    #[error(
        "--pids: cannot read /proc/{0}/stat: {1}; does process {0} still run, and is this Linux?"
    )]
    NoProcess(u32, std::io::Error),
    #[error("--pids: /proc/{0}/stat has an unknown format")]
    UnknownFormat(u32),
}

/// Runs a benchmark on this thread, until its end or `stop`. Before it returns, it waits for the answers
/// to all requests, so that none of them writes a key later.
pub fn run(
    runtime: &Runtime,
    load: &Load,
    stop: Pin<Box<dyn Future<Output = ()> + '_>>,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<Results, BenchError> {
    until_stopped(runtime, stop, async |tasks| clients::measure(load, tasks, on_progress).await)
}

fn until_stopped<T>(
    runtime: &Runtime,
    stop: Pin<Box<dyn Future<Output = ()> + '_>>,
    measure: impl AsyncFnOnce(&mut clients::Tasks) -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    tokio::task::LocalSet::new().block_on(runtime, async {
        let mut tasks = clients::Tasks::default();
        let measured = tokio::select! {
            measured = measure(&mut tasks) => measured,
            () = stop => Err(BenchError::Stopped),
        };
        tasks.finish().await;
        measured
    })
}

const LATENCY_US_MAX: u64 = 60_000_000;

fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
        .expect("1 µs to 1 min to three digits is a valid range")
}
