//! Three processes serve locks while they are killed in turn.

use driftless_harness::{Process, eventually, reserve_address};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

struct Cluster {
    directory: tempfile::TempDir,
    peers: String,
    clients: [String; 3],
}

impl Cluster {
    fn new() -> Self {
        let addresses = || [(); 3].map(|()| reserve_address());
        let directory = tempfile::tempdir().unwrap();
        Self { directory, peers: addresses().join(","), clients: addresses() }
    }

    fn start(&self, index: usize) -> Process {
        let arguments = ["serve", &self.clients[index], &self.peers, &(index + 1).to_string()];
        let mut command = Command::new(env!("CARGO_BIN_EXE_locks"));
        Process::spawn(command.args(arguments).current_dir(self.directory.path()))
    }

    /// The token, or `None` if the command has had no effect.
    fn run(&self, verb: &str, name: &str, number: u64) -> Option<u64> {
        let arguments = [verb, &self.clients.join(","), name, &number.to_string()];
        let output = Command::new(env!("CARGO_BIN_EXE_locks")).args(arguments).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || error.contains("another holder"), "{error}");
        String::from_utf8_lossy(&output.stdout).trim().parse().ok()
    }
}

#[test]
fn no_token_is_lost_or_repeated_while_members_are_killed() {
    let cluster = Cluster::new();
    let mut members: Vec<Process> = (0..3).map(|index| cluster.start(index)).collect();
    let (stop, began) = (AtomicBool::new(false), Instant::now());
    let take = |client: u64| {
        let goes_on = |_: &u64| !stop.load(Relaxed) && began.elapsed().as_secs() < 120;
        let take = |round| cluster.run("take", &format!("{client}/{round}"), 999).unwrap();
        (0..u64::MAX).take_while(goes_on).map(take).collect::<Vec<u64>>()
    };
    let mut tokens = Vec::new();
    thread::scope(|scope| {
        let clients = [0, 1, 2].map(|client| scope.spawn(move || take(client)));
        for round in 0..6 {
            for step in 0..10 {
                tokens.push(cluster.run("take", &format!("main/{round}/{step}"), 999).unwrap());
            }
            drop(members.remove(0));
            tokens.push(cluster.run("take", &format!("down/{round}"), 999).unwrap());
            members.push(cluster.start(round % 3));
        }
        stop.store(true, Relaxed);
        tokens.extend(clients.into_iter().flat_map(|client| client.join().unwrap()));
    });
    tokens.sort_unstable();
    assert_eq!(tokens, (1..=tokens.len() as u64).collect::<Vec<_>>());
}

#[test]
fn a_lock_expires_on_time_although_all_members_restart() {
    let cluster = Cluster::new();
    let members = [0, 1, 2].map(|index| cluster.start(index));
    assert_eq!(cluster.run("take", "kept", 999), Some(1));
    let began = Instant::now();
    assert_eq!(cluster.run("take", "report", 2), Some(2));
    drop(members);

    let _members = [0, 1, 2].map(|index| cluster.start(index));
    eventually("the lock expires", || cluster.run("take", "report", 999));
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(cluster.run("release", "kept", 2), None);
    assert_eq!(cluster.run("release", "kept", 1), Some(1));
}
