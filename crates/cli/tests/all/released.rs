//! Opens data directories that an earlier release wrote.
//!
//! `checks/released/` holds an archive for each release: the directories of a stopped cluster of three
//! voters and a learner, and what its clients read there before it was stopped.

use crate::common::cluster::Cluster;
use crate::common::{
    Client, DRIFTLESS, Process, command, driftless, eventually, signal, succeeded,
};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use driftless_backup::NewCluster;
use driftless_backup::continuous::BackupDirectory;
use driftless_server_data::data_dir::RestoreTarget;
use driftless_server_data::value_file;
use rustix::process::Signal;
use serde_json::Value;
use std::fs::File;
use std::path::Path;
use tempfile::TempDir;

/// The members with their client and peer ports, which their logs contain.
const MEMBERS: [(&str, u16, u16); 4] =
    [("a", 25771, 25781), ("b", 25772, 25782), ("c", 25773, 25783), ("d", 25774, 25784)];
const LEARNER: &str = "d";
/// From then on, no member can go back to the release.
const AGREED: &str = "all members support version";

fn unpacked(release: &str) -> TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checks/released").join(release);
    let archive = File::open(archive.with_extension("tar.gz")).expect("archive of the release");
    let home = tempfile::tempdir().expect("temporary directory");
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).expect("intact archive");
    home
}

/// Starts a member without the `--initial-*` options.
fn start(home: &Path, (name, client, peer): (&str, u16, u16)) -> Process {
    let client = format!("http://127.0.0.1:{client}");
    let mut serve = command(DRIFTLESS);
    serve.args(["serve", "--name", name, "--listen-client-urls", &client]);
    serve.args(["--advertise-client-urls", &client, "--initial-corrupt-check"]);
    serve.args(["--listen-peer-urls", &format!("http://127.0.0.1:{peer}")]);
    serve.arg("--data-dir").arg(home.join("data").join(name));
    Process::spawn(serve)
}

fn client(port: u16) -> Client {
    Client { endpoints: format!("127.0.0.1:{port}") }
}

fn read_json(home: &Path, file: &str) -> Value {
    serde_json::from_reader(File::open(home.join(file)).expect("file in the archive"))
        .expect("JSON")
}

/// The keys that `etcdctl` printed, as `driftless get --json` prints them.
fn recorded(home: &Path, file: &str) -> Vec<Value> {
    let recorded = read_json(home, file);
    let text = |value: &Value| {
        let bytes = BASE64_STANDARD.decode(value.as_str().unwrap_or_default());
        Value::from(String::from_utf8(bytes.expect("valid base64")).expect("UTF-8 text"))
    };
    let mut kvs = recorded["kvs"].as_array().expect("a list").clone();
    for kv in &mut kvs {
        (kv["key"], kv["value"]) = (text(&kv["key"]), text(&kv["value"]));
    }
    kvs
}

#[track_caller]
fn assert_keys(client: &Client, revision: &[&str], expected: &[Value]) {
    let arguments = [&["get", "", "--prefix", "--serializable", "--json"], revision].concat();
    let mut last = Value::Null;
    eventually("all keys are there", || {
        let output = client.run(&arguments);
        last = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (last["kvs"].as_array()? == expected).then_some(())
    });
}

/// One after the other, because their members have the same ports.
#[test]
fn data_of_each_release_can_be_opened() {
    check_release("117c33d", &[]);
    check_release("b9ccd0d", &["--user", "root:root-password"]);
    check_release("c6999dd3", &["--user", "root:root-password"]);
    check_release("fe0b28bd", &["--user", "root:root-password"]);
    check_release("576e2bc1", &["--user", "root:root-password"]);
    check_release("854875d8", &["--user", "root:root-password"]);
    check_release("9e371ddb", &["--user", "root:root-password"]);
    check_release("44e09251", &["--user", "root:root-password"]);
    check_release("7efe1abc", &["--user", "root:root-password"]);
}

