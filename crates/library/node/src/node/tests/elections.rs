//! Each change of leader has a reason on each member.

use super::cluster::{Cluster, elected, options};
use crate::port::{Answer, ClientRequest, Event, MemberChange, RequestError, RequestToken};
use driftless_log::Room;
use driftless_raft::{Change, NodeId, Time, TransferRefusal};

/// The reasons that a member knows. The leader `old` is called "old", and the member itself "me".
fn reasons(cluster: &Cluster, id: u64, old: u64) -> Vec<String> {
    let name = |other: NodeId| {
        assert!([id, old].contains(&other.0), "{other}");
        if other.0 == old { "old" } else { "me" }.to_owned()
    };
    let node = cluster.members[&id].node.as_ref().expect("it runs");
    node.elections().map(|election| election.reason(name)).collect()
}

/// The reasons of the old leader and of its followers for the one election that `cause` leads to.
fn after(cause: impl FnOnce(&mut Cluster, u64)) -> (Option<String>, Vec<String>) {
    let mut cluster = elected(3, options);
    cluster.advance(1_000_000);
    let (old, followers) = (cluster.leader(), cluster.followers());
    cause(&mut cluster, old);
    cluster.settle();
    cluster.advance(5_000_000);
    let reason = |id| {
        let mut reasons = reasons(&cluster, id, old);
        assert!(reasons.len() <= 2, "{reasons:?}");
        (reasons.len() == 2).then(|| reasons.remove(1))
    };
    let own = cluster.members[&old].node.as_ref().and_then(|_| reason(old));
    (own, followers.into_iter().map(|id| reason(id).expect("an election")).collect())
}

fn transfer(cluster: &mut Cluster, leader: u64) {
    let (to, deadline) = (NodeId(cluster.followers()[0]), Time(cluster.now + 2_000_000));
    let request = ClientRequest::Transfer { token: RequestToken(cluster.now), to, deadline };
    cluster.queue.push_back((leader, Event::Client(request)));
}

#[test]
fn a_start_is_a_reason_and_a_lost_link_alone_is_no_election() {
    let mut cluster = elected(3, options);
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    cluster.unlink(follower);
    cluster.settle();
    cluster.advance(3_000_000);
    assert_eq!(reasons(&cluster, leader, 0), ["first election since me started"]);
    assert_eq!(reasons(&cluster, follower, 0), ["first election since me started"]);
    cluster.kill(follower);
    cluster.start(follower);
    cluster.advance(3_000_000);
    assert_eq!(reasons(&cluster, follower, 0), ["elected before me connected"]);
}

#[test]
fn a_killed_leader_is_a_lost_connection() {
    assert_eq!(after(Cluster::kill).1, ["the connection to old was lost"; 2]);
}

#[test]
fn a_leader_whose_followers_are_silent_loses_its_majority() {
    let (own, _) = after(|cluster, _| {
        cluster.isolated = cluster.followers();
        cluster.advance(2_200_000);
        cluster.isolated.clear();
    });
    assert_eq!(own.as_deref(), Some("old lost contact with a majority"));
}

#[test]
fn a_leader_whose_frames_are_lost_is_silent() {
    let (own, others) = after(|cluster, old| {
        cluster.isolated.push(old);
        cluster.advance(5_000_000);
        cluster.isolated.clear();
    });
    assert_eq!(own.as_deref(), Some("old took no part in the election"));
    for reason in others {
        let ms = reason.strip_prefix("old was silent for ").and_then(|it| it.strip_suffix(" ms"));
        assert!(ms.is_some_and(|ms| (1000..3000).contains(&ms.parse().unwrap())), "{reason}");
    }
}

#[test]
fn a_suspended_leader_blames_itself() {
    let (own, _) = after(|cluster, old| {
        let node = cluster.members.get_mut(&old).unwrap().node.take();
        cluster.advance(4_000_000);
        cluster.members.get_mut(&old).unwrap().node = node;
    });
    let own = own.unwrap();
    assert!(own.starts_with("old was suspended or had no CPU for up to 4"), "{own}");
}

