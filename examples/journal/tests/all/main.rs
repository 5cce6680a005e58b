//! The example as real processes, which an operator restarts, moves, scales and robs of their volumes.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod deployment;
mod network;

use deployment::{Deployment, INITIAL};
use driftless::{App, Client, Context};
use driftless_harness::eventually_async;
use fastrand::Rng;
use network::{background, http};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// A client needs only the types of the commands and replies.
#[derive(Default, Serialize, Deserialize)]
struct Journal;

impl App for Journal {
    type Command = String;
    type Reply = usize;

    fn apply(&mut self, _: String, _: &mut Context<Self>) -> usize {
        unreachable!("a client applies nothing")
    }
}

/// The acknowledged lines, with their numbers.
type Ledger = Arc<Mutex<Vec<(usize, String)>>>;

#[derive(Clone, Copy, Debug)]
enum Accident {
    Terminate,
    Kill,
    KillWhileStarting,
    LoseVolume,
    ScaleUp,
    /// Removes a member, whose pod returns first with its old volume and then with an empty one.
    RemoveAndReturn,
}

const ACCIDENTS: [Accident; 6] = [
    Accident::Terminate,
    Accident::Kill,
    Accident::KillWhileStarting,
    Accident::LoseVolume,
    Accident::ScaleUp,
    Accident::RemoveAndReturn,
];

#[tokio::test]
async fn one_cluster_keeps_all_acknowledged_lines_through_each_accident() {
    run(1, 1).await;
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn one_cluster_keeps_all_acknowledged_lines_through_many_accidents() {
    for seed in 2..6 {
        run(seed, 2).await;
    }
}

#[test]
fn the_guide_shows_the_code_of_the_example() {
    let guide = include_str!("../../../../docs/library/kubernetes.md");
    let (_, rest) = guide.split_once("```rust,ignore\n").unwrap();
    assert!(include_str!("../../src/main.rs").contains(rest.split_once("```").unwrap().0));
}

async fn run(seed: u64, rounds: usize) {
    driftless_harness::limit_test_time();
    let mut random = Rng::with_seed(seed);
    let mut deployment = Deployment::new();

    // The initial pods and a further one start in any order, and some are killed at once.
    let mut order: Vec<usize> = (0..=INITIAL).collect();
    random.shuffle(&mut order);
    for &pod in &order {
        deployment.start(pod);
        sleep(Duration::from_millis(random.u64(..300))).await;
        if random.bool() {
            deployment.start(pod);
        }
    }
    deployment.wait_until_ready().await;

    let ledger = Ledger::default();
    let clients = [
        background().spawn(write_by_http(deployment.http_service(), ledger.clone())),
        background().spawn(write_by_client(deployment.client_service(), ledger.clone())),
    ];
    let mut accidents = ACCIDENTS.repeat(rounds);
    random.shuffle(&mut accidents);
    for accident in accidents {
        let pod = random.usize(..deployment.replicas());
        println!("seed {seed}: {accident:?} at pod {pod}");
        suffer(&mut deployment, accident, pod, &mut random).await;
        deployment.wait_until_ready().await;

        let before = ledger.lock().len();
        let both_write = async || {
            let ledger = ledger.lock();
            let has = |kind| ledger[before..].iter().any(|(_, line)| line.starts_with(kind));
            (has("http") && has("client")).then_some(())
        };
        eventually_async("both clients write", both_write).await;
    }
    for client in clients {
        client.abort();
        assert!(client.await.unwrap_err().is_cancelled());
    }

    let ledger = ledger.lock().clone();
    for pod in 0..deployment.replicas() {
        let text =
            eventually_async("the pod lists", async || deployment.get(pod, "/lines").await).await;
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(BTreeSet::from_iter(&lines).len(), lines.len(), "a line was added twice");
        for (number, line) in &ledger {
            assert_eq!(lines.get(number - 1), Some(&&**line), "seed {seed}, pod {pod}");
        }
    }
}

async fn suffer(deployment: &mut Deployment, accident: Accident, pod: usize, random: &mut Rng) {
    deployment.wait_until_may_stop(pod).await;
    match accident {
        Accident::Terminate => {
            deployment.terminate(pod);
            deployment.start(pod);
        }
        Accident::Kill => deployment.start(pod),
        Accident::KillWhileStarting => start_twice(deployment, pod, random).await,
        Accident::LoseVolume => {
            let id = deployment.id_of(pod);
            deployment.delete_volume(pod);
            start_twice(deployment, pod, random).await;
            deployment.replace_disk(pod, &id).await;
            assert_eq!(deployment.id_of(pod), id);
        }
        Accident::ScaleUp => {
            let first = deployment.replicas();
            deployment.start(first);
            start_twice(deployment, first + 1, random).await;
        }
        Accident::RemoveAndReturn => {
            let id = deployment.id_of(pod);
            deployment.remove(pod, &id).await;
            deployment.start(pod);
            deployment.expect_removal(pod);
            deployment.delete_volume(pod);
            start_twice(deployment, pod, random).await;
            deployment.wait_until_ready().await;
            assert_ne!(deployment.id_of(pod), id);
        }
    }
}

async fn start_twice(deployment: &mut Deployment, pod: usize, random: &mut Rng) {
    deployment.start(pod);
    sleep(Duration::from_millis(random.u64(..300))).await;
    deployment.start(pod);
}

async fn write_by_http(service: String, ledger: Ledger) {
    for count in 0_u64.. {
        let line = format!("http {count}");
        if let Some(number) = http(&service, "POST /lines", &line).await {
            ledger.lock().push((number.trim().parse().unwrap(), line));
        }
        sleep(Duration::from_millis(20)).await;
    }
}

async fn write_by_client(service: String, ledger: Ledger) {
    let client = Client::<Journal>::connect("journal", service).await.unwrap();
    for count in 0_u64.. {
        let line = format!("client {count}");
        if let Ok(number) = client.call(line.clone()).await {
            ledger.lock().push((number, line));
        }
        sleep(Duration::from_millis(20)).await;
    }
}
