//! Membership changes, with lost messages and with leaders that crash during a change.

use super::cluster::{Cluster, elected, options};
use super::member::TestMember;
use crate::port::{
    Answer, ClientRequest, Event, MemberChange, NodeOptions, RequestError, RequestToken, StopReason,
};
use driftless_raft::{Change, ChangeRefusal, NodeId, Time};
use std::collections::BTreeMap;

impl Cluster {
    /// Requests a change from member `at`. The members in `added` get addresses, which are their
    /// IDs.
    pub(super) fn change(&mut self, at: u64, token: u64, changes: &[Change], added: &[u64]) {
        let addresses: BTreeMap<NodeId, String> =
            added.iter().map(|id| (NodeId(*id), id.to_string())).collect();
        let change = MemberChange { changes: changes.to_vec(), contacts: addresses, forced: false };
        let deadline = Time(self.now + 20_000_000);
        let request = ClientRequest::Change { token: RequestToken(token), change, deadline };
        self.queue.push_back((at, Event::Client(request)));
        self.settle();
    }

    #[track_caller]
    pub(super) fn assert_changed(&mut self, at: u64, token: u64) {
        self.advance(5_000_000);
        assert_eq!(self.answer(at, token), Some(&Answer::Changed));
    }

    /// The voters, as member `id` has applied them.
    fn voters(&self, id: u64) -> Vec<u64> {
        let node = self.members[&id].node.as_ref().expect("it runs");
        assert!(!node.members().joint);
        node.applier.members().membership().voters.iter().map(|id| id.0).collect()
    }

    /// No member has sessions of the removed members, and all have the same sessions.
    #[track_caller]
    fn assert_no_sessions_of(&self, removed: &[u64]) {
        let nodes: Vec<_> = self.members.values().filter_map(|it| it.node.as_ref()).collect();
        let kept = |node: &crate::Node| node.applier.sidecar();
        for node in &nodes {
            let has_session = |id: &u64| node.applier.sessions().has_session_of(NodeId(*id));
            assert_eq!(removed.iter().copied().find(has_session), None);
            assert_eq!(kept(node), kept(nodes[0]));
        }
    }

    /// Adds two learners, and promotes both at once.
    fn grow_to_five(&mut self) {
        let leader = self.leader();
        for (id, token) in [(4, 101), (5, 102)] {
            self.join(id);
            self.change(leader, token, &[Change::AddLearner(NodeId(id))], &[id]);
            self.assert_changed(leader, token);
        }
        let promote = [4, 5].map(|id| Change::Promote(NodeId(id)));
        self.change(leader, 103, &promote, &[]);
        self.assert_changed(leader, 103);
    }
}

pub(super) fn named(id: NodeId) -> NodeOptions {
    let addresses = (1..=3).map(|id| (NodeId(id), id.to_string())).collect();
    NodeOptions { addresses, ..options(id) }
}

#[test]
fn the_leader_promotes_requested_learners_when_they_have_caught_up() {
    let mut cluster = elected(3, named);
    let leader = cluster.leader();
    cluster.propose(leader, 1, "one");
    let request = |cluster: &mut Cluster, at: u64, token: u64| {
        let learners = vec![NodeId(4)];
        let request = ClientRequest::PromoteWhenReady { token: RequestToken(token), learners };
        cluster.queue.push_back((at, Event::Client(request)));
        cluster.settle();
    };
    let follower = (1..=3).find(|id| *id != leader).unwrap();
    request(&mut cluster, follower, 100);
    let not_leader = RequestError::NotLeader { leader: Some(NodeId(leader)) };
    assert_eq!(cluster.answer(follower, 100), Some(&Answer::Refused(not_leader)));

    // Member 4 does not run yet, so it stays a learner; member 5 stays one for good.
    cluster.change(leader, 101, &[Change::AddLearner(NodeId(4))], &[4]);
    cluster.assert_changed(leader, 101);
    cluster.join(5);
    cluster.change(leader, 102, &[Change::AddLearner(NodeId(5))], &[5]);
    cluster.assert_changed(leader, 102);
    request(&mut cluster, leader, 103);
    assert_eq!(cluster.answer(leader, 103), Some(&Answer::Changed));
    cluster.advance(2_000_000);
    assert_eq!(cluster.voters(leader), [1, 2, 3]);
    cluster.join(4);
    cluster.advance(5_000_000);
    assert_eq!(cluster.voters(leader), [1, 2, 3, 4]);
}

