//! Real processes grow from three hosts to six, lose a zone and shrink again, under load and while they are killed.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod operations;

use accounts::{Accounts, Deposit, SHARDS, shard_of};
use driftless::HostClient;
use driftless_harness::{Process, TIMEOUT, eventually, report_skipped};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const CALLERS: u64 = 32;
/// The pause of a caller between two deposits.
const PAUSE: Duration = Duration::from_millis(50);

struct Cluster {
    shards: u64,
    hosts: driftless_harness::Cluster,
}

impl Cluster {
    fn new(shards: u64) -> Self {
        Self { shards, hosts: driftless_harness::Cluster::of(6) }
    }

    fn client(&self, index: usize) -> &str {
        &self.hosts.members()[index].client_address
    }

    fn run(&self, arguments: [&str; 4]) -> Process {
        let mut command = self.hosts.command(env!("CARGO_BIN_EXE_accounts"), &arguments);
        Process::spawn(command.env("SHARDS", self.shards.to_string()))
    }

    /// The number of members on each host, as `status` shows them.
    fn members(&self) -> Vec<u64> {
        let status = self.app(3, &["status", "--check"]);
        let rows = status.lines().filter(|line| line.starts_with(char::is_numeric));
        rows.map(|row| row.split_whitespace().nth(1).unwrap().parse().unwrap()).collect()
    }

    fn start(&self, index: usize) -> Process {
        let peers: Vec<&str> = self.hosts.members().iter().map(|it| &*it.peer_address).collect();
        let first = peers[..3].join(",");
        let (verb, peers) = match index {
            0..3 => ("serve", first),
            _ => ("join", format!("{},{first}", peers[index])),
        };
        self.run([verb, self.client(index), &peers, &(index + 1).to_string()])
    }
}

/// Each caller deposits one cent at a time in its own accounts, and checks each balance. After `stop`, it checks them once
/// more. Reports how long each deposit took.
#[tokio::main(flavor = "current_thread")]
async fn load(address: &str, shards: u64, waits: &mpsc::Sender<Duration>, stop: &Arc<AtomicBool>) {
    let hosts = HostClient::connect("accounts", address).await.unwrap();
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let client_of = |account| {
            (account, hosts.group::<Accounts>(shard_of(account, shards)).with_timeout(TIMEOUT))
        };
        let accounts: Vec<_> = (caller..shards).step_by(CALLERS as usize).map(client_of).collect();
        let waits = waits.clone();
        let stop = stop.clone();
        callers.spawn(async move {
            for balance in 1.. {
                let is_last = stop.load(Relaxed);
                for (account, shard) in &accounts {
                    let began = Instant::now();
                    assert_eq!(
                        shard.call(Deposit { account: *account, amount: 1 }).await,
                        Ok(Some(balance))
                    );
                    let _ = waits.send(began.elapsed());
                    tokio::time::sleep(PAUSE).await;
                }
                if is_last {
                    break;
                }
            }
        });
    }
    callers.join_all().await;
}

/// `SHARDS=1000` runs it with that many groups. It prints the longest wait of each phase.
#[test]
#[ignore = "long: .ci/run runs it"]
fn no_deposit_is_lost_or_repeated_while_the_cluster_grows_loses_a_zone_and_shrinks() {
    if !operations::program().exists() {
        return report_skipped("the growth of hosts: build the program `driftless` first");
    }
    let shards = std::env::var("SHARDS").map_or(SHARDS, |text| text.parse().unwrap());
    let cluster = Cluster::new(shards);
    let mut hosts: Vec<Process> = (0..3).map(|index| cluster.start(index)).collect();
    hosts[0].expect("has started");
    cluster.app(0, &["status", "--check"]);
    let (sender, waits) = mpsc::channel();
    let stop = Arc::new(AtomicBool::new(false));
    let address = cluster.client(0).to_owned();
    let stopped = stop.clone();
    let callers = std::thread::spawn(move || load(&address, shards, &sender, &stopped));
    let mut began = Instant::now();
    let mut end_phase = |name: &str| {
        let took = began.elapsed();
        let mut all: Vec<Duration> = waits.try_iter().collect();
        all.extend((0..2 * shards).map(|_| waits.recv_timeout(TIMEOUT).unwrap()));
        println!(
            "PHASE {name} in {took:.1?}: {} deposits, and the longest took {:.2?}",
            all.len(),
            all.iter().max().unwrap()
        );
        began = Instant::now();
    };
    end_phase("three hosts");

    for index in 3..6 {
        hosts.push(cluster.start(index));
        hosts[index].expect("has started");
    }
    cluster.rebalance(0);
    assert_eq!(cluster.members(), [shards / 2; 6]);
    end_phase("grown to six hosts");

    hosts[2].kill();
    hosts[5].kill();
    end_phase("without a zone");
    hosts[2] = cluster.start(2);
    hosts[5] = cluster.start(5);
    cluster.app(0, &["status", "--check"]);
    end_phase("the zone has returned");

    // The clients know only host 1. Each old and new host is killed in the middle of a drain.
    for index in 0..3 {
        let id = (index + 1).to_string();
        for killed in [index, index + 3] {
            cluster.interrupt(&mut hosts, killed, &["drain", &id]);
            cluster.app(killed, &["metrics"]);
            eventually("all hosts are connected", || {
                (!cluster.app(3, &["status"]).contains("not connected")).then_some(())
            });
        }
        cluster.app(3, &["drain", &id]);
        cluster.app(3, &["remove", &id]);
        cluster.app(3, &["status", "--check"]);
    }
    assert_eq!(cluster.members(), [shards; 3]);
    end_phase("shrunk to three hosts");

    hosts.clear();
    hosts.extend((3..6).map(|index| cluster.start(index)));
    stop.store(true, Relaxed);
    callers.join().unwrap();
}

#[test]
fn a_deposit_survives_the_loss_of_a_host() {
    let cluster = Cluster::new(4);
    let mut hosts: Vec<Process> = (0..3).map(|index| cluster.start(index)).collect();
    hosts[2].expect("has started");
    let deposit = || cluster.run(["deposit", cluster.client(2), "7", "5"]).expect("");
    assert_eq!(deposit(), "5");
    hosts[0].kill();
    assert_eq!(deposit(), "10");
}
