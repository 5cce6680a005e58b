//! A typed service with a constant amount of data, and clients that come and go. The soak test
//! (`checks/interop/performance/soak.py`) runs it.
//!
//!     churn member ID DIRECTORY PEER,... CLIENT_ADDRESS
//!     churn clients CLIENT_ADDRESS,... SECONDS

use driftless::{App, Builder, Client, Context, Events, NodeId, Queries, Typed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const SEATS: u64 = 10_000;
const CLIENTS_AT_ONCE: usize = 4;
const BOOKINGS_OF_A_CLIENT: usize = 50;
/// At this rate, two hours have several snapshots, and the caches are full after the first hour.
const BOOKING_INTERVAL: Duration = Duration::from_millis(8);
const BOOKING_LIFE: Duration = Duration::from_millis(200);

static FINISHED_CLIENTS: AtomicU64 = AtomicU64::new(0);

/// The last guest of each seat.
#[derive(Default, Serialize, Deserialize)]
struct Seats(BTreeMap<u64, String>);

#[derive(Serialize, Deserialize)]
enum Command {
    Book { guest: String },
    Expire { guest: String },
}

impl App for Seats {
    type Command = Command;
    type Reply = ();

    fn apply(&mut self, command: Command, context: &mut Context<Self>) {
        match command {
            Command::Book { guest } => {
                self.0.insert(context.random() % SEATS, guest.clone());
                context.after(BOOKING_LIFE, Command::Expire { guest });
            }
            Command::Expire { guest } => context.emit(guest, &()),
        }
    }
}

impl Queries for Seats {
    type Query = ();
    type Answer = usize;

    fn query(&self, (): ()) -> usize {
        self.0.len()
    }
}

impl Events for Seats {
    type Event = ();
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["member", id, directory, peers, address] => {
            let machine = Typed::<Seats>::with_queries();
            let builder = Builder::new(NodeId(id.parse()?), "seats", directory, machine);
            let member = builder.members(peers.split(',')).listen_for_clients(address).start()?;
            Ok(member.wait().await?)
        }
        ["clients", addresses, seconds] => {
            for place in 0..CLIENTS_AT_ONCE {
                tokio::spawn(run_clients(addresses.to_owned(), place));
            }
            tokio::time::sleep(Duration::from_secs(seconds.parse()?)).await;
            println!("{}", FINISHED_CLIENTS.load(Relaxed));
            // The current clients end in the middle of their work.
            std::process::exit(0)
        }
        _ => Err("see the top of churn.rs for the arguments".into()),
    }
}

/// Runs one client at a time. Each has a session, a connection and a topic of its own.
async fn run_clients(addresses: String, place: usize) {
    for number in 0_u64.. {
        let guest = format!("{:010}/{place}/{number:06}", std::process::id());
        match visit(&addresses, guest).await {
            Ok(()) => _ = FINISHED_CLIENTS.fetch_add(1, Relaxed),
            Err(error) => eprintln!("{error}"),
        }
    }
}

async fn visit(addresses: &str, guest: String) -> Result<(), driftless::CallError> {
    let client = Client::<Seats>::connect("seats", addresses).await?;
    let mut expiries = client.subscribe(&guest).await?;
    for _ in 0..BOOKINGS_OF_A_CLIENT {
        client.call(Command::Book { guest: guest.clone() }).await?;
        tokio::time::sleep(BOOKING_INTERVAL).await;
    }
    client.query(()).await?;
    expiries.next().await?;
    Ok(())
}
