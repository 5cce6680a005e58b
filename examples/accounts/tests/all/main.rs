//! Real processes grow from three hosts to five, under load and while they are killed.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod operations;

use accounts::{Accounts, Deposit, SHARDS, shard_of};
use driftless::HostClient;
use driftless_harness::{Process, TIMEOUT, reserve_address};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use tokio::task::JoinSet;

struct Cluster {
    directory: tempfile::TempDir,
    peers: [String; 5],
    clients: [String; 5],
}

impl Cluster {
    fn new() -> Self {
        let addresses = || [(); 5].map(|()| reserve_address());
        Self { directory: tempfile::tempdir().unwrap(), peers: addresses(), clients: addresses() }
    }

    fn run(&self, arguments: [&str; 4]) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_accounts"));
        Process::spawn(command.args(arguments).current_dir(self.directory.path()))
    }

    fn start(&self, index: usize) -> Process {
        let first = self.peers[..3].join(",");
        let (verb, peers) = match index {
            0..3 => ("serve", first),
            _ => ("join", format!("{},{first}", self.peers[index])),
        };
        self.run([verb, &self.clients[index], &peers, &(index + 1).to_string()])
    }
}

/// Deposits one cent at a time in each account, and checks each balance. Returns the last balances.
#[tokio::main(flavor = "current_thread")]
async fn load(address: &str, began: &mpsc::Sender<()>, stop: &Arc<AtomicBool>) -> Vec<(u64, u64)> {
    let (hosts, mut callers) =
        (HostClient::connect("accounts", address).await.unwrap(), JoinSet::new());
    for account in 0..SHARDS {
        let shard = hosts.group::<Accounts>(shard_of(account)).with_timeout(TIMEOUT);
        let (began, stop) = (began.clone(), stop.clone());
        callers.spawn(async move {
            let mut balance = 0;
            while !stop.load(Relaxed) {
                balance += 1;
                assert_eq!(shard.call(Deposit { account, amount: 1 }).await, Ok(Some(balance)));
                (balance == 3).then(|| began.send(()));
            }
            (account, balance)
        });
    }
    callers.join_all().await
}

#[test]
fn no_deposit_is_lost_or_repeated_while_the_shards_spread_and_hosts_are_killed() {
    let cluster = Cluster::new();
    let mut hosts: Vec<Process> = (0..3).map(|index| cluster.start(index)).collect();
    hosts[2].expect("the shards are on 3 hosts");

    let ((began, has_begun), stop) = (mpsc::channel(), Arc::new(AtomicBool::new(false)));
    let (address, stopped) = (cluster.clients[0].clone(), stop.clone());
    let callers = std::thread::spawn(move || load(&address, &began, &stopped));
    (0..SHARDS).for_each(|_| has_begun.recv_timeout(TIMEOUT).unwrap());
    for new in [3, 4] {
        hosts.push(cluster.start(new));
        // Each host is killed in the middle of the moves, and last the host that requests them.
        for killed in 0..=new {
            hosts[new].expect("moved shard");
            hosts[killed].kill();
            hosts[killed] = cluster.start(killed);
        }
        hosts[new].expect(&format!("the shards are on {} hosts", new + 1));
    }
    stop.store(true, Relaxed);
    let balances = callers.join().unwrap();

    // All hosts but the first restart, and a client knows only the newest host.
    hosts.clear();
    hosts.extend((1..5).map(|index| cluster.start(index)));
    hosts[3].expect("the shards are on 5 hosts");
    for (account, balance) in balances {
        let mut client = cluster.run(["deposit", &cluster.clients[4], &account.to_string(), "0"]);
        assert_eq!(client.expect(""), balance.to_string());
    }
}
