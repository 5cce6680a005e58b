//! Members on disks and sockets: `Builder`, `Running` and `Handle`.

use crate::journal::Journal;
use crate::literals::{log_options, options};
use crate::{matches, soon};
use driftless::raft::Change;
use driftless::{
    Applied, Builder, ClusterId, Handle, MemberChange, MemberKind, NodeFailure, NodeId,
    RequestError, Role, Running, StartError, StopReason, lookup, owner_of, recover,
};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

fn free_addresses<const COUNT: usize>() -> [String; COUNT] {
    let listeners = [(); COUNT].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    listeners.map(|listener| listener.local_addr().unwrap().to_string())
}

fn builder(home: &Path, id: u64, addresses: &[String]) -> Builder<Journal> {
    let (id, directory) = (NodeId(id), home.join(id.to_string()));
    let mut builder = Builder::new(id, "my-cluster", directory, Journal::default())
        .options(options(id))
        .log_options(log_options())
        .advice(|report, status| {
            (matches::report(report) == "lost" && status.role == Role::Leader).then_some("look")
        });
    for (member, address) in (1..).map(NodeId).zip(addresses) {
        builder = builder.member(member, address);
    }
    builder
}

async fn lines(handle: &Handle<Journal>) -> Vec<String> {
    handle.read_barrier(soon()).await.unwrap();
    handle.reader().lock().unwrap().clone()
}

async fn leader(members: &[Running<Journal>]) -> Handle<Journal> {
    let mut status = members[0].handle().watch_status();
    let leader = status.wait_for(|status| status.leader.is_some()).await.unwrap().leader;
    members.iter().find(|member| Some(member.node_id()) == leader).unwrap().handle()
}

#[tokio::test]
async fn a_cluster_serves_changes_its_members_and_starts_again() {
    let home = tempfile::tempdir().unwrap();
    let addresses: [String; 4] = free_addresses();
    let mut members: Vec<Running<Journal>> =
        (1..=3).map(|id| builder(home.path(), id, &addresses[..3]).start().unwrap()).collect();
    assert_eq!(members[0].peer_address().to_string(), addresses[0]);
    let first = members[0].handle();
    let Applied { position, reply } = first.propose("one".into(), soon()).await.unwrap();
    assert_eq!((reply, position.index > driftless::raft::Index(0)), ("1".into(), true));
    for member in &members {
        assert_eq!(lines(&member.handle()).await, ["one"]);
    }
    assert!(first.metrics().proposals >= 1 && first.metrics().fsync_us.count() > 0);

    // A fourth member joins, learns, votes and is asked.
    let fourth = builder(home.path(), 4, &addresses).join();
    members.push(fourth.listen(addresses[3].clone()).start().unwrap());
    let id = NodeId(4);
    let joined = first.add_learner(id, addresses[3].clone(), soon()).await.unwrap();
    assert_eq!(joined.members[&id].kind, MemberKind::Learner);
    while let Err(error) = first.promote(id, soon()).await {
        assert_eq!(matches::refused(&error), "not caught up");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(lines(&members[3].handle()).await, ["one"]);
    let found = lookup(&addresses[..1], &addresses[3]).await.unwrap();
    assert_eq!((found.cluster_id, found.member), (ClusterId::from("my-cluster"), Some(id)));

    let leads = leader(&members).await;
    let to = NodeId(leads.status().node_id.0 % 3 + 1);
    leads.transfer_leadership(to, soon()).await.unwrap();
    assert_eq!(first.demote(id, soon()).await.unwrap().members[&id].kind, MemberKind::Learner);
    let moved = first.update_address(id, addresses[3].clone(), soon()).await.unwrap();
    assert_eq!(moved.members[&id].address.as_ref(), Some(&addresses[3]));
    let change = MemberChange {
        changes: vec![Change::Remove(id)],
        contacts: BTreeMap::new(),
        forced: false,
    };
    let left = first.change_members(change, soon()).await.unwrap();
    assert!(left.removed.contains(&id) && !left.joint);
    let end = members.pop().unwrap().wait().await.unwrap_err();
    assert!(end.is_removal() && matches::stopped(&end) == "removed", "{end}");
    assert_eq!(end, NodeFailure::Stopped(StopReason::Removed));

    for member in members {
        member.stop().await;
    }
    assert_eq!(owner_of(home.path().join("1")).unwrap().unwrap().1, NodeId(1));
    let survivor = recover(home.path().join("2")).unwrap();
    assert_eq!((survivor.node_id, survivor.removed.len()), (NodeId(2), 2));
    let again = builder(home.path(), 2, &addresses[..3]).start_on_current().unwrap();
    assert_eq!(lines(&again.handle()).await, ["one"]);
    again.handle().stop().await;
    assert_eq!(again.handle().ended().await, Ok(()));
    let late = again.handle().propose("late".into(), soon()).await;
    assert_eq!(late, Err(RequestError::Stopped));
}

#[tokio::test]
async fn a_program_can_tell_why_a_member_does_not_start() {
    let home = tempfile::tempdir().unwrap();
    let addresses: [String; 1] = free_addresses();
    let why = |result: Result<Running<Journal>, StartError>| {
        matches::not_started(&result.map(drop).unwrap_err())
    };
    assert_eq!(why(builder(home.path(), 2, &addresses).start()), "not a member");
    let mut options = options(NodeId(1));
    options.command_bytes_max = usize::MAX;
    let start = builder(home.path(), 1, &addresses).options(options).start();
    assert_eq!(why(start), "command_bytes_max");
    let running = builder(home.path(), 1, &addresses).start().unwrap();
    assert_eq!(why(builder(home.path(), 1, &addresses).start()), "listen");
    assert_eq!(why(builder(home.path(), 1, &addresses).listen("127.0.0.1:0").start()), "locked");
    running.stop().await;
}
