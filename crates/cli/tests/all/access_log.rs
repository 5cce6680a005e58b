//! The access log (`--access-log`) of a member with users.

use crate::common::cluster::Cluster;
use crate::common::eventually;
use driftless_etcd_api::client::{
    AuthClient, ClientChannel, KvClient, LeaseClient, Login, MaintenanceClient, WatchClient,
};
use driftless_etcd_api::{self as pb, watch_request::RequestUnion};
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use tonic::transport::Channel;

const ROOT: &str = "root:r";
const ALICE: &str = "alice:a";

/// The number of different calls that are compared.
const COUNT: usize = 9;

#[tokio::test]
async fn it_names_the_users_of_simple_tokens() {
    it_names_the_users_of_tokens(|_| "simple".to_owned()).await;
}

#[tokio::test]
async fn it_names_the_users_of_jwt() {
    it_names_the_users_of_tokens(|home| {
        let key = home.join("key");
        std::fs::write(&key, "the operator's secret").unwrap();
        format!("jwt,sign-method=HS256,priv-key={}", key.display())
    })
    .await;
}

async fn it_names_the_users_of_tokens(tokens: impl FnOnce(&Path) -> String) {
    let mut cluster = Cluster::of(1);
    let log = cluster.home().join("access.log");
    let options = [
        format!("--access-log={}", log.display()),
        format!("--auth-token={}", tokens(cluster.home())),
        // Hashing a password takes long in a test build.
        "--bcrypt-cost=4".to_owned(),
    ];
    let all = cluster.initial_cluster(1);
    cluster.start("n1", "new", &all, &options.each_ref().map(String::as_str));
    cluster.expect_ready("n1");
    for arguments in [
        &["user", "add", ROOT][..],
        &["user", "add", ALICE],
        &["role", "add", "a"],
        &["role", "grant-permission", "a", "readwrite", "a"],
        &["user", "grant-role", "alice", "a"],
        &["auth", "enable"],
    ] {
        cluster.changes(arguments);
    }
    let endpoint = cluster.endpoint("n1");
    let channel = Channel::from_shared(format!("http://{endpoint}")).unwrap().connect_lazy();
    let [root, alice] = [log_in(&channel, ROOT).await, log_in(&channel, ALICE).await];
    let invalid = format!("{}x", alice.replace('.', "\",\"user\":\"root\",\"x\":\""));
    let client = |token: &str| {
        ClientChannel::new(channel.clone(), Login::Token(token.parse().expect("ASCII")))
    };

    let mut kv = KvClient::new(client(&alice));
    kv.put(put("a")).await.unwrap();
    kv.put(put("b")).await.unwrap_err();
    KvClient::new(client(&invalid)).put(put("a")).await.unwrap_err();
    let range = pb::RangeRequest { key: "a".into(), ..Default::default() };
    kv.range_stream(range).await.unwrap().into_inner().message().await.unwrap();
    let creation = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let creation = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(creation)) };
    let requests = tokio_stream::once(creation);
    let watch = WatchClient::new(client(&alice)).watch(requests).await;
    assert!(watch.unwrap().into_inner().message().await.unwrap().unwrap().created);
    let renewals = tokio_stream::once(pb::LeaseKeepAliveRequest { id: 7 });
    let renewed = LeaseClient::new(client(&alice)).lease_keep_alive(renewals).await;
    renewed.unwrap().into_inner().message().await.unwrap();
    let snapshot = MaintenanceClient::new(client(&root)).snapshot(pb::SnapshotRequest {}).await;
    let mut snapshot = snapshot.unwrap().into_inner();
    while snapshot.message().await.unwrap().is_some() {}
    assert!(post(&endpoint, "/v3/kv/range", &alice).starts_with("HTTP/1.1 200"));
    assert!(post(&endpoint, "/v3/kv/range", &invalid).starts_with("HTTP/1.1 401"));

    let expected: [_; COUNT] = [
        ("KV/Put", "OK", Some("alice")),
        ("KV/Put", "PermissionDenied", Some("alice")),
        ("KV/Put", "Unauthenticated", None),
        ("KV/RangeStream", "OK", Some("alice")),
        ("Watch/Watch", "Canceled", Some("alice")),
        ("Lease/LeaseKeepAlive", "OK", Some("alice")),
        ("Maintenance/Snapshot", "OK", Some("root")),
        ("KV/Range", "OK", Some("alice")),
        ("KV/Range", "Unauthenticated", None),
    ];
    let expected: BTreeSet<_> = expected
        .map(|(method, code, user)| {
            (format!("etcdserverpb.{method}"), code.to_owned(), user.map(str::to_owned))
        })
        .into();
    let methods: BTreeSet<_> = expected.iter().map(|(method, ..)| method.clone()).collect();
    // The clients end their streams meanwhile.
    let logged = tokio::task::spawn_blocking(move || {
        eventually("all calls are logged", || {
            let logged = calls(&log, &methods);
            (logged.len() >= COUNT).then_some(logged)
        })
    });
    assert_eq!(logged.await.unwrap(), expected);
}

/// The calls of these methods in the log: the method, the code and the user.
fn calls(log: &Path, methods: &BTreeSet<String>) -> BTreeSet<(String, String, Option<String>)> {
    let text = std::fs::read_to_string(log).expect("the log exists");
    // The last line may be incomplete.
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let text = |line: &Value, name: &str| line[name].as_str().map(str::to_owned);
    let calls = lines.filter_map(|line| {
        Some((text(&line, "method")?, text(&line, "code")?, text(&line, "user")))
    });
    calls.filter(|(method, ..)| methods.contains(method)).collect()
}

/// The token of a user, which is given as `name:password`.
async fn log_in(channel: &Channel, user: &str) -> String {
    let (name, password) = user.split_once(':').unwrap();
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    AuthClient::new(channel.clone()).authenticate(request).await.unwrap().into_inner().token
}

fn put(key: &'static str) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: "1".into(), ..Default::default() }
}

/// The response of the JSON gateway to a request for the key `a`.
fn post(endpoint: &str, path: &str, token: &str) -> String {
    let body = r#"{"key":"YQ=="}"#;
    let mut stream = TcpStream::connect(endpoint).unwrap();
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: {endpoint}\r\nAuthorization: {token}\r\n\
         Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}
