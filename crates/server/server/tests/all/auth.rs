//! Authentication over a socket. The rules for keys are tested in `driftless-kv`.

use crate::support::{
    Server, put_request, range_request, start, start_on, start_with, watch_request,
};
use driftless_etcd_api::client::{
    AuthClient, ClientChannel, ClusterClient, KvClient, LeaseClient, Login, MaintenanceClient,
    WatchClient,
};
use driftless_etcd_api::{self as pb, PermissionType, watch_request::RequestUnion};
use driftless_harness::{TIMEOUT, with_stretched_times_async};
use driftless_kv::Command;
use driftless_kv::auth::{AuthCommand, TokenKey};
use driftless_server::grpc::{Kind, METHODS};
use driftless_server::{
    AuthOptions, ClientPort, ConnectionLimits, Encryption, Limits, serve_connections,
};
use driftless_tls::testing::Authority;
use driftless_tls::{Tls, TlsOptions};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

const NO_USER: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";

pub fn limits() -> Limits {
    let auth = AuthOptions { bcrypt_cost: 4, ..AuthOptions::default() };
    Limits { auth, ..Limits::default() }
}

fn permission(role: &str, key: &str, range_end: &str) -> pb::AuthRoleGrantPermissionRequest {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    let perm_type = PermissionType::Readwrite as i32;
    let perm = Some(pb::Permission { perm_type, key, range_end });
    pb::AuthRoleGrantPermissionRequest { name: role.into(), perm }
}

fn user(name: &str) -> pb::AuthUserAddRequest {
    let password = format!("{name}'s password");
    pb::AuthUserAddRequest { name: name.into(), password, ..Default::default() }
}

fn grant(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() }
}

async fn log_in(server: &Server, name: &str) -> ClientChannel {
    let password = format!("{name}'s password");
    let request = pb::AuthenticateRequest { name: name.into(), password };
    let response = AuthClient::new(server.channel.clone()).authenticate(request).await.unwrap();
    let token = response.into_inner().token.parse().unwrap();
    ClientChannel::new(server.channel.clone(), Login::Token(token))
}

/// Enables authentication. The user `alice` may read and write the keys from `a` to `b`.
pub async fn enable(server: &Server) -> AuthClient {
    let mut auth = AuthClient::new(server.channel.clone());
    for name in ["root", "alice"] {
        auth.user_add(user(name)).await.unwrap();
        auth.role_add(pb::AuthRoleAddRequest { name: name.into() }).await.unwrap();
        auth.user_grant_role(grant(name, name)).await.unwrap();
    }
    auth.role_grant_permission(permission("alice", "a", "b")).await.unwrap();
    auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
    AuthClient::new(log_in(server, "root").await)
}

fn refusal<T: std::fmt::Debug>(result: Result<T, Status>) -> String {
    result.expect_err("a refusal").message().to_owned()
}

#[tokio::test]
async fn no_password_matches_after_a_change_to_none() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let mut root = enable(&server).await;
    let change = pb::AuthUserChangePasswordRequest { name: "alice".into(), ..Default::default() };
    root.user_change_password(change.clone()).await.unwrap();
    for password in ["", "alice's password"] {
        let login = pb::AuthenticateRequest { name: "alice".into(), password: password.into() };
        assert!(refusal(root.authenticate(login).await).contains("authentication failed"));
    }
    let password = "alice's password".to_owned();
    root.user_change_password(pb::AuthUserChangePasswordRequest { password, ..change })
        .await
        .unwrap();
    log_in(&server, "alice").await;
}

#[tokio::test]
async fn a_name_that_no_snapshot_could_hold_is_refused() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let mut auth = AuthClient::new(server.channel.clone());
    let name = "n".repeat((32 << 10) + 1);
    let added = auth.user_add(pb::AuthUserAddRequest { name: name.clone(), ..user("a") }).await;
    assert!(refusal(added).contains("at most 32768 bytes"));
    let added = auth.role_add(pb::AuthRoleAddRequest { name: name.clone() }).await;
    assert!(refusal(added).contains("at most 32768 bytes"));
    auth.role_add(pb::AuthRoleAddRequest { name: name[1..].to_owned() }).await.unwrap();
}

