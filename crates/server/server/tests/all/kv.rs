//! `etcdserverpb.KV` over a socket. The store itself is tested in `driftless-kv`; these tests
//! cover the server's part.

use crate::support::{
    CLUSTER, MEMBER, Server, put_command, put_request, range_request, start, start_with, text,
};
use bytes::Bytes;
use driftless::RequestError;
use driftless_etcd_api::{self as pb, request_op::Request as Op};
use driftless_server::{ConnectionLimits, Limits};
use std::time::Duration;
use tonic::Code;

#[tokio::test]
async fn headers_name_the_member_and_the_revision() {
    let server = start().await;
    let put = server.kv().put(put_request("k", "v")).await.unwrap().into_inner();
    let header = put.header.unwrap();
    assert_eq!((header.cluster_id, header.member_id), (CLUSTER, MEMBER));
    assert_eq!((header.revision, header.raft_term), (2, 2));

    let range = server.kv().range(range_request("k", "")).await.unwrap().into_inner();
    assert_eq!(range.header.unwrap().revision, 2);
    assert_eq!((range.count, range.more, range.kvs.len()), (1, false, 1));
    let kv = &range.kvs[0];
    assert_eq!((text(&kv.key), text(&kv.value)), ("k".into(), "v".into()));
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version, kv.lease), (2, 2, 1, 0));
}

#[tokio::test]
async fn the_refusal_of_a_deep_transaction_names_the_limit() {
    let server = start().await;
    let around = |inner| pb::TxnRequest { success: vec![op(inner)], ..pb::TxnRequest::default() };
    let innermost = around(Op::RequestPut(put_request("k", "v")));
    let deepest = (1..50).fold(innermost, |txn, _| around(Op::RequestTxn(txn)));
    // The response is one level too deep for the parser of this client.
    send_raw_txn(&server, prost::Message::encode_to_vec(&deepest)).await.unwrap();

    let refused = server.kv().txn(around(Op::RequestTxn(deepest))).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert_eq!(refused.message(), "transactions are nested more than 50 deep");
}

#[tokio::test]
async fn nested_headers_have_only_the_revision() {
    let server = start().await;
    let txn = pb::TxnRequest {
        success: vec![
            op(Op::RequestPut(put_request("a", "1"))),
            op(Op::RequestRange(range_request("a", ""))),
            op(Op::RequestTxn(pb::TxnRequest {
                success: vec![op(Op::RequestPut(put_request("b", "2")))],
                ..pb::TxnRequest::default()
            })),
        ],
        ..pb::TxnRequest::default()
    };
    let response = server.kv().txn(txn).await.unwrap().into_inner();
    assert!(response.succeeded);
    assert_eq!(response.header.unwrap().revision, 2);
    let headers: Vec<pb::ResponseHeader> = response
        .responses
        .iter()
        .map(|op| match op.response.as_ref().unwrap() {
            pb::response_op::Response::ResponsePut(r) => r.header.unwrap(),
            pb::response_op::Response::ResponseRange(r) => r.header.unwrap(),
            pb::response_op::Response::ResponseDeleteRange(r) => r.header.unwrap(),
            pb::response_op::Response::ResponseTxn(r) => r.header.unwrap(),
        })
        .collect();
    for header in &headers {
        assert_eq!((header.cluster_id, header.member_id, header.raft_term), (0, 0, 0));
    }
    assert_eq!(headers[0].revision, 2);
}

