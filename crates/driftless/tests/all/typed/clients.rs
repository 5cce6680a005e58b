//! Clients in other processes: failover, exactly once, limits and encryption.

use super::{Command, Counter, Members, connect, proxy, until};
use driftless::{CallError, Client, ClusterId, RequestId, StartError};
use driftless_harness::with_stretched_times_async;
use driftless_typed::client_address_of;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Adds one, `calls` times in each of `tasks` tasks.
fn count(client: &Client<Counter>, tasks: u64, calls: u64) -> JoinSet<Vec<u64>> {
    let task = |client: Client<Counter>| async move {
        let mut counts = Vec::new();
        for _ in 0..calls {
            counts.push(client.call(Command::Add(1)).await.unwrap());
            assert!(client.query(()).await.unwrap() >= counts[counts.len() - 1]);
        }
        counts
    };
    (0..tasks).map(|_| task(client.clone())).collect()
}

async fn assert_each_count_once(tasks: JoinSet<Vec<u64>>, first: u64) {
    let mut counts = tasks.join_all().await.concat();
    counts.sort_unstable();
    assert_eq!(counts, (first..first + counts.len() as u64).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_client_that_knows_one_member_outlives_each_of_them() {
    let members = Members::new(3);
    let mut running = members.start_all();
    let knows_all =
        || (1..=3).all(|id| client_address_of(running[0].handle().reader(), id).is_some());
    until("the members announce their addresses", async || knows_all()).await;
    let client = connect(&members.clients[0]).await;
    for round in 0..6 {
        let tasks = count(&client, 8, 10);
        until("the load begins", async || client.query(()).await.unwrap() > round * 80).await;
        running.remove(0).stop().await;
        assert_each_count_once(tasks, round * 80 + 1).await;
        running.push(members.start(round % 3 + 1, |port| port));
    }
}

#[tokio::test]
async fn commands_are_applied_once_while_connections_break() {
    // A client learns the direct address too, so each round has a new one.
    let members = Members::new(1);
    let faults = Arc::new(proxy::Faults::default());
    let member = members.builder::<Counter>(1).listen_for_clients("127.0.0.1:0").start().unwrap();
    let direct = member.client_address().unwrap().to_string();
    let address = proxy::start(direct, faults.clone()).await;
    for round in 0..30 {
        faults.breaks_percent.store(0, Relaxed);
        let client = connect(&address).await;
        faults.breaks_percent.store(20, Relaxed);
        assert_each_count_once(count(&client, 4, 5), round * 20 + 1).await;
    }
    assert!(faults.broken.load(Relaxed) > 10);

    faults.breaks_percent.store(0, Relaxed);
    let client = connect(&address).await;
    faults.hangs.store(true, Relaxed);
    assert_eq!(client.call(Command::Add(1)).await, Ok(601));
}

#[tokio::test]
async fn a_request_id_outlives_its_client_and_the_members() {
    let mut members = Members::new(3);
    members.cluster.options = |id| {
        let mut options = super::fast_elections(id);
        options.snapshot_every_entries = 20;
        options
    };
    let running = members.start_all();
    let all = members.clients.join(", ");
    let client = connect(&all).await;
    let [used, unused] = [client.request_id().await.unwrap(), client.request_id().await.unwrap()];
    assert_eq!(client.call_once(used, Command::Add(5)).await, Ok(5));
    assert_each_count_once(count(&client, 1, 50), 6).await;
    for member in running {
        member.stop().await;
    }
    let error = client.with_timeout(Duration::from_secs(2)).call(Command::Add(1)).await;
    assert!(error.unwrap_err().to_string().contains(&members.clients[2]));

    let _running = members.start_all();
    let client = connect(&all).await;
    let stored = format!("{used}\n");
    assert_eq!(client.call_once(stored.parse().unwrap(), Command::Add(5)).await, Ok(5));
    assert!(matches!(client.call_once(used, Command::Add(7)).await, Err(CallError::Invalid(_))));
    assert_eq!(client.call_once(unused, Command::Add(5)).await, Ok(60));
    assert!(stored[..stored.len() - 2].parse::<RequestId>().is_err());
}

#[tokio::test]
async fn sessions_are_limited() {
    let members = Members::new(1);
    let _member =
        members.start(1, |port| port.sessions_max(2).session_timeout(Duration::from_secs(3600)));
    let (client, other) = (connect(&members.clients[0]).await, connect(&members.clients[0]).await);
    assert_eq!(client.call(Command::Add(1)).await, Ok(1));
    client.call_once(client.request_id().await.unwrap(), Command::Add(1)).await.unwrap();
    let refused = other.call(Command::Ignore(String::new())).await;
    assert_eq!(refused, Err(CallError::TooManySessions { sessions_max: 2 }));
}

#[test]
fn sessions_expire_without_a_second_run() {
    with_stretched_times_async(async |stretch| {
        let members = Members::new(1);
        let timeout = Duration::from_secs(2) * stretch;
        let _member = members.start(1, |port| port.sessions_max(2).session_timeout(timeout));
        let (client, other) =
            (connect(&members.clients[0]).await, connect(&members.clients[0]).await);
        assert_eq!(client.call(Command::Add(1)).await, Ok(1));
        let id = client.request_id().await.unwrap();
        client.call_once(id, Command::Add(1)).await.unwrap();
        // Any use of the session would extend it.
        tokio::time::sleep(timeout + Duration::from_millis(10)).await;
        assert_eq!(other.call_once(id, Command::Add(1)).await, Err(CallError::Expired));
        assert_eq!(client.call(Command::Add(1)).await, Ok(3), "an idle client opens a new session");
    });
}

fn frame(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes(), &[0xff; 4], body].concat()
}

fn hello() -> Vec<u8> {
    frame(&[*b"DRIFTCL1", ClusterId::from("test").0.to_le_bytes()].concat())
}

/// Sends bytes to a member, and waits for an answer that contains `expected`.
async fn exchange(address: &str, sent: &[u8], expected: &str) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(sent).await.unwrap();
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains(expected) {
        assert!(stream.read_buf(&mut received).await.unwrap() > 0, "{expected}");
    }
}

