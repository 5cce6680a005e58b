//! Snapshots: taken, sent, loaded.

use super::cluster::{Cluster, elected, options};
use crate::Node;
use crate::envelope::OpenSession;
use crate::port::SnapshotChunk;
use crate::port::{
    Action, Answer, ClientRequest, Event, LogDone, NodeOptions, Report, RequestError, RequestToken,
    SnapshotDone, SnapshotJob,
};
use crate::port::{Condition, Unused};
use crate::snapshots::due::Reason;
use crate::snapshots::{ChunkSender, Snapshots};
use bytes::Bytes;
use driftless_codec::EntryKind;
use driftless_log::SnapshotMeta;
use driftless_raft::Index;
use driftless_raft::{Membership, NodeId, Position, Time};

pub(super) fn frequent_snapshots(id: NodeId) -> NodeOptions {
    let mut options = NodeOptions {
        snapshot_every_entries: 10,
        retained_entries: 2,
        snapshot_chunk_bytes: 7,
        cache_bytes_max: 500,
        ..NodeOptions::new(id)
    };
    // The log is not retained for followers that lag more.
    options.raft.catch_up_entries_max = 2;
    options
}

#[test]
fn snapshots_of_a_large_state_stay_in_proportion_to_the_log() {
    let options = NodeOptions { snapshot_every_entries: 10_000, ..NodeOptions::new(NodeId(1)) };
    let entries_until_due = |state_bytes, entry_bytes| {
        let mut snapshots = Snapshots::new(None);
        snapshots.set_state_bytes(state_bytes);
        (1..1 << 23).find(|_| {
            snapshots.count(1, entry_bytes);
            snapshots.due(&options, false).is_some()
        })
    };
    assert_eq!(entries_until_due(16 << 20, 0), Some(10_000));
    assert_eq!(entries_until_due(1040 << 20, 896), Some(1 << 19));
    assert_eq!(entries_until_due(1040 << 20, 0), Some(1 << 22));
}

#[test]
fn a_snapshot_of_a_large_state_does_not_wait_if_it_is_needed() {
    let options = frequent_snapshots(NodeId(1));
    let reason = |low_space, cause: &dyn Fn(&mut Snapshots)| {
        let mut snapshots = Snapshots::new(None);
        snapshots.set_state_bytes(1 << 30);
        snapshots.count(100, 100);
        cause(&mut snapshots);
        snapshots.end_pause(Time(u64::MAX));
        snapshots.due(&options, low_space)
    };
    assert_eq!(reason(false, &|_| {}), None);
    assert_eq!(reason(true, &|_| {}), Some(Reason::DiskSpace));
    assert_eq!(reason(false, &|it| _ = it.request_by_log()), Some(Reason::DiskSpace));
    assert_eq!(reason(false, &|it| it.demand(Index(1))), Some(Reason::Application));
    assert_eq!(reason(false, &|it| it.demand_file(Index(1))), Some(Reason::Export));
    assert_eq!(reason(false, &|it| _ = it.lose_newest()), Some(Reason::Damage));
    assert_eq!(reason(false, &|it| it.failed(Time(0), &options, false)), Some(Reason::Overdue));
}

/// A follower that responds and lags only slightly needs no snapshot.
#[test]
fn the_log_is_retained_for_a_follower_that_lags_slightly() {
    let options = |id| {
        let mut options = frequent_snapshots(id);
        options.raft.catch_up_entries_max = 1_000;
        options
    };
    let mut cluster = elected(3, options);
    let (leader, other) = (cluster.leader(), cluster.followers()[1]);
    let follower = cluster.followers()[0];
    cluster.propose(leader, 0, "x");
    cluster.kill(follower);
    // The last response of the follower is recent.
    for token in 1..20 {
        cluster.propose(other, token, "x");
    }
    assert!(cluster.members[&leader].disk.snapshot.is_some());
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(cluster.members[&follower].loads, 0);
    cluster.assert_same_state();
}

