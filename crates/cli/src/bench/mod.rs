//! `driftless bench`: measures the speed of a cluster in a closed loop. Each client sends the
//! next request after the reply to the last one.

mod connection;
mod cpu;
mod report;
mod snapshots;

use crate::client::{Endpoints, TlsArguments};
use crate::failure::{Context, Failure};
use bytes::Bytes;
use clap::builder::RangedU64ValueParser;
use clap::{Args, ValueEnum};
use connection::Connection;
use cpu::CpuTimes;
use driftless_api as pb;
use driftless_client::describe;
use driftless_sim::random::Random;
use hdrhistogram::Histogram;
use report::{BenchReport, Progress};
use snapshots::DuringSnapshots;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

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

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client waits for this time after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

/// Runs the benchmark.
pub(crate) fn run(arguments: &BenchArguments) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start")?;
    let report = LocalSet::new().block_on(&runtime, measure(arguments))?;
    report.print(arguments.json)
}

async fn measure(arguments: &BenchArguments) -> Result<BenchReport, Failure> {
    let connections = arguments.connections.unwrap_or_else(|| arguments.clients.div_ceil(8));
    let endpoints = arguments.endpoints.find_first()?;
    let connector = arguments.tls.connector()?;
    let mut opened = Vec::new();
    for number in 0..connections as usize {
        let endpoint = &endpoints[number % endpoints.len()];
        let opening = Connection::open(endpoint, &connector, REQUEST_TIMEOUT);
        let connection = opening.await.map_err(|reason| {
            Failure::Unreachable(format!(
                "bench: {endpoint}: {reason}\n\
                 Is the cluster running? `driftless up` starts one; --endpoints selects another."
            ))
        })?;
        opened.push(Rc::new(connection));
    }
    if arguments.load {
        load(arguments, &opened).await?;
    }

    // Read them before the load starts, to detect a wrong process ID at once.
    CpuTimes::read(&arguments.pids)?;
    let begin = Instant::now() + arguments.warmup;
    let end = begin + arguments.seconds;
    let results = Rc::new(RefCell::new(Results::new(begin, end)));
    let mut seeds = Random::new(u64::from(std::process::id()));
    let mut clients = JoinSet::new();
    for number in 0..arguments.clients as usize {
        let client = Client {
            connection: opened[number % opened.len()].clone(),
            random: seeds.split(),
            workload: arguments.workload,
            read_percent: u64::from(arguments.read_percent),
            keyspace: arguments.keyspace,
            value: vec![b'x'; arguments.value_size].into(),
        };
        clients.spawn_local(client.run(results.clone()));
    }

    if arguments.during_snapshots {
        results.borrow_mut().during_snapshots = Some(DuringSnapshots::new());
        clients.spawn_local(snapshots::poll(endpoints.clone(), connector.clone(), results.clone()));
    }

    sleep_until(begin).await;
    let cpu_before = CpuTimes::read(&arguments.pids)?;
    let mut progress = Progress::new(arguments.json, arguments.seconds);
    while Instant::now() < end {
        sleep_until(end.min(Instant::now() + Duration::from_millis(200))).await;
        progress.show(begin.elapsed(), results.borrow().latencies_us.len());
    }
    progress.clear();
    let cpu = CpuTimes::read(&arguments.pids)?.since(&cpu_before);
    clients.shutdown().await;
    let results = results.replace(Results::new(begin, end));
    Ok(BenchReport::new(arguments, connections, results, &cpu))
}

/// The results of all clients during the measurement.
struct Results {
    begin: Instant,
    end: Instant,
    latencies_us: Histogram<u64>,
    reads: u64,
    /// Reads of keys that do not exist.
    misses: u64,
    errors: BTreeMap<String, u64>,
    during_snapshots: Option<DuringSnapshots>,
}

const LATENCY_US_MAX: u64 = 60_000_000;

fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3)
        .expect("1 µs to 1 min to three digits is a valid range")
}

