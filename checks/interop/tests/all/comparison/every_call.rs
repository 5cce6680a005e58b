//! Every call of the API, once without authentication and then by each kind of user. The calls use the JSON
//! gateway, where every field is visible, unless it does not have them.

use super::auth::token;
use super::calls::{Call, Member, range};
use super::differences::{assert_all_met, meet};
use super::gateway::{call_as, first_line_as};
use super::{Pair, assert_same, difference, range_stream};
use crate::support::TIMEOUT;
use std::collections::BTreeSet;
use tokio::time::timeout;
use tonic_prost::prost::Message;

const NO_USER: &str = "etcdserver: user name is empty";

/// The source with the list of all methods.
const METHODS: &str = include_str!("../../../../../crates/server/etcd-api/src/generated/method.rs");

/// How to make a call.
#[derive(Clone, Copy)]
enum Way {
    /// A path below `/v3/`, and the request.
    Json(&'static str, &'static str),
    /// Compares the first response on a stream.
    JsonStream(&'static str, &'static str),
    /// The gateway does not have it.
    Grpc,
}

use Way::{Grpc, Json, JsonStream};

/// Before authentication is enabled. Keys are in base64: `YQ==` is `a`, `Yg==` is `b`. The password of a
/// user is its first letter.
const SETUP: &[(&str, &str)] = &[
    ("auth/user/add", r#"{"name":"root","password":"r"}"#),
    ("auth/user/add", r#"{"name":"alice","password":"a"}"#),
    ("auth/user/add", r#"{"name":"cert","options":{"no_password":true}}"#),
    ("auth/role/add", r#"{"name":"root"}"#),
    ("auth/role/add", r#"{"name":"a"}"#),
    ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("auth/user/grant", r#"{"user":"alice","role":"a"}"#),
    (
        "auth/role/grant",
        r#"{"name":"a","perm":{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}}"#,
    ),
];

/// The calls of each user. They leave no leases behind. `alice` may make those for the keys from `a` to `b`.
const CALLS: &[(&str, Way)] = &[
    ("KV/Put", Json("kv/put", r#"{"key":"YQ==","value":"MQ==","prev_kv":true}"#)),
    ("KV/Range", Json("kv/range", r#"{"key":"YQ=="}"#)),
    ("KV/RangeStream", Grpc),
    (
        "KV/Txn",
        Json(
            "kv/txn",
            r#"{"compare":[{"key":"YQ==","version":"1"}],"failure":[{"request_put":{"key":"YWE="}}]}"#,
        ),
    ),
    ("KV/DeleteRange", Json("kv/deleterange", r#"{"key":"YWE=","prev_kv":true}"#)),
    ("KV/Compact", Json("kv/compaction", r#"{"revision":"2"}"#)),
    ("Watch/Watch", JsonStream("watch", r#"{"create_request":{"key":"YQ=="}}"#)),
    ("Lease/LeaseGrant", Json("lease/grant", r#"{"ID":"7","TTL":"600"}"#)),
    ("Lease/LeaseKeepAlive", JsonStream("lease/keepalive", r#"{"ID":"7"}"#)),
    ("Lease/LeaseTimeToLive", Json("lease/timetolive", r#"{"ID":"8","keys":true}"#)),
    ("Lease/LeaseLeases", Json("lease/leases", "{}")),
    ("Lock/Lock", Json("lock/lock", r#"{"name":"YWw=","lease":"7"}"#)),
    ("Lock/Unlock", Json("lock/unlock", r#"{"key":"YWwvNw=="}"#)),
    (
        "Election/Campaign",
        Json("election/campaign", r#"{"name":"YWU=","lease":"7","value":"MQ=="}"#),
    ),
    ("Election/Leader", Json("election/leader", r#"{"name":"YWU="}"#)),
    ("Election/Observe", JsonStream("election/observe", r#"{"name":"YWU="}"#)),
    ("Election/Proclaim", Json("election/proclaim", "{}")),
    ("Election/Resign", Json("election/resign", "{}")),
    ("Lease/LeaseRevoke", Json("lease/revoke", r#"{"ID":"7"}"#)),
    (
        "Cluster/MemberAdd",
        Json("cluster/member/add", r#"{"peerURLs":["http://127.0.0.1:1"],"isLearner":true}"#),
    ),
    ("Cluster/MemberList", Json("cluster/member/list", "{}")),
    (
        "Cluster/MemberUpdate",
        Json("cluster/member/update", r#"{"ID":"7","peerURLs":["http://127.0.0.1:2"]}"#),
    ),
    ("Cluster/MemberPromote", Json("cluster/member/promote", r#"{"ID":"7"}"#)),
    ("Cluster/MemberRemove", Json("cluster/member/remove", r#"{"ID":"7"}"#)),
    ("Maintenance/Alarm", Json("maintenance/alarm", "{}")),
    ("Maintenance/Status", Json("maintenance/status", "{}")),
    ("Maintenance/Defragment", Json("maintenance/defragment", "{}")),
    ("Maintenance/Hash", Json("maintenance/hash", "{}")),
    ("Maintenance/HashKV", Json("maintenance/hashkv", "{}")),
    ("Maintenance/Snapshot", JsonStream("maintenance/snapshot", "{}")),
    ("Maintenance/MoveLeader", Json("maintenance/transfer-leadership", r#"{"targetID":"7"}"#)),
    ("Maintenance/Downgrade", Json("maintenance/downgrade", r#"{"action":"CANCEL"}"#)),
    ("Auth/AuthStatus", Json("auth/status", "{}")),
    ("Auth/Authenticate", Json("auth/authenticate", r#"{"name":"alice","password":"a"}"#)),
    ("Auth/UserAdd", Json("auth/user/add", r#"{"name":"new","password":"n"}"#)),
    ("Auth/UserChangePassword", Json("auth/user/changepw", r#"{"name":"new","password":"x"}"#)),
    ("Auth/UserGrantRole", Json("auth/user/grant", r#"{"user":"new","role":"a"}"#)),
    ("Auth/UserGet", Json("auth/user/get", r#"{"name":"new"}"#)),
    ("Auth/UserRevokeRole", Json("auth/user/revoke", r#"{"name":"new","role":"a"}"#)),
    ("Auth/UserList", Json("auth/user/list", "{}")),
    ("Auth/UserDelete", Json("auth/user/delete", r#"{"name":"new"}"#)),
    ("Auth/RoleAdd", Json("auth/role/add", r#"{"name":"new"}"#)),
    (
        "Auth/RoleGrantPermission",
        Json("auth/role/grant", r#"{"name":"new","perm":{"key":"YQ=="}}"#),
    ),
    ("Auth/RoleGet", Json("auth/role/get", r#"{"role":"new"}"#)),
    ("Auth/RoleRevokePermission", Json("auth/role/revoke", r#"{"role":"new","key":"YQ=="}"#)),
    ("Auth/RoleList", Json("auth/role/list", "{}")),
    ("Auth/RoleDelete", Json("auth/role/delete", r#"{"role":"new"}"#)),
    ("Health/Check", Grpc),
    ("Health/Watch", Grpc),
    // The last ones change what the next user may do.
    ("Auth/AuthDisable", Json("auth/disable", "{}")),
    ("Auth/AuthEnable", Json("auth/enable", "{}")),
];

/// `HealthCheckResponse`.
#[derive(Clone, PartialEq, Message)]
#[prost(prost_path = "tonic_prost::prost")]
struct Health {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// The answer of one server, as text.
async fn answer(member: &Member, token: &str, name: &str, way: Way) -> String {
    let member = member.with_token(token);
    match (way, name) {
        (Json(path, body), _) => {
            let mut answer = call_as(&member.url, token, path, body).await;
            if let Some(token) = answer.1.get_mut("token") {
                *token = "set".into();
            }
            format!("{answer:#?}")
        }
        (JsonStream(path, body), _) => {
            format!("{:#?}", first_line_as(&member.url, token, path, body).await)
        }
        (Grpc, "KV/RangeStream") => {
            format!("{:#?}", range_stream::stream(&member, range("a", "b")).await)
        }
        (Grpc, "Health/Check") => format!("{:?}", member.call(&Call::Health(String::new())).await),
        (Grpc, _) => {
            let stream = member.stream::<(), Health>("/grpc.health.v1.Health/Watch", ()).await;
            let mut stream = stream.expect("health checks need no user");
            format!("{:?}", timeout(TIMEOUT, stream.message()).await.expect("a response").unwrap())
        }
    }
}

/// The calls of the API, as `Service/Method`. Those of Driftless alone are not among them.
fn methods() -> BTreeSet<String> {
    let method = |line: &str| {
        let path = line.trim().strip_prefix("path: \"/")?.strip_suffix("\",")?;
        let (package, method) = path.rsplit_once('.')?;
        (package != "driftless").then(|| method.to_owned())
    };
    METHODS.lines().filter_map(method).collect()
}

#[tokio::test]
async fn every_call_has_the_same_answer_as_in_etcd() {
    let Some(pair) = Pair::start_since((3, 7)).await else { return };
    let servers = [&pair.driftless, &pair.etcd];
    for (path, body) in SETUP {
        let ours = call_as(&servers[0].url, "", path, body).await;
        assert_same(&ours, &call_as(&servers[1].url, "", path, body).await, &(path, body));
    }
    let mut differences = Vec::new();
    // The last call of the first round enables authentication.
    for (round, user) in ["", "", "alice", "root"].into_iter().enumerate() {
        let mut covered = BTreeSet::new();
        let mut tokens = Vec::new();
        for server in servers {
            tokens.push(token(&server.url, user).await);
        }
        if user == "root" {
            check_user_without_password(&pair).await;
        }
        for (name, way) in CALLS {
            let ours = answer(servers[0], &tokens[0], name, *way).await;
            let mut theirs = answer(servers[1], &tokens[1], name, *way).await;
            if *name == "Election/Observe" && theirs == "Null" && ours.contains(NO_USER) {
                meet("refused-observer", pair.version());
                theirs = ours.clone();
            }
            // etcd determines its storage version some seconds after the start.
            let deadline = tokio::time::Instant::now() + TIMEOUT;
            while theirs.contains("blob") && !theirs.contains("version") {
                assert!(tokio::time::Instant::now() < deadline, "no version: {theirs}");
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                theirs = answer(servers[1], &tokens[1], name, *way).await;
            }
            let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
            if let Some(difference) = difference(&lines(&ours), &lines(&theirs)) {
                differences.push(format!("{name}, round {round}, user {user:?}:\n{difference}"));
            }
            covered.insert((*name).to_owned());
        }
        if round == 0 {
            // etcd derives the ID of a member from its URL and the current second. If the member of this
            // round is added again within that second, etcd reports the ID instead of the URL.
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        let authentication =
            if round == 0 { "without authentication" } else { "with authentication" };
        println!("{} calls {authentication}, user {user:?}: {covered:?}", covered.len());
        let missing: Vec<String> = methods().difference(&covered).cloned().collect();
        assert!(missing.is_empty(), "no call of {missing:?}: add them to CALLS");
    }
    assert!(differences.is_empty(), "the responses differ:\n{}", differences.join("\n"));
    assert_all_met("every_call_has_the_same_answer_as_in_etcd", pair.version());
}

/// The error must not show that a user exists.
async fn check_user_without_password(pair: &Pair) {
    let log_in = async |member: &Member, name: &str| {
        let body = format!(r#"{{"name":"{name}","password":"x"}}"#);
        call_as(&member.url, "", "auth/authenticate", &body).await
    };
    assert_eq!(log_in(&pair.driftless, "cert").await, log_in(&pair.driftless, "nobody").await);
    assert_ne!(log_in(&pair.etcd, "cert").await, log_in(&pair.etcd, "nobody").await);
    meet("user-without-password", pair.version());
}
