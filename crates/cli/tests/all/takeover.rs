//! `serve` in the data directories of a real etcd. A seed selects the logs of the members, the order of
//! the exchange, and the steps at which members are killed or changed back.

use crate::common::exchange::{Exchange, Stop, files_in, write_until};
use crate::common::{
    Client, Process, command, driftless, eventually, failed, get, has_etcd, succeeded,
};
use driftless_harness::reserve_port;
use fastrand::Rng;
use std::sync::atomic::AtomicBool;
use std::thread;

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const READY: &str = "ready to serve client requests";
const RUNS: &str = "serving clients on";

/// The lines that a member logs after each step. Not all members take all steps.
const STEPS: [&[&str]; 5] = [
    &["has the data of etcd"],
    &[" keys at revision"],
    &["cannot start in this directory"],
    &["voted for"],
    &["creates the state", "receives the state"],
];

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_acknowledged_write_is_lost_with_kills_at_every_step() {
    if !has_etcd() {
        return;
    }
    crate::restores::for_seeds(0..2, |mut random| {
        let mut exchange = Exchange::of_etcd(3, random.bool());
        let members = exchange.members("n1");
        let endpoints = NAMES.map(|name| exchange.client_options(name));
        let stop = AtomicBool::new(false);
        let acknowledged: Vec<_> = thread::scope(|scope| {
            let writers = endpoints.each_ref().map(|it| scope.spawn(|| write_until(&stop, it)));
            let stop = Stop(&stop);
            exchange_with_faults(&mut exchange, &mut random);
            drop(stop);
            writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
        });
        exchange.etcdctl("n1", &["put", "last", "v"]);
        let revisions = exchange.revisions("n1");
        assert!(!acknowledged.is_empty());
        for (key, revision) in &acknowledged {
            assert_eq!(revisions.get(key), Some(revision), "{key}");
        }
        assert!(NAMES.iter().all(|name| exchange.revisions(name) == revisions));
        assert_eq!(exchange.members("n2"), members);
    });
}

fn exchange_with_faults(exchange: &mut Exchange, random: &mut Rng) {
    let mut order = NAMES;
    random.shuffle(&mut order);
    let [first, second, third] = order;
    exchange.exchange(first, &[]);
    exchange.cluster.expect_ready(first);
    // The others get ahead of it.
    exchange.etcdctl(first, &["put", "forwarded", "v"]);
    if random.bool() {
        // Meanwhile, the second one cannot commit what it appends.
        exchange.cluster.kill(third);
        exchange.start("etcd", third, &[]);
    }
    exchange.exchange(second, &[]);
    for words in STEPS {
        expect_step(exchange, second, words);
        let victim = if random.u8(..3) == 0 { first } else { second };
        exchange.cluster.kill(victim);
        if random.bool() {
            // The operator changes it back: either etcd serves, or it refuses to start.
            exchange.start("etcd", victim, &[]);
            if exchange.cluster.data_dir(victim).join("member/snap").is_file() {
                assert!(!exchange.cluster.process(victim).ended().success());
                let directory = exchange.cluster.data_dir(victim);
                if !directory.join("member/driftless").exists() {
                    let has_voted = directory.join("member/takeover/vote").exists();
                    let undone = driftless(["hand-back", directory.to_str().unwrap()]);
                    assert_eq!(undone.status.success(), !has_voted);
                    assert_eq!(directory.join("member/snap").is_file(), has_voted);
                }
            } else {
                exchange.etcdctl(victim, &["put", "changed back", "v"]);
            }
            exchange.cluster.kill(victim);
        }
        exchange.start("driftless", victim, &[]);
        if victim == first {
            exchange.exchange(second, &[]);
        }
    }
    if random.bool() {
        exchange.etcdctl(first, &["put", "two members", "v"]);
    }
    exchange.exchange(third, &[]);
    exchange.etcdctl(third, &["put", "three members", "v"]);
}

/// Waits for one of these lines, or until the node runs.
fn expect_step(exchange: &mut Exchange, name: &str, words: &[&str]) {
    loop {
        let line = exchange.cluster.process(name).expect("");
        if words.iter().chain(&[RUNS]).any(|words| line.contains(words)) {
            return;
        }
    }
}

