//! The requests of a Kubernetes control plane, for a given number of nodes.
//!
//! The requests are sent at a fixed rate, whether earlier ones were answered or not, and each latency counts
//! from the time at which its request was due. So a pause of the server shows in every request that it delays.

mod api_server;
mod ledger;
mod objects;
mod reads;

pub use ledger::Outcome;

use crate::clients::{Tasks, loaded};
use crate::connection::REQUEST_TIMEOUT;
use crate::cpu::{CpuTimes, ThreadTimes, own_cpu_time};
use crate::{BenchError, Load, Stage, until_stopped};
use api_server::ApiServer;
use driftless_etcd_client::describe;
use ledger::Ledger;
use objects::{Objects, PODS_PER_NODE, Resource};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

const API_SERVERS: usize = 3;

/// Each node renews its lease, and replaces one of its pods, at these intervals.
const LEASE_INTERVAL: Duration = Duration::from_secs(10);
const POD_INTERVAL: Duration = Duration::from_secs(200);

/// The objects are loaded in this many concurrent transactions of this many keys.
const LOAD_TXNS: usize = 8;
const LOAD_KEYS: usize = 100;

/// The size of the cluster.
pub struct ControlPlane {
    /// The number of nodes; a million at most.
    pub nodes: u32,
    /// The time between compactions; `None` for none.
    pub compaction_interval: Option<Duration>,
}

/// The state that all tasks share.
struct World {
    servers: Vec<ApiServer>,
    objects: Objects,
    ledger: RefCell<Ledger>,
    /// The highest revision that a write has returned.
    revision: Cell<i64>,
}

/// Like [`crate::run`]. Of `load`, it uses the members, the prefix, the times and the processes.
pub fn run(
    runtime: &Runtime,
    load: &Load,
    plane: &ControlPlane,
    stop: Pin<Box<dyn Future<Output = ()> + '_>>,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<Outcome, BenchError> {
    until_stopped(runtime, stop, async |tasks| measure(load, plane, tasks, on_progress).await)
}

impl ControlPlane {
    /// The number of keys that are loaded first.
    pub fn keys(&self) -> u64 {
        u64::from(self.nodes) * (1 + PODS_PER_NODE as u64)
    }
}

async fn measure(
    load: &Load,
    plane: &ControlPlane,
    tasks: &mut Tasks,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<Outcome, BenchError> {
    CpuTimes::read(&load.pids)?;
    let mut servers = Vec::new();
    for number in 0..API_SERVERS {
        servers.push(ApiServer::connect(load, number).await?);
    }
    let objects = Objects::new(&load.key_prefix, plane.nodes as usize);
    let ledger = RefCell::new(Ledger::new(Instant::now()..Instant::now()));
    let world = Rc::new(World { servers, objects, ledger, revision: Cell::new(0) });
    load_objects(&world, tasks, on_progress).await?;

    let start = Instant::now();
    let (begin, end) = (start + load.warmup, start + load.warmup + load.duration);
    world.ledger.replace(Ledger::new(begin..end));
    // These end when the set is dropped.
    let mut background = JoinSet::new();
    for (server, resource) in (0..API_SERVERS).flat_map(|it| Resource::ALL.map(|of| (it, of))) {
        background.spawn_local(Rc::clone(&world).watch(server, resource, world.revision.get()));
    }
    background.spawn_local(Rc::clone(&world).list_pods(start));
    if let Some(interval) = plane.compaction_interval {
        background.spawn_local(Rc::clone(&world).compact(begin + interval / 2, interval));
    }

    let mut schedule = Schedule { start, nodes: plane.nodes, leases: 0, pods: 0 };
    schedule.send_until(begin, &world, tasks).await;
    let (cpu, threads) = (CpuTimes::read(&load.pids)?, ThreadTimes::read(&load.pids));
    let own_cpu = own_cpu_time();
    while Instant::now() < end {
        schedule
            .send_until(end.min(Instant::now() + Duration::from_millis(200)), &world, tasks)
            .await;
        let answered = world.ledger.borrow().writes();
        on_progress(Stage::Measuring { elapsed: begin.elapsed(), answered });
    }
    let (cpu, generator_cpu) = (cpu.used_by_survivors(), own_cpu_time().saturating_sub(own_cpu));
    let busiest_thread = ThreadTimes::read(&load.pids).busiest_since(&threads);
    // This thread may have fallen behind. The requests that were due count nevertheless.
    schedule.send_until(end, &world, tasks).await;

    tasks.finish().await;
    // A watcher that lags is waited for as long as it makes progress.
    let (mut awaited, mut since) = (u64::MAX, Instant::now());
    while awaited > 0 && since.elapsed() < REQUEST_TIMEOUT {
        sleep(Duration::from_millis(50)).await;
        let now = world.ledger.borrow().missing_events();
        (awaited, since) = (now, if now < awaited { Instant::now() } else { since });
    }
    drop(background);
    let outcome = world.ledger.replace(Ledger::new(end..end)).close();
    for server in &world.servers {
        server.revoke_leases().await;
    }
    Ok(Outcome { cpu: busiest_thread.map(|busiest| (cpu, busiest)), generator_cpu, ..outcome })
}

/// Writes the lease of each node, and its pods.
async fn load_objects(
    world: &Rc<World>,
    tasks: &mut Tasks,
    on_progress: &mut dyn FnMut(Stage),
) -> Result<(), BenchError> {
    let mut written = 0;
    for resource in [Resource::Leases, Resource::Pods] {
        let count = world.objects.count(resource);
        for from in (0..count).step_by(LOAD_KEYS) {
            if tasks.running.len() >= LOAD_TXNS {
                loaded(tasks.running.join_next().await)?;
            }
            let (world, numbers) = (Rc::clone(world), from..count.min(from + LOAD_KEYS));
            written += numbers.len() as u64;
            tasks.running.spawn_local(async move { world.load(resource, numbers).await });
            on_progress(Stage::Loading { written });
        }
    }
    while !tasks.running.is_empty() {
        loaded(tasks.running.join_next().await)?;
    }
    // Shows a missing permission before the measurement.
    let granted = world.servers[0].lease_for_event().await;
    granted.map(drop).map_err(|status| BenchError::Loading(describe(&status)))
}

/// The renewals of leases and the replacements of pods that were started.
struct Schedule {
    start: Instant,
    nodes: u32,
    leases: usize,
    pods: usize,
}

impl Schedule {
    /// Starts all work that is due before `end`, each at its time.
    async fn send_until(&mut self, end: Instant, world: &Rc<World>, tasks: &mut Tasks) {
        loop {
            let due = |interval: Duration, number: usize| {
                self.start + interval.mul_f64(number as f64 / f64::from(self.nodes))
            };
            let (lease, pod) = (due(LEASE_INTERVAL, self.leases), due(POD_INTERVAL, self.pods));
            let next = lease.min(pod).min(end);
            if next > Instant::now() {
                while tasks.running.try_join_next().is_some() {}
                sleep_until(next).await;
            }
            if next == end {
                return;
            }
            if next == lease {
                tasks.running.spawn_local(Rc::clone(world).renew_lease(self.leases, lease));
                self.leases += 1;
            } else {
                tasks.running.spawn_local(Rc::clone(world).replace_pod(self.pods, pod));
                self.pods += 1;
            }
        }
    }
}
