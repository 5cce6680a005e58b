//! Stores that are too large, or that differ.

use super::expectation::Expected;
use super::slow_sync::SlowSync;
use super::{NAMES, TIMING, three, together};
use crate::common::eventually;
use crate::damage::cluster_with_values;
use driftless_diagnosis::Cause::{Differs, NeverCompacted, Quota};

const QUOTA: &str = "--quota-backend-bytes=2000000";

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_of_the_store_are_named() {
    together!(quota, never_compacted, one_differs, all_differ);
}

fn quota() {
    let cluster = three(&[QUOTA]);
    let (value, mut stored) = ("v".repeat(100_000), 0);
    eventually("the quota is reached", || {
        stored += 1;
        let put = cluster.run(&["put", &format!("big/{stored}"), &value]);
        String::from_utf8_lossy(&put.stderr).contains("database space exceeded").then_some(())
    });
    cluster.expect(&Expected::unavailable(Quota, "", 1));
    cluster.exec(&["del", "--prefix", "big/"]);
    cluster.exec(&["compact"]);
    cluster.expect(&Expected::healthy());
}

fn never_compacted() {
    let cluster = three(&[QUOTA]);
    let value = "v".repeat(30_000);
    for _ in 0..42 {
        cluster.exec(&["put", "k", &value]);
    }
    cluster.expect(&Expected::degraded(NeverCompacted, "", 1));
    cluster.exec(&["compact"]);
    cluster.expect(&Expected::healthy());
}

/// The member recovers by itself, as soon as it has saved its own state.
fn one_differs() {
    if driftless_harness::skip_without_linux("it uses LD_PRELOAD") {
        return;
    }
    let (mut cluster, disk) = (cluster_with_values(["right", "right", "wrong"]), SlowSync::new());
    disk.set_ms(1_000_000);
    for name in NAMES {
        let mut serve = cluster.command(name, "new", &cluster.initial_cluster(3), &TIMING);
        disk.apply_to(&mut serve, "corrupt");
        cluster.launch(name, serve);
    }
    for name in NAMES {
        cluster.process(name).expect("differs from that of the majority");
    }
    cluster.expect(&Expected::degraded(Differs, "n3", 0));
    disk.set_ms(0);
    cluster.expect(&Expected::healthy());
}

fn all_differ() {
    let mut cluster = cluster_with_values(["one", "two", "three"]);
    for name in NAMES {
        cluster.restart(name, &TIMING);
    }
    for name in NAMES {
        cluster.process(name).expect("no majority agrees");
    }
    cluster.expect(&Expected::unavailable(Differs, "", 0));
}
