//! `driftless follow`: a new cluster copies a running one, and takes over from it. Here both are
//! Driftless; `checks/interop` has the same with etcd.

use crate::common::cluster::Cluster;
use crate::common::{Client, DRIFTLESS, Process, command, eventually, failed};
use serde_json::{Value, json};

const ROOT: &str = "root:secret";

/// One running member without data.
fn single() -> Cluster {
    single_with(&[])
}

fn single_with(options: &[&str]) -> Cluster {
    let mut cluster = Cluster::of(1);
    let all = cluster.initial_cluster(1);
    cluster.start("n1", "new", &all, options);
    cluster.expect_ready("n1");
    cluster
}

fn follow(source: &Cluster, target: &Cluster, more: &[&str]) -> std::process::Command {
    let mut follow = command(DRIFTLESS);
    follow.args(["follow", &source.client().endpoints, "--json"]).args(more);
    // Checking a password takes long in a test build.
    follow.args(["--endpoints", &target.client().endpoints, "--timeout", "30"]);
    follow
}

/// All keys with their revisions and leases, and the list of leases.
fn content(client: &Client, more: &[&str]) -> Value {
    let json = |arguments: &[&str]| client.json(&[arguments, more].concat());
    json!([json(&["get", "--prefix", ""]), json(&["lease", "list"])["leases"]])
}

#[test]
fn a_cluster_takes_over_from_a_running_one() {
    let source = single();
    let lease = source.json(&["lease", "grant", "600"])["id"].clone();
    let lease = lease.as_str().unwrap();
    for n in 0..40 {
        source.exec(&["put", &format!("k{:02}", n * 7 % 20), &"v".repeat(n * 100)]);
    }
    source.exec(&["put", "leased", "1", "--lease", lease]);
    source.exec(&["del", "--prefix", "k0"]);
    source.exec(&["compact"]);

    let mut target = Cluster::of_three();
    let mut following = Process::spawn(follow(&source, &target, &[]));
    following.expect("\"loading\"");
    following.expect("\"following\"");
    let refused = failed(&target.run(&["put", "k10", "1"]), 1);
    assert!(refused.contains("is a standby of another one"), "{refused}");
    let ended = source.json(&["lease", "grant", "600"])["id"].clone();
    let ended = ended.as_str().unwrap();
    source.exec(&["put", "ended", "1", "--lease", ended]);
    source.exec(&["put", "k10", "while following"]);
    let read = || target.run(&["get", "k10", "--value-only"]).stdout;
    eventually("a change is copied", || (read() == b"while following\n").then_some(()));
    following.kill();

    // It continues after its own restart, and with another leader.
    source.exec(&["lease", "revoke", ended]);
    source.exec(&["del", "--prefix", "k1"]);
    let leader = target.leader();
    let mut following = Process::spawn(follow(&source, &target, &[]));
    following.expect("\"following\"");
    target.kill(&leader);
    source.exec(&["put", "last", "1"]);
    let ready: Value = serde_json::from_str(&following.expect("\"ready\"")).unwrap();
    let expected = content(&source.client(), &[]);
    assert_eq!(ready["revision"], expected[0]["revision"]);
    assert_eq!(content(&target.client(), &[]), expected);

    let switch = follow(&source, &target, &["--switch", "--rehearse"]).output().unwrap();
    let text = crate::common::succeeded(&switch);
    assert!(text.contains("\"switched\""), "{text}");
    // The first one notices that another command has switched.
    source.exec(&["put", "late", "1"]);
    assert!(!following.ended().success());
    assert_eq!(content(&target.client(), &[]), expected);
    let next = target.json(&["put", "next", "1"])["revision"].as_i64();
    assert_eq!(next, expected[0]["revision"].as_i64().map(|revision| revision + 1));
    let lease = target.json(&["lease", "timetolive", lease]);
    assert!((500..=600).contains(&lease["ttl"].as_i64().unwrap_or(0)), "{lease}");
    let again = follow(&source, &target, &[]).output().unwrap();
    assert!(failed(&again, 1).contains("accepts writes"));
}

#[test]
fn users_of_the_source_are_copied() {
    let (source, target) = (single(), single());
    source.exec(&["put", "k", "1"]);
    let mut following = Process::spawn(follow(&source, &target, &["--user", ROOT]));
    following.expect("\"following\"");
    source.changes(&["user", "add", ROOT]);
    source.exec(&["auth", "enable"]);
    let refused = eventually("the users are copied", || {
        let output = target.run(&["get", "k"]);
        (!output.status.success()).then_some(output)
    });
    let refused = failed(&refused, 1);
    assert!(refused.contains("user name is empty"), "{refused}");
    source.exec(&["put", "k", "2", "--user", ROOT]);
    following.expect("\"ready\"");
    following.kill();
    let switch =
        follow(&source, &target, &["--switch", "--rehearse", "--user", ROOT]).output().unwrap();
    assert!(crate::common::succeeded(&switch).contains("\"switched\""));
    let user = ["--user", ROOT];
    assert_eq!(content(&target.client(), &user), content(&source.client(), &user));
}

#[test]
fn only_an_empty_cluster_can_follow_another_one() {
    let (source, target) = (single(), single());
    source.exec(&["put", "k", "1"]);
    let own = follow(&source, &source, &[]).output().unwrap();
    assert!(failed(&own, 1).contains("the same cluster"));
    target.exec(&["put", "k", "1"]);
    let refused = failed(&follow(&source, &target, &[]).output().unwrap(), 1);
    assert!(refused.contains("has data (revision 2)"), "{refused}");
}

#[test]
fn the_new_cluster_can_have_the_id_of_the_source() {
    let source = single_with(&["--initial-cluster-id=f00d"]);
    source.exec(&["put", "k", "1"]);
    let switch = follow(&source, &single(), &["--switch", "--rehearse"]).output().unwrap();
    crate::common::succeeded(&switch);
    let text = String::from_utf8(switch.stderr).unwrap();
    let option = "--initial-cluster-id=f00d";
    assert!(text.contains("and the source f00d.") && text.contains(option), "{text}");

    let mut target = single_with(&[option]);
    let switch = follow(&source, &target, &["--switch", "--rehearse"]).output().unwrap();
    assert!(crate::common::succeeded(&switch).contains("\"switched\""));
    assert_eq!(String::from_utf8(switch.stderr).unwrap(), "");
    // A restart needs no option, and ignores another one.
    for options in [&[][..], &["--initial-cluster-id=1"], &["--initial-cluster-id=invalid"]] {
        target.stop("n1");
        target.restart("n1", options);
        target.process("n1").expect("of cluster f00d");
        target.expect_ready("n1");
    }
    assert_eq!(target.exec(&["get", "k", "--value-only"]), "1\n");
}

#[test]
fn a_switch_needs_a_choice_and_can_block_the_source() {
    let (source, target) = (single(), single());
    source.exec(&["put", "k", "1"]);
    let refused = failed(&follow(&source, &target, &["--switch"]).output().unwrap(), 2);
    assert!(refused.contains("--block-source") && refused.contains("--rehearse"), "{refused}");

    let switch = follow(&source, &target, &["--switch", "--block-source"]).output().unwrap();
    let text = crate::common::succeeded(&switch);
    assert!(text.contains("alarm disarm") && text.contains("\"switched\""), "{text}");
    for write in [&["put", "k", "late"][..], &["del", "k"]] {
        assert!(!source.run(write).status.success());
    }
    target.exec(&["put", "k", "2"]);
}
