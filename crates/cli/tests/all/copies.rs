//! Copies of a data directory, and empty members, start beside a running cluster.

use crate::common::cluster::Cluster;
use crate::common::{Client, driftless, eventually, failed, signal, succeeded};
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
    cluster.members.kill_all();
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

/// A cluster that has grown from `n1`, which has then lost its disk, and has started with its first options.
fn cluster_with_wiped_first_member() -> Cluster {
    let mut cluster = Cluster::of_one();
    for (size, name) in [(2, "n2"), (3, "n3")] {
        cluster.changes(&["member", "add", name, "--peer-urls", &cluster.peer_url(name)]);
        cluster.start(name, "existing", &cluster.initial_cluster(size), &["--readmit-lost-disks"]);
        cluster.expect_ready(name);
        eventually("all vote", || cluster.kinds().iter().all(|it| it.1 == "voter").then_some(()));
    }
    put_at(&cluster, "n3");
    cluster.kill("n1");
    std::fs::remove_dir_all(cluster.data_dir("n1")).unwrap();

    cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
    let client = Client { endpoints: cluster.endpoint("n1") };
    while cluster.process("n1").status().is_none() {
        assert!(!client.run(&["put", "key", "lost", "--timeout=1s"]).status.success());
    }
    assert_eq!(cluster.process("n1").ended().code(), Some(2));
    cluster.kill("n1");
    cluster
}

#[test]
fn a_wiped_first_member_acknowledges_nothing_and_can_be_replaced() {
    let mut cluster = cluster_with_wiped_first_member();
    let directory = cluster.data_dir("n1");
    succeeded(&driftless([
        "data",
        "set-aside",
        "empty",
        "--data-dir",
        directory.to_str().unwrap(),
    ]));
    cluster.start("n1", "existing", &cluster.initial_cluster(3), &["--replace-lost-disk"]);
    cluster.expect_ready("n1");
    let replaced = Client { endpoints: cluster.endpoint("n1") };
    assert_eq!(replaced.exec(&["get", "key", "--value-only"]), "n3\n");
}

#[test]
fn a_wiped_first_member_stays_refused_until_the_operator_keeps_its_cluster() {
    let mut cluster = cluster_with_wiped_first_member();
    cluster.members.kill_all();
    assert!(
        cluster
            .refused("n1", "new", &cluster.initial_cluster(1))
            .contains("driftless data keep-cluster")
    );

    let keep = |name| {
        driftless(["data", "keep-cluster", "--data-dir", cluster.data_dir(name).to_str().unwrap()])
    };
    failed(&keep("n2"), 1);
    succeeded(&keep("n1"));
    for name in ["n2", "n3", "n1"] {
        cluster.restart(name, &[]);
    }
    for name in ORIGINALS {
        cluster.expect_ready(name);
        put_at(&cluster, name);
    }
    let kept = Client { endpoints: cluster.endpoint("n1") };
    assert_eq!(kept.exec(&["get", "key", "--value-only"]), "n1\n");
}

#[test]
fn after_a_majority_has_begun_anew_the_verdict_names_both_histories() {
    let mut cluster = Cluster::of_three();
    put_at(&cluster, "n3");
    cluster.members.kill_all();
    for name in ["n1", "n2"] {
        std::fs::remove_dir_all(cluster.data_dir(name)).unwrap();
        cluster.start(name, "new", &cluster.initial_cluster(3), &[]);
    }
    cluster.expect_ready("n1");
    put_at(&cluster, "n1");

    cluster.restart("n3", &[]);
    let client = Client { endpoints: cluster.endpoint("n1") };
    eventually("the verdict names the histories", || {
        let status = client.run(&["status", "--check"]);
        assert!(!status.status.success());
        let text = String::from_utf8_lossy(&status.stdout);
        println!("{text}");
        text.contains("histor").then_some(())
    });
}
