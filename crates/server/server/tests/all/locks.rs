//! `v3lockpb.Lock` over a socket.

use crate::local_backend::LocalBackend;
use crate::support::{Server, put_request, start, start_on, start_with};
use driftless::RequestError;
use driftless_etcd_api as pb;
use driftless_harness::{TIMEOUT, wait_until, with_stretched_times_async};
use driftless_kv::{Command, DeleteRangeRequest, PutRequest};
use driftless_server::{Backend, ConnectionLimits, Limits};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::{Code, Request, Status};

/// A call that waits for the lock `l`, for the client with this lease.
type Waiter = JoinHandle<Result<pb::LockResponse, Status>>;

fn lock_request(lease: i64) -> pb::LockRequest {
    pb::LockRequest { name: "l".into(), lease }
}

async fn lock(server: &Server, lease: i64) -> pb::LockResponse {
    server.locks().lock(lock_request(lease)).await.unwrap().into_inner()
}

async fn unlock(server: &Server, key: &str) -> i64 {
    let request = pb::UnlockRequest { key: key.to_owned().into() };
    server.locks().unlock(request).await.unwrap().into_inner().header.unwrap().revision
}

fn start_waiter(server: &Server, lease: i64) -> Waiter {
    let mut locks = server.locks();
    tokio::spawn(async move { Ok(locks.lock(lock_request(lease)).await?.into_inner()) })
}

async fn result(waiter: Waiter) -> Result<pb::LockResponse, Status> {
    timeout(TIMEOUT, waiter).await.expect("the call ends").unwrap()
}

fn assert_refused(result: Result<pb::LockResponse, Status>, code: Code, message: &str) {
    let status = result.expect_err(message);
    assert_eq!((status.code(), status.message()), (code, message));
}

#[tokio::test]
async fn a_lock_is_passed_on_in_the_order_of_the_calls() {
    let server = start().await;
    for lease in [7, 8, 0xff] {
        server.grant(lease, 600).await;
    }
    let first = lock(&server, 7).await;
    assert_eq!((&first.key[..], first.fencing_token), (&b"l/7"[..], 2));
    assert_eq!(first.header.unwrap().revision, 2);
    let second = start_waiter(&server, 0xff);
    server.keys_become("l/", &["l/7", "l/ff"]).await;
    let third = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/ff", "l/8"]).await;

    assert_eq!(unlock(&server, "l/7").await, 5);
    let second = result(second).await.unwrap();
    assert_eq!((&second.key[..], second.fencing_token), (&b"l/ff"[..], 3));
    assert!(!third.is_finished());
    unlock(&server, "l/ff").await;
    assert_eq!(result(third).await.unwrap().fencing_token, 4);
}

/// Another call with the lease of the holder is another thread of the same client.
#[tokio::test]
async fn the_holder_gets_its_lock_again() {
    let server = start().await;
    server.grant(7, 600).await;
    let first = lock(&server, 7).await;
    let again = lock(&server, 7).await;
    assert_eq!((again.key, again.fencing_token), (first.key, first.fencing_token));
    assert_eq!(server.keys("l/").await, ["l/7"]);
}

#[tokio::test]
async fn a_client_without_a_lease_gets_one() {
    let server = start().await;
    let key = lock(&server, 0).await.key;
    let lease = i64::from_str_radix(str::from_utf8(&key[2..]).unwrap(), 16).unwrap();
    let request = pb::LeaseTimeToLiveRequest { id: lease, keys: true };
    let left = server.leases().lease_time_to_live(request).await.unwrap().into_inner();
    assert_eq!((left.granted_ttl, left.keys), (60, vec![key]));
}

#[tokio::test]
async fn an_unknown_lease_is_refused_as_in_etcd() {
    let server = start().await;
    let refused = result(start_waiter(&server, 7)).await;
    assert_refused(refused, Code::Unknown, "etcdserver: requested lease not found");
    let refused = server.locks().unlock(pb::UnlockRequest::default()).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::Unknown, "etcdserver: key is not provided")
    );
}

#[test]
fn the_lock_of_an_expired_lease_goes_to_the_next_client() {
    with_stretched_times_async(async |stretch| {
        let election_timeout = Duration::from_millis(100);
        let limits = Limits { election_timeout, ..Limits::default() };
        let server = start_on(LocalBackend::new(), limits, ConnectionLimits::default()).await;
        server.grant(2, 600).await;
        server.grant(1, 1 + i64::from(stretch)).await;
        lock(&server, 1).await;
        assert_eq!(result(start_waiter(&server, 2)).await.unwrap().key, "l/2");
        assert_eq!(server.keys("l/").await, ["l/2"]);
    });
}