#[test]
fn a_lagging_follower_receives_a_snapshot_in_chunks() {
    let mut cluster = elected(3, frequent_snapshots);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.kill(follower);
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    let kept = cluster.members[&leader].disk.entries.len();
    assert!(kept < 20, "{kept} entries remain after a snapshot");
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(cluster.members[&follower].loads, 1, "one snapshot was loaded");
    assert_eq!(cluster.members[&follower].machine.seen.len(), 40);
    // The snapshot contains the sessions.
    cluster.propose(follower, 50, "after");
    cluster.assert_applied(follower, 50, "41");
    cluster.advance(200_000);
    cluster.assert_same_state();

    cluster.kill(leader);
    cluster.start(leader);
    cluster.advance(2_000_000);
    cluster.assert_same_state();
}

#[test]
fn the_log_is_retained_while_a_follower_installs_a_snapshot_of_any_size() {
    let one_chunk = |id| NodeOptions { snapshot_chunk_bytes: 1 << 20, ..frequent_snapshots(id) };
    for options in [frequent_snapshots, one_chunk] {
        let mut cluster = elected(3, options);
        let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
        let newest = |cluster: &Cluster, id: u64| {
            cluster.members[&id].disk.snapshot.as_ref().map(|meta| meta.last)
        };
        let mut tokens = 0..;
        let mut write = |cluster: &mut Cluster| {
            cluster.propose(leader, tokens.next().expect("it has no end"), "command");
        };
        cluster.kill(follower);
        while newest(&cluster, leader).is_none_or(|last| last.index.0 < 30) {
            write(&mut cluster);
        }
        // The leader keeps twice the entries that follow the snapshot at its delivery.
        for _ in 0..8 {
            write(&mut cluster);
        }
        cluster.start(follower);
        cluster.members.get_mut(&follower).expect("a member").stalled = Some(Vec::new());
        cluster.run_until(|cluster| newest(cluster, follower).is_some());
        cluster.settle();

        let before = newest(&cluster, leader);
        while newest(&cluster, leader) == before {
            write(&mut cluster);
        }
        let results = cluster.members.get_mut(&follower).and_then(|it| it.stalled.take());
        cluster.queue.extend(results.into_iter().flatten().map(|it| (follower, Event::Log(it))));
        cluster.advance(2_000_000);
        let chunk_bytes = options(NodeId(leader)).snapshot_chunk_bytes;
        assert_eq!(cluster.members[&follower].loads, 1, "with chunks of {chunk_bytes} bytes");
        cluster.assert_same_state();
    }
}

#[test]
fn a_snapshot_for_space_does_not_keep_the_log_for_a_long_transfer() {
    let mut cluster = elected(3, frequent_snapshots);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.kill(follower);
    for token in 0..50 {
        cluster.propose(leader, token, "command");
    }
    cluster.start(follower);
    cluster.run_until(|cluster| {
        let raft = &cluster.members[&leader].node.as_ref().expect("it runs").raft;
        raft.log_needed_from(Time(cluster.now)).0 + 2 < raft.log_terms().last().index.0
    });
    let newest = |cluster: &Cluster| {
        cluster.members[&leader].node.as_ref().and_then(|node| node.snapshots.newest().cloned())
    };
    let before = newest(&cluster);
    cluster.queue.push_back((leader, Event::Log(LogDone::SnapshotWanted)));
    cluster.run_until(|cluster| newest(cluster) != before);
    let log = cluster.members[&leader].node.as_ref().expect("it runs").raft.log_terms();
    assert_eq!(log.last().index.0 - log.base().index.0, 2);
}

