//! `driftless hand-back`: real etcd continues a cluster whose members have different logs.

use crate::common::cluster::Cluster;
use crate::common::{Process, command, driftless, eventually, failed, has_etcd, signal, succeeded};
use fastrand::Rng;
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::process::{Command, Output, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];

fn start(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        cluster.start(name, "new", &cluster.initial_cluster(3), &["--bcrypt-cost=4"]);
    }
    for name in names {
        cluster.expect_ready(name);
    }
}

fn hand_back(cluster: &Cluster, name: &str, more: &[&str]) -> Output {
    let mut hand_back = command(crate::common::DRIFTLESS);
    hand_back.arg("hand-back").arg(cluster.data_dir(name)).args(more).output().unwrap()
}

/// etcd with the options of the member. `DRIFTLESS_TEST_ETCD` names another release.
fn etcd(cluster: &Cluster, name: &str, more: &[&str]) -> Command {
    let serve = cluster.command(name, "new", &cluster.initial_cluster(3), more);
    let mut etcd = command(std::env::var("DRIFTLESS_TEST_ETCD").unwrap_or("etcd".to_owned()));
    etcd.args(serve.get_args().skip(1));
    etcd
}

fn start_etcd(cluster: &mut Cluster, name: &str, more: &[&str]) {
    cluster.launch(name, etcd(cluster, name, more));
}

fn etcdctl(endpoint: &str, words: &str) -> Command {
    let mut etcdctl = command("etcdctl");
    etcdctl.args(["--endpoints", endpoint]).args(words.split(' '));
    etcdctl
}

/// The answer of a member to `root`, without its header.
fn read(cluster: &Cluster, name: &str, words: &str) -> Value {
    let mut answer: Value = eventually(words, || {
        let words = format!("{words} -w json --user root:secret");
        serde_json::from_slice(&etcdctl(&cluster.endpoint(name), &words).output().ok()?.stdout).ok()
    });
    if let Some(fields) = answer.as_object_mut() {
        fields
            .retain(|name, _| !["header", "member_id", "raft_term", "revision"].contains(&&**name));
    }
    answer
}

fn assert_equal_hashes(cluster: &Cluster, names: &[&str]) {
    let hash = |name: &&str| {
        read(cluster, name, "get current");
        let hash = &read(cluster, name, "endpoint hashkv")[0]["HashKV"];
        (hash["hash"].as_u64().unwrap(), hash["header"]["revision"].as_u64().unwrap())
    };
    let hashes: Vec<_> = names.iter().map(hash).collect();
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

/// Stops the load also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn members_are_handed_back_in_any_order_under_load() {
    if !has_etcd() {
        return;
    }
    let seed = std::env::var("SEED").map_or_else(|_| fastrand::u64(..), |it| it.parse().unwrap());
    println!("SEED={seed}");
    let (mut random, mut cluster) = (Rng::with_seed(seed), Cluster::of(3));
    start(&mut cluster, &NAMES);
    let first = cluster.endpoint("n1");
    let run = |words: &str| succeeded(&etcdctl(&first, words).output().unwrap());
    let lease = run("lease grant 900").split(' ').nth(1).unwrap().to_owned();
    let put = format!("put leased 1 --lease {lease}");
    let users = ["user add root:secret", "user grant-role root root", "auth enable"];
    for words in ["put old 1", "put old 2", &put, "del old", "compact 3"].iter().chain(&users) {
        run(words);
    }
    let kept = ["member list", "get old --rev 3", "get leased", "lease list", "user get root"];
    let before = kept.map(|words| read(&cluster, "n1", words));

    let endpoints = NAMES.map(|name| cluster.endpoint(name)).join(",");
    let (acknowledged, stops) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let wait_for_writes = |more: usize| {
        let count = || acknowledged.lock().unwrap().len();
        let wanted = count() + more;
        eventually("writes are acknowledged", || (count() >= wanted).then_some(()));
    };
    let mut order = NAMES;
    random.shuffle(&mut order);
    std::thread::scope(|scope| {
        let _stop = Stop(&stops);
        scope.spawn(|| {
            for n in (0..).take_while(|_| !stops.load(Ordering::Relaxed)) {
                let endpoint = endpoints.split(',').nth(n % 3).unwrap();
                let limits = "--dial-timeout 300ms --command-timeout 500ms";
                let words = format!("put load/{n} {n} --user root:secret {limits}");
                if etcdctl(endpoint, &words).output().unwrap().status.success() {
                    acknowledged.lock().unwrap().push(n);
                }
            }
        });
        wait_for_writes(random.usize(1..6));
        for name in order {
            if random.bool() {
                cluster.kill(name);
            } else {
                cluster.stop(name);
            }
            let wal = format!("--wal-dir={}", cluster.home().join(name).join("log").display());
            let options = if random.bool() { vec![&*wal] } else { Vec::new() };
            succeeded(&hand_back(&cluster, name, &options));
            start_etcd(&mut cluster, name, &options);
            wait_for_writes(random.usize(1..4));
        }
    });
    for name in NAMES {
        let words = "get load/ --prefix --print-value-only --user root:secret";
        assert_eq!(kept.map(|words| read(&cluster, name, words)), before);
        let values = succeeded(&etcdctl(&cluster.endpoint(name), words).output().unwrap());
        for n in acknowledged.lock().unwrap().iter() {
            assert!(values.lines().any(|value| value == n.to_string()), "{name} lacks {n}");
        }
    }
    assert_equal_hashes(&cluster, &NAMES);
    assert!(!etcdctl(&first, "get leased").output().unwrap().status.success());
}

