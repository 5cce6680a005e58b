//! The file with the values of a server, with real processes.

use crate::common::cluster::Cluster;
use crate::common::{Client, driftless, eventually, failed, last_release, run_by, succeeded};
use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};

/// No value stays in memory, and checkpoints are frequent.
const OPTIONS: [&str; 3] =
    ["--value-cache-bytes=0", "--snapshot-count=10", "--snapshot-catchup-entries=1"];
const KEYS: usize = 40;

fn value(key: usize) -> String {
    format!("value of {key:03};").repeat(5_000)
}

fn start(cluster: &mut Cluster, name: &str) {
    cluster.start(name, "new", &cluster.initial_cluster(cluster.members.members().len()), &OPTIONS);
}

fn started(names: &[&str]) -> Cluster {
    let mut cluster = Cluster::of(names.len());
    for name in names {
        start(&mut cluster, name);
    }
    for name in names {
        cluster.expect_ready(name);
    }
    cluster
}

fn client(cluster: &Cluster, name: &str) -> Client {
    Client { endpoints: cluster.endpoint(name) }
}

fn fill(cluster: &Cluster, name: &str) {
    for key in 0..KEYS {
        client(cluster, name).exec(&["put", &format!("key{key:03}"), &value(key)]);
    }
}

fn assert_has_all_keys(cluster: &Cluster, name: &str) {
    let all: String = (0..KEYS).map(|key| value(key) + "\n").collect();
    assert!(client(cluster, name).exec(&["get", "key", "--prefix", "--value-only"]) == all);
}

fn snapshot_bytes(cluster: &Cluster, name: &str) -> u64 {
    let files = fs::read_dir(cluster.files(name).join("snapshots")).expect("it has started");
    files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
}

/// Waits until a restart would need the value file for the first key.
fn wait_for_checkpoint(cluster: &Cluster, name: &str) {
    let index = |it: fs::DirEntry| {
        u64::from_str_radix(it.file_name().to_str()?.split('-').nth(1)?, 16).ok()
    };
    eventually("the oldest checkpoint has the first key", || {
        let files = fs::read_dir(cluster.files(name).join("snapshots")).ok()?;
        let oldest = files.filter_map(|file| index(file.ok()?)).min()?;
        (oldest >= 25 && snapshot_bytes(cluster, name) < 100_000).then_some(())
    });
}

/// Flips a bit in the value of the first key.
fn damage(cluster: &Cluster, name: &str) {
    let path = cluster.files(name).join("values");
    let bytes = fs::read(&path).expect("it has values");
    let at = bytes.windows(13).position(|it| it == b"value of 000;").expect("it is in the file");
    let file = fs::OpenOptions::new().write(true).open(path).expect("it is writable");
    file.write_all_at(b"V", at as u64).expect("it is writable");
}

fn verify(cluster: &Cluster, name: &str) -> std::process::Output {
    driftless(["log", "verify", cluster.data_dir(name).to_str().expect("UTF-8")])
}

#[test]
fn a_damaged_value_is_never_returned_and_is_repaired_after_a_restart() {
    let mut cluster = started(&["n1", "n2", "n3"]);
    fill(&cluster, "n1");
    wait_for_checkpoint(&cluster, "n2");
    damage(&cluster, "n2");
    let read = client(&cluster, "n2").run(&["get", "key000", "--serializable", "--timeout=1"]);
    assert!(!read.status.success());
    cluster.process("n2").expect("driftless/values at byte");
    assert_eq!(cluster.process("n2").ended().code(), Some(1));
    let mark = cluster.files("n2").join("values.suspect").metadata().expect("it was created");
    assert_eq!(mark.mode() & 0o777, 0o600);
    cluster.kill("n2");

    start(&mut cluster, "n2");
    cluster.process("n2").expect("a page is damaged");
    cluster.process("n2").expect("are repaired");
    cluster.expect_ready("n2");
    assert_has_all_keys(&cluster, "n2");

    cluster.stop("n2");
    succeeded(&verify(&cluster, "n2"));
    assert!(!cluster.files("n2").join("values.suspect").exists());
}

#[test]
fn a_single_member_names_its_damaged_or_missing_file_and_keeps_it() {
    let mut cluster = started(&["n1"]);
    fill(&cluster, "n1");
    wait_for_checkpoint(&cluster, "n1");
    cluster.kill("n1");
    succeeded(&verify(&cluster, "n1"));
    let (path, all) = (cluster.files("n1").join("values"), cluster.initial_cluster(1));
    let refused = || cluster.command("n1", "new", &all, &[]).output().expect("it is built");
    let intact = fs::read(&path).expect("it has values");

    damage(&cluster, "n1");
    let report = String::from_utf8_lossy(&verify(&cluster, "n1").stdout).into_owned();
    assert!(report.contains("PROBLEM") && report.contains("driftless/values at byte"), "{report}");
    for output in
        [driftless(["hand-back", cluster.data_dir("n1").to_str().expect("UTF-8")]), refused()]
    {
        let text = failed(&output, 1);
        assert!(
            text.contains("driftless/values at byte") && text.contains("restore a backup"),
            "{text}"
        );
    }
    assert_eq!(fs::read(&path).expect("it stays").len(), intact.len());

    fs::remove_file(&path).expect("it exists");
    assert!(failed(&refused(), 1).contains("driftless/values at byte"));

    fs::write(&path, intact).expect("the disk has space");
    start(&mut cluster, "n1");
    cluster.expect_ready("n1");
    assert_has_all_keys(&cluster, "n1");
}

