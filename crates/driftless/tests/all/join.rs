//! Members that add themselves through one address, and that leave.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::internal::{Request, ask};
use driftless::raft::ChangeRefusal;
use driftless::{
    Builder, Handle, JoinError, LookupError, MemberKind, NodeId, RequestError, Role, Running,
    StartError,
};
use driftless_harness::TIMEOUT;
use std::time::Duration;
use tokio::time::timeout_at;

/// A cluster with addresses for five members, of which the first `founders` run.
fn founded(founders: usize) -> (Cluster, Vec<Running<Recorder>>) {
    let cluster = Cluster::new(5, fast_elections);
    let start = |id| own(&cluster, id).members(&cluster.addresses[..founders]).start().unwrap();
    let running = (1..=founders as u64).map(start).collect();
    (cluster, running)
}

/// A member that knows only its own address.
fn own(cluster: &Cluster, id: u64) -> Builder<Recorder> {
    at_address_of(cluster, id, id).allow_joins()
}

fn at_address_of(cluster: &Cluster, id: u64, other: u64) -> Builder<Recorder> {
    Builder::new(NodeId(id), "test", cluster.directory_of(other), Recorder::default())
        .options(fast_elections(NodeId(id)))
        .member(NodeId(id), &cluster.addresses[other as usize - 1])
}

async fn becomes(handle: &Handle<Recorder>, id: u64, kind: MemberKind) {
    let mut members = handle.watch_members();
    let is_so =
        members.wait_for(|it| it.members.get(&NodeId(id)).is_some_and(|it| it.kind == kind));
    timeout_at(soon(), is_so).await.expect("it changes in time").unwrap();
}

/// The position of the leader in `running`.
async fn leader(running: &[Running<Recorder>]) -> usize {
    loop {
        running[0].handle().read_barrier(soon()).await.unwrap();
        if let Some(at) = running.iter().position(|it| it.handle().status().role == Role::Leader) {
            return at;
        }
    }
}

async fn stop(running: impl IntoIterator<Item = Running<Recorder>>) {
    for member in running {
        member.stop().await;
    }
}

