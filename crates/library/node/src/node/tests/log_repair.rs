//! Repair of damaged entries and snapshots.

use super::cluster::{Cluster, elected, options};
use super::disk::retains_nine_entries;
use crate::port::{NodeOptions, Report};
use driftless_raft::{Position, Role};

/// Three stopped members with thirty commands each.
fn all_stopped() -> Cluster {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    for token in 0..30 {
        cluster.propose(leader, token, "command");
    }
    cluster.advance(200_000);
    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster
}

/// Three members with forty commands each, most of them in snapshots. Returns the leader and the
/// followers too.
fn mostly_compacted() -> (Cluster, u64, Vec<u64>) {
    let mut cluster = elected(3, retains_nine_entries);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    cluster.advance(200_000);
    (cluster, leader, followers)
}

fn damage<const COUNT: usize>(cluster: &mut Cluster, id: u64, entries: [u64; COUNT]) {
    cluster.members.get_mut(&id).expect("a member").damaged = entries.into();
}

fn has_leader(cluster: &Cluster) -> bool {
    let mut nodes = cluster.members.values().filter_map(|member| member.node.as_ref());
    nodes.any(|node| node.status().role == Role::Leader)
}

#[test]
fn damaged_entries_are_repaired_from_other_members() {
    let mut cluster = all_stopped();
    damage(&mut cluster, 1, [4, 5, 6, 7, 8, 19, 30]);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.advance(3_000_000);
    let member = &cluster.members[&1];
    assert!(member.damaged.is_empty(), "{:?}", member.damaged);
    assert!(member.reports.contains(&Report::Mended), "{:?}", member.reports);
    assert_eq!(member.machine.seen.len(), 30);
    cluster.assert_same_state();
}

/// Each entry is intact on some member, but no member has all of them.
#[test]
fn members_repair_the_logs_of_each_other() {
    let mut cluster = all_stopped();
    damage(&mut cluster, 1, [4, 5, 10]);
    damage(&mut cluster, 2, [5, 6, 11]);
    damage(&mut cluster, 3, [6, 4, 12]);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.advance(3_000_000);
    let leader = cluster.leader();
    cluster.propose(leader, 50, "more");
    cluster.assert_applied(leader, 50, "31");
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

/// With a vote, the member would guarantee data that it does not have.
#[test]
fn a_member_does_not_vote_until_its_log_is_repaired() {
    let mut cluster = all_stopped();
    damage(&mut cluster, 1, [7]);
    damage(&mut cluster, 2, [7]);
    cluster.start(1);
    cluster.start(2);
    cluster.advance(20_000_000);
    assert!(!has_leader(&cluster));
    cluster.start(3);
    cluster.advance(3_000_000);
    assert!(has_leader(&cluster));
    cluster.assert_same_state();
}

/// A member that lags does not know whether the entry was committed.
#[test]
fn a_damaged_entry_is_not_dropped_because_one_member_lacks_it() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.kill(followers[0]);
    for token in 0..5 {
        cluster.propose(leader, token, "command");
    }
    cluster.assert_applied(leader, 4, "5");
    let last = cluster.members[&leader].disk.entries.last().expect("the log is not empty").position;
    cluster.kill(followers[1]);
    cluster.kill(leader);
    damage(&mut cluster, leader, [last.index.0]);
    cluster.start(leader);
    cluster.start(followers[0]);
    cluster.advance(10_000_000);
    assert!(!has_leader(&cluster));
    cluster.start(followers[1]);
    cluster.advance(3_000_000);
    assert_eq!(cluster.members[&leader].machine.seen.len(), 5);
    cluster.assert_same_state();
}

/// The damaged entry was never committed, so no other member has it.
#[test]
fn a_damaged_entry_is_dropped_if_another_was_committed_at_its_index() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    for id in &followers {
        cluster.crash(*id);
    }
    cluster.propose(leader, 1, "never replicated");
    let last = cluster.members[&leader].disk.entries.last().expect("the log is not empty").position;
    cluster.kill(leader);
    for id in followers {
        cluster.start(id);
    }
    cluster.advance(3_000_000);
    let next = cluster.leader();
    for token in 10..15 {
        cluster.propose(next, token, "command");
    }
    damage(&mut cluster, leader, [last.index.0]);
    cluster.start(leader);
    cluster.advance(3_000_000);
    assert!(
        !cluster.members[&leader].node.as_ref().expect("it runs").storage.repair.is_repairing()
    );
    assert_eq!(cluster.members[&leader].machine.seen.len(), 5);
    cluster.assert_same_state();
}

/// Stops a follower before it has taken a snapshot, and damages its third entry. The other members
/// apply `commands` more commands, and have the entry only in snapshots.
fn damaged_follower(commands: u64) -> (Cluster, u64, u64) {
    let mut cluster =
        elected(3, |id| NodeOptions { retained_entries: 0, ..retains_nine_entries(id) });
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let [follower, other] = followers[..] else { panic!("there are two") };
    cluster.members.get_mut(&follower).expect("a follower").saves_wait = true;
    for token in 0..12 {
        cluster.propose(leader, token, "command");
    }
    cluster.advance(200_000);
    cluster.kill(follower);
    let member = cluster.members.get_mut(&follower).expect("a follower");
    member.disk.snapshot = None;
    member.disk.files = driftless_log::memory::MemoryDisk::new();
    member.saves_wait = false;
    for token in 12..12 + commands {
        cluster.propose(leader, token, "command");
    }
    damage(&mut cluster, follower, [3]);
    (cluster, follower, other)
}

