//! `driftless snapshot` and `driftless import`, and in `restores` the property test of all routes.

use crate::common::cluster::Cluster;
use crate::common::{driftless, failed, succeeded};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

/// One member with keys that were changed, deleted, compacted and attached to a lease.
fn filled() -> Cluster {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(1);
    cluster.start("n1", "new", &all, &[]);
    cluster.expect_ready("n1");
    for n in 0..30 {
        cluster.exec(&["put", &format!("k{:02}", n * 7 % 20), &"v".repeat(n * 200)]);
    }
    cluster.exec(&["del", "k03"]);
    let revision = cluster.client().json(&["put", "last", "1"])["revision"].clone();
    cluster.exec(&["compact", &(revision.as_i64().unwrap() - 10).to_string()]);
    let lease = cluster.client().json(&["lease", "grant", "600"])["id"].clone();
    cluster.exec(&["put", "leased", "1", "--lease", lease.as_str().unwrap()]);
    cluster
}

/// All keys with their revisions, and the leases.
fn content(cluster: &Cluster) -> Value {
    let client = cluster.client();
    json!([client.json(&["get", "--prefix", ""]), client.json(&["lease", "list"])])
}

fn save(cluster: &Cluster, file: &Path) {
    cluster.exec(&["snapshot", "save", file.to_str().unwrap()]);
}

const ROOT: &str = "root:secret";

#[test]
fn a_snapshot_is_restored_to_a_cluster_of_three() {
    let mut old = filled();
    let expected = content(&old);
    let file = old.home().join("backup.db");
    let path = file.to_str().unwrap();
    old.changes(&["user", "add", ROOT]);
    old.exec(&["auth", "enable"]);
    old.exec(&["snapshot", "save", path, "--user", ROOT]);
    let status = succeeded(&driftless(["snapshot", "status", path, "--json"]));
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["revision"], expected[0]["revision"]);
    assert_eq!(status["totalKey"], expected[0]["count"]);
    old.stop("n1");

    let mut new = Cluster::of(3);
    let all = new.initial_cluster(3);
    let restore = |new: &Cluster, name: &str| {
        let (urls, dir) = (new.peer_url(name), new.data_dir(name));
        driftless([
            "snapshot",
            "restore",
            path,
            "--name",
            name,
            "--initial-cluster",
            &all,
            "--initial-advertise-peer-urls",
            &urls,
            "--data-dir",
            dir.to_str().unwrap(),
            "--keep-revisions",
        ])
    };
    for name in ["n1", "n2", "n3"] {
        succeeded(&restore(&new, name));
        new.restart(name, &[]);
    }
    assert!(failed(&restore(&new, "n1"), 1).contains("not empty"));
    for name in ["n1", "n2", "n3"] {
        new.expect_ready(name);
    }
    assert!(failed(&new.run(&["get", "last"]), 1).contains("user name is empty"));
    new.changes(&["auth", "disable", "--user", ROOT]);
    assert_eq!(content(&new), expected);
    let next = new.client().json(&["put", "next", "1"])["revision"].as_i64();
    assert_eq!(next, expected[0]["revision"].as_i64().map(|revision| revision + 1));
}

#[test]
fn an_imported_cluster_keeps_its_ids_and_a_bumped_one_has_higher_revisions() {
    let mut old = filled();
    let (expected, members) = (content(&old), old.listed("n1"));
    let file = old.home().join("backup.db");
    let path = file.to_str().unwrap();
    save(&old, &file);
    old.stop("n1");
    fs::remove_dir_all(old.data_dir("n1")).unwrap();
    let dir = old.data_dir("n1");
    let dir = dir.to_str().unwrap();
    succeeded(&driftless(["import", path, "--data-dir", dir]));
    old.restart("n1", &[]);
    old.expect_ready("n1");
    assert_eq!((content(&old), old.listed("n1")), (expected.clone(), members));
    old.stop("n1");
    fs::remove_dir_all(dir).unwrap();

    let bump = ["--bump-revision", "1000", "--mark-compacted"];
    let [bump, by, compacted] = bump;
    failed(&driftless(["snapshot", "restore", path, "--data-dir", dir, bump, by]), 2);
    succeeded(&driftless(["snapshot", "restore", path, "--data-dir", dir, bump, by, compacted]));
    old.restart("n1", &[]);
    old.expect_ready("n1");
    let bumped = content(&old);
    let revision = expected[0]["revision"].as_i64().unwrap() + 1000;
    assert_eq!(bumped[0]["revision"].as_i64(), Some(revision));
    assert_eq!(bumped[0]["kvs"], expected[0]["kvs"]);
    let earlier = (revision - 1).to_string();
    let refused = old.run(&["get", "last", "--rev", &earlier]);
    assert!(failed(&refused, 1).contains("compacted"));
}