fn refusal(builder: Builder<Recorder>, address: &str) -> JoinError {
    match builder.join_through(address).start() {
        Err(StartError::Join { error, .. }) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn four_members_join_one_at_the_same_time_from_its_snapshot() {
    let (cluster, mut running) = founded(1);
    let first = running[0].handle();
    for command in ["one", "two"] {
        first.propose(command.into(), soon()).await.unwrap();
        first.snapshot().await.unwrap();
    }
    for id in 2..=5 {
        running.push(own(&cluster, id).join_through(&cluster.addresses[0]).start().unwrap());
    }
    for id in 2..=5 {
        becomes(&running[4].handle(), id, MemberKind::Voter).await;
    }
    running.remove(0).stop().await;
    running[0].handle().propose("three".into(), soon()).await.unwrap();
    for member in &running {
        assert_eq!(contents(&member.handle()).await, ["one", "two", "three"]);
    }
    stop(running).await;
}

#[tokio::test]
async fn a_member_joins_although_its_contact_the_leader_stops() {
    let (cluster, mut running) = founded(3);
    let at = leader(&running).await;
    let new = own(&cluster, 4).join_through(&cluster.addresses[at]).start().unwrap();
    running.remove(at).stop().await;
    becomes(&new.handle(), 4, MemberKind::Voter).await;
    stop(running.into_iter().chain([new])).await;
}

#[tokio::test]
async fn an_interrupted_join_continues_and_a_complete_one_is_not_repeated() {
    let (cluster, mut running) = founded(2);
    let first = running[0].handle();
    first.propose("one".into(), soon()).await.unwrap();
    // Without a quorum, nothing can be added.
    running.pop().unwrap().stop().await;
    own(&cluster, 4).join_through(&cluster.addresses[0]).start().unwrap().stop().await;
    assert!(!first.members().members.contains_key(&NodeId(4)));
    running.push(own(&cluster, 2).start().unwrap());

    // No member runs at this address, and none has to.
    let restart = || own(&cluster, 4).join_through(&cluster.addresses[4]).start().unwrap();
    let new = restart();
    becomes(&new.handle(), 4, MemberKind::Voter).await;
    new.stop().await;

    first.demote(NodeId(4), soon()).await.unwrap();
    let new = restart();
    assert_eq!(contents(&new.handle()).await, ["one"]);
    // A member that starts later completes its join, which the demoted one would have done too.
    running.push(own(&cluster, 3).join_through(&cluster.addresses[0]).start().unwrap());
    becomes(&first, 3, MemberKind::Voter).await;
    assert_eq!(first.members().members[&NodeId(4)].kind, MemberKind::Learner);
    assert!(!cluster.directory_of(4).join("joining").exists());
    stop(running.into_iter().chain([new])).await;
}

#[tokio::test]
async fn by_default_a_process_joins_only_after_an_operator_has_added_it() {
    for has_id in [true, false] {
        let cluster = Cluster::new(2, fast_elections);
        let first = at_address_of(&cluster, 1, 1).start().unwrap();
        first.handle().propose("secret".into(), soon()).await.unwrap();
        let stranger = if has_id {
            own(&cluster, 2).join_through(&cluster.addresses[0])
        } else {
            Builder::at_address(
                &cluster.addresses[1],
                "test",
                cluster.directory_of(2),
                Recorder::default(),
            )
            .members(&cluster.addresses[..1])
            .options(fast_elections(NodeId(2)))
        };
        let starting = tokio::task::spawn_blocking(|| stranger.start().unwrap());
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(first.handle().members().members.len(), 1);

        for _ in 0..2 {
            ask(&cluster.directory_of(1), Request::Add(2, &cluster.addresses[1])).unwrap();
        }
        let new = starting.await.unwrap();
        becomes(&new.handle(), 2, MemberKind::Voter).await;
        assert_eq!(contents(&new.handle()).await, ["secret"]);
        stop([first, new]).await;
    }
}

#[tokio::test]
async fn the_first_member_stays_stopped_after_it_has_lost_its_disk() {
    let (cluster, mut running) = founded(1);
    for id in 2..=3 {
        running.push(own(&cluster, id).join_through(&cluster.addresses[0]).start().unwrap());
        becomes(&running[id as usize - 1].handle(), id, MemberKind::Voter).await;
    }
    running.remove(0).stop().await;
    std::fs::remove_dir_all(cluster.directory_of(1)).unwrap();

    let empty = own(&cluster, 1).start().unwrap();
    assert!(empty.handle().propose("lost".into(), soon()).await.is_err());
    assert!(empty.wait().await.unwrap_err().to_string().contains("keep-cluster"));
    running[0].handle().propose("kept".into(), soon()).await.unwrap();
    stop(running).await;
    assert!(matches!(own(&cluster, 1).start(), Err(StartError::SecondCluster { .. })));
}

#[tokio::test]
async fn a_learner_that_was_added_before_promotes_itself() {
    let (cluster, running) = founded(1);
    running[0].handle().add_learner(NodeId(2), &cluster.addresses[1], soon()).await.unwrap();
    let new = own(&cluster, 2).join_through(&cluster.addresses[0]).start().unwrap();
    becomes(&new.handle(), 2, MemberKind::Voter).await;
    stop(running.into_iter().chain([new])).await;
}

#[tokio::test]
async fn a_join_that_cannot_work_is_refused_before_anything_is_written() {
    let (cluster, running) = founded(1);
    let (first, contact) = (running[0].handle(), &cluster.addresses[0]);
    first.add_learner(NodeId(2), &cluster.addresses[1], soon()).await.unwrap();
    let before = first.members();

    for id in [1, 2] {
        let error = refusal(at_address_of(&cluster, id, 3), contact);
        assert!(matches!(error, JoinError::IdTaken(taken) if taken.0 == id), "{error}");
    }
    let error = refusal(at_address_of(&cluster, 3, 2), contact);
    assert!(matches!(error, JoinError::AddressTaken(NodeId(2))), "{error}");
    let other = Builder::new(NodeId(3), "other", cluster.directory_of(3), Recorder::default());
    let error = refusal(other.member(NodeId(3), &cluster.addresses[2]), contact);
    assert!(matches!(error, JoinError::AnotherCluster { .. }), "{error}");
    let mut witness = fast_elections(NodeId(3));
    witness.witness = true;
    assert!(matches!(refusal(own(&cluster, 3).options(witness), contact), JoinError::Witness));

    let impatient = || own(&cluster, 3).election_timeout(Duration::from_millis(20));
    let error = refusal(impatient(), &cluster.addresses[3]);
    assert!(matches!(error, JoinError::Lookup(LookupError::NoAnswer { .. })), "{error}");
    assert!(matches!(refusal(impatient(), ""), JoinError::Lookup(LookupError::NoAddress)));
    let waiting = own(&cluster, 4).join().start().unwrap();
    driftless_harness::eventually("the waiting member answers in time", || {
        matches!(refusal(impatient(), &cluster.addresses[3]), JoinError::NoMembers).then_some(())
    });

    assert!(!cluster.directory_of(2).exists() && !cluster.directory_of(3).exists());
    first.read_barrier(soon()).await.unwrap();
    assert_eq!(first.members(), before);
    stop(running.into_iter().chain([waiting])).await;
}

#[tokio::test]
async fn a_leader_and_a_follower_leave_and_their_ids_are_not_used_again() {
    let (cluster, mut running) = founded(3);
    let leaving = running.remove(leader(&running).await);
    leaving.handle().propose("one".into(), soon()).await.unwrap();
    leaving.handle().with_timeout(TIMEOUT).leave().await.unwrap();
    assert!(leaving.wait().await.unwrap_err().is_removal());

    let follower = running.remove(1 - leader(&running).await);
    follower.handle().with_timeout(TIMEOUT).leave().await.unwrap();
    let last = running[0].handle();
    assert_eq!(last.leave().await, Err(RequestError::Change(ChangeRefusal::NoVoters)));
    assert_eq!(contents(&last).await, ["one"]);
    assert_eq!(last.members().members.len(), 1);

    let contact = running[0].peer_address().to_string();
    let again = at_address_of(&cluster, leaving.node_id().0, 4).join_through(contact);
    let ended = timeout_at(soon(), again.start().unwrap().wait()).await.unwrap();
    assert!(ended.unwrap_err().is_removal());
    stop(running).await;
}

#[tokio::test]
async fn a_member_that_the_quorum_needs_does_not_leave() {
    let (cluster, mut running) = founded(3);
    running[0].handle().propose("one".into(), soon()).await.unwrap();
    running.pop().unwrap().stop().await;
    let is_missed = async || {
        running.iter().all(|it| it.handle().reached_for(NodeId(3)).is_none()).then_some(())
    };
    driftless_harness::eventually_async("the third member is missed", is_missed).await;
    let leaving = running.remove(leader(&running).await).handle();
    leaving.with_timeout(Duration::from_secs(1)).leave().await.unwrap_err();
    leaving.propose("two".into(), soon()).await.unwrap();

    running.push(own(&cluster, 3).start().unwrap());
    leaving.with_timeout(TIMEOUT).leave().await.unwrap();
    assert_eq!(contents(&running[1].handle()).await, ["one", "two"]);
    stop(running).await;
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn a_member_needs_a_certificate_to_join_an_encrypted_cluster() {
    use driftless::{Tls, TlsOptions};
    use driftless_tls::testing::Authority;

    let cluster = Cluster::new(2, fast_elections);
    let [trusted, other] =
        ["ca", "other"].map(|it| Authority::new(&cluster.directory.path().join(it)));
    let tls = |issuer: &Authority, name| {
        let issued = issuer.issue(name, &["127.0.0.1"]);
        Tls::load(TlsOptions::mutual(&issued.certificate, &issued.key, trusted.certificate()))
            .unwrap()
    };
    let first = at_address_of(&cluster, 1, 1).tls(tls(&trusted, "one")).start().unwrap();
    let impatient = || own(&cluster, 2).election_timeout(Duration::from_millis(20));
    for builder in [impatient(), impatient().tls(tls(&other, "two"))] {
        assert!(matches!(refusal(builder, &cluster.addresses[0]), JoinError::Lookup(_)));
    }
    let new = own(&cluster, 2).tls(tls(&trusted, "two")).join_through(&cluster.addresses[0]);
    let new = new.start().unwrap();
    becomes(&new.handle(), 2, MemberKind::Voter).await;
    stop([first, new]).await;
}
