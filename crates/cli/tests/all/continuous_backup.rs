//! `driftless backup`: a continuous backup, and the moments that are restored from it.

use crate::common::cluster::Cluster;
use crate::common::{
    DRIFTLESS, Process, command, driftless, eventually, failed, signal, succeeded,
};
use driftless_backup::continuous::BackupDirectory;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{KvClient, LeaseClient, MaintenanceClient};
use driftless_etcd_api::request_op::Request;
use driftless_kv::RangeRequest;
use driftless_server_data::value_file;
use fastrand::Rng;
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::path::Path;
use tonic::transport::{Channel, Endpoint};

/// Starts a backup of the running members, and waits for its first snapshot.
pub(crate) fn start_backup(cluster: &Cluster, directory: &Path, snapshot_every: &str) -> Process {
    let mut backup = command(DRIFTLESS);
    backup.args(["backup", "run", "--snapshot-every", snapshot_every]).arg(directory);
    backup.args(["--endpoints", &cluster.client().endpoints]);
    let mut backup = Process::spawn(backup);
    backup.expect("saved a snapshot");
    backup
}

fn stop(mut backup: Process) {
    signal(backup.pid(), Signal::TERM);
    assert!(backup.ended().success(), "{:?}", backup.output);
}

/// Waits until the files of a backup contain a revision.
pub(crate) fn wait_for(directory: &Path, revision: i64) {
    eventually("the backup is up to date", || {
        let last = BackupDirectory::open(directory).unwrap().last_log_revision().unwrap();
        (last >= Some(revision)).then_some(())
    });
}

/// A client of the members that changes random keys.
struct Writer {
    members: Vec<(String, Channel)>,
    random: Rng,
    leases: Vec<i64>,
}

impl Writer {
    async fn new(cluster: &Cluster) -> Self {
        let members = cluster.running().into_iter().map(|name| {
            let url = format!("http://{}", cluster.endpoint(&name));
            (name, Endpoint::from_shared(url).unwrap().connect_lazy())
        });
        let members: Vec<_> = members.collect();
        let mut leases = Vec::new();
        for ttl in [600, 700] {
            let grant = pb::LeaseGrantRequest { ttl, id: 0 };
            let granted = LeaseClient::new(members[0].1.clone()).lease_grant(grant).await;
            leases.push(granted.unwrap().into_inner().id);
        }
        Self { members, random: Rng::with_seed(18), leases }
    }

    /// One to three operations on different keys.
    fn transaction(&mut self) -> pb::TxnRequest {
        let random = &mut self.random;
        let first = random.u8(..40);
        let operations = (0..random.u8(1..4)).map(|n| {
            let key = vec![b'k', first + n];
            let request = match random.u8(..10) {
                0..3 => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key: key.into(),
                    ..Default::default()
                }),
                kind => Request::RequestPut(pb::PutRequest {
                    key: key.into(),
                    value: vec![random.u8(..); random.usize(..200)].into(),
                    lease: if kind == 9 { self.leases[random.usize(..2)] } else { 0 },
                    ..Default::default()
                }),
            };
            pb::RequestOp { request: Some(request) }
        });
        pb::TxnRequest { success: operations.collect(), ..Default::default() }
    }

    /// Writes until there are more revisions. Returns the last one.
    async fn write(&mut self, more_revisions: i64) -> i64 {
        let mut until = 0;
        loop {
            let transaction = self.transaction();
            let member = self.random.usize(..self.members.len());
            let answer = KvClient::new(self.members[member].1.clone()).txn(transaction).await;
            // A member may have failed, or there is no leader.
            let Ok(answer) = answer else { continue };
            let revision = answer.into_inner().header.unwrap().revision;
            if until == 0 {
                until = revision + more_revisions;
            }
            if revision >= until {
                return revision;
            }
        }
    }

    async fn leader(&self) -> String {
        for (name, channel) in &self.members {
            let mut member = MaintenanceClient::new(channel.clone());
            let status = member.status(pb::StatusRequest {}).await.unwrap().into_inner();
            if status.header.unwrap().member_id == status.leader {
                return name.clone();
            }
        }
        panic!("the leader is a member");
    }
}