fn op(request: Op) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Every refused request has etcd's code and text, and none reaches the log.
#[tokio::test]
async fn requests_are_refused_with_etcds_codes_and_texts() {
    let server = start().await;
    let mut kv = server.kv();
    let refused = |result: Result<(), tonic::Status>, code, text: &str| {
        let status = result.expect_err(text);
        assert_eq!((status.code(), status.message()), (code, text));
    };
    let invalid = Code::InvalidArgument;

    let empty = kv.put(put_request("", "v")).await.map(drop);
    refused(empty, invalid, "etcdserver: key is not provided");
    let empty = kv.range(range_request("", "")).await.map(drop);
    refused(empty, invalid, "etcdserver: key is not provided");
    let empty = kv.delete_range(pb::DeleteRangeRequest::default()).await.map(drop);
    refused(empty, invalid, "etcdserver: key is not provided");
    let value = pb::PutRequest { ignore_value: true, ..put_request("k", "v") };
    refused(kv.put(value).await.map(drop), invalid, "etcdserver: value is provided");
    let lease = pb::PutRequest { ignore_lease: true, lease: 7, ..put_request("k", "v") };
    refused(kv.put(lease).await.map(drop), invalid, "etcdserver: lease is provided");
    let missing = pb::PutRequest { ignore_value: true, ..put_request("missing", "") };
    refused(kv.put(missing).await.map(drop), invalid, "etcdserver: key not found");
    let lease = pb::PutRequest { lease: 7, ..put_request("k", "v") };
    let not_found = "etcdserver: requested lease not found";
    refused(kv.put(lease).await.map(drop), Code::NotFound, not_found);
    for (order, target) in [(3, 0), (0, 5), (-1, 0)] {
        let sort =
            pb::RangeRequest { sort_order: order, sort_target: target, ..range_request("k", "") };
        refused(kv.range(sort).await.map(drop), invalid, "etcdserver: invalid sort option");
    }

    let many = pb::TxnRequest {
        success: (0..129).map(|n| op(Op::RequestPut(put_request(&format!("{n}"), "")))).collect(),
        ..pb::TxnRequest::default()
    };
    let text = "etcdserver: too many operations in txn request";
    refused(kv.txn(many).await.map(drop), invalid, text);
    let twice = pb::TxnRequest {
        success: vec![
            op(Op::RequestPut(put_request("k", "1"))),
            op(Op::RequestPut(put_request("k", "2"))),
        ],
        ..pb::TxnRequest::default()
    };
    let text = "etcdserver: duplicate key given in txn request";
    refused(kv.txn(twice).await.map(drop), invalid, text);
    let nothing =
        pb::TxnRequest { success: vec![pb::RequestOp::default()], ..pb::TxnRequest::default() };
    refused(kv.txn(nothing).await.map(drop), invalid, "etcdserver: key not found");
    let keyless =
        pb::TxnRequest { compare: vec![pb::Compare::default()], ..pb::TxnRequest::default() };
    refused(kv.txn(keyless).await.map(drop), invalid, "etcdserver: key is not provided");

    server.put("k", "1").await;
    server.put("k", "2").await;
    let future = "etcdserver: mvcc: required revision is a future revision";
    let at = |revision| pb::RangeRequest { revision, ..range_request("k", "") };
    refused(kv.range(at(9)).await.map(drop), Code::OutOfRange, future);
    let compact = |revision| pb::CompactionRequest { revision, physical: false };
    refused(kv.compact(compact(9)).await.map(drop), Code::OutOfRange, future);
    kv.compact(compact(3)).await.unwrap();
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    refused(kv.range(at(2)).await.map(drop), Code::OutOfRange, compacted);
    refused(kv.compact(compact(3)).await.map(drop), Code::OutOfRange, compacted);
    kv.range(at(3)).await.expect("the compacted revision itself can be read");
}

#[tokio::test]
async fn large_requests_are_refused_by_size() {
    let server = start().await;
    let value = |bytes| pb::PutRequest {
        key: Bytes::from_static(b"k"),
        value: vec![b'v'; bytes].into(),
        ..pb::PutRequest::default()
    };
    server.kv().put(value(1 << 20)).await.expect("1 MiB is allowed");
    let status = server.kv().put(value(3 << 19)).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
    assert_eq!(status.message(), "etcdserver: request is too large");
    let status = server.kv().put(value(2 << 20)).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().starts_with("grpc: received message larger than max"), "{status:?}");
    server.kv().put(value(1)).await.expect("the connection has survived");
}

