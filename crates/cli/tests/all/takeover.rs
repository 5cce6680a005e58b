//! `serve` in the data directories of a real etcd. A seed selects the logs of the members, the order of
//! the migration, and the steps at which members are killed or changed back.

use crate::common::migration::{Migration, Stop, files_in, write_until};
use crate::common::{
    Client, Process, command, driftless, eventually, failed, get, has_etcd, succeeded,
};
use driftless_harness::reserve_port;
use fastrand::Rng;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::{fs, iter, thread};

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
        let mut migration = Migration::of_etcd(3, random.bool());
        let members = migration.members("n1");
        let endpoints = NAMES.map(|name| migration.client_options(name));
        let stop = AtomicBool::new(false);
        let acknowledged: Vec<_> = thread::scope(|scope| {
            let writers = endpoints.each_ref().map(|it| scope.spawn(|| write_until(&stop, it)));
            let stop = Stop(&stop);
            migrate_with_faults(&mut migration, &mut random);
            drop(stop);
            writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
        });
        migration.etcdctl("n1", &["put", "last", "v"]);
        let revisions = migration.revisions("n1");
        assert!(!acknowledged.is_empty());
        for (key, revision) in &acknowledged {
            assert_eq!(revisions.get(key), Some(revision), "{key}");
        }
        assert!(NAMES.iter().all(|name| migration.revisions(name) == revisions));
        assert_eq!(migration.members("n2"), members);
    });
}

fn migrate_with_faults(migration: &mut Migration, random: &mut Rng) {
    let mut order = NAMES;
    random.shuffle(&mut order);
    let [first, second, third] = order;
    migration.migrate(first, &[]);
    migration.cluster.expect_ready(first);
    // The others get ahead of it.
    migration.etcdctl(first, &["put", "forwarded", "v"]);
    if random.bool() {
        // Meanwhile, the second one cannot commit what it appends.
        migration.cluster.kill(third);
        migration.start("etcd", third, &[]);
    }
    migration.migrate(second, &[]);
    for words in STEPS {
        expect_step(migration, second, words);
        let victim = if random.u8(..3) == 0 { first } else { second };
        migration.cluster.kill(victim);
        if random.bool() {
            // The operator changes it back: either etcd serves, or it refuses to start.
            migration.start("etcd", victim, &[]);
            if migration.cluster.data_dir(victim).join("member/snap").is_file() {
                assert!(!migration.cluster.process(victim).ended().success());
                let directory = migration.cluster.data_dir(victim);
                if !directory.join("member/driftless").exists() {
                    succeeded(&driftless(["hand-back", directory.to_str().unwrap()]));
                    assert!(directory.join("member/snap").is_dir());
                }
            } else {
                migration.etcdctl(victim, &["put", "changed back", "v"]);
            }
            migration.cluster.kill(victim);
        }
        migration.start("driftless", victim, &[]);
        if victim == first {
            migration.migrate(second, &[]);
        }
    }
    if random.bool() {
        migration.etcdctl(first, &["put", "two members", "v"]);
    }
    migration.migrate(third, &[]);
    migration.etcdctl(third, &["put", "three members", "v"]);
}

