//! Members that are down, hung, or of another release.

use super::expectation::{Expected, client_of_all};
use super::{NAMES, TIMING, run_by, three, three_with, together};
use crate::common::cluster::Cluster;
use crate::common::{Client, eventually, failed, last_release, signal};
use driftless_diagnosis::Cause::{Down, Hung, MixedVersions, Unstable};
use rustix::process::Signal;
use serde_json::Value;
use std::thread;
use std::time::Duration;

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_of_processes_are_named() {
    together!(down, never_started, hung_follower, hung_leader, mixed_versions);
    together!(rolling_restart, crash_loop, separate_clusters);
}

/// As in the guide for upgrades.
fn rolling_restart() {
    let mut cluster = three(&[]);
    let client = client_of_all(&cluster);
    for name in NAMES {
        client.exec(&["status", "--may-stop", name, "--wait=2m"]);
        cluster.stop(name);
        let other = if name == "n1" { "n2" } else { "n1" };
        let refused = client.run(&["status", "--may-stop", other]);
        assert_eq!(refused.status.code(), Some(6), "{refused:?}");
        cluster.restart(name, &TIMING);
    }
    cluster.expect(&Expected::healthy());
    assert!(failed(&client.run(&["status", "--may-stop", "n9"]), 1).contains("member list"));
}

fn crash_loop() {
    let mut cluster = three(&[]);
    for _ in 0..3 {
        cluster.kill("n3");
        cluster.restart("n3", &TIMING);
        cluster.expect_ready("n3");
        // Its first report is on its way.
        thread::sleep(Duration::from_secs(3));
    }
    cluster.expect(&Expected::degraded(Unstable, "n3", 1));
}

fn separate_clusters() {
    let clusters = [Cluster::of_one(), Cluster::of_one()];
    let endpoints = clusters.each_ref().map(|cluster| cluster.endpoint("n1")).join(",");
    eventually("the other cluster is named", || {
        let output = Client { endpoints: endpoints.clone() }.run(&["status", "--check"]);
        let is_named = String::from_utf8_lossy(&output.stdout).contains("#other-cluster");
        (is_named && output.status.code() == Some(6)).then_some(())
    });
    // Waiting would not help.
    let alone = Client { endpoints: clusters[0].endpoint("n1") };
    let refused = alone.run(&["status", "--may-stop=n1", "--wait=1h"]);
    assert_eq!(refused.status.code(), Some(6), "{refused:?}");
    eventually("the question is refused", || {
        let output = Client { endpoints: endpoints.clone() }.run(&["status", "--may-stop=n1"]);
        String::from_utf8_lossy(&output.stderr).contains("another cluster").then_some(())
    });
}

fn down() {
    let mut cluster = three(&[]);
    cluster.kill("n3");
    cluster.expect(&Expected::degraded(Down, "n3", 0));
    cluster.kill("n1");
    cluster.expect(&Expected::unavailable(Down, "n1", 0).and(Down, "n3"));
    cluster.restart("n1", &TIMING);
    cluster.restart("n3", &TIMING);
    cluster.expect(&Expected::healthy());
}

/// The new member has no vote yet, so the cluster still survives a failure.
fn never_started() {
    let mut cluster = three(&[]);
    cluster.changes(&["member", "add", "n4", "--peer-urls", &cluster.peer_url("n4")]);
    let list = cluster.listed("n1");
    let mut members = list.as_array().expect("a list").iter();
    let added = members.find(|it| it.to_string().contains(&cluster.peer_url("n4"))).expect("n4");
    let name = added["name"].as_str().filter(|name| !name.is_empty()).or(added["id"].as_str());
    cluster.expect(&Expected::degraded(Down, name.expect("an ID"), 1));
    cluster.start("n4", "existing", &cluster.initial_cluster(4), &TIMING);
    cluster.expect(&Expected::healthy());
}

fn hung_follower() {
    hung("n3");
}

/// It is also the first endpoint of the command.
fn hung_leader() {
    hung("n1");
}

fn hung(name: &str) {
    let mut cluster = three(&[]);
    let pid = cluster.process(name).pid();
    signal(pid, Signal::STOP);
    cluster.expect(&Expected::degraded(Hung, name, 0));
    // With this timeout, the command ends only if it gives up on the hung member by itself.
    let mut status = client_of_all(&cluster).spawn(&["status", "--json", "--timeout=1h"]);
    let report: Value = serde_json::from_str(&status.expect("\"verdict\"")).expect("JSON");
    status.ended();
    let members = report["members"].as_array().expect("a list");
    let member = members.iter().find(|member| member["name"] == name).expect("the hung member");
    assert!(member["silent"].is_string(), "{report}");
    signal(pid, Signal::CONT);
    cluster.expect(&Expected::healthy());
}

fn mixed_versions() {
    let Some(release) = &last_release() else { return };
    let mut cluster = three_with(&[], |_, _, serve| run_by(release, &[], &serve));
    let upgrade = |cluster: &mut Cluster, name: &str| {
        cluster.stop(name);
        let upgraded = cluster.command(name, "new", &cluster.initial_cluster(3), &TIMING);
        cluster.launch(name, upgraded);
        cluster.expect_ready(name);
    };
    upgrade(&mut cluster, "n1");
    upgrade(&mut cluster, "n2");
    super::make_leader(&cluster, "n1");
    cluster.expect(&Expected::degraded(MixedVersions, "n3", 1));
    // The members exchange their measurements through the leader.
    super::make_leader(&cluster, "n3");
    cluster.expect(&Expected::degraded(MixedVersions, "n3", 1));
    upgrade(&mut cluster, "n3");
    cluster.expect(&Expected::healthy());
}
