//! Disks that are full or damaged.

use super::cluster::{Cluster, elected, options};
use super::member::AMPLE;
use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::Sessions;
use crate::apply::sidecar;
use crate::port::{
    Answer, ClientRequest, Event, LogDone, LogJob, MemberChange, NodeOptions, Report, RequestError,
    RequestToken, StopReason,
};
use crate::storage::log_space::{FullDisks, LogSpace};
use crate::{Node, StartError};
use driftless_log::{Identity, Recovered, Room};
use driftless_machine::{AppliedPosition, Durable};
use driftless_raft::Role;
use driftless_raft::{
    Change, GroupId, HardState, LogTerms, Membership, Moment, NodeId, Term, TermRange, Time,
};
use std::collections::BTreeMap;

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    cluster.propose(leader, 1, "one");
    for member in cluster.members.values_mut() {
        member.room = Room { low_space: true, ..AMPLE };
    }
    // The node learns of it with the next record.
    cluster.propose(leader, 2, "two");
    cluster.advance(200_000);
    let refused = Some(Answer::Refused(RequestError::DiskFull));
    for id in 1..=3 {
        cluster.propose(id, 3, "three");
        assert_eq!(cluster.answer(id, 3), refused.as_ref(), "member {id}");
        cluster.read(id, 4);
        assert_eq!(cluster.answer(id, 4), Some(&Answer::ReadReady), "member {id}");
    }
    cluster.advance(5_000_000);
    assert_eq!(cluster.leader(), leader, "there was no election");
    for id in 1..=3 {
        cluster.members.get_mut(&id).expect("a member").room = AMPLE;
        cluster.queue.push_back((id, Event::Log(LogDone::Room(AMPLE))));
    }
    // By then, the followers' reports have expired.
    cluster.advance(1_000_000);
    cluster.propose(leader, 5, "five");
    cluster.assert_applied(leader, 5, "3");
    cluster.advance(200_000);
    cluster.assert_same_state();
}

pub(super) const FULL: Room = Room { claimed_bytes: 0, low_space: true };

pub(super) fn set_room(cluster: &mut Cluster, ids: impl IntoIterator<Item = u64>, room: Room) {
    for id in ids {
        cluster.members.get_mut(&id).expect("a member").room = room;
        cluster.queue.push_back((id, Event::Log(LogDone::Room(room))));
    }
    cluster.settle();
}

/// A host repeats the attempt whenever the term changes, so a new term without its entries would cause a busy loop.
#[test]
fn a_survivor_begins_no_term_until_its_log_has_space_for_the_recovery() {
    let attempt = |cluster: &mut Cluster, id: u64| {
        let (moment, mut actions) = (cluster.moment(), Vec::new());
        let node = cluster.members.get_mut(&id).and_then(|it| it.node.as_mut()).expect("it runs");
        let before = (node.raft.term(), node.raft.last());
        node.continue_alone(moment, &mut actions);
        let is_alone = node.raft.membership().iter().count() == 1;
        assert!(is_alone || (node.raft.term(), node.raft.last()) == before);
        cluster.carry_out(id, actions);
        cluster.flush(id);
        cluster.settle();
        is_alone
    };
    for claimed_bytes in (0..1_000).step_by(25) {
        let mut cluster = elected(3, options);
        let (leader, followers) = (cluster.leader(), cluster.followers());
        let survivor = followers[0];
        cluster.propose(leader, 1, "one");
        cluster.kill(followers[1]);
        cluster.kill(leader);
        set_room(&mut cluster, [survivor], Room { claimed_bytes, low_space: false });
        // The log gets more space if the node asks for it.
        cluster.members.get_mut(&survivor).expect("a member").room = AMPLE;
        assert!((0..2).any(|_| attempt(&mut cluster, survivor)), "with {claimed_bytes} bytes");
        cluster.advance(3_000_000);
        cluster.propose(survivor, 2, "two");
        cluster.assert_applied(survivor, 2, "2");
    }
}

