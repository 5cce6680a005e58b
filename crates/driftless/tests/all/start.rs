//! The errors of members that cannot start name the cause and the remedy.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::{NodeFailure, NodeId, StartError, StopReason};
use std::fs;
use std::net::TcpListener;

/// The error text; it must not contain internal names.
fn refusal(result: Result<driftless::Running<Recorder>, StartError>) -> String {
    let text = result.expect_err("the member must not start").to_string();
    assert!(!text.contains("Error {"), "{text}");
    text
}

#[tokio::test]
async fn a_port_in_use_is_reported() {
    let mut cluster = Cluster::new(1, fast_elections);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    cluster.addresses[0] = taken.local_addr().unwrap().to_string();
    let text = refusal(cluster.start(1));
    assert!(text.contains(&cluster.addresses[0]) && text.contains("is in use"), "{text}");
    assert!(!cluster.directory_of(1).exists(), "no directory is left after a failed start");
}

#[tokio::test]
async fn an_invalid_address_is_reported() {
    for address in ["nonsense", "127.0.0.1", "127.0.0.1:port", "192.0.2.1:7000"] {
        let text = refusal(Cluster::new(1, fast_elections).builder(1).listen(address).start());
        assert!(text.contains(address), "{text}");
    }
}

#[tokio::test]
async fn an_inconsistent_member_list_is_reported() {
    let cluster = Cluster::new(1, fast_elections);
    let text = refusal(cluster.start(2));
    assert!(text.contains("member 2 is not among the given members"), "{text}");
}

#[tokio::test]
async fn a_data_directory_in_use_is_reported() {
    let cluster = Cluster::new(1, fast_elections);
    let running = cluster.start(1).unwrap();
    let text = refusal(cluster.builder(1).listen("127.0.0.1:0").start());
    assert!(text.contains("in use by another process"), "{text}");
    running.handle().propose("kept".into(), soon()).await.unwrap();
    running.stop().await;
    let again = cluster.start(1).unwrap();
    assert_eq!(contents(&again.handle()).await, ["kept"]);
    again.stop().await;
}

#[tokio::test]
async fn a_data_directory_of_another_member_is_refused() {
    let cluster = Cluster::new(2, fast_elections);
    cluster.start(1).unwrap().stop().await;
    let directory = cluster.directory_of(1);
    let member = |id, token| {
        driftless::Builder::new(NodeId(id), token, &directory, Recorder::default())
            .member(NodeId(1), &cluster.addresses[0])
            .member(NodeId(2), &cluster.addresses[1])
            .start()
    };
    let text = refusal(member(1, "another"));
    assert!(text.contains("belongs to cluster") && text.contains("token"), "{text}");
    let text = refusal(member(2, "test"));
    assert!(text.contains("belongs to member 1, not 2"), "{text}");
    member(1, "test").unwrap().stop().await;
}

#[tokio::test]
async fn a_corrupted_data_directory_is_reported() {
    let cluster = Cluster::new(1, fast_elections);
    cluster.start(1).unwrap().stop().await;
    let identity = cluster.directory_of(1).join("identity");
    let mut bytes = fs::read(&identity).unwrap();
    bytes.fill(0xff);
    fs::write(&identity, bytes).unwrap();
    let text = refusal(cluster.start(1));
    assert!(text.contains("identity"), "{text}");
}

#[tokio::test]
async fn a_data_directory_that_cannot_be_created_is_reported() {
    let cluster = Cluster::new(1, fast_elections);
    fs::write(cluster.directory_of(1), "a file").unwrap();
    let text = refusal(cluster.start(1));
    assert!(text.contains(&cluster.directory_of(1).display().to_string()), "{text}");
}

/// A member that lost its directory has also lost its votes: its peers refuse it, it stops
/// with an explanation, and the others continue.
#[tokio::test]
async fn a_member_that_lost_its_data_directory_is_refused_by_its_peers() {
    let cluster = Cluster::new(3, fast_elections);
    let mut running = cluster.start_all();
    let handle = running[0].handle();
    handle.propose("before".into(), soon()).await.unwrap();
    // All members are connected and have the same leader.
    for node in &running {
        contents(&node.handle()).await;
    }
    running.pop().unwrap().stop().await;
    fs::remove_dir_all(cluster.directory_of(3)).unwrap();

    let wiped = cluster.start(3).unwrap();
    let NodeFailure::Stopped(reason) = wiped.wait().await.unwrap_err() else { panic!("panicked") };
    assert!(matches!(reason, StopReason::UnknownIncarnation { .. }), "{reason}");
    assert!(reason.to_string().contains("restore the old data directory"), "{reason}");
    handle.propose("after".into(), soon()).await.unwrap();
    assert_eq!(contents(&running[1].handle()).await, ["before", "after"]);
    for node in running {
        node.stop().await;
    }
}

/// After `stop` has returned, the directory and the port can be reused.
#[tokio::test]
async fn a_member_can_restart_immediately_after_it_stopped() {
    let cluster = Cluster::new(1, fast_elections);
    for _ in 0..50 {
        let running = cluster.start(1).unwrap();
        running.handle().propose("x".into(), soon()).await.unwrap();
        running.stop().await;
    }
}

#[tokio::test]
async fn a_list_of_members_gives_no_voter_that_cannot_exist() {
    let cluster = Cluster::new(1, fast_elections);
    let own = &cluster.addresses[0];
    let start = |list: String| {
        let machine = crate::support::Recorder::default();
        let builder = driftless::Builder::new(NodeId(1), "test", cluster.directory_of(1), machine);
        builder.members(list.split(',')).start()
    };
    for wrong in [format!("{own}, {own}"), format!("{own},127.0.0.1")] {
        assert!(refusal(start(wrong)).contains("an address of its own"));
    }
    let running = start(format!("{own}, ")).unwrap();
    assert_eq!(running.handle().members().members.len(), 1);
    running.stop().await;
}
