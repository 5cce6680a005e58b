//! The load generator. Each caller has its own keys and waits for each reply, so it knows the
//! previous value that the reply must contain.

use crate::wire::Connection;
use crate::{Implementation, Result, on_bytes, on_openraft, on_typed};
use driftless_peers::percentile_99;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::runtime::{self, Runtime};
use tokio::task::JoinSet;

/// A run fails if no command is answered for this time.
const STALL_MAX: Duration = Duration::from_secs(30);

pub struct Load {
    runtime: Runtime,
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    /// How often each key was set. Its value is this number.
    versions: Vec<AtomicU64>,
    answered: AtomicU64,
    repeated: AtomicU64,
    stopped: AtomicBool,
}

enum Client {
    Typed(driftless::Client<on_typed::Map>),
    Bytes(Connection),
    Openraft(Connection),
}

pub struct Measured {
    pub per_second: f64,
    pub wait_max: Duration,
    pub wait_99: Duration,
    pub commands: u64,
}

impl Load {
    pub fn connect(service: Implementation, addresses: Vec<String>, keys: usize) -> Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(async {
            Result::<_>::Ok(match service {
                Implementation::Typed | Implementation::Frozen => {
                    Client::Typed(on_typed::connect(addresses).await?)
                }
                Implementation::Bytes => Client::Bytes(Connection::new(addresses)),
                Implementation::Openraft => Client::Openraft(Connection::new(addresses)),
            })
        })?;
        let shared = Shared {
            client,
            versions: (0..keys).map(|_| 0.into()).collect(),
            answered: 0.into(),
            repeated: 0.into(),
            stopped: false.into(),
        };
        Ok(Self { runtime, shared: Arc::new(shared) })
    }

    /// Sets each key once.
    pub fn fill(&self) -> Result<()> {
        self.run_passes(1024, 1, || Ok(false)).map(drop)
    }

    /// Sends this many commands or a few more from one caller. Returns their number.
    pub fn run_alone(&self, commands: usize) -> Result<u64> {
        let is_done = || Ok(self.shared.answered.load(Relaxed) >= commands as u64);
        Ok(self.run(1, is_done)?.commands)
    }

    /// Runs until `is_done`, which is called ten times a second on another thread than the callers.
    pub fn run(&self, callers: usize, is_done: impl FnMut() -> Result<bool>) -> Result<Measured> {
        self.run_passes(callers, u64::MAX, is_done)
    }

    /// The number of commands that were applied more than once.
    pub fn repeated(&self) -> u64 {
        self.shared.repeated.load(Relaxed)
    }

    fn run_passes(
        &self,
        callers: usize,
        passes: u64,
        mut is_done: impl FnMut() -> Result<bool>,
    ) -> Result<Measured> {
        let shared = &self.shared;
        shared.stopped.store(false, Relaxed);
        shared.answered.store(0, Relaxed);
        std::thread::scope(|scope| {
            let running = scope.spawn(|| self.runtime.block_on(measure(shared, callers, passes)));
            let mut done = Ok(false);
            while matches!(done, Ok(false)) && !running.is_finished() {
                std::thread::sleep(Duration::from_millis(100));
                done = is_done();
            }
            shared.stopped.store(true, Relaxed);
            done.and(running.join().expect("the callers do not panic"))
        })
    }
}

async fn measure(shared: &Arc<Shared>, callers: usize, passes: u64) -> Result<Measured> {
    let begun = Instant::now();
    let caller = |first| call(shared.clone(), first, callers, passes);
    let mut tasks: JoinSet<_> = (0..callers).map(caller).collect();
    let mut waits = Vec::new();
    loop {
        let answered = shared.answered.load(Relaxed);
        match tokio::time::timeout(STALL_MAX, tasks.join_next()).await {
            Ok(Some(ended)) => waits.extend(ended??),
            Ok(None) => {
                let per_second = answered as f64 / begun.elapsed().as_secs_f64();
                let wait_max = waits.iter().copied().max().unwrap_or_default();
                return Ok(Measured {
                    per_second,
                    wait_max,
                    wait_99: percentile_99(&mut waits),
                    commands: answered,
                });
            }
            Err(_) if shared.answered.load(Relaxed) > answered => {}
            Err(_) => return Err(format!("no reply for {STALL_MAX:?}").into()),
        }
    }
}

/// One caller. Returns the wait for each command.
async fn call(
    shared: Arc<Shared>,
    first: usize,
    step: usize,
    passes: u64,
) -> Result<Vec<Duration>> {
    let mut waits = Vec::new();
    let numbers = (0..passes).flat_map(|_| (first..shared.versions.len()).step_by(step));
    for number in numbers {
        if shared.stopped.load(Relaxed) {
            break;
        }
        // An odd factor scatters the keys over the map, without collisions.
        let key = format!("{:016x}", (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let value = |version: u64| (version > 0).then(|| format!("{key}{version:016x}"));
        let version = shared.versions[number].fetch_add(1, Relaxed);
        let (new_key, new_value) = (key.clone(), value(version + 1).expect("above 0"));
        let begun = Instant::now();
        let previous = match &shared.client {
            Client::Typed(client) => on_typed::set(client, new_key, new_value).await?,
            Client::Bytes(client) => on_bytes::set(client, new_key, new_value).await?,
            Client::Openraft(client) => on_openraft::set(client, new_key, new_value).await?,
        };
        waits.push(begun.elapsed());
        shared.answered.fetch_add(1, Relaxed);
        if previous != value(version) {
            if previous != value(version + 1) {
                return Err(format!("{key} was {previous:?}, not {:?}", value(version)).into());
            }
            shared.repeated.fetch_add(1, Relaxed);
        }
    }
    Ok(waits)
}
