//! Requests to the application on the leader, in one process and with real sockets.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::{Bytes, Handle, LocalCluster, NodeId, RequestError, RequestHandler};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Replies with the request and the ID of the member.
fn echo(id: NodeId) -> RequestHandler {
    Arc::new(move |request| {
        Box::pin(async move { [&request[..], b" to ", id.to_string().as_bytes()].concat().into() })
    })
}

fn local_cluster() -> LocalCluster<Recorder> {
    driftless_harness::limit_test_time();
    LocalCluster::start(3, |_| Recorder::default()).unwrap()
}

async fn ask(handle: &Handle<Recorder>, request: &'static str) -> Result<Bytes, RequestError> {
    handle.ask_leader(request.into(), soon()).await
}

#[tokio::test]
async fn every_member_asks_the_leader_over_sockets() {
    let cluster = Cluster::new(3, fast_elections);
    let running = cluster.start_all();
    for node in &running {
        node.handle().answer_requests(echo(node.node_id()));
    }
    // Larger than the payloads that are copied into frames.
    let large = Bytes::from(vec![b'x'; 100_000]);
    for node in &running {
        let reply = ask(&node.handle(), "ask").await.unwrap();
        assert!(IDS.iter().any(|id| reply == format!("ask to {id}")), "{reply:?}");
        let reply = node.handle().ask_leader(large.clone(), soon()).await.unwrap();
        assert!(reply.starts_with(&large));
    }
    for node in running {
        node.stop().await;
    }
}

#[tokio::test]
async fn many_requests_are_answered_at_once() {
    let cluster = local_cluster();
    for id in IDS {
        cluster.handle(id).answer_requests(echo(id));
    }
    let ask = |number: usize| {
        let handle = cluster.handle(IDS[number % 3]);
        tokio::spawn(async move { handle.ask_leader(number.to_string().into(), soon()).await })
    };
    let asked: Vec<_> = (0..1_000).map(ask).collect();
    for (number, asked) in asked.into_iter().enumerate() {
        let reply = asked.await.unwrap().unwrap();
        assert!(reply.starts_with(format!("{number} to ").as_bytes()), "{number}: {reply:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn the_next_leader_answers_after_the_first_one_stopped() {
    let mut cluster = local_cluster();
    let first = cluster.leader().await.status().node_id;
    let reached = Arc::new(Semaphore::new(0));
    for id in IDS {
        let (reached, echo) = (reached.clone(), echo(id));
        cluster.handle(id).answer_requests(Arc::new(move |request| {
            let (reached, reply) = (reached.clone(), echo(request));
            Box::pin(async move {
                reached.add_permits(1);
                // The first leader never replies.
                if id == first { std::future::pending().await } else { reply.await }
            })
        }));
    }
    let asker = cluster.handle(NodeId(first.0 % 3 + 1));
    let asked = tokio::spawn(async move { ask(&asker, "ask").await });
    reached.acquire().await.unwrap().forget();
    cluster.stop_member(first).await;
    let reply = asked.await.unwrap().unwrap();
    assert!(reply.starts_with(b"ask to ") && reply != format!("ask to {first}"), "{reply:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn a_slow_answer_does_not_delay_commands() {
    let cluster = local_cluster();
    let (reached, released) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    for id in IDS {
        let (reached, released) = (reached.clone(), released.clone());
        cluster.handle(id).answer_requests(Arc::new(move |request| {
            let (reached, released) = (reached.clone(), released.clone());
            Box::pin(async move {
                reached.add_permits(1);
                drop(released.acquire().await);
                request
            })
        }));
    }
    let asker = cluster.handle(IDS[0]);
    let asked = tokio::spawn(async move { ask(&asker, "slow").await });
    reached.acquire().await.unwrap().forget();
    for id in IDS {
        cluster.handle(id).propose("command".into(), soon()).await.unwrap();
    }
    assert_eq!(contents(&cluster.handle(IDS[0])).await, ["command"; 3]);
    assert!(!asked.is_finished());
    released.add_permits(1);
    assert_eq!(asked.await.unwrap().unwrap(), "slow");
    cluster.stop().await;
}

#[tokio::test]
async fn a_leader_that_cannot_answer_is_reported() {
    let cluster = local_cluster();
    for id in IDS {
        let refused = ask(&cluster.handle(id), "ask").await;
        assert!(matches!(refused, Err(RequestError::NoHandler { .. })), "{refused:?}");
    }
    for id in IDS {
        cluster.handle(id).answer_requests(Arc::new(|_| panic!("injected")));
    }
    assert_eq!(ask(&cluster.handle(IDS[0]), "ask").await, Err(RequestError::HandlerFailed));
    // The last handler counts.
    for id in IDS {
        cluster.handle(id).answer_requests(echo(id));
    }
    assert!(ask(&cluster.handle(IDS[0]), "ask").await.is_ok());
    cluster.stop().await;
}

#[tokio::test]
async fn requests_without_a_leader_end_at_their_deadline() {
    let cluster = Cluster::new(3, fast_elections);
    let alone = cluster.start(1).unwrap();
    let handle = alone.handle();
    let deadline = Instant::now() + Duration::from_millis(100);
    assert_eq!(handle.ask_leader("ask".into(), deadline).await, Err(RequestError::NoLeader));
    assert!(Instant::now() >= deadline);
    alone.stop().await;
    assert_eq!(ask(&handle, "ask").await, Err(RequestError::Stopped));
}