#[tokio::test]
async fn a_waiting_client_whose_lease_ends_is_refused_while_the_lock_is_held() {
    let server = start().await;
    for lease in 1..=3 {
        server.grant(lease, 600).await;
    }
    lock(&server, 1).await;
    let second = start_waiter(&server, 2);
    server.keys_become("l/", &["l/1", "l/2"]).await;
    let third = start_waiter(&server, 3);
    server.keys_become("l/", &["l/1", "l/2", "l/3"]).await;

    server.revoke(2).await;
    assert_refused(result(second).await, Code::Unknown, "mutex: session is expired");
    assert_eq!(server.keys("l/").await, ["l/1", "l/3"]);
    server.revoke(1).await;
    assert_eq!(result(third).await.unwrap().key, "l/3");
}

/// The key of a waiting client exists, but it is no longer attached to its lease.
#[tokio::test]
async fn a_key_without_the_lease_does_not_get_the_lock() {
    let server = start().await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    lock(&server, 7).await;
    let waiter = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    server.put("l/8", "").await;
    unlock(&server, "l/7").await;
    assert_refused(result(waiter).await, Code::Unknown, "mutex: session is expired");
}

/// The new key has a higher create revision, and so another fencing token.
#[tokio::test]
async fn a_key_that_was_created_again_has_another_place() {
    let server = start().await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    lock(&server, 7).await;
    let waiter = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    let delete = DeleteRangeRequest { key: "l/8".into(), ..DeleteRangeRequest::default() };
    let put = PutRequest { key: "l/8".into(), lease: 8, ..PutRequest::default() };
    server.backend.apply_now(&[Command::DeleteRange(delete), Command::Put(put)]);
    unlock(&server, "l/7").await;
    assert_refused(result(waiter).await, Code::Unknown, "mutex: session is expired");
    assert_eq!(server.keys("l/").await, ["l/8"]);
}

#[tokio::test]
async fn a_client_that_disconnects_or_runs_out_of_time_leaves_no_key() {
    let server = start().await;
    for lease in 7..=9 {
        server.grant(lease, 600).await;
    }
    lock(&server, 7).await;
    let disconnected = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    disconnected.abort();
    server.keys_become("l/", &["l/7"]).await;

    let mut request = Request::new(lock_request(9));
    request.set_timeout(Duration::from_millis(100));
    server.locks().lock(request).await.unwrap_err();
    server.keys_become("l/", &["l/7"]).await;
}

/// The key is written after the client has given up.
#[test]
fn a_client_that_runs_out_of_time_at_once_leaves_no_key() {
    with_stretched_times_async(async |stretch| {
        let server = start().await;
        server.grant(7, 600).await;
        server.backend.set_quorum_time(Duration::from_millis(300) * stretch);
        let mut request = Request::new(lock_request(7));
        request.set_timeout(Duration::from_millis(100) * stretch);
        server.locks().lock(request).await.unwrap_err();
        assert!(server.backend.most_waiting() > 0, "the call has ended before its proposal");
        server.backend.set_quorum_time(Duration::ZERO);
        wait_until("the key is written", || server.backend.reader().revision() >= 2).await;
        server.keys_become("l/", &[]).await;
    });
}

