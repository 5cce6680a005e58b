//! `etcdserverpb.Lease` over a socket. The lessor itself is tested in `driftless-kv`.

use crate::local_backend::LocalBackend;
use crate::support::{Server, put_request, range_request, start, start_on};
use driftless_etcd_api::{self as pb, client::LeaseClient};
use driftless_harness::{wait_until, with_stretched_times_async};
use driftless_kv::Command;
use driftless_kv::lease::{Checkpoint, GrantId, LeaseCommand};
use driftless_server::{Backend, ConnectionLimits, Limits};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

/// A server whose leases can have a TTL of one second.
async fn start_short() -> Server {
    start_short_on(LocalBackend::new()).await
}

async fn start_short_on(backend: LocalBackend) -> Server {
    let election_timeout = Duration::from_millis(100);
    let limits = Limits { election_timeout, ..Limits::default() };
    start_on(backend, limits, ConnectionLimits::default()).await
}

/// A server whose requests wait for a slow quorum.
async fn start_patient() -> Server {
    let limits = Limits { request_timeout: Duration::from_secs(3600), ..Limits::default() };
    start_on(LocalBackend::new(), limits, ConnectionLimits::default()).await
}

async fn attach(server: &Server, key: &str, lease: i64) {
    server.kv().put(pb::PutRequest { lease, ..put_request(key, "v") }).await.unwrap();
}

async fn time_to_live(server: &Server, id: i64) -> pb::LeaseTimeToLiveResponse {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    server.leases().lease_time_to_live(request).await.unwrap().into_inner()
}

async fn exists(server: &Server, key: &str) -> bool {
    server.kv().range(range_request(key, "")).await.unwrap().into_inner().count > 0
}

/// The client side of a stream of renewals.
struct KeepAlive {
    requests: mpsc::Sender<pb::LeaseKeepAliveRequest>,
    responses: Streaming<pb::LeaseKeepAliveResponse>,
}

impl KeepAlive {
    async fn open(mut client: LeaseClient) -> Self {
        let (requests, receiver) = mpsc::channel(2_000);
        let responses = client.lease_keep_alive(ReceiverStream::new(receiver)).await.unwrap();
        Self { requests, responses: responses.into_inner() }
    }

    /// Renews a lease and returns its TTL.
    async fn renew(&mut self, id: i64) -> i64 {
        self.requests.send(pb::LeaseKeepAliveRequest { id }).await.unwrap();
        let response = self.responses.message().await.unwrap().expect("an open stream");
        assert_eq!(response.id, id);
        response.ttl
    }
}

#[tokio::test]
async fn a_lease_is_granted_listed_and_revoked() {
    let server = start().await;
    let began = Instant::now();
    let granted = server.grant(7, 60).await;
    assert_eq!((granted.id, granted.ttl, granted.header.unwrap().revision), (7, 60, 1));
    let chosen = server.grant(0, -5).await;
    assert!(chosen.id > 0 && chosen.ttl == 2, "{chosen:?}");
    attach(&server, "b", 7).await;
    attach(&server, "a", 7).await;

    let left = time_to_live(&server, 7).await;
    let least = 58 - began.elapsed().as_secs() as i64;
    assert!((least..=60).contains(&left.ttl) && left.granted_ttl == 60, "{left:?}");
    assert_eq!(left.keys, ["a", "b"]);
    let listed = server.leases().lease_leases(pb::LeaseLeasesRequest {}).await.unwrap();
    let ids: Vec<i64> = listed.into_inner().leases.iter().map(|lease| lease.id).collect();
    let may_have_ended = began.elapsed() >= Duration::from_secs(2);
    assert!(ids == [7, chosen.id] || (may_have_ended && ids == [7]), "{ids:?}");

    let revoked = server.leases().lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await.unwrap();
    assert_eq!(revoked.into_inner().header.unwrap().revision, 4);
    assert!(!exists(&server, "a").await);
    let missing = time_to_live(&server, 7).await;
    assert_eq!((missing.id, missing.ttl, missing.granted_ttl), (7, -1, 0));
    let metric = |name: &str| server.metric(&format!("etcd_debugging_{name}_total"));
    assert_eq!(metric("lease_granted"), "2");
    assert!(metric("lease_revoked") == "1" || began.elapsed() >= Duration::from_secs(2));
}

