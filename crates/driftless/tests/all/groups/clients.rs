//! Clients in other processes.

use super::{Command, Counter, Hosts, RECORDERS, add, create, ids, stop_all};
use driftless::{Client, GroupId, HostClient, Notice};
use driftless_harness::TIMEOUT;

#[tokio::test]
async fn a_client_follows_its_group_with_its_session_and_its_subscription() {
    let cluster = Hosts::new(3);
    let hosts = cluster.start_all();
    create(&hosts[0], [1], &[2]).await;
    let client = cluster.connect(1).await.group::<Counter>(GroupId(1)).with_timeout(TIMEOUT);
    let mut events = client.subscribe("count").await.unwrap();
    let id = client.request_id().await.unwrap();
    assert_eq!(client.call_once(id, Command::Add(5)).await, Ok(5));
    assert_eq!(events.next().await, Ok(Notice::Events(vec![5])));

    hosts[0].move_group(GroupId(1), ids(&[3])).await.unwrap();
    assert_eq!(client.call_once(id, Command::Add(5)).await, Ok(5));
    assert_eq!(add(&hosts[2], 1, 1).await, 6);
    assert_eq!(events.next().await, Ok(Notice::Events(vec![6])));
    assert_eq!(client.query(()).await, Ok(6));

    hosts[0].delete_group(GroupId(1)).await.unwrap();
    let error = client.call(Command::Add(1)).await.unwrap_err().to_string();
    assert!(error.contains("deleted"), "{error}");
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_client_fails_over_to_hosts_whose_addresses_it_has_learnt() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], 0..20, &[1, 2, 3]).await;
    // Every host has told the others its address.
    for host in &hosts {
        add(host, 0, 0).await;
    }
    let client = cluster.connect(1).await;
    hosts.remove(0).stop().await;
    for group in 0..20 {
        let counter = client.group::<Counter>(GroupId(group)).with_timeout(TIMEOUT);
        assert_eq!(counter.call(Command::Add(group)).await, Ok(group));
    }
    stop_all(hosts).await;
}

#[tokio::test]
async fn mistakes_of_a_client_are_refused_with_their_cause() {
    let cluster = Hosts::new(1);
    let host = cluster.start(1);
    create(&host, [RECORDERS], &[1]).await;
    let (address, client) = (&cluster.clients[0], cluster.connect(1).await);
    let call = async |group| client.group::<Counter>(GroupId(group)).call(Command::Add(1)).await;
    let refusals = [
        (call(7).await.map(drop), "group 7 does not exist"),
        (call(RECORDERS).await.map(drop), "no typed state machine"),
        (HostClient::connect("other", address).await.map(drop), "another name"),
        (Client::<Counter>::connect("test", address).await.map(drop), "HostClient"),
    ];
    for (result, cause) in refusals {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    create(&host, [7], &[1]).await;
    assert_eq!(call(7).await, Ok(1));
    host.stop().await;
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn hosts_and_clients_use_encrypted_connections() {
    use driftless::{Builder, ClientPort, Groups, NodeId, Tls, TlsOptions, Typed};

    let Hosts { cluster, clients } = Hosts::new(2);
    let [peer_tls, tls] = ["members", "clients"].map(|name| {
        let authority =
            driftless_tls::testing::Authority::new(&cluster.directory.path().join(name));
        let issued = authority.issue("host", &["127.0.0.1"]);
        Tls::load(TlsOptions::mutual(&issued.certificate, &issued.key, authority.certificate()))
            .unwrap()
    });
    let hosts = [1, 2].map(|id| {
        let port = ClientPort::new(&clients[id as usize - 1]).tls(tls.clone());
        let groups = Groups::new().typed(.., |_| Typed::<Counter>::new()).listen_for_clients(port);
        let builder = Builder::new(NodeId(id), "test", cluster.directory_of(id), groups);
        super::start(builder.members(&cluster.addresses).tls(peer_tls.clone()))
    });
    create(&hosts[0], [1], &[2]).await;
    let client = HostClient::connect_with_tls("test", &clients[0], tls).await.unwrap();
    let counter = client.group::<Counter>(GroupId(1)).with_timeout(TIMEOUT);
    assert_eq!(counter.call(Command::Add(1)).await, Ok(1));
    stop_all(hosts).await;
}
