//! Backups between Driftless and etcd, in both directions: each must serve the same data, history,
//! leases and users as the other did.
//!
//! The programs are `$ETCD`, `$ETCDCTL` and `$ETCDUTL`, or those that are installed.

use crate::support::{Cluster, driftless, etcd, eventually, report_skipped, server};
use driftless_harness::{Process, READY, initial_cluster};
use etcd_client::{
    Client, CompactionOptions, ConnectOptions, DeleteOptions, EventType, GetOptions, PutOptions,
    Txn, TxnOp, WatchOptions,
};
use serde_json::Value;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// etcd and its tools.
struct Etcd {
    server: PathBuf,
    version: String,
    ctl: OsString,
    utl: OsString,
}

impl Etcd {
    /// `None` if a program is missing, which is reported.
    fn find() -> Option<Self> {
        let (server, version) = etcd()?;
        let tool = |variable: &str, name: &str| {
            let program = std::env::var_os(variable).unwrap_or_else(|| name.into());
            let is_found = Command::new(&program).arg("version").output().is_ok();
            if !is_found {
                report_skipped(&format!("{name} is not installed: set ${variable}"));
            }
            is_found.then_some(program)
        };
        let (ctl, utl) = (tool("ETCDCTL", "etcdctl"), tool("ETCDUTL", "etcdutl"));
        Some(Self { server, version, ctl: ctl?, utl: utl? })
    }
}

#[track_caller]
fn run(program: impl AsRef<std::ffi::OsStr>, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stderr}");
    String::from_utf8(output.stdout).unwrap()
}

struct Server {
    client_url: String,
    cluster: Cluster,
}

/// A single member that uses `data`, which may exist.
fn member(program: &Path, first: &[&str], data: &Path) -> Server {
    let mut cluster = Cluster::of(1);
    let mut command = server(program, first);
    command.args(cluster.member(1).options(data, &initial_cluster(cluster.members())));
    cluster.start(1, command).expect(READY);
    Server { client_url: cluster.member(1).client_url(), cluster }
}

fn driftless_server_data(data: &Path) -> Server {
    member(&driftless(), &["serve"], data)
}

async fn connect(process: &Server) -> Client {
    Client::connect([&process.client_url], None).await.unwrap()
}

const USER: &str = "root";
const PASSWORD: &str = "secret";

async fn enable_authentication(client: &mut Client) {
    client.user_add(USER, PASSWORD, None).await.unwrap();
    client.user_grant_role(USER, "root").await.unwrap();
    client.auth_enable().await.unwrap();
}

/// Connects with a password. Without one, requests must be refused.
async fn log_in(process: &Server) -> Client {
    let refused = connect(process).await.get("k", None).await.unwrap_err().to_string();
    assert!(refused.contains("user name is empty"), "{refused}");
    let options = ConnectOptions::new().with_user(USER, PASSWORD);
    Client::connect([&process.client_url], Some(options)).await.unwrap()
}

/// Saves a snapshot with `etcdctl`.
fn save(etcd: &Etcd, from: &Server, file: &str) {
    let user = format!("{USER}:{PASSWORD}");
    run(&etcd.ctl, &["--endpoints", &from.client_url, "--user", &user, "snapshot", "save", file]);
}

