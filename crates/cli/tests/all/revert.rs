//! `history`, `revert` and `usage`.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, eventually, failed, succeeded};
use crate::continuous_backup::{start_backup, wait_for};
use crate::planned::{has_not_warned, patient_cluster};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{KvClient, LeaseClient};
use fastrand::Rng;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use tonic::transport::{Channel, Endpoint};

/// The value and the lease of each key.
type Keys = BTreeMap<Bytes, (Bytes, i64)>;

/// A blocking client of the first member.
struct Store {
    runtime: tokio::runtime::Runtime,
    channel: Channel,
}

impl Store {
    fn of(cluster: &Cluster) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", cluster.endpoint("n1"))).unwrap();
        Self { channel: runtime.block_on(endpoint.connect()).unwrap(), runtime }
    }

    fn kv(&self) -> KvClient {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>, lease: i64) {
        let put =
            pb::PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() };
        self.runtime.block_on(self.kv().put(put)).unwrap();
    }

    /// Puts `count` keys under `app/`, a hundred at a time.
    fn fill(&self, count: usize) {
        for first in (0..count).step_by(100) {
            let put = |n| pb::PutRequest {
                key: format!("app/{n:06}").into(),
                value: "old".into(),
                ..Default::default()
            };
            let op =
                |n| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put(n))) };
            let txn = pb::TxnRequest {
                success: (first..first + 100).map(op).collect(),
                ..Default::default()
            };
            self.runtime.block_on(self.kv().txn(txn)).unwrap();
        }
    }

    fn delete(&self, key: impl Into<Bytes>, range_end: &'static str) {
        let delete =
            pb::DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
        self.runtime.block_on(self.kv().delete_range(delete)).unwrap();
    }

    fn grant(&self) -> i64 {
        let mut client = LeaseClient::new(self.channel.clone());
        let granted =
            self.runtime.block_on(client.lease_grant(pb::LeaseGrantRequest { ttl: 600, id: 0 }));
        granted.unwrap().into_inner().id
    }

    fn revoke(&self, id: i64) {
        let mut client = LeaseClient::new(self.channel.clone());
        self.runtime.block_on(client.lease_revoke(pb::LeaseRevokeRequest { id })).unwrap();
    }

    fn read(&self) -> (i64, Keys) {
        let all =
            pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let found = self.runtime.block_on(self.kv().range(all)).unwrap().into_inner();
        let keys = found.kvs.into_iter().map(|kv| (kv.key, (kv.value, kv.lease)));
        (found.header.unwrap().revision, keys.collect())
    }

    fn change_at_random(&self, random: &mut Rng, leases: &[i64]) {
        for _ in 0..60 {
            let prefix = random.choice(["app/", "app/", "app/", "app", "app0"]).unwrap();
            let key = [prefix.as_bytes(), &[random.u8(..20), 0xff][..random.usize(..3)]].concat();
            if random.u8(..4) == 0 {
                self.delete(key, "");
            } else {
                self.put(key, "v".repeat(random.usize(..3)), *random.choice(leases).unwrap());
            }
        }
    }
}

fn lines(output: &str) -> Vec<Value> {
    output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The arguments of `revert` for the prefix `app/`.
fn revert<'a>(revision: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&["revert", "--prefix", "app/", "--to-revision", revision], more].concat()
}

