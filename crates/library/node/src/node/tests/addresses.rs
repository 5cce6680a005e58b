//! Which addresses a change overwrites, and when it is confirmed.

use super::cluster::{Cluster, elected};
use super::members::{frequent_snapshots, named};
use crate::port::{Answer, ClientRequest, Event, MemberChange, RequestError, RequestToken};
use driftless_codec::PeerFrame;
use driftless_raft::{Change, ChangeRefusal, NodeId, Time};

fn request(cluster: &mut Cluster, at: u64, token: u64, change: MemberChange) {
    let deadline = Time(cluster.now + 60_000_000);
    let request = ClientRequest::Change { token: RequestToken(token), change, deadline };
    cluster.queue.push_back((at, Event::Client(request)));
}

fn with_address(changes: &[Change], id: u64, suffix: &str) -> MemberChange {
    let contacts = [(NodeId(id), format!("{id}/{suffix}"))].into();
    MemberChange { changes: changes.to_vec(), contacts, forced: false }
}

/// The address of the member `id`, as the leader has applied it.
fn address(cluster: &Cluster, id: u64) -> Option<&str> {
    let members = cluster.members[&cluster.leader()].node.as_ref()?.applier.members();
    members.address(NodeId(id)).filter(|_| members.membership().contains(NodeId(id)))
}

#[test]
fn an_addition_that_is_answered_late_keeps_a_newer_address() {
    let additions = [Change::AddVoter, Change::AddLearner, Change::AddWitness];
    for (addition, gets_reply) in additions.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut cluster = elected(5, frequent_snapshots);
        let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
        request(&mut cluster, follower, 1, with_address(&[addition(NodeId(6))], 6, "old"));
        cluster.run_until(|cluster| {
            let raft = cluster.members[&leader].node.as_ref().expect("it runs").raft();
            raft.membership().contains(NodeId(6)) && (!gets_reply || address(cluster, 6).is_some())
        });
        cluster.isolated.push(follower);
        cluster
            .queue
            .retain(|(to, event)| *to != follower || !matches!(event, Event::Frame { .. }));
        cluster.unlink(follower);
        request(&mut cluster, leader, 2, with_address(&[], 6, "new"));
        cluster.assert_changed(leader, 2);
        // The follower will learn of both changes at once, from a snapshot.
        for token in 3..50 {
            cluster.propose(leader, token, "command");
        }
        assert_eq!(cluster.answer(follower, 1), None);

        cluster.isolated.clear();
        cluster.assert_changed(follower, 1);
        assert_eq!(address(&cluster, 6), Some("6/new"));
    }
}

#[test]
fn an_addition_with_the_id_of_a_member_keeps_its_address() {
    for at in 1..=3 {
        let mut cluster = elected(3, named);
        request(&mut cluster, at, 1, with_address(&[Change::AddLearner(NodeId(2))], 2, "other"));
        cluster.advance(5_000_000);
        let error = RequestError::Change(ChangeRefusal::AlreadyMember(NodeId(2)));
        assert_eq!(cluster.answer(at, 1), Some(&Answer::Refused(error)));
        assert_eq!(address(&cluster, 2), Some("2"));
    }
}

/// The request cannot know whether it has added the member itself, so it succeeds.
#[test]
fn a_repeated_addition_that_succeeds_has_set_its_address() {
    let mut cluster = elected(3, named);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let addition = [Change::AddLearner(NodeId(4))];
    request(&mut cluster, leader, 1, with_address(&addition, 4, "old"));
    cluster.assert_changed(leader, 1);
    request(&mut cluster, follower, 2, with_address(&addition, 4, "new"));
    // The read barrier ends, and the request for the addition is on its way.
    cluster.run_until(|cluster| {
        cluster.queue.iter().any(|(_, event)| {
            let Event::Frame { frame, .. } = event else { return false };
            matches!(PeerFrame::decode(frame), Ok((_, PeerFrame::AskChange { .. })))
        })
    });
    cluster.crash(leader);
    cluster.assert_changed(follower, 2);
    assert_eq!(address(&cluster, 4), Some("4/new"));
}

#[test]
fn an_addition_replaces_the_addresses_of_refused_attempts() {
    let mut cluster = elected(3, named);
    let (leader, ids) = (cluster.leader(), 4..40);
    for id in ids.clone() {
        let impossible = [Change::AddLearner(NodeId(id)), Change::Demote(NodeId(99))];
        request(&mut cluster, leader, id, with_address(&impossible, id, "old"));
        cluster.advance(500_000);
    }
    let additions: Vec<_> = ids.clone().map(NodeId).map(Change::AddLearner).collect();
    cluster.change(leader, 1, &additions, &ids.clone().collect::<Vec<_>>());
    cluster.assert_changed(leader, 1);
    for id in ids {
        assert_eq!(address(&cluster, id), Some(id.to_string().as_str()));
    }
}

#[test]
fn a_member_that_lags_judges_addresses_by_the_current_state() {
    let mut cluster = elected(3, named);
    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    request(&mut cluster, leader, 1, with_address(&[], 2, "right"));
    cluster.assert_changed(leader, 1);
    cluster.isolated.push(follower);
    cluster.unlink(follower);
    request(&mut cluster, leader, 2, with_address(&[], 2, "mistyped"));
    for id in [4, 5] {
        request(
            &mut cluster,
            leader,
            id,
            with_address(&[Change::AddLearner(NodeId(id))], id, "first"),
        );
        cluster.assert_changed(leader, id);
    }

    request(&mut cluster, follower, 1, with_address(&[], 2, "right"));
    request(&mut cluster, follower, 2, with_address(&[], 4, "second"));
    request(&mut cluster, follower, 3, with_address(&[Change::AddLearner(NodeId(5))], 5, "second"));
    cluster.advance(5_000_000);
    assert!(cluster.members[&follower].answers.is_empty());

    cluster.isolated.clear();
    cluster.assert_changed(follower, 1);
    cluster.assert_changed(follower, 2);
    let addresses = [2, 4, 5].map(|id| address(&cluster, id).unwrap());
    assert_eq!(addresses, ["2/right", "4/second", "5/first"]);
}
