//! A host of Driftless: `groups host KIND ID PEER,PEER,PEER DIRECTORY`. It answers each line of its input
//! with a number.
//!
//! | line | effect | answer |
//! |---|---|---|
//! | `create GROUPS` | creates the groups, each with a member on all hosts | 0 |
//! | `touch GROUPS` | applies one command in each group, through this host | 0 |
//! | `last GROUPS` | applies one command in the last group, through this host | 0 |
//! | `leads GROUPS` | | how many of the groups this host leads |
//! | `load GROUPS CALLERS MILLISECONDS` | runs those callers whose group this host leads | their commands |
//! | `latency` | | the 99th percentile since the last such line, in microseconds |

use crate::Result;
use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{App, Builder, Bytes, Context, GroupId, Groups, Handle, Host, NodeId, Role, Typed};
use driftless_peers::percentile_99;
use serde::{Deserialize, Serialize};
use std::io::{Cursor, Read};
use std::sync::Mutex;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The most groups for which a `create` or a `touch` waits at once.
const WAITING: u64 = 1024;

/// The latencies of the commands of `load`.
static LATENCIES: Mutex<Vec<Duration>> = Mutex::new(Vec::new());

/// Adds the first eight bytes of each command.
#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

impl App for Counter {
    type Command = (u64, u64);
    type Reply = u64;

    fn apply(&mut self, (amount, _): (u64, u64), _: &mut Context<Self>) -> u64 {
        self.0 += amount;
        self.0
    }
}

impl StateMachine for Counter {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let add = |command: &Bytes| {
            self.0 += u64::from_le_bytes(*command.first_chunk().expect("it has 16 bytes"));
            Bytes::copy_from_slice(&self.0.to_le_bytes())
        };
        batch.commands.iter().map(add).collect()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.0.to_le_bytes().to_vec()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = [0; 8];
        snapshot.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

trait Kind: StateMachine + Sized {
    /// Sends one command, and returns whether it was applied.
    fn call(handle: &Handle<Self>) -> impl Future<Output = bool> + Send;
}

impl Kind for Counter {
    async fn call(handle: &Handle<Self>) -> bool {
        let command = Bytes::copy_from_slice(&1u128.to_le_bytes());
        handle.propose(command, Instant::now() + Duration::from_secs(10)).await.is_ok()
    }
}

impl Kind for Typed<Counter> {
    async fn call(handle: &Handle<Self>) -> bool {
        handle.call((1, u64::MAX)).await.is_ok()
    }
}

pub(crate) fn run(arguments: &[String]) -> Result<()> {
    let [kind, id, peers, directory] = arguments else { return Err("wrong arguments".into()) };
    let groups = match kind.as_str() {
        "typed" => Groups::new().typed(.., |_| Typed::<Counter>::new()),
        _ => Groups::new().bytes(.., |_, _| Counter::default()),
    };
    let builder = Builder::new(NodeId(id.parse()?), "groups", directory, groups);
    let host = builder.members(peers.split(',')).start_host()?;
    let host = host.with_timeout(Duration::from_secs(60));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    for line in std::io::stdin().lines() {
        let line = line?;
        let answer = match kind.as_str() {
            _ if line == "latency" => percentile_99(&mut std::mem::take(
                &mut *LATENCIES.lock().expect("no caller panics"),
            ))
            .as_micros() as u64,
            "typed" => runtime.block_on(answer::<Typed<Counter>>(&host, &line)),
            _ => runtime.block_on(answer::<Counter>(&host, &line)),
        };
        println!("{answer}");
    }
    Ok(())
}

async fn answer<M: Kind>(host: &Host, line: &str) -> u64 {
    let number = |at| line.split(' ').nth(at).map_or(0, |word| word.parse().expect("a number"));
    let (verb, groups, mut tasks) = (line.split(' ').next(), number(1), JoinSet::new());
    let end = Instant::now() + Duration::from_millis(number(3));
    for caller in 0..if verb == Some("load") { number(2) } else { WAITING } {
        let (host, share) = (host.clone(), (caller..groups).step_by(WAITING as usize).map(GroupId));
        match verb {
            Some("create") => tasks.spawn(create(host, share)),
            Some("touch") => tasks.spawn(touch::<M>(host, share)),
            Some("last") => {
                tasks.spawn(touch::<M>(host, share.filter(move |it| it.0 + 1 == groups)))
            }
            Some("leads") => tasks.spawn(leads::<M>(host, share)),
            _ => tasks.spawn(load::<M>(host, GroupId(caller % groups), end)),
        };
    }
    tasks.join_all().await.into_iter().sum()
}

async fn create(host: Host, groups: impl Iterator<Item = GroupId>) -> u64 {
    for group in groups {
        host.create_group(group, [1, 2, 3].map(NodeId)).await.expect("the hosts run");
    }
    0
}

async fn touch<M: Kind>(host: Host, groups: impl Iterator<Item = GroupId>) -> u64 {
    for group in groups {
        let handle = host.group::<M>(group).await.expect("the group exists");
        while !M::call(&handle).await {
            sleep(Duration::from_millis(1)).await;
        }
    }
    0
}

async fn leads<M: Kind>(host: Host, groups: impl Iterator<Item = GroupId>) -> u64 {
    let mut count = 0;
    for group in groups {
        let handle = host.group::<M>(group).await.expect("the group exists");
        count += u64::from(handle.status().role == Role::Leader);
    }
    count
}

async fn load<M: Kind>(host: Host, group: GroupId, end: Instant) -> u64 {
    let handle = host.group::<M>(group).await.expect("the group exists");
    let leads = handle.status().role == Role::Leader;
    let mut count = 0;
    let mut latencies = Vec::new();
    let mut began = Instant::now();
    while leads && began < end {
        let is_applied = M::call(&handle).await;
        let now = Instant::now();
        latencies.push(now - began);
        began = now;
        if is_applied {
            count += u64::from(now < end);
        } else {
            sleep(Duration::from_millis(1)).await;
        }
    }
    LATENCIES.lock().expect("no caller panics").extend(latencies);
    count
}
