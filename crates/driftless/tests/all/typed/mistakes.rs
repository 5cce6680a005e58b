//! Timers in real time, and the mistakes of applications that members must name.

use super::{Command, Counter, GATE, Members, until};
use driftless::{CallError, LocalCluster, NodeFailure, StopReason, Typed};
use std::time::{Duration, Instant};

#[tokio::test]
async fn a_timer_outlives_its_leader_and_an_idle_cluster_writes_nothing() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Typed::<Counter>::new()).unwrap();
    let leader = cluster.leader().await;
    let (delay, began) = (Duration::from_millis(1_500), Instant::now());
    leader.call(Command::AddLater(delay)).await.unwrap();
    cluster.stop_member(leader.status().node_id).await;
    let next = cluster.leader().await;
    until("the timer fires", async || next.read(|it| it.count).await == Ok(1)).await;
    assert!(began.elapsed() >= delay);

    let stays_idle = async || {
        let last = next.status().last;
        tokio::time::sleep(Duration::from_millis(300)).await;
        next.status().last == last
    };
    until("the cluster is idle", stays_idle).await;
    assert_eq!(next.read(|it| it.count).await, Ok(1));
}

#[tokio::test]
async fn a_panic_names_its_entry_and_a_corrected_program_continues() {
    let members = Members::new(1);
    let member = members.builder::<Counter>(1).start().unwrap();
    let handle = member.handle();
    handle.call(Command::Add(7)).await.unwrap();
    let before = handle.status().last.index;
    assert!(handle.call(Command::Divide(0)).await.unwrap_err().may_be_done());
    let failure = member.wait().await.unwrap_err();
    let NodeFailure::Stopped(StopReason::MachineFailed { entry, why }) = &failure else { panic!() };
    assert!((before.next()..=handle.status().last.index).contains(entry), "{failure}");
    assert!(why.contains("divide by zero") && why.contains("fix the program"), "{why}");
    assert!(handle.reader().read(|it| it.count).is_err(), "the state may be half changed");

    let again = members.builder::<Counter>(1).start().unwrap();
    assert_eq!(again.wait().await, Err(failure));
    let corrected = members.builder::<Counter<1>>(1).start().unwrap();
    assert_eq!(corrected.handle().call(Command::Add(1)).await, Ok(8));
}

#[tokio::test]
async fn the_comparison_finds_a_machine_that_reads_the_system_clock() {
    let members = Members::new(3);
    let start =
        |id| members.builder::<Counter>(id).compare_every(Duration::from_millis(50)).start();
    let running = [1, 2, 3].map(|id| start(id).unwrap());
    let handle = running[0].handle().with_timeout(Duration::from_secs(60));
    let comparison = handle.watch_comparison();
    handle.call(Command::Add(1)).await.unwrap();
    until("the members agree", async || comparison.borrow().is_confirmed).await;
    let before = handle.status().applied_index;
    handle.call(Command::ReadClock).await.unwrap();
    until("the members differ", async || comparison.borrow().is_undecided).await;
    assert!(comparison.borrow().found_at > Some(before));
}

#[tokio::test]
async fn a_new_command_waits_for_the_last_old_member_which_cannot_return() {
    let members = Members::new(3);
    let new = [1, 2].map(|id| members.builder::<Counter<1>>(id).start().unwrap());
    let old = members.builder::<Counter>(3).start().unwrap();
    let handle = new[0].handle().with_timeout(Duration::from_secs(60));
    handle.call(Command::Add(1)).await.unwrap();
    assert_eq!(handle.call(Command::New).await, Err(CallError::NotAgreed { needed: 1, agreed: 0 }));

    old.stop().await;
    let upgraded = members.builder::<Counter<1>>(3).start().unwrap();
    until("the members agree", async || handle.call(Command::New).await == Ok(1)).await;
    upgraded.handle().read(|_| ()).await.unwrap();
    upgraded.stop().await;
    let failure = members.builder::<Counter>(3).start().unwrap().wait().await.unwrap_err();
    assert!(failure.to_string().contains("upgrade this member"), "{failure}");
}

#[tokio::test]
async fn a_member_answers_while_a_command_is_slow() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Typed::<Counter>::new()).unwrap();
    let leader = cluster.leader().await;
    leader.call(Command::Add(1)).await.unwrap();
    let (caller, applied) =
        (leader.with_timeout(driftless_harness::TIMEOUT), leader.metrics().applied);
    let slow = tokio::spawn(async move { caller.call(Command::Wait).await });
    until("the command begins", async || leader.metrics().applied > applied).await;
    // The consensus thread answers this, whatever its role.
    let answer =
        tokio::time::timeout(driftless_harness::TIMEOUT, leader.promote_when_ready(Vec::new()))
            .await;
    GATE.set(()).unwrap();
    assert!(answer.is_ok(), "the member waits for the command");
    assert_eq!(slow.await.unwrap(), Ok(1));
}
