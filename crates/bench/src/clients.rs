//! The clients of a benchmark.

use crate::connection::Connection;
use crate::cpu::CpuTimes;
use crate::results::{Reply, Results};
use crate::snapshots::{self, DuringSnapshots};
use crate::{BenchError, Load, Requests, Stage};
use bytes::Bytes;
use driftless_api as pb;
use driftless_client::describe;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client waits for this time after an error.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(20);

pub(crate) async fn measure(
    load: &Load,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<Results, BenchError> {
    let Load { endpoints, connector, connections, .. } = load;
    let mut opened = Vec::new();
    for number in 0..*connections as usize {
        let endpoint = &endpoints[number % endpoints.len()];
        let opening = Connection::open(endpoint, connector, REQUEST_TIMEOUT);
        let unreachable = |reason| BenchError::Unreachable { endpoint: endpoint.clone(), reason };
        let connection = opening.await.map_err(unreachable)?;
        opened.push(Rc::new(connection));
    }
    if load.writes_keys_first {
        write_keys(load, &opened, on_progress).await?;
    }

    // Read them before the load starts, to detect a wrong process ID at once.
    CpuTimes::read(&load.pids)?;
    let begin = Instant::now() + load.warmup;
    let end = begin + load.duration;
    let results = Rc::new(RefCell::new(Results::new(begin, end)));
    let mut clients = JoinSet::new();
    for number in 0..load.clients as usize {
        let client = Client {
            connection: opened[number % opened.len()].clone(),
            random: fastrand::Rng::new(),
            requests: load.requests,
            keyspace: load.keys,
            value: vec![b'x'; load.value_bytes].into(),
        };
        clients.spawn_local(client.run(results.clone()));
    }

    if load.separates_snapshots {
        results.borrow_mut().during_snapshots = Some(DuringSnapshots::new());
        let results = results.clone();
        let update = move |is_active| {
            if let Some(during) = &mut results.borrow_mut().during_snapshots {
                during.update(is_active);
            }
        };
        clients.spawn_local(snapshots::poll(endpoints.clone(), connector.clone(), update));
    }

    sleep_until(begin).await;
    let cpu_before = CpuTimes::read(&load.pids)?;
    while Instant::now() < end {
        sleep_until(end.min(Instant::now() + Duration::from_millis(200))).await;
        let answered = results.borrow().latencies_us.len();
        on_progress(Stage::Measuring { elapsed: begin.elapsed(), answered });
    }
    let cpu = CpuTimes::read(&load.pids)?.since(&cpu_before);
    clients.shutdown().await;
    Ok(Results { cpu, ..results.replace(Results::new(begin, end)) })
}

struct Client {
    connection: Rc<Connection>,
    random: fastrand::Rng,
    requests: Requests,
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
        let key = key(self.random.u64(..self.keyspace));
        let is_read = match self.requests {
            Requests::Put => false,
            Requests::Get | Requests::GetSerializable => true,
            Requests::Mixed { read_percent } => self.random.u8(..100) < read_percent,
        };
        if !is_read {
            let value = self.value.clone();
            put(&self.connection, key, value).await?;
            return Ok(Reply::Stored);
        }
        let serializable = self.requests == Requests::GetSerializable;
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
async fn write_keys(
    load: &Load,
    opened: &[Rc<Connection>],
    on_progress: &mut dyn FnMut(Stage),
) -> Result<(), BenchError> {
    let value = Bytes::from(vec![b'x'; load.value_bytes]);
    let mut writes = JoinSet::new();
    for number in 0..load.keys {
        if writes.len() >= load.clients as usize {
            loaded(writes.join_next().await)?;
        }
        let connection = opened[number as usize % opened.len()].clone();
        let value = value.clone();
        writes.spawn_local(async move { put(&connection, key(number), value).await });
        if number % 1_000 == 0 {
            on_progress(Stage::Loading { written: number });
        }
    }
    while !writes.is_empty() {
        loaded(writes.join_next().await)?;
    }
    Ok(())
}

fn loaded(
    written: Option<Result<Result<(), Status>, tokio::task::JoinError>>,
) -> Result<(), BenchError> {
    match written {
        Some(Ok(Err(status))) => Err(BenchError::Loading(describe(&status))),
        Some(Err(error)) => Err(BenchError::Loading(error.to_string())),
        Some(Ok(Ok(()))) | None => Ok(()),
    }
}
