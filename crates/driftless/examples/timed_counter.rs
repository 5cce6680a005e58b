//! The next version of `examples/counter`, to which `cargo xtask upgrade` upgrades a cluster. Its
//! state machine has version 1, and uses agreed time from that version on: an alarm rings
//! periodically. It has the same arguments, and also answers `ticks` and `alarms`.

use driftless::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless::{Builder, Bytes, Handle, NodeId, RequestError};
use parking_lot::Mutex;
use std::error::Error;
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Duration, Instant};

const ALARM_INTERVAL_US: u64 = 100_000;

#[derive(Clone, Copy, Default)]
struct State {
    count: u64,
    ticks: u64,
    alarms: u64,
    since_alarm_us: u64,
}

#[derive(Default)]
struct Counter {
    state: Arc<Mutex<State>>,
}

impl StateMachine for Counter {
    type Reader = Arc<Mutex<State>>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn newest_version(&self) -> u32 {
        1
    }

    fn time_since(&self) -> Option<u32> {
        Some(1)
    }

    /// The timer is pending from the start, also while ticks are not allowed yet.
    fn next_timer(&self) -> Option<Duration> {
        Some(Duration::from_micros(ALARM_INTERVAL_US - self.state.lock().since_alarm_us))
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut state = self.state.lock();
        if let Some(tick) = batch.context.tick {
            state.ticks += 1;
            state.since_alarm_us += tick.passed.as_micros() as u64;
            if state.since_alarm_us >= ALARM_INTERVAL_US {
                (state.alarms, state.since_alarm_us) = (state.alarms + 1, 0);
            }
        }
        let add_one = |_| {
            state.count += 1;
            state.count.to_string().into()
        };
        batch.commands.iter().map(add_one).collect()
    }

    fn reader(&self) -> Self::Reader {
        self.state.clone()
    }

    /// Version 0 writes and reads only the first word.
    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let State { count, ticks, alarms, since_alarm_us } = *self.state.lock();
        Box::new(Cursor::new([count, ticks, alarms, since_alarm_us].map(u64::to_le_bytes).concat()))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut words = [[0; 8]; 4];
        snapshot.chain(&[0; 24][..]).read_exact(words.as_flattened_mut())?;
        let [count, ticks, alarms, since_alarm_us] = words.map(u64::from_le_bytes);
        *self.state.lock() = State { count, ticks, alarms, since_alarm_us };
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [id, members, clients, directory] = &args[..] else {
        return Err("usage: timed_counter ID PEER_ADDRESS,... CLIENT_ADDRESS DIRECTORY".into());
    };
    let builder = Builder::new(NodeId(id.parse()?), "counter", directory, Counter::default());
    let listener = TcpListener::bind(clients).await?;
    let node = builder.members(members.split(',')).start_on_current()?;
    println!("ready");
    loop {
        tokio::select! {
            ended = node.wait() => return Ok(ended?),
            client = listener.accept() => tokio::spawn(serve(client?.0, node.handle())),
        };
    }
}

async fn serve(mut client: TcpStream, handle: Handle<Counter>) -> io::Result<()> {
    let (read, mut write) = client.split();
    let mut lines = BufReader::new(read).lines();
    while let Some(line) = lines.next_line().await? {
        let answer = answer(&line, &handle).await.unwrap_or_else(|why| format!("error: {why}"));
        write.write_all(format!("{answer}\n").as_bytes()).await?;
    }
    Ok(())
}

async fn answer(line: &str, handle: &Handle<Counter>) -> Result<String, RequestError> {
    let deadline = Instant::now() + Duration::from_secs(20);
    if line == "incr" {
        let applied = handle.propose("incr".into(), deadline).await?;
        return Ok(String::from_utf8_lossy(&applied.reply).into_owned());
    }
    handle.read_barrier(deadline).await?;
    let state = *handle.reader().lock();
    Ok(match line {
        "get" => state.count.to_string(),
        "ticks" => state.ticks.to_string(),
        "alarms" => state.alarms.to_string(),
        "leader" => handle.status().leader.map_or("none".into(), |leader| leader.to_string()),
        _ => "unknown command: use incr, get, ticks, alarms or leader".into(),
    })
}
