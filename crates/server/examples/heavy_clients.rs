//! Measures how much expensive clients delay heartbeats:
//!
//! ```sh
//! driftless up &
//! cargo run --profile dist -p driftless-server --example heavy_clients -- LEADER [CLIENTS [SECONDS [VALUE_BYTES]]]
//! ```
//!
//! The cluster gets a million keys. Then, for 110 seconds, 60 clients list all keys again
//! and again; every tenth one reads slowly. Meanwhile, 2,000 connections are opened at once, with five
//! watchers each, and a key that all of them watch is written every 100 ms. Every ten seconds, all of them
//! disconnect and connect again. Another client renews a lease every second.
//!
//! The result is the delay of the leader's heartbeats, its memory, and the number of leadership changes,
//! all from its metrics.

use bytes::Bytes;
use driftless_server::pb;
use driftless_server::pb::client::{KvClient, LeaseClient, WatchClient};
use http::Request;
use prost::Message;
use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const KEYS: usize = 1_000_000;
const KEYS_PER_TXN: usize = 100;
const LISTING_CLIENTS: usize = 60;
/// How long a slow client waits after each part of a response.
const SLOW_PAUSE: Duration = Duration::from_millis(20);
/// A response with fewer bytes is an error.
const LIST_BYTES_MIN: usize = 1 << 20;
const LEASE_TTL_S: i64 = 5;
const CONNECTIONS: usize = 2_000;
const WATCHERS_PER_CONNECTION: usize = 5;
/// Long enough for a thousand heartbeats.
const SECONDS: u64 = 110;
const RECONNECT_INTERVAL: Duration = Duration::from_secs(10);
/// With small values, the most lists are completed.
const VALUE_BYTES: usize = 5;
const WATCHED: &str = "watched";

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("heavy_clients: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:2379".to_owned());
    let listing_clients = arguments.next().map_or(Ok(LISTING_CLIENTS), |count| count.parse())?;
    let duration = Duration::from_secs(arguments.next().map_or(Ok(SECONDS), |it| it.parse())?);
    let value_bytes = arguments.next().map_or(Ok(VALUE_BYTES), |bytes| bytes.parse())?;
    let mut client = KvClient::new(connect(&address).await?);
    load(&mut client, vec![b'v'; value_bytes].into()).await?;
    let before = Figures::read(&address).await?;

    let counts = Arc::new(Counts::default());
    let mut clients = JoinSet::new();
    for number in 0..listing_clients {
        clients.spawn(list(address.clone(), number % 10 == 9, Arc::clone(&counts)));
    }
    let watch_all = || {
        let watch = |_| watch(address.clone(), Arc::clone(&counts));
        (0..CONNECTIONS).map(watch).collect::<JoinSet<_>>()
    };
    let mut watching = watch_all();
    clients.spawn(renew(LeaseClient::new(connect(&address).await?), Arc::clone(&counts)));
    let began = Instant::now();
    let (mut slowest, mut memory, mut connected) = (Duration::ZERO, 0.0_f64, began);
    while began.elapsed() < duration {
        if connected.elapsed() > RECONNECT_INTERVAL {
            connected = Instant::now();
            watching = watch_all();
            memory = memory.max(Figures::read(&address).await?.memory);
        }
        let put = Instant::now();
        client.put(pb::PutRequest { key: WATCHED.into(), ..Default::default() }).await?;
        slowest = slowest.max(put.elapsed());
        sleep(Duration::from_millis(100)).await;
    }
    let after = Figures::read(&address).await?;
    clients.shutdown().await;
    watching.shutdown().await;

    println!("lists: {}, refused: {}", counts.lists.load(Relaxed), counts.refused.load(Relaxed));
    println!("renewals of the lease: {}", counts.renewals.load(Relaxed));
    println!("watchers: {}", counts.watchers.load(Relaxed));
    println!("events: {}", counts.events.load(Relaxed));
    println!("slowest put: {} ms", slowest.as_millis());
    println!("memory: {:.0} MB", after.memory.max(memory) / 1e6);
    println!("leadership changes: {}", after.leader_changes - before.leader_changes);
    println!("heartbeats: {}", after.heartbeats() - before.heartbeats());
    println!("at least 10 ms late: {}", after.late_heartbeats - before.late_heartbeats);
    for quantile in [0.5, 0.99, 0.999, 1.0] {
        let delay = after.quantile_since(&before, quantile);
        println!("heartbeat delay, {}%: at most {:.1} ms", quantile * 100.0, delay * 1e3);
    }
    Ok(())
}

#[derive(Default)]
struct Counts {
    lists: AtomicU64,
    refused: AtomicU64,
    renewals: AtomicU64,
    watchers: AtomicU64,
    events: AtomicU64,
}

async fn connect(address: &str) -> Result<Channel> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?.connect().await?)
}

async fn load(client: &mut KvClient, value: Bytes) -> Result<()> {
    for from in (0..KEYS).step_by(KEYS_PER_TXN) {
        let put = |number: usize| {
            let key = format!("key/{number:07}").into();
            let put = pb::PutRequest { key, value: value.clone(), ..Default::default() };
            pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
        };
        let success = (from..from + KEYS_PER_TXN).map(put).collect();
        client.txn(pb::TxnRequest { success, ..Default::default() }).await?;
    }
    Ok(())
}