/// A restarted member may be saving a snapshot of its own when the leader's snapshot arrives.
#[test]
fn a_chunk_refused_while_a_snapshot_is_saved_is_requested_again() {
    let mut cluster = elected(3, frequent_snapshots);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.kill(follower);
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    cluster.start(follower);
    let node =
        |cluster: &mut Cluster| cluster.members.get_mut(&follower).and_then(|m| m.node.take());
    let mut busy = node(&mut cluster).expect("it runs");
    busy.snapshots.begin_saving(Reason::Interval);
    cluster.members.get_mut(&follower).expect("a member").node = Some(busy);
    cluster.advance(300_000);
    assert_eq!(cluster.members[&follower].loads, 0, "it is saving its own snapshot");

    let mut done = node(&mut cluster).expect("it runs");
    let (moment, mut actions) = (cluster.moment(), Vec::new());
    let saved = SnapshotDone::Saved {
        result: Err(std::io::Error::other("the disk is full").into()),
        is_whole: true,
    };
    done.handle(moment, Event::Snapshot(saved), &mut actions);
    cluster.members.get_mut(&follower).expect("a member").node = Some(done);
    cluster.carry_out(follower, actions);
    cluster.advance(300_000);
    assert_eq!(cluster.members[&follower].loads, 1, "before the transfer times out");
    cluster.assert_same_state();
}

/// The other members apply a command of an isolated follower, and take a snapshot, which the
/// follower then installs. `meanwhile` runs on the leader after the command.
fn covered_by_a_snapshot(meanwhile: fn(&mut Node, NodeId)) -> (Cluster, u64) {
    let mut cluster = elected(3, frequent_snapshots);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (follower, other) = (followers[0], followers[1]);
    cluster.propose(follower, 1, "first");
    // The command reaches the leader, then the follower is cut off.
    let request = ClientRequest::Propose {
        token: RequestToken(2),
        command: Bytes::from_static(b"covered"),
        deadline: Time(cluster.now + 60_000_000),
    };
    let moment = cluster.moment();
    let mut actions = Vec::new();
    let node = cluster.members.get_mut(&follower).and_then(|m| m.node.as_mut()).expect("it runs");
    node.handle(moment, Event::Client(request), &mut actions);
    node.flush(moment, &mut actions);
    cluster.carry_out(follower, actions);
    let forward = cluster.queue.pop_front().expect("the forwarded command");
    cluster.isolated.push(follower);
    cluster.unlink(follower);
    cluster.queue.push_front(forward);
    cluster.settle();
    let node = cluster.members.get_mut(&leader).and_then(|m| m.node.as_mut()).expect("it leads");
    meanwhile(node, NodeId(follower));
    for token in 0..40 {
        cluster.propose(other, 100 + token, "more");
    }
    assert_eq!(cluster.answer(follower, 2), None);
    cluster.isolated.clear();
    for id in [leader, other] {
        cluster.connect(follower, id);
        cluster.connect(id, follower);
    }
    cluster.settle();
    cluster.advance(10_000_000);
    assert!(cluster.members[&follower].loads > 0);
    cluster.assert_same_state();
    (cluster, follower)
}

#[test]
fn a_reply_is_recovered_from_the_sessions_in_a_snapshot() {
    let (cluster, follower) = covered_by_a_snapshot(|_, _| {});
    cluster.assert_applied(follower, 2, "2");
}

/// The next session does not know the command, so a retry in it would apply the command again.
#[test]
fn a_command_is_not_retried_if_a_snapshot_covers_the_end_of_its_session() {
    let (mut cluster, follower) = covered_by_a_snapshot(|leader, follower| {
        // A late request for a session of an earlier boot of the follower.
        let open = OpenSession { node: follower, boot: 99 };
        leader.requests.forwarded.add([(follower, EntryKind::Session, open.encode())]);
    });
    let lost = Answer::Refused(RequestError::SessionLost);
    assert_eq!(cluster.answer(follower, 2), Some(&lost));
    cluster.propose(follower, 3, "after");
    cluster.advance(1_000_000);
    assert!(matches!(cluster.answer(follower, 3), Some(Answer::Applied { .. })));
    let seen = &cluster.members[&follower].machine.seen;
    assert_eq!(seen.iter().filter(|command| *command == "covered").count(), 1);
}

