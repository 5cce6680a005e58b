//! Typed state machines in real members.

mod blocked_leader;
mod bursts;
pub(crate) mod changed_programs;
mod clients;
mod events;
mod mistakes;
mod neighbours;
mod other_clusters;
mod proxy;
mod released;
mod replay;
mod restarts;

use crate::support::{Cluster, fast_elections, reserve_port};
use driftless::{
    App, Builder, Client, ClientPort, Context, Events, NodeId, Queries, Running, Typed,
};
use serde::{Deserialize, Serialize};
use std::time::{Duration, UNIX_EPOCH};

static GATE: std::sync::OnceLock<()> = std::sync::OnceLock::new();

/// A counter. Version 1 has corrected the panic of version 0.
#[derive(Default, Serialize, Deserialize)]
struct Counter<const VERSION: u32 = 0> {
    count: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
    AddLater(Duration),
    Divide(u64),
    Emit(String, u64),
    ReadClock,
    /// Waits for [`GATE`].
    Wait,
    Ignore(String),
    New,
}

impl<const VERSION: u32> App for Counter<VERSION> {
    type Command = Command;
    type Reply = u64;
    const VERSION: u32 = VERSION;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> u64 {
        match command {
            Command::Add(number) => {
                self.count += number;
                context.emit("count", &self.count);
            }
            Command::Emit(topic, times) => (0..times).for_each(|it| context.emit(&topic, &it)),
            Command::AddLater(delay) => drop(context.after(delay, Command::Add(1))),
            Command::Divide(0) if VERSION >= 1 => {}
            Command::Divide(divisor) => self.count /= divisor,
            Command::ReadClock => self.count = UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64,
            Command::Wait => *GATE.wait(),
            Command::Ignore(_) | Command::New => {}
        }
        self.count
    }

    fn check(command: &Command) -> Result<(), String> {
        if matches!(command, Command::Add(0)) { Err("add more than 0".into()) } else { Ok(()) }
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
        self.count
    }
}

/// The directories and the addresses of members with client ports.
struct Members {
    cluster: Cluster,
    clients: Vec<String>,
}

type Member = Running<Typed<Counter>>;

impl Members {
    fn new(count: usize) -> Self {
        let clients = (0..count).map(|_| format!("127.0.0.1:{}", reserve_port())).collect();
        Self { cluster: Cluster::new(count, fast_elections), clients }
    }

    fn builder<A: Queries>(&self, id: u64) -> Builder<Typed<A>> {
        Builder::new(NodeId(id), "test", self.cluster.directory_of(id), Typed::with_queries())
            .options((self.cluster.options)(NodeId(id)))
            .members(&self.cluster.addresses)
    }

    fn start(&self, id: u64, port: impl Fn(ClientPort) -> ClientPort) -> Member {
        let port = port(ClientPort::new(&self.clients[id as usize - 1]));
        self.builder(id).listen_for_clients(port).start().unwrap()
    }

    fn start_all(&self) -> Vec<Member> {
        (1..=self.clients.len() as u64).map(|id| self.start(id, |port| port)).collect()
    }
}

/// A client that does not give up on a slow day.
async fn connect(addresses: &str) -> Client<Counter> {
    Client::connect("test", addresses).await.unwrap().with_timeout(Duration::from_secs(60))
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    driftless_harness::eventually_async(what, async || holds().await.then_some(())).await;
}
