//! Stores that are too large, or that differ.

use super::expectation::Expected;
use super::{NAMES, TIMING, three, together};
use crate::common::eventually;
use crate::common::network::{Connections, Fault};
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

/// The member recovers by itself, which takes a while on this link.
fn one_differs() {
    let values = ["right", "right", "wrong"].map(|word| word.repeat(20_000));
    let cluster = cluster_with_values([&values[0], &values[1], &values[2]]);
    let (cluster, network, [_, _, n3]) = cluster.start_on_a_network(&TIMING);
    network.impair(Connections::To(n3), Fault::Narrow(6_000));
    cluster.expect(&Expected::degraded(Differs, "n3", 0));
    network.heal();
    cluster.expect(&Expected::healthy());
}

fn all_differ() {
    let mut cluster = cluster_with_values(["one", "two", "three"]);
    for name in NAMES {
        cluster.restart(name, &TIMING);
    }
    cluster.expect(&Expected::degraded(Differs, "", 1));
}
