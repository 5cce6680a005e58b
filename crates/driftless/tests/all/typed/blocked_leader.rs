//! A leader whose state is held by a read hands over, so timers fire and its clients are served.

use super::{Command, Members, connect, until};
use driftless::NodeId;
use driftless_typed::client_address_of;
use std::sync::mpsc;
use std::time::Duration;

#[tokio::test]
async fn a_timer_fires_and_a_client_is_served_while_a_read_blocks_the_leader() {
    let mut members = Members::new(3);
    // With short timeouts, a busy machine would elect another leader by itself.
    members.cluster.options = driftless::NodeOptions::new;
    let running = members.start_all();
    let handle = |id: NodeId| running[id.0 as usize - 1].handle();
    let knows_all = |at| (1..=3).all(|id| client_address_of(handle(at).reader(), id).is_some());
    until("the members announce their addresses", async || {
        [1, 2, 3].map(NodeId).into_iter().all(knows_all)
    })
    .await;
    let mut leader = None;
    until("there is a leader", async || {
        leader = handle(NodeId(1)).status().leader;
        leader.is_some()
    })
    .await;
    let leader = leader.unwrap();
    let follower = handle(NodeId(leader.0 % 3 + 1));
    let client = connect(&members.clients[leader.0 as usize - 1]).await;
    assert_eq!(client.call(Command::Add(1)).await, Ok(1));

    let ((release, released), (hold, held)) = (mpsc::channel::<()>(), mpsc::channel());
    let reader = handle(leader).reader().clone();
    let read = std::thread::spawn(move || reader.read(|_| (hold.send(()), released.recv())));
    held.recv().unwrap();
    // No command follows before the timer fires, because its tick would fire the timer too.
    assert_eq!(follower.call(Command::AddLater(Duration::from_millis(100))).await, Ok(1));
    until("the timer fires", async || follower.read(|counter| counter.count).await == Ok(2)).await;
    assert_eq!(client.call(Command::Add(1)).await, Ok(3));
    until("another member leads", async || follower.status().leader != Some(leader)).await;

    drop(release);
    assert!(read.join().unwrap().is_ok());
    until("the old leader catches up", async || {
        handle(leader).read(|counter| counter.count).await == Ok(3)
    })
    .await;
}