#[test]
fn clients_keep_their_watches_leases_and_terms() {
    if !has_etcd() {
        return;
    }
    let mut exchange = Exchange::of_etcd(3, false);
    let lease = exchange.etcdctl("n1", &["lease", "grant", "600"])["ID"].as_i64().unwrap();
    let before = exchange.etcdctl("n1", &["put", "k0", "v", &format!("--lease={lease:x}")]);
    let mut watch = command("etcdctl");
    watch.args(["watch", "k", "--prefix", "--rev=1", "--endpoints"]);
    watch.arg(exchange.cluster.endpoint("n1"));
    let mut watch = Process::spawn(watch);
    watch.expect("k0");

    exchange.cluster.kill("n1");
    let files = files_in(&exchange.cluster.data_dir("n1"));
    let probes = format!("127.0.0.1:{}", reserve_port());
    exchange.start("driftless", "n1", &[&format!("--listen-metrics-urls=http://{probes}")]);
    exchange.cluster.process("n1").expect("n2 runs etcd");
    eventually("the probe succeeds", || {
        get(&probes, "/readyz").ok().filter(|it| it.contains("200 OK"))
    });
    exchange.etcdctl("n1", &["put", "k1", "v"]);
    watch.expect("k1");
    let early = driftless(["hand-back", exchange.cluster.data_dir("n1").to_str().unwrap()]);
    assert!(failed(&early, 1).contains("the member is running"));
    assert_eq!(files_in(&exchange.cluster.data_dir("n1")), files);

    exchange.exchange("n2", &[]);
    let kept = exchange.cluster.process("n1").expect("the files of etcd are kept in");
    assert!(kept.contains("n1/member/etcd"), "{kept}");
    assert!(exchange.cluster.data_dir("n1").join("member/etcd/snap/db").is_file());
    let after = exchange.etcdctl("n1", &["put", "k2", "v"]);
    watch.expect("k2");
    assert!(after["header"]["raft_term"].as_u64() > before["header"]["raft_term"].as_u64());
    assert_eq!(after["header"]["member_id"], before["header"]["member_id"]);
    assert_eq!(exchange.etcdctl("n2", &["get", "k0"])["kvs"][0]["lease"], lease);
    // No call may wait for the third member.
    let id = format!("{lease:x}");
    assert_eq!(exchange.etcdctl("n1", &["lease", "timetolive", &id])["granted-ttl"], 600);
    exchange.etcdctl("n2", &["lease", "keep-alive", "--once", &id]);
    assert_eq!(watch.output.iter().filter(|line| *line == "k0").count(), 1);

    exchange.exchange("n3", &[]);
    exchange.cluster.expect_ready("n3");
    std::fs::remove_dir_all(exchange.cluster.data_dir("n3").join("member/etcd")).unwrap();
    exchange.exchange("n3", &[]);
    let revisions = exchange.revisions("n1");
    assert_eq!(exchange.revisions("n3"), revisions);

    // A majority goes back to etcd, writes, and is exchanged again. The third member has missed that.
    for name in ["n1", "n2"] {
        exchange.cluster.stop(name);
        succeeded(&driftless(["hand-back", exchange.cluster.data_dir(name).to_str().unwrap()]));
        exchange.start("etcd", name, &[]);
    }
    exchange.etcdctl("n1", &["put", "k3", "v"]);
    watch.expect("k3");
    exchange.exchange("n1", &[]);
    exchange.cluster.process("n1").expect("n3 runs Driftless");
    assert!(exchange.cluster.data_dir("n1").join("member/snap").is_dir());
    exchange.cluster.kill("n3");
    exchange.exchange("n2", &[]);
    assert_eq!(exchange.revisions("n1").len(), revisions.len() + 1);
}

#[test]
fn directories_of_etcdutl_start_and_one_member_can_force_a_new_cluster() {
    if !has_etcd() {
        return;
    }
    let mut source = Exchange::of_etcd(1, false);
    for arguments in [&["put", "key", "v"][..], &["user", "add", "root", "--no-password"]] {
        source.etcdctl("n1", arguments);
    }
    let file = source.cluster.home.path().join("snapshot.db");
    let mut save = command("etcdctl");
    save.args(["--endpoints", &source.cluster.endpoint("n1"), "snapshot", "save"]).arg(&file);
    succeeded(&save.output().unwrap());
    source.exchange("n1", &[]);
    assert_eq!(source.revisions("n1")["key"], 2);

    let mut exchange = Exchange::new(3, true);
    for name in NAMES {
        let mut restore = command("etcdutl");
        restore
            .args(["snapshot", "restore", "--bump-revision=1000", "--mark-compacted"])
            .arg(&file);
        restore.args(["--name", name, "--initial-cluster", &exchange.cluster.initial_cluster(3)]);
        restore.args(["--initial-advertise-peer-urls", &exchange.cluster.peer_url(name)]);
        restore
            .args(exchange.wal_option(name))
            .arg("--data-dir")
            .arg(exchange.cluster.data_dir(name));
        succeeded(&restore.output().unwrap());
    }
    for name in ["n1", "n2"] {
        exchange.start("driftless", name, &[]);
    }
    exchange.cluster.process("n1").expect(READY);
    assert_eq!(exchange.etcdctl("n2", &["put", "next", "v"])["header"]["revision"], 1003);
    assert_eq!(exchange.members("n1").1.len(), 3);
    // etcd's old log is not in the way of a return.
    exchange.cluster.stop("n1");
    succeeded(&driftless(["hand-back", exchange.cluster.data_dir("n1").to_str().unwrap()]));
    exchange.cluster.running.clear();
    exchange.start("driftless", "n3", &["--force-new-cluster"]);
    assert_eq!(exchange.members("n3").1.len(), 1);
    let client = Client { endpoints: exchange.cluster.endpoint("n3") };
    assert_eq!(client.exec(&["get", "key", "--value-only"]), "v\n");
}
