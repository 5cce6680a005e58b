//! Options of etcd's procedures: `--wal-dir` and `--force-new-cluster`.

use crate::common::cluster::Cluster;
use crate::common::signal;
use crate::common::{driftless, eventually, failed, succeeded};
use crate::members::copy;
use rustix::process::Signal;
use std::fs;
use std::path::Path;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn segments(folder: &Path) -> Vec<fs::DirEntry> {
    let entries = fs::read_dir(folder).unwrap().flatten();
    entries.filter(|it| it.file_name().to_string_lossy().starts_with("segment-")).collect()
}

/// Starts `n1`, checks that it has the keys of the earlier starts, adds one, and kills it.
#[track_caller]
fn serves(cluster: &mut Cluster, options: &[&str], earlier: usize) {
    cluster.start("n1", "new", &cluster.initial_cluster(1), options);
    cluster.expect_ready("n1");
    cluster.exec(&["put", &format!("key{earlier}"), "value"]);
    let values = cluster.exec(&["get", "--prefix", "key", "--value-only"]);
    assert_eq!(values.lines().count(), earlier + 1);
    cluster.kill("n1");
}

#[track_caller]
fn is_refused(cluster: &mut Cluster, options: &[&str], cause: &str) {
    cluster.start("n1", "new", &cluster.initial_cluster(1), options);
    cluster.process("n1").expect(cause);
    assert_eq!(cluster.process("n1").ended().code(), Some(2));
    cluster.members.kill_all();
}

#[test]
fn a_member_starts_only_with_its_current_log() {
    let mut cluster = Cluster::of(1);
    let [wal, moved, copy] = ["wal", "moved", "copy"].map(|it| cluster.home().join(it));
    let data = cluster.data_dir("n1");
    serves(&mut cluster, &[], 0);
    // The log moves out of the data directory, after an interrupted attempt. etcd's files stay.
    fs::create_dir_all(wal.join("driftless.new")).unwrap();
    fs::write(wal.join("driftless.new/segment-0000000000000009"), "incomplete").unwrap();
    fs::write(wal.join("0-0.wal"), "etcd").unwrap();
    serves(&mut cluster, &["--wal-dir", text(&wal)], 1);
    assert!(segments(&cluster.files("n1")).is_empty() && wal.join("0-0.wal").exists());
    succeeded(&driftless(["log", "verify", text(&data)]));
    assert!(failed(&driftless(["recover", text(&data)]), 1).contains("the only voter already"));
    fs::create_dir_all(copy.join("driftless")).unwrap();
    for file in segments(&wal.join("driftless")) {
        fs::copy(file.path(), copy.join("driftless").join(file.file_name())).unwrap();
    }

    is_refused(&mut cluster, &[], "use --wal-dir");
    is_refused(&mut cluster, &["--wal-dir", text(&moved)], "does not contain the log");
    fs::rename(&wal, &moved).unwrap();
    is_refused(&mut cluster, &["--wal-dir", text(&wal)], "mount its volume");
    assert!(failed(&driftless(["log", "verify", text(&data)]), 1).contains(text(&wal)));
    serves(&mut cluster, &["--wal-dir", text(&moved)], 2);
    is_refused(&mut cluster, &["--wal-dir", text(&copy)], "is outdated");

    fs::remove_dir_all(data.join("member")).unwrap();
    is_refused(&mut cluster, &["--wal-dir", text(&moved)], "does not belong to the data");
    fs::remove_dir_all(moved.join("driftless")).unwrap();
    serves(&mut cluster, &["--wal-dir", text(&moved)], 0);
}

#[test]
fn a_moved_log_needs_no_access_to_its_old_place() {
    let mut cluster = Cluster::of(1);
    let [wal, moved] = ["wal", "moved"].map(|it| cluster.home().join(it));
    serves(&mut cluster, &["--wal-dir", text(&wal)], 0);
    fs::rename(&wal, &moved).unwrap();
    // Not even root can read a link to itself.
    std::os::unix::fs::symlink(&wal, &wal).unwrap();
    let refusal = failed(&driftless(["hand-back", text(&cluster.data_dir("n1"))]), 1);
    assert!(refusal.contains("symbolic links"), "{refusal}");
    serves(&mut cluster, &["--wal-dir", text(&moved)], 1);
}

#[test]
fn a_survivor_is_verified_and_recovered_with_its_log_at_a_new_path() {
    let mut cluster = Cluster::of(2);
    let [wal, other, moved, twin, twin_wal] =
        ["wal", "other", "moved", "twin", "twin-wal"].map(|it| cluster.home().join(it));
    let (all, data) = (cluster.initial_cluster(2), cluster.data_dir("n1"));
    cluster.start("n1", "new", &all, &["--wal-dir", text(&wal)]);
    cluster.start("n2", "new", &all, &["--wal-dir", text(&other)]);
    cluster.expect_ready("n1");
    cluster.exec(&["put", "key0", "value"]);
    cluster.members.kill_all();
    let recover = |data, wal| driftless(["recover", text(data), "--wal-dir", text(wal)]);

    // A copy of the data directory needs its own copy of the log.
    copy(&data, &twin);
    copy(&wal, &twin_wal);
    assert!(failed(&recover(&twin, &wal), 1).contains("belongs to the member in"));
    succeeded(&recover(&twin, &twin_wal));
    succeeded(&driftless(["hand-back", text(&twin)]));

    fs::rename(&wal, &moved).unwrap();
    let verify = |wal| driftless(["log", "verify", text(&data), "--wal-dir", text(wal)]);
    assert!(failed(&driftless(["log", "verify", text(&data)]), 1).contains("use --wal-dir"));
    failed(&verify(&other), 1);
    succeeded(&verify(&moved));
    assert!(failed(&recover(&data, &other), 1).contains("belongs to the member in"));
    succeeded(&recover(&data, &moved));
    serves(&mut cluster, &["--wal-dir", text(&moved)], 1);
}

