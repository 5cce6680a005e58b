//! Three members with encrypted connections.

#![cfg(feature = "tls")]

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::internal::{lookup, lookup_with_tls};
use driftless::{Builder, NodeId, Tls, TlsOptions};
use driftless_tls::testing::Authority;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The certificates of a member.
fn tls(authority: &Authority, id: u64) -> Tls {
    let issued = authority.issue(&format!("member-{id}"), &["127.0.0.1"]);
    let mut options = TlsOptions::mutual(&issued.certificate, &issued.key, authority.certificate());
    options.check_client_address = true;
    Tls::load(options).unwrap()
}

fn builder(cluster: &Cluster, authority: &Authority, id: u64) -> Builder<Recorder> {
    cluster.builder(id).tls(tls(authority, id))
}

fn authority(cluster: &Cluster, name: &str) -> Authority {
    Authority::new(&Path::new(cluster.directory.path()).join(name))
}

#[tokio::test]
async fn members_replicate_over_encrypted_connections() {
    let cluster = Cluster::new(3, fast_elections);
    let authority = authority(&cluster, "ca");
    let members: Vec<_> =
        (1..=3).map(|id| builder(&cluster, &authority, id).start().unwrap()).collect();
    // Large enough for several records and for full send buffers.
    let large = vec![7; 1 << 20];
    for member in &members {
        member.handle().propose("small".into(), soon()).await.unwrap();
        member.handle().propose(large.clone().into(), soon()).await.unwrap();
    }
    for member in &members {
        let commands = contents(&member.handle()).await;
        assert_eq!(commands.len(), 6);
        assert!(commands.iter().all(|command| *command == "small" || *command == large));
    }

    let own = tls(&authority, 4);
    let found = lookup_with_tls(&cluster.addresses, &cluster.addresses[1], &own).await.unwrap();
    assert_eq!(found.member, Some(NodeId(2)));
    assert!(lookup(&cluster.addresses, &cluster.addresses[1]).await.is_err());
    for member in members {
        member.stop().await;
    }
}

/// Two members have certificates of one authority. The third one has none, or one of another
/// authority, and is not connected.
#[tokio::test]
async fn members_without_a_trusted_certificate_are_refused() {
    for has_certificate in [false, true] {
        let cluster = Cluster::new(3, fast_elections);
        let authority = authority(&cluster, "ca");
        let first = builder(&cluster, &authority, 1).start().unwrap();
        let second = builder(&cluster, &authority, 2).start().unwrap();
        let third = if has_certificate {
            let other = self::authority(&cluster, "other");
            builder(&cluster, &other, 3).start().unwrap()
        } else {
            cluster.start(3).unwrap()
        };
        first.handle().propose("one".into(), soon()).await.unwrap();
        assert_eq!(contents(&second.handle()).await, ["one"]);
        let mut status = third.handle().watch_status();
        let later = Instant::now() + Duration::from_secs(1);
        let leader = timeout_at(later, status.wait_for(|status| status.leader.is_some())).await;
        assert!(leader.is_err(), "the third member has found a leader");
    }
}

/// Restarts the members one by one with an encrypted port, and publishes the new URL of each.
#[tokio::test]
async fn a_running_cluster_changes_to_encrypted_connections() {
    let mut cluster = Cluster::new(3, fast_elections);
    let hosts = cluster.addresses.clone();
    cluster.addresses = hosts.iter().map(|host| format!("http://{host}")).collect();
    let authority = authority(&cluster, "ca");
    let with_tls = |id| builder(&cluster, &authority, id);
    let mut members: Vec<_> = (1..=3).map(|id| Some(with_tls(id).start().unwrap())).collect();
    for (at, host) in hosts.iter().enumerate() {
        let id = NodeId(at as u64 + 1);
        members[at].take().unwrap().stop().await;
        let address = format!("https://{host}");
        members[at] = Some(with_tls(id.0).listen(&address).start().unwrap());
        let other = members[(at + 1) % 3].as_ref().unwrap().handle();
        other.update_address(id, address, soon()).await.unwrap();
        let restarted = members[at].as_ref().unwrap().handle();
        restarted.propose(format!("{at}").into(), soon()).await.unwrap();
    }
    for member in members.iter().flatten() {
        assert_eq!(contents(&member.handle()).await, ["0", "1", "2"]);
    }
    let plain = lookup(&cluster.addresses, &cluster.addresses[0]).await;
    assert!(plain.is_err(), "no port accepts connections without TLS");
}
