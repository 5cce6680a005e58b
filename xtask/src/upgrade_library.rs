//! Upgrading a cluster of an application from an earlier release of the library.
//!
//! Three processes of the release's `examples/counter` are replaced under load by
//! `crates/driftless/examples/timed_counter.rs`, which uses agreed time. Ticks must begin only when
//! the last one is replaced, and every increment must count exactly once.

use crate::Failure;
use driftless_harness::{Cluster, TIMEOUT, eventually};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const MEMBERS: [usize; 3] = [1, 2, 3];
const CLIENTS_EACH: usize = 2;
/// The number of increments that each member must acknowledge in each stage.
const INCREMENTS: u64 = 50;
/// A stage lasts at least this long, so that members have time to agree on a version too early.
const STAGE_MIN: Duration = Duration::from_secs(1);

/// Upgrades from the program `old` to `new`.
pub(crate) fn run(old: &Path, new: &Path) -> Result<(), Failure> {
    let mut cluster = Upgrade { members: Cluster::of(3), loads: BTreeMap::new(), replies: vec![] };
    for member in MEMBERS {
        cluster.start(member, old)?;
    }
    cluster.work()?;

    let last = cluster.leader(1)?;
    let mut upgraded = vec![];
    for member in MEMBERS.into_iter().filter(|member| *member != last) {
        cluster.kill(member)?;
        cluster.start(member, new)?;
        upgraded.push(member);
        cluster.work_without_ticks(&upgraded)?;
    }
    // A new member leads: first while the old one is down, then while it follows.
    cluster.kill(last)?;
    cluster.work_without_ticks(&upgraded)?;
    cluster.start(last, old)?;
    cluster.work_without_ticks(&upgraded)?;

    cluster.kill(last)?;
    cluster.start(last, new)?;
    for member in MEMBERS {
        wait_until("a tick", || Ok(cluster.number(member, "ticks")? > 0))?;
    }
    cluster.work()?;
    for member in MEMBERS {
        cluster.end_load(member)?;
    }
    // Without commands, only the timer causes ticks.
    for member in MEMBERS {
        let before = cluster.number(member, "alarms")?;
        wait_until("an alarm", || Ok(cluster.number(member, "alarms")? > before))?;
    }
    cluster.check_count()
}

struct Upgrade {
    members: Cluster,
    /// The clients of each running member.
    loads: BTreeMap<usize, Clients>,
    /// The replies to the clients that have ended.
    replies: Vec<u64>,
}

#[derive(Default)]
struct Clients {
    load: Arc<Load>,
    clients: Vec<JoinHandle<io::Result<Vec<u64>>>>,
}

#[derive(Default)]
struct Load {
    acknowledged: AtomicU64,
    has_ended: AtomicBool,
}

impl Upgrade {
    fn start(&mut self, member: usize, program: &Path) -> Result<(), Failure> {
        let mut command = Command::new(program);
        command.args([&member.to_string(), &self.members.peers(), self.address(member)]);
        command.arg(self.members.data_dir(member));
        self.members.start_interactive(member, command).expect("ready");

        let mut started = Clients::default();
        for _ in 0..CLIENTS_EACH {
            let connection = connect(self.address(member))?;
            let load = started.load.clone();
            started.clients.push(thread::spawn(move || increment(&connection, &load)));
        }
        self.loads.insert(member, started);
        Ok(())
    }

    fn address(&self, member: usize) -> &str {
        &self.members.member(member).client_address
    }

    /// Ends the clients of this member first, so that the outcome of every increment is known.
    fn kill(&mut self, member: usize) -> Result<(), Failure> {
        self.end_load(member)?;
        self.loads.remove(&member);
        self.members.kill(member);
        Ok(())
    }

    fn end_load(&mut self, member: usize) -> Result<(), Failure> {
        let running = self.loads.get_mut(&member).ok_or("the member does not run")?;
        running.load.has_ended.store(true, SeqCst);
        for client in running.clients.drain(..) {
            self.replies.extend(client.join().map_err(|_| "a client has panicked")??);
        }
        Ok(())
    }

    /// Lets every running member acknowledge increments.
    fn work(&mut self) -> Result<(), Failure> {
        let begun = Instant::now();
        for member in MEMBERS {
            let Some(Clients { load, clients }) = self.loads.get(&member) else { continue };
            let goal = load.acknowledged.load(SeqCst) + INCREMENTS;
            let has_failed = || clients.iter().any(JoinHandle::is_finished);
            let is_done = || load.acknowledged.load(SeqCst) >= goal && begun.elapsed() >= STAGE_MIN;
            wait_until("increments", || Ok(is_done() || has_failed()))?;
            if has_failed() {
                // This returns the error of the client.
                self.end_load(member)?;
            }
        }
        Ok(())
    }

    fn work_without_ticks(&mut self, upgraded: &[usize]) -> Result<(), Failure> {
        self.work()?;
        for member in upgraded {
            if self.number(*member, "ticks")? > 0 {
                return Err("a tick was applied while an old member is in the cluster".into());
            }
        }
        let leader = self.leader(upgraded[0])?;
        let kind = if upgraded.contains(&leader) { "a new" } else { "an old" };
        let running = self.loads.len();
        println!(
            "no tick with {} new of {running} running members and {kind} leader",
            upgraded.len()
        );
        Ok(())
    }

    /// The replies must be 1, 2, 3 and so on, up to the count of every member.
    fn check_count(&mut self) -> Result<(), Failure> {
        self.replies.sort_unstable();
        if let Some((due, reply)) = (1..).zip(&self.replies).find(|(due, reply)| due != *reply) {
            return Err(
                format!("increment {due} was lost or repeated: the reply is {reply}").into()
            );
        }
        let increments = self.replies.len() as u64;
        for member in MEMBERS {
            let count = self.number(member, "get")?;
            if count != increments {
                return Err(format!("a member counts {count} of {increments} increments").into());
            }
        }
        println!("{increments} increments were counted once, and the timer fires on all members");
        Ok(())
    }

    fn leader(&self, asked: usize) -> Result<usize, Failure> {
        let mut id = 0;
        wait_until("a leader", || {
            id = ask(&connect(self.address(asked))?, "leader")?.parse().unwrap_or(0);
            Ok(id > 0)
        })?;
        Ok(id)
    }

    fn number(&self, member: usize, request: &str) -> io::Result<u64> {
        ask_number(&connect(self.address(member))?, request)
    }
}

fn increment(connection: &TcpStream, load: &Load) -> io::Result<Vec<u64>> {
    let mut replies = vec![];
    while !load.has_ended.load(SeqCst) {
        replies.push(ask_number(connection, "incr")?);
        load.acknowledged.fetch_add(1, SeqCst);
    }
    Ok(replies)
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let connection = TcpStream::connect(address)?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    Ok(connection)
}

fn ask(mut connection: &TcpStream, request: &str) -> io::Result<String> {
    connection.write_all(format!("{request}\n").as_bytes())?;
    BufReader::new(connection).lines().next().ok_or(io::ErrorKind::UnexpectedEof)?
}

fn ask_number(connection: &TcpStream, request: &str) -> io::Result<u64> {
    let answer = ask(connection, request)?;
    answer.parse().map_err(|_| io::Error::other(format!("`{request}` is answered with `{answer}`")))
}

fn wait_until(what: &str, mut is_met: impl FnMut() -> io::Result<bool>) -> Result<(), Failure> {
    Ok(eventually(what, || is_met().map(|is_met| is_met.then_some(())).transpose())?)
}