#[test]
fn two_members_are_added_and_two_are_removed() {
    let mut cluster = elected(3, named);
    let leader = cluster.leader();
    cluster.propose(leader, 1, "one");
    cluster.grow_to_five();
    cluster.propose(5, 2, "two");
    cluster.advance(1_000_000);
    cluster.assert_applied(5, 2, "2");
    for id in 1..=5 {
        assert_eq!(cluster.voters(id), [1, 2, 3, 4, 5], "at member {id}");
    }
    cluster.assert_same_state();

    // A new member requests the removal of the leader and a follower in one change.
    let other = cluster.followers()[0];
    let go = [leader, other].map(|id| Change::Remove(NodeId(id)));
    cluster.change(5, 104, &go, &[]);
    cluster.assert_changed(5, 104);
    for gone in [leader, other] {
        let stopped = &cluster.members[&gone].stopped;
        assert_eq!(stopped, &Some(StopReason::Removed), "member {gone}");
        cluster.members.remove(&gone);
    }
    cluster.propose(4, 3, "three");
    cluster.advance(1_000_000);
    cluster.assert_applied(4, 3, "3");
    cluster.assert_no_sessions_of(&[leader, other]);
}

#[test]
fn a_member_that_requests_its_own_removal_gets_an_answer() {
    for leads in [true, false] {
        let mut cluster = elected(3, named);
        let leader = cluster.leader();
        let asked = if leads { leader } else { cluster.followers()[0] };
        cluster.change(asked, 101, &[Change::Remove(NodeId(asked))], &[]);
        cluster.advance(5_000_000);
        assert_eq!(cluster.members[&asked].stopped, Some(StopReason::Removed));
        assert_eq!(cluster.answer(asked, 101), Some(&Answer::Changed), "leads: {leads}");
    }
}

/// All members that it knows were replaced while it was stopped. It accepts the entries of a leader
/// that it does not know.
#[test]
fn a_restarted_member_accepts_a_leader_that_it_does_not_know() {
    let mut cluster = elected(3, named);
    let away = cluster.followers()[0];
    let stays = cluster.followers()[1];
    cluster.advance(1_000_000);
    cluster.kill(away);
    cluster.grow_to_five();
    let leader = cluster.leader();
    cluster.change(leader, 104, &[leader, stays].map(|id| Change::Remove(NodeId(id))), &[]);
    cluster.advance(5_000_000);
    for gone in [leader, stays] {
        assert_eq!(cluster.members[&gone].stopped, Some(StopReason::Removed));
        cluster.kill(gone);
    }
    cluster.start(away);
    cluster.advance(3_000_000);
    cluster.propose(4, 1, "one");
    cluster.advance(1_000_000);
    cluster.assert_applied(4, 1, "1");
    let mut voters = vec![4, 5, away];
    voters.sort_unstable();
    assert_eq!(cluster.voters(away), voters);
    assert_eq!(cluster.members[&away].machine, cluster.members[&4].machine);
}

/// The leader crashes during a change. The client gets its answer when the next leader has
/// completed the change.
#[test]
fn a_membership_change_survives_a_crash_of_the_leader() {
    for delay_us in [0, 2_000, 20_000, 200_000] {
        let mut cluster = elected(3, named);
        for (id, token) in [(4, 101), (5, 102)] {
            cluster.join(id);
            let leader = cluster.leader();
            cluster.change(leader, token, &[Change::AddLearner(NodeId(id))], &[id]);
            cluster.assert_changed(leader, token);
        }
        let leader = cluster.leader();
        let (asked, other) = (cluster.followers()[0], cluster.followers()[1]);
        let promote = [4, 5].map(|id| Change::Promote(NodeId(id)));
        // Nothing that the leader sends arrives any more.
        cluster.isolated.push(leader);
        cluster.change(asked, 103, &promote, &[]);
        cluster.advance(delay_us);
        cluster.kill(leader);
        cluster.isolated.clear();
        cluster.advance(10_000_000);
        assert_eq!(cluster.answer(asked, 103), Some(&Answer::Changed), "after {delay_us} us");
        assert_eq!(cluster.voters(other), [1, 2, 3, 4, 5]);
        cluster.start(leader);
        cluster.propose(leader, 1, "one");
        cluster.advance(3_000_000);
        cluster.assert_applied(leader, 1, "1");
    }
}

