//! The clients of a benchmark.

use crate::connection::{Connection, PAUSE_AFTER_ERROR, RANGE};
use crate::cpu::CpuTimes;
use crate::results::{Reply, Results};
use crate::snapshots::{self, DuringSnapshots};
use crate::{BenchError, Load, Requests, Stage};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_client::describe;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::Status;

/// The tasks that send requests.
#[derive(Default)]
pub(crate) struct Tasks {
    pub(crate) running: JoinSet<Result<(), Status>>,
    is_finishing: Rc<Cell<bool>>,
}

impl Tasks {
    /// Waits until each task has the answer to its current request, or a timeout.
    pub(crate) async fn finish(&mut self) {
        self.is_finishing.set(true);
        while self.running.join_next().await.is_some() {}
    }
}

pub(crate) async fn measure(
    load: &Load,
    tasks: &mut Tasks,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<Results, BenchError> {
    let Load { endpoints, connector, connections, .. } = load;
    let mut opened = Vec::new();
    for number in 0..*connections as usize {
        let endpoint = &endpoints[number % endpoints.len()];
        opened.push(Rc::new(Connection::open(endpoint, connector).await?));
    }
    if load.writes_keys_first {
        write_keys(load, &opened, &mut tasks.running, on_progress).await?;
    }

    // Read them before the load starts, to detect a wrong process ID at once.
    CpuTimes::read(&load.pids)?;
    let begin = Instant::now() + load.warmup;
    let end = begin + load.duration;
    let results = Rc::new(RefCell::new(Results::new(begin, end)));
    for number in 0..load.clients as usize {
        let client = Client {
            connection: opened[number % opened.len()].clone(),
            random: fastrand::Rng::new(),
            requests: load.requests,
            key_prefix: load.key_prefix.clone(),
            keyspace: load.keys,
            value: vec![b'x'; load.value_bytes].into(),
        };
        tasks.running.spawn_local(client.run(results.clone(), tasks.is_finishing.clone()));
    }

    // It ends when it is dropped.
    let mut polling = JoinSet::new();
    if load.separates_snapshots {
        results.borrow_mut().during_snapshots = Some(DuringSnapshots::new());
        let results = results.clone();
        let update = move |is_active| {
            if let Some(during) = &mut results.borrow_mut().during_snapshots {
                during.update(is_active);
            }
        };
        polling.spawn_local(snapshots::poll(endpoints.clone(), connector.clone(), update));
    }

    sleep_until(begin).await;
    let cpu_before = CpuTimes::read(&load.pids)?;
    while Instant::now() < end {
        sleep_until(end.min(Instant::now() + Duration::from_millis(200))).await;
        let answered = results.borrow().latencies_us.len();
        on_progress(Stage::Measuring { elapsed: begin.elapsed(), answered });
    }
    let cpu = CpuTimes::read(&load.pids)?.since(&cpu_before);
    Ok(Results { cpu, ..results.replace(Results::new(begin, end)) })
}

struct Client {
    connection: Rc<Connection>,
    random: fastrand::Rng,
    requests: Requests,
    key_prefix: String,
    keyspace: u64,
    value: Bytes,
}

impl Client {
    async fn run(
        mut self,
        results: Rc<RefCell<Results>>,
        is_finishing: Rc<Cell<bool>>,
    ) -> Result<(), Status> {
        while !is_finishing.get() {
            let sent_at = Instant::now();
            let answer = self.run_request().await;
            let error = answer.as_ref().err().map(Status::code);
            results.borrow_mut().count(sent_at, answer);
            if let Some(error) = error.filter(|_| !is_finishing.get()) {
                sleep(PAUSE_AFTER_ERROR).await;
                self.connection.log_in_again(error).await;
            }
        }
        Ok(())
    }

    async fn run_request(&mut self) -> Result<Reply, Status> {
        let key = key(&self.key_prefix, self.random.u64(..self.keyspace));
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

const PUT: &str = "/etcdserverpb.KV/Put";

async fn put(connection: &Connection, key: Bytes, value: Bytes) -> Result<(), Status> {
    let request = pb::PutRequest { key, value, ..Default::default() };
    connection.call::<pb::PutResponse>(PUT, &request).await.map(drop)
}

fn key(prefix: &str, number: u64) -> Bytes {
    format!("{prefix}{number:010}").into_bytes().into()
}

/// Writes all keys, with as many concurrent requests as there are clients.
async fn write_keys(
    load: &Load,
    opened: &[Rc<Connection>],
    writes: &mut JoinSet<Result<(), Status>>,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<(), BenchError> {
    let value = Bytes::from(vec![b'x'; load.value_bytes]);
    for number in 0..load.keys {
        if writes.len() >= load.clients as usize {
            loaded(writes.join_next().await)?;
        }
        let connection = opened[number as usize % opened.len()].clone();
        let (key, value) = (key(&load.key_prefix, number), value.clone());
        writes.spawn_local(async move { put(&connection, key, value).await });
        if number % 1_000 == 0 {
            on_progress(Stage::Loading { written: number });
        }
    }
    while !writes.is_empty() {
        loaded(writes.join_next().await)?;
    }
    Ok(())
}

pub(crate) fn loaded(
    written: Option<Result<Result<(), Status>, tokio::task::JoinError>>,
) -> Result<(), BenchError> {
    match written {
        Some(Ok(Err(status))) => Err(BenchError::Loading(describe(&status))),
        Some(Err(error)) => Err(BenchError::Loading(error.to_string())),
        Some(Ok(Ok(()))) | None => Ok(()),
    }
}