#[test]
fn exactly_the_allowed_keys_return_to_their_old_state() {
    let mut cluster = Cluster::of(1);
    cluster.start("n1", "new", &cluster.initial_cluster(1), &["--max-txn-ops=7"]);
    cluster.expect_ready("n1");
    let directory = cluster.home().join("backup");
    let _backup = start_backup(&cluster, &directory, "1h");
    let store = Store::of(&cluster);

    for seed in 0..16 {
        let mut random = Rng::with_seed(seed);
        let [overwrites, deletes, uses_backup] = [1, 2, 4].map(|bit| seed & bit != 0);
        let (living, ending) = (store.grant(), store.grant());
        store.change_at_random(&mut random, &[0, 0, living, ending]);
        let (revision, old) = store.read();
        store.revoke(ending);
        if random.bool() {
            store.delete("app/", "app0");
        }
        store.change_at_random(&mut random, &[0, living]);
        let (last, before) = store.read();

        let mut expected = before.clone();
        expected.retain(|key, _| !deletes || !key.starts_with(b"app/") || old.contains_key(key));
        for (key, version) in
            old.iter().filter(|(key, it)| key.starts_with(b"app/") && it.1 != ending)
        {
            if overwrites || !before.contains_key(key) {
                expected.insert(key.clone(), version.clone());
            }
        }

        let revision = revision.to_string();
        let mut arguments = revert(&revision, &["--json"]);
        arguments.extend(overwrites.then_some("--overwrite"));
        arguments.extend(deletes.then_some("--delete-newer"));
        if uses_backup {
            wait_for(&directory, last);
            cluster.exec(&["compact"]);
            assert!(failed(&cluster.run(&arguments), 1).contains("Give --backup"));
            arguments.extend(["--backup", directory.to_str().unwrap()]);
        }
        let mut preview = lines(&cluster.exec(&arguments));
        assert_eq!(store.read(), (last, before.clone()), "seed {seed}: a preview writes nothing");

        arguments.push("--apply");
        let applied = lines(&cluster.exec(&arguments)).remove(0);
        let (reverted_at, after) = store.read();
        assert_eq!(after, expected, "seed {seed}");
        let mut planned = preview.pop().unwrap();
        planned["applied"] = true.into();
        assert_eq!(planned, applied, "seed {seed}");
        let written =
            after.iter().filter(|(key, version)| before.get(*key) != Some(version)).count();
        let deleted = before.keys().filter(|key| !after.contains_key(*key)).count();
        assert_eq!(preview.len(), written + deleted, "seed {seed}");

        cluster.exec(&arguments);
        assert_eq!(store.read().0, reverted_at, "seed {seed}: a repetition writes nothing");
    }
}

/// The commands of a section of the guide.
fn follow_guide(cluster: &Cluster, heading: &str, revision: i64) -> String {
    let guide = include_str!("../../../../docs/guides/revert.md");
    assert!(guide.split_whitespace().count() <= 400);
    let section = guide.split("\n## ").find(|it| it.starts_with(heading)).unwrap();
    let commands: String =
        section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    let commands =
        commands.replace(" 41", &format!(" {revision}")).replace("/var/lib/driftless-", "");

    let mut bash = command("bash");
    bash.args([
        "-c",
        &format!("set -e -o pipefail; driftless() {{ \"$program\" \"$@\"; }}\n{commands}"),
    ]);
    bash.env("program", DRIFTLESS).env("DRIFTLESS_ENDPOINTS", cluster.client().endpoints);
    let output = bash.current_dir(cluster.home()).output().unwrap();
    succeeded(&output)
}

#[test]
fn the_guide_undoes_a_deletion_and_loses_no_write_of_a_client() {
    const KEYS: usize = 3000;
    let mut cluster = patient_cluster();
    let directory = cluster.home().join("backup");
    let _backup = start_backup(&cluster, &directory, "1h");
    let store = Store::of(&cluster);

    for is_compacted in [false, true] {
        store.fill(KEYS);
        store.delete("app/", "app0");
        let deleted_at = store.read().0;
        let has_ended = AtomicBool::new(false);
        let written = std::thread::scope(|scope| {
            // It writes each key once, so a later write cannot hide that one was lost.
            let writer = scope.spawn(|| {
                let keys = (0..KEYS / 2).map(|n| format!("app/{:06}", n * 1777 % KEYS));
                let keys = keys.take_while(|_| !has_ended.load(Ordering::Relaxed));
                keys.inspect(|key| store.put(key.clone(), "new", 0)).collect::<Vec<_>>()
            });
            let deletion = format!("DELETE  {deleted_at}  app/002999");
            if is_compacted {
                wait_for(&directory, deleted_at);
                cluster.exec(&["compact"]);
                assert!(follow_guide(&cluster, "If the", deleted_at - 1).contains(&deletion));
            } else {
                assert!(follow_guide(&cluster, "1. ", 0).contains(&deletion));
                assert!(follow_guide(&cluster, "2. ", deleted_at - 1).contains("to be created"));
                follow_guide(&cluster, "3. ", deleted_at - 1);
            }
            has_ended.store(true, Ordering::Relaxed);
            writer.join().unwrap()
        });

        let (_, keys) = store.read();
        assert_eq!(keys.len(), KEYS);
        assert!(!written.is_empty() && written.iter().all(|key| keys[key.as_bytes()].0 == "new"));
        assert_eq!(keys.values().filter(|(value, _)| value == "old").count(), KEYS - written.len());
    }
    for name in ["n1", "n2", "n3"] {
        has_not_warned(cluster.process(name));
    }
}

