//! Hosts that all run the same code, and a client that reaches them only through a load balancer.

use super::{Command, Counter, Hosts, stop_all, whole};
use crate::support::fast_elections;
use driftless::internal::mark_as_replacement;
use driftless::{Builder, ClientPort, GroupId, Groups, Host, HostClient, NodeId, Typed};
use driftless_harness::{TIMEOUT, eventually_async, reserve_address};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_blocking;

const GROUPS: u64 = 12;

/// Starts the pod with this index. The first `initial` pods are the initial members.
fn start(hosts: &Hosts, pod: usize, initial: usize) -> impl Future<Output = Host> + use<> {
    // Nothing listens at the advertised address.
    let port = ClientPort::new(&hosts.clients[pod]).advertise(reserve_address());
    let groups =
        Groups::new().typed(.., |_| Typed::<Counter>::with_queries()).listen_for_clients(port);
    let directory = hosts.cluster.directory_of(pod as u64);
    let builder = Builder::at_address(&hosts.cluster.addresses[pod], "test", directory, groups)
        .members(&hosts.cluster.addresses[..initial])
        .allow_joins()
        .options(fast_elections(NodeId(1)));
    let starting = spawn_blocking(|| builder.start_host());
    async {
        let host = starting.await.unwrap().unwrap().with_timeout(TIMEOUT);
        eventually_async("the host is ready", async || host.ready().await.ok()).await;
        host
    }
}

/// A load balancer that passes its connections to `targets` in turn.
async fn balance(targets: Vec<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for target in targets.into_iter().cycle() {
            let (mut near, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let mut far = TcpStream::connect(target).await?;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    });
    address
}

async fn add_to_all(client: &HostClient, expected: u64) {
    for group in (0..GROUPS).map(GroupId) {
        let counter = client.group::<Counter>(group).with_timeout(TIMEOUT);
        assert_eq!(counter.call(Command::Add(1)).await, Ok(expected));
    }
}

#[tokio::test]
async fn one_host_grows_to_five_and_its_client_needs_one_address() {
    let hosts = Hosts::new(5);
    let first = start(&hosts, 0, 1).await;
    for group in 0..GROUPS {
        first.create_group_anywhere(GroupId(group), 1).await.unwrap();
    }
    let client =
        HostClient::connect("test", balance(hosts.clients[..5].to_vec()).await).await.unwrap();
    add_to_all(&client, 1).await;
    let refusal = first.grow_groups(3).await.unwrap_err().to_string();
    assert!(refusal.contains("too few hosts"), "{refusal}");

    let mut others = Vec::new();
    for starting in [1, 2, 3, 4].map(|pod| start(&hosts, pod, 1)) {
        others.push(starting.await);
    }
    whole(&first).await;
    assert!(first.hosts().members.keys().map(|id| id.0).eq(1..=5));
    assert_eq!(first.grow_groups(3).await.unwrap().moves.len() as u64, GROUPS);
    assert!(first.grow_groups(3).await.unwrap().moves.is_empty());
    first.drain(NodeId(1)).await.unwrap();
    assert!(first.groups().await.unwrap().values().all(|on| on.len() == 3));
    add_to_all(&client, 2).await;

    first.stop_gracefully(TIMEOUT).await;
    add_to_all(&client, 3).await;
    for host in &others {
        host.ready().await.unwrap();
    }
    stop_all(others).await;
}

#[tokio::test]
async fn a_host_is_ready_with_a_new_disk_only_once_all_of_its_members_vote() {
    let hosts = Hosts::new(3);
    let [first, second, third] = [0, 1, 2].map(|pod| start(&hosts, pod, 3));
    let (first, second, third) = tokio::join!(first, second, third);
    for group in 0..GROUPS {
        first.create_group_anywhere(GroupId(group), 3).await.unwrap();
    }
    whole(&first).await;

    third.stop_gracefully(TIMEOUT).await;
    let directory = hosts.cluster.directory_of(2);
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::create_dir(&directory).unwrap();
    let starting = start(&hosts, 2, 3);
    mark_as_replacement(&directory).unwrap();
    let third = starting.await;

    // Each group needs the new disk at once.
    first.stop().await;
    for group in (0..GROUPS).map(GroupId) {
        let member = third.group::<Typed<Counter>>(group).await.unwrap();
        assert_eq!(member.call(Command::Add(1)).await, Ok(1));
    }
    stop_all([second, third]).await;
}