#[tokio::test]
async fn bad_requests_are_refused_before_the_log() {
    let members = Members::new(1);
    let member = members.start(1, |port| port);
    let client = connect(&members.clients[0]).await;
    client.call(Command::Add(1)).await.unwrap();
    let handle = member.handle();
    until("the address is announced", async || client_address_of(handle.reader(), 1).is_some())
        .await;
    let commands = handle.metrics().proposals;

    let invalid = Err(CallError::Invalid("add more than 0".into()));
    assert_eq!(client.call(Command::Add(0)).await, invalid);
    assert_eq!(handle.call(Command::Add(0)).await, invalid);
    let large = client.call(Command::Ignore("x".repeat(3 << 20))).await;
    assert!(matches!(large, Err(CallError::TooLarge { .. })), "{large:?}");

    let hello = hello();
    let call = |command: &[u8]| frame(&[&[0, 9, 0, 0, 2], &[0; 24][..], command].concat());
    for (sent, expected) in [
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), "serves only the clients"),
        ([&hello[..], &[0xff; 8]].concat(), "TooLarge"),
        ([hello.clone(), frame(b"junk")].concat(), "this kind of request"),
        ([hello.clone(), call(b"\x81\xa3Add\xa1x")].concat(), "Invalid"),
        ([hello.clone(), call(b"\xa4Drop")].concat(), "unknown variant `Drop`"),
    ] {
        exchange(&members.clients[0], &sent, expected).await;
    }
    assert_eq!(handle.metrics().proposals, commands);
    assert_eq!(client.call(Command::Ignore("x".repeat(2_000_000))).await, Ok(1));
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn a_client_that_cannot_connect_is_told_why() {
    let members = Members::new(1);
    let _member = members.start(1, |port| port.connections_max(1));
    let refusal = async |name, address: &str| {
        Client::<Counter>::connect(name, address).await.unwrap_err().to_string()
    };
    assert!(refusal("other", &members.clients[0]).await.contains("a cluster with another name"));
    assert!(refusal("test", " ").await.contains("no address was given"));
    for address in ["127.0.0.1", ":8001", "127.0.0.1:80011", "127.0.0.1:1 127.0.0.1:2"] {
        assert!(refusal("test", address).await.contains("write host:port"), "{address}");
    }
    let _first = connect(&members.clients[0]).await;
    let (full, peer) = tokio::join!(
        refusal("test", &members.clients[0]),
        refusal("test", &members.cluster.addresses[0])
    );
    assert!(full.contains("limit of 1 connections"), "{full}");
    assert!(peer.contains("is it the port for clients"), "{peer}");

    let second =
        Members::new(1).builder::<Counter>(1).listen_for_clients(&members.clients[0]).start();
    assert!(matches!(second, Err(StartError::ListenForClients { .. })));
}