#[test]
fn a_revert_that_was_killed_is_finished_by_the_next() {
    let cluster = Cluster::of_one();
    let store = Store::of(&cluster);
    store.fill(10_000);
    let (revision, old) = store.read();
    store.delete("app/", "app0");

    let revision = revision.to_string();
    let arguments = revert(&revision, &["--apply"]);
    let first = cluster.client().spawn(&arguments);
    eventually("a key has returned", || (!store.read().1.is_empty()).then_some(()));
    drop(first);
    cluster.exec(&arguments);
    assert_eq!(store.read().1, old);
}

#[test]
fn a_user_needs_only_the_permissions_for_the_prefix() {
    let cluster = Cluster::of_one();
    let store = Store::of(&cluster);
    let (own, shared) = (store.grant(), store.grant());
    for (key, lease) in
        [("app/plain", 0), ("app/own", own), ("app/shared", shared), ("other", shared)]
    {
        store.put(key, "v", lease);
    }
    let revision = store.read().0.to_string();
    store.delete("app/", "app0");
    cluster.exec(&["user", "add", "root:secret"]);
    cluster.exec(&["user", "grant-role", "root", "root"]);
    for (name, permission) in [("writer", "readwrite"), ("reader", "read")] {
        cluster.exec(&["role", "add", name]);
        cluster.exec(&["role", "grant-permission", name, permission, "app/", "--prefix"]);
        cluster.exec(&["user", "add", &format!("{name}:secret")]);
        cluster.exec(&["user", "grant-role", name, name]);
    }
    cluster.exec(&["auth", "enable"]);

    let history = cluster.exec(&["history", "--prefix", "app/", "--user=reader:secret"]);
    assert_eq!(history.lines().count(), 6, "{history}");
    assert_eq!(cluster.json(&["usage", "app/", "--user=reader:secret"])["keys"], 0);
    let refused = failed(&cluster.run(&revert(&revision, &["--apply", "--user=reader:secret"])), 1);
    assert!(refused.contains("permission denied"), "{refused}");

    let leased =
        ["revert", "app/own", "--to-revision", &revision, "--apply", "--user=reader:secret"];
    assert!(failed(&cluster.run(&leased), 1).contains("permission denied"));

    let applied = cluster.json(&revert(&revision, &["--apply", "--user=writer:secret"]));
    assert_eq!((&applied["created"], &applied["lease_forbidden"]), (&2.into(), &1.into()));
}

#[test]
fn the_history_has_each_change_once_and_names_what_it_lacks() {
    let cluster = Cluster::of_one();
    let store = Store::of(&cluster);
    store.put("before", "the backup", 0);
    let directory = cluster.home().join("backup");
    let mut random = Rng::with_seed(1);
    for _ in 0..3 {
        let _backup = start_backup(&cluster, &directory, "1s");
        store.change_at_random(&mut random, &[0]);
        wait_for(&directory, store.read().0);
    }

    let backup = directory.to_str().unwrap();
    for keys in
        [&["--prefix", "app/"][..], &["app"], &["--from-key", "app/", "--rev=99"], &["app", "app0"]]
    {
        let arguments = [&["history", "--json"], keys].concat();
        let of_cluster = lines(&cluster.exec(&arguments));
        let mut of_backup = lines(&cluster.exec(&[&arguments[..], &["--backup", backup]].concat()));
        for change in &mut of_backup {
            assert!(change.as_object_mut().unwrap().remove("time").is_some());
        }
        assert!(!of_cluster.is_empty());
        assert_eq!(of_cluster, of_backup, "{keys:?}");
    }

    let notices = |arguments: &[&str]| String::from_utf8(cluster.run(arguments).stderr).unwrap();
    assert!(notices(&["history", "before", "--backup", backup]).contains("revisions 2 to 2"));
    assert!(notices(&["history", "ap"]).contains("add --prefix"));
    assert!(
        notices(&["history", "app", "--backup", backup]).contains("the backup ends with revision")
    );
    let files = std::fs::read_dir(&directory).unwrap().map(|it| it.unwrap().path());
    let last_log = files.filter(|it| it.extension().is_some_and(|it| it == "log")).max().unwrap();
    std::fs::write(&last_log, [7; 200]).unwrap();
    let damaged = cluster.run(&["history", "app", "--backup", backup]);
    assert_eq!(damaged.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&damaged.stderr).contains(last_log.to_str().unwrap()));
    cluster.exec(&["compact", "100"]);
    assert!(notices(&["history", "--prefix", ""]).contains("before 100 were compacted"));
    let incomplete = cluster.run(&["history", "--prefix", "", "--rev", "50"]);
    assert_eq!(incomplete.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&incomplete.stderr).contains("the output is incomplete"));
    succeeded(&cluster.run(&["history", "--prefix", "", "--rev", "100"]));
}

