//! Corrupted disks, with real processes.

use crate::common::cluster::Cluster;
use crate::common::{driftless, failed, succeeded};
use std::fs;
use std::path::{Path, PathBuf};

const NAMES: [&str; 3] = ["n1", "n2", "n3"];
const KEYS: usize = 60;

fn value(key: usize) -> String {
    format!("value of {key:03};").repeat(60)
}

/// All files below `directory`.
fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("existing directory");
    let paths = entries.map(|entry| entry.expect("readable file").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Flips a bit in the middle of each of `texts`, in all files below `directory`.
fn damage(directory: &Path, texts: &[String]) {
    let mut found = 0;
    for path in files(directory) {
        let mut bytes = fs::read(&path).expect("readable file");
        // The unused end of a segment is filled with zeros.
        let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        for text in texts {
            let text = text.as_bytes();
            let place = bytes[..end].windows(text.len()).position(|window| window == text);
            if let Some(at) = place {
                bytes[at + text.len() / 2] ^= 4;
                found += 1;
            }
        }
        fs::write(&path, bytes).expect("disk has space");
    }
    assert_eq!(found, texts.len(), "each text is on this disk");
}

/// The member returns all keys that were written.
fn assert_has_all_keys(cluster: &Cluster, name: &str) {
    let endpoint = cluster.endpoint(name);
    let get = ["get", "key", "--prefix", "--value-only", "--endpoints", &endpoint];
    let all: String = (0..KEYS).map(|key| value(key) + "\n").collect();
    assert_eq!(succeeded(&driftless(get)), all, "{name}");
}

/// Each of the three members has lost a different third of the entries, and all are stopped.
#[test]
#[ignore = "long: .ci/run runs it"]
fn members_repair_damaged_entries_from_each_other() {
    let mut cluster = Cluster::of_three();
    for key in 0..KEYS {
        cluster.exec(&["put", &format!("key{key:03}"), &value(key)]);
    }
    // Entries that a member has applied are on its disk.
    for name in NAMES {
        assert_has_all_keys(&cluster, name);
    }
    for name in NAMES {
        cluster.kill(name);
    }
    for (at, name) in NAMES.iter().enumerate() {
        let lost: Vec<String> = (at..KEYS).step_by(NAMES.len()).map(value).collect();
        damage(&cluster.data_dir(name), &lost);
    }
    let all = cluster.initial_cluster(3);
    for name in NAMES {
        cluster.start(name, "new", &all, &[]);
    }
    for name in NAMES {
        cluster.process(name).expect("damaged on this disk");
        cluster.process(name).expect("are repaired");
        cluster.expect_ready(name);
        assert_has_all_keys(&cluster, name);
    }
    for name in NAMES {
        cluster.stop(name);
        let directory = cluster.data_dir(name);
        succeeded(&driftless(["log", "verify", directory.to_str().expect("its name is text")]));
    }
}

/// The newest snapshot is damaged: the member gets the current one from another member.
#[test]
fn a_damaged_snapshot_is_replaced_by_one_of_another_member() {
    let mut cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    let often = ["--snapshot-count=20", "--snapshot-catchup-entries=5"];
    for name in NAMES {
        cluster.start(name, "new", &all, &often);
    }
    for name in NAMES {
        cluster.expect_ready(name);
    }
    for key in 0..KEYS {
        cluster.exec(&["put", &format!("key{key:03}"), &value(key)]);
    }
    let hurt = cluster.leader();
    for name in NAMES {
        cluster.kill(name);
    }
    damage(&cluster.files(&hurt).join("snapshots"), &["key001".to_owned()]);
    for name in NAMES {
        cluster.start(name, "new", &all, &often);
    }
    cluster.process(&hurt).expect("the newest snapshot cannot be read");
    cluster.process(&hurt).expect("are repaired");
    for name in NAMES {
        cluster.expect_ready(name);
    }
    assert_has_all_keys(&cluster, &hurt);
}

/// No other member has the data: the member reports the damage and changes nothing.
#[test]
fn a_single_member_does_not_start_on_a_damaged_log() {
    let mut cluster = Cluster::of(1);
    let all = cluster.initial_cluster(1);
    cluster.start("n1", "new", &all, &[]);
    cluster.expect_ready("n1");
    cluster.exec(&["put", "key", &value(1)]);
    cluster.exec(&["put", "another", "value"]);
    cluster.kill("n1");
    damage(&cluster.data_dir("n1"), &[value(1)]);
    let output = cluster.command("n1", "new", &all, &[]).output().expect("program is built");
    let text = failed(&output, 5);
    assert!(text.contains("is damaged on this disk, and no other member can supply it"), "{text}");
}

/// Restores three members from one snapshot. Then each gets its own value of `k`, in a file whose
/// checksums are correct.
pub(crate) fn cluster_with_values(values: [&str; 3]) -> Cluster {
    let cluster = Cluster::of(3);
    let all = cluster.initial_cluster(3);
    let restore = |value: &str, name: &str, directory: &Path| {
        let file = cluster.home().join(format!("{value:.8}.db"));
        if !file.exists() {
            let mut source = Cluster::of(1);
            source.start("n1", "new", &source.initial_cluster(1), &[]);
            source.expect_ready("n1");
            source.exec(&["put", "k", value]);
            source.exec(&["snapshot", "save", file.to_str().expect("UTF-8")]);
        }
        let mut restore = crate::common::command(crate::common::DRIFTLESS);
        // The members cannot renew the revision while no majority agrees.
        restore
            .args([
                "snapshot",
                "restore",
                "--keep-revisions",
                "--name",
                name,
                "--initial-cluster",
                &all,
            ])
            .arg(file);
        crate::common::succeeded(
            &restore.arg("--data-dir").arg(directory).output().expect("it is built"),
        );
    };
    for (name, value) in NAMES.into_iter().zip(values) {
        restore(values[0], name, &cluster.data_dir(name));
        let other = format!("{name}-other");
        restore(value, name, &cluster.data_dir(&other));
        for file in files(&cluster.files(&other).join("snapshots")) {
            let snapshots = cluster.files(name).join("snapshots");
            fs::copy(&file, snapshots.join(file.file_name().expect("a file"))).expect("disk space");
        }
        let values = |name| cluster.files(name).join("values");
        fs::copy(values(other.as_str()), values(name)).expect("disk space");
    }
    cluster
}

fn own_value(cluster: &Cluster, name: &str) -> String {
    let client = crate::common::Client { endpoints: cluster.endpoint(name) };
    client.exec(&["get", "k", "--serializable", "--value-only"])
}

fn states_set_aside(cluster: &Cluster, name: &str) -> Vec<PathBuf> {
    let is_aside = |path: &PathBuf| path.to_string_lossy().contains("/corrupt-");
    files(&cluster.data_dir(name)).into_iter().filter(is_aside).collect()
}

#[test]
fn a_member_that_differs_never_serves_its_state_and_recovers() {
    let mut cluster = cluster_with_values(["right", "right", "wrong"]);
    for name in NAMES {
        cluster.restart(name, &["--feature-gates=InitialCorruptCheck=true"]);
    }
    cluster.process("n3").expect("serving clients");
    let client = crate::common::Client { endpoints: cluster.endpoint("n3") };
    let first = crate::common::eventually("it answers", || {
        let output = client.run(&["get", "k", "--serializable", "--value-only"]);
        output.status.success().then_some(output.stdout)
    });
    assert_eq!(first, b"right\n");
    for words in ["differs from that of the majority", "is kept in the file", "majority again"] {
        cluster.process("n3").expect(words);
    }
    cluster.process("n1").expect("differs from that of the majority");
    assert!(states_set_aside(&cluster, "n1").is_empty());
    let [aside] = &states_set_aside(&cluster, "n3")[..] else { panic!("not one file") };
    let mut inspected = Cluster::of(1);
    let mut restore = crate::common::command(crate::common::DRIFTLESS);
    restore.args(["snapshot", "restore", "--data-dir"]).arg(inspected.data_dir("n1")).arg(aside);
    crate::common::succeeded(&restore.output().expect("it is built"));
    inspected.restart("n1", &[]);
    inspected.expect_ready("n1");
    assert_eq!(own_value(&inspected, "n1"), "wrong\n");

    cluster.kill("n3");
    cluster.restart("n3", &[]);
    cluster.expect_ready("n3");
    assert_eq!(own_value(&cluster, "n3"), "right\n");
}

#[test]
fn without_a_majority_that_agrees_the_members_refuse_until_the_operator_chooses() {
    let values = ["one", "two", "three"];
    let mut cluster = cluster_with_values(values);
    for name in NAMES {
        cluster.restart(name, &["--corrupt-check-time=100ms"]);
    }
    for name in NAMES {
        cluster.process(name).expect("no majority agrees");
    }
    let applied =
        || crate::common::metric(&cluster.endpoint("n1"), "etcd_server_proposals_applied_total");
    let before = applied().expect("a metric");
    crate::common::eventually("more comparisons", || applied().filter(|now| *now > before + 12));
    for (name, value) in NAMES.into_iter().zip(values) {
        assert_eq!(own_value(&cluster, name).trim(), value);
        assert!(states_set_aside(&cluster, name).is_empty());
        let page = |path| crate::common::get(&cluster.endpoint(name), path).expect("it listens");
        assert!(page("/metrics").contains("alarm_type=\"CORRUPT\",server_id=\"0\"} 1"));
        assert!(page("/health").contains("ALARM CORRUPT"));
        assert!(page("/readyz").contains("[-]data_corruption failed"));
        assert!(page("/livez").starts_with("HTTP/1.1 200"));
    }
    for call in [&["get", "k"][..], &["put", "k", "four"]] {
        let output = cluster.run(&[call, &["--timeout=1s"]].concat());
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains("no majority agrees"), "{error}");
    }

    // The operator can still act.
    let folder = tempfile::tempdir().expect("a folder");
    cluster.exec(&["snapshot", "save", &folder.path().join("copy").to_string_lossy()]);
    cluster.changes(&["member", "add", "n4", "--learner", "--peer-urls=http://127.0.0.1:1"]);
    cluster.changes(&["member", "remove", "n4"]);

    cluster.exec(&["member", "choose-state", "n2"]);
    for name in NAMES {
        let client = crate::common::Client { endpoints: cluster.endpoint(name) };
        let read =
            || Some(client.run(&["get", "k", "--value-only"])).filter(|it| it.status.success());
        assert_eq!(crate::common::eventually("it serves", read).stdout, b"two\n");
        assert_eq!(states_set_aside(&cluster, name).len(), usize::from(name != "n2"));
    }
}
