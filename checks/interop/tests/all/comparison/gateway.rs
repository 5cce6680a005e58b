//! Sends the same JSON to the gateways of both servers, and compares every field of the answers.

use super::differences::{assert_all_met, meet};
use super::{Pair, assert_same};
use crate::support::TIMEOUT;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Paths below `/v3/` and requests. Each starts with the state that the previous ones left.
const CALLS: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"YQ==","value":"MQ=="}"#),
    ("kv/put", r#"{"key":"Yg==","value":"Mg==","prev_kv":true}"#),
    ("kv/put", r#"{"key":"Yg","value":"_-8","prev_kv":true}"#),
    ("kv/put", r#"{"key":"Yg==","ignore_value":true,"lease":"7"}"#),
    ("kv/put", r#"{"key":"Yg\n"}"#),
    ("kv/put", ""),
    ("kv/range", r#"{"key":"YQ=="}"#),
    ("kv/range", r#"{"key":"YQ==","range_end":"AA==","limit":1}"#),
    ("kv/range", r#"{"key":"YQ==","rangeEnd":"eg==","sortOrder":"DESCEND","sort_target":"MOD"}"#),
    ("kv/range", r#"{"key":"YQ==","range_end":"eg==","sort_order":2,"keys_only":true}"#),
    ("kv/range", r#"{"key":"YQ==","range_end":"eg==","sort_order":"?","count_only":true}"#),
    ("kv/range", r#"{"key":"YQ==","sort_order":99}"#),
    ("kv/range", r#"{"key":"YQ==","revision":"2.0"}"#),
    ("kv/range", r#"{"key":"YQ==","revision":2e0,"other":{"a":[null]}}"#),
    ("kv/range", r#"{"key":"YQ==","revision":"99"}"#),
    ("kv/range", r#"{"key":"YQ==","revision":2.5}"#),
    ("kv/range", r#"{"key":"YQ==","revision":" 2"}"#),
    ("kv/range", r#"{"key":"YQ==","revision":null}"#),
    ("kv/range", r#"{"key":"YQ==","key":"YQ=="}"#),
    ("kv/range", r#"{"key":["YQ=="]}"#),
    ("kv/range", r#"{"key":"*"}"#),
    ("kv/range", r#"{"key":"YQ=="} trailing"#),
    ("kv/range", r#"{"key":"YQ==""#),
    ("kv/range", "null"),
    ("kv/range", "[]"),
    (
        "kv/txn",
        r#"{"compare":[{"target":"VALUE","key":"YQ==","value":"MQ=="}],
            "success":[{"request_range":{"key":"YQ=="}},{"request_put":{"key":"Yw=="}},
                {"request_txn":{"failure":[{}],"success":[{"request_delete_range":{"key":"Yw=="}}]}}],
            "failure":[{"request_range":{"key":"Yg=="}}]}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"target":"VALUE","key":"YQ==","value":"MQ=="}],
            "success":[{"request_range":{"key":"YQ=="}},{"request_put":{"key":"Yw=="}},
                {"request_txn":{"success":[{"request_range":{"key":"Yw=="}}]}}],
            "failure":[{"request_range":{"key":"Yg=="}}]}"#,
    ),
    ("kv/txn", r#"{"compare":[{"key":"YQ==","version":"0","value":""}]}"#),
    ("kv/txn", r#"{"compare":[{"key":"YQ==","version":"0","value":null}]}"#),
    ("kv/txn", r#"{"success":[null]}"#),
    ("kv/deleterange", r#"{"key":"YQ==","range_end":"eg==","prev_kv":true}"#),
    ("kv/compaction", r#"{"revision":"3","physical":true}"#),
    ("kv/compaction", r#"{"revision":"3"}"#),
    ("cluster/member/list", "{}"),
    ("cluster/member/remove", r#"{"ID":"7"}"#),
    ("cluster/member/add", r#"{"peerURLs":["nonsense"]}"#),
    ("cluster/member/promote", "{}"),
    ("maintenance/status", "{}"),
    ("maintenance/alarm", r#"{"action":"GET","alarm":"NOSPACE"}"#),
    ("maintenance/hash", "{}"),
    ("maintenance/hashkv", r#"{"revision":0}"#),
    ("maintenance/defragment", "{}"),
    ("maintenance/transfer-leadership", r#"{"targetID":"7"}"#),
    ("maintenance/downgrade", r#"{"version":"new"}"#),
    ("maintenance/downgrade", r#"{"action":"ENABLE","version":"3.5"}"#),
    ("maintenance/downgrade", r#"{"action":"CANCEL"}"#),
    ("lease/grant", r#"{"ID":"7","TTL":"600"}"#),
    ("lock/lock", r#"{"name":"bA==","lease":"7"}"#),
    ("lock/lock", r#"{"name":"bA==","lease":"8"}"#),
    ("lock/unlock", r#"{"key":"bC83"}"#),
    ("lock/unlock", "{}"),
    ("election/leader", r#"{"name":"ZQ=="}"#),
    ("election/campaign", r#"{"name":"ZQ==","lease":"7","value":"MQ=="}"#),
    ("election/leader", r#"{"name":"ZQ=="}"#),
    ("election/proclaim", "{}"),
    ("election/resign", "{}"),
    ("auth/authenticate", r#"{"name":"a","password":"b"}"#),
    ("kv", "{}"),
    ("kv/range/", "{}"),
];

async fn send(url: &str, method: &str, path: &str, body: &str) -> TcpStream {
    send_as(url, "", method, path, body).await
}

/// With the token of a user, unless it is empty.
async fn send_as(url: &str, token: &str, method: &str, path: &str, body: &str) -> TcpStream {
    let address = url.strip_prefix("http://").expect("an http URL");
    let mut stream = TcpStream::connect(address).await.unwrap();
    let length = body.len();
    let token =
        if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
    let head = format!(
        "{method} /v3/{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{token}\
         Content-Length: {length}\r\n\r\n"
    );
    // etcd resets the connection if a body arrives after it has refused the request.
    stream.write_all((head + body).as_bytes()).await.unwrap();
    stream
}

/// The status code and the normalized body.
async fn call(url: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
    receive(send(url, method, path, body).await, path).await
}

/// Sends a POST request with a token.
pub(super) async fn call_as(url: &str, token: &str, path: &str, body: &str) -> (u16, Value) {
    receive(send_as(url, token, "POST", path, body).await, path).await
}

/// The first response of a streaming call. `null` if it ends without one.
pub(super) async fn first_line_as(url: &str, token: &str, path: &str, body: &str) -> Value {
    let mut lines = BufReader::new(send_as(url, token, "POST", path, body).await).lines();
    loop {
        let line = timeout(TIMEOUT, lines.next_line()).await.expect(path).unwrap();
        // The lines before it are headers and the length of a chunk.
        let Some(line) = line else { return Value::Null };
        if line.starts_with('{') {
            let mut answer = serde_json::from_str(&line).unwrap();
            normalize(&mut answer);
            return answer;
        }
    }
}

async fn receive(mut stream: TcpStream, path: &str) -> (u16, Value) {
    let mut answer = String::new();
    let server = stream.peer_addr();
    let read = timeout(TIMEOUT, stream.read_to_string(&mut answer)).await.expect(path);
    read.unwrap_or_else(|error| panic!("{path} at {server:?}: {error} after {answer:?}"));
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let code = head.split(' ').nth(1).unwrap().parse().unwrap();
    let mut body = serde_json::from_str(body).unwrap_or_else(|_| panic!("{path}: {answer}"));
    normalize(&mut body);
    (code, body)
}

/// Replaces values that differ between the servers, but not whether they are there.
fn normalize(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            // It is missing in the last part of a snapshot, which may be the first one.
            fields.remove("remaining_bytes");
            for (name, value) in fields {
                match name.as_str() {
                    // What depends on the time, or on the format of the store. etcd determines the storage
                    // version some seconds after the start.
                    "cluster_id" | "member_id" | "raft_term" | "ID" | "leader" | "hash"
                    | "raftIndex" | "raftTerm" | "raftAppliedIndex" | "dbSize" | "dbSizeInUse"
                    | "peerURLs" | "clientURLs" | "storageVersion" | "blob" => {
                        *value = json!("set");
                    }
                    // The patch version. Versions of keys have no dots.
                    "version" if value.as_str().is_some_and(|text| text.contains('.')) => {
                        *value = json!("set");
                    }
                    "members" => {
                        normalize(value);
                        // In the order of their IDs.
                        value.as_array_mut().expect("a list").sort_by_key(Value::to_string);
                    }
                    _ => normalize(value),
                }
            }
        }
        _ => {}
    }
}

/// Whether a request was refused because it is not valid JSON.
fn has_error_of_parser(answer: &Value) -> bool {
    let known = ["etcdserver: ", "election: ", "mutex: ", "\"leader\" field", "Not"];
    let message = answer.get("message").and_then(Value::as_str);
    message.is_some_and(|text| !known.iter().any(|known| text.starts_with(known)))
}

#[tokio::test]
async fn the_gateway_has_the_same_answers_as_that_of_etcd() {
    let Some(pair) = Pair::start_since((3, 7)).await else { return };
    for (path, body) in CALLS {
        let ours = call(&pair.driftless.url, "POST", path, body).await;
        let mut theirs = call(&pair.etcd.url, "POST", path, body).await;
        if has_error_of_parser(&ours.1) && has_error_of_parser(&theirs.1) {
            if ours.1 != theirs.1 {
                meet("json-errors", pair.version());
            }
            theirs.1["message"] = ours.1["message"].clone();
        }
        assert_same(&ours, &theirs, &(path, body));
    }
    assert_all_met("the_gateway_has_the_same_answers_as_that_of_etcd", pair.version());
    for (method, path) in [("GET", "kv/range"), ("PUT", "kv/put"), ("GET", "nothing")] {
        let ours = call(&pair.driftless.url, method, path, "").await;
        assert_same(&ours, &call(&pair.etcd.url, method, path, "").await, &(method, path));
    }
    println!("{} requests", CALLS.len() + 3);
}

#[tokio::test]
async fn a_watch_through_the_gateway_has_the_same_lines_as_in_etcd() {
    let Some(pair) = Pair::start().await else { return };
    let request = r#"{"create_request":{"key":"YQ==","range_end":"eg==","prev_kv":true}}
        {"create_request":{"key":"YQ==","watch_id":9,"filters":["NOPUT"],"start_revision":"1"}}"#;
    let mut answers = Vec::new();
    for url in [&pair.driftless.url, &pair.etcd.url] {
        let mut lines = BufReader::new(send(url, "POST", "watch", request).await).lines();
        let mut found: Vec<Value> = Vec::new();
        while found.len() < 5 {
            let line = timeout(TIMEOUT, lines.next_line()).await.expect("a line");
            let line = line.unwrap().expect("an open stream");
            // The lines between them are headers and the lengths of chunks.
            if line.starts_with('{') {
                let mut line = serde_json::from_str(&line).unwrap();
                normalize(&mut line);
                found.push(line);
                if found.len() == 2 {
                    call(url, "POST", "kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await;
                    call(url, "POST", "kv/deleterange", r#"{"key":"YQ=="}"#).await;
                }
            }
        }
        // The order of two watchers is undefined.
        found.sort_by_key(|line| line["result"]["watch_id"].to_string());
        answers.push(found);
    }
    assert_same(&answers[0], &answers[1], &request);
}
