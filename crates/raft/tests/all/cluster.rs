//! A few connected members in the world of the stories. The tests cover normal operation and the loss of a leader.

use crate::stories::world::World;
use driftless_raft::{NodeId, Position, Role, TermRange, Time};

/// Starts members, and runs them until they have a leader.
fn start(size: u64) -> (World, NodeId) {
    let mut world = World::default();
    world.execute(&format!("members {size}"));
    let leader = elect(&mut world, &(1..=size).map(NodeId).collect::<Vec<_>>());
    (world, leader)
}

fn elect(world: &mut World, candidates: &[NodeId]) -> NodeId {
    for _ in 0..100 {
        if let Some(leader) = candidates.iter().find(|id| world.raft(**id).role() == Role::Leader) {
            return *leader;
        }
        world.wake_next();
    }
    panic!("no leader was elected");
}

fn run(world: &mut World, command: &str) {
    world.execute(command);
    world.execute("run");
}

/// Checks the last line of a member that begins with the first word of `expected`.
#[track_caller]
fn assert_last(world: &World, id: NodeId, expected: &str) {
    let beginning = format!("S{id} {} ", expected.split(' ').next().unwrap());
    let last = world.output.iter().rfind(|line| line.starts_with(&beginning));
    assert_eq!(last, Some(&format!("S{id} {expected}")));
}

#[test]
fn a_cluster_elects_a_leader_commits_and_reads() {
    for size in 1..=5 {
        let (mut world, leader) = start(size);
        for (count, first) in [(10, 2), (1, 12)] {
            run(&mut world, &format!("propose S{leader} {count}"));
            let first = Position::new(1, first);
            assert_last(&world, leader, &format!("accepts {count} from {first} on"));
        }
        for id in (1..=size).map(NodeId) {
            assert_eq!(world.raft(id).log_terms().runs(), [TermRange::new(1, 1, 12)]);
            assert_eq!(world.raft(id).leader(), Some(leader));
            assert_last(&world, id, "applies up to 12");
        }
        for id in (1..=size).map(NodeId) {
            run(&mut world, &format!("read S{id}"));
            assert_last(&world, id, &format!("read {id} may be served at 12"));
        }
    }
}

#[test]
fn a_cluster_survives_the_loss_of_its_leader() {
    let (mut world, first) = start(3);
    run(&mut world, &format!("propose S{first} 5"));
    run(&mut world, &format!("cut S{first}"));
    let lost_at = world.now;
    let others: Vec<_> = (1..=3).map(NodeId).filter(|&id| id != first).collect();
    for id in &others {
        run(&mut world, &format!("break S{id} S{first}"));
    }
    let second = elect(&mut world, &others);
    assert!(world.now.since(lost_at) < 60_000, "a lost connection shortens the timeout");
    run(&mut world, &format!("propose S{second} 5"));
    assert_last(&world, second, "applies up to 12");

    // The old leader returns with its old state, and becomes a follower.
    world.execute("heal");
    world.execute("live 4000");
    assert_eq!(world.raft(first).leader(), Some(second));
    assert_last(&world, first, "applies up to 12");
}

#[test]
fn an_idle_leader_only_sends_heartbeats() {
    let (mut world, leader) = start(3);
    let before = world.now;
    for _ in 0..100 {
        world.wake_next();
    }
    assert_eq!(world.now.since(before), 100 * 100_000);
    assert_eq!(world.raft(leader).role(), Role::Leader);
}

#[test]
fn a_single_member_needs_no_timer() {
    let (world, leader) = start(1);
    assert_eq!(world.now, Time(0), "the only voter is elected at once");
    assert_eq!(world.raft(leader).deadline(), None);
}
