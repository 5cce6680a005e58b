//! `driftless bench`: measures the speed of a cluster.

mod kubernetes;
mod own_keys;
mod report;

use crate::client::{Connection, runtime};
use crate::duration;
use crate::failure::{Context as _, Failure};
use crate::output::notify;
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use driftless_bench::kubernetes::ControlPlane;
use driftless_bench::{BenchError, Load, Requests, Stage};
use driftless_etcd_client::{Candidates, Cluster, Endpoint, Error};
use report::{BenchReport, Progress};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Measure the speed of a cluster
#[derive(Args)]
#[command(after_help = "\
One thread of this process creates all load. On the same machine it competes
with the members for CPU time. The members' CPU time per operation (--pids) varies less than
the throughput.

Each client sends its next request after the reply to the last one. Only `kubernetes` sends at a fixed
rate, which follows from --nodes. This workload compacts the history, so it needs a cluster without
other keys. With --keep-keys, it leaves its leases and pods under a new prefix.

A run that writes uses a new prefix under bench/, and deletes its keys at the end, also after Ctrl-C.
Their history remains until the next compaction. A run that only reads uses the keys of --keep-keys.

Examples:
  driftless bench put --clients 256 --connections 32 --seconds 10
  driftless bench get --load --keyspace 10000
  driftless bench mixed --read-percent 95 --pids 4711,4712,4713 --json
  driftless bench kubernetes --nodes 5000 --seconds 10m
  driftless bench put --load --keyspace 1000000 --value-size 1024 --seconds 60 \\
    --during-snapshots                   if members take snapshots meanwhile, see
                                         `driftless serve --help` for --snapshot-count")]
pub(crate) struct BenchArguments {
    /// The type of requests
    #[arg(value_enum)]
    workload: Workload,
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
    /// Duration of the measurement, such as 10 (seconds) or 2m
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = duration::seconds)]
    seconds: Duration,
    /// Duration of the warm-up before it
    #[arg(long, default_value = "1", value_name = "TIME", value_parser = duration::seconds)]
    warmup: Duration,
    /// For `mixed`: percentage of reads
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u8).range(0..=100))]
    read_percent: u8,
    /// Write every key once first
    #[arg(long)]
    load: bool,
    /// Write the keys bench/0000000000 and following, even if they exist, and leave them for later runs
    #[arg(long)]
    keep_keys: bool,
    /// Measure the CPU time of these processes (the members on this machine)
    #[arg(long, value_delimiter = ',', value_name = "PIDS")]
    pids: Vec<u32>,
    /// Separate the latencies while a member writes a snapshot
    #[arg(long)]
    during_snapshots: bool,
    /// For `kubernetes`: the number of nodes, each with ten pods
    #[arg(
        long,
        required_if_eq("workload", "kubernetes"),
        conflicts_with_all = ["clients", "connections", "value_size", "keyspace", "read_percent", "load", "during_snapshots"],
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    nodes: Option<u32>,
    /// For `kubernetes`: the time between compactions, or 0 for none [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = kubernetes::interval)]
    compaction_interval: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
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
    /// The writes, watches, lists and compactions of a Kubernetes control plane
    Kubernetes,
}

/// Above the limit of any server.
const VALUE_BYTES_MAX: u64 = 16 << 20;

