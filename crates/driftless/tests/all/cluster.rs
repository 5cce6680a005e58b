//! Three members with real sockets and real files.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::{Bytes, Handle, NodeId, NodeOptions, RequestError, Role, Running};
use driftless_node::raft::Index;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// Early and frequent snapshots; the log keeps entries that followers may need.
fn frequent_snapshots(id: NodeId) -> NodeOptions {
    let mut options = fast_elections(id);
    options.snapshot_every_entries = 40;
    options.retained_entries = 5;
    options.snapshot_chunk_bytes = 16 << 10;
    options
}

/// Options with which the log keeps no entries for followers.
fn short_log(id: NodeId) -> NodeOptions {
    let mut options = frequent_snapshots(id);
    options.raft.catch_up_entries_max = 5;
    options
}

fn commands(count: usize) -> Vec<Bytes> {
    (0..count).map(|n| Bytes::from(vec![n as u8; 1_000])).collect()
}

/// Waits until the log of `node` begins at `first` or later.
async fn wait_for_compaction(node: &Handle<Recorder>, first: Index) {
    let deadline = soon();
    while node.status().first_index < first {
        assert!(Instant::now() < deadline, "{:?}", node.status());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn every_member_accepts_writes_and_reads() {
    let cluster = Cluster::new(3, fast_elections);
    let running = cluster.start_all();
    for (n, node) in running.iter().enumerate() {
        let applied = node.handle().propose(format!("{n}").into(), soon()).await.unwrap();
        assert_eq!(applied.reply, (n + 1).to_string());
    }
    for node in &running {
        assert_eq!(contents(&node.handle()).await, ["0", "1", "2"]);
    }
    let metrics = running[0].handle().metrics();
    assert!(metrics.fsyncs > 0 && metrics.applied == 3 && metrics.bytes_in > 0, "{metrics:?}");
    for node in running {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_follower_that_was_down_catches_up_with_a_snapshot() {
    let cluster = Cluster::new(3, short_log);
    let mut running = cluster.start_all();
    let handle = running[0].handle();
    handle.propose(commands(1).remove(0), soon()).await.unwrap();
    running.pop().unwrap().stop().await;

    let wanted = commands(300);
    for command in &wanted[1..] {
        handle.propose(command.clone(), soon()).await.unwrap();
    }
    for node in &running {
        wait_for_compaction(&node.handle(), Index(50)).await;
    }
    let back = cluster.start(3).unwrap();
    assert_eq!(contents(&back.handle()).await, wanted);
    assert!(back.handle().metrics().snapshots_loaded > 0, "the member received no snapshot");
    running.push(back);

    // All restart from their snapshots and the entries after them.
    for node in running.drain(..) {
        node.stop().await;
    }
    running = cluster.start_all();
    for node in &running {
        assert_eq!(contents(&node.handle()).await, wanted);
        assert!(node.handle().metrics().snapshots_loaded > 0);
    }
    for node in running {
        node.stop().await;
    }
}

/// A snapshot is the largest transfer, so another member sends it instead of the leader, if it
/// is connected to the receiver by then.
#[tokio::test]
async fn a_follower_sends_the_snapshot_instead_of_the_leader() {
    let cluster = Cluster::new(3, |id| {
        let mut options = short_log(id);
        // The same member leads, even on a busy machine.
        options.raft.election_timeout_us = 3_000_000;
        options
    });
    let mut running = cluster.start_all();
    running[0].handle().propose("first".into(), soon()).await.unwrap();
    let leads = |node: &Running<Recorder>| node.handle().status().role == Role::Leader;
    let at = running.iter().position(leads).expect("there is a leader");
    let leader = running.remove(at);
    let mut away = running.remove(0);
    let other = running.remove(0);
    let (head, other_handle) = (leader.handle(), other.handle());
    let away_id = away.node_id().0;
    let mut wanted = vec![Bytes::from("first")];
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let before = head.metrics().snapshot_chunks_sent;
        away.stop().await;
        for command in commands(300) {
            head.propose(command.clone(), soon()).await.unwrap();
            wanted.push(command);
        }
        wait_for_compaction(&head, Index(wanted.len() as u64 - 200)).await;
        assert_eq!(contents(&other_handle).await, wanted, "it can send the snapshot");
        away = cluster.start(away_id).unwrap();
        assert_eq!(contents(&away.handle()).await, wanted);
        assert!(away.handle().metrics().snapshots_received > 0, "the member received no snapshot");
        assert!(leads(&leader), "{:?}", head.status());
        if head.metrics().snapshot_chunks_sent == before {
            break;
        }
        // The leader was connected first, and sent the snapshot itself.
        assert!(Instant::now() < deadline, "{:?}", other_handle.metrics());
    }
    // The receiver may have the last chunk before its acknowledgement reaches the sender.
    while other_handle.metrics().snapshots_sent_for_leader == 0 {
        assert!(Instant::now() < deadline, "{:?}", other_handle.metrics());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for node in [leader, other, away] {
        node.stop().await;
    }
}

#[tokio::test]
async fn without_a_quorum_requests_end_at_their_deadline() {
    let cluster = Cluster::new(3, fast_elections);
    let alone = cluster.start(1).unwrap();
    let handle = alone.handle();
    let deadline = Instant::now() + Duration::from_millis(100);
    let (write, read) =
        tokio::join!(handle.propose("x".into(), deadline), handle.read_barrier(deadline));
    assert_eq!(write, Err(RequestError::NoLeader));
    assert_eq!(read, Err(RequestError::NoLeader));
    assert!(Instant::now() >= deadline);
    alone.stop().await;
}

/// Larger than a message that members of the first release accept: allowed once all members
/// are known to be newer.
#[tokio::test]
async fn commands_may_exceed_the_message_size() {
    let large = |id| {
        let mut options = NodeOptions::new(id);
        options.command_bytes_max = 32 << 20;
        options
    };
    let cluster = Cluster::new(2, large);
    let running = cluster.start_all();
    let command = Bytes::from(vec![7; 20 << 20]);
    let deadline = soon();
    let mut applied = running[1].handle().propose(command.clone(), deadline).await;
    while matches!(applied, Err(RequestError::TooLarge { .. })) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
        applied = running[1].handle().propose(command.clone(), deadline).await;
    }
    assert_eq!(applied.unwrap().reply, "1");
    for node in &running {
        assert_eq!(contents(&node.handle()).await, std::slice::from_ref(&command));
    }
    for node in running {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_command_that_is_too_large_is_refused_with_the_limit() {
    let cluster = Cluster::new(1, fast_elections);
    let node = cluster.start(1).unwrap();
    let bytes_max = fast_elections(NodeId(1)).command_bytes_max;
    let bytes = bytes_max + 1;
    let refused = node.handle().propose(vec![0; bytes].into(), soon()).await;
    assert_eq!(refused, Err(RequestError::TooLarge { bytes, bytes_max }));
    node.handle().propose(vec![0; bytes_max].into(), soon()).await.unwrap();
    node.stop().await;
}

/// A node on the caller's runtime, as the server uses it to share the thread.
#[tokio::test]
async fn a_node_runs_on_the_callers_runtime() {
    let cluster = Cluster::new(1, fast_elections);
    let node = cluster.builder(1).start_on_current().unwrap();
    node.handle().propose("here".into(), soon()).await.unwrap();
    assert_eq!(contents(&node.handle()).await, ["here"]);
    let waiting = tokio::spawn({
        let handle = node.handle();
        async move { handle.stop().await }
    });
    assert_eq!(node.wait().await, Ok(()));
    waiting.await.unwrap();
}

/// Invalid data on the peer port closes the connection, and the members continue.
#[tokio::test]
async fn invalid_connections_to_the_peer_port_are_tolerated() {
    let cluster = Cluster::new(3, fast_elections);
    let running = cluster.start_all();
    running[0].handle().propose("before".into(), soon()).await.unwrap();
    let too_long = u32::MAX.to_le_bytes().repeat(8);
    let invalid_frame = [&64_u32.to_le_bytes()[..], &[0xa5; 60]].concat();
    let empty = 0_u32.to_le_bytes().repeat(5);
    let inputs = [b"GET / HTTP/1.1\r\n\r\n".repeat(9), too_long, invalid_frame, empty];
    for node in &running {
        for input in &inputs {
            let mut client = TcpStream::connect(node.peer_address()).await.unwrap();
            client.write_all(input).await.unwrap();
            let mut answer = Vec::new();
            // The stream must end or be reset, not hang.
            let end = client.read_to_end(&mut answer);
            let _ = tokio::time::timeout_at(soon(), end).await.expect("the connection is closed");
        }
    }
    running[0].handle().propose("after".into(), soon()).await.unwrap();
    for node in &running {
        assert_eq!(contents(&node.handle()).await, ["before", "after"]);
    }
    for node in running {
        node.stop().await;
    }
}

#[tokio::test]
async fn members_on_one_machine_can_use_unix_sockets() {
    if driftless_harness::skip_without_unix("Unix sockets") {
        return;
    }
    let mut cluster = Cluster::new(3, fast_elections);
    let sockets = tempfile::tempdir().unwrap();
    for (number, address) in cluster.addresses.iter_mut().enumerate() {
        *address = format!("unix://{}/{number}", sockets.path().display());
    }
    let members: Vec<_> = (1..=3).map(|id| cluster.start(id).unwrap()).collect();
    members[0].handle().propose("kept".into(), soon()).await.unwrap();
    for member in &members {
        assert_eq!(contents(&member.handle()).await, ["kept"]);
    }
    for member in members {
        member.stop().await;
    }
    assert_eq!(std::fs::read_dir(sockets.path()).unwrap().count(), 0, "the files are removed");
}

#[tokio::test]
async fn a_leader_whose_state_differs_refuses_requests_until_it_has_recovered() {
    let cluster = Cluster::new(3, fast_elections);
    let start = |id| cluster.builder(id).compare_every(Duration::from_millis(100)).start().unwrap();
    let running = [1, 2, 3].map(start);
    running[0].handle().propose("right".into(), soon()).await.unwrap();
    let leader = running[0].handle().status().leader.unwrap();
    let handle = running[leader.0 as usize - 1].handle();
    assert_eq!(contents(&handle).await, ["right"]);
    let mut comparison = handle.watch_comparison();
    comparison.wait_for(|it| it.is_confirmed).await.unwrap();

    // This text delays the replacement of the state.
    handle.reader().lock().unwrap()[0] = "wrong, and held".into();
    comparison.wait_for(|it| it.differing.contains(&leader)).await.unwrap();
    assert!(handle.prometheus().contains("comparison_verdict{verdict=\"diverged\"} 1\n"));
    assert_eq!(handle.read_barrier(soon()).await, Err(RequestError::Corrupt));
    assert_eq!(handle.propose("no".into(), soon()).await.unwrap_err(), RequestError::Corrupt);
    let other = running[leader.0 as usize % 3].handle();
    other.propose("meanwhile".into(), soon()).await.unwrap();
    assert_eq!(*handle.reader().lock().unwrap(), ["wrong, and held"]);

    let is_aside =
        |file: &std::fs::DirEntry| file.file_name().to_string_lossy().starts_with("corrupt-");
    let aside = driftless_harness::eventually_async("the state is set aside", async || {
        std::fs::read_dir(cluster.directory_of(leader.0)).unwrap().flatten().find(is_aside)
    })
    .await;
    handle.reader().lock().unwrap()[0] = "wrong".into();
    comparison.wait_for(|it| it.differing.is_empty()).await.unwrap();
    assert_eq!(contents(&handle).await, ["right", "meanwhile"]);
    assert!(std::fs::read(aside.path()).unwrap().ends_with(b"wrong, and held"));
    for node in running {
        node.stop().await;
    }
}
