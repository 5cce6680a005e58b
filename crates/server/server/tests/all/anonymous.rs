//! The memory that unauthenticated clients can make a member hold.

use crate::auth::{enable, limits};
use crate::http2::{call, connect};
use crate::support::{Server, put_request, start, start_with};
use bytes::Bytes;
use driftless_etcd_api as pb;
use driftless_server::grpc::encode;
use driftless_server::{Backend as _, ConnectionLimits};
use h2::client::SendRequest;
use http::Request;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);
const PUT: &str = "/etcdserverpb.KV/Put";
const AUTH_STATUS: &str = "/etcdserverpb.Auth/AuthStatus";
const GZIP: (&str, &str) = ("grpc-encoding", "gzip");

async fn start_with_users() -> (Server, String) {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let login = pb::AuthenticateRequest { name: "root".into(), password: "root's password".into() };
    let token = enable(&server).await.authenticate(login).await.unwrap().into_inner().token;
    (server, token)
}

/// Begins calls that never end. Returns whether the connection still answers afterwards.
async fn survives(
    client: SendRequest<Bytes>,
    count: usize,
    path: &str,
    fields: &[(&str, &str)],
    body: &Bytes,
) -> bool {
    let mut open = Vec::new();
    for _ in 0..count {
        let mut request = Request::post(format!("http://x{path}"));
        if !path.starts_with("/v3/") {
            request = request.header("content-type", "application/grpc");
        }
        let request = fields.iter().fold(request, |it, (name, value)| it.header(*name, *value));
        let Ok(mut client) = client.clone().ready().await else { return false };
        let Ok((response, mut sending)) = client.send_request(request.body(()).unwrap(), false)
        else {
            return false;
        };
        let _ = sending.send_data(body.clone(), false);
        open.push((response, sending));
    }
    // The client sends its streams in turns, one frame of each.
    for _ in 0..=body.len() >> 14 {
        let status = call(&client, AUTH_STATUS, encode(&pb::AuthStatusRequest {}), 5);
        if timeout(TIMEOUT, status).await.unwrap().is_err() {
            return false;
        }
    }
    true
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_connection_that_holds_too_much_is_closed_unless_it_has_a_user() {
    let (server, token) = start_with_users().await;
    let connect = async || connect(&server, 1 << 16, 1 << 16).await;
    let bystander = connect().await;
    let incomplete = encode(&put_request("k", &"x".repeat(1 << 20))).slice(..100 << 10);
    let json = Bytes::from(format!("{{\"key\":\"{}", "x".repeat(60 << 10)));
    let (nothing, long_token) = (Bytes::new(), "x".repeat(15 << 10));
    for (count, path, fields, body) in [
        (12_000, PUT, &[][..], &nothing),
        (6_000, PUT, &[("token", &*long_token)], &nothing),
        (100, PUT, &[GZIP], &nothing),
        (800, PUT, &[], &incomplete),
        (800, "/etcdserverpb.Watch/Watch", &[], &incomplete),
        (1_300, "/v3/kv/put", &[], &json),
    ] {
        assert!(survives(connect().await, count / 10, path, fields, body).await, "{path} {count}");
        assert!(!survives(connect().await, count, path, fields, body).await, "{path} {count}");
    }
    assert!(survives(bystander, 0, PUT, &[], &nothing).await);
    assert!(survives(connect().await, 1_000, PUT, &[GZIP, ("token", &token)], &nothing).await);
}

#[tokio::test]
async fn no_user_is_needed_while_authentication_is_known_to_be_disabled() {
    let server = start().await;
    for has_state in [false, true] {
        server.services.set_has_state(has_state);
        let client = connect(&server, 1 << 16, 1 << 16).await;
        assert_eq!(survives(client, 100, PUT, &[GZIP], &Bytes::new()).await, has_state);
    }
}

#[tokio::test]
async fn the_limit_is_for_all_connections_together() {
    let (server, _) = start_with_users().await;
    let patient = ConnectionLimits::default().first_word;
    let request = format!(
        "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 4000000\r\n\r\n{{}}{}",
        " ".repeat(3 << 20)
    );
    let mut connections = JoinSet::new();
    for _ in 0..30 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let _ = stream.write_all(request.as_bytes()).await;
        connections.spawn(async move { stream.read_u8().await });
    }
    // A connection that is not closed gets the answer that its request is too slow.
    let first = timeout(patient + TIMEOUT, connections.join_next()).await.unwrap();
    assert!(first.unwrap().unwrap().is_err());
}

#[tokio::test]
async fn a_call_that_needs_no_user_is_short() {
    let server = start().await;
    let client = connect(&server, 1 << 16, 1 << 16).await;
    let login = pb::AuthenticateRequest { name: "root".into(), password: "x".repeat(16 << 10) };
    let answer = call(&client, "/etcdserverpb.Auth/Authenticate", encode(&login), 1 << 14).await;
    assert_eq!(answer.unwrap().1, (tonic::Code::ResourceExhausted as i32).to_string());
}

#[tokio::test]
async fn a_write_without_a_user_does_not_reach_the_log() {
    let (server, _) = start_with_users().await;
    let before = server.backend.status().commit_index;
    let put = put_request("k", "v");
    let request = Some(pb::request_op::Request::RequestPut(put.clone()));
    let txn = pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() };
    let long = pb::TxnRequest { success: vec![pb::RequestOp::default(); 1 << 16], ..txn.clone() };
    let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
    for refusal in [
        server.kv().put(put).await.unwrap_err(),
        server.kv().txn(txn).await.unwrap_err(),
        server.kv().txn(long).await.unwrap_err(),
        server.kv().delete_range(delete).await.unwrap_err(),
        server.leases().lease_revoke(pb::LeaseRevokeRequest { id: 1 }).await.unwrap_err(),
    ] {
        assert_eq!(refusal.message(), "etcdserver: user name is empty");
    }
    assert_eq!(server.backend.status().commit_index, before);
}

/// Whether `/status` over HTTP/2 has the prefix `secret/`, and a client. The tests of the page use HTTP/1.1.
async fn status_shows_load(server: &Server, token: Option<&str>) -> [bool; 2] {
    let mut request = Request::get("http://x/status");
    if let Some(token) = token {
        request = request.header("authorization", token);
    }
    let mut client = connect(server, 1 << 16, 1 << 16).await.ready().await.unwrap();
    let (response, _) = client.send_request(request.body(()).unwrap(), true).unwrap();
    let (mut body, mut bytes) = (response.await.unwrap().into_body(), Vec::new());
    while let Some(piece) = body.data().await {
        bytes.extend_from_slice(&piece.unwrap());
    }
    let text = String::from_utf8(bytes).unwrap();
    assert!(text.contains("\"verdict\""), "{text}");
    ["secret/", "127.0.0.1"].map(|part| text.contains(part))
}

#[tokio::test]
async fn the_status_page_shows_clients_and_prefixes_only_to_root() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    server.put("secret/1", "v").await;
    assert_eq!(status_shows_load(&server, None).await, [true; 2]);
    let mut auth = enable(&server).await;
    for (name, may_see) in [("root", true), ("alice", false)] {
        let password = format!("{name}'s password");
        let login = pb::AuthenticateRequest { name: name.into(), password };
        let token = auth.authenticate(login).await.unwrap().into_inner().token;
        assert_eq!(status_shows_load(&server, Some(&token)).await, [may_see; 2], "{name}");
    }
    for token in [None, Some("invalid")] {
        assert_eq!(status_shows_load(&server, token).await, [false; 2], "{token:?}");
    }
}