#[test]
fn a_restore_puts_the_log_into_the_wal_directory() {
    let mut cluster = Cluster::of(1);
    let [wal, file] = ["wal", "backup.db"].map(|it| cluster.home().join(it));
    let (data, options) = (cluster.data_dir("n1"), ["--wal-dir", text(&wal)]);
    cluster.start("n1", "new", &cluster.initial_cluster(1), &options);
    cluster.expect_ready("n1");
    cluster.exec(&["put", "key0", "value"]);
    cluster.exec(&["snapshot", "save", text(&file)]);
    cluster.kill("n1");
    fs::remove_dir_all(&data).unwrap();
    let (file, data) = (text(&file), text(&data));
    let restore =
        || driftless(["snapshot", "restore", file, "--data-dir", data, "--wal-dir", text(&wal)]);
    assert!(failed(&restore(), 1).contains("contains a log"));
    fs::remove_dir_all(&wal).unwrap();
    succeeded(&restore());
    assert!(!segments(&wal.join("driftless")).is_empty());
    serves(&mut cluster, &options, 1);
}

#[test]
fn a_survivor_forces_a_new_cluster_beside_the_old_members() {
    const FORCE: &[&str] = &["--force-new-cluster"];
    let mut cluster = Cluster::of_three();
    let all = cluster.initial_cluster(3);
    let ids = |cluster: &Cluster| {
        let members = cluster.listed("n1");
        let own = members.as_array().unwrap().iter().find(|it| it["name"] == "n1").cloned();
        own.unwrap()["id"].clone()
    };
    let id = ids(&cluster);
    cluster.exec(&["put", "key", "before"]);
    // This read waits until `n1` has the write.
    let survivor = crate::common::Client { endpoints: cluster.endpoint("n1") };
    survivor.exec(&["get", "key"]);
    for name in ["n1", "n2", "n3"] {
        cluster.kill(name);
    }
    // The old members continue in a higher term.
    for name in ["n2", "n3"] {
        cluster.start(name, "new", &all, &[]);
    }
    for name in ["n2", "n3"] {
        cluster.expect_ready(name);
    }
    cluster.exec(&["put", "key", "in the old cluster"]);
    // They are away during the recovery, which would otherwise be refused, and then return.
    for name in ["n2", "n3"] {
        signal(cluster.process(name).pid(), Signal::STOP);
    }
    cluster.start("n1", "new", &all, FORCE);
    cluster.process("n1").expect("this member is now the only one");
    cluster.kill("n1");
    for name in ["n2", "n3"] {
        signal(cluster.process(name).pid(), Signal::CONT);
    }
    cluster.start("n1", "new", &all, FORCE);
    cluster.expect_ready("n1");
    cluster.expect_removed("n2");
    cluster.expect_removed("n3");
    cluster.wait_for_kinds(&[("n1", "voter")]);
    assert_eq!(ids(&cluster), id);

    cluster.changes(&["member", "add", "n2", "--peer-urls", &cluster.peer_url("n2")]);
    fs::remove_dir_all(cluster.data_dir("n2")).unwrap();
    cluster.start("n2", "existing", &cluster.initial_cluster(2), &[]);
    cluster.expect_ready("n2");
    cluster.kill("n1");
    cluster.start("n1", "new", &all, &[]);
    cluster.expect_ready("n1");
    assert_eq!(cluster.exec(&["get", "key", "--value-only"]), "before\n");
}

#[test]
fn a_force_option_that_was_left_in_place_removes_no_member() {
    const FORCE: &[&str] = &["--force-new-cluster"];
    // Release 0.1.7 has no record of the previous start.
    for has_record in [true, false] {
        let mut cluster = Cluster::of_three();
        cluster.members.kill_all();
        cluster.restart("n1", FORCE);
        cluster.expect_ready("n1");
        cluster.changes(&["member", "add", "n2", "--peer-urls", &cluster.peer_url("n2")]);
        fs::remove_dir_all(cluster.data_dir("n2")).unwrap();
        cluster.start("n2", "existing", &cluster.initial_cluster(2), &[]);
        cluster.expect_ready("n2");
        eventually("n2 votes", || cluster.kinds().iter().all(|it| it.1 == "voter").then_some(()));

        cluster.members.kill_all();
        if !has_record {
            fs::remove_file(cluster.files("n1").join("last-start")).unwrap();
        }
        cluster.restart("n1", FORCE);
        assert!(cluster.process("n1").expect("is ignored").contains("driftless recover"));
        cluster.restart("n2", &[]);
        cluster.expect_ready("n1");
        assert_eq!(cluster.kinds().len(), 2);
    }
}

#[test]
fn a_copy_cannot_use_the_log_of_its_original_but_a_moved_directory_can() {
    let mut cluster = Cluster::of(1);
    let [wal, duplicate] = ["wal", "duplicate"].map(|it| cluster.home().join(it));
    let options = ["--wal-dir", text(&wal), "--data-dir", text(&duplicate)];
    serves(&mut cluster, &options[..2], 0);

    copy(&cluster.data_dir("n1"), &duplicate);
    is_refused(&mut cluster, &options, "belongs to the member in");
    fs::remove_dir_all(cluster.data_dir("n1")).unwrap();
    serves(&mut cluster, &options, 1);
}
