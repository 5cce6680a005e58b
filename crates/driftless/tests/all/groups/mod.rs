//! Hosts of many groups.

mod backups;
mod changed_programs;
mod clients;
mod deployment;
mod disks;
mod lifecycle;
mod neighbours;
mod operating;
mod other_clusters;
mod outages;
mod placement;
mod recovery;
mod released;

use crate::support::{Cluster, Recorder, fast_elections};
use driftless::{
    App, Builder, Context, Events, GroupId, Groups, Handle, Health, Host, HostClient, NodeId,
    Queries, Typed,
};
use driftless_harness::{TIMEOUT, reserve_address};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;
use std::time::Duration;

/// The groups from this ID on have a [`Recorder`], and those below a [`Counter`].
const RECORDERS: u64 = 1000;

static GATE: OnceLock<()> = OnceLock::new();

#[derive(Default, Serialize, Deserialize)]
struct Counter<const VERSION: u32 = 0>(u64);

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
    AddLater(Duration),
    /// Waits for [`GATE`].
    Wait,
    Panic,
    New,
    /// Gives each member another state.
    Diverge,
}

impl<const VERSION: u32> App for Counter<VERSION> {
    type Command = Command;
    type Reply = u64;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> u64 {
        match command {
            Command::Add(number) => {
                self.0 += number;
                context.emit("count", &self.0);
            }
            Command::AddLater(delay) => drop(context.after(delay, Command::Add(1))),
            Command::Wait => *GATE.wait(),
            Command::Panic => assert!(VERSION > 0, "a bug"),
            Command::New => {}
            Command::Diverge => self.0 = fastrand::u64(..),
        }
        self.0
    }

    fn since(command: &Command) -> u32 {
        matches!(command, Command::New).into()
    }
}

impl<const VERSION: u32> Events for Counter<VERSION> {
    type Event = u64;
}

impl<const VERSION: u32> Queries for Counter<VERSION> {
    type Query = ();
    type Answer = u64;

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

/// The directories and the addresses of hosts.
struct Hosts {
    cluster: Cluster,
    clients: Vec<String>,
}

impl Hosts {
    fn new(count: usize) -> Self {
        let clients = (0..=count).map(|_| reserve_address()).collect();
        Self { cluster: Cluster::new(count, fast_elections), clients }
    }

    /// A builder without members.
    fn lone_builder<const VERSION: u32>(&self, id: u64) -> Builder<Groups> {
        let groups = Groups::new()
            .typed(..RECORDERS, |_| Typed::<Counter<VERSION>>::with_queries())
            .bytes(RECORDERS..2 * RECORDERS, |_, _| Recorder::default())
            .listen_for_clients(&self.clients[id as usize - 1]);
        Builder::new(NodeId(id), "test", self.cluster.directory_of(id), groups)
            .options(fast_elections(NodeId(id)))
            .allow_joins()
    }

    fn builder(&self, id: u64) -> Builder<Groups> {
        self.lone_builder::<0>(id).members(&self.cluster.addresses)
    }

    fn start(&self, id: u64) -> Host {
        start(self.builder(id))
    }

    fn start_all(&self) -> Vec<Host> {
        (1..=self.cluster.addresses.len() as u64).map(|id| self.start(id)).collect()
    }

    async fn connect(&self, id: u64) -> HostClient {
        HostClient::connect("test", &self.clients[id as usize - 1]).await.unwrap()
    }
}

fn start(builder: Builder<Groups>) -> Host {
    builder.start_host().unwrap().with_timeout(TIMEOUT)
}

async fn stop_all(hosts: impl IntoIterator<Item = Host>) {
    for host in hosts {
        host.stop().await;
    }
}

async fn create(host: &Host, groups: impl IntoIterator<Item = u64>, on: &[u64]) {
    let mut creations = tokio::task::JoinSet::new();
    for group in groups {
        let (host, on) = (host.clone(), ids(on));
        creations.spawn(async move { host.create_group(GroupId(group), on).await.unwrap() });
    }
    creations.join_all().await;
}

fn ids(hosts: &[u64]) -> Vec<NodeId> {
    hosts.iter().copied().map(NodeId).collect()
}

async fn counter(host: &Host, group: u64) -> Handle<Typed<Counter>> {
    host.group(GroupId(group)).await.unwrap()
}

async fn add(host: &Host, group: u64, number: u64) -> u64 {
    counter(host, group).await.call(Command::Add(number)).await.unwrap()
}

async fn count(host: &Host, group: u64) -> u64 {
    counter(host, group).await.read(|counter| counter.0).await.unwrap()
}

/// Waits for a verdict of `host`.
async fn health_where(host: &Host, holds: impl Fn(&Health) -> bool) -> Health {
    let began = std::time::Instant::now();
    loop {
        let health = host.health().await.unwrap();
        if holds(&health) {
            return health;
        }
        assert!(began.elapsed() < TIMEOUT, "the verdict stays:\n{health}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn whole(host: &Host) -> Health {
    health_where(host, Health::is_whole).await
}
