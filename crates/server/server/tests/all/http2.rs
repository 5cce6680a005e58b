//! HTTP/2 over a socket, with a standard client and with handwritten bytes.

use crate::support::{Server, patient_connections, put_request, range_request, start, start_with};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_harness::{TIMEOUT, with_stretched_times_async};
use driftless_server::grpc::{self, CallMetadata, MESSAGE_BYTES_MAX, encode};
use driftless_server::service::Call;
use driftless_server::{Backend, ConnectionLimits, Limits, Status};
use h2::client::SendRequest;
use http::{Method, Request};
use prost::Message;
use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
/// Number of puts that ended without an answer.
const CANCELED: &str = "grpc_server_handled_total{grpc_type=\"unary\",\
    grpc_service=\"etcdserverpb.KV\",grpc_method=\"Put\",grpc_code=\"Canceled\"}";
const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Connects a client with these flow-control windows.
pub async fn connect(server: &Server, window: u32, connection_window: u32) -> SendRequest<Bytes> {
    let stream = TcpStream::connect(server.address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (client, connection) = h2::client::Builder::new()
        .initial_window_size(window)
        .initial_connection_window_size(connection_window)
        .handshake(stream)
        .await
        .unwrap();
    tokio::spawn(connection);
    client.ready().await.unwrap()
}

/// Sends a call whose body is split into pieces. Returns its messages and its status.
pub async fn call(
    client: &SendRequest<Bytes>,
    path: &str,
    body: Bytes,
    piece: usize,
) -> Result<(Vec<u8>, String), h2::Error> {
    let request = Request::post(format!("http://x{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .unwrap();
    let mut client = client.clone().ready().await?;
    let (response, mut sending) = client.send_request(request, false)?;
    let pieces: Vec<Bytes> = body.chunks(piece).map(Bytes::copy_from_slice).collect();
    for (number, bytes) in (1..).zip(&pieces) {
        sending.send_data(bytes.clone(), number == pieces.len())?;
    }
    let (head, mut body) = response.await?.into_parts();
    assert_eq!(head.status, 200);
    let mut bytes = Vec::new();
    while let Some(piece) = body.data().await {
        let piece = piece?;
        body.flow_control().release_capacity(piece.len())?;
        bytes.extend_from_slice(&piece);
    }
    let trailers = body.trailers().await?;
    let status = trailers.unwrap_or(head.headers)["grpc-status"].to_str().unwrap().to_owned();
    Ok((bytes, status))
}

fn range_response(frame: &[u8]) -> pb::RangeResponse {
    assert_eq!(frame[0], 0);
    assert_eq!(u32::from_be_bytes(frame[1..5].try_into().unwrap()) as usize, frame.len() - 5);
    pb::RangeResponse::decode(&frame[5..]).unwrap()
}

#[tokio::test]
async fn many_calls_at_once_each_get_their_own_answer() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let mut calls = JoinSet::new();
    for number in 0..1_000 {
        let client = client.clone();
        calls.spawn(async move {
            let (key, value) = (format!("key {number}"), format!("value {number}"));
            let put = encode(&put_request(&key, &value));
            assert_eq!(call(&client, PUT, put, 1 << 14).await.unwrap().1, "0");
            let range = encode(&range_request(&key, ""));
            let (frame, status) = call(&client, RANGE, range, 1 << 14).await.unwrap();
            assert_eq!(status, "0");
            let response = range_response(&frame);
            assert_eq!(response.kvs.len(), 1);
            assert_eq!(response.kvs[0].value, value.as_bytes());
        });
    }
    while let Some(ended) = calls.join_next().await {
        ended.unwrap();
    }
}

#[tokio::test]
async fn concurrent_large_answers_respect_small_windows() {
    let server = start().await;
    for number in 0..8 {
        server.put(&format!("k{number}"), &"x".repeat(200_000)).await;
    }
    let client = connect(&server, 5_000, 70_000).await;
    let range = encode(&range_request("k", "l"));
    let mut calls = JoinSet::new();
    for _ in 0..4 {
        let (client, range) = (client.clone(), range.clone());
        calls.spawn(async move { call(&client, RANGE, range, 3).await.unwrap() });
    }
    while let Some(ended) = calls.join_next().await {
        let (frame, status) = ended.unwrap();
        assert_eq!(status, "0");
        let response = range_response(&frame);
        assert_eq!(response.kvs.len(), 8);
        assert!(response.kvs.iter().all(|kv| kv.value.len() == 200_000));
    }
}

#[tokio::test]
async fn requests_may_be_split_anywhere_and_are_limited_in_size() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let put = encode(&put_request("large", &"v".repeat(1_500_000)));
    let (_, status) = call(&client, PUT, put, 12_345).await.unwrap();
    assert_eq!(status, "0");
    for piece in 1..8 {
        let put = encode(&put_request("small", "value"));
        assert_eq!(call(&client, PUT, put, piece).await.unwrap().1, "0");
    }
    assert_eq!(server.backend.reader().revision(), 9);

    // Refused because of its length prefix, before the body has arrived.
    let mut body = vec![0];
    body.extend((MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes());
    body.resize(100_000, 0);
    let (frame, status) = call(&client, PUT, body.into(), 1_000).await.unwrap();
    assert_eq!((frame.len(), status.as_str()), (0, "8"));
    // Two messages, half a message, and no message.
    let two = [&encode(&put_request("a", "b"))[..]; 2].concat();
    let half = encode(&put_request("a", "b")).slice(..7);
    for wrong in [two.into(), half, Bytes::from_static(b"\0")] {
        for piece in [4, 100] {
            let (_, status) = call(&client, PUT, Bytes::clone(&wrong), piece).await.unwrap();
            assert_eq!(status, "13", "{wrong:?} in pieces of {piece}");
        }
    }
    assert_eq!(server.backend.reader().revision(), 9);
}

#[tokio::test]
async fn http_pages_and_grpc_calls_share_a_connection() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let page = async |method: Method, path: &str| {
        let request =
            Request::builder().method(method).uri(format!("http://x{path}")).body(()).unwrap();
        let (response, _) = client.clone().send_request(request, true).unwrap();
        let (head, mut body) = response.await.unwrap().into_parts();
        let mut text = Vec::new();
        while let Some(piece) = body.data().await {
            text.extend_from_slice(&piece.unwrap());
        }
        (head, String::from_utf8(text).unwrap())
    };
    let (head, text) = page(Method::GET, "/version").await;
    assert_eq!(head.status, 200);
    assert_eq!(head.headers["content-type"], "application/json");
    assert_eq!(head.headers["content-length"], text.len().to_string());
    assert!(text.starts_with("{\"etcdserver\":"), "{text}");
    let (head, text) = page(Method::HEAD, "/version").await;
    assert_eq!((head.status.as_u16(), text.as_str()), (200, ""));
    assert_ne!(head.headers["content-length"], "0");
    // The response is not read, and the server must wait for that.
    let request = Request::post("http://x/version").body(()).unwrap();
    let (mut answer, mut body) = client.clone().send_request(request, false).unwrap();
    for _ in 0..3 {
        body.send_data(Bytes::from(vec![0; 1_000_000]), false).unwrap();
        assert!(timeout(Duration::from_millis(20), &mut answer).await.is_err());
    }
    body.send_data(Bytes::new(), true).unwrap();
    assert_eq!(answer.await.unwrap().status(), 405);
    let (head, _) = page(Method::POST, "/version").await;
    assert_eq!((head.status.as_u16(), &head.headers["allow"]), (405, &"GET".parse().unwrap()));
    assert_eq!(page(Method::GET, "/livez?verbose").await.1.lines().count(), 2);
    assert_eq!(page(Method::GET, "/nothing").await.0.status, 404);
    assert_eq!(page(Method::GET, "/etcdserverpb.KV/Range").await.0.status, 404);
    assert!(page(Method::GET, "/metrics").await.1.contains("etcd_server_has_leader 1\n"));
}

#[tokio::test]
async fn the_metrics_port_serves_no_calls() {
    let limits = ConnectionLimits { operator_only: true, ..patient_connections() };
    let server = start_with(Limits::default(), limits).await;
    let error = server.kv().range(range_request("k", "")).await.unwrap_err();
    assert!(error.message().contains("405"), "{error:?}");
}

#[tokio::test]
async fn a_cancelled_call_has_no_effect() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let begin = |path: &str| {
        let request = Request::post(format!("http://x{path}"))
            .header("content-type", "application/grpc")
            .body(())
            .unwrap();
        client.clone().send_request(request, false).unwrap()
    };
    let (answer, mut sending) = begin("/etcdserverpb.Watch/Watch");
    answer.await.unwrap();
    let (unfinished, mut half) = begin(PUT);
    half.send_data(Bytes::from_static(b"\0\0\0"), false).unwrap();
    let streams = "etcd_debugging_mvcc_watch_stream_total";
    timeout(TIMEOUT, async {
        while server.metric(streams) != "1" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        sending.send_reset(h2::Reason::CANCEL);
        half.send_reset(h2::Reason::CANCEL);
        while server.metric(streams) != "0" || server.metric(CANCELED) != "1" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .unwrap();
    unfinished.await.unwrap_err();
    let range = encode(&range_request("k", ""));
    assert_eq!(call(&client, RANGE, range, 100).await.unwrap().1, "0");
}

#[tokio::test]
async fn many_concurrent_large_requests_all_succeed() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let value = "v".repeat(1_500_000);
    let mut calls = JoinSet::new();
    // More than one connection may have in flight.
    for number in 0..60 {
        let put = encode(&put_request(&format!("k{}", number % 3), &value));
        let client = client.clone();
        calls.spawn(async move { call(&client, PUT, put, 1 << 20).await.unwrap().1 });
    }
    while let Some(status) = calls.join_next().await {
        assert_eq!(status.unwrap(), "0");
    }
    assert_eq!(server.backend.reader().revision(), 61);
}

#[tokio::test]
async fn incomplete_large_requests_do_not_block_others() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let begun = Bytes::from([&b"\0\0\x16\0\0"[..], &vec![0; 1_000_000]].concat());
    let mut calls = JoinSet::new();
    let mut bodies = Vec::new();
    for _ in 0..100 {
        let request = Request::post(format!("http://x{PUT}"))
            .header("content-type", "application/grpc")
            .body(())
            .unwrap();
        let (answer, mut sending) = client.clone().send_request(request, false).unwrap();
        sending.send_data(begun.clone(), false).unwrap();
        bodies.push(sending);
        calls.spawn(answer);
    }
    let put = encode(&put_request("small", &"v".repeat(100_000)));
    assert_eq!(call(&client, PUT, put, 1 << 14).await.unwrap().1, "0");
    assert!(calls.try_join_next().is_none(), "no call is refused");
    // Their buffer space is released once they are cancelled.
    drop(bodies);
    drop(calls);
    let put = encode(&put_request("large", &"v".repeat(1_500_000)));
    assert_eq!(call(&client, PUT, put, 1 << 14).await.unwrap().1, "0");
    timeout(TIMEOUT, async {
        while server.metric(CANCELED) != "100" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn compressed_requests_are_accepted() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let put = put_request("k", &"v".repeat(1_000_000)).encode_to_vec();
    let mut gzip = flate2::read::GzEncoder::new(&put[..], flate2::Compression::fast());
    let mut packed = Vec::new();
    gzip.read_to_end(&mut packed).unwrap();
    let body = [&[1][..], &(packed.len() as u32).to_be_bytes(), &packed].concat();
    let request = Request::post(format!("http://x{PUT}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "gzip")
        .body(())
        .unwrap();
    let (answer, mut sending) = client.clone().send_request(request, false).unwrap();
    sending.send_data(body.into(), true).unwrap();
    let mut answer = answer.await.unwrap().into_body();
    while let Some(piece) = answer.data().await {
        piece.unwrap();
    }
    assert_eq!(answer.trailers().await.unwrap().unwrap()["grpc-status"], "0");
    let (frame, _) = call(&client, RANGE, encode(&range_request("k", "")), 100).await.unwrap();
    assert_eq!(range_response(&frame).kvs[0].value.len(), 1_000_000);
}

/// As in etcd, whose client then decompresses them.
#[tokio::test]
async fn responses_are_compressed_like_the_requests() {
    let server = start().await;
    let value = "v".repeat(100_000);
    server.put("large", &value).await;
    server.put("small", "v").await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    for (path, key, flag) in [
        (RANGE, "large", 1),
        (RANGE, "small", 0),
        ("/etcdserverpb.KV/RangeStream", "large", 1),
        ("/etcdserverpb.KV/RangeStream", "small", 0),
    ] {
        let request = Request::post(format!("http://x{path}"))
            .header("content-type", "application/grpc")
            .header("grpc-encoding", "gzip")
            .body(())
            .unwrap();
        let (response, mut sending) = client.clone().send_request(request, false).unwrap();
        sending.send_data(encode(&range_request(key, "")), true).unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.headers()["grpc-encoding"], "gzip");
        let mut body = response.into_body();
        let mut frame = Vec::new();
        while let Some(piece) = body.data().await {
            frame.extend_from_slice(&piece.unwrap());
        }
        assert_eq!(body.trailers().await.unwrap().unwrap()["grpc-status"], "0");
        assert_eq!((frame[0], frame.len() < 1_000), (flag, true), "{path} {key}");
        assert_eq!(u32::from_be_bytes(frame[1..5].try_into().unwrap()) as usize, frame.len() - 5);
        let mut message = Vec::new();
        if flag == 1 {
            flate2::read::GzDecoder::new(&frame[5..]).read_to_end(&mut message).unwrap();
        } else {
            message.extend_from_slice(&frame[5..]);
        }
        let response = if path == RANGE {
            pb::RangeResponse::decode(&message[..]).unwrap()
        } else {
            pb::RangeStreamResponse::decode(&message[..]).unwrap().range_response.unwrap()
        };
        assert_eq!(response.kvs[0].key, key);
    }
}

#[tokio::test]
async fn bytes_may_arrive_one_by_one() {
    let server = start().await;
    server.put("k", "value").await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let range = encode(&range_request("k", ""));
    let mut input = PREFACE_AND_SETTINGS.to_vec();
    input.extend(b"\0\0\x2d\x01\x04\0\0\0\x01\x83\x86\x04\x16/etcdserverpb.KV/Range");
    input.extend(b"\x0f\x10\x10application/grpc");
    input.extend([0, 0, range.len() as u8, 0, 1, 0, 0, 0, 1]);
    input.extend_from_slice(&range);
    for byte in input {
        stream.write_all(&[byte]).await.unwrap();
        tokio::task::yield_now().await;
    }
    let mut received = Vec::new();
    let answer = b"\0\0\x0f\x01\x05\0\0\0\x01@\x0bgrpc-status\x010";
    timeout(TIMEOUT, async {
        while !received.windows(answer.len()).any(|found| found == answer) {
            assert_ne!(stream.read_buf(&mut received).await.unwrap(), 0);
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn gets_that_arrive_together_get_their_own_values_unless_they_are_reset() {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    let server = start().await;
    let mut input = PREFACE_AND_SETTINGS.to_vec();
    let mut expected = BTreeMap::new();
    for number in 0..400_u32 {
        let id = 1 + 2 * number;
        let mut add_frame = |kind, flags, payload: &[u8]| {
            input.extend([0, 0, payload.len() as u8, kind, flags]);
            input.extend(id.to_be_bytes());
            input.extend(payload);
        };
        let (key, value) = (format!("key {number}"), format!("value {number}"));
        server.put(&key, &value).await;
        let range = pb::RangeRequest { serializable: number % 5 > 0, ..range_request(&key, "") };
        add_frame(
            HEADERS,
            4,
            b"\x83\x86\x04\x16/etcdserverpb.KV/Range\x0f\x10\x10application/grpc",
        );
        add_frame(DATA, 1, &encode(&range));
        // The next call reuses the slot of a get that has not started.
        if number % 13 == 1 {
            add_frame(RESET, 0, &[0, 0, 0, 8]);
        } else {
            expected.insert(id, Bytes::from(value));
        }
    }
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(&input).await.unwrap();
    while !expected.is_empty() {
        let mut head = [0; 9];
        timeout(TIMEOUT, stream.read_exact(&mut head)).await.unwrap().unwrap();
        let [0, high, low, kind, _, id @ ..] = head else { panic!("{head:?}") };
        let mut payload = vec![0; usize::from(u16::from_be_bytes([high, low]))];
        stream.read_exact(&mut payload).await.unwrap();
        if let Some(value) =
            (kind == DATA).then(|| expected.remove(&u32::from_be_bytes(id))).flatten()
        {
            assert_eq!(range_response(&payload).kvs[0].value, value);
        }
    }
}

/// As etcd's Go client does for each `KeepAliveOnce`.
#[tokio::test]
async fn streams_that_are_cancelled_after_their_answer_do_not_close_the_connection() {
    let server = start().await;
    let client = connect(&server, 1 << 20, 1 << 20).await;
    let renewal = encode(&pb::LeaseKeepAliveRequest { id: 7 });
    for _ in 0..1_500 {
        let request = Request::post("http://x/etcdserverpb.Lease/LeaseKeepAlive")
            .header("content-type", "application/grpc")
            .body(())
            .unwrap();
        let mut ready = client.clone().ready().await.unwrap();
        let (answer, mut sending) = ready.send_request(request, false).unwrap();
        sending.send_data(renewal.clone(), false).unwrap();
        answer.await.unwrap().into_body().data().await.unwrap().unwrap();
        sending.send_reset(h2::Reason::CANCEL);
    }
}

/// During a stall, a client gives up one call after the other. Enough of them cause pauses.
#[tokio::test]
async fn calls_that_are_cancelled_during_a_stall_have_no_effect_and_keep_the_connection() {
    const CANCELLED: u32 = 30_000;
    let server = start().await;
    server.services.set_has_state(false);
    let mut input = PREFACE_AND_SETTINGS.to_vec();
    for number in 0..=CANCELLED {
        let mut add_frame = |kind, flags, payload: &[u8]| {
            input.extend([0, 0, payload.len() as u8, kind, flags]);
            input.extend((1 + 2 * number).to_be_bytes());
            input.extend(payload);
        };
        if number < CANCELLED {
            add_frame(1, 4, b"\x83\x86\x04\x14/etcdserverpb.KV/Put\x0f\x10\x10application/grpc");
            add_frame(0, 1, &encode(&put_request("k", "v")));
            add_frame(3, 0, &[0, 0, 0, 8]);
        } else {
            add_frame(1, 5, b"\x82\x86\x04\x08/version");
        }
    }
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(&input).await.unwrap();
    loop {
        let mut head = [0; 9];
        timeout(TIMEOUT, stream.read_exact(&mut head)).await.unwrap().unwrap();
        let [0, high, low, kind, _, id @ ..] = head else { panic!("{head:?}") };
        assert_ne!(kind, 7, "GOAWAY");
        if u32::from_be_bytes(id) == 1 + 2 * CANCELLED {
            break;
        }
        let mut payload = vec![0; usize::from(u16::from_be_bytes([high, low]))];
        stream.read_exact(&mut payload).await.unwrap();
    }
    server.services.set_has_state(true);
    assert_eq!(server.kv().range(range_request("k", "")).await.unwrap().into_inner().count, 0);
}

#[tokio::test]
async fn a_write_whose_deadline_has_passed_is_not_proposed() {
    let server = start().await;
    let metadata = CallMetadata { timeout: Some(Duration::ZERO), ..CallMetadata::default() };
    let call = Call::new(&metadata, server.services.limits());
    let put = put_request("k", "v").encode_to_vec().into();
    let refused = server.services.unary(grpc::Method::Put, put, call, None).await;
    assert_eq!(refused, Err(Status::DEADLINE_EXCEEDED));
    assert_eq!(server.kv().range(range_request("k", "")).await.unwrap().into_inner().count, 0);
}

/// Reads from a socket until it is closed; fails if it stays open.
async fn until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    // A reset also counts as closed.
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut received)).await.expect("closed connection");
    received
}

#[test]
fn unfinished_requests_time_out() {
    with_stretched_times_async(async |stretch| {
        let limits = ConnectionLimits {
            first_word: Duration::from_millis(100) * stretch,
            ..patient_connections()
        };
        let server = start_with(Limits::default(), limits).await;
        let header_block = [PREFACE_AND_SETTINGS, b"\0\0\x01\x01\0\0\0\0\x01\x83"].concat();
        for begun in [b"", &b"PR"[..], b"PRI * HT", &PREFACE_AND_SETTINGS[..30], &header_block] {
            let mut stream = TcpStream::connect(server.address).await.unwrap();
            stream.write_all(begun).await.unwrap();
            until_closed(&mut stream).await;
        }
        // A client without unfinished requests may be idle.
        let client = connect(&server, 1 << 20, 1 << 20).await;
        tokio::time::sleep(Duration::from_millis(300) * stretch).await;
        let range = encode(&range_request("k", ""));
        assert_eq!(call(&client, RANGE, range, 100).await.unwrap().1, "0");
    });
}

#[test]
fn a_client_that_does_not_answer_pings_is_disconnected() {
    with_stretched_times_async(async |stretch| {
        let limits = ConnectionLimits {
            ping_interval: Duration::from_millis(50) * stretch,
            ping_timeout: Duration::from_millis(200) * stretch,
            ..patient_connections()
        };
        let server = start_with(Limits::default(), limits).await;
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        stream.write_all(PREFACE_AND_SETTINGS).await.unwrap();
        let received = until_closed(&mut stream).await;
        let ping = b"\0\0\x08\x06\0\0\0\0\0alive?\0\0";
        assert_eq!(received.windows(ping.len()).filter(|found| found == ping).count(), 1);
        // This client answers pings.
        let client = connect(&server, 1 << 20, 1 << 20).await;
        tokio::time::sleep(Duration::from_millis(600) * stretch).await;
        let range = encode(&range_request("k", ""));
        assert_eq!(call(&client, RANGE, range, 100).await.unwrap().1, "0");
    });
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_disconnected_and_blocks_no_others() {
    let limits =
        ConnectionLimits { write_timeout: Duration::from_millis(200), ..patient_connections() };
    let server = start_with(Limits::default(), limits).await;
    for number in 0..8 {
        server.put(&format!("k{number}"), &"x".repeat(1_000_000)).await;
    }
    // A client with unlimited windows that reads nothing.
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let mut input = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\0\x04\x7f\xff\xff\xff\
                      \0\0\x04\x08\0\0\0\0\0\x7f\0\0\0"
        .to_vec();
    let range = encode(&range_request("k", "l"));
    let block = b"\x83\x86\x04\x16/etcdserverpb.KV/Range\x0f\x10\x10application/grpc";
    for stream in 0..5_u32 {
        let id = (1 + 2 * stream).to_be_bytes();
        input.extend([0, 0, block.len() as u8, 1, 4]);
        input.extend(id);
        input.extend(block);
        input.extend([0, 0, range.len() as u8, 0, 1]);
        input.extend(id);
        input.extend_from_slice(&range);
    }
    stream.write_all(&input).await.unwrap();
    server.put("k", "others are served meanwhile").await;
    // The server closes it, which is visible once the received data has been read.
    timeout(TIMEOUT, async {
        while server.open_connections() > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("closed connection");
    let received = until_closed(&mut stream).await;
    assert!(received.len() < 5 * 8_000_000, "the complete response was sent");
}

#[tokio::test]
async fn errors_are_sent_before_the_connection_is_closed() {
    let server = start_with(Limits::default(), patient_connections()).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let ping_on_a_stream = b"\0\0\x08\x06\0\0\0\0\x01\0\0\0\0\0\0\0\0";
    stream.write_all(&[PREFACE_AND_SETTINGS, ping_on_a_stream].concat()).await.unwrap();
    stream.write_all(&vec![0; 100_000]).await.unwrap();
    let received = until_closed(&mut stream).await;
    let reason = b"PING on a stream";
    assert_eq!(&received[received.len() - reason.len()..], reason);
}