/// The cluster itself shows what the state at each revision was.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn any_moment_of_a_backup_under_load_can_be_restored() {
    let mut cluster = Cluster::of_three();
    let home = tempfile::tempdir().unwrap();
    let mut writer = Writer::new(&cluster).await;
    writer.write(50).await;
    let mut backup = start_backup(&cluster, home.path(), "1s");
    writer.write(250).await;
    backup.kill();
    writer.write(50).await;
    let backup = start_backup(&cluster, home.path(), "1s");
    writer.write(100).await;
    let leader = writer.leader().await;
    cluster.kill(&leader);
    writer.members.retain(|(name, _)| *name != leader);
    let last = writer.write(250).await;
    wait_for(home.path(), last);
    stop(backup);

    let directory = BackupDirectory::open(home.path()).unwrap();
    let spans = directory.spans().unwrap();
    assert_eq!(spans.len(), 1, "{spans:?}");
    assert_eq!(spans[0].last.revision, last);
    let first = spans[0].first.revision;
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let range = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let mut member = KvClient::new(writer.members[0].1.clone());
    for _ in 0..1000 {
        let revision = writer.random.i64(first..=last);
        let expected = member.range(pb::RangeRequest { revision, ..all.clone() }).await.unwrap();
        let moment = directory.at_revision(revision).unwrap();
        let restored = directory
            .load(moment, 0, &value_file::temporary(&std::env::temp_dir()), false)
            .unwrap()
            .reader();
        assert_eq!(restored.revision(), revision);
        let kvs = restored.range(&range).unwrap().kvs.into_iter().map(|kv| pb::KeyValue {
            key: kv.key,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: kv.value,
            lease: kv.lease,
        });
        assert_eq!(kvs.collect::<Vec<_>>(), expected.into_inner().kvs, "revision {revision}");
        for (lease, ttl) in writer.leases.iter().zip([600, 700]) {
            assert_eq!(restored.lease(*lease).map(|lease| lease.ttl), Some(ttl));
        }
    }
}

fn revision(answer: &Value) -> i64 {
    answer["revision"].as_i64().unwrap()
}