#[tokio::test]
async fn cluster_errors_have_the_texts_of_etcd() {
    let server = start().await;
    for (error, code, text) in [
        (RequestError::Busy, Code::Unknown, "etcdserver: too many requests"),
        (
            RequestError::TooLarge { bytes: 2, bytes_max: 1 },
            Code::InvalidArgument,
            "etcdserver: request is too large",
        ),
        (
            RequestError::DiskFull,
            Code::ResourceExhausted,
            "etcdserver: mvcc: database space exceeded",
        ),
        (RequestError::NoLeader, Code::Unavailable, "etcdserver: no leader"),
        (RequestError::TimedOut, Code::Unavailable, "etcdserver: request timed out"),
        (RequestError::Stopped, Code::Unavailable, "etcdserver: server stopped"),
    ] {
        server.backend.refuse_next(error);
        let status = server.kv().put(put_request("k", "v")).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, text));
        server.backend.refuse_next(error);
        let status = server.kv().range(range_request("k", "")).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, text));
    }
}

#[tokio::test]
async fn a_serializable_read_is_local() {
    let server = start().await;
    server.put("k", "v").await;
    server.backend.refuse_next(RequestError::NoLeader);
    let read = pb::RangeRequest { serializable: true, ..range_request("k", "") };
    assert_eq!(server.kv().range(read.clone()).await.unwrap().into_inner().kvs.len(), 1);
    let txn =
        pb::TxnRequest { success: vec![op(Op::RequestRange(read))], ..pb::TxnRequest::default() };
    assert!(server.kv().txn(txn).await.unwrap().into_inner().succeeded);
    let status = server.kv().range(range_request("k", "")).await.unwrap_err();
    assert_eq!(status.message(), "etcdserver: no leader", "the serializable read used the barrier");
}

/// Clients that read from several members know revisions that one of them has not applied yet.
#[tokio::test]
async fn a_serializable_read_waits_for_a_revision_that_exists() {
    let server = start().await;
    let read =
        |revision| pb::RangeRequest { serializable: true, revision, ..range_request("k", "") };
    let txn = |revision| {
        let success = vec![op(Op::RequestRange(read(revision)))];
        pb::TxnRequest { success, ..pb::TxnRequest::default() }
    };
    server.backend.lag_behind([put_command("k", "2")]);
    assert_eq!(server.kv().range(read(2)).await.unwrap().into_inner().kvs[0].value, "2");
    server.backend.lag_behind([put_command("k", "3")]);
    assert!(server.kv().txn(txn(3)).await.unwrap().into_inner().succeeded);
    server.backend.lag_behind([put_command("k", "4")]);
    let mut parts = server.kv().range_stream(read(4)).await.unwrap().into_inner();
    let part = parts.message().await.unwrap().unwrap().range_response.unwrap();
    assert_eq!(part.kvs[0].value, "4");

    // A known revision needs no leader, and one that does not exist fails.
    let future = "etcdserver: mvcc: required revision is a future revision";
    server.backend.refuse_next(RequestError::NoLeader);
    server.kv().range(read(4)).await.unwrap();
    assert_eq!(server.kv().range(read(5)).await.unwrap_err().message(), future);
    assert_eq!(server.kv().range(read(5)).await.unwrap_err().message(), future);
    assert_eq!(server.kv().txn(txn(5)).await.unwrap_err().message(), future);
}

/// It has no range request that could allow a stale state.
#[tokio::test]
async fn a_transaction_that_only_compares_is_linearizable() {
    let server = start().await;
    for nested in [false, true] {
        let mut txn = pb::TxnRequest {
            compare: vec![pb::Compare { key: "k".into(), ..pb::Compare::default() }],
            ..pb::TxnRequest::default()
        };
        if nested {
            let success = vec![op(Op::RequestTxn(txn))];
            txn = pb::TxnRequest { success, ..pb::TxnRequest::default() };
        }
        server.backend.refuse_next(RequestError::NoLeader);
        let status = server.kv().txn(txn.clone()).await.unwrap_err();
        assert_eq!(status.message(), "etcdserver: no leader");
        assert!(server.kv().txn(txn).await.unwrap().into_inner().succeeded);
    }
}