fn cluster_version(cluster: &Cluster, name: &str) -> Value {
    eventually("etcd has a cluster version", || {
        let page = crate::common::get(&cluster.endpoint(name), "/version").ok()?;
        let page: Value = serde_json::from_str(page.split_once("\r\n\r\n")?.1).ok()?;
        Some(page["etcdcluster"].clone()).filter(|version| version != "not_decided")
    })
}

#[test]
fn the_cluster_version_does_not_fall_while_a_member_is_down() {
    if !has_etcd() {
        return;
    }
    let mut cluster = Cluster::of(3);
    for name in NAMES {
        start_etcd(&mut cluster, name, &[]);
    }
    let before = eventually("all members have the version of etcd", || {
        let versions = NAMES.map(|name| cluster_version(&cluster, name));
        versions.iter().all(|it| it != "3.0.0").then(|| versions[0].clone())
    });
    for name in NAMES {
        signal(cluster.process(name).pid(), Signal::TERM);
        cluster.process(name).ended();
    }
    cluster.members.kill_all();
    start(&mut cluster, &NAMES);
    for _ in 0..3 {
        cluster.exec(&["put", "k", "v"]);
    }
    for name in NAMES {
        cluster.stop(name);
    }
    fs::remove_dir_all(cluster.data_dir("n2").join("member/etcd")).unwrap();
    for name in ["n1", "n2"] {
        succeeded(&hand_back(&cluster, name, &[]));
        start_etcd(&mut cluster, name, &[]);
    }
    let put = || etcdctl(&cluster.endpoint("n2"), "put k w").output().unwrap().status.success();
    eventually("etcd serves", || put().then_some(()));
    assert_eq!(cluster_version(&cluster, "n1"), before);
    assert_eq!(cluster_version(&cluster, "n2"), before);
}

#[test]
fn more_learners_than_etcd_starts_with_are_refused() {
    let mut cluster = Cluster::of_one();
    for (name, more) in [("n2", &["--learner"][..]), ("n3", &[])] {
        let add = ["member", "add", name, "--peer-urls", &cluster.peer_url(name)];
        cluster.changes(&[&add, more].concat());
    }
    cluster.stop("n1");
    assert!(failed(&hand_back(&cluster, "n1", &[]), 1).contains("--max-learners"));
    succeeded(&hand_back(&cluster, "n1", &["--max-learners=2", "--cluster-version=3.6"]));
    if has_etcd() {
        start_etcd(&mut cluster, "n1", &["--max-learners=2"]);
        assert_eq!(cluster_version(&cluster, "n1"), "3.6.0");
    }
}

#[test]
fn a_database_beyond_the_quota_of_etcd_is_refused_while_driftless_can_start() {
    let mut cluster = Cluster::of(3);
    cluster.start("n1", "new", &cluster.initial_cluster(1), &["--quota-backend-bytes=100000"]);
    cluster.expect_ready("n1");
    // Each value takes a page of its own in etcd's file.
    for key in 0..30 {
        cluster.exec(&["put", &key.to_string(), &"v".repeat(2100)]);
    }
    cluster.stop("n1");
    let refusal = failed(&hand_back(&cluster, "n1", &[]), 1);
    assert!(refusal.contains("quota of 100000 bytes"), "{refusal}");
    cluster.restart("n1", &["--quota-backend-bytes=100000"]);
    cluster.expect_ready("n1");
    cluster.stop("n1");
    let mut advised = refusal.split(' ').skip_while(|word| *word != "--quota-backend-bytes");
    let option = format!("--quota-backend-bytes={}", advised.nth(1).unwrap().trim_end_matches(','));
    succeeded(&hand_back(&cluster, "n1", &[&option]));
    if has_etcd() {
        start_etcd(&mut cluster, "n1", &[&option]);
        read(&cluster, "n1", "put key value");
    }
}