/// Runs the benchmark.
pub(crate) fn run(arguments: &BenchArguments) -> Result<(), Failure> {
    let (runtime, connection) = (runtime()?, &arguments.connection);
    if cfg!(debug_assertions) {
        notify("this is an unoptimised build, which is several times slower: build with --release");
    }
    let plane = arguments.control_plane()?;
    let cluster = connection.cluster()?;
    let endpoints = runtime.block_on(members(&cluster, connection.names_endpoints()?))?;
    let mut load = arguments.to_load(endpoints, &cluster);
    let has_own_keys = load.writes() && !arguments.keep_keys;
    if plane.as_ref().is_some_and(|plane| plane.compaction_interval.is_some()) {
        runtime.block_on(kubernetes::check_may_compact(&cluster))?;
    }
    if has_own_keys || plane.is_some() {
        load.key_prefix = runtime.block_on(own_keys::unused_prefix(&cluster))?;
    }
    let mut signals =
        runtime.block_on(async { Signals::new() }).context("cannot handle signals")?;
    let mut interruption = None;
    let stop = Box::pin(async { interruption = Some(signals.next().await) });
    let mut progress = Progress::new(connection.json, arguments.seconds);
    let keys = plane.as_ref().map_or(load.keys, ControlPlane::keys);
    let show = &mut |stage| match stage {
        Stage::Loading { written } => progress.show_load(written, keys),
        Stage::Measuring { elapsed, answered } => progress.show(elapsed, answered),
    };
    let measured = match &plane {
        Some(plane) => {
            driftless_bench::kubernetes::run(&runtime, &load, plane, stop, show).map(|outcome| {
                progress.clear();
                kubernetes::print_report(plane, arguments.seconds, &outcome, connection.json)
            })
        }
        None => driftless_bench::run(&runtime, &load, stop, show).map(|results| {
            progress.clear();
            BenchReport::new(arguments, load.connections, results).print(connection.json)
        }),
    };
    progress.clear();
    let reported = match measured {
        Ok(reported) => reported,
        Err(error @ BenchError::Unreachable { .. }) => {
            Err(Failure::Unreachable(format!("bench: {error}")))
        }
        Err(error) => Err(interruption.unwrap_or_else(|| Failure::new(format!("bench: {error}")))),
    };
    if !has_own_keys {
        return reported;
    }
    let prefix = &load.key_prefix;
    let deleted = runtime.block_on(async {
        tokio::select! {
            deleted = own_keys::delete(&cluster, prefix) => deleted.map_err(Failure::from),
            interruption = signals.next() => Err(interruption),
        }
    });
    if deleted.is_err() {
        notify(&format!("bench: keys may be left. `driftless del --prefix {prefix}` deletes them"));
    }
    reported.and(deleted)
}

/// The members for the load: all that answer, or only the first one unless the user has listed them.
async fn members(cluster: &Cluster, takes_all: bool) -> Result<Vec<Endpoint>, Failure> {
    let (mut answering, mut tried) = (Vec::new(), Vec::new());
    let mut candidates = Candidates::new(cluster, 0);
    while let Some(member) = candidates.next().await {
        match member.connect().await {
            Ok(_) if takes_all => answering.push(member.endpoint),
            Ok(_) => return Ok(vec![member.endpoint.clone()]),
            Err(reason) => tried.push((member.endpoint, reason)),
        }
    }
    if answering.is_empty() {
        return Err(Error::unreachable("bench", tried).into());
    }
    for (endpoint, reason) in tried {
        notify(&format!("bench: {endpoint} gets no requests: {reason}"));
    }
    Ok(cluster.endpoints().iter().filter(|it| answering.contains(it)).cloned().collect())
}

impl BenchArguments {
    fn control_plane(&self) -> Result<Option<ControlPlane>, Failure> {
        if self.workload != Workload::Kubernetes
            && (self.nodes.is_some() || self.compaction_interval.is_some())
        {
            let text =
                "--nodes and --compaction-interval are options of `driftless bench kubernetes`";
            return Err(Failure::usage(text));
        }
        let interval = self.compaction_interval.unwrap_or(kubernetes::COMPACTION_INTERVAL);
        // The first compaction comes after half an interval.
        let compaction_interval =
            Some(interval).filter(|it| !it.is_zero() && *it / 2 < self.seconds);
        Ok(self.nodes.map(|nodes| ControlPlane { nodes, compaction_interval }))
    }

    fn to_load(&self, endpoints: Vec<Endpoint>, cluster: &Cluster) -> Load {
        Load {
            endpoints,
            connector: cluster.connector().clone(),
            key_prefix: own_keys::SHARED_PREFIX.to_owned(),
            requests: match self.workload {
                Workload::Put | Workload::Kubernetes => Requests::Put,
                Workload::Get => Requests::Get,
                Workload::GetSerializable => Requests::GetSerializable,
                Workload::Mixed => Requests::Mixed { read_percent: self.read_percent },
            },
            clients: self.clients,
            connections: self.connections.unwrap_or_else(|| self.clients.div_ceil(8)),
            value_bytes: self.value_size,
            keys: self.keyspace,
            writes_keys_first: self.load,
            warmup: self.warmup,
            duration: self.seconds,
            pids: self.pids.clone(),
            separates_snapshots: self.during_snapshots,
        }
    }
}

/// The signals that end a run early. Without a handler they would leave its keys behind.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Self { interrupt, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for a signal. The exit code is the one that shells report for it.
    async fn next(&mut self) -> Failure {
        let kind = tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
        };
        Failure::Command(128 + kind.as_raw_value() as u8)
    }
}