#[track_caller]
fn assert_repaired(cluster: &mut Cluster, id: u64) {
    let member = &cluster.members[&id];
    assert_eq!(member.stopped, None);
    assert!(member.reports.contains(&Report::Mended), "{:?}", member.reports);
    let leader = cluster.leader();
    cluster.propose(leader, 100, "more");
    cluster.advance(1_000_000);
    assert!(cluster.answer(leader, 100).is_some());
}

/// The snapshot covers only entries that the member knows to be committed, or more.
#[test]
fn a_snapshot_replaces_damaged_entries() {
    for commands in [0, 1, 9, 30] {
        let (mut cluster, follower, _) = damaged_follower(commands);
        cluster.start(follower);
        cluster.advance(3_000_000);
        assert_repaired(&mut cluster, follower);
        cluster.assert_same_state();
    }
}

/// No leader can be elected before this member votes again.
#[test]
fn a_snapshot_replaces_damaged_entries_without_a_leader() {
    for commands in [0, 30] {
        let (mut cluster, follower, other) = damaged_follower(commands);
        cluster.kill(other);
        cluster.advance(5_000_000);
        cluster.start(follower);
        cluster.advance(10_000_000);
        assert_repaired(&mut cluster, follower);
    }
}

/// The damaged member had started elections before it stopped.
#[test]
fn a_snapshot_is_accepted_from_a_group_in_an_earlier_term() {
    for commands in [0, 30] {
        let (mut cluster, follower, _) = damaged_follower(commands);
        let member = cluster.members.get_mut(&follower).expect("a follower");
        member.disk.hard_state.current_term.0 += 3;
        member.disk.hard_state.voted_for = None;
        cluster.start(follower);
        cluster.advance(10_000_000);
        assert_repaired(&mut cluster, follower);
        cluster.assert_same_state();
    }
}

/// A member that cannot load its snapshot gets another one, and does not lead before that.
#[test]
fn a_lost_snapshot_is_replaced_from_other_members() {
    let (mut cluster, leader, _) = mostly_compacted();
    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster.members.get_mut(&leader).expect("the leader").snapshot_damaged = true;
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.advance(5_000_000);
    let member = &cluster.members[&leader];
    assert_eq!(member.stopped, None);
    assert!(member.reports.contains(&Report::Mended), "{:?}", member.reports);
    let new = cluster.leader();
    cluster.propose(new, 100, "more");
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

/// The new snapshot covers only entries that the member has, or replaces its log.
#[test]
fn a_lost_snapshot_is_removed_after_its_replacement() {
    for commands in [0, 5, 40] {
        let (mut cluster, leader, followers) = mostly_compacted();
        cluster.kill(followers[0]);
        cluster.advance(5_000_000);
        for token in 40..40 + commands {
            cluster.propose(leader, token, "command");
        }
        let member = cluster.members.get_mut(&followers[0]).expect("a follower");
        (member.snapshot_damaged, member.saves_wait) = (true, true);
        cluster.start(followers[0]);
        cluster.advance(5_000_000);
        let disk = &cluster.members[&followers[0]].disk;
        assert_eq!(disk.oldest_kept, disk.base.as_ref().expect("a snapshot").last, "{commands}");
        assert_repaired(&mut cluster, followers[0]);
    }
}

/// After a crash, the member would need the snapshot that its log still refers to.
#[test]
fn a_repair_removes_no_snapshot_before_the_log_refers_to_the_new_one() {
    let (mut cluster, follower, _) = damaged_follower(0);
    cluster.members.get_mut(&follower).expect("a follower").compactions_hang = true;
    cluster.start(follower);
    cluster.advance(5_000_000);
    let member = &cluster.members[&follower];
    assert_eq!((member.loads, &member.disk.base), (1, &None));
    assert_eq!(member.disk.oldest_kept, Position::ZERO);
}

/// The member that lost its snapshot has the longest log, so no other member can lead.
#[test]
fn a_lost_snapshot_is_replaced_without_a_leader() {
    let (mut cluster, leader, followers) = mostly_compacted();
    cluster.kill(followers[0]);
    cluster.propose(leader, 50, "one more");
    cluster.kill(followers[1]);
    cluster.kill(leader);
    cluster.members.get_mut(&leader).expect("the leader").snapshot_damaged = true;
    cluster.start(leader);
    cluster.start(followers[0]);
    cluster.advance(10_000_000);
    assert_repaired(&mut cluster, leader);
}

/// Its state machine waits for a snapshot that no member can read, while the cluster accepts
/// commands.
#[test]
fn a_lagging_state_machine_does_not_keep_entries_in_memory() {
    let (mut cluster, leader, followers) = mostly_compacted();
    cluster.kill(followers[0]);
    for member in cluster.members.values_mut() {
        (member.snapshot_damaged, member.saves_wait) = (true, true);
    }
    cluster.start(followers[0]);
    cluster.advance(200_000);
    for token in 100..200 {
        cluster.propose(leader, token, "command");
    }
    let node = cluster.members[&followers[0]].node.as_ref().expect("it runs");
    assert!(node.status().applied_index < node.status().durable_index, "{:?}", node.status());
    assert_eq!(node.storage.payloads.unapplied_bytes(), 0);
}