/// The second cluster stands for a member of etcd that is cut off, and still sends its older state.
#[test]
fn behind_a_load_balancer_the_confirmed_member_sends_the_snapshot() {
    let clusters = [(); 2].map(|()| Cluster::of(1)).map(|mut cluster| {
        cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
        cluster.expect_ready("n1");
        cluster
    });
    clusters[0].exec(&["put", "k", "acknowledged"]);
    let endpoints =
        crate::common::network::balance(clusters.iter().map(|it| it.endpoint("n1")).collect());
    let file = clusters[0].home().join("backup.db");
    crate::common::Client { endpoints }.exec(&["snapshot", "save", file.to_str().expect("UTF-8")]);
    let saved = fs::read(&file).expect("the snapshot");
    assert!(saved.windows(12).any(|bytes| bytes == b"acknowledged"));
}

#[test]
fn damaged_snapshots_are_refused() {
    let cluster = filled();
    let file = cluster.home().join("backup.db");
    let path = file.to_str().unwrap();
    save(&cluster, &file);
    let dir = cluster.home().join("restored");
    let restore = || driftless(["snapshot", "restore", path, "--data-dir", dir.to_str().unwrap()]);
    let whole = fs::read(&file).unwrap();
    let mut damaged = whole.clone();
    damaged[20_000] ^= 1;
    fs::write(&file, &damaged).unwrap();
    assert!(failed(&restore(), 1).contains("does not match its checksum"));
    assert!(failed(&driftless(["snapshot", "status", path]), 1).contains("damaged"));
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    assert!(failed(&restore(), 1).contains("has no checksum"));
    fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    assert!(failed(&driftless(["snapshot", "status", path]), 1).contains("truncated"));
    fs::write(&file, b"text").unwrap();
    assert!(failed(&driftless(["snapshot", "status", path]), 1).contains("not a database"));
    assert!(!dir.exists());
}

#[test]
fn an_import_keeps_learners_and_witnesses() {
    let mut cluster = Cluster::of(4);
    let (initial, names) = (cluster.initial_cluster(2), ["n1", "n2", "n3", "n4"]);
    for name in &names[..2] {
        cluster.start(name, "new", &initial, &["--strict-reconfig-check=false"]);
    }
    cluster.expect_ready("n1");
    for (members, name, kind) in [(3, "n3", "--witness"), (4, "n4", "--learner")] {
        cluster.changes(&["member", "add", name, kind, "--peer-urls", &cluster.peer_url(name)]);
        cluster.start(name, "existing", &cluster.initial_cluster(members), &[]);
        cluster.process(name).expect("ready ");
    }
    let kinds = || {
        let kinds = names.iter().zip(["voter", "voter", "witness", "learner"]);
        kinds.map(|(name, kind)| ((*name).to_owned(), kind.to_owned())).collect::<Vec<_>>()
    };
    cluster.exec(&["put", "k", "only for members with data"]);
    // An import keeps 8 MiB of values in memory.
    let load = ["--load", "--keep-keys", "--keyspace=120", "--value-size=100000", "--seconds=1"];
    cluster.exec(&[&["bench", "get", "--warmup=1ms", "--clients=4"], &load[..]].concat());
    let file = cluster.home().join("backup.db");
    save(&cluster, &file);
    for name in names {
        cluster.kill(name);
        fs::remove_dir_all(cluster.data_dir(name)).unwrap();
    }
    for name in names {
        let (file, dir) = (file.to_str().unwrap(), cluster.data_dir(name));
        succeeded(&driftless([
            "import",
            file,
            "--name",
            name,
            "--data-dir",
            dir.to_str().unwrap(),
        ]));
        cluster.restart(name, &[]);
    }
    for name in names {
        cluster.process(name).expect("ready ");
    }
    let values = fs::metadata(cluster.files("n3").join("values"));
    assert_eq!(values.map_or(0, |file| file.len()), 0);
    for snapshot in fs::read_dir(cluster.files("n3").join("snapshots")).unwrap() {
        let content = fs::read(snapshot.unwrap().path()).unwrap();
        assert!(!String::from_utf8_lossy(&content).contains("bench/"));
    }
    // The witness votes, and the learner is not promoted when it has caught up.
    cluster.kill("n2");
    crate::common::eventually("a write succeeds", || {
        cluster.run(&["put", "k", "2"]).status.success().then_some(())
    });
    let learner = crate::common::Client { endpoints: cluster.endpoint("n4") };
    let read = || learner.run(&["get", "k", "--serializable", "--value-only"]).stdout;
    crate::common::eventually("the learner has caught up", || (read() == b"2\n").then_some(()));
    let mut found = cluster.kinds();
    found.sort();
    assert_eq!(found, kinds());
    assert!(failed(&learner.run(&["put", "k", "3"]), 1).contains("learner"));
}

#[test]
fn a_restored_member_takes_the_name_of_each_start() {
    let mut cluster = filled();
    let (file, dir) = (cluster.home().join("backup.db"), cluster.data_dir("n2"));
    save(&cluster, &file);
    let (file, dir) = (file.to_str().unwrap(), dir.to_str().unwrap());
    succeeded(&driftless(["snapshot", "restore", file, "--data-dir", dir]));
    for name in ["first", "second"] {
        cluster.restart("n2", &["--name", name]);
        cluster.expect_ready("n2");
        assert_eq!(cluster.listed("n2")[0]["name"], name);
        cluster.stop("n2");
    }
}
