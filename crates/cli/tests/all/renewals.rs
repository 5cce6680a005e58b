//! A restored or recovered cluster shares neither revisions nor tokens with the history that it continues.

use crate::common::cluster::Cluster;
use crate::common::{driftless, failed, succeeded};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Output;

const ROOT: &str = "root:secret";

fn put(cluster: &Cluster, key: &str) -> i64 {
    cluster.json(&["put", key, "value"])["revision"].as_i64().unwrap()
}

fn save(cluster: &Cluster, more: &[&str]) -> String {
    let file = cluster.home().join("backup.db").to_str().unwrap().to_owned();
    cluster.exec(&[&["snapshot", "save", &file], more].concat());
    file
}

/// Restores `name` as one of the first `size` members.
fn restore(cluster: &Cluster, name: &str, size: usize, file: &str, more: &[&str]) -> Output {
    let mut restore = crate::common::command(crate::common::DRIFTLESS);
    restore
        .args(["snapshot", "restore", file, "--name", name, "--data-dir"])
        .arg(cluster.data_dir(name));
    restore.args(["--initial-cluster", &cluster.initial_cluster(size)]).args(more);
    restore.output().unwrap()
}

fn start(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        cluster.restart(name, &[]);
    }
    for name in names {
        cluster.expect_ready(name);
    }
}

/// A client that has seen the revision `seen` must list again. Returns the revision of a new write.
#[track_caller]
fn expect_gap(cluster: &Cluster, seen: i64) -> i64 {
    let resumed = cluster.run(&["watch", "--prefix", "", "--rev", &(seen + 1).to_string()]);
    assert!(failed(&resumed, 1).contains("compacted"));
    let next = put(cluster, "later");
    assert!(seen < next && next < 100_000_000_000_000, "{seen}, {next}");
    next
}

#[test]
fn watchers_notice_each_restore_and_a_restart_changes_nothing() {
    const ALL: [&str; 3] = ["n1", "n2", "n3"];
    let mut cluster = Cluster::of_three();
    let saved = put(&cluster, "saved");
    let file = save(&cluster, &[]);
    let mut seen = put(&cluster, "lost");

    for label in ["first", "second"] {
        for name in ALL {
            cluster.kill(name);
            succeeded(&restore(&cluster, name, 3, &file, &["--replace", label]));
        }
        start(&mut cluster, &ALL[..2]);
        let renewed = cluster.home().join(label);
        cluster.exec(&["snapshot", "save", renewed.to_str().unwrap()]);
        succeeded(&restore(&Cluster::of(1), "n1", 1, renewed.to_str().unwrap(), &[]));
        seen = expect_gap(&cluster, seen);

        // The member that starts late must not raise the revision again.
        start(&mut cluster, &ALL[2..]);
        cluster.kill("n1");
        start(&mut cluster, &ALL[..1]);
        assert_eq!(put(&cluster, "later"), seen + 1);
        seen += 1;
        assert_eq!(cluster.json(&["get", "saved"])["kvs"][0]["mod_revision"], saved);
    }
}

fn undo(cluster: &mut Cluster, name: &str, label: &str) {
    cluster.kill(name);
    let directory = cluster.data_dir(name);
    succeeded(&driftless(["data", "undo", label, "--data-dir", directory.to_str().unwrap()]));
}

#[test]
fn watchers_notice_the_undo_of_a_restore() {
    const ALL: [&str; 3] = ["n1", "n2", "n3"];
    let mut cluster = Cluster::of_three();
    let file = save(&cluster, &[]);
    let kept = put(&cluster, "kept");
    for name in ALL {
        cluster.kill(name);
        succeeded(&restore(&cluster, name, 3, &file, &["--replace", "mistake"]));
    }
    start(&mut cluster, &ALL);
    let seen = put(&cluster, "undone");

    for name in ALL {
        undo(&mut cluster, name, "mistake");
    }
    start(&mut cluster, &ALL[..2]);
    let seen = expect_gap(&cluster, seen);
    start(&mut cluster, &ALL[2..]);
    assert_eq!(put(&cluster, "later"), seen + 1);
    assert_eq!(cluster.json(&["get", "kept"])["kvs"][0]["mod_revision"], kept);
}