#[tokio::test]
async fn errors_have_etcds_codes_and_texts() {
    let server = start().await;
    server.grant(7, 60).await;
    let refused = |result: Result<(), tonic::Status>, code, text: &str| {
        let status = result.expect_err(text);
        assert_eq!((status.code(), status.message()), (code, text));
    };
    let mut leases = server.leases();
    let again = leases.lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 1 }).await.map(drop);
    refused(again, Code::FailedPrecondition, "etcdserver: lease already exists");
    let long = pb::LeaseGrantRequest { id: 8, ttl: 9_000_000_001 };
    let long = leases.lease_grant(long).await.map(drop);
    refused(long, Code::OutOfRange, "etcdserver: too large lease TTL");
    let missing = leases.lease_revoke(pb::LeaseRevokeRequest { id: 9 }).await.map(drop);
    refused(missing, Code::NotFound, "etcdserver: requested lease not found");
}

#[tokio::test]
async fn leases_need_members_that_support_them() {
    let server = start().await;
    server.backend.agree_on_store(0);
    let refused = server.leases().lease_grant(pb::LeaseGrantRequest { id: 7, ttl: 1 }).await;
    let status = refused.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("all members run this version"), "{status:?}");
    // The members of a new cluster agree soon after its first requests.
    let backend = server.backend.clone();
    let agreeing = async move {
        sleep(Duration::from_millis(100)).await;
        backend.agree_on_store(1);
    };
    tokio::join!(agreeing, server.grant(7, 1));
}

/// The leases are renewed at the leader and at another member.
#[test]
fn a_lease_lasts_while_it_is_renewed_and_for_its_ttl_afterwards() {
    with_stretched_times_async(async |stretch| {
        let ttl = i64::from(stretch);
        let server = start_short().await;
        let follower = start_short_on(server.backend.follower()).await;
        for id in 1..=3 {
            server.grant(id, ttl).await;
            attach(&server, &id.to_string(), id).await;
        }
        let granted = Instant::now();
        let mut here = KeepAlive::open(server.leases()).await;
        let mut there = KeepAlive::open(follower.leases()).await;
        let mut renewed = Instant::now();
        while granted.elapsed() < Duration::from_millis(2_500) * stretch {
            renewed = Instant::now();
            assert_eq!((here.renew(1).await, there.renew(2).await), (ttl, ttl));
            assert_eq!(time_to_live(&follower, 2).await.granted_ttl, ttl);
            sleep(Duration::from_millis(100)).await;
        }
        assert!(exists(&server, "1").await && exists(&server, "2").await);
        assert!(!exists(&server, "3").await, "it was never renewed");
        assert_eq!((here.renew(3).await, there.renew(3).await), (0, 0));

        driftless_harness::eventually_async("both leases end", async || {
            (!exists(&server, "1").await && !exists(&server, "2").await).then_some(())
        })
        .await;
        assert!(renewed.elapsed() >= Duration::from_secs(1) * stretch, "{:?}", renewed.elapsed());
        assert_eq!(server.metric("etcd_debugging_server_lease_expired_total"), "3");
        let renewals: u64 = server.metric("etcd_debugging_lease_renewed_total").parse().unwrap();
        assert!(renewals > 10, "{renewals}");
    });
}

/// A quorum needs half a second for each command.
#[tokio::test]
async fn many_leases_end_without_waiting_for_each_command() {
    let server = start_short().await;
    let grant = |id| Command::Lease(LeaseCommand::Grant { id, ttl: 1 });
    server.backend.apply_now(&(1..=5_000).map(grant).collect::<Vec<_>>());
    server.backend.set_quorum_time(Duration::from_millis(500));
    wait_until("all leases end", || !server.backend.reader().has_leases()).await;
    let at_once = server.backend.most_waiting();
    assert!(at_once > 1, "{at_once}");
    assert_eq!(server.metric("etcd_debugging_server_lease_expired_total"), "5000");
}