/// No disk has space for entries, and the leader crashes. The next leader commits the empty entry
/// of its term in the reserve, and serves reads.
#[test]
fn elections_and_reads_work_while_all_disks_are_full() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, 1..=3, FULL);
    cluster.kill(leader);
    cluster.advance(5_000_000);
    let new = cluster.leader();
    for id in followers {
        cluster.read(id, 2);
        assert_eq!(cluster.answer(id, 2), Some(&Answer::ReadReady), "member {id}");
    }
    cluster.propose(new, 3, "three");
    assert_eq!(cluster.answer(new, 3), Some(&Answer::Refused(RequestError::DiskFull)));
    set_room(&mut cluster, 1..=3, AMPLE);
    cluster.propose(new, 4, "four");
    cluster.assert_applied(new, 4, "2");
    cluster.start(leader);
    cluster.advance(2_000_000);
    cluster.assert_same_state();
}

/// A follower that does not know its space discards the entries that it receives.
#[test]
fn a_member_knows_its_log_space_from_the_start() {
    let mut cluster = elected(3, options);
    let follower = cluster.followers()[0];
    cluster.kill(follower);
    cluster.isolated.push(follower);
    cluster.start(follower);
    let node = cluster.members[&follower].node.as_ref().expect("it runs");
    assert!(node.storage.space.budget().any > 0);
}

#[test]
fn a_follower_with_a_full_disk_catches_up_when_it_has_space() {
    let mut cluster = elected(3, options);
    let (leader, full) = (cluster.leader(), cluster.followers()[0]);
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, [full], FULL);
    for token in 2..10 {
        cluster.propose(leader, token, "more");
        cluster.assert_applied(leader, token, &token.to_string());
    }
    // The follower could not apply the command, and therefore not answer it.
    cluster.propose(full, 20, "more");
    assert_eq!(cluster.answer(full, 20), Some(&Answer::Refused(RequestError::DiskFull)));
    assert!(full_disks(&cluster, full).refuses_writes);
    cluster.advance(5_000_000);
    assert_eq!(cluster.leader(), leader, "the full member causes no election");
    assert_eq!(cluster.members[&full].machine.seen.len(), 1);
    set_room(&mut cluster, [full], AMPLE);
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

#[test]
fn writes_are_refused_at_once_if_no_quorum_has_disk_space() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, followers.clone(), FULL);
    cluster.propose(leader, 2, "two");
    cluster.advance(500_000);
    assert_eq!(cluster.answer(leader, 2), None, "it is already in a log");
    let refused = Some(Answer::Refused(RequestError::DiskFull));
    cluster.propose(leader, 3, "three");
    cluster.propose(followers[0], 4, "four");
    assert_eq!(cluster.answer(leader, 3), refused.as_ref());
    assert_eq!(cluster.answer(followers[0], 4), refused.as_ref());
    cluster.read(leader, 5);
    assert_eq!(cluster.answer(leader, 5), Some(&Answer::ReadReady));
    set_room(&mut cluster, [followers[0]], AMPLE);
    cluster.advance(1_500_000);
    cluster.assert_applied(leader, 2, "2");
    cluster.propose(leader, 6, "six");
    cluster.assert_applied(leader, 6, "3");
    set_room(&mut cluster, [followers[1]], AMPLE);
    cluster.advance(1_500_000);
    cluster.assert_same_state();
}

#[test]
fn refused_commands_of_followers_wake_a_quiesced_leader() {
    let mut cluster = elected(3, |id| {
        let mut options = options(id);
        options.raft.quiesce_after_us = Some(500_000);
        options
    });
    let (leader, followers) = (cluster.leader(), cluster.followers());
    for &id in &followers {
        cluster.propose(id, 1, "one");
    }
    set_room(&mut cluster, 1..=3, NEARLY_FULL);
    cluster.advance(20_000_000);
    let raft =
        |cluster: &Cluster| cluster.members[&leader].node.as_ref().expect("it runs").raft().clone();
    let before = raft(&cluster);
    assert!(before.is_quiesced());
    for id in followers {
        cluster.propose(id, 2, "two");
        assert_eq!(cluster.answer(id, 2), Some(&Answer::Refused(RequestError::DiskFull)));
    }
    assert!(!raft(&cluster).is_quiesced(), "the followers expect heartbeats");
    cluster.advance(20_000_000);
    assert_eq!(raft(&cluster).term(), before.term());
    assert!(raft(&cluster).is_quiesced());
}

pub(super) const NEARLY_FULL: Room = Room { claimed_bytes: 10_000, low_space: true };

