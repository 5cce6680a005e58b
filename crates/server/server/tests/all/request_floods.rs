//! Clients send more requests than the budget has, while no write is committed. Each test fails without one rule.

use crate::budget::{MIB, used_bytes};
use crate::http2::{call, connect};
use crate::support::{Server, put_request, range_request, start_with};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_harness::wait_until;
use driftless_server::grpc::encode;
use driftless_server::{ConnectionLimits, Limits};
use h2::Reason;
use h2::client::SendRequest;
use std::time::Duration;
use tokio::task::JoinSet;

const PUT: (&str, &str) = ("/etcdserverpb.KV/Put", "application/grpc");
const JSON_PUT: (&str, &str) = ("/v3/kv/put", "application/json");
/// Twice the limit for requests, and the parts of a few connections.
const CEILING_BYTES: usize = 600 * MIB;

async fn start_without_commits() -> Server {
    let hour = Duration::from_secs(3600);
    let limits = Limits { request_timeout: hour, ..Limits::default() };
    let server =
        start_with(limits, ConnectionLimits { first_word: hour, ..ConnectionLimits::default() })
            .await;
    server.backend.set_quorum_time(hour);
    server
}

/// Equal requests on one connection.
struct Flood {
    client: SendRequest<Bytes>,
    /// The end of each call: the reason of its reset, or `None` for a response.
    ends: JoinSet<Option<Reason>>,
}

impl Flood {
    async fn send(
        server: &Server,
        (path, content_type): (&str, &str),
        count: usize,
        body: &Bytes,
        is_complete: bool,
    ) -> Self {
        let client = connect(server, 65_535, 1 << 30).await;
        let mut ends = JoinSet::new();
        for _ in 0..count {
            let head =
                http::Request::post(format!("http://x{path}")).header("content-type", content_type);
            let mut ready = client.clone().ready().await.unwrap();
            let (response, mut request) =
                ready.send_request(head.body(()).unwrap(), false).unwrap();
            request.send_data(body.clone(), is_complete).unwrap();
            ends.spawn(async move {
                let _open = request;
                response.await.err()?.reason()
            });
        }
        Self { client, ends }
    }

    /// Waits until the memory of the requests no longer grows, and returns its peak.
    async fn peak_bytes(&self, server: &Server) -> usize {
        let read = encode(&pb::RangeRequest { serializable: true, ..range_request("k", "") });
        let mut peak = 0;
        loop {
            for _ in 0..5 {
                // It only lets the connection do its work, and may be refused.
                let _ = call(&self.client, "/etcdserverpb.KV/Range", read.clone(), 100).await;
            }
            let used = used_bytes(server);
            if used <= peak {
                return peak;
            }
            peak = used;
        }
    }
}

fn put(value_bytes: usize) -> Bytes {
    encode(&put_request("k", &"v".repeat(value_bytes)))
}

/// Flow control lets each connection send one large request at a time.
#[tokio::test]
async fn large_requests_of_many_connections_wait_in_their_clients() {
    let server = start_without_commits().await;
    let mut floods = Vec::new();
    for _ in 0..7 {
        let mut flood = Flood::send(&server, PUT, 50, &put(MIB), true).await;
        let peak = flood.peak_bytes(&server).await;
        assert!(peak < CEILING_BYTES, "{peak}");
        assert!(flood.ends.try_join_next().is_none(), "a request was refused");
        floods.push(flood);
    }
    assert!(used_bytes(&server) > 256 * MIB);
}

/// The windows of one connection have a limit, which applies before any of their bytes count.
#[tokio::test]
async fn large_requests_of_one_connection_leave_memory_for_others() {
    let server = start_without_commits().await;
    let flood = Flood::send(&server, PUT, 300, &put(MIB), true).await;
    let peak = flood.peak_bytes(&server).await;
    assert!((64 * MIB..256 * MIB).contains(&peak), "{peak}");
}

/// Flow control cannot delay a request that fits the first window of its stream, or one in JSON.
#[tokio::test]
async fn requests_beyond_twice_the_limit_are_refused() {
    let server = start_without_commits().await;
    let mut flood = Flood::send(&server, PUT, 5_500, &put(60_000), true).await;
    let peak = flood.peak_bytes(&server).await;
    assert!(peak < CEILING_BYTES, "{peak}");
    let is_reset = |end: Result<_, _>| matches!(end, Ok(Some(Reason::REFUSED_STREAM)));
    wait_until("a request is refused", || flood.ends.try_join_next().is_some_and(is_reset)).await;

    // A small flood keeps the requests beyond the limit, although the first one was cut back to it.
    let small = Flood::send(&server, PUT, 50, &put(60_000), true).await;
    small.peak_bytes(&server).await;
    let json = Bytes::from(format!("{{\"value\":\"{}", "A".repeat(MIB)));
    let mut uploads = Flood::send(&server, JSON_PUT, 10, &json, false).await;
    for _ in 0..5 {
        wait_until("an upload is refused", || uploads.ends.try_join_next().is_some()).await;
    }
    let read = format!(r#"{{"key":"{}","serializable":true}}"#, "A".repeat(100_000));
    assert_eq!(crate::gateway::post(&server, "/v3/kv/range", &read).await.0, 200);
}

/// Otherwise one client could keep the budget full, and so limit the requests of all others.
#[tokio::test]
async fn stalled_requests_return_their_memory() {
    let server = start_without_commits().await;
    let mut flood = Flood::send(&server, PUT, 3_000, &put(60_000).slice(..59_000), false).await;
    wait_until("a request is refused", || flood.ends.try_join_next().is_some()).await;
    wait_until("the budget has room", || used_bytes(&server) <= 256 * MIB).await;
}