#[tokio::test]
async fn a_read_only_transaction_is_not_logged() {
    let server = start().await;
    server.put("k", "v").await;
    let before = driftless_server::Backend::status(&server.backend).last;
    let txn = pb::TxnRequest {
        compare: vec![pb::Compare {
            key: Bytes::from_static(b"k"),
            target: pb::CompareTarget::Version as i32,
            target_union: Some(pb::compare::TargetUnion::Version(1)),
            ..pb::Compare::default()
        }],
        success: vec![op(Op::RequestRange(range_request("k", "")))],
        ..pb::TxnRequest::default()
    };
    let response = server.kv().txn(txn).await.unwrap().into_inner();
    assert!(response.succeeded);
    assert_eq!(response.header.unwrap().revision, 2);
    assert_eq!(driftless_server::Backend::status(&server.backend).last, before);
}

#[tokio::test]
async fn unsupported_calls_are_refused_as_unimplemented() {
    let server = start().await;
    for (path, text) in [("/no.Such/Method", "unknown service no.Such")] {
        let mut grpc = tonic::client::Grpc::new(server.channel.clone());
        grpc.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<pb::StatusRequest, pb::StatusRequest>::default();
        let request = tonic::Request::new(pb::StatusRequest {});
        let status = grpc.unary(request, path.parse().unwrap(), codec).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}

#[tokio::test]
async fn malformed_messages_are_refused_without_side_effects() {
    let server = start().await;
    // Field 1 of a put whose length exceeds the message.
    for bytes in [&b"\x0a\xff\x01"[..], b"\x0a", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"] {
        let mut grpc = tonic::client::Grpc::new(server.channel.clone());
        grpc.ready().await.unwrap();
        let status = grpc
            .unary(
                tonic::Request::new(Bytes::copy_from_slice(bytes)),
                "/etcdserverpb.KV/Put".parse().unwrap(),
                RawCodec,
            )
            .await
            .unwrap_err();
        assert_eq!(status.code(), Code::Internal, "{status:?}");
    }
    server.put("k", "v").await;
}

/// Transactions with the deepest nesting that fits into a message are refused with an error.
#[tokio::test]
async fn excessive_nesting_is_refused() {
    let server = start().await;
    let mut message: Vec<u8> = Vec::new();
    for _ in 0..10_000 {
        // success[0].request_txn = the message so far
        let mut op = vec![0x22];
        varint(&mut op, message.len());
        op.extend_from_slice(&message);
        let mut txn = vec![0x12];
        varint(&mut txn, op.len());
        txn.extend_from_slice(&op);
        message = txn;
    }
    let status = send_raw_txn(&server, message).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    server.put("k", "v").await;
}

async fn send_raw_txn(server: &Server, message: Vec<u8>) -> Result<(), tonic::Status> {
    let mut grpc = tonic::client::Grpc::new(server.channel.clone());
    grpc.ready().await.unwrap();
    let request = tonic::Request::new(Bytes::from(message));
    let path = "/etcdserverpb.KV/Txn".parse().unwrap();
    grpc.unary(request, path, RawCodec).await.map(drop)
}

fn varint(out: &mut Vec<u8>, mut value: usize) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[tokio::test]
async fn the_deadline_of_a_call_is_respected() {
    let server = start().await;
    let mut request = tonic::Request::new(put_request("k", "v"));
    request.set_timeout(Duration::from_nanos(1));
    server.backend.refuse_next(RequestError::TimedOut);
    let status = server.kv().put(request).await.unwrap_err();
    // The client's own deadline may expire before the server's answer arrives.
    assert!(matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled), "{status:?}");
}

/// Reads one value 1,600 times.
#[tokio::test]
async fn a_response_that_is_too_large_is_refused() {
    let server = start().await;
    server.put("k", &"v".repeat(1_400_000)).await;
    let reads = pb::TxnRequest {
        success: vec![op(Op::RequestRange(range_request("k", ""))); 100],
        ..pb::TxnRequest::default()
    };
    let txn = pb::TxnRequest { success: vec![op(Op::RequestTxn(reads)); 16], ..Default::default() };
    let status = server.kv().txn(txn).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert!(status.message().contains("the response is too large"), "{status:?}");
}

