//! Calls with the metadata `hasleader`, while there is no leader.

use crate::support::{MEMBER, Server, WatchStream, range_request, start_with, watch_request};
use driftless_etcd_api::EventType;
use driftless_server::{ConnectionLimits, Limits};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status};

fn demanding<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    request
}

async fn start_patient(leader_patience: Duration) -> Server {
    let limits = Limits { leader_patience, ..Limits::default() };
    start_with(limits, ConnectionLimits::default()).await
}

fn assert_no_leader(status: &Status) {
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: no leader"));
}

/// The leader has just failed, and its clients call another member before the next election.
#[tokio::test]
async fn a_call_that_requires_a_leader_waits_for_an_election() {
    let server = start_patient(Duration::from_secs(60)).await;
    server.backend.set_leader(None);

    let mut stream = WatchStream::open(&server.channel, true).await.unwrap();
    stream.create(watch_request("k", "")).await;
    assert!(stream.next().await.created);
    let mut kv = server.kv();
    let mut read = tokio::spawn(async move { kv.range(demanding(range_request("k", ""))).await });
    let early = timeout(Duration::from_millis(50), &mut read).await;
    assert!(early.is_err(), "answered without a leader: {early:?}");

    server.backend.set_leader(Some(MEMBER));
    read.await.unwrap().expect("new leader");
    server.put("k", "v").await;
    assert_eq!(stream.events().await, [(EventType::Put as i32, "k".into(), "v".into(), 2)]);
}

#[tokio::test]
async fn a_call_that_requires_a_leader_ends_without_one() {
    let server = start_patient(Duration::from_millis(50)).await;
    let mut open = WatchStream::open(&server.channel, true).await.unwrap();
    open.create(watch_request("k", "")).await;
    assert!(open.next().await.created);
    let mut content = server.watch().await;
    content.create(watch_request("k", "")).await;
    assert!(content.next().await.created);

    server.backend.set_leader(None);
    assert_no_leader(&open.responses.message().await.unwrap_err());
    let mut late = WatchStream::open(&server.channel, true).await.unwrap();
    assert_no_leader(&late.responses.message().await.unwrap_err());
    assert_no_leader(&server.kv().range(demanding(range_request("k", ""))).await.unwrap_err());

    // Other calls are served normally.
    server.kv().range(range_request("k", "")).await.unwrap();
    server.put("k", "v").await;
    assert_eq!(content.events().await, [(EventType::Put as i32, "k".into(), "v".into(), 2)]);
}