/// The lease would end while the leader confirms that it still leads.
#[test]
fn a_renewal_counts_from_its_arrival() {
    with_stretched_times_async(async |stretch| {
        let ttl = 2 * i64::from(stretch);
        let server = start_patient().await;
        server.grant(7, ttl).await;
        let mut stream = KeepAlive::open(server.leases()).await;
        assert_eq!(stream.renew(7).await, ttl);
        sleep(Duration::from_secs(1) * stretch).await;
        server.backend.set_quorum_time(Duration::from_millis(1_500) * stretch);
        assert_eq!(stream.renew(7).await, ttl);
    });
}

/// The renewal waits for the command that removes the recorded expiry of the lease.
#[test]
fn the_ttl_of_a_renewal_does_not_include_the_wait_for_a_command() {
    with_stretched_times_async(async |stretch| {
        let ttl = 10 * i64::from(stretch);
        let server = start_patient().await;
        let records = vec![(GrantId { id: 7, number: 1 }, Some(10_000 * u64::from(stretch)))];
        let of_earlier_leader = [
            LeaseCommand::TakeOver { term: 1 },
            LeaseCommand::Grant { id: 7, ttl },
            LeaseCommand::Checkpoint(Checkpoint { term: 1, clock_ms: 1, records }),
        ];
        server.backend.apply_now(&of_earlier_leader.map(Command::Lease));
        assert_eq!(time_to_live(&server, 7).await.granted_ttl, ttl);
        assert!(server.backend.reader().lease(7).unwrap().expiry_ms.is_some());
        server.backend.set_quorum_time(Duration::from_secs(1) * stretch);
        let mut stream = KeepAlive::open(server.leases()).await;
        assert_eq!(stream.renew(7).await, ttl);
        assert_eq!(server.backend.reader().lease(7).unwrap().expiry_ms, None);
        server.backend.set_quorum_time(Duration::ZERO);
        let left = time_to_live(&server, 7).await.ttl;
        assert!(left >= ttl * 8 / 10, "{left}");
    });
}

/// This member does not know yet that another one leads.
#[test]
fn a_replaced_lessor_confirms_no_renewal() {
    with_stretched_times_async(async |stretch| {
        let request_timeout = Duration::from_secs(1) * stretch;
        let limits = Limits { request_timeout, ..Limits::default() };
        let server = start_on(LocalBackend::new(), limits, ConnectionLimits::default()).await;
        server.grant(7, 60).await;
        let mut stream = KeepAlive::open(server.leases()).await;
        assert_eq!(stream.renew(7).await, 60);
        server.backend.apply_now(&[Command::Lease(LeaseCommand::TakeOver { term: 9 })]);
        stream.requests.send(pb::LeaseKeepAliveRequest { id: 7 }).await.unwrap();
        assert_eq!(stream.responses.message().await.unwrap_err().code(), Code::Unavailable);
    });
}

#[tokio::test]
async fn many_renewals_are_answered_in_order() {
    let server = start().await;
    for id in 1..=100 {
        server.grant(id, 100 + id).await;
    }
    let mut stream = KeepAlive::open(server.leases()).await;
    for id in 0..=1_500 {
        stream.requests.send(pb::LeaseKeepAliveRequest { id: id % 101 }).await.unwrap();
    }
    drop(stream.requests);
    for id in 0..=1_500 {
        let response = stream.responses.message().await.unwrap().expect("an answer for each");
        let ttl = if id % 101 == 0 { 0 } else { 100 + id % 101 };
        assert_eq!((response.id, response.ttl), (id % 101, ttl));
    }
    assert_eq!(stream.responses.message().await.unwrap(), None, "the stream has ended");
}