#[tokio::test]
async fn a_store_at_its_quota_accepts_only_deletions() {
    let limits = Limits { quota_bytes: 1 << 20, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let value = "v".repeat(300 << 10);
    let mut stored = 0;
    let status = loop {
        match server.kv().put(put_request(&format!("k{stored}"), &value)).await {
            Ok(_) => stored += 1,
            Err(status) => break status,
        }
        assert!(stored < 10, "the quota was never reached");
    };
    let full = "etcdserver: mvcc: database space exceeded";
    assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, full));
    let txn = |request| pb::TxnRequest { success: vec![op(request)], ..pb::TxnRequest::default() };
    let status = server.kv().txn(txn(Op::RequestPut(put_request("k", "")))).await.unwrap_err();
    assert_eq!(status.message(), full);
    server.kv().range(range_request("k0", "")).await.unwrap();
    let delete = pb::DeleteRangeRequest {
        key: Bytes::from_static(b"k"),
        range_end: Bytes::from_static(b"l"),
        prev_kv: false,
    };
    server.kv().txn(txn(Op::RequestDeleteRange(delete))).await.unwrap();
    server.compact(stored + 2).await;
    // Space becomes free without further writes.
    while server.kv().put(put_request("k", "v")).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// The newest revision keeps its whole segment of a MiB in memory.
#[tokio::test]
async fn a_compaction_frees_space_under_a_small_quota() {
    let limits = Limits { quota_bytes: 200 << 10, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    let put = async || server.kv().put(put_request("k", &"v".repeat(10 << 10))).await;
    let mut revision = 0;
    while let Ok(response) = put().await {
        revision = response.into_inner().header.unwrap().revision;
        assert!(revision < 100, "the quota was never reached");
    }
    server.compact(revision).await;
    server.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
    put().await.unwrap();
}

/// During the load of a snapshot the store is empty, and a read would return that no key
/// exists.
#[tokio::test]
async fn serializable_reads_and_watches_wait_until_the_state_is_loaded() {
    let server = start().await;
    server.put("k", "v").await;
    server.services.set_has_state(false);
    let range = pb::RangeRequest { serializable: true, ..range_request("k", "") };
    let mut client = server.kv();
    let mut reading = tokio::spawn(async move { client.range(range).await });
    let waits = tokio::time::timeout(Duration::from_millis(50), &mut reading).await;
    assert!(waits.is_err(), "{waits:?}");
    server.services.set_has_state(true);
    assert_eq!(reading.await.unwrap().unwrap().into_inner().count, 1);
}

#[tokio::test]
async fn connections_and_long_reads_check_the_timers_of_consensus() {
    let server = start().await;
    let puts: Vec<_> = (0..10_000).map(|n| put_command(&format!("k{n}"), "")).collect();
    server.backend.apply_now(&puts);
    for (range_end, threads) in [("", 1), ("l", 2)] {
        server.backend.take_timer_checks();
        server.kv().range(range_request("k", range_end)).await.unwrap();
        assert_eq!(server.backend.take_timer_checks(), threads);
    }
}

/// A codec for raw bytes.
#[derive(Clone, Copy)]
struct RawCodec;

impl tonic::codec::Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl tonic::codec::Encoder for RawCodec {
    type Item = Bytes;
    type Error = tonic::Status;

    fn encode(
        &mut self,
        item: Bytes,
        out: &mut tonic::codec::EncodeBuf<'_>,
    ) -> Result<(), tonic::Status> {
        bytes::BufMut::put(out, item);
        Ok(())
    }
}

impl tonic::codec::Decoder for RawCodec {
    type Item = Bytes;
    type Error = tonic::Status;

    fn decode(
        &mut self,
        input: &mut tonic::codec::DecodeBuf<'_>,
    ) -> Result<Option<Bytes>, tonic::Status> {
        let length = bytes::Buf::remaining(input);
        Ok(Some(bytes::Buf::copy_to_bytes(input, length)))
    }
}
