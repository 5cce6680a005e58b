//! The JSON gateway over HTTP/1.1 and HTTP/2. The conversion itself is tested in the library.

use crate::support::{MEMBER, Server, patient_connections, start, start_with};
use bytes::Bytes;
use driftless_harness::{TIMEOUT, with_stretched_times_async};
use driftless_server::config::AllowList;
use driftless_server::{ConnectionLimits, HttpAccess, Limits};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Sends a request over HTTP/1.1. Returns the status code, the headers and the body.
async fn exchange(server: &Server, head: &str, body: &[u8]) -> (u16, String, String) {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let head = format!("{head}\r\nConnection: close\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    // The server may refuse the request before it has read the body.
    let _ = stream.write_all(body).await;
    let mut answer = Vec::new();
    let _ = timeout(TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap();
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    let head = head.to_ascii_lowercase();
    if !head.contains("transfer-encoding: chunked") {
        return (code, head, body.to_owned());
    }
    // JSON has no such line breaks, so every second line is a chunk.
    assert!(body.ends_with("\r\n0\r\n\r\n"), "the response is not complete");
    (code, head, body.split("\r\n").skip(1).step_by(2).collect())
}

pub async fn post(server: &Server, path: &str, body: &str) -> (u16, Value) {
    let length = body.len();
    let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}");
    let (code, _, body) = exchange(server, &head, body.as_bytes()).await;
    (code, serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {error}: {body}")))
}

fn header(revision: &str) -> Value {
    json!({
        "cluster_id": crate::support::CLUSTER.to_string(),
        "member_id": MEMBER.to_string(),
        "revision": revision,
        "raft_term": "2",
    })
}

#[tokio::test]
async fn keys_are_written_and_read() {
    let server = start().await;
    let put = post(&server, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#).await;
    assert_eq!(put, (200, json!({"header": header("2")})));
    let kv = json!({
        "key": "Zm9v", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "YmFy",
    });
    let range = json!({"header": header("2"), "kvs": [kv], "count": "1"});
    for path in ["/v3/kv/range", "/v3beta/kv/range", "/v3/kv/range?ignored=1"] {
        assert_eq!(post(&server, path, r#"{"key":"Zm9v"}"#).await, (200, range.clone()));
    }
    let txn = r#"{
        "compare": [{"target": "VALUE", "key": "Zm9v", "value": "YmFy"}],
        "success": [{"request_delete_range": {"key": "Zm9v", "prev_kv": true}}],
        "failure": [{"request_put": {"key": "Zm9v"}}]
    }"#;
    let deleted = json!({"header": {"revision": "3"}, "deleted": "1", "prev_kvs": [kv]});
    let responses = json!([{"response_delete_range": deleted}]);
    let expected = json!({"header": header("3"), "succeeded": true, "responses": responses});
    assert_eq!(post(&server, "/v3/kv/txn", txn).await, (200, expected));
}

#[tokio::test]
async fn errors_have_the_form_and_status_of_etcd() {
    let server = start().await;
    server.put("k", "v").await;
    for (path, body, code, status, text) in [
        ("/v3/kv/range", "", 400, 3, "etcdserver: key is not provided"),
        ("/v3/kv/range", "[]", 400, 3, "a request must be a JSON object"),
        ("/v3/kv/range", r#"{"key":"#, 400, 3, "the request ended within a JSON object"),
        (
            "/v3/kv/range",
            r#"{"key":"aw==","revision":9}"#,
            400,
            11,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (
            "/v3/kv/put",
            r#"{"key":"aw==","lease":"7"}"#,
            404,
            5,
            "etcdserver: requested lease not found",
        ),
        ("/v3/auth/authenticate", "{}", 400, 9, "etcdserver: authentication is not enabled"),
        ("/v3/nothing", "{}", 404, 5, "Not Found"),
    ] {
        let error = json!({"code": status, "message": text});
        assert_eq!(post(&server, path, body).await, (code, error), "{path} {body}");
    }
    let (code, error) = post(&server, "/v3/kv/range", r#"{"key":5}"#).await;
    assert_eq!((code, &error["code"]), (400, &json!(3)));
    assert!(error["message"].as_str().unwrap().contains("base64 for key"), "{error}");
    let (code, _, body) = exchange(&server, "GET /v3/kv/range HTTP/1.1\r\nHost: x", b"").await;
    assert_eq!((code, &*body), (501, r#"{"code":12,"message":"Method Not Allowed"}"#));
    server.backend.refuse_next(driftless::RequestError::NoLeader);
    let error = json!({"code": 14, "message": "etcdserver: no leader"});
    assert_eq!(post(&server, "/v3/kv/range", r#"{"key":"aw=="}"#).await, (503, error));
}

/// The paths of etcd 3.7.
const PATHS: &str = "kv/range kv/put kv/deleterange kv/txn kv/compaction watch lease/grant \
    lease/revoke kv/lease/revoke lease/keepalive lease/timetolive kv/lease/timetolive lease/leases \
    kv/lease/leases cluster/member/add cluster/member/remove cluster/member/update \
    cluster/member/list cluster/member/promote maintenance/alarm maintenance/status \
    maintenance/defragment maintenance/hash maintenance/hashkv maintenance/snapshot \
    maintenance/transfer-leadership maintenance/downgrade auth/enable auth/disable auth/status \
    auth/authenticate auth/user/add auth/user/get auth/user/list auth/user/delete \
    auth/user/changepw auth/user/grant auth/user/revoke auth/role/add auth/role/get auth/role/list \
    auth/role/delete auth/role/grant auth/role/revoke election/campaign election/proclaim \
    election/leader election/observe election/resign lock/lock lock/unlock";

#[tokio::test]
async fn every_path_of_etcd_is_served() {
    let server = start().await;
    let mut served = 0;
    // These are streams, or wait for others.
    let others =
        ["watch", "lease/keepalive", "election/observe", "lock/lock", "maintenance/snapshot"];
    for path in PATHS.split_whitespace().filter(|path| !others.contains(path)) {
        let (code, answer) = post(&server, &format!("/v3/{path}"), "{}").await;
        let error = answer.get("error").unwrap_or(&answer);
        match error["message"].as_str() {
            None => assert_eq!(code, 200, "{path}"),
            Some(text) if code == 501 => {
                assert!(text.contains("does not serve"), "{path}: {text}");
                continue;
            }
            Some("\"leader\" field must be provided") => assert_eq!(code, 500, "{path}"),
            Some(text) => assert!(text.starts_with("etcdserver: "), "{path}: {code} {text}"),
        }
        served += 1;
    }
    assert!(served >= 22, "only {served} paths");
}

#[tokio::test]
async fn locks_and_elections_have_the_fields_of_etcd() {
    let server = start().await;
    server.grant(7, 60).await;
    let (code, lock) = post(&server, "/v3/lock/lock", r#"{"name":"bA==","lease":"7"}"#).await;
    let header = &lock["header"];
    assert_eq!((code, &header["revision"]), (200, &json!("2")));
    assert_eq!(lock, json!({"header": header, "key": "bC83"}));
    let campaign = r#"{"name":"ZQ==","lease":7,"value":"dg=="}"#;
    let (_, leader) = post(&server, "/v3/election/campaign", campaign).await;
    let key = json!({"name": "ZQ==", "key": "ZS83", "rev": "3", "lease": "7"});
    assert_eq!(leader["leader"], key);
    let resign = json!({ "leader": key }).to_string();
    assert_eq!(post(&server, "/v3/election/resign", &resign).await.0, 200);
    let error = json!({"code": 2, "message": "election: no leader"});
    assert_eq!(post(&server, "/v3/election/leader", r#"{"name":"ZQ=="}"#).await, (500, error));
}

/// The lines of a response in chunks. Each chunk is one line.
type Stream = Lines<BufReader<TcpStream>>;

async fn open_watch(server: &Server, body: &str) -> Stream {
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let length = body.len();
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(body.as_bytes()).await.unwrap();
    BufReader::new(stream).lines()
}

async fn next_line(stream: &mut Stream) -> Option<Value> {
    loop {
        let line = timeout(TIMEOUT, stream.next_line()).await.expect("a line");
        match line.unwrap() {
            Some(line) if line.starts_with('{') => return serde_json::from_str(&line).unwrap(),
            Some(line) if line != "0" => {}
            _ => return None,
        }
    }
}

#[tokio::test]
async fn a_watch_sends_one_object_for_each_response() {
    let server = start().await;
    server.put("k", "1").await;
    let request = r#"{"create_request":{"key":"aw==","start_revision":2}}
        {"create_request":{"key":"aw==","watch_id":"7"}}"#;
    let mut watch = open_watch(&server, request).await;
    let created = next_line(&mut watch).await.unwrap();
    assert_eq!(created, json!({"result": {"header": header("2"), "created": true}}));
    let mut next = next_line(&mut watch).await.unwrap();
    if next["result"]["created"] == json!(true) {
        assert_eq!(next["result"]["watch_id"], "7");
        next = next_line(&mut watch).await.unwrap();
    } else {
        assert_eq!(next_line(&mut watch).await.unwrap()["result"]["watch_id"], "7");
    }
    assert_eq!(next["result"]["events"][0]["kv"]["value"], "MQ==");
    server.delete("k", "").await;
    for _ in 0..2 {
        let event = &next_line(&mut watch).await.unwrap()["result"]["events"][0];
        assert_eq!((&event["type"], &event["kv"]["mod_revision"]), (&json!("DELETE"), &json!("3")));
    }
    drop(watch);
    timeout(TIMEOUT, async {
        while server.metric("etcd_debugging_mvcc_watcher_total") != "0" {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("the watch ends with its connection");
}

/// Patroni's watch begins at the current revision. Responses that are ready at the same time reach the
/// gateway in one buffer.
#[tokio::test]
async fn responses_that_are_ready_together_are_separate_objects() {
    const WATCHERS: usize = 20;
    let server = start().await;
    server.put("k", "1").await;
    let request = r#"{"create_request":{"key":"aw==","start_revision":"2"}}"#.repeat(WATCHERS);
    let mut watch = open_watch(&server, &request).await;
    let (mut created, mut events) = (0, 0);
    while created < WATCHERS || events < WATCHERS {
        let line = next_line(&mut watch).await.expect("a response of each watcher");
        assert_eq!(line.get("error"), None, "{line}");
        if line["result"]["created"] == json!(true) {
            created += 1;
        } else {
            assert_eq!(line["result"]["events"][0]["kv"]["value"], "MQ==", "{line}");
            events += 1;
        }
    }
}

#[tokio::test]
async fn an_error_of_a_stream_is_its_last_object() {
    let server = start().await;
    let mut watch = open_watch(&server, r#"{"create_request":{"key":"aw=="}} nonsense"#).await;
    assert_eq!(next_line(&mut watch).await.unwrap()["result"]["created"], json!(true));
    let error = json!({"error": {"code": 3, "message": "a request must be a JSON object"}});
    assert_eq!(next_line(&mut watch).await, Some(error));
    assert_eq!(next_line(&mut watch).await, None);

    let (code, error) = post(&server, "/v3/watch", "{\"create_request\":").await;
    assert_eq!((code, &error["error"]["code"]), (400, &json!(3)));

    let mut watch = open_watch(&server, r#"{"create_request":{"key":"aw=="}}"#).await;
    next_line(&mut watch).await.unwrap();
    server.services.stop();
    let error = json!({"error": {"code": 14, "message": "etcdserver: server stopped"}});
    assert_eq!(next_line(&mut watch).await, Some(error));
}

#[tokio::test]
async fn http2_works_too() {
    let access = HttpAccess::new(true, AllowList::All, AllowList::All);
    let server = start_with(Limits::default(), with_access(access)).await;
    let stream = TcpStream::connect(server.address).await.unwrap();
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    let send = async |path: &str, body: &str| {
        let request = http::Request::post(format!("http://x{path}"))
            .header("origin", "https://ui.example")
            .body(())
            .unwrap();
        let mut client = client.clone().ready().await.unwrap();
        let (response, mut sending) = client.send_request(request, false).unwrap();
        sending.send_data(Bytes::copy_from_slice(body.as_bytes()), true).unwrap();
        let response = timeout(TIMEOUT, response).await.unwrap().unwrap();
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
        response
    };
    let read = async |response: http::Response<h2::RecvStream>| {
        let (head, mut body) = response.into_parts();
        let mut bytes = Vec::new();
        while let Some(piece) = timeout(TIMEOUT, body.data()).await.unwrap() {
            let piece = piece.unwrap();
            body.flow_control().release_capacity(piece.len()).unwrap();
            bytes.extend_from_slice(&piece);
        }
        (head.status.as_u16(), serde_json::from_slice::<Value>(&bytes).unwrap())
    };
    // More than the flow-control window of a stream.
    let value = "abcd".repeat(300_000);
    let put = format!(r#"{{"key":"aw==","value":"{value}"}}"#);
    let response = send("/v3/kv/put", &put).await;
    assert_eq!(read(response).await, (200, json!({"header": header("2")})));
    let response = send("/v3/kv/range", r#"{"key":"aw=="}"#).await;
    assert_eq!(read(response).await.1["kvs"][0]["value"], value);
    let response = send("/v3/nothing", "{}").await;
    assert_eq!(read(response).await, (404, json!({"code": 5, "message": "Not Found"})));

    let request = r#"{"create_request":{"key":"bA==","start_revision":"3"}}"#;
    let mut watch = send("/v3/watch", request).await.into_body();
    server.put("l", "v").await;
    let mut text = String::new();
    while !text.contains("\"value\":\"dg==\"") {
        let piece = timeout(TIMEOUT, watch.data()).await.unwrap().unwrap().unwrap();
        text.push_str(std::str::from_utf8(&piece).unwrap());
    }
    assert!(text.lines().all(|line| line.starts_with("{\"result\":{")), "{text}");
}

fn with_access(access: HttpAccess) -> ConnectionLimits {
    ConnectionLimits { http: Arc::new(access), ..patient_connections() }
}

#[tokio::test]
async fn origins_and_hosts_can_be_restricted() {
    let lists = ["https://ui.example", "member.example,::1"].map(AllowList::parse);
    let [origins, hosts] = lists;
    let access = HttpAccess::new(true, origins, hosts);
    let server = start_with(Limits::default(), with_access(access)).await;
    let allowed = "access-control-allow-origin: https://ui.example";
    for method in ["OPTIONS /v3/kv/range", "GET /health"] {
        let head = format!("{method} HTTP/1.1\r\nHost: member.example:2379\r\nOrigin: ");
        let own = exchange(&server, &format!("{head}https://ui.example"), b"").await;
        assert!(own.0 == 200 && own.1.contains(allowed), "{own:?}");
        let other = exchange(&server, &format!("{head}https://other.example"), b"").await;
        assert!(other.0 == 403 && !other.1.contains("access-control"), "{other:?}");
    }
    for (host, code) in [("[::1]:2379", 200), ("other.example", 421), ("member.example.org", 421)] {
        let head = format!("GET /version HTTP/1.1\r\nHost: {host}");
        assert_eq!(exchange(&server, &head, b"").await.0, code, "{host}");
    }
}

#[tokio::test]
async fn by_default_a_foreign_web_page_changes_nothing() {
    let server = start().await;
    let put = br#"{"key":"aw==","value":"dg=="}"#;
    let head = |origin| {
        format!(
            "POST /v3/kv/put HTTP/1.1\r\nHost: localhost:2379\r\nContent-Length: {}\r\nOrigin: {origin}",
            put.len()
        )
    };
    let refused = exchange(&server, &head("https://other.example"), put).await;
    assert_eq!(refused.0, 403, "{refused:?}");

    let rebound = head("http://localhost:2379").replace("localhost", "page.example");
    assert_eq!(exchange(&server, &rebound, put).await.0, 403);

    let own = exchange(&server, &head("http://localhost:2379"), put).await;
    assert!(own.0 == 200 && format!("{own:?}").contains(r#"revision\":\"2"#), "{own:?}");
}

#[tokio::test]
async fn the_gateway_can_be_disabled() {
    let access = HttpAccess::new(false, AllowList::All, AllowList::All);
    let server = start_with(Limits::default(), with_access(access)).await;
    let head = "GET /v3/kv/range HTTP/1.1\r\nHost: x";
    assert_eq!(exchange(&server, head, b"").await.0, 404);
    let operator = ConnectionLimits { operator_only: true, ..patient_connections() };
    let server = start_with(Limits::default(), operator).await;
    assert_eq!(exchange(&server, head, b"").await.0, 404);
}

#[test]
fn long_and_slow_requests_are_refused_early() {
    with_stretched_times_async(async |stretch| {
        let connections = ConnectionLimits {
            first_word: Duration::from_millis(300) * stretch,
            ..patient_connections()
        };
        // Only the timeout of the connection can end these requests.
        let limits = Limits { request_timeout: Duration::from_secs(3600), ..Limits::default() };
        let server = start_with(limits, connections).await;
        let put = "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\n";
        // Announced, and endless.
        let head = format!("{put}Content-Length: 9000000000");
        assert_eq!(exchange(&server, &head, b"{").await.0, 429);
        let endless = [b"a00000\r\n{\"key\":\"".to_vec(), vec![b'a'; 9 << 20]].concat();
        let head = format!("{put}Transfer-Encoding: chunked");
        assert_eq!(exchange(&server, &head, &endless).await.0, 429);
        // Spaces are not a message either.
        let spaces = [b"a00000\r\n".to_vec(), vec![b' '; 9 << 20]].concat();
        assert_eq!(exchange(&server, &head, &spaces).await.0, 429);
        // The rest never arrives.
        let head = format!("{put}Content-Length: 100");
        for body in ["", "{\"key\":"] {
            assert_eq!(exchange(&server, &head, body.as_bytes()).await.0, 504);
        }

        // The limits for values are those of gRPC.
        for (bytes, code, text) in [
            (1_400_000, 200, ""),
            (1_700_000, 400, "etcdserver: request is too large"),
            (2_200_000, 429, "grpc: received message larger than max (2200008 vs. 2097152)"),
        ] {
            let value = "AAAA".repeat(bytes / 3) + ["", "AA==", "AAA="][bytes % 3];
            let put = format!(r#"{{"key":"aw==","value":"{value}"}}"#);
            let (found, answer) = post(&server, "/v3/kv/put", &put).await;
            assert_eq!((found, answer["message"].as_str().unwrap_or_default()), (code, text));
        }
    });
}

/// Otherwise the memory of its response would never be free.
#[tokio::test]
async fn a_client_that_does_not_read_its_response_is_disconnected() {
    if driftless_harness::skip_without_linux("the kernel enforces the timeout") {
        return;
    }
    let write_timeout = Duration::from_millis(200);
    let limits = ConnectionLimits { write_timeout, ..patient_connections() };
    let server = start_with(Limits::default(), limits).await;
    for key in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        server.put(key, &"x".repeat(1_000_000)).await;
    }
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let body = r#"{"key":"YQ==","range_end":"eg=="}"#;
    let head = format!("POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    // The response has begun.
    stream.read_u8().await.unwrap();
    timeout(TIMEOUT, async {
        while server.open_connections() > 1 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("closed connection");
}

#[tokio::test]
async fn metadata_is_sent_as_header_fields() {
    let limits = Limits { leader_patience: Duration::ZERO, ..Limits::default() };
    let server = start_with(limits, ConnectionLimits::default()).await;
    server.backend.set_leader(None);
    let head = "POST /v3/maintenance/status HTTP/1.1\r\nHost: x\r\nContent-Length: 2";
    assert_eq!(exchange(&server, head, b"{}").await.0, 200);
    let head = format!("{head}\r\nGrpc-Metadata-Hasleader: true");
    assert_eq!(exchange(&server, &head, b"{}").await.0, 503);
}

/// The manual names these limits.
#[tokio::test]
async fn transactions_nest_as_deep_as_documented() {
    let server = start().await;
    for (depth, is_accepted) in [(42, true), (43, false)] {
        let (mut text, leaf) = (String::new(), r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#);
        text.push_str(&r#"{"success":[{"request_txn":"#.repeat(depth - 1));
        text = text + leaf + &"}]}".repeat(depth - 1);
        let head = format!("POST /v3/kv/txn HTTP/1.1\r\nHost: x\r\nContent-Length: {}", text.len());
        assert_eq!(
            exchange(&server, &head, text.as_bytes()).await.0 == 200,
            is_accepted,
            "{depth}"
        );
    }
    // At 50, this client could not decode the response, which has one more level.
    for (depth, is_accepted) in [(49, true), (51, false)] {
        use driftless_etcd_api::{RequestOp, TxnRequest, request_op::Request};
        let of = |op| TxnRequest {
            success: vec![RequestOp { request: Some(op) }],
            ..Default::default()
        };
        let leaf = of(Request::RequestRange(crate::support::range_request("a", "")));
        let txn = (1..depth).fold(leaf, |txn, _| of(Request::RequestTxn(txn)));
        let answer = server.kv().txn(txn).await;
        assert_eq!(answer.is_ok(), is_accepted, "{depth}");
    }
}

/// etcd3gw, the client of OpenStack, decodes each chunk as one object.
#[tokio::test]
async fn each_response_of_a_stream_is_one_chunk() {
    let server = start().await;
    server.put("k", "v").await;
    let body = r#"{"create_request":{"key":"aw==","start_revision":1}}"#;
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: x\r\nContent-Length: {}", body.len());
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut response = String::new();
    while !(response.contains("events") && response.ends_with("\r\n")) {
        response.push(stream.read_u8().await.unwrap().into());
    }
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let chunks = body.split("\r\n").skip(1).step_by(2);
    let objects: Vec<Value> = chunks.map(|chunk| serde_json::from_str(chunk).unwrap()).collect();
    assert_eq!(objects.len(), 2, "{response}");
}
