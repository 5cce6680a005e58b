//! Users, roles and permissions, compared through the gateway, where every field is visible.

use super::gateway::call_as;
use super::{Pair, assert_same};
use serde_json::Value;

/// User, path below `/v3/`, and request. Each starts with the state that the previous ones left.
/// Authentication is enabled by one of them. Keys are in base64: `YQ==` is `a`, `Yg==` is `b`.
const CALLS: &[(&str, &str, &str)] = &[
    ("", "auth/enable", "{}"),
    ("", "auth/user/add", r#"{"name":"root","password":"r"}"#),
    ("", "auth/enable", "{}"),
    ("", "auth/user/add", r#"{"name":"root","password":"r"}"#),
    ("", "auth/user/add", r#"{"password":"r"}"#),
    ("", "auth/user/add", r#"{"name":"alice","password":"a"}"#),
    ("", "auth/user/add", r#"{"name":"cert","options":{"no_password":true}}"#),
    ("", "auth/role/add", r#"{"name":"root"}"#),
    ("", "auth/role/add", r#"{"name":"r"}"#),
    ("", "auth/role/add", r#"{"name":"r"}"#),
    ("", "auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("", "auth/user/grant", r#"{"user":"alice","role":"r"}"#),
    ("", "auth/user/grant", r#"{"user":"alice","role":"r"}"#),
    ("", "auth/user/grant", r#"{"user":"alice","role":"none"}"#),
    ("", "auth/user/grant", r#"{"user":"nobody","role":"r"}"#),
    ("", "auth/user/revoke", r#"{"name":"alice","role":"none"}"#),
    ("", "auth/role/grant", r#"{"name":"r","perm":{"permType":"READWRITE","key":"YQ=="}}"#),
    ("", "auth/role/grant", r#"{"name":"r","perm":{"key":"Yg==","range_end":"ZA=="}}"#),
    (
        "",
        "auth/role/grant",
        r#"{"name":"r","perm":{"permType":"WRITE","key":"ZA==","range_end":"Zg=="}}"#,
    ),
    ("", "auth/role/grant", r#"{"name":"none","perm":{"key":"Yg=="}}"#),
    ("", "auth/role/revoke", r#"{"role":"r","key":"Yg=="}"#),
    ("", "auth/role/get", r#"{"role":"r"}"#),
    ("", "auth/role/get", r#"{"role":"root"}"#),
    ("", "auth/role/get", r#"{"role":"none"}"#),
    ("", "auth/role/list", "{}"),
    ("", "auth/user/list", "{}"),
    ("", "auth/user/get", r#"{"name":"alice"}"#),
    ("", "auth/user/get", r#"{"name":"nobody"}"#),
    ("", "auth/user/delete", r#"{"name":"nobody"}"#),
    ("", "auth/user/changepw", r#"{"name":"nobody","password":"x"}"#),
    ("", "kv/put", r#"{"key":"YQ==","value":"MQ=="}"#),
    ("", "kv/put", r#"{"key":"ZA==","value":"MQ=="}"#),
    ("", "auth/enable", "{}"),
    ("", "auth/authenticate", r#"{"name":"alice","password":"x"}"#),
    ("", "auth/authenticate", r#"{"name":"nobody","password":"x"}"#),
    ("", "kv/range", r#"{"key":"YQ=="}"#),
    ("", "kv/put", r#"{"key":"YQ=="}"#),
    ("", "auth/user/list", "{}"),
    ("", "auth/user/add", r#"{"name":"eve","password":"e"}"#),
    ("", "maintenance/hash", "{}"),
    ("", "cluster/member/add", r#"{"peerURLs":["http://127.0.0.1:1"]}"#),
    ("?", "kv/range", r#"{"key":"YQ=="}"#),
    ("alice", "kv/range", r#"{"key":"YQ=="}"#),
    ("alice", "kv/range", r#"{"key":"YQ==","range_end":"Yg=="}"#),
    ("alice", "kv/range", r#"{"key":"YQ==","range_end":"AA=="}"#),
    ("alice", "kv/range", r#"{"key":"Yg==","range_end":"ZA=="}"#),
    ("alice", "kv/range", r#"{"key":"ZA=="}"#),
    ("alice", "kv/put", r#"{"key":"ZA==","value":"Mg=="}"#),
    ("alice", "kv/put", r#"{"key":"ZA==","value":"Mg==","prev_kv":true}"#),
    ("alice", "kv/deleterange", r#"{"key":"YQ=="}"#),
    ("alice", "kv/deleterange", r#"{"key":"ZA==","range_end":"Zw=="}"#),
    ("alice", "kv/txn", r#"{"compare":[{"key":"ZA==","version":"0"}]}"#),
    (
        "alice",
        "kv/txn",
        r#"{"success":[{"request_txn":{"failure":[{"request_range":{"key":"ZA=="}}]}}]}"#,
    ),
    ("alice", "kv/txn", r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#),
    ("alice", "auth/user/get", r#"{"name":"alice"}"#),
    ("alice", "auth/user/get", r#"{"name":"root"}"#),
    ("alice", "auth/role/get", r#"{"role":"r"}"#),
    ("alice", "auth/role/get", r#"{"role":"root"}"#),
    ("alice", "auth/user/list", "{}"),
    ("alice", "maintenance/hashkv", "{}"),
    ("root", "auth/user/delete", r#"{"name":"root"}"#),
    ("root", "auth/user/revoke", r#"{"name":"root","role":"root"}"#),
    ("root", "auth/role/delete", r#"{"role":"root"}"#),
    ("root", "auth/role/delete", r#"{"role":"r"}"#),
    ("root", "auth/user/get", r#"{"name":"alice"}"#),
    ("root", "kv/range", r#"{"key":"AA==","range_end":"AA=="}"#),
    ("alice", "kv/range", r#"{"key":"YQ=="}"#),
    ("root", "auth/disable", "{}"),
    ("", "kv/range", r#"{"key":"YQ=="}"#),
];

/// The token of a user whose password is its first letter. `?` has an invalid one.
pub(super) async fn token(url: &str, user: &str) -> String {
    if user.is_empty() || user == "?" {
        return user.to_owned();
    }
    let request = format!(r#"{{"name":"{user}","password":"{}"}}"#, &user[..1]);
    let (_, answer) = call_as(url, "", "auth/authenticate", &request).await;
    let token = answer.get("token").and_then(Value::as_str);
    token.unwrap_or_else(|| panic!("{user}: {answer}")).to_owned()
}

#[tokio::test]
async fn users_have_the_same_permissions_as_in_etcd() {
    let Some(pair) = Pair::start_since((3, 7)).await else { return };
    for (user, path, body) in CALLS {
        let mut answers = Vec::new();
        for url in [&pair.driftless.url, &pair.etcd.url] {
            answers.push(call_as(url, &token(url, user).await, path, body).await);
        }
        assert_same(&answers[0], &answers[1], &(user, path, body));
    }
    println!("{} requests", CALLS.len());
}