/// All members crash during a joint membership, and are restarted.
#[test]
fn a_joint_membership_is_completed_after_a_restart() {
    let mut cluster = elected(3, named);
    for (id, token) in [(4, 101), (5, 102)] {
        cluster.join(id);
        let leader = cluster.leader();
        cluster.change(leader, token, &[Change::AddLearner(NodeId(id))], &[id]);
        cluster.assert_changed(leader, token);
    }
    let leader = cluster.leader();
    let promote = [4, 5].map(|id| Change::Promote(NodeId(id)));
    let change =
        MemberChange { changes: promote.to_vec(), forced: true, ..MemberChange::default() };
    let deadline = Time(cluster.now + 20_000_000);
    let request = ClientRequest::Change { token: RequestToken(103), change, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
    let is_joint = |cluster: &Cluster, id: u64| {
        let node = cluster.members[&id].node.as_ref().expect("it runs");
        node.raft().membership().is_joint()
    };
    let mut steps = 0;
    while !(1..=4).all(|id| is_joint(&cluster, id)) {
        cluster.deliver_one();
        steps += 1;
        assert!(steps < 1_000, "no membership is joint");
    }
    for id in 1..=5 {
        cluster.crash(id);
    }
    for id in 1..=5 {
        cluster.start(id);
    }
    cluster.advance(10_000_000);
    for id in 1..=5 {
        assert_eq!(cluster.voters(id), [1, 2, 3, 4, 5], "at member {id}");
        let node = cluster.members[&id].node.as_ref().expect("it runs");
        assert_eq!(node.applier.members().address(NodeId(5)), Some("5"), "at member {id}");
    }
    cluster.propose(5, 1, "one");
    cluster.advance(1_000_000);
    cluster.assert_applied(5, 1, "1");
}

pub(super) fn frequent_snapshots(id: NodeId) -> NodeOptions {
    NodeOptions { snapshot_every_entries: 10, retained_entries: 2, ..named(id) }
}

/// A member that joins with a snapshot knows the same addresses and removed members as the others.
#[test]
fn snapshots_contain_addresses_and_removed_members() {
    let mut cluster = elected(3, frequent_snapshots);
    let leader = cluster.leader();
    let gone = cluster.followers()[0];
    cluster.change(leader, 100, &[Change::Remove(NodeId(gone))], &[]);
    cluster.assert_changed(leader, 100);
    for token in 0..40 {
        cluster.propose(leader, token, "x");
    }
    cluster.join(4);
    cluster.change(leader, 101, &[Change::AddLearner(NodeId(4))], &[4]);
    cluster.assert_changed(leader, 101);
    cluster.advance(2_000_000);
    assert!(cluster.members[&4].loads > 0, "it received no snapshot");
    let applied_members =
        |id: u64| cluster.members[&id].node.as_ref().expect("it runs").applier.members().clone();
    assert_eq!(applied_members(4), applied_members(leader));
    assert!(applied_members(4).is_removed(NodeId(gone)));
    assert_eq!(applied_members(4).address(NodeId(4)), Some("4"));
    assert_eq!(applied_members(4).address(NodeId(leader)), Some(leader.to_string().as_str()));
}

/// An isolated leader adds a member, and connects to it at once. It closes the link when the entry
/// is truncated.
#[test]
fn truncating_a_membership_closes_the_links_to_its_members() {
    let known = |id| {
        let addresses = (1..=5).map(|id| (NodeId(id), id.to_string())).collect();
        NodeOptions { addresses, ..options(id) }
    };
    let mut cluster = elected(3, known);
    let leader = cluster.leader();
    // The first change also writes the founders to the log. The next one starts at once.
    cluster.join(5);
    cluster.change(leader, 101, &[Change::AddLearner(NodeId(5))], &[5]);
    cluster.assert_changed(leader, 101);
    let dials = |cluster: &Cluster| cluster.members[&leader].dials.contains(&4);
    assert!(!dials(&cluster));
    cluster.isolated.push(leader);
    cluster.unlink(leader);
    cluster.change(leader, 102, &[Change::AddLearner(NodeId(4))], &[]);
    let in_force = |cluster: &Cluster| {
        let node = cluster.members[&leader].node.as_ref().expect("it runs");
        node.raft().membership().contains(NodeId(4))
    };
    assert!(in_force(&cluster) && dials(&cluster));
    // After its deadline, the change is not requested again.
    cluster.advance(21_000_000);
    let other = (1..=3).find(|id| *id != leader).expect("there are three members");
    cluster.propose(other, 1, "meanwhile");
    cluster.advance(1_000_000);
    cluster.assert_applied(other, 1, "1");
    assert!(in_force(&cluster), "the leader is still isolated");
    cluster.isolated.clear();
    cluster.advance(1_000_000);
    assert!(!in_force(&cluster) && !dials(&cluster));
}

/// The options do not say that it is a witness. It crashes when it has received a snapshot, but not
/// yet the entry that adds it.
#[test]
fn a_witness_that_crashes_before_it_learns_its_role_restarts_as_one() {
    let options = |id| NodeOptions { snapshot_every_entries: 40, ..frequent_snapshots(id) };
    let mut cluster = elected(3, options);
    let leader = cluster.leader();
    for token in 0..85 {
        cluster.propose(leader, token, "secret");
    }
    cluster.advance(1_000_000);
    cluster.join(4);
    let change = MemberChange {
        changes: vec![Change::AddWitness(NodeId(4))],
        contacts: BTreeMap::from([(NodeId(4), "4".into())]),
        forced: false,
    };
    let deadline = Time(cluster.now + 20_000_000);
    let request = ClientRequest::Change { token: RequestToken(101), change, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
    let membership_of_the_new = |cluster: &Cluster| {
        let disk = &cluster.members[&4].disk;
        let (base, entries) = (disk.base.as_ref(), disk.entries.len());
        base.map(|snapshot| (snapshot.membership.contains(NodeId(4)), entries))
    };
    cluster.run_until(|cluster| membership_of_the_new(cluster).is_some());
    assert_eq!(membership_of_the_new(&cluster), Some((false, 0)), "it does not know its role");
    cluster.kill(4);
    cluster.start(4);
    cluster.advance(5_000_000);
    assert_eq!(cluster.answer(leader, 101), Some(&Answer::Changed));
    let witness = &cluster.members[&4];
    assert_eq!((&witness.stopped, witness.loads), (&None, 0));
    let node = witness.node.as_ref().expect("it runs");
    assert!(node.raft().membership().is_witness(NodeId(4)));
}

/// A witness votes and acknowledges, but receives no data, neither in entries nor in a snapshot.
#[test]
fn a_witness_receives_no_data() {
    let mut cluster = elected(3, frequent_snapshots);
    let leader = cluster.leader();
    for token in 0..5 {
        cluster.propose(leader, token, "secret");
    }
    cluster.join(4);
    cluster.change(leader, 101, &[Change::AddWitness(NodeId(4))], &[4]);
    cluster.assert_changed(leader, 101);
    let (one, other) = (cluster.followers()[0], cluster.followers()[1]);
    // Without its acknowledgement there is no quorum of four.
    cluster.kill(one);
    for token in 10..60 {
        cluster.propose(other, token, "secret");
        cluster.advance(200_000);
        assert!(cluster.answer(other, token).is_some(), "command {token}");
    }
    cluster.propose(4, 1, "no");
    let refused = Answer::Refused(crate::port::RequestError::Witness);
    assert_eq!(cluster.answer(4, 1), Some(&refused));
    cluster.kill(4);
    cluster.start(one);
    cluster.advance(1_000_000);
    for token in 100..150 {
        cluster.propose(other, token, "secret");
    }
    cluster.advance(1_000_000);
    cluster.start(4);
    cluster.advance(2_000_000);
    cluster.kill(one);
    cluster.propose(other, 200, "last");
    cluster.advance(1_000_000);
    cluster.assert_applied(other, 200, "106");
    let witness = &cluster.members[&4];
    assert_eq!((witness.machine.seen.len(), witness.loads), (0, 0));
    let data = |entry: &driftless_codec::Entry| {
        !entry.payload.is_empty() && entry.kind == driftless_codec::EntryKind::Command
    };
    assert!(!witness.disk.entries.iter().any(data));
    assert!(witness.disk.entries.len() < 60, "it has not compacted its log");
    let node = witness.node.as_ref().expect("it runs");
    assert!(node.applied_position().index > driftless_raft::Index(100));
}

/// A snapshot that a joining member takes before it has applied the first membership entry would
/// lack the members. Here, such a member is later the only one, and sends its snapshot to the next.
#[test]
fn snapshots_of_a_joining_member_contain_the_membership() {
    let mut cluster = elected(1, |id| {
        let snapshot_every_bytes = if id == NodeId(2) { 3 << 20 } else { 1 << 40 };
        NodeOptions { retained_entries: 2, snapshot_every_bytes, ..named(id) }
    });
    let large = "x".repeat(200 << 10).leak();
    for token in 0..34 {
        cluster.propose(1, token, large);
    }
    cluster.join(2);
    cluster.change(1, 101, &[Change::AddLearner(NodeId(2))], &[2]);
    cluster.assert_changed(1, 101);
    cluster.change(1, 102, &[Change::Promote(NodeId(2))], &[]);
    cluster.assert_changed(1, 102);
    cluster.change(2, 103, &[Change::Remove(NodeId(1))], &[]);
    cluster.assert_changed(2, 103);
    assert!(cluster.members[&2].disk.snapshot.is_some());

    cluster.join(3);
    cluster.change(2, 104, &[Change::AddLearner(NodeId(3))], &[3]);
    cluster.assert_changed(2, 104);
    cluster.advance(60_000_000);
    assert_eq!(cluster.members[&3].machine.seen.len(), 34);
}

/// The only member of a zone is lost, so no entry can be stored in two zones. An operator removes
/// the member, which is the first membership change of the cluster.
#[test]
fn the_first_membership_change_can_remove_a_lost_zone() {
    let mut cluster = elected(3, |id| {
        let mut options = named(id);
        options.raft.commit_zones_min = 2;
        options.raft.zone = driftless_raft::Zone(u64::from(id == NodeId(1)));
        options
    });
    cluster.propose(2, 1, "in both");
    cluster.advance(1_000_000);
    cluster.assert_applied(2, 1, "1");
    let leader = cluster.leader();
    assert_ne!(leader, 1, "member 1 is about to be lost");
    cluster.kill(1);
    cluster.change(leader, 101, &[Change::Remove(NodeId(1))], &[]);
    cluster.advance(30_000_000);
    assert_eq!(cluster.answer(leader, 101), Some(&Answer::Changed));
}

/// After many members were added and removed, a member that was stopped still accepts a leader that
/// it does not know.
#[test]
fn removed_members_do_not_count_towards_the_limit_of_unknown_peers() {
    let mut cluster = elected(3, named);
    for id in 10..80 {
        let leader = cluster.leader();
        cluster.join(id);
        cluster.change(leader, 2 * id, &[Change::AddLearner(NodeId(id))], &[id]);
        cluster.assert_changed(leader, 2 * id);
        cluster.change(leader, 2 * id + 1, &[Change::Remove(NodeId(id))], &[]);
        cluster.assert_changed(leader, 2 * id + 1);
        cluster.kill(id);
        cluster.members.remove(&id);
    }
    let leader = cluster.leader();
    let away = cluster.followers()[0];
    cluster.kill(away);
    cluster.join(4);
    cluster.change(leader, 1, &[Change::AddLearner(NodeId(4))], &[4]);
    cluster.assert_changed(leader, 1);
    cluster.change(leader, 2, &[Change::Promote(NodeId(4))], &[]);
    cluster.assert_changed(leader, 2);
    let (token, to, deadline) = (RequestToken(3), NodeId(4), Time(cluster.now + 2_000_000));
    let request = ClientRequest::Transfer { token, to, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
    cluster.advance(3_000_000);
    assert_eq!(cluster.leader(), 4);
    cluster.start(away);
    cluster.advance(30_000_000);
    assert_eq!(cluster.voters(away), [1, 2, 3, 4]);
}

/// A change begins with a request to the leader. From then on, the follower expects heartbeats, and
/// replaces a leader that hangs while the cluster is quiesced.
#[test]
fn a_membership_change_detects_a_hung_quiesced_leader() {
    let mut cluster = elected(3, |id| {
        let mut options = named(id);
        options.raft.quiesce_after_us = Some(500_000);
        options
    });
    cluster.join(4);
    cluster.advance(5_000_000);
    let hung = cluster.leader();
    let asked = cluster.followers()[0];
    cluster.isolated.push(hung);
    cluster.advance(60_000_000);
    cluster.change(asked, 101, &[Change::AddLearner(NodeId(4))], &[4]);
    cluster.advance(15_000_000);
    assert_eq!(cluster.answer(asked, 101), Some(&Answer::Changed));
}

#[test]
fn a_member_adds_itself_although_the_leader_crashes_at_any_step() {
    fn with_own_address(id: NodeId) -> NodeOptions {
        let mut options = named(id);
        options.addresses.insert(id, id.to_string());
        options
    }
    for events in 0..120 {
        let mut cluster = elected(3, with_own_address);
        let leader = cluster.leader();
        cluster.propose(leader, 1, "one");
        cluster.join(4);
        cluster.advance(1_000_000);
        assert_eq!(cluster.voters(leader), [1, 2, 3], "it is added only if it asks");
        cluster.members.get_mut(&4).unwrap().node.as_mut().unwrap().add_itself();
        cluster.flush(4);
        for _ in 0..events {
            if !cluster.queue.is_empty() {
                cluster.deliver_one();
            }
        }
        cluster.kill(leader);
        cluster.advance(10_000_000);
        assert_eq!(cluster.voters(4), [1, 2, 3, 4], "after {events} events");
    }
}

#[test]
fn a_member_that_has_hung_a_moment_ago_does_not_count_for_a_change() {
    let mut cluster = elected(3, options);
    cluster.advance(1_050_000);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.isolated.push(followers[0]);
    cluster.change(leader, 1, &[Change::Remove(NodeId(followers[1]))], &[]);
    cluster.advance(2_000_000);
    let refusal = RequestError::Change(ChangeRefusal::QuorumUnreachable);
    assert_eq!(cluster.answer(leader, 1), Some(&Answer::Refused(refusal)));
}

#[test]
fn a_late_readmission_does_not_undo_a_newer_one() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let id = NodeId(followers[0]);
    for incarnation in [71, 72] {
        cluster.kill(id.0);
        let mut member = TestMember::new(id.0, false);
        (member.incarnation, member.disk.replacement) = (incarnation, true);
        cluster.members.insert(id.0, member);
        cluster.start(id.0);
        cluster.change(followers[1], incarnation, &[Change::Readmit { id, incarnation }], &[]);
        cluster.assert_changed(followers[1], incarnation);
    }

    cluster.change(followers[1], 1, &[Change::Readmit { id, incarnation: 71 }], &[]);
    cluster.advance(21_000_000);
    assert_eq!(cluster.answer(followers[1], 1), Some(&Answer::Refused(RequestError::TimedOut)));
    let in_force = cluster.members[&leader].node.as_ref().unwrap().raft().membership();
    assert_eq!(in_force.readmitted[&id], 72);
}
