//! Three processes count while the leader is killed repeatedly. No acknowledged increment may be
//! lost, and none may be applied twice.

use driftless_harness::{Cluster, Process, TIMEOUT, eventually};
use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Instant;

const MEMBERS: usize = 3;
const CLIENTS_EACH: usize = 4;
const ROUNDS: usize = 5;

/// Starts a member, counted from 0, and waits until it accepts clients.
fn start(cluster: &Cluster, member: usize) -> Process {
    let id = (member + 1).to_string();
    let arguments = [&id, &cluster.peers(), address(cluster, member), &id];
    let mut process = Process::spawn(cluster.command(env!("CARGO_BIN_EXE_counter"), &arguments));
    process.expect("ready");
    process
}

fn address(cluster: &Cluster, member: usize) -> &str {
    &cluster.member(member + 1).client_address
}

fn request(cluster: &Cluster, member: usize, what: &str) -> u64 {
    let answer = Connection::open(address(cluster, member)).unwrap().request(what).unwrap();
    answer.parse().unwrap_or_else(|_| panic!("{what}: {answer}"))
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self(BufReader::new(stream)))
    }

    fn request(&mut self, what: &str) -> io::Result<String> {
        self.0.get_mut().write_all(format!("{what}\n").as_bytes())?;
        let mut answer = String::new();
        if self.0.read_line(&mut answer)? == 0 || !answer.ends_with('\n') {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(answer.trim_end().to_owned())
    }
}

/// The result of one request.
enum ClientResult {
    /// The increment was acknowledged with this count.
    Acknowledged { member: usize, count: u64 },
    /// The connection broke before the reply: the increment may have been applied.
    Unknown { member: usize },
    /// The member returned an error.
    Refused { member: usize, why: String },
}

/// Sends increments to `member` until `stop` is set.
fn count(member: usize, address: &str, stop: &AtomicBool, results: &mpsc::Sender<ClientResult>) {
    while !stop.load(Ordering::Relaxed) {
        let Ok(mut connection) = Connection::open(address) else {
            thread::yield_now(); // The member is not running.
            continue;
        };
        while !stop.load(Ordering::Relaxed) {
            let outcome = match connection.request("incr") {
                Ok(answer) => match answer.parse() {
                    Ok(count) => ClientResult::Acknowledged { member, count },
                    Err(_) => ClientResult::Refused { member, why: answer },
                },
                Err(_) => ClientResult::Unknown { member },
            };
            let broken = matches!(outcome, ClientResult::Unknown { .. });
            let _ = results.send(outcome);
            if broken {
                break;
            }
        }
    }
}

/// The results of all clients, checked as they arrive.
#[derive(Default)]
struct Totals {
    counts: BTreeSet<u64>,
    unknown: [usize; MEMBERS],
    kills: [usize; MEMBERS],
}

impl Totals {
    /// Adds a result. Returns the member that acknowledged the increment, if any.
    fn add(&mut self, result: ClientResult) -> Option<usize> {
        match result {
            ClientResult::Acknowledged { member, count } => {
                assert!(self.counts.insert(count), "two increments returned {count}");
                Some(member)
            }
            ClientResult::Unknown { member } => {
                self.unknown[member] += 1;
                // Each kill breaks the connection of a client once, and a second time if the client
                // reconnects before the process has ended.
                let most = self.kills[member] * CLIENTS_EACH * 2;
                assert!(self.unknown[member] <= most, "member {} closes connections", member + 1);
                None
            }
            ClientResult::Refused { member, why } => panic!("member {} refused: {why}", member + 1),
        }
    }

    /// Waits for `wanted` new acknowledgements from members other than `killed`.
    fn wait_for(
        &mut self,
        wanted: usize,
        results: &mpsc::Receiver<ClientResult>,
        killed: Option<usize>,
    ) {
        while let Ok(old) = results.try_recv() {
            self.add(old);
        }
        let until = Instant::now() + TIMEOUT;
        let mut acknowledged = 0;
        while acknowledged < wanted {
            let left = until.saturating_duration_since(Instant::now());
            let result = results.recv_timeout(left).expect("the other members accept increments");
            if self.add(result).is_some_and(|member| Some(member) != killed) {
                acknowledged += 1;
            }
        }
    }
}

#[test]
fn acknowledged_increments_are_applied_exactly_once() {
    let cluster = Cluster::of(MEMBERS);
    let mut processes: Vec<_> = (0..MEMBERS).map(|member| start(&cluster, member)).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let (sender, results) = mpsc::channel();
    let mut clients = Vec::new();
    for member in (0..MEMBERS).flat_map(|member| [member; CLIENTS_EACH]) {
        let address = address(&cluster, member).to_owned();
        let (stop, sender) = (stop.clone(), sender.clone());
        clients.push(thread::spawn(move || count(member, &address, &stop, &sender)));
    }
    drop(sender);

    let mut totals = Totals::default();
    let mut member = 0;
    for _ in 0..ROUNDS {
        totals.wait_for(100, &results, None);
        let leader = eventually("the member knows a leader", || {
            let answer =
                Connection::open(address(&cluster, member)).unwrap().request("leader").unwrap();
            answer.parse::<usize>().ok().map(|id| id - 1)
        });
        totals.kills[leader] += 1;
        processes[leader].kill();
        // The other members elect a leader and complete the pending requests.
        totals.wait_for(100, &results, Some(leader));
        processes[leader] = start(&cluster, leader);
        member = (leader + 1) % MEMBERS;
    }
    totals.wait_for(100, &results, None);
    stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.join().unwrap();
    }
    for result in results {
        totals.add(result);
    }

    let acknowledged = totals.counts.len() as u64;
    let counted = request(&cluster, 0, "get");
    for member in 1..MEMBERS {
        assert_eq!(request(&cluster, member, "get"), counted, "member {}", member + 1);
    }
    let unknown = totals.unknown.iter().sum::<usize>() as u64;
    assert!(unknown > 0, "no request was interrupted, so the kills had no effect");
    assert!(totals.counts.last().is_some_and(|last| *last <= counted));
    assert!(
        (acknowledged..=acknowledged + unknown).contains(&counted),
        "{counted} counted, {acknowledged} acknowledged, {unknown} unknown"
    );
}