#[tokio::test]
async fn users_have_the_permissions_of_their_roles() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let mut root = enable(&server).await;
    assert_eq!(refusal(server.kv().put(put_request("a", "1")).await), NO_USER);
    let mut alice = KvClient::new(log_in(&server, "alice").await);
    alice.put(put_request("a", "1")).await.unwrap();
    assert_eq!(alice.range(range_request("a", "b")).await.unwrap().into_inner().count, 1);
    for (key, range_end) in [("b", ""), ("a", "c"), ("a", "\0")] {
        let refused = alice.range(range_request(key, range_end)).await;
        assert_eq!(refusal(refused), DENIED);
        let stream = alice.range_stream(range_request(key, range_end)).await;
        assert_eq!(refusal(stream.unwrap().into_inner().message().await), DENIED);
    }

    let status = root.auth_status(pb::AuthStatusRequest {}).await.unwrap().into_inner();
    assert!(status.enabled && status.auth_revision == 8, "{status:?}");
    let own = pb::AuthUserGetRequest { name: "alice".into() };
    let mut auth = AuthClient::new(log_in(&server, "alice").await);
    assert_eq!(auth.user_get(own).await.unwrap().into_inner().roles, ["alice"]);
    let other = pb::AuthUserGetRequest { name: "root".into() };
    assert_eq!(refusal(auth.user_get(other).await), DENIED);
    assert_eq!(refusal(auth.user_add(user("bob")).await), DENIED);

    // It deletes the history of all keys.
    let compaction = pb::CompactionRequest { revision: 1, physical: false };
    assert_eq!(refusal(alice.compact(compaction).await), DENIED);
    KvClient::new(log_in(&server, "root").await).compact(compaction).await.unwrap();

    root.auth_disable(pb::AuthDisableRequest {}).await.unwrap();
    server.kv().put(put_request("b", "1")).await.unwrap();
    // Clients continue to send their tokens.
    for _ in 0..2 {
        alice.range(range_request("b", "")).await.unwrap();
    }
}

#[tokio::test]
async fn wrong_credentials_have_etcds_errors() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let mut auth = AuthClient::new(server.channel.clone());
    let request = |name: &str, password: &str| pb::AuthenticateRequest {
        name: name.into(),
        password: password.into(),
    };
    let early = auth.authenticate(request("root", "x")).await.unwrap_err();
    let not_enabled = "etcdserver: authentication is not enabled";
    assert_eq!((early.code(), early.message()), (Code::FailedPrecondition, not_enabled));
    enable(&server).await;
    for (name, password) in [("root", "x"), ("nobody", "x"), ("", "")] {
        let refused = auth.authenticate(request(name, password)).await.unwrap_err();
        let text = "etcdserver: authentication failed, invalid user ID or password";
        assert_eq!((refused.code(), refused.message()), (Code::InvalidArgument, text));
    }
    let login = Login::Token("invalid".parse().unwrap());
    let mut kv = KvClient::new(ClientChannel::new(server.channel.clone(), login));
    let refused = kv.range(range_request("a", "")).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unauthenticated, INVALID_TOKEN));
}

/// Every method is called without a user. New methods are included automatically.
#[tokio::test]
async fn no_call_without_a_user_succeeds() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    enable(&server).await;
    let open = ["AuthStatus", "Check"];
    for method in METHODS.iter().filter(|method| method.kind() == Kind::Unary) {
        let mut grpc = tonic::client::Grpc::new(server.channel.clone());
        grpc.ready().await.unwrap();
        let path = format!("/{}/{}", method.service(), method.name()).parse().unwrap();
        let codec = tonic_prost::ProstCodec::<(), ()>::default();
        let answer = grpc.unary(tonic::Request::new(()), path, codec).await;
        let name = method.name();
        assert_eq!(answer.is_ok(), open.contains(&name), "{name}: {answer:?}");
    }
}

#[tokio::test]
async fn a_token_is_valid_on_all_members_until_the_password_changes() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let follower = start_on(server.backend.follower(), limits(), ConnectionLimits::default()).await;
    enable(&server).await;
    let mut auth = AuthClient::new(log_in(&server, "root").await);
    let request =
        pb::AuthenticateRequest { name: "alice".into(), password: "alice's password".into() };
    let token = auth.authenticate(request).await.unwrap().into_inner().token.parse().unwrap();
    let mut there =
        KvClient::new(ClientChannel::new(follower.channel.clone(), Login::Token(token)));
    there.put(put_request("a", "1")).await.unwrap();
    // The token ends with the password.
    let (name, password) = ("alice".to_owned(), "new".to_owned());
    let change = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
    auth.user_change_password(change).await.unwrap();
    let refused = refusal(there.put(put_request("a", "2")).await);
    assert_eq!(refused, INVALID_TOKEN);
}

async fn next(responses: &mut tonic::Streaming<pb::WatchResponse>) -> pb::WatchResponse {
    let next = tokio::time::timeout(TIMEOUT, responses.message());
    next.await.expect("a response").unwrap().expect("an open stream")
}