/// The state of the older snapshot must not be taken for that of the newer one: entries after the
/// newer one would be applied to it.
#[test]
fn a_snapshot_received_while_another_is_loaded_is_loaded_after_it() {
    let mut cluster = elected(3, options);
    let follower = cluster.followers()[0];
    let moment = cluster.moment();
    let node = cluster.members.get_mut(&follower).and_then(|m| m.node.as_mut()).expect("it runs");
    let membership = node.raft().membership().clone();
    let meta =
        |index| SnapshotMeta { last: Position::new(1, index), membership: membership.clone() };
    let sidecar = node.applier.sidecar();
    let loads = |actions: &mut Vec<Action>| -> Vec<u64> {
        let jobs = actions.drain(..).filter_map(|action| match action {
            Action::Snapshot(SnapshotJob::Load { meta }) => Some(meta.last.index.0),
            _ => None,
        });
        jobs.collect()
    };
    let mut actions = Vec::new();
    node.snapshots.loads.request(meta(100));
    node.advance_state_machine(&mut actions);
    node.snapshots.loads.request(meta(200));
    node.advance_state_machine(&mut actions);
    assert_eq!(loads(&mut actions), [100]);
    for (loaded, then) in [(100, vec![200]), (200, vec![])] {
        let done =
            SnapshotDone::Loaded { result: Ok(sidecar.clone()), condition: Condition::default() };
        node.handle(moment, Event::Snapshot(done), &mut actions);
        assert_eq!(node.applied_position(), Position::new(1, loaded));
        assert_eq!(loads(&mut actions), then);
    }
}

#[test]
fn a_damaged_snapshot_is_replaced_and_the_new_one_is_sent() {
    let options = |id| {
        let mut options = frequent_snapshots(id);
        options.raft.snapshots_from_followers = false;
        options
    };
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.kill(follower);
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    cluster.members.get_mut(&leader).expect("the leader").snapshot_damaged = true;
    // There are no more writes, so no other snapshot would ever be due.
    cluster.start(follower);
    cluster.advance(5_000_000);
    assert_eq!(cluster.members[&follower].machine.seen.len(), 40);
    let reports = &cluster.members[&leader].reports;
    let lost = reports.iter().filter(|report| matches!(report, Report::SnapshotLost(_)));
    assert_eq!(lost.count(), 1, "it is reported once: {reports:?}");
    cluster.assert_same_state();
}

#[test]
fn the_log_is_compacted_only_after_the_snapshot_is_durable() {
    let mut cluster = elected(1, frequent_snapshots);
    let base = |cluster: &Cluster| {
        cluster.members[&1].node.as_ref().expect("it runs").raft().log_terms().base().index.0
    };
    cluster.members.get_mut(&1).expect("the member").saves_wait = true;
    for token in 0..30 {
        cluster.propose(1, token, "command");
    }
    let member = cluster.members.get_mut(&1).expect("the member");
    assert!(member.disk.entries.len() >= 30, "{}", member.disk.entries.len());
    let done = member.waiting.pop().expect("a snapshot was saved");
    assert!(member.waiting.is_empty(), "one snapshot at a time");
    assert_eq!(base(&cluster), 0);
    cluster.queue.push_back((1, Event::Snapshot(done)));
    cluster.settle();
    assert!(base(&cluster) > 0);
    assert!(cluster.members[&1].disk.entries.len() < 30);
}