#[test]
fn the_undo_of_a_wipe_or_of_an_unused_restore_keeps_the_revisions() {
    let mut cluster = Cluster::of_one();
    let file = save(&cluster, &[]);
    let seen = put(&cluster, "kept");
    let directory = cluster.data_dir("n1").to_str().unwrap().to_owned();

    cluster.stop("n1");
    succeeded(&restore(&cluster, "n1", 1, &file, &["--replace", "unused"]));
    succeeded(&driftless(["data", "undo", "unused", "--data-dir", &directory]));
    succeeded(&driftless(["data", "set-aside", "wipe", "--data-dir", &directory]));
    cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
    cluster.expect_ready("n1");
    undo(&mut cluster, "n1", "wipe");

    start(&mut cluster, &["n1"]);
    assert_eq!(put(&cluster, "later"), seen + 1);
}

#[test]
fn a_recovery_beside_a_majority_that_serves_needs_force() {
    let mut cluster = Cluster::of_three();
    cluster.kill("n3");
    let seen = put(&cluster, "kept");
    let directory = cluster.data_dir("n3").to_str().unwrap().to_owned();

    assert!(failed(&driftless(["recover", &directory]), 1).contains("still run as a cluster"));
    cluster.restart("n3", &["--force-new-cluster"]);
    cluster.process("n3").expect("still run as a cluster");
    cluster.kill("n3");
    start(&mut cluster, &["n3"]);
    assert_eq!(put(&cluster, "later"), seen + 1);

    cluster.kill("n3");
    succeeded(&driftless(["recover", "--force", &directory]));
}

#[test]
fn watchers_notice_a_recovery() {
    for is_forced in [false, true] {
        let mut cluster = Cluster::of_three();
        cluster.kill("n1");
        let seen = put(&cluster, "lost");
        cluster.members.kill_all();

        if is_forced {
            cluster.restart("n1", &["--force-new-cluster"]);
            cluster.expect_ready("n1");
        } else {
            succeeded(&driftless(["recover", cluster.data_dir("n1").to_str().unwrap()]));
            start(&mut cluster, &["n1"]);
        }
        expect_gap(&cluster, seen);
    }
}

#[test]
fn a_chosen_revision_falls_only_if_the_operator_insists() {
    let mut cluster = Cluster::of_one();
    let saved = put(&cluster, "saved");
    let file = save(&cluster, &[]);
    for _ in 0..5 {
        put(&cluster, "lost");
    }
    cluster.stop("n1");

    let bump = ["--replace", "bump", "--bump-revision", "1", "--mark-compacted"];
    assert!(
        failed(&restore(&cluster, "n1", 1, &file, &bump), 1).contains("--allow-lower-revision")
    );
    succeeded(&restore(
        &cluster,
        "n1",
        1,
        &file,
        &[&bump[..], &["--allow-lower-revision"]].concat(),
    ));
    start(&mut cluster, &["n1"]);
    assert_eq!(put(&cluster, "later"), saved + 2);
}