#[test]
fn deletions_are_replicated_while_all_disks_are_nearly_full() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    set_room(&mut cluster, 1..=3, NEARLY_FULL);
    cluster.advance(500_000);
    let refused = Some(Answer::Refused(RequestError::DiskFull));
    for (token, id) in [(10, leader), (20, followers[0])] {
        // Both arrive together. The refused command does not delay the other one.
        cluster.enqueue_command(id, token, "keep");
        cluster.enqueue_command(id, token + 1, "free");
        cluster.settle();
        assert_eq!(cluster.answer(id, token), refused.as_ref(), "member {id}");
        assert!(matches!(cluster.answer(id, token + 1), Some(Answer::Applied { .. })));
    }
    // A member can be removed.
    let gone = NodeId(followers[1]);
    let change = MemberChange::from(Change::Remove(gone));
    let deadline = Time(cluster.now + 5_000_000);
    let request = ClientRequest::Change { token: RequestToken(30), change, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
    cluster.advance(1_000_000);
    assert_eq!(cluster.answer(leader, 30), Some(&Answer::Changed));
}

fn full_disks(cluster: &Cluster, id: u64) -> FullDisks {
    cluster.members[&id].node.as_ref().expect("it runs").full_disks(Time(cluster.now))
}

#[test]
fn a_leader_with_a_full_disk_hands_over_to_a_member_with_space() {
    let mut cluster = elected(3, options);
    let full = cluster.leader();
    cluster.propose(full, 1, "one");
    set_room(&mut cluster, [full], NEARLY_FULL);
    for token in 2..30 {
        // Clients notice no interruption.
        cluster.propose(full, token, "more");
        cluster.advance(100_000);
        cluster.assert_applied(full, token, &token.to_string());
        assert!(!full_disks(&cluster, full).refuses_writes);
    }
    assert_ne!(cluster.leader(), full);
    assert!(full_disks(&cluster, full).members.contains(&NodeId(full)), "it is still full");
}

/// The log reports a full disk when a large command does not fit, and free space again after its next job.
#[test]
fn a_leader_hands_over_if_its_disk_is_full_again_and_again_but_not_for_rare_moments() {
    for (pause_us, hands_over) in [(50_000, true), (1_500_000, false)] {
        let mut cluster = elected(3, options);
        let leader = cluster.leader();
        for _ in 0..20 {
            set_room(&mut cluster, [leader], NEARLY_FULL);
            cluster.advance(100_000);
            set_room(&mut cluster, [leader], AMPLE);
            cluster.advance(pause_us);
        }
        assert_eq!(cluster.leader() != leader, hands_over);
    }
}

/// A successor that is cut off looks like one whose disk is slow.
#[test]
fn a_full_member_gives_its_successor_time_and_then_campaigns_again() {
    let mut cluster = elected(3, options);
    let full = cluster.leader();
    let role = |cluster: &Cluster| cluster.members[&full].node.as_ref().unwrap().status().role;
    set_room(&mut cluster, [full], NEARLY_FULL);
    cluster.run_until(|cluster| role(cluster) != Role::Leader);
    let handed_over_at = cluster.now;
    for id in (1..=3).filter(|id| *id != full) {
        cluster.crash(id);
    }
    cluster.run_until(|cluster| role(cluster) == Role::PreCandidate);
    let timeouts = (cluster.now - handed_over_at) / options(NodeId(full)).raft.election_timeout_us;
    assert!((5..10).contains(&timeouts), "{timeouts}");
}

#[test]
fn all_members_report_that_writes_are_refused() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    set_room(&mut cluster, [leader, followers[0]], NEARLY_FULL);
    cluster.advance(500_000);
    for id in 1..=3 {
        let disks = full_disks(&cluster, id);
        assert!(disks.refuses_writes && disks.members.contains(&NodeId(leader)), "{id}: {disks:?}");
    }
    set_room(&mut cluster, 1..=3, AMPLE);
    cluster.advance(1_500_000);
    for id in 1..=3 {
        assert_eq!(full_disks(&cluster, id), FullDisks::default());
    }
}

/// Several disks fill up before the leader learns of it. An entry that no quorum has space for
/// precedes the deletion that would free some.
#[test]
fn an_entry_that_no_quorum_can_store_does_not_block_deletions_forever() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, followers.clone(), NEARLY_FULL);
    cluster.propose(leader, 2, "long".repeat(2_000).leak());
    cluster.propose(leader, 3, "free");
    assert_eq!(cluster.answer(leader, 3), None, "it follows the long entry");
    cluster.advance(12_000_000);
    let new = cluster.leader();
    assert_ne!(new, leader);
    cluster.propose(new, 4, "free");
    assert!(matches!(cluster.answer(new, 4), Some(Answer::Applied { .. })));
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