/// Lists all keys again and again. The responses are received, but not decoded.
async fn list(address: String, is_slow: bool, counts: Arc<Counts>) -> Result<()> {
    let socket = TcpStream::connect(&address).await?;
    let (mut sender, connection) = h2::client::Builder::new()
        .initial_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .handshake::<_, Bytes>(socket)
        .await?;
    let _connection = AbortOnDrop(tokio::spawn(async move {
        let _ = connection.await;
    }));
    let all =
        pb::RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let mut body = vec![0];
    body.extend((all.encoded_len() as u32).to_be_bytes());
    all.encode(&mut body)?;
    loop {
        sender = sender.ready().await?;
        let request = Request::post(format!("http://{address}/etcdserverpb.KV/Range"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut stream) = sender.send_request(request, false)?;
        stream.send_data(body.clone().into(), true)?;
        let mut content = response.await?.into_body();
        let mut received = 0;
        while let Some(data) = content.data().await {
            let bytes = data?.len();
            received += bytes;
            if is_slow {
                sleep(SLOW_PAUSE).await;
            }
            content.flow_control().release_capacity(bytes)?;
        }
        let is_list = received >= LIST_BYTES_MIN;
        let count = if is_list { &counts.lists } else { &counts.refused };
        count.fetch_add(1, Relaxed);
    }
}

struct AbortOnDrop(tokio::task::JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Keeps a lease alive. Ends if it is lost.
async fn renew(mut client: LeaseClient, counts: Arc<Counts>) -> Result<()> {
    let grant = pb::LeaseGrantRequest { ttl: LEASE_TTL_S, id: 0 };
    let id = client.lease_grant(grant).await?.into_inner().id;
    loop {
        let request = tokio_stream::iter([pb::LeaseKeepAliveRequest { id }]);
        let mut renewed = client.lease_keep_alive(request).await?.into_inner();
        match renewed.message().await? {
            Some(renewal) if renewal.ttl > 0 => counts.renewals.fetch_add(1, Relaxed),
            _ => return Err("the lease has ended".into()),
        };
        sleep(Duration::from_secs(1)).await;
    }
}

/// Opens a connection with several watchers, and counts their events.
async fn watch(address: String, counts: Arc<Counts>) -> Result<()> {
    let mut client = WatchClient::new(connect(&address).await?);
    let create = pb::WatchCreateRequest { key: WATCHED.into(), ..Default::default() };
    let create = pb::watch_request::RequestUnion::CreateRequest(create);
    let create = pb::WatchRequest { request_union: Some(create) };
    let requests = tokio_stream::iter(vec![create; WATCHERS_PER_CONNECTION]);
    let mut responses = client.watch(requests).await?.into_inner();
    while let Some(response) = responses.message().await? {
        counts.watchers.fetch_add(u64::from(response.created), Relaxed);
        counts.events.fetch_add(response.events.len() as u64, Relaxed);
    }
    Ok(())
}

/// The distribution of the heartbeat delays and the number of leadership changes since the start of the
/// member, and its memory.
struct Figures {
    /// The upper bounds in seconds, and how many delays are below each.
    buckets: Vec<(f64, f64)>,
    late_heartbeats: f64,
    leader_changes: f64,
    /// In bytes.
    memory: f64,
}

impl Figures {
    async fn read(address: &str) -> Result<Self> {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        let mut page = String::new();
        socket.read_to_string(&mut page).await?;
        let value = |line: &str| line.rsplit(' ').next().and_then(|value| value.parse().ok());
        let bucket = |line: &str| {
            let bound = line.strip_prefix("driftless_heartbeat_delay_seconds_bucket{le=\"")?;
            let bound = bound.split('"').next()?;
            Some((bound.parse().unwrap_or(f64::INFINITY), value(line)?))
        };
        let figure = |name: &str| {
            let mut lines = page.lines();
            lines.find(|line| line.starts_with(name)).and_then(value).ok_or("a metric is missing")
        };
        Ok(Self {
            buckets: page.lines().filter_map(bucket).collect(),
            late_heartbeats: figure("driftless_late_heartbeats_total ")?,
            leader_changes: figure("etcd_server_leader_changes_seen_total ")?,
            memory: figure("process_resident_memory_bytes ")?,
        })
    }

    fn heartbeats(&self) -> f64 {
        self.buckets.last().map_or(0.0, |last| last.1)
    }

    /// The upper bound of the bucket with this quantile of the delays since `before`.
    fn quantile_since(&self, before: &Self, quantile: f64) -> f64 {
        let new =
            self.buckets.iter().zip(&before.buckets).map(|(now, then)| (now.0, now.1 - then.1));
        let new: Vec<(f64, f64)> = new.collect();
        let total = new.last().map_or(0.0, |last| last.1);
        new.iter().find(|(_, count)| *count >= total * quantile).map_or(0.0, |(bound, _)| *bound)
    }
}