#[test]
fn the_old_leader_knows_why_it_handed_over() {
    let others = vec!["old handed over".to_owned(); 2];
    assert_eq!(after(transfer), (Some("old handed over on request".into()), others.clone()));
    let full = after(|cluster, old| {
        super::disk::set_room(cluster, [old], Room { claimed_bytes: 1 << 20, low_space: true });
    });
    assert_eq!(full, (Some("old handed over because of a full disk".into()), others));
}

#[test]
fn the_old_leader_knows_that_it_handed_over_even_if_it_misses_the_election() {
    let (own, _) = after(|cluster, old| {
        let term =
            |cluster: &Cluster, id| cluster.members[&id].node.as_ref().unwrap().status().term;
        let (to, before) = (cluster.followers()[0], term(cluster, old));
        transfer(cluster, old);
        cluster.run_until(|cluster| term(cluster, to) > before);
        cluster.isolated.push(old);
        cluster.settle();
        cluster.isolated.clear();
    });
    assert_eq!(own.as_deref(), Some("old handed over on request"));
}

#[test]
fn the_successor_of_a_demoted_leader_knows_it() {
    let (own, others) = after(|cluster, old| {
        let change = MemberChange::from(Change::Demote(NodeId(old)));
        let (token, deadline) = (RequestToken(1), Time(cluster.now + 2_000_000));
        let request = ClientRequest::Change { token, change, deadline };
        cluster.queue.push_back((old, Event::Client(request)));
    });
    assert_eq!(own.as_deref(), Some("old is no longer a voter"));
    assert_eq!(others, ["old is no longer a voter"; 2]);
}

#[test]
fn only_the_latest_elections_are_kept() {
    let mut cluster = elected(3, options);
    for _ in 0..20 {
        let leader = cluster.leader();
        transfer(&mut cluster, leader);
        cluster.advance(500_000);
    }
    let node = cluster.members[&1].node.as_ref().unwrap();
    assert_eq!(node.elections().count(), 16);
    assert_eq!(node.elections().next_back().unwrap().term, node.status().term);
}

#[test]
fn an_idle_leader_hands_over_only_to_a_member_with_free_space() {
    let mut cluster = elected(3, |id| {
        let mut options = options(id);
        options.raft.quiesce_after_us = Some(200_000);
        options
    });
    let (leader, target) = (cluster.leader(), cluster.followers()[0]);
    let refusal = RequestError::Transfer(TransferRefusal::CannotLead(NodeId(target)));
    for (low_space, answer) in [(true, Answer::Refused(refusal)), (false, Answer::Transferred)] {
        super::disk::set_room(&mut cluster, [target], Room { claimed_bytes: 1 << 20, low_space });
        cluster.advance(5_000_000);
        let token = cluster.now;
        transfer(&mut cluster, leader);
        cluster.settle();
        cluster.advance(500_000);
        assert_eq!(cluster.answer(leader, token), Some(&answer));
    }
}

#[test]
fn a_new_leader_learns_of_a_full_disk_at_once() {
    let mut cluster = elected(3, options);
    let (first, second, full) = (cluster.leader(), cluster.followers()[0], cluster.followers()[1]);
    super::disk::set_room(&mut cluster, [full], Room { claimed_bytes: 1 << 20, low_space: true });
    let knows = |cluster: &super::cluster::Cluster, id| {
        let node = cluster.members[&id].node.as_ref().expect("it runs");
        node.full_disks(Time(cluster.now)).members.contains(&NodeId(full))
    };
    cluster.run_until(|cluster| knows(cluster, first));

    transfer(&mut cluster, first);
    cluster.settle();
    assert_eq!(cluster.leader(), second);
    assert!(knows(&cluster, second));
}