#[test]
fn mistakes_are_named_and_change_nothing() {
    let (cluster, other) = (Cluster::of_one(), Cluster::of_one());
    other.exec(&["put", "app/key", "of the other cluster"]);
    let directory = other.home().join("backup");
    let _backup = start_backup(&other, &directory, "1h");
    cluster.exec(&["put", "app/key", "v"]);
    cluster.exec(&["del", "app/key"]);

    assert!(failed(&cluster.run(&revert("3", &["--apply"])), 4).contains("before the deletion"));
    let two_keys = ["revert", "app/a", "app/z", "--to-revision=2"];
    assert!(failed(&cluster.run(&[&two_keys[..], &["--apply"]].concat()), 2).contains("--range"));
    assert!(cluster.exec(&[&two_keys[..], &["--range"]].concat()).contains("app/key"));
    assert!(
        failed(&cluster.run(&revert("4", &["--apply"])), 1).contains("only reached revision 3")
    );
    assert!(
        failed(&cluster.run(&["revert", "app/key", "--to-time", "1m ago"]), 2).contains("--backup")
    );
    let empty = cluster.home().to_str().unwrap();
    assert!(
        failed(&cluster.run(&revert("2", &["--backup", empty])), 1).contains("not a directory of")
    );
    let mut of_other = revert("2", &["--apply", "--backup", directory.to_str().unwrap()]);
    assert!(failed(&cluster.run(&of_other), 1).contains("another cluster"));
    assert_eq!(Store::of(&cluster).read(), (3, Keys::new()));

    of_other.push("--from-other-cluster");
    assert_eq!(cluster.json(&of_other)["created"], 1);
}

#[test]
fn no_lock_changes_its_holder() {
    let cluster = Cluster::of_one();
    let store = Store::of(&cluster);
    let [former, holder] = [store.grant(), store.grant()];
    let lock_of = |lease: i64| format!("app/lock/{lease:x}");
    store.put(lock_of(former), "", former);
    store.put("app/service", "address", former);
    let revision = store.read().0.to_string();
    store.delete("app/", "app0");
    store.put(lock_of(holder), "", holder);

    let counts = cluster.json(&revert(&revision, &["--overwrite", "--delete-newer", "--apply"]));
    assert_eq!((&counts["created"], &counts["locks"]), (&1.into(), &2.into()));
    let keys: Vec<_> = store.read().1.into_keys().collect();
    assert_eq!(keys, [lock_of(holder), "app/service".to_owned()]);
}

#[test]
fn a_key_that_is_too_large_stops_no_other_and_a_full_store_warns_of_compaction() {
    let mut cluster = Cluster::of(1);
    let limits = ["--max-request-bytes=100000", "--quota-backend-bytes=1500000"];
    cluster.start("n1", "new", &cluster.initial_cluster(1), &limits);
    cluster.expect_ready("n1");
    let store = Store::of(&cluster);
    store.put(format!("app/{}", "a".repeat(60_000)), "v", 0);
    store.put("app/small", "v", 0);
    store.delete("app/", "app0");

    let output = cluster.run(&revert("3", &["--apply"]));
    assert!(output.status.code() == Some(1) && output.stderr.len() < 1000);
    assert_eq!(store.read().1.into_keys().collect::<Vec<_>>(), ["app/small"]);

    for number in 0..12 {
        store.put(format!("app/{number}"), vec![0; 90_000], 0);
    }
    let revision = store.read().0.to_string();
    store.delete("app/", "app0");
    let full = cluster.run(&revert(&revision, &["--apply"]));
    assert!(String::from_utf8_lossy(&full.stderr).contains("Do not compact"), "{full:?}");
}

#[test]
fn usage_sums_up_keys_of_any_size() {
    let cluster = Cluster::of_one();
    let store = Store::of(&cluster);
    store.fill(2000);
    for number in 0..12 {
        store.put(format!("images/large/{number:02}"), vec![0; 1_000_000 + number], 0);
    }

    let usage = cluster.json(&["usage", "--top=2"]);
    let bytes: usize = store.read().1.iter().map(|(key, (value, _))| key.len() + value.len()).sum();
    assert_eq!((&usage["keys"], &usage["bytes"]), (&2012.into(), &bytes.into()));
    let prefixes = usage["largest_prefixes"].as_array().unwrap().iter().map(|it| &it["prefix"]);
    assert_eq!(prefixes.collect::<Vec<_>>(), ["images/large/", "app/"]);
    assert_eq!(usage["largest_keys"][0]["key"], "images/large/11");
    assert!(cluster.exec(&["usage", "app/"]).contains("2000  app/"));
}
