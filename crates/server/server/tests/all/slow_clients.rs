//! Clients that read slowly or not at all: what they cost, whom they delay, and how their calls end.
//!
//! After these ends, a client repeats even a write, so none of them may follow a proposal:
//!
//! | end | repeated by |
//! |---|---|
//! | `REFUSED_STREAM`, or a `GOAWAY` that excludes the stream | grpc-go |
//! | `CANCEL`, `Canceled`, `DeadlineExceeded` | etcd's Go client, until it notices its own deadline |
//! | any reset, and a closed connection | the same client behind a proxy that reports it as `CANCEL` |
//! | "no leader", and the refusals of learners and witnesses | our client |

use crate::budget::{MIB, fill, open, read, used_bytes};
use crate::gateway::post;
use crate::http2::{call, connect};
use crate::support::{
    MEMBER, Server, WatchStream, put_command, put_request, range_request, start, start_with,
    watch_request,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use driftless::RequestError;
use driftless_etcd_api as pb;
use driftless_etcd_api::request_op::Request::{RequestPut, RequestRange};
use driftless_harness::{wait_until, with_stretched_times_async};
use driftless_kv::{Command, PutRequest};
use driftless_server::grpc::{CallMetadata, Method, encode};
use driftless_server::service::Call;
use driftless_server::{Backend as _, ConnectionLimits, Limits, Status, convert};
use h2::Reason;
use prost::Message;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const LAGGING: &str = "etcd_debugging_mvcc_slow_watcher_total";

fn txn(operations: impl IntoIterator<Item = pb::request_op::Request>) -> Bytes {
    let success = operations.into_iter().map(|it| pb::RequestOp { request: Some(it) }).collect();
    encode(&pb::TxnRequest { success, ..Default::default() })
}

fn watch(create: pb::WatchCreateRequest) -> Bytes {
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    encode(&pb::WatchRequest { request_union })
}

fn version(server: &Server, key: &str) -> i64 {
    let range = convert::range(range_request(key, "")).unwrap();
    server.backend.reader().range(&range).unwrap().kvs.first().map_or(0, |kv| kv.version)
}

async fn delete_and_compact(server: &Server) {
    server.delete("k", "l").await;
    server.compact(server.put("other", "").await).await;
    server.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
}

/// Sends a request in JSON, and reads the first byte of its response.
async fn open_json(server: &Server, path: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let head = format!("POST /v3/{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n");
    let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_u8().await.unwrap();
    stream
}

async fn is_complete(mut json: TcpStream) -> bool {
    let mut rest = Vec::new();
    json.read_to_end(&mut rest).await.is_ok() && rest.ends_with(b"}\r\n0\r\n\r\n")
}

#[tokio::test]
async fn a_range_in_parts_has_the_bytes_of_the_whole_response() {
    for seed in 0..4 {
        let (server, mut random) = (start().await, fastrand::Rng::with_seed(seed));
        server.grant(77, 600).await;
        let mut put = |_| {
            let bytes = match random.u32(..400) {
                0 => 65_535 + random.usize(..3),
                1 => random.usize(..400_000),
                _ => random.usize(..3) * random.usize(..150),
            };
            let (key, lease) = (format!("k{}", random.u32(..3_000)).into(), 77 * random.i64(0..2));
            let value = vec![random.u8(..); bytes].into();
            Command::Put(PutRequest { key, value, lease, ..PutRequest::default() })
        };
        server.backend.apply_now(&(0..4_000).map(&mut put).collect::<Vec<_>>());
        server.put("k1", &"large".repeat(100_000)).await;
        let client = connect(&server, 30_000, 65_535).await;
        for _ in 0..12 {
            let mut sometimes = |max| if random.u8(..4) == 0 { random.i64(1..max) } else { 0 };
            let request = pb::RangeRequest {
                limit: sometimes(3_000),
                revision: sometimes(4_000),
                min_mod_revision: sometimes(4_100),
                max_create_revision: sometimes(200),
                keys_only: sometimes(2) == 1,
                ..range_request("k1", ["", "k2", "l", "\0"][random.usize(..4)])
            };
            let whole = server.backend.reader().range(&convert::range(request.clone()).unwrap());
            let (frame, _) = call(&client, RANGE, encode(&request), 100).await.unwrap();
            let header = pb::RangeResponse::decode(&frame[5..]).unwrap().header.unwrap();
            let whole = convert::range_response(whole.unwrap(), header);
            assert!(frame == encode(&whole), "seed {seed}, {request:?}");
        }
        let whole = server.kv().range(range_request("k", "l")).await.unwrap().into_inner();
        let (_, json) = post(&server, "/v3/kv/range", r#"{"key":"aw==","range_end":"bA=="}"#).await;
        let value = |kv: &serde_json::Value| STANDARD.decode(kv["value"].as_str().unwrap_or(""));
        let values = json["kvs"].as_array().unwrap().iter().map(|kv| value(kv).unwrap());
        assert!(values.eq(whole.kvs.into_iter().map(|kv| kv.value)), "seed {seed}");
    }
}

#[tokio::test]
async fn unread_lists_hold_little_delay_nothing_and_outlast_a_compaction() {
    let server = start().await;
    fill(&server, 30, MIB);
    let (client, list) =
        (connect(&server, 65_535, 1 << 30).await, encode(&range_request("k", "l")));
    let mut unread = Vec::new();
    for _ in 0..100 {
        unread.push(open(&client, RANGE, list.clone()).await);
    }
    let json = open_json(&server, "kv/range", r#"{"key":"aw==","range_end":"bA=="}"#).await;
    let (whole, _) = call(&client, RANGE, list, 100).await.unwrap();
    assert!(used_bytes(&server) < 10 * MIB);
    delete_and_compact(&server).await;
    assert_eq!(read(&mut unread[0], usize::MAX).await.unwrap(), whole.len());
    assert!(is_complete(json).await);
    drop(unread);
    let is_compacted = || server.backend.reader().size().in_use_bytes < MIB as u64;
    wait_until("the pins are released", is_compacted).await;
}

#[tokio::test]
async fn unread_lists_do_not_keep_a_store_at_its_quota() {
    let limits = Limits { quota_bytes: 30 * MIB as u64, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    fill(&server, 28, MIB);
    let (client, list) =
        (connect(&server, 65_535, 1 << 30).await, encode(&range_request("k", "l")));
    let range = open(&client, RANGE, list.clone()).await;
    let mut stream = open(&client, "/etcdserverpb.KV/RangeStream", list).await;
    read(&mut stream, 1).await.unwrap();
    let json = open_json(&server, "kv/range", r#"{"key":"aw==","range_end":"bA=="}"#).await;
    delete_and_compact(&server).await;
    assert!(server.backend.reader().size().in_use_bytes < MIB as u64);
    for mut unread in [range, stream] {
        let error = read(&mut unread, usize::MAX).await.unwrap_err();
        assert_eq!(error.reason(), Some(Reason::REFUSED_STREAM));
    }
    assert!(!is_complete(json).await);
}

#[tokio::test]
async fn the_keys_of_an_unread_list_fail_no_write_that_fits_the_quota() {
    let limits = Limits { quota_bytes: 4 * MIB as u64, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    fill(&server, 3, MIB);
    let client = connect(&server, 65_535, 1 << 30).await;
    let _unread = open(&client, RANGE, encode(&range_request("k", "l"))).await;
    delete_and_compact(&server).await;
    for _ in 0..4 {
        server.put("burst", &"v".repeat(MIB)).await;
    }
    let refusal = server.kv().put(put_request("beyond", "")).await.unwrap_err();
    assert_eq!(refusal.message(), Status::NO_SPACE.message);
}

#[tokio::test]
async fn a_compaction_makes_room_for_the_very_next_write() {
    let limits = Limits { quota_bytes: 3 * MIB as u64, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    for _ in 0..20 {
        server.compact(server.put("k", &"v".repeat(MIB)).await).await;
    }
}

#[tokio::test]
async fn slow_snapshots_fail_no_write_and_the_oldest_ends_when_they_keep_too_much() {
    let limits = Limits { quota_bytes: 10 * MIB as u64, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    fill(&server, 8, MIB);
    let client = connect(&server, 65_535, 1 << 30).await;
    let begin_and_overwrite = async |times: usize| {
        let request = encode(&pb::SnapshotRequest {});
        let mut snapshot = open(&client, "/etcdserverpb.Maintenance/Snapshot", request).await;
        read(&mut snapshot, 1).await.unwrap();
        for key in (0..8).cycle().take(8 * times) {
            server.compact(server.put(&format!("k{key}"), &"v".repeat(MIB)).await).await;
        }
        let is_removed = || server.backend.reader().size().total_bytes < 9 * MIB as u64;
        wait_until("only the snapshots keep the history", is_removed).await;
        sleep(Duration::from_millis(500)).await;
        snapshot
    };

    let mut only = begin_and_overwrite(4).await;
    assert!(read(&mut only, usize::MAX).await.unwrap() > 8 * MIB);

    // These keep the same versions.
    for mut snapshot in [begin_and_overwrite(0).await, begin_and_overwrite(2).await] {
        assert!(read(&mut snapshot, usize::MAX).await.unwrap() > 8 * MIB);
    }

    let (mut older, mut younger) = (begin_and_overwrite(1).await, begin_and_overwrite(1).await);
    let is_released = || server.backend.reader().kept().bytes < 10 * MIB as u64;
    wait_until("the older copy is released", is_released).await;
    assert!(read(&mut older, usize::MAX).await.unwrap() < MIB);
    assert_eq!(older.trailers().await.unwrap().unwrap()["grpc-status"], "14");
    assert!(read(&mut younger, usize::MAX).await.unwrap() > 8 * MIB);
}

/// One connection, like that of a proxy, leaves more unread than the budget has.
#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn memory_is_taken_from_stalled_reads_and_never_from_writes() {
    let write_timeout = Duration::MAX;
    let connections = ConnectionLimits { write_timeout, ..ConnectionLimits::default() };
    let server = start_with(Limits::default(), connections).await;
    fill(&server, 20, MIB);
    let (client, all) = (connect(&server, 65_535, 1 << 30).await, range_request("k", "l"));
    let json = r#"{"success":[{"request_put":{"key":"anNvbg=="}},
        {"request_range":{"key":"aw==","range_end":"bA=="}}]}"#;
    let json = open_json(&server, "kv/txn", json).await;
    let (mut writes, (allow, may_read)) = (JoinSet::new(), tokio::sync::watch::channel(false));
    for _ in 0..60 {
        let write = txn([RequestPut(put_request("counter", "")), RequestRange(all.clone())]);
        let (client, mut may_read) = (client.clone(), may_read.clone());
        writes.spawn(async move {
            let mut response = open(&client, TXN, write).await;
            may_read.wait_for(|it| *it).await.unwrap();
            read(&mut response, usize::MAX).await
        });
    }
    wait_until("the budget is used", || version(&server, "counter") >= 12).await;

    let sorted = pb::RangeRequest { sort_order: pb::SortOrder::Descend as i32, ..all.clone() };
    let mut slow = open(&client, RANGE, encode(&sorted)).await;
    let mut stalled = Vec::new();
    for _ in 0..3 {
        stalled.push(open(&client, TXN, txn([RequestRange(all.clone())])).await);
    }
    // Other kinds of calls are answered at once.
    let large_put = pb::PutRequest { prev_kv: true, ..put_request("k0", &"v".repeat(MIB)) };
    for (path, request) in [
        (RANGE, encode(&all)),
        (TXN, txn([RequestRange(range_request("k0", ""))])),
        (TXN, txn([RequestPut(large_put)])),
    ] {
        assert!(call(&client, path, request, usize::MAX).await.unwrap().0.len() > MIB);
    }
    let mut history = server.watch().await;
    history.create(pb::WatchCreateRequest { start_revision: 1, ..watch_request("k1", "") }).await;
    assert!(history.next().await.created && history.events().await.len() == 1);

    // This read gets the memory of a stalled one.
    let mut waiting = std::pin::pin!(call(&client, RANGE, encode(&sorted), 100));
    let mut slow_bytes = 0;
    let (whole, _) = loop {
        tokio::select! {
            answer = &mut waiting => break answer.unwrap(),
            () = sleep(Duration::from_secs(1)) => slow_bytes += read(&mut slow, 40_000).await.unwrap(),
        }
    };
    assert_eq!(slow_bytes + read(&mut slow, usize::MAX).await.unwrap(), whole.len());
    let mut reasons = Vec::new();
    for mut response in stalled {
        reasons.extend(read(&mut response, usize::MAX).await.err().map(|it| it.reason()));
    }
    assert!(!reasons.is_empty() && reasons.iter().all(|it| *it == Some(Reason::REFUSED_STREAM)));

    assert!(version(&server, "counter") < 14, "the other writes are not proposed");
    allow.send_replace(true);
    assert!(writes.join_all().await.into_iter().all(|bytes| bytes.unwrap() > 20 * MIB));
    assert!(is_complete(json).await);
    assert_eq!((version(&server, "counter"), version(&server, "json")), (60, 1));
}

#[tokio::test]
async fn small_responses_are_bounded_too_and_delay_no_lock() {
    let server = start().await;
    fill(&server, 1, 240 << 10);
    server.grant(7, 600).await;
    server.backend.set_quorum_time(Duration::from_millis(300));
    let write =
        txn([RequestPut(put_request("counter", "")), RequestRange(range_request("k0", ""))]);
    let (client, mut unread) = (connect(&server, 100, 1 << 30).await, JoinSet::new());
    for _ in 0..2_000 {
        let (client, write) = (client.clone(), write.clone());
        unread.spawn(async move { open(&client, TXN, write).await });
    }
    wait_until("the budget is used", || version(&server, "counter") >= 1_000).await;
    for _ in 0..2 {
        server.locks().lock(pb::LockRequest { name: "l".into(), lease: 7 }).await.unwrap();
    }
    assert!(version(&server, "counter") < 1_200 && used_bytes(&server) < 260 * MIB);
}

#[tokio::test]
async fn an_unread_response_outlasts_the_write_timeout_of_its_connection() {
    let write_timeout = Duration::from_millis(50);
    let limits = ConnectionLimits { write_timeout, ..ConnectionLimits::default() };
    let server = start_with(Limits::default(), limits).await;
    fill(&server, 1, 10_000);
    let put = encode(&pb::PutRequest { prev_kv: true, ..put_request("k0", "") });
    let client = connect(&server, 100, 65_535).await;
    let mut response = open(&client, "/etcdserverpb.KV/Put", put).await;
    sleep(10 * write_timeout).await;
    assert!(read(&mut response, usize::MAX).await.unwrap() > 10_000);
}

#[test]
fn a_change_that_may_have_been_made_gets_no_status_that_clients_repeat() {
    with_stretched_times_async(async |stretch| {
        let server = start().await;
        let metadata = CallMetadata {
            timeout: Some(Duration::from_millis(200) * stretch),
            ..Default::default()
        };
        let status = async |method, message: Vec<u8>| {
            let call = Call::new(&metadata, server.services.limits());
            server.services.unary(method, message.into(), call, None).await.unwrap_err()
        };
        // The node says this also if it has forwarded the new address.
        server.backend.refuse_next_change(RequestError::NoLeader);
        let update = pb::MemberUpdateRequest { id: MEMBER, peer_urls: vec!["http://a:1".into()] };
        assert_eq!(status(Method::MemberUpdate, update.encode_to_vec()).await, Status::TIMED_OUT);

        server.backend.set_quorum_time(Duration::from_secs(3600));
        let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
        for (method, message) in [
            (Method::Put, put_request("k", "").encode_to_vec()),
            (Method::Put, put_request("k", &"v".repeat(100_000)).encode_to_vec()),
            (Method::DeleteRange, delete.encode_to_vec()),
            (Method::Txn, txn([RequestPut(put_request("k", ""))])[5..].to_vec()),
            (Method::LeaseRevoke, pb::LeaseRevokeRequest { id: 1 }.encode_to_vec()),
        ] {
            assert_eq!(status(method, message).await, Status::TIMED_OUT, "{method:?}");
        }
    });
}

/// `checks/interop/go` compares the latency of such writes with etcd's.
#[tokio::test]
async fn writes_continue_while_a_watcher_falls_behind() {
    let server = start().await;
    let client = connect(&server, 65_535, 1 << 30).await;
    let mut stalled =
        open(&client, "/etcdserverpb.Watch/Watch", watch(watch_request("k", ""))).await;
    read(&mut stalled, 1).await.unwrap();
    for _ in 0..20 {
        server.put("k", &"v".repeat(MIB)).await;
    }
    wait_until("the watcher lags", || server.metric(LAGGING) == "1").await;
    assert!(read(&mut stalled, 20 * MIB).await.unwrap() >= 20 * MIB);
    wait_until("the watcher has caught up", || server.metric(LAGGING) == "0").await;
    assert_eq!(server.metric("driftless_writes_delayed_for_watchers_total"), "0");
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn our_client_keeps_its_connection_while_many_small_events_are_unread() {
    const EVENTS: usize = 12_000;
    let server = start().await;
    let endpoint = driftless_etcd_client::Endpoint::local(server.address.port());
    let channel = driftless_etcd_client::connect(&endpoint, Duration::from_secs(60)).await.unwrap();
    let mut watch = WatchStream::open(&channel, false).await.unwrap();
    watch.create(watch_request("k", "")).await;
    assert!(watch.next().await.created);
    for _ in 0..EVENTS {
        server.backend.apply_now(&[put_command("k", "")]);
        // The event is sent in a frame of its own.
        tokio::task::yield_now().await;
    }
    let mut received = 0;
    while received < EVENTS {
        received += watch.events().await.len();
    }
    assert_eq!(received, EVENTS);
}
