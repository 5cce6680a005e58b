//! Copies of a data directory, and empty members, start beside a running cluster.

use crate::common::cluster::Cluster;
use crate::common::{Client, signal};
use crate::members::copy;
use rustix::process::Signal;

const ORIGINALS: [&str; 3] = ["n1", "n2", "n3"];

/// A busy machine must not keep an original from answering for so long that its copy is taken for a move.
const PATIENT: &str = "--election-timeout=5000";

/// Three running members. The directory of `n4` is a copy of that of `n3`, which has not missed any entry.
fn cluster_with_copy() -> Cluster {
    let mut cluster = Cluster::of(4);
    start_originals(&mut cluster, &[PATIENT]);
    put_at(&cluster, "n3");

    signal(cluster.process("n3").pid(), Signal::STOP);
    copy(&cluster.data_dir("n3"), &cluster.data_dir("n4"));
    signal(cluster.process("n3").pid(), Signal::CONT);
    cluster
}

fn start_originals(cluster: &mut Cluster, options: &[&str]) {
    for name in ORIGINALS {
        cluster.start(name, "new", &cluster.initial_cluster(3), options);
    }
    for name in ORIGINALS {
        cluster.expect_ready(name);
    }
}

fn put_at(cluster: &Cluster, name: &str) {
    Client { endpoints: cluster.endpoint(name) }.exec(&["put", "key", name]);
}

/// The originals serve, also after a restart without the copy.
fn expect_no_harm(cluster: &mut Cluster) {
    for name in ORIGINALS {
        put_at(cluster, name);
    }
    cluster.running.clear();
    start_originals(cluster, &[]);
    for name in ORIGINALS {
        put_at(cluster, name);
    }
}

#[test]
fn a_copy_stops_while_its_original_runs() {
    let mut cluster = cluster_with_copy();
    cluster.restart("n4", &[]);
    cluster.process("n4").expect("is a copy whose original still runs");
    assert_eq!(cluster.process("n4").ended().code(), Some(2));
    expect_no_harm(&mut cluster);
}

#[test]
fn a_forced_copy_becomes_a_separate_cluster() {
    let mut cluster = cluster_with_copy();
    cluster.restart("n4", &["--force-new-cluster"]);
    cluster.expect_ready("n4");
    put_at(&cluster, "n4");

    let original = Client { endpoints: cluster.endpoint("n1") };
    assert_eq!(original.exec(&["get", "key", "--value-only"]).trim(), "n3");
    expect_no_harm(&mut cluster);
}

#[test]
fn empty_members_bootstrap_no_cluster_beside_one_that_they_list() {
    let mut cluster = Cluster::of_one();
    for name in ["n2", "n3"] {
        cluster.start(name, "new", &cluster.initial_cluster(3), &[]);
        cluster.process(name).expect("does not bootstrap a second cluster");
    }

    let added = Client { endpoints: cluster.endpoint("n2") };
    assert!(!added.run(&["put", "key", "lost", "--timeout=3s"]).status.success());
    put_at(&cluster, "n1");
}