/// A client whose call was interrupted calls again. The end of the first call must not delete the key that
/// the second one uses.
#[tokio::test]
async fn a_repeated_call_keeps_its_place() {
    let server = start().await;
    for lease in 7..=9 {
        server.grant(lease, 600).await;
    }
    lock(&server, 7).await;
    let interrupted = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    let later = start_waiter(&server, 9);
    server.keys_become("l/", &["l/7", "l/8", "l/9"]).await;
    let repeated = start_waiter(&server, 8);
    let written_again = async {
        let key = crate::support::range_request("l/8", "");
        while server.kv().range(key.clone()).await.unwrap().into_inner().kvs[0].version < 2 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    written_again.await;
    interrupted.abort();
    let canceled = "grpc_server_handled_total{grpc_type=\"unary\",\
        grpc_service=\"v3lockpb.Lock\",grpc_method=\"Lock\",grpc_code=\"Canceled\"}";
    let is_canceled = async || (server.metric(canceled) == "1").then_some(());
    driftless_harness::eventually_async("the server ends the first call", is_canceled).await;
    // A deletion would be proposed before this command.
    server.grant(10, 600).await;
    unlock(&server, "l/7").await;
    assert_eq!(result(repeated).await.unwrap().fencing_token, 3);
    assert!(!later.is_finished());
}

/// Clients of etcd's package `concurrency` create the same keys with ordinary transactions.
#[tokio::test]
async fn clients_with_locks_of_their_own_share_the_queue() {
    let server = start().await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    let put = pb::PutRequest { lease: 7, ..put_request("l/7", "") };
    server.kv().put(put).await.unwrap();
    let waiter = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    server.delete("l/7", "").await;
    assert_eq!(result(waiter).await.unwrap().key, "l/8");
}

/// Each of many clients would otherwise read the queue again whenever the lock is passed on.
#[tokio::test]
async fn passing_a_lock_on_wakes_one_of_a_thousand_clients() {
    const WAITERS: i64 = 1_000;
    const PASSED_ON: i64 = 20;
    let server = start().await;
    for lease in 1..=WAITERS + 1 {
        server.grant(lease, 600).await;
    }
    lock(&server, 1).await;
    let mut waiters: Vec<Waiter> = Vec::new();
    for lease in 2..=WAITERS + 1 {
        waiters.push(start_waiter(&server, lease));
    }
    while server.metric("etcd_debugging_mvcc_watch_stream_total") != WAITERS.to_string() {
        sleep(Duration::from_millis(20)).await;
    }
    let before = server.backend.read_barriers();
    let mut key = "l/1".to_owned();
    for _ in 0..PASSED_ON {
        unlock(&server, &key).await;
        let at = async {
            loop {
                if let Some(at) = waiters.iter().position(JoinHandle::is_finished) {
                    return at;
                }
                sleep(Duration::from_millis(1)).await;
            }
        };
        let next = waiters.swap_remove(at.await);
        key = String::from_utf8(result(next).await.unwrap().key.to_vec()).unwrap();
    }
    assert_eq!(server.backend.read_barriers() - before, PASSED_ON as u64);
}

/// The leader fails while a client waits, and the first reads fail too.
#[tokio::test]
async fn waiting_survives_a_change_of_leader() {
    let server = start().await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    lock(&server, 7).await;
    let waiter = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    server.backend.set_leader(None);
    sleep(Duration::from_millis(50)).await;
    unlock(&server, "l/7").await;
    server.backend.refuse_next(RequestError::NoLeader);
    server.backend.refuse_next(RequestError::TimedOut);
    server.backend.set_leader(Some(crate::support::MEMBER));
    assert_eq!(result(waiter).await.unwrap().key, "l/8");
}

#[tokio::test]
async fn a_stopping_server_ends_waiting_calls() {
    let server = start_with(Limits::default(), ConnectionLimits::default()).await;
    server.grant(7, 600).await;
    server.grant(8, 600).await;
    lock(&server, 7).await;
    let waiter = start_waiter(&server, 8);
    server.keys_become("l/", &["l/7", "l/8"]).await;
    server.services.stop();
    assert_refused(result(waiter).await, Code::Unavailable, "etcdserver: server stopped");
    assert_eq!(server.keys("l/").await, ["l/7"]);
}

#[tokio::test]
async fn an_abandoned_call_that_joins_late_leaves_the_key_of_its_retry() {
    let server = start().await;
    server.grant(7, 600).await;
    server.backend.set_quorum_time(Duration::from_millis(1500));
    let abandoned = start_waiter(&server, 7);
    let is_proposed = async || (server.backend.most_waiting() == 1).then_some(());
    driftless_harness::eventually_async("the first call joins", is_proposed).await;
    abandoned.abort();
    server.backend.set_quorum_time(Duration::ZERO);
    lock(&server, 7).await;
    let key = async || {
        let response = server.kv().range(crate::support::range_request("l/7", "")).await;
        response.unwrap().into_inner().kvs.pop().expect("the owner keeps its key")
    };
    let has_joined = async || (key().await.version == 2).then_some(());
    driftless_harness::eventually_async("the late join is applied", has_joined).await;
    // A deletion would be proposed before this command.
    server.grant(10, 600).await;
    key().await;
}