#[test]
fn an_open_watch_stream_outlasts_the_ttl_of_its_token_but_not_the_password() {
    with_stretched_times_async(async |stretch| {
        let mut limits = limits();
        limits.auth.tokens =
            driftless_server::TokenType::Simple { ttl: Duration::from_secs(1) * stretch };
        let server = start_with(limits, ConnectionLimits::default()).await;
        enable(&server).await;
        let alice = log_in(&server, "alice").await;
        let (requests, receiver) = mpsc::channel(8);
        let mut client = WatchClient::new(alice.clone());
        let mut responses = client.watch(ReceiverStream::new(receiver)).await.unwrap().into_inner();
        let mut is_accepted = async |key: &str| {
            let request_union = Some(RequestUnion::CreateRequest(watch_request(key, "")));
            requests.send(pb::WatchRequest { request_union }).await.unwrap();
            loop {
                let response = next(&mut responses).await;
                if response.created {
                    return !response.canceled;
                }
            }
        };
        assert!(is_accepted("a").await);
        // A call would extend the token.
        tokio::time::sleep(Duration::from_millis(2_100) * stretch).await;
        assert_eq!(
            refusal(KvClient::new(alice).range(range_request("a", "")).await),
            INVALID_TOKEN
        );
        assert!(is_accepted("a").await);
        assert!(!is_accepted("b").await);
        let change =
            pb::AuthUserChangePasswordRequest { name: "alice".into(), ..Default::default() };
        AuthClient::new(log_in(&server, "root").await).user_change_password(change).await.unwrap();
        assert!(!is_accepted("a").await);
    });
}

#[tokio::test]
async fn a_watch_ends_with_the_permission() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    let mut root = enable(&server).await;
    let alice = log_in(&server, "alice").await;
    let (requests, receiver) = mpsc::channel(8);
    let mut client = WatchClient::new(alice.clone());
    let mut responses = client.watch(ReceiverStream::new(receiver)).await.unwrap().into_inner();
    let create = async |key: &str, range_end: &str| {
        let request_union = Some(RequestUnion::CreateRequest(watch_request(key, range_end)));
        requests.send(pb::WatchRequest { request_union }).await.unwrap();
    };
    for (key, range_end) in [("a", "c"), ("a", "\0"), ("", "\0"), ("b", "")] {
        create(key, range_end).await;
        let refused = next(&mut responses).await;
        assert!(refused.created && refused.canceled && refused.watch_id == -1, "{refused:?}");
        assert_eq!(
            refused.cancel_reason,
            format!("rpc error: code = PermissionDenied desc = {DENIED}")
        );
    }
    create("a", "b").await;
    assert!(next(&mut responses).await.created);
    let mut kv = KvClient::new(alice);
    kv.put(put_request("a", "1")).await.unwrap();
    assert_eq!(next(&mut responses).await.events.len(), 1);

    let revoke = pb::AuthRoleRevokePermissionRequest {
        role: "alice".into(),
        key: "a".into(),
        range_end: "b".into(),
    };
    root.role_revoke_permission(revoke).await.unwrap();
    let mut kv = KvClient::new(log_in(&server, "root").await);
    kv.put(put_request("a", "secret")).await.unwrap();
    let ended = next(&mut responses).await;
    assert!(ended.canceled && ended.events.is_empty(), "{ended:?}");
}

#[tokio::test]
async fn leases_do_not_show_keys_of_others() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    enable(&server).await;
    let (alice, root) = (log_in(&server, "alice").await, log_in(&server, "root").await);
    let mut leases = LeaseClient::new(alice.clone());
    leases.lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 60 }).await.unwrap();
    let secret = pb::PutRequest { lease: 7, ..put_request("secret", "1") };
    KvClient::new(root).put(secret).await.unwrap();
    let left = |keys| pb::LeaseTimeToLiveRequest { id: 7, keys };
    assert_eq!(refusal(leases.lease_time_to_live(left(true)).await), DENIED);
    assert!(leases.lease_time_to_live(left(false)).await.is_ok());
    assert_eq!(refusal(leases.lease_leases(pb::LeaseLeasesRequest {}).await), DENIED);
    assert_eq!(refusal(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await), DENIED);
    // Clients renew all their leases on one stream. Those before the refused one are renewed.
    leases.lease_grant(pb::LeaseGrantRequest { id: 8, ttl: 60 }).await.unwrap();
    let renewals = [8, 7, 8].map(|id| pb::LeaseKeepAliveRequest { id });
    let renewed = leases.lease_keep_alive(tokio_stream::iter(renewals)).await;
    let mut renewed = renewed.unwrap().into_inner();
    let first = renewed.message().await.unwrap().unwrap();
    assert_eq!((first.id, first.ttl), (8, 60));
    assert_eq!(refusal(renewed.message().await), DENIED);
}