fn check_release(release: &str, user: &[&str]) {
    let home = unpacked(release);
    let home = home.path();
    let as_user = |arguments: &[&'static str]| [arguments, user].concat();
    for (name, ..) in MEMBERS {
        let directory = home.join("data").join(name);
        let text = succeeded(&driftless(["log", "verify", directory.to_str().expect("UTF-8")]));
        assert!(text.contains("no damage found"), "{text}");
    }
    let mut running = MEMBERS.map(|member| start(home, member));
    for process in &mut running {
        process.expect("ready to serve client requests");
    }
    let (latest, older) = (recorded(home, "latest.json"), recorded(home, "at-415.json"));
    // As in etcd, a learner checks no passwords. The comparison at its start covers it.
    let endpoints = MEMBERS.iter().rev().map(|(_, port, _)| format!("127.0.0.1:{port}"));
    let learner_first = Client { endpoints: endpoints.collect::<Vec<_>>().join(",") };
    let file = home.join("snapshot.db");
    learner_first.exec(&[&["snapshot", "save", file.to_str().expect("UTF-8")], user].concat());
    for (_, port, _) in MEMBERS.into_iter().filter(|it| it.0 != LEARNER || user.is_empty()) {
        assert_keys(&client(port), user, &latest);
        assert_keys(&client(port), &as_user(&["--rev", "415"]), &older);
    }

    let all = [client(25771), client(25772), client(25773)];
    for client in &all {
        let listed = client.json(&as_user(&["member", "list"]));
        for (name, port, peer) in MEMBERS {
            let members = listed["members"].as_array().expect("a list");
            let member = members.iter().find(|member| member["name"] == name);
            let member = member.unwrap_or_else(|| panic!("{name} is missing in {listed}"));
            let kind = if name == LEARNER { "learner" } else { "voter" };
            assert_eq!(member["kind"], kind, "{listed}");
            assert_eq!(member["peer_urls"][0], format!("http://127.0.0.1:{peer}"), "{listed}");
            assert_eq!(member["client_urls"][0], format!("http://127.0.0.1:{port}"), "{listed}");
        }
    }

    if let Ok(leases) = std::fs::read_to_string(home.join("leases.txt")) {
        let listed = all[0].exec(&as_user(&["lease", "list"]));
        let mut ids = leases.lines().filter(|line| !line.starts_with("found"));
        // etcdctl has padded them with zeros.
        let is_listed = |id: &str| listed.lines().any(|line| line == id.trim_start_matches('0'));
        assert!(ids.all(is_listed), "{listed}");
    }

    // It continues from there, and new writes survive a restart.
    let revision = read_json(home, "latest.json")["header"]["revision"].as_i64();
    let stored = all[0].json(&as_user(&["put", "after", "the upgrade"]));
    assert_eq!(stored["revision"].as_i64(), revision.map(|revision| revision + 1));
    for process in &mut running {
        if !process.output.join("\n").contains(AGREED) {
            process.expect(AGREED);
        }
    }
    for process in &mut running {
        signal(process.pid(), Signal::TERM);
        assert!(process.ended().success(), "{}", process.output.join("\n"));
    }
    for (name, ..) in MEMBERS {
        assert!(home.join("data").join(name).join("member/driftless/identity").exists());
    }
    // These members serve only if the majority has their state.
    let mut running = MEMBERS.map(|member| start(home, member));
    for process in &mut running {
        process.expect("ready to serve client requests");
        assert!(!process.output.join("\n").contains("differ"), "{:?}", process.output);
    }
    assert_eq!(all[2].exec(&as_user(&["get", "after", "--value-only"])), "the upgrade\n");
}

/// The last moment of each backup has the keys that the clients have read, and the leases.
#[test]
fn the_backups_beside_the_data_of_releases_are_restored() {
    for release in
        ["c6999dd3", "fe0b28bd", "576e2bc1", "854875d8", "9e371ddb", "44e09251", "7efe1abc"]
    {
        let (home, mut cluster) = (unpacked(release), Cluster::of(1));
        let (backup, directory) = (home.path().join("backup"), cluster.data_dir("n1"));
        let [backup, directory] = [&backup, &directory].map(|it| it.to_str().expect("UTF-8"));
        succeeded(&driftless(["backup", "verify", backup]));
        succeeded(&driftless(["backup", "restore", backup, "--data-dir", directory]));
        cluster.restart("n1", &[]);
        assert_keys(&cluster.client(), &[], &recorded(home.path(), "latest.json"));
        assert_eq!(cluster.json(&["lease", "list"])["leases"].as_array().map(Vec::len), Some(3));
    }
}

#[test]
fn a_backup_of_b9ccd0d_is_restored_and_continued() {
    let home = unpacked("backups/b9ccd0d");
    let path = home.path().join("backup");
    let shown = path.to_str().expect("UTF-8");
    let verify = || succeeded(&driftless(["backup", "verify", shown]));
    assert!(verify().contains("revision 667"));

    // The cluster of the backup, at its last moment.
    let mut cluster = Cluster::of(2);
    let backup = BackupDirectory::open(&path).expect("readable backup");
    let members = NewCluster::from_options("n1", &cluster.initial_cluster(1), "", None);
    let members = members.expect("valid options").with_id(backup.cluster_id().expect("a log"));
    let last = backup
        .load(backup.last().expect("a moment"), 0, &value_file::temporary(home.path()), false)
        .expect("intact backup");
    assert_eq!((last.lease_count(), last.has_unchecked_users), (2, true));
    let target = RestoreTarget::reserve(&cluster.data_dir("n1")).expect("a new directory");
    last.create_member("n1", &members, target).expect("a restored member");
    cluster.restart("n1", &[]);
    let mut expected = recorded(home.path(), "latest.json");
    assert_keys(&cluster.client(), &[], &expected);

    let mut run = command(DRIFTLESS);
    run.args(["backup", "run", shown, "--endpoints", &cluster.endpoint("n1")]);
    let mut run = Process::spawn(run);
    run.expect("continues after revision 667");
    cluster.exec(&["put", "\u{10ffff}", "the last key"]);
    expected.push(cluster.json(&["get", "\u{10ffff}"])["kvs"][0].clone());
    signal(run.pid(), Signal::TERM);
    assert!(run.ended().success(), "{:?}", run.output);
    assert!(verify().contains("revision 668"));
    let spans = BackupDirectory::open(&path).and_then(|backup| backup.spans()).expect("readable");
    assert_eq!(spans.iter().map(|span| span.first.revision).collect::<Vec<_>>(), [515]);

    cluster.stop("n1");
    let directory = cluster.data_dir("n2");
    succeeded(&driftless([
        "backup",
        "restore",
        shown,
        "--data-dir",
        directory.to_str().expect("UTF-8"),
    ]));
    cluster.restart("n2", &[]);
    assert_keys(&cluster.client(), &[], &expected);
}
