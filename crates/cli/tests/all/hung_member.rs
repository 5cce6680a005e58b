//! The first endpoint hangs, and the other members serve.

use crate::common::cluster::Cluster;
use crate::common::{Client, eventually, metric, signal};
use rustix::process::Signal;

#[test]
fn no_command_waits_for_a_hung_member() {
    let mut cluster = Cluster::of_three();
    // Leases and roles are available once all members have reported their versions.
    for line in [["lease", "grant", "1m"], ["role", "add", "first"]] {
        cluster.exec(&[&line[..], &["--timeout=1m"]].concat());
    }
    signal(cluster.process("n1").pid(), Signal::STOP);
    let others = Client { endpoints: [cluster.endpoint("n2"), cluster.endpoint("n3")].join(",") };
    eventually("the others serve", || {
        others.run(&["get", "k", "--count", "--timeout=1s"]).status.success().then_some(())
    });
    let file = cluster.home().join("backup.db");
    let client = cluster.client();
    // A command that waits for the timeout does not end within the time of this test.
    let start = |line: &[&str]| client.spawn(&[&["--command-timeout", "10m"], line].concat());
    let mut watch = start(&["watch", "k", "--rev", "1"]);
    let commands = [
        &["put", "k", "once"][..],
        &["get", "other", "--count"],
        &["del", "other"],
        &["lease", "grant", "1m"],
        &["lock", "--ttl", "1m", "l", "true"],
        &["role", "add", "reader"],
        &["member", "list"],
        &["snapshot", "save", file.to_str().unwrap()],
    ];
    for mut process in commands.map(start) {
        assert!(process.ended().success(), "{:?}", process.output);
    }
    watch.expect("once");

    // It has received no write that it could execute now.
    signal(cluster.process("n1").pid(), Signal::CONT);
    let resumed = Client { endpoints: cluster.endpoint("n1") };
    eventually("n1 serves", || resumed.run(&["put", "other", "v"]).status.success().then_some(()));
    let read = eventually("n1 answers", || {
        Some(resumed.run(&["get", "k", "--json"])).filter(|output| output.status.success())
    });
    let read: serde_json::Value = serde_json::from_slice(&read.stdout).unwrap();
    assert_eq!(read["kvs"][0]["version"], 1);

    // Reads that need no leader do not wait for a hung majority either.
    for name in ["n2", "n3"] {
        signal(cluster.process(name).pid(), Signal::STOP);
    }
    let alone = cluster.endpoint("n1");
    eventually("n1 has no leader", || {
        (metric(&alone, "etcd_server_has_leader") == Some(0)).then_some(())
    });
    for mut process in [&["get", "k", "--serializable"][..], &["member", "list"]].map(start) {
        assert!(process.ended().success(), "{:?}", process.output);
    }
}