#[tokio::test]
async fn the_parent_process_sees_the_members_without_a_user() {
    let server = start_with(limits(), ConnectionLimits::default()).await;
    enable(&server).await;
    let channel = |token: &str| {
        let login = Login::Token(token.parse().unwrap());
        ClientChannel::new(server.channel.clone(), login)
    };
    let status = async |token| {
        MaintenanceClient::new(channel(token)).status(pb::StatusRequest {}).await.map(drop)
    };
    assert_eq!(refusal(status("secret").await), INVALID_TOKEN);
    let token = &server.services.limits().auth.parent_token;
    token.set("secret");
    token.set("another");
    assert!(status("secret").await.is_ok());
    let members = pb::MemberListRequest { linearizable: true };
    assert!(ClusterClient::new(channel("secret")).member_list(members).await.is_ok());
    for wrong in ["another", "secre", "secret2"] {
        assert_eq!(refusal(status(wrong).await), INVALID_TOKEN, "{wrong}");
    }
    // It has no access to keys or users.
    let mut kv = KvClient::new(channel("secret"));
    assert_eq!(refusal(kv.range(range_request("a", "")).await), INVALID_TOKEN);
    assert_eq!(refusal(kv.put(put_request("a", "1")).await), INVALID_TOKEN);
    let mut auth = AuthClient::new(channel("secret"));
    assert_eq!(refusal(auth.user_list(pb::AuthUserListRequest {}).await), INVALID_TOKEN);
}

#[tokio::test]
async fn users_and_roles_need_members_that_support_them() {
    let server = start().await;
    server.backend.agree_on_store(1);
    let refused = AuthClient::new(server.channel.clone()).user_add(user("root")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert!(refused.message().contains("all members run this version"), "{refused:?}");
}

#[tokio::test]
async fn the_common_name_of_a_certificate_is_a_user() {
    let auth = AuthOptions { certificate_users: true, ..limits().auth };
    let server = start_with(Limits { auth, ..limits() }, ConnectionLimits::default()).await;
    enable(&server).await;
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(directory.path());
    let tls = |name, hosts: &[&str]| {
        let issued = authority.issue(name, hosts);
        let mut options =
            TlsOptions::mutual(issued.certificate, issued.key, authority.certificate());
        options.application_protocols = vec!["h2"];
        Tls::load(options).unwrap()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let encryption = Encryption::Required(tls("server", &["127.0.0.1"]));
    let port = ClientPort { listener: listener.into(), encryption };
    let (_stop, stopped) = watch::channel(false);
    let (limits, slots) = (ConnectionLimits::default(), Arc::new(Semaphore::new(10)));
    tokio::spawn(serve_connections(port, server.services.clone(), limits, slots, stopped));
    for (name, expected) in [("alice", None), ("nobody", Some(DENIED))] {
        let client = tls(name, &[]);
        let connector = tower::service_fn(move |_| {
            let client = client.clone();
            async move {
                let stream = TcpStream::connect(address).await?;
                let stream = client.connect(stream, "127.0.0.1:1").await?;
                Ok::<_, std::io::Error>(hyper_util::rt::TokioIo::new(stream))
            }
        });
        let endpoint = tonic::transport::Endpoint::from_static("http://x");
        let channel = endpoint.connect_with_connector(connector).await.unwrap();
        let mut kv = KvClient::new(channel);
        let put = kv.put(put_request("a", "1")).await;
        assert_eq!(put.err().as_ref().map(Status::message), expected, "{name}");
        // The certificate of a gateway does not count for its clients.
        let mut forwarded = tonic::Request::new(put_request("a", "1"));
        forwarded.metadata_mut().insert("grpcgateway-accept", "*/*".parse().unwrap());
        assert_eq!(refusal(kv.put(forwarded).await), NO_USER);
    }
}

/// Authentication is enabled after these calls were admitted, and before they are answered.
#[tokio::test]
async fn permissions_are_checked_in_the_state_of_the_answer() {
    for call in ["snapshot", "members", "compact", "time to live"] {
        let server = start_with(limits(), ConnectionLimits::default()).await;
        let mut root = enable(&server).await;
        root.auth_disable(pb::AuthDisableRequest {}).await.unwrap();
        server.put("k", "v").await;
        let token_key = TokenKey([7; 32]);
        server.backend.lag_behind([Command::Auth(AuthCommand::Enable { token_key })]);
        let refused = match call {
            "snapshot" => {
                let stream = server.maintenance().snapshot(pb::SnapshotRequest {}).await;
                refusal(async { stream?.into_inner().message().await }.await)
            }
            "members" => {
                let request = pb::MemberListRequest { linearizable: true };
                refusal(server.cluster().member_list(request).await)
            }
            "compact" => {
                let request = pb::CompactionRequest { revision: 2, physical: false };
                refusal(server.kv().compact(request).await)
            }
            _ => {
                let request = pb::LeaseTimeToLiveRequest { id: 1, keys: false };
                refusal(server.leases().lease_time_to_live(request).await)
            }
        };
        assert_eq!(refused, NO_USER, "{call}");
    }
}
