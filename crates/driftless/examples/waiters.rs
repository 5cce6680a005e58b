//! Measures what waiting costs: `cargo run --release -p driftless --example waiters [WAITERS]`.
//!
//! One member has that many subscribers in its process, and as many through a client, each with a topic of
//! its own. The delay of a wake-up counts from the call of `apply` to the return of `Subscription::next`.

use driftless::{App, Builder, Client, Context, Events, NodeId, Subscription, Typed};
use serde::{Deserialize, Serialize};
use std::error::Error;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

const IDLE: Duration = Duration::from_secs(40);
const WAKE_UPS: usize = 2_000;

static BEGAN: LazyLock<Instant> = LazyLock::new(Instant::now);

#[derive(Default, Serialize, Deserialize)]
struct Bell;

impl App for Bell {
    type Command = String;
    type Reply = ();

    fn apply(&mut self, topic: String, context: &mut Context<Self>) {
        // A real application must not read a clock here.
        context.emit(topic, &BEGAN.elapsed());
    }
}

impl Events for Bell {
    type Event = Duration;
}

async fn wait(mut subscription: Subscription<Bell>, delays: mpsc::UnboundedSender<Duration>) {
    while let Ok(driftless::Notice::Events(applied)) = subscription.next().await {
        let _ = delays.send(BEGAN.elapsed().saturating_sub(applied[0]));
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let waiters: usize = std::env::args().nth(1).map_or(Ok(10_000), |it| it.parse())?;
    let directory = tempfile::tempdir()?;
    let member = Builder::new(NodeId(1), "waiters", directory.path(), Typed::<Bell>::new())
        .members(["127.0.0.1:7001"])
        .listen_for_clients("127.0.0.1:8001")
        .start()?;
    let client = Client::<Bell>::connect("waiters", "127.0.0.1:8001").await?;
    let (handle, (sender, mut delays)) = (member.handle(), mpsc::unbounded_channel());
    for number in 0..waiters {
        tokio::spawn(wait(handle.subscribe(format!("member {number}")).await?, sender.clone()));
        tokio::spawn(wait(client.subscribe(format!("client {number}")).await?, sender.clone()));
    }
    handle.call(String::new()).await?;
    let before = handle.status().last.index.0;
    tokio::time::sleep(IDLE).await;
    println!("entries in {IDLE:?} of waiting: {}", handle.status().last.index.0 - before);
    for place in ["member", "client"] {
        let mut all = Vec::new();
        for number in (0..waiters).cycle().take(WAKE_UPS) {
            handle.call(format!("{place} {number}")).await?;
            all.extend(delays.recv().await);
        }
        all.sort_unstable();
        let (median, high) = (all.get(WAKE_UPS / 2), all.get(WAKE_UPS / 100 * 99));
        if let Some((median, high)) = median.zip(high) {
            println!("wake-up at the {place}: median {median:?}, 99% within {high:?}");
        }
    }
    member.stop().await;
    Ok(())
}