/// Waits for one of these lines, or until the node runs.
fn expect_step(migration: &mut Migration, name: &str, words: &[&str]) {
    loop {
        let line = migration.cluster.process(name).expect("");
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
    let mut migration = Migration::new(3, false);
    // Both programs cancel a watch without a leader, so a busy machine must not cause an election.
    migration.more_options.push("--election-timeout=3000".into());
    migration.bootstrap();
    let lease = migration.etcdctl("n1", &["lease", "grant", "600"])["ID"].as_i64().unwrap();
    let before = migration.etcdctl("n1", &["put", "k0", "v", &format!("--lease={lease:x}")]);
    let mut watch = command("etcdctl");
    watch.args(["watch", "k", "--prefix", "--rev=1", "--endpoints"]);
    watch.arg(migration.cluster.endpoint("n1"));
    let mut watch = Process::spawn(watch);
    watch.expect("k0");

    migration.cluster.kill("n1");
    // It may have been the leader, and etcd ends a watch that reconnects during its election.
    for name in ["n2", "n3"] {
        migration.etcdctl(name, &["get", "k0"]);
    }
    let files = files_in(&migration.cluster.data_dir("n1"));
    let probes = format!("127.0.0.1:{}", reserve_port());
    migration.start("driftless", "n1", &[&format!("--listen-metrics-urls=http://{probes}")]);
    migration.cluster.process("n1").expect("n2 runs etcd");
    eventually("the probe succeeds", || {
        get(&probes, "/readyz").ok().filter(|it| it.contains("200 OK"))
    });
    migration.etcdctl("n1", &["put", "k1", "v"]);
    watch.expect("k1");
    let early = driftless(["hand-back", migration.cluster.data_dir("n1").to_str().unwrap()]);
    assert!(failed(&early, 1).contains("the member is running"));
    assert_eq!(files_in(&migration.cluster.data_dir("n1")), files);

    migration.migrate("n2", &[]);
    let kept = migration.cluster.process("n1").expect("the files of etcd are kept in");
    assert!(kept.contains("n1/member/etcd"), "{kept}");
    assert!(migration.cluster.data_dir("n1").join("member/etcd/snap/db").is_file());
    let after = migration.etcdctl("n1", &["put", "k2", "v"]);
    watch.expect("k2");
    assert!(after["header"]["raft_term"].as_u64() > before["header"]["raft_term"].as_u64());
    assert_eq!(after["header"]["member_id"], before["header"]["member_id"]);
    assert_eq!(migration.etcdctl("n2", &["get", "k0"])["kvs"][0]["lease"], lease);
    // No call may wait for the third member.
    let id = format!("{lease:x}");
    assert_eq!(migration.etcdctl("n1", &["lease", "timetolive", &id])["granted-ttl"], 600);
    migration.etcdctl("n2", &["lease", "keep-alive", "--once", &id]);
    assert_eq!(watch.output.iter().filter(|line| *line == "k0").count(), 1);

    migration.migrate("n3", &[]);
    migration.cluster.expect_ready("n3");
    fs::remove_dir_all(migration.cluster.data_dir("n3").join("member/etcd")).unwrap();
    migration.migrate("n3", &[]);
    let revisions = migration.revisions("n1");
    assert_eq!(migration.revisions("n3"), revisions);

    // A majority goes back to etcd, writes, and is migrated again. The third member has missed that.
    for name in ["n1", "n2"] {
        migration.cluster.stop(name);
        succeeded(&driftless(["hand-back", migration.cluster.data_dir(name).to_str().unwrap()]));
        migration.start("etcd", name, &[]);
    }
    migration.etcdctl("n1", &["put", "k3", "v"]);
    watch.expect("k3");
    migration.migrate("n1", &[]);
    migration.cluster.process("n1").expect("n3 runs Driftless");
    assert!(migration.cluster.data_dir("n1").join("member/snap").is_dir());
    migration.migrate("n2", &[]);
    assert_eq!(migration.revisions("n1").len(), revisions.len() + 1);
    migration.cluster.process("n3").expect("run `driftless hand-back` on it");
    migration.hand_back("n3");
    migration.start("driftless", "n3", &[]);
    assert_eq!(migration.revisions("n3").len(), revisions.len() + 1);
}

/// The values exceed what a takeover keeps in memory, and what a member loads before it serves.
#[test]
#[ignore = "long: .ci/run runs it"]
fn many_values_and_their_history_are_kept_and_their_first_files_are_closed() {
    if !has_etcd() {
        return;
    }
    let (mut migration, mut random) = (Migration::of_etcd(3, false), Rng::with_seed(1));
    for number in 0..160 {
        let value: String = iter::repeat_with(|| random.alphanumeric()).take(100_000).collect();
        migration.etcdctl("n1", &["put", &(number % 60).to_string(), &value]);
    }
    let history = |migration: &Migration, name| {
        ["--rev=50", "--rev=110", "--rev=161"].map(|revision| {
            migration.etcdctl(name, &["get", "", "--prefix", revision])["kvs"].take()
        })
    };
    let before = history(&migration, "n1");
    assert_eq!(before.each_ref().map(|keys| keys.as_array().unwrap().len()), [49, 60, 60]);

    // After a clean stop, the database has all values.
    for name in NAMES {
        migration.stop(name);
        migration.start("driftless", name, &[]);
        migration.cluster.expect_ready(name);
    }
    for name in NAMES {
        assert!(history(&migration, name) == before, "{name}");
        if driftless_harness::skip_without_linux("the open files are in /proc") {
            continue;
        }
        let descriptors = format!("/proc/{}/fd", migration.cluster.process(name).pid());
        eventually("the member closes etcd's database and its snapshot", || {
            let files = fs::read_dir(&descriptors).unwrap().flatten();
            let mut paths = files.filter_map(|file| fs::read_link(file.path()).ok());
            let is_first =
                |folder: &Path| folder.ends_with("snap") || folder.ends_with("snapshots");
            paths.all(|path| !path.parent().is_some_and(is_first)).then_some(())
        });
    }
}

#[test]
fn directories_of_etcdutl_start_and_one_member_can_force_a_new_cluster() {
    if !has_etcd() {
        return;
    }
    let mut source = Migration::of_etcd(1, false);
    for arguments in [&["put", "key", "v"][..], &["user", "add", "root", "--no-password"]] {
        source.etcdctl("n1", arguments);
    }
    let file = source.cluster.home().join("snapshot.db");
    let mut save = command("etcdctl");
    save.args(["--endpoints", &source.cluster.endpoint("n1"), "snapshot", "save"]).arg(&file);
    succeeded(&save.output().unwrap());
    source.migrate("n1", &[]);
    assert_eq!(source.revisions("n1")["key"], 2);

    let mut migration = Migration::new(3, true);
    for name in NAMES {
        let mut restore = command("etcdutl");
        restore
            .args(["snapshot", "restore", "--bump-revision=1000", "--mark-compacted"])
            .arg(&file);
        restore.args(["--name", name, "--initial-cluster", &migration.cluster.initial_cluster(3)]);
        restore.args(["--initial-advertise-peer-urls", &migration.cluster.peer_url(name)]);
        restore
            .args(migration.wal_option(name))
            .arg("--data-dir")
            .arg(migration.cluster.data_dir(name));
        succeeded(&restore.output().unwrap());
    }
    for name in ["n1", "n2"] {
        migration.start("driftless", name, &[]);
    }
    migration.cluster.process("n1").expect(READY);
    migration.etcdctl("n2", &["put", "next", "v"]);
    assert_eq!(migration.etcdctl("n2", &["get", "next"])["kvs"][0]["create_revision"], 1003);
    assert_eq!(migration.members("n1").1.len(), 3);
    // etcd's old log is not in the way of a return.
    migration.cluster.stop("n1");
    succeeded(&driftless(["hand-back", migration.cluster.data_dir("n1").to_str().unwrap()]));
    migration.cluster.members.kill_all();
    migration.start("driftless", "n3", &["--force-new-cluster"]);
    assert_eq!(migration.members("n3").1.len(), 1);
    let client = Client { endpoints: migration.cluster.endpoint("n3") };
    assert_eq!(client.exec(&["get", "key", "--value-only"]), "v\n");
    assert!(client.json(&["get", "key"])["revision"].as_i64() > Some(1 << 40), "it is a recovery");
}