/// Every read starts a round, which the follower answers. The leader must not send the discarded
/// entries again in every round.
#[test]
fn entries_are_not_sent_to_a_full_follower_for_every_read() {
    let mut cluster = elected(3, options);
    let (leader, full) = (cluster.leader(), cluster.followers()[0]);
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, [full], FULL);
    let long = &*"long".repeat(10_000).leak();
    cluster.propose(leader, 2, long);
    let before = cluster.members[&leader].written_bytes;
    for token in 0..200 {
        cluster.read(leader, 100 + token);
        assert_eq!(cluster.answer(leader, 100 + token), Some(&Answer::ReadReady));
        cluster.advance(1_000);
    }
    let written = cluster.members[&leader].written_bytes - before;
    assert!(written < 25 * long.len(), "{written} bytes for 200 reads");
    set_room(&mut cluster, [full], AMPLE);
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

/// The log of this test cluster asserts that every record fits.
#[test]
fn waiting_commands_are_appended_as_the_log_claims_space() {
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    cluster.propose(leader, 1, "one");
    cluster.advance(200_000);
    set_room(&mut cluster, 1..=3, Room { claimed_bytes: 900, low_space: false });
    for token in 2..40 {
        cluster.enqueue_command(leader, token, "command");
    }
    cluster.advance(3_000_000);
    for token in 2..40 {
        cluster.assert_applied(leader, token, &token.to_string());
    }
    // A command that exceeds the claimed space: the node requests more from the log.
    set_room(&mut cluster, 1..=3, Room { claimed_bytes: 10, low_space: false });
    for member in cluster.members.values_mut() {
        member.room = AMPLE;
    }
    cluster.propose(leader, 50, "fifty");
    cluster.advance(1_000_000);
    cluster.assert_applied(leader, 50, "40");
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

#[test]
fn no_entry_counts_on_space_that_the_log_is_returning() {
    let (mut space, low) = (LogSpace::default(), Room { claimed_bytes: 60 << 20, low_space: true });
    space.update(Room { low_space: false, ..low });
    assert!(space.request_shrinking().is_none(), "the checkpoint has another problem");

    space.update(low);
    let Some(LogJob::ShrinkClaim { bytes }) = space.request_shrinking() else { panic!("no job") };
    assert!(space.request_shrinking().is_none());
    // The log has sent this report before it got the job.
    space.update(low);
    assert!((2 << 20..bytes).contains(&space.budget().freeing));
    space.claim_shrunk();
    assert!((2 << 20..bytes).contains(&space.budget().freeing));

    space.update(Room { low_space: false, ..low });
    assert!(space.budget().any > 50 << 20);
}

fn without_cache(id: NodeId) -> NodeOptions {
    NodeOptions { cache_bytes_max: 0, ..NodeOptions::new(id) }
}

/// An entry that a restarted follower needs is damaged on the leader, and optionally on the other
/// follower too.
fn leader_with_damaged_entry(also_on_follower: bool) -> (Cluster, u64, Vec<u64>) {
    let mut cluster = elected(3, without_cache);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.kill(followers[0]);
    for token in 0..10 {
        cluster.propose(leader, token, "command");
    }
    cluster.advance(200_000);
    for id in [leader, followers[1]] {
        if id == leader || also_on_follower {
            cluster.members.get_mut(&id).expect("a member").damaged = [8].into();
        }
    }
    cluster.start(followers[0]);
    cluster.advance(1_000_000);
    (cluster, leader, followers)
}

#[test]
fn a_leader_repairs_an_unreadable_entry_from_its_peers() {
    let (cluster, leader, _) = leader_with_damaged_entry(false);
    assert_eq!(cluster.leader(), leader);
    assert!(cluster.members[&leader].reports.contains(&Report::Mended));
    cluster.assert_same_state();
}

#[test]
fn a_leader_that_cannot_repair_an_entry_stops() {
    let (mut cluster, leader, followers) = leader_with_damaged_entry(true);
    cluster.advance(3_000_000);
    let stopped = cluster.members[&leader].stopped.clone();
    assert!(matches!(stopped, Some(StopReason::EntryDamaged(_))), "{stopped:?}");
    cluster.kill(leader);
    cluster.members.get_mut(&followers[1]).expect("a follower").damaged.clear();
    cluster.advance(5_000_000);
    assert_eq!(cluster.members[&followers[0]].machine.seen.len(), 10);
    let new = cluster.leader();
    cluster.propose(new, 20, "after");
    cluster.assert_applied(new, 20, "11");
    // It gets the entry from the other members.
    cluster.start(leader);
    cluster.advance(1_000_000);
    cluster.assert_same_state();
}

#[test]
fn a_state_machine_ahead_of_the_log_is_refused() {
    let mut log_terms = LogTerms::default();
    log_terms.append(TermRange::new(2, 1, 5));
    let start = |term, index| {
        let recovered = Recovered {
            group: GroupId(1),
            hard_state: HardState { current_term: Term(3), ..HardState::default() },
            trail: log_terms.clone(),
            membership: Membership::of([NodeId(1)]),
            snapshot: None,
            damaged: Vec::new(),
        };
        let identity = Identity::new(9, NodeId(1), 1);
        let applied_members = AppliedMembers::of(Membership::of([NodeId(1)]));
        let has_sidecar = index > 0 && index != 4;
        let sidecar = has_sidecar.then(|| sidecar::encode(&Sessions::default(), &applied_members));
        let sidecar = sidecar.unwrap_or_default();
        let machine = Durable { position: AppliedPosition { term, index }, sidecar };
        let moment = Moment { now: Time(1), random: 5 };
        let peers = BTreeMap::new();
        Node::new(options(NodeId(1)), identity, recovered, peers, &machine, moment).err()
    };
    assert_eq!(start(2, 5), None);
    assert_eq!(start(0, 0), None);
    assert!(matches!(start(2, 6), Some(StartError::Machine(_))), "beyond the end");
    assert!(matches!(start(1, 5), Some(StartError::Machine(_))), "of another term");
    assert!(matches!(start(2, 4), Some(StartError::Machine(_))), "without its sidecar");
}

pub(super) fn retains_nine_entries(id: NodeId) -> NodeOptions {
    NodeOptions { snapshot_every_entries: 10, retained_entries: 9, ..without_cache(id) }
}

#[test]
fn a_damaged_entry_that_a_snapshot_covers_is_removed() {
    let mut cluster = elected(3, retains_nine_entries);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    for token in 0..25 {
        cluster.propose(leader, token, "command");
    }
    cluster.advance(200_000);
    cluster.kill(follower);
    let log = |cluster: &Cluster, id: u64| {
        let entries = &cluster.members[&id].disk.entries;
        (entries[0].position.index.0, entries[entries.len() - 1].position.index.0)
    };
    let lacks = log(&cluster, follower).1 + 1;
    for token in 25..40 {
        cluster.propose(leader, token, "command");
        let disk = &cluster.members[&leader].disk;
        let covered = disk.snapshot.as_ref().map_or(0, |meta| meta.last.index.0);
        if covered >= lacks {
            break;
        }
    }
    assert!(log(&cluster, leader).0 <= lacks, "it is still in the log");
    cluster.members.get_mut(&leader).expect("the leader").damaged = [lacks].into();
    cluster.start(follower);
    cluster.advance(2_000_000);
    let member = &cluster.members[&leader];
    assert_eq!(member.stopped, None);
    let damaged = |report: &Report| matches!(report, Report::EntryDamaged(_));
    assert!(member.reports.iter().any(damaged), "{:?}", member.reports);
    assert_eq!(cluster.members[&follower].loads, 2, "its own one at the start, and the leader's");
    cluster.assert_same_state();
}

/// A batch ends before an entry that opens a session. The entries after it that were already read
/// are not read again.
#[test]
fn a_restarted_member_reads_its_log_once() {
    let mut cluster = elected(1, options);
    for _ in 0..12 {
        cluster.kill(1);
        cluster.start(1);
        cluster.advance(1_000_000);
    }
    cluster.kill(1);
    let member = cluster.members.get_mut(&1).expect("a member");
    member.reads = 0;
    let entries = member.disk.entries.len();
    cluster.start(1);
    cluster.advance(1_000_000);
    let reads = cluster.members[&1].reads;
    assert!(entries > 20 && reads > 0, "{reads} reads of {entries} entries");
    // The log returns three entries at a time.
    assert!(reads <= entries / 3 + 2, "{reads} reads of {entries} entries");
}
