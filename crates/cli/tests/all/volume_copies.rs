//! All members return to copies of their volumes, which were taken at different moments.

use crate::common::cluster::Cluster;
use crate::common::{Client, DRIFTLESS, command, driftless, signal, succeeded};
use crate::members::copy;
use rustix::process::Signal;
use std::fs;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

/// The guide's machines are folders here. The test starts the members itself, so `status` does not wait for them.
const MACHINES: &str = r#"
set -e
declare -A host=([n1]=n1 [n2]=n2 [n3]=n3)
ssh() { local line="${*:2}"; eval "${line//\/var\/lib\/driftless/./$1}"; }
sudo() { "$@"; }
systemctl() { :; }
driftless() { [ "$1" = status ] || timeout 120 "$program" "$@"; }
"#;

/// Runs the commands in these sections of the backup guide.
fn follow_guide(cluster: &Cluster, headings: &[&str]) -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/backup.md");
    let guide = fs::read_to_string(path).unwrap();
    let mut script = MACHINES.to_owned();
    for heading in headings {
        let section = guide.split("\n## ").find(|it| it.starts_with(heading)).unwrap();
        script.extend(section.split("```").filter_map(|block| block.strip_prefix("sh\n")));
    }
    let mut bash = command("bash");
    bash.args(["-c", &script]).current_dir(cluster.home());
    bash.env("program", DRIFTLESS).env("peers", cluster.initial_cluster(3));
    succeeded(&bash.output().unwrap())
}

fn take_copy(cluster: &Cluster, name: &str) {
    copy(&cluster.data_dir(name), &cluster.data_dir(name).with_extension("copy"));
}

fn put_copies_back(cluster: &mut Cluster) {
    cluster.members.kill_all();
    for directory in NAMES.map(|name| cluster.data_dir(name)) {
        fs::remove_dir_all(&directory).unwrap();
        copy(&directory.with_extension("copy"), &directory);
    }
}

fn start(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        cluster.start(name, "new", &cluster.initial_cluster(3), &[]);
    }
    for name in names {
        cluster.expect_ready(name);
    }
}

/// The member that answers a put has stored it.
fn put_at(cluster: &Cluster, name: &str, value: &str) {
    Client { endpoints: cluster.endpoint(name) }.exec(&["put", "key", value]);
}

/// The line of `log verify` about the last entry.
fn last_entry(cluster: &Cluster, name: &str) -> String {
    let report = succeeded(&driftless(["log", "verify", cluster.data_dir(name).to_str().unwrap()]));
    report.lines().find(|line| line.contains("its last entry")).unwrap().trim().to_owned()
}

/// The restored cluster must have this value, and a bumped revision.
fn restore(cluster: &mut Cluster, value: &str) {
    put_copies_back(cluster);
    follow_guide(cluster, &["Copies of all volumes", "2. ", "3. "]);
    start(cluster, &NAMES);
    assert_eq!(cluster.exec(&["get", "key", "--value-only"]).trim(), value);
    let response = cluster.json(&["put", "key", "restored"]);
    assert!(response["revision"].as_u64().is_some_and(|it| it > 1_000_000_000), "{response}");
}

#[test]
fn the_guide_restores_the_newest_copy_of_members_that_were_stopped_in_turn() {
    if driftless_harness::skip_without_linux("the commands of the guide") {
        return;
    }
    let mut cluster = Cluster::of_three();
    for name in ["n3", "n1", "n2"] {
        put_at(&cluster, name, name);
        cluster.stop(name);
        take_copy(&cluster, name);
        start(&mut cluster, &[name]);
    }
    put_copies_back(&mut cluster);
    let all = cluster.initial_cluster(3);
    cluster.start("n2", "new", &all, &[]);
    cluster.start("n3", "new", &all, &[]);
    let refusal = cluster.process("n3").expect("#copies-of-all-volumes");
    let report = cluster.process("n2").expect("older copy");
    assert!(refusal.contains("Keep this directory"), "{refusal}");
    assert!(!refusal.contains("empty") && !report.contains("empty"), "{refusal}\n{report}");
    restore(&mut cluster, "n2");
}

#[test]
fn the_member_with_the_newest_copy_stops_and_keeps_its_entries() {
    if driftless_harness::skip_without_linux("the commands of the guide") {
        return;
    }
    let mut cluster = Cluster::of_three();
    put_at(&cluster, "n1", "old");
    let snapshot_volumes = |cluster: &mut Cluster, names: &[&str]| {
        for name in NAMES {
            signal(cluster.process(name).pid(), Signal::STOP);
        }
        for name in names {
            take_copy(cluster, name);
        }
        for name in NAMES {
            signal(cluster.process(name).pid(), Signal::CONT);
        }
    };
    snapshot_volumes(&mut cluster, &["n1", "n3"]);
    for value in 1..=10 {
        put_at(&cluster, "n2", &value.to_string());
    }
    snapshot_volumes(&mut cluster, &["n2"]);
    put_copies_back(&mut cluster);
    let before = last_entry(&cluster, "n2");
    // The older copies must pass the newest one's term, also if a slow machine has caused elections between the copies.
    let term = |line: &str| line.split(' ').nth(5).unwrap().parse::<u64>().unwrap();
    for _ in term(&last_entry(&cluster, "n1"))..=term(&before) {
        cluster.members.kill_all();
        start(&mut cluster, &["n1", "n3"]);
    }
    cluster.start("n2", "new", &cluster.initial_cluster(3), &[]);
    let refusal = cluster.process("n2").expect("#copies-of-all-volumes");
    assert!(refusal.contains("lacks entries that this member has committed"), "{refusal}");
    assert_eq!(cluster.process("n2").ended().code(), Some(2));
    assert_eq!(last_entry(&cluster, "n2"), before);

    cluster.members.kill_all();
    let recovered = driftless(["recover", cluster.data_dir("n2").to_str().unwrap(), "--json"]);
    let recovered: serde_json::Value = serde_json::from_str(&succeeded(&recovered)).unwrap();
    let last = &recovered["last"];
    assert_eq!(
        before,
        format!("its last entry has term {} and index {}", last["term"], last["index"])
    );
    restore(&mut cluster, "10");
}