#[test]
fn a_member_without_a_majority_holds_a_limited_number_of_requests() {
    with_stretched_times_async(async |stretch| {
        let members = Members::new(3);
        let _alone = members.start(1, |port| port.pending_max(2));
        let client = connect(&members.clients[0]).await;
        // Each of these queries may wait for a minute.
        let query = frame(&[0xff, 0xff, 0, 0, 3, 0xc0]);
        exchange(&members.clients[0], &[hello(), query.repeat(3)].concat(), "Busy").await;
        let error = client
            .with_timeout(Duration::from_secs(1) * stretch)
            .call(Command::Add(1))
            .await
            .unwrap_err();
        assert!(!error.may_be_done(), "{error}");
        let _second = members.start(2, |port| port);
        assert_eq!(client.query(()).await, Ok(0));
    });
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn only_clients_with_a_trusted_certificate_are_served() {
    use driftless::{Tls, TlsOptions};
    use driftless_tls::testing::Authority;

    let members = Members::new(1);
    let authority = |name| Authority::new(&members.cluster.directory.path().join(name));
    let (trusted, other) = (authority("trusted"), authority("other"));
    let tls = |issuer: &Authority, name| {
        let issued = issuer.issue(name, &["127.0.0.1"]);
        Tls::load(TlsOptions::mutual(&issued.certificate, &issued.key, trusted.certificate()))
            .unwrap()
    };
    let plain = driftless::ClientPort::new("http://127.0.0.1:0").tls(tls(&trusted, "member"));
    let refused = members.builder::<Counter>(1).listen_for_clients(plain).start();
    assert!(matches!(refused, Err(StartError::ListenForClients { .. })));
    let _member = members.start(1, |port| port.tls(tls(&trusted, "member")));
    let address = &members.clients[0];
    let client =
        Client::<Counter>::connect_with_tls("test", address, tls(&trusted, "client")).await;
    let large = Command::Ignore("x".repeat(1 << 20));
    assert_eq!(client.unwrap().call(large).await, Ok(0));
    let (foreign, plain) = tokio::join!(
        Client::<Counter>::connect_with_tls("test", address, tls(&other, "client")),
        Client::<Counter>::connect("test", address)
    );
    assert!(matches!(foreign, Err(CallError::Refused(_))), "{foreign:?}");
    assert!(plain.unwrap_err().to_string().contains("TLS"));
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn a_member_starts_only_if_no_certificate_of_a_client_passes_for_a_member() {
    use driftless::{ClientPort, Tls, TlsOptions};
    use driftless_tls::AllowedNames;
    use driftless_tls::testing::Authority;

    let members = Members::new(1);
    let folder = |name| members.cluster.directory.path().join(name);
    let root = Authority::new(&folder("shared"));
    let intermediate = root.intermediate(&folder("intermediate"));
    let [shared, intermediate, separate] =
        [root, intermediate, Authority::new(&folder("separate"))].map(|authority| {
            let issued = authority.issue("member", &["127.0.0.1"]);
            TlsOptions::mutual(&issued.certificate, &issued.key, authority.certificate())
        });
    let mut only_members = shared.clone();
    only_members.allowed_names = AllowedNames::CommonNames(vec!["member".into()]);
    let mut open = shared.clone();
    open.require_client_certificate = false;

    for (for_peers, for_clients, starts) in [
        (&shared, None, false),
        (&shared, Some(&shared), false),
        (&shared, Some(&intermediate), false),
        (&intermediate, Some(&shared), true),
        (&only_members, None, false),
        (&only_members, Some(&shared), true),
        (&shared, Some(&separate), true),
        (&shared, Some(&open), true),
        (&open, None, true),
    ] {
        let load = |options: &TlsOptions| Tls::load(options.clone()).unwrap();
        let mut port = ClientPort::new(&members.clients[0]);
        if let Some(options) = for_clients {
            port = port.tls(load(options));
        }
        match members.builder::<Counter>(1).tls(load(for_peers)).listen_for_clients(port).start() {
            Ok(member) if starts => member.stop().await,
            Ok(_) => panic!("it starts with {for_peers:?} and {for_clients:?}"),
            Err(error) => assert!(!starts && error.to_string().contains("as a member"), "{error}"),
        }
    }
}