/// The log refers to the previous snapshot until its compaction is durable.
#[test]
fn a_snapshot_is_removed_only_after_the_log_refers_to_a_later_one() {
    let mut cluster = elected(1, options);
    for token in 0..5 {
        cluster.propose(1, token, "command");
    }
    let moment = cluster.moment();
    let node = cluster.members.get_mut(&1).and_then(|member| member.node.as_mut());
    let node = node.expect("it runs");
    let membership = node.raft().membership().clone();
    let mut actions = Vec::new();
    let [first, second] = [3, 5].map(|index| Position::new(1, index));
    for last in [first, second] {
        let result = Ok(SnapshotMeta { last, membership: membership.clone() });
        node.snapshots.begin_saving(Reason::Interval);
        node.handle(
            moment,
            Event::Snapshot(SnapshotDone::Saved { result, is_whole: true }),
            &mut actions,
        );
    }
    for named in [first, second] {
        actions.clear();
        let done = LogDone::Compacted { snapshot: named };
        node.handle(moment, Event::Log(done), &mut actions);
        let keeps = actions.iter().find_map(|action| match action {
            Action::Snapshot(SnapshotJob::Discard(Unused::Before(keep))) => Some(*keep),
            _ => None,
        });
        assert_eq!(keeps, Some(named));
    }
}

/// The transfer of another sender was interrupted, and its last chunk is still being written.
#[test]
fn a_chunk_refused_while_another_is_written_is_requested_again() {
    let mut cluster = elected(3, |id| {
        let mut options = frequent_snapshots(id);
        options.raft.snapshots_from_followers = false;
        options
    });
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let other = NodeId(cluster.followers()[1]);
    cluster.kill(follower);
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    cluster.start(follower);
    let term = cluster.members[&leader].node.as_ref().expect("it runs").raft().term();
    let sender = ChunkSender { from: other, term, leader: NodeId(leader) };
    let node =
        |cluster: &mut Cluster| cluster.members.get_mut(&follower).and_then(|m| m.node.take());
    let mut busy = node(&mut cluster).expect("it runs");
    let meta = SnapshotMeta { last: Position::new(1, 9), membership: Membership::default() };
    let bytes = "a chunk".into();
    let chunk = SnapshotChunk { meta: meta.clone(), maker: 0, offset: 0, bytes, done: false };
    assert!(busy.snapshots.begin_writing(sender, &chunk));
    cluster.members.get_mut(&follower).expect("a member").node = Some(busy);
    cluster.advance(300_000);
    assert_eq!(cluster.members[&follower].loads, 0, "it is writing the other chunk");

    let mut done = node(&mut cluster).expect("it runs");
    let (moment, mut actions) = (cluster.moment(), Vec::new());
    let written = SnapshotDone::Written { meta, received: 7, done: false };
    done.handle(moment, Event::Snapshot(written), &mut actions);
    cluster.members.get_mut(&follower).expect("a member").node = Some(done);
    cluster.carry_out(follower, actions);
    cluster.advance(300_000);
    assert_eq!(cluster.members[&follower].loads, 1, "before the transfer times out");
    cluster.assert_same_state();
}

#[test]
fn a_leader_that_loads_a_snapshot_for_too_long_hands_over() {
    let mut cluster = elected(3, |id| NodeOptions {
        pending_bytes_max: 2_000,
        ..super::disk::retains_nine_entries(id)
    });
    let (slow, others) = (cluster.leader(), cluster.followers());
    for token in 0..40 {
        cluster.propose(slow, token, "command");
    }
    cluster.advance(200_000);
    cluster.kill(others[0]);
    cluster.kill(others[1]);
    cluster.propose(slow, 50, "only on this member");
    cluster.kill(slow);
    cluster.members.get_mut(&slow).expect("a member").loads_hang = true;
    cluster.start(slow);
    cluster.start(others[0]);
    cluster.run_until(|cluster| cluster.running(slow).status().leader == Some(NodeId(slow)));
    for token in 100..160 {
        cluster.propose(others[0], token, "more");
    }
    cluster.advance(3_000_000);
    assert_eq!(cluster.leader(), others[0]);
    cluster.propose(others[0], 200, "and more");
    cluster.advance(200_000);
    assert!(matches!(cluster.answer(others[0], 200), Some(Answer::Applied { .. })));
}