/// The response of the JSON gateway of `n1`, with its header.
fn post(cluster: &Cluster, path: &str, token: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(cluster.endpoint("n1")).unwrap();
    let head = format!(
        "POST /v3/{path} HTTP/1.0\r\nAuthorization: {token}\r\nContent-Length: {}",
        body.len()
    );
    write!(stream, "{head}\r\n\r\n{body}").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn clusters_from_one_file_refuse_each_others_tokens() {
    let old = Cluster::of_one();
    old.changes(&["user", "add", ROOT]);
    old.exec(&["auth", "enable"]);
    let file = save(&old, &["--user", ROOT]);

    for options in [&[][..], &["--keep-revisions"]] {
        let [production, copy] = [(); 2].map(|()| {
            let mut cluster = Cluster::of(1);
            succeeded(&restore(&cluster, "n1", 1, &file, options));
            start(&mut cluster, &["n1"]);
            cluster
        });
        let login = post(&copy, "auth/authenticate", "", r#"{"name":"root","password":"secret"}"#);
        let token = login.split(r#""token":""#).nth(1).and_then(|it| it.split('"').next()).unwrap();
        let read = |cluster| post(cluster, "kv/range", token, r#"{"key":"aw=="}"#);
        assert!(read(&copy).contains(" 200 "), "{}", read(&copy));
        assert!(read(&production).contains("invalid auth token"), "{}", read(&production));
    }
}

#[test]
fn a_snapshot_replaces_only_an_older_one_of_its_history() {
    let mut cluster = Cluster::of_one();
    let is_kept = |cluster: &Cluster, number: u32| {
        cluster.home().join(format!("backup.db.kept-{number}")).exists()
    };
    let file = cluster.home().join("backup.db").to_str().unwrap().to_owned();
    let save = |cluster: &Cluster| succeeded(&cluster.run(&["snapshot", "save", &file]));
    for _ in 0..3 {
        let revision = put(&cluster, "key");
        cluster.exec(&["compact", &revision.to_string()]);
        save(&cluster);
    }
    assert!(!is_kept(&cluster, 1));

    // The emptied cluster has the same ID and the same keys, and outgrows the backup.
    let backup = std::fs::read(&file).unwrap();
    cluster.stop("n1");
    std::fs::remove_dir_all(cluster.data_dir("n1")).unwrap();
    cluster.start("n1", "new", &cluster.initial_cluster(1), &[]);
    cluster.expect_ready("n1");
    for _ in 0..20 {
        put(&cluster, "key");
    }
    save(&cluster);
    save(&cluster);
    assert_eq!(std::fs::read(format!("{file}.kept-1")).unwrap(), backup);
    assert!(!is_kept(&cluster, 2));
}

#[test]
fn a_recovered_copy_does_not_start_in_the_place_of_its_original() {
    let mut cluster = Cluster::of_three();
    cluster.stop("n3");
    let original = cluster.data_dir("n3");
    let copy = original.with_file_name("copy");
    crate::members::copy(&original, &copy);
    start(&mut cluster, &["n3"]);
    assert!(succeeded(&driftless(["recover", copy.to_str().unwrap()])).contains("other URLs"));
    let seen = put(&cluster, "later");

    cluster.kill("n3");
    std::fs::remove_dir_all(&original).unwrap();
    std::fs::rename(&copy, &original).unwrap();
    cluster.restart("n3", &[]);
    cluster.process("n3").expect("would stop that cluster");
    cluster.kill("n3");
    assert_eq!(put(&cluster, "the majority serves"), seen + 1);

    let elsewhere = format!("http://{}", driftless_harness::reserve_address());
    cluster.restart(
        "n3",
        &["--initial-advertise-peer-urls", &elsewhere, "--listen-peer-urls", &elsewhere],
    );
    cluster.expect_ready("n3");
}

#[test]
fn a_snapshot_is_saved_through_a_link_and_not_over_a_socket() {
    let cluster = Cluster::of_one();
    let [link, target, socket] =
        ["link", "target", "socket"].map(|it| cluster.data_dir("n1").with_file_name(it));
    let save = |path: &std::path::Path| {
        driftless([
            "snapshot",
            "save",
            path.to_str().unwrap(),
            "--endpoints",
            &cluster.endpoint("n1"),
        ])
    };

    std::os::unix::fs::symlink("target", &link).unwrap();
    for _ in 0..2 {
        succeeded(&save(&link));
        assert!(link.is_symlink() && target.is_file());
    }

    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    assert!(failed(&save(&socket), 1).contains("not a regular file"));
}