/// Writes keys of many sizes, with transactions, deletions, leases and a compaction.
async fn fill(client: &mut Client) {
    for n in 0..400_usize {
        let size = if n % 50 == 0 { n * 1000 } else { n % 300 };
        client.put(format!("k/{}", n * 7 % 90), vec![n as u8; size], None).await.unwrap();
    }
    client.delete("k/1", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    let revision = client.put("compacted", "", None).await.unwrap().header().unwrap().revision();
    let compaction = CompactionOptions::new().with_physical();
    client.compact(revision - 20, Some(compaction)).await.unwrap();
    for (id, ttl) in [(7, 6000), (i64::MAX, 9000)] {
        let options = etcd_client::LeaseGrantOptions::new().with_id(id);
        client.lease_grant(ttl, Some(options)).await.unwrap();
    }
    let leased = PutOptions::new().with_lease(7);
    let operations = [
        TxnOp::put("k/a", "1", Some(leased)),
        TxnOp::put("k/b", "2", None),
        TxnOp::delete("k/2", Some(DeleteOptions::new().with_prefix())),
    ];
    client.txn(Txn::new().and_then(operations)).await.unwrap();
    client.delete("k/b", None).await.unwrap();
}

/// All keys at each readable revision, and all events.
async fn content(client: &mut Client) -> Vec<String> {
    let all = || GetOptions::new().with_all_keys();
    let now = client.get("", Some(all())).await.unwrap();
    let last = now.header().unwrap().revision();
    let mut content = Vec::new();
    let mut first = last;
    for revision in (1..=last).rev() {
        let Ok(then) = client.get("", Some(all().with_revision(revision))).await else { break };
        first = revision;
        let keys = then.kvs().iter().map(|kv| {
            let key = String::from_utf8_lossy(kv.key()).into_owned();
            let value = (kv.value().len(), kv.value().first().copied());
            (key, value, kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease())
        });
        content.push(format!("{revision}: {:?}", keys.collect::<Vec<_>>()));
    }
    assert!(content.len() > 10, "only {} revisions are readable", content.len());
    let options = WatchOptions::new().with_all_keys().with_start_revision(first);
    let mut events = client.watch("", Some(options)).await.unwrap();
    let mut seen = 0;
    while seen < last {
        for event in events.message().await.unwrap().unwrap().events() {
            let kv = event.kv().unwrap();
            let is_put = event.event_type() == EventType::Put;
            seen = kv.mod_revision();
            content.push(format!("{is_put} {:?} {seen}", kv.key_str().unwrap()));
        }
    }
    content
}

/// Checks the leases that [`fill`] has granted. `etcd_client` sends no token with these calls.
fn check_leases(etcd: &Etcd, process: &Server) {
    let user = format!("{USER}:{PASSWORD}");
    for (id, ttl, keys) in [("7", 6000, "[k/a]"), ("7fffffffffffffff", 9000, "[]")] {
        let arguments = ["--endpoints", &process.client_url, "--user", &user];
        let text =
            run(&etcd.ctl, &[&arguments[..], &["lease", "timetolive", id, "--keys"]].concat());
        assert!(text.contains(&format!("TTL({ttl}s)")) && text.contains(keys), "{text}");
    }
}

#[tokio::test]
async fn etcd_serves_the_data_of_a_driftless_snapshot() {
    let Some(etcd) = Etcd::find() else { return };
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let old = driftless_server_data(&path("old"));
    let mut client = connect(&old).await;
    fill(&mut client).await;
    let expected = content(&mut client).await;
    enable_authentication(&mut client).await;
    let file = path("backup.db").display().to_string();
    save(&etcd, &old, &file);
    // Both tools report the same, and theirs checks the structure of the database.
    let json = |text: String| serde_json::from_str::<Value>(&text).unwrap();
    let theirs = json(run(&etcd.utl, &["snapshot", "status", &file, "-w", "json"]));
    let ours = json(run(driftless(), &["snapshot", "status", &file, "--json"]));
    for field in ["hash", "revision", "totalSize"] {
        assert_eq!(theirs[field], ours[field], "{field}");
    }
    if etcd.version.starts_with("3.5.") {
        report_skipped("etcdutl 3.5 counts all entries of a snapshot, and not its keys");
    } else {
        assert_eq!(theirs["totalKey"], ours["totalKey"]);
    }
    let new = path("new");
    run(
        &etcd.utl,
        &[
            "snapshot",
            "restore",
            &file,
            "--data-dir",
            new.to_str().unwrap(),
            "--name",
            "m1",
            "--initial-cluster",
            "m1=http://localhost:2380",
        ],
    );
    let new = member(&etcd.server, &[], &new);
    let mut client = log_in(&new).await;
    assert_eq!(content(&mut client).await, expected);
    check_leases(&etcd, &new);
    client.put("k/new", "1", None).await.unwrap();
}

#[tokio::test]
async fn driftless_takes_over_the_data_of_etcd() {
    let Some(etcd) = Etcd::find() else { return };
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let mut old = member(&etcd.server, &[], &path("old"));
    let mut client = connect(&old).await;
    fill(&mut client).await;
    let expected = content(&mut client).await;
    enable_authentication(&mut client).await;
    let mut client = log_in(&old).await;
    let file = path("backup.db").display().to_string();
    save(&etcd, &old, &file);
    let cluster = client.status().await.unwrap().header().unwrap().cluster_id();
    // These writes are in the write-ahead log, and perhaps not in the database.
    let mut last = 0;
    for n in 0..50 {
        let put = client.put(format!("late/{n}"), "1", None).await.unwrap();
        last = put.header().unwrap().revision();
    }
    client.user_add("late", PASSWORD, None).await.unwrap();
    old.cluster.kill(1);

    let import = |from: &str, name: &str| {
        let new = path(name);
        run(driftless(), &["import", from, "--data-dir", new.to_str().unwrap()]);
        driftless_server_data(&new)
    };
    let from_file = import(&file, "from-file");
    let mut client = log_in(&from_file).await;
    assert_eq!(content(&mut client).await, expected);
    check_leases(&etcd, &from_file);
    let old = path("old").display().to_string();
    let from_directory = import(&old, "from-directory");
    let mut client = log_in(&from_directory).await;
    let status = client.status().await.unwrap();
    assert_eq!(status.header().unwrap().cluster_id(), cluster);
    let late = client.get("late/", Some(GetOptions::new().with_prefix())).await.unwrap();
    assert_eq!((late.count(), late.header().unwrap().revision()), (50, last));
    assert_eq!(late.kvs().iter().map(etcd_client::KeyValue::mod_revision).max(), Some(last));
    assert_eq!(client.user_list().await.unwrap().users(), ["late", USER]);
}

/// Starts `driftless backup run`.
fn start_backup(of: &Server, directory: &str) -> Process {
    let user = format!("{USER}:{PASSWORD}");
    let arguments = ["backup", "run", directory, "--endpoints", &of.client_url, "--user", &user];
    Process::spawn(Command::new(driftless()).args(arguments))
}

#[tokio::test]
async fn a_moment_in_a_continuous_backup_of_etcd_is_restored() {
    let Some(etcd) = Etcd::find() else { return };
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let old = member(&etcd.server, &[], &path("old"));
    let mut client = connect(&old).await;
    fill(&mut client).await;
    enable_authentication(&mut client).await;
    let mut client = log_in(&old).await;
    let shown = path("backup").display().to_string();
    let mut backup = start_backup(&old, &shown);
    let contains = async |revision: i64| {
        let list = async || {
            let list =
                Command::new(driftless()).args(["backup", "list", &shown, "--json"]).output();
            let list: Value = serde_json::from_slice(&list.unwrap().stdout).ok()?;
            let last = list["periods"].as_array()?.last()?["last"]["revision"].as_i64();
            (last >= Some(revision)).then_some(())
        };
        eventually("the backup contains the revision", list).await;
    };
    let before = client.get("k/a", None).await.unwrap().header().unwrap().revision();
    contains(before).await;

    // These changes are only in the log of the backup.
    for n in 0..30 {
        client.put(format!("logged/{}", n % 7), vec![n; 20], None).await.unwrap();
    }
    client.delete("logged/3", None).await.unwrap();
    let expected = content(&mut client).await;
    let later = client.delete("", Some(DeleteOptions::new().with_all_keys())).await.unwrap();
    let later = later.header().unwrap().revision();
    contains(later).await;
    backup.kill();

    let (revision, new) = ((later - 1).to_string(), path("new"));
    let data = new.to_str().unwrap();
    run(
        driftless(),
        &[
            "backup",
            "restore",
            &shown,
            "--revision",
            &revision,
            "--keep-revisions",
            "--data-dir",
            data,
        ],
    );
    let new = driftless_server_data(&new);
    let restored = content(&mut log_in(&new).await).await;
    assert_eq!(restored[0], expected[0]);
    // The history begins with the snapshot.
    let missing = restored.iter().find(|line| !expected.contains(line));
    assert_eq!(missing, None);
    check_leases(&etcd, &new);
}
