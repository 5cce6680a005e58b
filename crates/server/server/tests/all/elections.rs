//! `v3electionpb.Election` over a socket. Waiting is tested with locks, which use the same queue.

use crate::support::{Server, start, text};
use driftless_etcd_api as pb;
use driftless_harness::{TIMEOUT, wait_until};
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

async fn campaign(server: &Server, lease: i64, value: &'static str) -> pb::LeaderKey {
    let request = pb::CampaignRequest { name: "e".into(), lease, value: value.into() };
    server.elections().campaign(request).await.unwrap().into_inner().leader.unwrap()
}

async fn proclaim(
    server: &Server,
    leader: Option<pb::LeaderKey>,
    value: &'static str,
) -> Result<(), Status> {
    let request = pb::ProclaimRequest { leader, value: value.into() };
    server.elections().proclaim(request).await.map(drop)
}

async fn resign(server: &Server, leader: Option<pb::LeaderKey>) -> Result<(), Status> {
    server.elections().resign(pb::ResignRequest { leader }).await.map(drop)
}

/// The key and the value of the leader.
async fn leader(server: &Server) -> Result<(String, String), Status> {
    let request = pb::LeaderRequest { name: "e".into() };
    let kv = server.elections().leader(request).await?.into_inner().kv.unwrap();
    Ok((text(&kv.key), text(&kv.value)))
}

fn assert_refused<T: std::fmt::Debug>(result: Result<T, Status>, message: &str) {
    let status = result.expect_err(message);
    assert_eq!((status.code(), status.message()), (Code::Unknown, message));
}

#[tokio::test]
async fn a_leader_has_a_value_until_it_resigns() {
    let server = start().await;
    server.grant(7, 600).await;
    assert_refused(leader(&server).await, "election: no leader");
    let key = campaign(&server, 7, "one").await;
    let expected = pb::LeaderKey { name: "e".into(), key: "e/7".into(), rev: 2, lease: 7 };
    assert_eq!(key, expected);
    assert_eq!(leader(&server).await.unwrap(), ("e/7".into(), "one".into()));
    proclaim(&server, Some(key.clone()), "two").await.unwrap();
    // A client may not know the lease. Then the key stays attached to it.
    proclaim(&server, Some(pb::LeaderKey { lease: 0, ..key.clone() }), "three").await.unwrap();
    assert_eq!(leader(&server).await.unwrap().1, "three");

    // The revision is that of another leadership.
    let other = pb::LeaderKey { rev: 99, ..key.clone() };
    resign(&server, Some(other)).await.unwrap();
    assert_eq!(leader(&server).await.unwrap().1, "three");
    server.revoke(7).await;
    assert_refused(leader(&server).await, "election: no leader");
    assert_refused(proclaim(&server, Some(key), "four").await, "election: not leader");
}

#[tokio::test]
async fn a_request_needs_the_key_of_the_leader() {
    let server = start().await;
    let missing = "\"leader\" field must be provided";
    assert_refused(proclaim(&server, None, "v").await, missing);
    assert_refused(resign(&server, None).await, missing);
    let empty = pb::LeaderKey::default();
    assert_refused(resign(&server, Some(empty)).await, "etcdserver: key is not provided");
}

async fn next(leaders: &mut Streaming<pb::LeaderResponse>) -> (String, String, i64) {
    let response = timeout(TIMEOUT, leaders.message()).await.expect("a leader");
    let response = response.unwrap().expect("an open stream");
    let kv = response.kv.unwrap();
    (text(&kv.key), text(&kv.value), response.header.unwrap().revision)
}

#[tokio::test]
async fn observers_see_each_leader_and_each_value() {
    let server = start().await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    let request = pb::LeaderRequest { name: "e".into() };
    let mut early = server.elections().observe(request.clone()).await.unwrap().into_inner();
    wait_until("the observer watches", || {
        server.metric("etcd_debugging_mvcc_watcher_total") == "1"
    })
    .await;
    let first = campaign(&server, 7, "a").await;
    assert_eq!(next(&mut early).await, ("e/7".into(), "a".into(), 2));
    let mut late = server.elections().observe(request).await.unwrap().into_inner();
    assert_eq!(next(&mut late).await, ("e/7".into(), "a".into(), 2));

    let mut elections = server.elections();
    let candidate = pb::CampaignRequest { name: "e".into(), lease: 8, value: "c".into() };
    let waiting = tokio::spawn(async move { elections.campaign(candidate).await });
    server.keys_become("e/", &["e/7", "e/8"]).await;
    proclaim(&server, Some(first.clone()), "b").await.unwrap();
    resign(&server, Some(first)).await.unwrap();
    let second = waiting.await.unwrap().unwrap().into_inner();
    assert_eq!((second.leader.unwrap().rev, second.header.unwrap().revision), (3, 3));
    for leaders in [&mut early, &mut late] {
        assert_eq!(next(leaders).await, ("e/7".into(), "b".into(), 4));
        assert_eq!(next(leaders).await, ("e/8".into(), "c".into(), 5));
    }
    server.services.stop();
    assert_eq!(early.message().await.unwrap_err().message(), "etcdserver: server stopped");
}