#[test]
fn a_backup_is_restored_by_time_and_revision() {
    let mut cluster = Cluster::of(1);
    let all = cluster.initial_cluster(1);
    cluster.start("n1", "new", &all, &[]);
    cluster.expect_ready("n1");
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("backup");
    let shown = path.to_str().unwrap();
    let backup = start_backup(&cluster, &path, "1h");
    let second = driftless(["backup", "run", shown, "--endpoints", &cluster.endpoint("n1")]);
    assert!(failed(&second, 1).contains("another process"));
    let old = revision(&cluster.json(&["put", "greeting", "old"]));
    wait_for(&path, old);
    let list = || -> Value {
        serde_json::from_str(&succeeded(&driftless(["backup", "list", shown, "--json"]))).unwrap()
    };
    let last = list()["periods"][0]["last"].clone();
    assert_eq!(revision(&last), old);
    let new = revision(&cluster.json(&["put", "greeting", "new"]));
    wait_for(&path, new);
    stop(backup);

    // The cluster compacts revisions that the backup has not received.
    cluster.exec(&["put", "greeting", "missing"]);
    let later = revision(&cluster.json(&["put", "greeting", "later"]));
    cluster.exec(&["compact"]);
    let mut backup = start_backup(&cluster, &path, "1h");
    assert!(backup.output.iter().any(|line| line.contains("are missing")), "{:?}", backup.output);
    cluster.changes(&["user", "add", "root:secret"]);
    backup.expect("saved a snapshot");
    stop(backup);
    assert_eq!(list()["periods"].as_array().unwrap().len(), 2);

    cluster.stop("n1");
    let data_dir = cluster.data_dir("n1");
    let restore = |option: &str, value: &str| {
        let _ = fs::remove_dir_all(&data_dir);
        let data_dir = data_dir.to_str().unwrap();
        driftless(["backup", "restore", shown, option, value, "--data-dir", data_dir, "--json"])
    };
    let refused = failed(&restore("--revision", &(later - 1).to_string()), 1);
    assert!(refused.contains(&format!("--revision {new}")), "{refused}");
    assert!(failed(&restore("--time", "2 days ago"), 1).contains("begins later"));
    let users: Value =
        serde_json::from_str(&succeeded(&restore("--revision", &later.to_string()))).unwrap();
    assert_eq!(users["users"], 1);
    succeeded(&restore("--time", last["time"].as_str().unwrap()));
    cluster.restart("n1", &[]);
    cluster.expect_ready("n1");
    let greeting = cluster.json(&["get", "greeting"]);
    assert_eq!(
        (&greeting["kvs"][0]["mod_revision"], &greeting["kvs"][0]["value"]),
        (&old.into(), &"old".into())
    );

    cluster.stop("n1");
    let files = fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(|file| file.extension().unwrap() == "db") {
        let mut content = fs::read(&file).unwrap();
        let middle = content.len() / 2;
        content[middle] ^= 1;
        fs::write(&file, content).unwrap();
    }
    let refused = failed(&restore("--revision", &old.to_string()), 1);
    assert!(refused.contains("is damaged"), "{refused}");
}

fn verify(directory: &Path, more: &[&str]) -> std::process::Output {
    command(DRIFTLESS).args(["backup", "verify"]).arg(directory).args(more).output().unwrap()
}

fn snapshots(directory: &Path) -> usize {
    let names = fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("snapshot-")).count()
}

#[test]
fn a_grant_that_changes_nothing_saves_no_snapshot() {
    let cluster = Cluster::of_one();
    let grant = ["role", "grant-permission", "app", "read", "key"];
    cluster.changes(&["role", "add", "app"]);
    cluster.exec(&grant);
    let directory = cluster.home().join("backup");
    let backup = start_backup(&cluster, &directory, "1h");

    for _ in 0..3 {
        cluster.exec(&grant);
        wait_for(&directory, revision(&cluster.json(&["put", "key", "value"])));
        std::thread::sleep(std::time::Duration::from_millis(500));
        eventually("it verifies", || verify(&directory, &[]).status.success().then_some(()));
    }
    stop(backup);
    assert_eq!(snapshots(&directory), 1);
    let file = cluster.home().join("last.db");
    let is_exported =
        driftless(["backup", "export", directory.to_str().unwrap(), file.to_str().unwrap()]);
    assert_eq!(is_exported.status.success(), verify(&directory, &[]).status.success());
}

#[test]
fn a_backup_does_not_verify_while_it_cannot_record_or_is_too_old() {
    let cluster = Cluster::of_one();
    let directory = cluster.home().join("backup");
    let backup = start_backup(&cluster, &directory, "1h");
    succeeded(&verify(&directory, &["--max-age", "1h"]));
    stop(backup);
    assert!(failed(&verify(&directory, &["--max-age", "1ms"]), 1).contains("--max-age"));

    let mut backup = command(DRIFTLESS);
    backup.args(["backup", "run", "--endpoints", &cluster.client().endpoints]).arg(&directory);
    let _backup = Process::spawn(backup);
    wait_for(&directory, revision(&cluster.json(&["put", "key", "value"])));
    cluster.changes(&["user", "add", "root:secret"]);
    cluster.exec(&["auth", "enable"]);
    eventually("the check fails", || {
        let output = verify(&directory, &[]);
        let text = String::from_utf8_lossy(&output.stderr);
        (text.contains("cannot record") || text.contains("cannot be restored")).then_some(())
    });
}
