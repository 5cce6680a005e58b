//! `driftless follow` copies a running etcd: under load, with leases that end, with deletions of
//! thousands of keys at one revision, and while a member of etcd fails. Afterwards, both clusters must
//! have the same keys, revisions, history and leases.

use crate::support::driftless_cluster;
use crate::support::etcd_cluster;
use crate::support::{Cluster, driftless, etcd, eventually, report_skipped};
use driftless_harness::Process;
use etcd_client::{
    Client, ConnectOptions, DeleteOptions, EventType, GetOptions, LeaseGrantOptions, PutOptions,
    Txn, TxnOp, WatchOptions,
};
use std::process::Command;
use std::time::Duration;

/// The writes of each client.
const WRITES: usize = 150;
/// Keys that are written and deleted in one revision. Together they exceed the largest command.
const MANY: usize = 3_000;
const LONG: &str = "long-key/";

async fn connect(cluster: &Cluster) -> Client {
    let options = ConnectOptions::new().with_timeout(Duration::from_secs(20));
    Client::connect(cluster.endpoints(), Some(options)).await.unwrap()
}

/// Repeats a write while the cluster elects a leader.
async fn write<T>(mut call: impl AsyncFnMut() -> Result<T, etcd_client::Error>) -> T {
    eventually("a write succeeds", async || call().await.ok()).await
}

/// Puts, transactions, deletions, and a lease whose keys are deleted with it.
async fn load(mut client: Client, number: usize) {
    let lease = number as i64 + 100;
    write(async || {
        let options = LeaseGrantOptions::new().with_id(lease);
        match client.lease_grant(600, Some(options)).await {
            // The reply to the first attempt may be lost.
            Err(error) if error.to_string().contains("already exists") => Ok(()),
            granted => granted.map(drop),
        }
    })
    .await;
    for n in 0..WRITES {
        let key = format!("load/{number}/{}", n * 7 % 40);
        let value = vec![n as u8; n * 10];
        match n % 5 {
            0 => {
                let operations = [
                    TxnOp::put(key.clone(), value.clone(), None),
                    TxnOp::put(format!("{key}/a"), "1", Some(PutOptions::new().with_lease(lease))),
                    TxnOp::delete("load/x", None),
                ];
                let txn = Txn::new().and_then(operations);
                write(async || client.txn(txn.clone()).await).await;
            }
            1 => drop(write(async || client.delete(key.clone(), None).await).await),
            _ => drop(write(async || client.put(key.clone(), value.clone(), None).await).await),
        }
    }
    if number.is_multiple_of(2) {
        // If the first attempt was executed, the lease does not exist any more.
        let _ = client.lease_revoke(lease).await;
    }
}

async fn put_many(client: &mut Client) {
    let padding = "p".repeat(400);
    for from in (0..MANY).step_by(100) {
        let put = |n| TxnOp::put(format!("{LONG}{n:05}/{padding}"), "", None);
        let txn = Txn::new().and_then((from..from + 100).map(put).collect::<Vec<_>>());
        write(async || client.txn(txn.clone()).await).await;
    }
}

fn follow(source: &Cluster, target: &Cluster) -> Command {
    let mut command = Command::new(driftless());
    command.args(["follow", &source.endpoints().join(","), "--json"]);
    command.args(["--endpoints", &target.endpoints().join(",")]);
    command
}

/// All keys, all events from a revision on, and the leases with their TTL.
async fn content(client: &mut Client, from: i64) -> (i64, Vec<String>) {
    let all = client.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
    let last = all.header().unwrap().revision();
    let describe = |kv: &etcd_client::KeyValue| {
        let value = (kv.value().len(), kv.value().first().copied());
        let numbers = (kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease());
        format!("{:?} {value:?} {numbers:?}", kv.key_str().unwrap())
    };
    let mut content: Vec<String> = all.kvs().iter().map(describe).collect();
    let options = WatchOptions::new().with_all_keys().with_start_revision(from);
    let mut events = client.watch("", Some(options)).await.unwrap();
    let mut seen = 0;
    while seen < last {
        for event in events.message().await.unwrap().unwrap().events() {
            let kv = event.kv().unwrap();
            seen = kv.mod_revision();
            let kind = if event.event_type() == EventType::Put { "put" } else { "delete" };
            content.push(format!("{kind} {}", describe(kv)));
        }
    }
    let mut leases: Vec<i64> =
        client.leases().await.unwrap().leases().iter().map(etcd_client::LeaseStatus::id).collect();
    leases.sort_unstable();
    for lease in leases {
        let times = client.lease_time_to_live(lease, None).await.unwrap();
        content.push(format!("lease {lease}: {} s", times.granted_ttl()));
    }
    (last, content)
}

#[tokio::test]
async fn a_running_etcd_is_copied_without_a_gap() {
    let Some((program, version)) = etcd() else { return };
    if version.starts_with("3.4.") {
        report_skipped("following needs etcd 3.5");
        return;
    }
    let mut source = etcd_cluster(&program, 3);
    let target = driftless_cluster(1);
    let mut client = connect(&source).await;
    put_many(&mut client).await;
    client.put("before", "1", None).await.unwrap();

    let following = Process::spawn(follow(&source, &target));
    let mut copy = connect(&target).await;
    eventually("the snapshot is copied", async || {
        let got = copy.get("before", None).await.ok()?;
        (got.count() == 1).then_some(())
    })
    .await;
    let disturb = async {
        let mut client = client.clone();
        let all = DeleteOptions::new().with_prefix();
        let deleted = write(async || client.delete(LONG, Some(all.clone())).await).await;
        assert_eq!(deleted.deleted(), MANY as i64);
        source.kill(1);
        drop(following);
        Process::spawn(follow(&source, &target))
    };
    let load = |number| load(client.clone(), number);
    let (.., _following) = tokio::join!(load(0), load(1), load(2), load(3), disturb);
    source.restart(1);
    source.process(1).expect(driftless_harness::READY);

    let switch = follow(&source, &target).args(["--switch", "--block-source"]).output().unwrap();
    let text = String::from_utf8_lossy(&switch.stdout).into_owned();
    let errors = String::from_utf8_lossy(&switch.stderr);
    assert!(switch.status.success() && text.contains("\"switched\""), "{text}{errors}");
    let (last, expected) = content(&mut connect(&source).await, 2).await;
    assert!(expected.len() > 2 * MANY, "{}", expected.len());
    let (revision, copied) = content(&mut copy, 2).await;
    assert_eq!(revision, last);
    for (copied, expected) in copied.iter().zip(&expected) {
        assert_eq!(copied, expected);
    }
    assert_eq!(copied.len(), expected.len());
    let next = copy.put("next", "1", None).await.unwrap();
    assert_eq!(next.header().unwrap().revision(), last + 1);
}
