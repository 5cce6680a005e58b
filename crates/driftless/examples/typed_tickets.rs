//! The typed application that `cargo xtask upgrade` upgrades. This file is also compiled with the
//! library of an earlier release, so it uses only the interface that was released.
//!
//! Clients take numbered tickets, and a timer expires each ticket. Both roles end with their standard
//! input. A member answers each line there with its status. A client prints the number of each ticket.

use driftless::{App, Builder, Client, Context, Handle, LogOptions};
use driftless::{NodeId, NodeOptions, Report, Typed};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::error::Error;
use std::time::Duration;
use std::{io, process, thread};
use tokio::sync::mpsc::{self, error::TryRecvError};

const CLUSTER: &str = "tickets";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two calls keeps the state small. A large one would be compared less often.
const CALL_PAUSE: Duration = Duration::from_millis(10);
/// The reports that end a member. They are given by name, because releases lack some of them.
const FATAL_REPORTS: [&str; 3] = ["StateDiffers", "StatesUndecided", "SnapshotLost"];

#[derive(Default, Serialize, Deserialize)]
struct Tickets {
    issued: u64,
    expired: u64,
    valid: HashSet<u64>,
    holders: HashMap<String, Holder>,
}

#[derive(Default, Serialize, Deserialize)]
struct Holder {
    tickets: u64,
    last_token: Option<u64>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Take { holder: String },
    Expire(u64),
}

impl App for Tickets {
    type Command = Command;
    type Reply = u64;

    fn apply(&mut self, command: Command, context: &mut Context<Self>) -> u64 {
        match command {
            Command::Take { holder } => {
                self.issued += 1;
                self.valid.insert(self.issued);
                // Members diverge if their versions draw different numbers.
                let token = context.random();
                let holder = self.holders.entry(holder).or_default();
                (holder.tickets, holder.last_token) = (holder.tickets + 1, Some(token));
                context.after(Duration::from_millis(token % 500), Command::Expire(self.issued));
            }
            Command::Expire(ticket) => {
                self.expired += 1;
                self.valid.remove(&ticket);
            }
        }
        self.issued
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (sender, lines) = mpsc::channel(1);
    thread::spawn(move || io::stdin().lines().try_for_each(|_| sender.blocking_send(())));
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [role, id, peers, address, directory] if role == "member" => {
            serve(NodeId(id.parse()?), peers, address, directory, lines).await
        }
        [role, name, addresses] if role == "client" => take_tickets(name, addresses, lines).await,
        _ => Err("usage: typed_tickets member ID PEER_ADDRESS,... CLIENT_ADDRESS DIRECTORY, \
                  or typed_tickets client NAME CLIENT_ADDRESS,..."
            .into()),
    }
}

async fn serve(
    id: NodeId,
    peers: &str,
    address: &str,
    directory: &str,
    mut lines: mpsc::Receiver<()>,
) -> Result<(), Box<dyn Error>> {
    // A member that was down for a few commands needs a snapshot.
    let mut options = NodeOptions::new(id);
    (options.retained_entries, options.raft.catch_up_entries_max) = (5, 5);
    let member = Builder::new(id, CLUSTER, directory, Typed::<Tickets>::new())
        .options(options)
        .log_options(LogOptions::small(1 << 20))
        .members(peers.split(','))
        .listen_for_clients(address)
        .election_timeout(Duration::from_millis(500))
        .snapshot_every_entries(40)
        .compare_every(Duration::from_millis(100))
        .hints(move |report, _| exit_if_fatal(id, report))
        .start()?;
    let handle = member.handle().with_timeout(TIMEOUT);
    loop {
        tokio::select! {
            ended = member.wait() => return Ok(ended?),
            line = lines.recv() => match line {
                Some(()) => println!("{}", status(&handle).await?),
                None => return Ok(()),
            },
        }
    }
}

fn exit_if_fatal(id: NodeId, report: &Report) -> Option<&'static str> {
    let shown = format!("{report:?}");
    if FATAL_REPORTS.iter().any(|name| shown.starts_with(name)) {
        eprintln!("member {id}: {report}");
        process::exit(1);
    }
    None
}

/// Pairs like `issued=7`. The state is read linearizably.
async fn status(handle: &Handle<Typed<Tickets>>) -> Result<String, Box<dyn Error>> {
    let counts = |it: &Tickets| {
        let held = it.holders.values().map(|holder| holder.tickets).sum::<u64>();
        (it.issued, held, it.expired, it.valid.len() as u64)
    };
    let (issued, held, expired, valid) = handle.read(counts).await?;
    let (comparison, versions) = (handle.watch_comparison().borrow().clone(), handle.versions());
    if !comparison.differing.is_empty() || comparison.is_undecided {
        return Err(format!("the members have diverged: {comparison:?}").into());
    }
    let metrics = handle.metrics();
    let pairs = [
        ("issued", issued),
        ("held", held),
        ("expired", expired),
        ("valid", valid),
        ("leader", handle.status().leader.map_or(0, |leader| leader.0)),
        ("snapshots_saved", metrics.snapshots_saved),
        ("snapshots_received", metrics.snapshots_received),
        ("is_confirmed", comparison.is_confirmed.into()),
        ("is_agreed", (versions.agreed == versions.supported).into()),
    ];
    Ok(pairs.map(|(name, value)| format!("{name}={value}")).join(" "))
}

/// Completes its last call before it ends, so that the outcome of every call is known.
async fn take_tickets(
    name: &str,
    addresses: &str,
    mut lines: mpsc::Receiver<()>,
) -> Result<(), Box<dyn Error>> {
    let client = Client::<Tickets>::connect(CLUSTER, addresses).await?.with_timeout(TIMEOUT);
    let mut calls = 0_u64;
    while lines.try_recv() != Err(TryRecvError::Disconnected) {
        calls += 1;
        let take = || Command::Take { holder: format!("{name} {}", calls % 8) };
        let ticket = if calls.is_multiple_of(4) {
            let id = client.request_id().await?;
            let first = client.call_once(id, take()).await?;
            let second = client.call_once(id, take()).await?;
            if first != second {
                return Err(format!("one request has the tickets {first} and {second}").into());
            }
            first
        } else {
            client.call(take()).await?
        };
        println!("{ticket}");
        tokio::time::sleep(CALL_PAUSE).await;
    }
    Ok(())
}
