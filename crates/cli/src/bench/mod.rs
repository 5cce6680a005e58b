//! `driftless bench`: measures the speed of a cluster.

mod report;

use crate::client::{Endpoints, TlsArguments};
use crate::failure::Failure;
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use driftless_bench::{BenchError, Load, Requests, Stage};
use report::{BenchReport, Progress};
use std::time::Duration;

/// Measure the speed of a cluster
#[derive(Args)]
#[command(after_help = "\
One thread of this process creates all load, in a closed loop. On the same machine it competes
with the members for CPU time. The members' CPU time per operation (--pids) varies less than
the throughput.

Examples:
  driftless bench put --clients 256 --connections 32 --seconds 10
  driftless bench get --load --keyspace 10000
  driftless bench mixed --read-percent 95 --pids 4711,4712,4713 --json
  driftless bench put --load --keyspace 1000000 --value-size 1024 --seconds 60 \\
    --during-snapshots                   if members take snapshots meanwhile, see
                                         `driftless serve --help` for --snapshot-count")]
pub(crate) struct BenchArguments {
    /// The type of requests
    #[arg(value_enum)]
    workload: Workload,
    // Connections are distributed over the given members. If none is given, all connections go
    // to the first one.
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    tls: TlsArguments,
    /// Concurrent requests
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Connections [default: one for eight clients]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: Option<u32>,
    /// Size of each value in bytes
    #[arg(
        long,
        default_value_t = 256,
        value_name = "BYTES",
        value_parser = RangedU64ValueParser::<usize>::new().range(0..=VALUE_BYTES_MAX)
    )]
    value_size: usize,
    /// Number of keys; each request uses a random one
    #[arg(long, default_value_t = 100_000, value_name = "KEYS", value_parser = clap::value_parser!(u64).range(1..))]
    keyspace: u64,
    /// Duration of the measurement
    #[arg(long, default_value = "10", value_parser = crate::client::seconds)]
    seconds: Duration,
    /// Duration of the warm-up before it
    #[arg(long, default_value = "1", value_name = "SECONDS", value_parser = crate::client::seconds)]
    warmup: Duration,
    /// For `mixed`: percentage of reads
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u8).range(0..=100))]
    read_percent: u8,
    /// Write every key once first
    #[arg(long)]
    load: bool,
    /// Measure the CPU time of these processes (the members on this machine)
    #[arg(long, value_delimiter = ',', value_name = "PIDS")]
    pids: Vec<u32>,
    /// Separate the latencies while a member writes a snapshot
    #[arg(long)]
    during_snapshots: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Workload {
    /// Writes
    Put,
    /// Linearizable reads
    Get,
    /// Reads of the connected member's own state
    GetSerializable,
    /// Linearizable reads and puts
    Mixed,
}

/// Above the limit of any server.
const VALUE_BYTES_MAX: u64 = 16 << 20;

/// Runs the benchmark.
pub(crate) fn run(arguments: &BenchArguments) -> Result<(), Failure> {
    let load = Load {
        endpoints: arguments.endpoints.find_first()?,
        connector: arguments.tls.connector()?,
        requests: match arguments.workload {
            Workload::Put => Requests::Put,
            Workload::Get => Requests::Get,
            Workload::GetSerializable => Requests::GetSerializable,
            Workload::Mixed => Requests::Mixed { read_percent: arguments.read_percent },
        },
        clients: arguments.clients,
        connections: arguments.connections.unwrap_or_else(|| arguments.clients.div_ceil(8)),
        value_bytes: arguments.value_size,
        keys: arguments.keyspace,
        writes_keys_first: arguments.load,
        warmup: arguments.warmup,
        duration: arguments.seconds,
        pids: arguments.pids.clone(),
        separates_snapshots: arguments.during_snapshots,
    };
    let mut progress = Progress::new(arguments.json, arguments.seconds);
    let measured = driftless_bench::run(&load, &mut |stage| match stage {
        Stage::Loading { written } => progress.show_load(written, load.keys),
        Stage::Measuring { elapsed, answered } => progress.show(elapsed, answered),
    });
    progress.clear();
    let results = measured.map_err(|error| match error {
        BenchError::Unreachable { .. } => Failure::Unreachable(format!(
            "bench: {error}\n\
             Is the cluster running? `driftless up` starts one; --endpoints selects another."
        )),
        error => Failure::new(format!("bench: {error}")),
    })?;
    BenchReport::new(arguments, load.connections, results).print(arguments.json)
}