/// A copy of the leader shows what its entries do in Driftless.
#[test]
fn uncommitted_entries_have_the_same_effect_in_etcd() {
    if !has_etcd() {
        return;
    }
    let mut cluster = Cluster::of(4);
    start(&mut cluster, &NAMES);
    let leader = cluster.leader();
    let endpoint = cluster.endpoint(&leader);
    let run = |words: &str| succeeded(&etcdctl(&endpoint, words).output().unwrap());
    let lease = run("lease grant 900").split(' ').nth(1).unwrap().to_owned();
    let leased = ["b", "a", "c"].map(|key| format!("put leased/{key} 1 --lease {lease}"));
    let setup = ["put d/1 1", "put d/2 1", "user add root:secret", "user add old:1", "role add r"];
    for words in leased.iter().map(String::as_str).chain(setup) {
        run(words);
    }
    let followers: Vec<_> = NAMES.into_iter().filter(|name| *name != leader).collect();
    for name in &followers {
        cluster.kill(name);
    }
    let revoke = format!("lease revoke {lease}");
    let tail = [
        "put new 1",
        &revoke,
        "del d/ --prefix",
        "del absent",
        "compact 3",
        "lease grant 800",
        "user add new:1",
        "user grant-role old r",
        "role grant-permission r write a z",
    ];
    let call = |words| {
        let mut call = etcdctl(&endpoint, words);
        call.arg("--command-timeout=1s").stderr(Stdio::null()).spawn().unwrap()
    };
    for mut call in tail.map(call) {
        assert!(!call.wait().unwrap().success());
    }
    cluster.kill(&leader);

    let copy = cluster.data_dir("n4");
    succeeded(&command("cp").arg("-r").arg(cluster.data_dir(&leader)).arg(&copy).output().unwrap());
    succeeded(&driftless(["recover", copy.to_str().unwrap(), "--keep-revisions"]));
    cluster.restart("n4", &[]);
    let members = [&*leader, followers[0]];
    for name in members {
        println!("{}", succeeded(&hand_back(&cluster, name, &[])));
        start_etcd(&mut cluster, name, &[]);
    }
    let count = |name| read(&cluster, name, "lease list")["leases"].as_array().map(Vec::len);
    for name in members {
        for words in ["get a zz", "get a zz --rev 3", "user list", "user get old", "role get r"] {
            assert_eq!(read(&cluster, name, words), read(&cluster, "n4", words), "{words}");
        }
        assert_eq!(count(name), count("n4"));
    }
    assert_equal_hashes(&cluster, &members);
}

#[test]
fn a_refused_hand_back_changes_nothing_and_an_interrupted_one_is_repeated() {
    let mut cluster = Cluster::of(3);
    let alone = cluster.initial_cluster(1);
    let (member, wal) = (cluster.data_dir("n1").join("member"), cluster.home().join("wal"));
    let option = format!("--wal-dir={}", wal.display());
    cluster.start("n1", "new", &alone, &[&option]);
    cluster.expect_ready("n1");
    cluster.exec(&["put", "k", "v"]);
    eventually("the directory is marked", || member.join("wal").exists().then_some(()));
    assert!(failed(&hand_back(&cluster, "n1", &[]), 1).contains("was not handed back"));
    cluster.stop("n1");
    fs::write(wal.join("other.wal"), "").unwrap();
    let refusal = failed(&hand_back(&cluster, "n1", &[&option]), 1);
    assert!(refusal.contains("contains a write-ahead log"), "{refusal}");
    assert_eq!(fs::read_dir(&member).unwrap().count(), 3);
    fs::remove_file(wal.join("other.wal")).unwrap();

    // A folder in the place of the temporary file fails the first step after the commit.
    fs::create_dir(wal.join("hand-back.tmp")).unwrap();
    assert!(failed(&hand_back(&cluster, "n1", &[&option]), 1).contains("repeat the command"));
    assert!(cluster.refused("n1", "new", &alone).contains("was interrupted: repeat it"));
    let has_etcd = has_etcd();
    assert!(!has_etcd || !Process::spawn(etcd(&cluster, "n1", &[&option])).ended().success());
    fs::remove_dir(wal.join("hand-back.tmp")).unwrap();
    for _ in 0..2 {
        assert!(succeeded(&hand_back(&cluster, "n1", &[])).contains("wal/driftless.old"));
    }
    assert!(!wal.join("driftless").exists());
    if has_etcd {
        start_etcd(&mut cluster, "n1", &[&option]);
        assert_eq!(read(&cluster, "n1", "get k")["kvs"][0]["mod_revision"], 2);
    }
}
