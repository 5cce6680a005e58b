//! Membership changes while the cluster works, with real sockets, threads and disks.

use crate::support::{Recorder, contents, fast_elections, reserve_port, soon};
use driftless::internal::lookup;
use driftless::raft::{Change, ChangeRefusal};
use driftless::{
    Builder, Handle, LookupError, MemberChange, MemberKind, NodeFailure, NodeId, NodeOptions,
    RequestError, Role, Running, StopReason, recover,
};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// Running and stopped members.
struct Group {
    directory: tempfile::TempDir,
    addresses: BTreeMap<u64, String>,
    running: BTreeMap<u64, Running<Recorder>>,
}

/// The election timeout of [`fast_elections`].
const ELECTION_TIMEOUT: Duration = Duration::from_millis(200);

fn options(id: NodeId) -> NodeOptions {
    let mut options = fast_elections(id);
    options.readmit_lost_disks = true;
    options
}

impl Group {
    /// A group of the members 1 to `founders`.
    fn new(founders: u64) -> Self {
        driftless_harness::limit_test_time();
        let mut group = Self {
            directory: driftless_harness::directory_for_members(),
            addresses: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        (1..=founders).for_each(|id| group.assign_address(id));
        let given = group.addresses.clone();
        for id in 1..=founders {
            group.run(id, group.builder(id, &given));
        }
        group
    }

    fn assign_address(&mut self, id: u64) {
        self.addresses.insert(id, format!("127.0.0.1:{}", reserve_port()));
    }

    fn directory_of(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    fn builder(&self, id: u64, given: &BTreeMap<u64, String>) -> Builder<Recorder> {
        let id = NodeId(id);
        let builder = Builder::new(id, "test", self.directory_of(id.0), Recorder::default());
        given.iter().fold(builder.options(options(id)), |builder, (member, address)| {
            builder.member(NodeId(*member), address)
        })
    }

    fn run(&mut self, id: u64, builder: Builder<Recorder>) {
        self.running.insert(id, builder.start().unwrap());
    }

    /// Starts a new member that knows only its own address.
    fn join(&mut self, id: u64) {
        self.assign_address(id);
        let own = BTreeMap::from([(id, self.addresses[&id].clone())]);
        self.run(id, self.builder(id, &own).join());
    }

    /// Restarts a member with the same options.
    fn restart(&mut self, id: u64) {
        let own = BTreeMap::from([(id, self.addresses[&id].clone())]);
        self.run(id, self.builder(id, &own).join());
    }

    fn handle(&self, id: u64) -> Handle<Recorder> {
        self.running[&id].handle()
    }

    async fn stop(&mut self, id: u64) {
        self.running.remove(&id).unwrap().stop().await;
    }

    /// The leader on which all running members agree.
    async fn leader(&self) -> u64 {
        let deadline = soon();
        loop {
            let leaders: Vec<_> =
                self.running.values().map(|node| node.handle().status().leader).collect();
            if let Some(Some(leader)) = leaders.first().copied()
                && leaders.iter().all(|other| *other == Some(leader))
                && self.running.contains_key(&leader.0)
                && self.handle(leader.0).status().role == Role::Leader
            {
                return leader.0;
            }
            assert!(tokio::time::Instant::now() < deadline, "no leader: {leaders:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn write(&self, id: u64, what: impl ToString) {
        self.handle(id).propose(what.to_string().into(), soon()).await.unwrap();
    }

    /// Promotes a learner as soon as it has caught up.
    async fn promote(&self, at: u64, id: u64) {
        let deadline = soon();
        loop {
            match self.handle(at).promote(NodeId(id), deadline).await {
                Ok(_) => return,
                Err(RequestError::Change(ChangeRefusal::NotCaughtUp(_))) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => panic!("member {id} is not promoted: {error}"),
            }
        }
    }

    /// The voters that member `id` has applied.
    fn voters(&self, id: u64) -> Vec<u64> {
        let members = self.handle(id).members();
        let voters = members.members.iter().filter(|(_, m)| m.kind == MemberKind::Voter);
        voters.map(|(id, _)| id.0).collect()
    }

    async fn failure(&mut self, id: u64) -> NodeFailure {
        let running = self.running.remove(&id).unwrap();
        tokio::time::timeout_at(soon(), running.wait()).await.expect("it stops").unwrap_err()
    }

    async fn stop_all(mut self) {
        for (_, running) in std::mem::take(&mut self.running) {
            running.stop().await;
        }
    }
}

/// From 1 to 3, 5 and 3 voters while a client writes; the first member is among those removed.
#[tokio::test]
async fn a_cluster_grows_and_shrinks_without_data_loss() {
    let mut group = Group::new(1);
    group.write(1, "first").await;
    let mut expected = vec!["first".to_owned()];
    for id in 2..=5 {
        group.join(id);
        // Any member accepts the request.
        let contact = id - 1;
        group.handle(contact).add_learner(NodeId(id), &group.addresses[&id], soon()).await.unwrap();
        group.write(contact, id).await;
        expected.push(id.to_string());
        group.promote(contact, id).await;
        assert_eq!(group.voters(contact), (1..=id).collect::<Vec<_>>());
    }
    for id in 1..=5 {
        assert_eq!(contents(&group.handle(id)).await, expected);
        let members = group.handle(id).members();
        let known = members.members.values().filter(|member| member.address.is_some());
        assert_eq!(known.count(), 5, "member {id} does not know all addresses: {members:?}");
    }

    // Two members are removed one after the other, beginning with the leader.
    for _ in 0..2 {
        let leader = group.leader().await;
        let other = *group.running.keys().find(|id| **id != leader).unwrap();
        let members = group.handle(other).remove(NodeId(leader), soon()).await.unwrap();
        assert!(members.removed.contains(&NodeId(leader)));
        group.write(other, "on").await;
        expected.push("on".to_owned());
        let end = group.failure(leader).await;
        assert_eq!(end, NodeFailure::Stopped(StopReason::Removed));
        // After a restart it learns again that it was removed, and its ID cannot be reused.
        group.restart(leader);
        assert_eq!(group.failure(leader).await, NodeFailure::Stopped(StopReason::Removed));
        let again = group.handle(other).add_learner(NodeId(leader), "127.0.0.1:1", soon()).await;
        assert_eq!(again, Err(RequestError::IdRemoved(NodeId(leader))));
    }
    for id in group.running.keys() {
        assert_eq!(contents(&group.handle(*id)).await, expected);
        assert_eq!(group.voters(*id).len(), 3);
    }

    // The removed members are not needed: all remaining ones stop and restart without any
    // addresses in their options.
    let left: Vec<u64> = group.running.keys().copied().collect();
    for id in &left {
        group.stop(*id).await;
    }
    for id in &left {
        group.restart(*id);
    }
    group.write(left[0], "again").await;
    expected.push("again".to_owned());
    assert_eq!(contents(&group.handle(left[2])).await, expected);
    group.stop_all().await;
}

/// Any set of voters becomes any other in one change, by a joint membership.
#[tokio::test]
async fn all_members_are_replaced_at_once() {
    let mut group = Group::new(3);
    group.write(1, "old").await;
    for id in 4..=6 {
        group.join(id);
        group.handle(1).add_learner(NodeId(id), &group.addresses[&id], soon()).await.unwrap();
    }
    let swap = (1..=3).map(|id| Change::Remove(NodeId(id)));
    let changes: Vec<Change> = (4..=6).map(|id| Change::Promote(NodeId(id))).chain(swap).collect();
    let change = MemberChange { changes, ..MemberChange::default() };
    let deadline = soon();
    let members = loop {
        match group.handle(5).change_members(change.clone(), deadline).await {
            Ok(members) => break members,
            Err(RequestError::Change(ChangeRefusal::NotCaughtUp(_))) => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{error}"),
        }
    };
    assert!(!members.joint);
    assert_eq!(group.voters(5), [4, 5, 6]);
    for id in 1..=3 {
        assert_eq!(group.failure(id).await, NodeFailure::Stopped(StopReason::Removed));
    }
    group.write(4, "new").await;
    assert_eq!(contents(&group.handle(6)).await, ["old", "new"]);
    group.stop_all().await;
}

#[tokio::test]
async fn leadership_is_transferred_to_the_given_member() {
    let group = Group::new(3);
    group.write(1, "before").await;
    for _ in 0..3 {
        let leader = group.leader().await;
        let to = leader % 3 + 1;
        let follower = to % 3 + 1;
        let refused = group.handle(follower).transfer_leadership(NodeId(to), soon()).await;
        assert!(matches!(refused, Err(RequestError::NotLeader { .. })), "{refused:?}");
        // Commands at any member wait during the transfer.
        let commands: Vec<_> = (1..=3).map(|id| group.write(id, "meanwhile")).collect();
        let term = group.handle(leader).status().term;
        group.handle(leader).transfer_leadership(NodeId(to), soon()).await.unwrap();
        for command in commands {
            command.await;
        }
        // On a busy machine, another election can follow.
        let status = group.handle(leader).status();
        let is_later = status.term.0 > term.0 + 1;
        assert!(status.leader == Some(NodeId(to)) || is_later, "{status:?}");
    }
    assert_eq!(contents(&group.handle(2)).await.len(), 10);
    let leader = group.leader().await;
    let refused = group.handle(leader).transfer_leadership(NodeId(9), soon()).await;
    assert!(matches!(refused, Err(RequestError::Transfer(_))), "{refused:?}");
    group.stop_all().await;
}

#[tokio::test]
async fn invalid_changes_are_refused_with_the_reason() {
    let group = Group::new(1);
    let handle = group.handle(1);
    let id = NodeId(7);
    let refused = |refusal| Err(RequestError::Change(refusal));
    assert_eq!(handle.promote(id, soon()).await, refused(ChangeRefusal::NotLearner(id)));
    assert_eq!(handle.remove(id, soon()).await, refused(ChangeRefusal::NotMember(id)));
    let update = handle.update_address(id, "127.0.0.1:1", soon()).await;
    assert_eq!(update, refused(ChangeRefusal::NotMember(id)));
    let me = NodeId(1);
    assert_eq!(handle.remove(me, soon()).await, refused(ChangeRefusal::NoVoters));
    let again = handle.add_learner(me, &group.addresses[&1], soon()).await;
    assert_eq!(again, refused(ChangeRefusal::AlreadyMember(me)));
    let alone = handle.add_voter(id, "127.0.0.1:1", soon()).await;
    assert_eq!(alone, refused(ChangeRefusal::QuorumUnreachable));
    handle.add_learner(id, "127.0.0.1:1", soon()).await.unwrap();
    assert_eq!(handle.promote(id, soon()).await, refused(ChangeRefusal::NotCaughtUp(id)));
    let long = handle.update_address(id, "x".repeat(5000), soon()).await;
    assert_eq!(long, Err(RequestError::AddressTooLong(id)));
    group.write(1, "on").await;
    group.stop_all().await;
}

/// A change after which the reachable members would not be a quorum is refused, unless forced.
#[tokio::test]
async fn a_change_that_would_stop_the_group_is_refused_unless_forced() {
    let mut group = Group::new(3);
    group.write(1, "before").await;
    let leader = group.leader().await;
    let (down, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let handle = group.handle(leader);
    group.stop(down).await;
    let deadline = soon();
    while handle.reached_for(NodeId(down)).is_some() {
        assert!(tokio::time::Instant::now() < deadline, "the lost connection is not detected");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(handle.reached_for(NodeId(other)).is_some());
    // One election timeout later it counts as unreachable.
    tokio::time::sleep(ELECTION_TIMEOUT).await;

    let refused = || Err(RequestError::Change(ChangeRefusal::QuorumUnreachable));
    for contact in [leader, other] {
        let contact = group.handle(contact);
        assert_eq!(contact.remove(NodeId(other), soon()).await, refused());
        assert_eq!(contact.demote(NodeId(other), soon()).await, refused());
        assert_eq!(contact.add_voter(NodeId(7), "127.0.0.1:1", soon()).await, refused());
    }
    group.write(other, "on").await;

    // A forced change is accepted, and complete once the other members can acknowledge it.
    let change = MemberChange { forced: true, ..Change::Remove(NodeId(other)).into() };
    let forced = tokio::spawn(async move { handle.change_members(change, soon()).await });
    group.restart(down);
    let members = forced.await.unwrap().unwrap();
    assert!(!members.members.contains_key(&NodeId(other)), "{members:?}");
    assert_eq!(group.failure(other).await, NodeFailure::Stopped(StopReason::Removed));
    assert_eq!(contents(&group.handle(down)).await, ["before", "on"]);
    group.stop_all().await;
}

#[tokio::test]
async fn a_member_moves_to_another_address() {
    let mut group = Group::new(3);
    group.write(1, "before").await;
    group.stop(3).await;
    group.assign_address(3);
    let address = group.addresses[&3].clone();
    let members = group.handle(2).update_address(NodeId(3), &address, soon()).await.unwrap();
    assert_eq!(members.members[&NodeId(3)].address, Some(address));
    group.restart(3);
    assert_eq!(contents(&group.handle(3)).await, ["before"]);
    group.stop_all().await;
}

/// A member was down while another one moved, and only these two remain: it learns the new
/// address from the incoming connection.
#[tokio::test]
async fn a_member_announces_its_new_address() {
    let mut group = Group::new(3);
    group.write(1, "before").await;
    group.stop(3).await;
    group.stop(2).await;
    let before = group.addresses.clone();
    group.assign_address(2);
    group.run(2, group.builder(2, &group.addresses));
    let address = group.addresses[&2].clone();
    group.handle(1).update_address(NodeId(2), address, soon()).await.unwrap();
    group.write(2, "moved").await;
    group.stop(1).await;
    group.run(3, group.builder(3, &before));
    group.write(3, "after").await;
    assert_eq!(contents(&group.handle(2)).await, ["before", "moved", "after"]);
    group.stop_all().await;
}

/// The new voter has the old address of the member, and the member's log does not name that voter.
#[tokio::test]
async fn a_moved_member_finds_a_voter_that_was_added_while_it_was_down() {
    let mut group = Group::new(3);
    group.write(3, "before").await;
    group.stop(3).await;
    group.join(4);
    group.handle(2).add_learner(NodeId(4), &group.addresses[&4], soon()).await.unwrap();
    group.promote(2, 4).await;
    group.handle(4).remove(NodeId(1), soon()).await.unwrap();
    group.stop(1).await;
    group.stop(2).await;
    group.assign_address(3);
    group.run(3, group.builder(3, &group.addresses));
    group.write(4, "after").await;
    assert_eq!(contents(&group.handle(3)).await, ["before", "after"]);
    group.stop_all().await;
}

/// The options of the member name only the initial members, and the leader is none of them.
#[tokio::test]
async fn a_moved_member_asks_a_follower_for_the_address_of_the_leader() {
    let mut group = Group::new(3);
    group.write(3, "before").await;
    group.stop(3).await;
    group.assign_address(3);
    let initial = group.addresses.clone();
    group.join(4);
    group.handle(2).add_learner(NodeId(4), &group.addresses[&4], soon()).await.unwrap();
    group.promote(2, 4).await;
    for id in [3, 1, 2] {
        group.handle(4).demote(NodeId(id), soon()).await.unwrap();
    }

    group.run(3, group.builder(3, &initial));
    group.write(3, "after").await;
    assert_eq!(contents(&group.handle(3)).await, ["before", "after"]);
    group.stop_all().await;
}

#[tokio::test]
async fn one_address_is_enough_to_join() {
    let mut group = Group::new(2);
    group.assign_address(3);
    let own = group.addresses[&3].clone();
    let known = [format!("http://{}", group.addresses[&1])];
    let found = lookup(&known, &own).await.unwrap();
    assert_eq!((found.member, found.cluster_id), (None, "test".into()));
    assert_eq!(found.members.members.len(), 2);
    group.handle(1).add_learner(NodeId(0xabc), &own, soon()).await.unwrap();
    let deadline = soon();
    while lookup(&known, &own).await.unwrap().member != Some(NodeId(0xabc)) {
        assert!(tokio::time::Instant::now() < deadline);
    }
    let addresses = [group.addresses[&2].clone()];
    group.stop(2).await;
    let refused = lookup(&addresses, &own).await;
    assert!(matches!(refused, Err(LookupError::NoAnswer { .. })), "{refused:?}");
    group.stop_all().await;
}

/// A member restarts as a replacement after the loss of its directory: it is re-admitted
/// automatically, as a learner and then as a voter.
#[tokio::test]
async fn a_lost_disk_is_replaced() {
    let mut group = Group::new(3);
    group.write(1, "before").await;
    for id in 1..=3 {
        contents(&group.handle(id)).await;
    }
    let leader = group.leader().await;
    let lost = leader % 3 + 1;
    group.stop(lost).await;
    std::fs::remove_dir_all(group.directory_of(lost)).unwrap();
    let given = group.addresses.clone();
    group.run(lost, group.builder(lost, &given).replace_lost_disk());
    assert_eq!(contents(&group.handle(lost)).await, ["before"]);
    let deadline = soon();
    while group.voters(lost).len() < 3 {
        assert!(tokio::time::Instant::now() < deadline, "{:?}", group.handle(lost).members());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Its vote is needed for a quorum.
    let other = (1..=3).find(|id| *id != lost && *id != leader).unwrap();
    group.stop(leader).await;
    group.write(other, "after").await;
    assert_eq!(contents(&group.handle(lost)).await, ["before", "after"]);
    group.restart(leader);
    assert_eq!(contents(&group.handle(leader)).await, ["before", "after"]);
    group.stop_all().await;
}

/// Two of three members are lost for good. The group is recovered from the third, and new
/// members are added.
#[tokio::test]
async fn a_group_is_recovered_from_one_survivor() {
    let mut group = Group::new(3);
    group.write(1, "kept").await;
    for id in 1..=3 {
        contents(&group.handle(id)).await;
    }
    let running = recover(group.directory_of(2)).unwrap_err().to_string();
    assert!(running.contains("in use by another process"), "{running}");
    for id in 1..=3 {
        group.stop(id).await;
    }
    let recovered = recover(group.directory_of(2)).unwrap();
    assert_eq!(recovered.node_id, NodeId(2));
    assert_eq!(recovered.removed, [1, 3].map(NodeId).into());
    let again = recover(group.directory_of(2)).unwrap_err().to_string();
    assert!(again.contains("only voter already"), "{again}");
    group.restart(2);
    group.write(2, "after").await;
    assert_eq!(contents(&group.handle(2)).await, ["kept", "after"]);
    assert_eq!(group.handle(2).members().removed, recovered.removed);
    // A lost member that returns learns that it was removed.
    group.run(1, group.builder(1, &group.addresses));
    assert_eq!(group.failure(1).await, NodeFailure::Stopped(StopReason::Removed));
    group.join(4);
    group.handle(2).add_learner(NodeId(4), &group.addresses[&4], soon()).await.unwrap();
    group.promote(2, 4).await;
    assert_eq!(contents(&group.handle(4)).await, ["kept", "after"]);
    assert_eq!(group.handle(4).members().removed, recovered.removed);
    group.stop_all().await;
}

/// Two data members and a witness: the loss of any one is tolerated.
#[tokio::test]
async fn a_witness_votes_and_stores_no_data() {
    let mut group = Group::new(2);
    group.write(1, "first").await;
    group.join(3);
    group.handle(1).add_witness(NodeId(3), &group.addresses[&3], soon()).await.unwrap();
    let refused = group.handle(3).propose("no".into(), soon()).await;
    assert_eq!(refused.unwrap_err(), RequestError::Witness);
    group.stop(2).await;
    group.write(1, "second").await;
    group.stop(3).await;
    group.restart(3);
    group.write(1, "third").await;
    group.restart(2);
    assert_eq!(contents(&group.handle(2)).await, ["first", "second", "third"]);
    assert!(group.handle(3).reader().lock().unwrap().is_empty());
    assert_eq!(group.handle(3).members().members[&NodeId(3)].kind, MemberKind::Witness);
    group.stop(3).await;
    for file in std::fs::read_dir(group.directory_of(3)).unwrap() {
        let path = file.unwrap().path();
        if path.is_file() {
            let bytes = std::fs::read(&path).unwrap();
            let holds = |text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
            assert!(!holds(b"second") && !holds(b"third"), "{}", path.display());
        }
    }
    group.stop_all().await;
}
