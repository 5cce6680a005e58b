//! The memory that clients hold, and the shares of their connections.

use crate::http2::{call, connect};
use crate::support::{Server, put_command, put_request, range_request, start, start_with};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_harness::wait_until;
use driftless_server::grpc::encode;
use driftless_server::{ConnectionLimits, Limits};
use h2::RecvStream;
use h2::client::SendRequest;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub const MIB: usize = 1 << 20;
const PUT: &str = "/etcdserverpb.KV/Put";

pub fn used_bytes(server: &Server) -> usize {
    server.metric("driftless_client_memory_bytes").parse().unwrap()
}

/// Makes a call, and returns the body of its response unread.
pub async fn open(client: &SendRequest<Bytes>, path: &str, message: Bytes) -> RecvStream {
    let request = http::Request::post(format!("http://x{path}"));
    let request = request.header("content-type", "application/grpc").body(()).unwrap();
    let (response, mut body) =
        client.clone().ready().await.unwrap().send_request(request, false).unwrap();
    body.send_data(message, true).unwrap();
    response.await.unwrap().into_body()
}

/// Reads up to `bytes_max` of a body. Returns how much it was.
pub async fn read(body: &mut RecvStream, bytes_max: usize) -> Result<usize, h2::Error> {
    let mut bytes = 0;
    while bytes < bytes_max
        && let Some(piece) = body.data().await
    {
        let length = piece?.len();
        body.flow_control().release_capacity(length)?;
        bytes += length;
    }
    Ok(bytes)
}

pub fn fill(server: &Server, keys: usize, value_bytes: usize) {
    let value = "v".repeat(value_bytes);
    let puts: Vec<_> = (0..keys).map(|key| put_command(&format!("k{key}"), &value)).collect();
    server.backend.apply_now(&puts);
}

#[tokio::test]
async fn the_parts_that_wait_for_an_unread_stream_count() {
    let server = start().await;
    fill(&server, 100, 20_000);
    let all = range_request("k", "l");
    let sorted = pb::RangeRequest { sort_target: pb::SortTarget::Mod as i32, ..all.clone() };
    for (path, message) in [
        ("/etcdserverpb.KV/RangeStream", encode(&all)),
        ("/etcdserverpb.KV/RangeStream", encode(&sorted)),
        ("/etcdserverpb.Maintenance/Snapshot", encode(&pb::SnapshotRequest {})),
    ] {
        let mut body = open(&connect(&server, 1_000, 65_535).await, path, message).await;
        wait_until(path, || used_bytes(&server) > 256 << 10).await;
        assert!(read(&mut body, usize::MAX).await.unwrap() > 2_000_000);
        wait_until(path, || used_bytes(&server) == 0).await;
    }
}

#[tokio::test]
async fn incomplete_json_requests_count_and_delay_no_other_client() {
    let connections =
        ConnectionLimits { first_word: Duration::from_secs(600), ..ConnectionLimits::default() };
    let server = start_with(Limits::default(), connections).await;
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let head = "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 900000\r\n\r\n";
        let beginning = format!("{head}{{\"value\":\"{}", "A".repeat(200_000));
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(beginning.as_bytes()).await.unwrap();
        stalled.push(stream);
    }
    wait_until("all requests count", || used_bytes(&server) >= 40 * 400_000).await;
    let put = format!(r#"{{"key":"aw==","value":"{}"}}"#, "A".repeat(1_000_000));
    assert_eq!(crate::gateway::post(&server, "/v3/kv/put", &put).await.0, 200);
    drop(stalled);
    wait_until("no request counts", || used_bytes(&server) == 0).await;
}

#[tokio::test]
async fn a_connection_has_only_its_share_of_the_queue_of_writes() {
    let with_large_response = pb::PutRequest { prev_kv: true, ..put_request("k0", "") };
    for (flood, count, share) in [
        (put_request("small", "v"), 5_000, 4_096),
        (put_request("large", &"v".repeat(MIB - 100)), 20, 8),
        // These wait for room for their responses instead.
        (with_large_response, 100, 65),
    ] {
        let hour = Duration::from_secs(3600);
        let limits = Limits { request_timeout: hour, ..Limits::default() };
        let server = start_with(limits, ConnectionLimits::default()).await;
        fill(&server, 1, MIB);
        server.backend.set_quorum_time(hour);
        let (client, mut calls) = (connect(&server, 65_535, 65_535).await, JoinSet::new());
        for _ in 0..count {
            let (client, message) = (client.clone(), encode(&flood));
            calls.spawn(async move { call(&client, PUT, message, usize::MAX).await });
        }
        wait_until("the share is used", || server.backend.most_waiting() >= share).await;
        // This read is behind the small writes of its connection, and does not wait for them.
        let read = pb::RangeRequest { serializable: true, ..range_request("small", "") };
        call(&client, "/etcdserverpb.KV/Range", encode(&read), usize::MAX).await.unwrap();
        server.backend.set_quorum_time(Duration::ZERO);
        server.put("other", "connection").await;
        assert_eq!((server.backend.most_waiting(), calls.try_join_next().is_none()), (share, true));
        if share < 100 {
            // Large writes stay in the queue after their calls were cancelled, and keep the share.
            server.backend.set_quorum_time(hour);
            calls.shutdown().await;
            let late = call(&client, PUT, encode(&flood), usize::MAX);
            assert!(timeout(Duration::from_millis(500), late).await.is_err());
            assert_eq!(server.backend.most_waiting(), share);
        }
    }
}
