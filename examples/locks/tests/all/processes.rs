//! Three processes serve locks while they are killed in turn.

use driftless_harness::{Cluster, Process, eventually};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

const LOCKS: &str = env!("CARGO_BIN_EXE_locks");

fn start(cluster: &Cluster, id: usize) -> Process {
    let arguments =
        ["serve", &cluster.member(id).client_address, &cluster.peers(), &id.to_string()];
    Process::spawn(cluster.command(LOCKS, &arguments))
}

/// The token, or `None` if the command has had no effect.
fn run(cluster: &Cluster, verb: &str, name: &str, number: u64) -> Option<u64> {
    let arguments = [verb, &cluster.clients(), name, &number.to_string()];
    let output = cluster.command(LOCKS, &arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() || error.contains("another holder"), "{error}");
    String::from_utf8_lossy(&output.stdout).trim().parse().ok()
}

#[test]
fn no_token_is_lost_or_repeated_while_members_are_killed() {
    let cluster = Cluster::of(3);
    let mut members: Vec<Process> = (1..=3).map(|id| start(&cluster, id)).collect();
    let (stop, began) = (AtomicBool::new(false), Instant::now());
    let take = |client: u64| {
        let goes_on = |_: &u64| !stop.load(Relaxed) && began.elapsed().as_secs() < 120;
        let take = |round| run(&cluster, "take", &format!("{client}/{round}"), 999).unwrap();
        (0..u64::MAX).take_while(goes_on).map(take).collect::<Vec<u64>>()
    };
    let mut tokens = Vec::new();
    thread::scope(|scope| {
        let clients = [0, 1, 2].map(|client| scope.spawn(move || take(client)));
        for round in 0..6 {
            for step in 0..10 {
                tokens.push(run(&cluster, "take", &format!("main/{round}/{step}"), 999).unwrap());
            }
            drop(members.remove(0));
            tokens.push(run(&cluster, "take", &format!("down/{round}"), 999).unwrap());
            members.push(start(&cluster, round % 3 + 1));
        }
        stop.store(true, Relaxed);
        tokens.extend(clients.into_iter().flat_map(|client| client.join().unwrap()));
    });
    tokens.sort_unstable();
    assert_eq!(tokens, (1..=tokens.len() as u64).collect::<Vec<_>>());
}

#[test]
fn a_lock_expires_on_time_although_all_members_restart() {
    let cluster = Cluster::of(3);
    let members = [1, 2, 3].map(|id| start(&cluster, id));
    assert_eq!(run(&cluster, "take", "kept", 999), Some(1));
    let began = Instant::now();
    assert_eq!(run(&cluster, "take", "report", 2), Some(2));
    drop(members);

    let _members = [1, 2, 3].map(|id| start(&cluster, id));
    eventually("the lock expires", || run(&cluster, "take", "report", 999));
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(run(&cluster, "release", "kept", 2), None);
    assert_eq!(run(&cluster, "release", "kept", 1), Some(1));
}
