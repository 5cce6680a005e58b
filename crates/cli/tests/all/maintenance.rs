//! The steps of etcd's documentation, "Maintenance": a quota that is reached, alarms,
//! defragmentation, automatic compaction. If etcd is installed, the same steps run against it,
//! and both must answer alike.

use crate::common::{DRIFTLESS, Process, command, eventually, get, has_etcd};
use driftless_etcd_api::{self as pb, client};
use driftless_harness::{Cluster, with_stretched_times_async};
use std::process::Command;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// One member, of this server or of etcd.
struct Member {
    endpoint: String,
    kv: client::KvClient,
    maintenance: client::MaintenanceClient,
    _process: Process,
    _cluster: Cluster,
}

impl Member {
    fn start(mut program: Command, options: &[&str]) -> Self {
        let (cluster, process) = Cluster::of_one_server(program.args(options));
        let member = cluster.member(1);
        let channel = Channel::from_shared(member.client_url()).expect("valid URL");
        let channel = channel.connect_lazy();
        Self {
            endpoint: member.client_address.clone(),
            kv: client::KvClient::new(channel.clone()),
            maintenance: client::MaintenanceClient::new(channel),
            _process: process,
            _cluster: cluster,
        }
    }

    async fn put(&mut self, key: &str, bytes: usize) -> Result<i64, Status> {
        let put = pb::PutRequest {
            key: key.to_owned().into(),
            value: vec![b'v'; bytes].into(),
            ..Default::default()
        };
        let answer = self.kv.put(put).await?.into_inner();
        Ok(answer.header.expect("response header").revision)
    }

    /// The raised alarms, and whether they belong to this member.
    async fn alarms(&mut self) -> Vec<pb::AlarmMember> {
        let list = pb::AlarmRequest::default();
        self.maintenance.alarm(list).await.expect("alarms are listed").into_inner().alarms
    }

    /// The status code and the body.
    fn health(&self, query: &str) -> (String, String) {
        let answer = get(&self.endpoint, &format!("/health{query}")).expect("member answers");
        let (head, body) = answer.split_once("\r\n\r\n").expect("HTTP response");
        (head[9..12].to_owned(), body.trim().to_owned())
    }
}

/// The programs to compare.
fn programs() -> Vec<Command> {
    let mut ours = command(DRIFTLESS);
    ours.arg("serve");
    if has_etcd() {
        return vec![ours, command("etcd")];
    }
    vec![ours]
}

/// Fills the store to its quota, then frees space as documented.
async fn reach_the_quota(program: Command) -> Vec<String> {
    let mut member = Member::start(program, &["--quota-backend-bytes", "16777216"]);
    let mut results = Vec::new();
    let mut revision = 0;
    let refused = loop {
        match member.put("big", 1_000_000).await {
            Ok(at) => revision = at,
            Err(refused) => break refused,
        }
        assert!(revision < 40, "the quota was never reached");
    };
    results.push(format!("{:?} {}", refused.code(), refused.message()));
    let status =
        member.maintenance.status(pb::StatusRequest {}).await.expect("member answers").into_inner();
    let own = status.header.as_ref().expect("response header").member_id;
    assert_eq!(status.db_size_quota, 16_777_216);
    // The number of spaces between the words varies.
    let words: Vec<&str> = status.errors[0].split_whitespace().collect();
    results.push(words.join(" ").replace(&own.to_string(), "ID"));
    for alarm in member.alarms().await {
        results.push(format!("{:?} of itself: {}", alarm.alarm(), alarm.member_id == own));
    }
    for query in ["", "?exclude=NOSPACE", "?serializable=true"] {
        results.push(format!("{:?}", member.health(query)));
    }

    let delete = pb::DeleteRangeRequest { key: "big".into(), ..Default::default() };
    member.kv.delete_range(delete).await.expect("deletion succeeds");
    let compact = pb::CompactionRequest { revision: revision + 1, physical: true };
    member.kv.compact(compact).await.expect("compaction succeeds");
    member.maintenance.defragment(pb::DefragmentRequest {}).await.expect("it succeeds");
    // As `etcdctl alarm disarm` does.
    for alarm in member.alarms().await {
        let disarm = pb::AlarmRequest {
            action: pb::AlarmAction::Deactivate as i32,
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        };
        member.maintenance.alarm(disarm).await.expect("alarm is disarmed");
    }
    results.push(format!("{:?} {:?}", member.alarms().await, member.health("")));
    results.push(format!("{:?}", member.put("small", 1).await.map(drop)));
    results
}

#[tokio::test]
async fn the_quota_works_like_in_etcd() {
    let mut results = Vec::new();
    for program in programs() {
        results.push(reach_the_quota(program).await);
    }
    assert_eq!(results[0].len(), 8, "{:#?}", results[0]);
    assert_eq!(results[0][0], "ResourceExhausted etcdserver: mvcc: database space exceeded");
    assert!(results.iter().all(|other| *other == results[0]), "{results:#?}");
}

#[test]
fn automatic_compaction_works_like_in_etcd() {
    with_stretched_times_async(async |stretch| {
        for program in programs() {
            let period = format!("--auto-compaction-retention={stretch}s");
            let retention = ["--auto-compaction-mode=periodic", &period];
            let mut member = Member::start(program, &retention);
            let mut last = 0;
            for _ in 0..5 {
                last = member.put("k", 1).await.expect("put succeeds");
            }
            let at =
                |revision| pb::RangeRequest { key: "k".into(), revision, ..Default::default() };
            member.kv.range(at(2)).await.expect("retention period has not passed");
            let deadline = std::time::Instant::now() + crate::common::TIMEOUT;
            loop {
                let answer = member.kv.range(at(last - 1)).await;
                if let Err(refused) = answer {
                    assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
                    break;
                }
                assert!(std::time::Instant::now() < deadline, "the history was not compacted");
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
            member.kv.range(at(last)).await.expect("current revision is kept");
        }
    });
}

/// The leader compacts automatically, also after a change of leader.
#[test]
fn a_new_leader_continues_automatic_compaction() {
    let mut cluster = crate::common::cluster::Cluster::of(3);
    let all = cluster.initial_cluster(3);
    for name in ["n1", "n2", "n3"] {
        cluster.start(name, "new", &all, &["--auto-compaction-retention=1s"]);
    }
    for name in ["n1", "n2", "n3"] {
        cluster.expect_ready(name);
    }
    for round in 0..2 {
        let stored = cluster.json(&["put", "k", &round.to_string()]);
        let old = stored["revision"].as_i64().expect("a number").to_string();
        cluster.exec(&["put", "k", "newer"]);
        eventually("history is compacted", || {
            let read = cluster.run(&["get", "k", "--rev", &old]);
            String::from_utf8_lossy(&read.stderr).contains("has been compacted").then_some(())
        });
        let leader = cluster.leader();
        cluster.kill(&leader);
    }
}