/// The member `n3` is stopped, and needs a snapshot.
fn with_lagging_follower() -> Cluster {
    let mut cluster = started(&["n1", "n2", "n3"]);
    client(&cluster, "n3").exec(&["put", "first", "value"]);
    cluster.stop("n3");
    fill(&cluster, "n1");
    for name in ["n1", "n2"] {
        wait_for_checkpoint(&cluster, name);
        // A leader keeps the entries of a follower that has answered recently.
        cluster.stop(name);
        start(&mut cluster, name);
    }
    cluster.expect_ready("n1");
    cluster.expect_ready("n2");
    fill(&cluster, "n1");
    cluster
}

#[test]
fn a_follower_gets_the_values_although_no_snapshot_has_them() {
    let mut cluster = with_lagging_follower();
    start(&mut cluster, "n3");
    cluster.process("n3").expect("loaded the snapshot");
    cluster.expect_ready("n3");
    assert_has_all_keys(&cluster, "n3");
    assert!(snapshot_bytes(&cluster, "n1") + snapshot_bytes(&cluster, "n2") < 400_000);
    assert!(snapshot_bytes(&cluster, "n3") < 200_000);

    cluster.kill("n3");
    start(&mut cluster, "n3");
    cluster.expect_ready("n3");
    assert_has_all_keys(&cluster, "n3");
}

/// Flips a bit in every page of the values.
fn damage_all(cluster: &Cluster, name: &str) {
    let path = cluster.files(name).join("values");
    let mut bytes = fs::read(&path).expect("it has values");
    bytes.iter_mut().step_by(4096).for_each(|byte| *byte ^= 1);
    let file = fs::OpenOptions::new().write(true).open(path).expect("it is writable");
    file.write_all_at(&bytes, 0).expect("it is writable");
}

/// Restarts the members that exit, as a service manager does, until each one returns all values.
fn restart_until_all_serve(cluster: &mut Cluster) {
    let all: String = (0..KEYS).map(|key| value(key) + "\n").collect();
    for name in ["n1", "n2", "n3"] {
        eventually(&format!("{name} serves"), || {
            for name in cluster.running() {
                if cluster.process(&name).status().is_some() {
                    start(cluster, &name);
                }
            }

            let get = ["get", "key", "--prefix", "--value-only", "--timeout=1"];
            let read = client(cluster, name).run(&get);
            read.status.success().then(|| assert!(read.stdout == all.as_bytes()))
        });
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn one_member_with_intact_values_repairs_both_others() {
    // One member is behind, and the leader or the other follower is damaged.
    for is_leader_damaged in [true, false] {
        let mut cluster = with_lagging_follower();
        let damaged = if (cluster.leader() == "n1") == is_leader_damaged { "n1" } else { "n2" };
        damage_all(&cluster, damaged);
        start(&mut cluster, "n3");
        restart_until_all_serve(&mut cluster);

        // A majority is damaged.
        damage_all(&cluster, damaged);
        damage_all(&cluster, "n3");
        restart_until_all_serve(&mut cluster);
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn the_last_release_starts_after_a_crash_until_all_members_are_upgraded() {
    let Some(release) = last_release() else { return };
    let mut cluster = Cluster::of(3);
    let start_release = |cluster: &mut Cluster, name: &str| {
        let serve = cluster.command(name, "new", &cluster.initial_cluster(3), &OPTIONS);
        cluster.launch(name, run_by(&release, &[], &serve));
    };
    start(&mut cluster, "n1");
    start_release(&mut cluster, "n2");
    start_release(&mut cluster, "n3");
    cluster.expect_ready("n1");
    fill(&cluster, "n1");
    let path = cluster.files("n1").join("values");
    eventually("the file has values", || (path.metadata().ok()?.len() > 2_000_000).then_some(()));

    // The release changes all keys, so the file is outdated afterwards.
    cluster.kill("n1");
    start_release(&mut cluster, "n1");
    cluster.expect_ready("n1");
    assert_has_all_keys(&cluster, "n1");
    client(&cluster, "n1").exec(&["del", "key", "--prefix"]);
    fill(&cluster, "n1");

    for name in ["n1", "n2", "n3"] {
        cluster.kill(name);
        start(&mut cluster, name);
        cluster.expect_ready(name);
        assert_has_all_keys(&cluster, name);
    }
    for name in ["n1", "n2", "n3"] {
        wait_for_checkpoint(&cluster, name);
        cluster.kill(name);
        start(&mut cluster, name);
        cluster.expect_ready(name);
        assert_has_all_keys(&cluster, name);
    }
}

#[test]
fn the_space_of_deleted_values_returns_without_further_writes() {
    let mut cluster = Cluster::of_one();
    let load = ["--load", "--keep-keys", "--keyspace=1000", "--value-size=100000", "--seconds=1"];
    cluster.exec(&[&["bench", "get", "--warmup=1ms", "--clients=4"], &load[..]].concat());
    cluster.stop("n1");
    cluster.restart("n1", &["--snapshot-count=10"]);
    cluster.expect_ready("n1");
    let path = cluster.files("n1").join("values");
    let disk_bytes = || fs::metadata(&path).map_or(0, |file| file.blocks() * 512);
    eventually("a checkpoint has all values", || (disk_bytes() >= 100_000_000).then_some(()));

    cluster.exec(&["put", "kept", "value"]);
    let revision = cluster.json(&["del", "bench/", "--prefix"])["revision"].to_string();
    cluster.exec(&["compact", &revision]);
    eventually("the space returns", || (disk_bytes() < 1_000_000).then_some(()));

    cluster.kill("n1");
    cluster.restart("n1", &[]);
    cluster.expect_ready("n1");
    assert_eq!(cluster.exec(&["get", "", "--prefix", "--value-only"]), "value\n");
}