impl Results {
    fn new(begin: Instant, end: Instant) -> Self {
        Self {
            begin,
            end,
            latencies_us: new_histogram(),
            reads: 0,
            misses: 0,
            errors: BTreeMap::new(),
            during_snapshots: None,
        }
    }

    fn count(&mut self, sent_at: Instant, answer: Result<Reply, Status>) {
        let now = Instant::now();
        if now < self.begin || now >= self.end {
            return;
        }
        match answer {
            Ok(answer) => {
                let took_us = (now - sent_at).as_micros().max(1) as u64;
                self.latencies_us.saturating_record(took_us);
                if let Some(during) = &mut self.during_snapshots {
                    during.count(sent_at, took_us);
                }
                self.reads += u64::from(answer != Reply::Stored);
                self.misses += u64::from(answer == Reply::Missing);
            }
            Err(status) => *self.errors.entry(describe(&status)).or_default() += 1,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reply {
    Stored,
    Found,
    Missing,
}

struct Client {
    connection: Rc<Connection>,
    random: Random,
    workload: Workload,
    read_percent: u64,
    keyspace: u64,
    value: Bytes,
}

impl Client {
    async fn run(mut self, results: Rc<RefCell<Results>>) {
        loop {
            let sent_at = Instant::now();
            let answer = match timeout(REQUEST_TIMEOUT, self.run_request()).await {
                Ok(answer) => answer,
                Err(_) => Err(Status::deadline_exceeded("no answer")),
            };
            let failed = answer.is_err();
            results.borrow_mut().count(sent_at, answer);
            if failed {
                sleep(PAUSE_AFTER_ERROR).await;
                self.connection.reconnect(REQUEST_TIMEOUT).await;
            }
        }
    }

    async fn run_request(&mut self) -> Result<Reply, Status> {
        let key = key(self.random.below(self.keyspace));
        let is_read = match self.workload {
            Workload::Put => false,
            Workload::Get | Workload::GetSerializable => true,
            Workload::Mixed => self.random.chance(self.read_percent, 100),
        };
        if !is_read {
            let value = self.value.clone();
            put(&self.connection, key, value).await?;
            return Ok(Reply::Stored);
        }
        let serializable = self.workload == Workload::GetSerializable;
        let request = pb::RangeRequest { key, serializable, ..Default::default() };
        let found: pb::RangeResponse = self.connection.call(RANGE, &request).await?;
        Ok(if found.count > 0 { Reply::Found } else { Reply::Missing })
    }
}

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";

async fn put(connection: &Connection, key: Bytes, value: Bytes) -> Result<(), Status> {
    let request = pb::PutRequest { key, value, ..Default::default() };
    connection.call::<pb::PutResponse>(PUT, &request).await.map(drop)
}

fn key(number: u64) -> Bytes {
    format!("bench/{number:010}").into_bytes().into()
}

/// Writes all keys, with as many concurrent requests as there are clients.
async fn load(arguments: &BenchArguments, opened: &[Rc<Connection>]) -> Result<(), Failure> {
    let mut progress = Progress::new(arguments.json, Duration::ZERO);
    let value = Bytes::from(vec![b'x'; arguments.value_size]);
    let mut writes = JoinSet::new();
    for number in 0..arguments.keyspace {
        if writes.len() >= arguments.clients as usize {
            loaded(writes.join_next().await)?;
        }
        let connection = opened[number as usize % opened.len()].clone();
        let value = value.clone();
        writes.spawn_local(async move { put(&connection, key(number), value).await });
        if number % 1_000 == 0 {
            progress.show_load(number, arguments.keyspace);
        }
    }
    while !writes.is_empty() {
        loaded(writes.join_next().await)?;
    }
    progress.clear();
    Ok(())
}

fn loaded(
    written: Option<Result<Result<(), Status>, tokio::task::JoinError>>,
) -> Result<(), Failure> {
    match written {
        Some(Ok(Err(status))) => {
            Err(Failure::new(format!("bench: loading the keys: {}", describe(&status))))
        }
        Some(Err(error)) => Err(Failure::new(format!("bench: loading the keys: {error}"))),
        Some(Ok(Ok(()))) | None => Ok(()),
    }
}
