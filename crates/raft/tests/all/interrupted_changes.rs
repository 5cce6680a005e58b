//! Generated histories in which leaders change the members, but reach only some of them. If the last leader then
//! dies, and each membership in the other logs still has a quorum, these members must commit entries again.

use crate::stories::world::World;
use driftless_raft::{Index, NodeId, Role};

const MEMBERS: u64 = 5;

struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % bound
    }
}

fn execute(world: &mut World, commands: &str) {
    for command in commands.split("; ") {
        world.execute(command);
    }
}

/// Delivers the messages of `from` to `peers`, and then their answers. Its other messages are lost.
fn exchange(world: &mut World, from: u64, peers: &[u64]) {
    world.execute(&format!("sync S{from}"));
    for to in (1..=MEMBERS).filter(|&to| to != from) {
        let fate = if peers.contains(&to) { "deliver" } else { "drop" };
        execute(world, &format!("{fate} S{from} S{to}; sync S{to}"));
    }
    for to in peers {
        world.execute(&format!("deliver S{to} S{from}"));
    }
}

/// Lets a member campaign and lead for a short time. Returns that member, which has crashed.
fn interrupted_term(world: &mut World, random: &mut Random) -> NodeId {
    let id = 1 + random.below(MEMBERS);
    let others = || (1..=MEMBERS).filter(|&other| other != id);
    execute(world, &format!("sleep 3000; campaign S{id}"));
    for _ in 0..2 {
        exchange(world, id, &others().collect::<Vec<_>>());
    }
    for _ in 0..=random.below(3) {
        let peers: Vec<_> = others().filter(|_| random.below(2) == 0).collect();
        world.execute(&format!("beat S{id}"));
        for _ in 0..3 {
            exchange(world, id, &peers);
        }
        let mut changes = Vec::new();
        for _ in 0..=random.below(2) {
            let member = NodeId(1 + random.below(MEMBERS));
            let membership = world.raft(NodeId(id)).membership();
            let kinds = match (membership.is_voter(member), membership.contains(member)) {
                (true, _) => ["demote:", "-"],
                (false, true) => ["promote:", "promote:"],
                (false, false) => ["learner:", "+"],
            };
            changes.push(format!("{}S{member}", kinds[random.below(2) as usize]));
        }
        world.execute(&format!("change S{id} {} forced", changes.join(" ")));
    }
    exchange(world, id, &[]);
    world.execute(&format!("crash S{id}"));
    NodeId(id)
}

#[test]
fn the_survivors_of_interrupted_changes_elect_a_leader() {
    let mut checked = 0;
    for seed in 0..2_000 {
        let (mut world, mut random) = (World::default(), Random(seed));
        execute(&mut world, "members 3; campaign S1; run; join S4; join S5");
        execute(&mut world, "change S1 learner:S4; run; crash S1");
        let mut dead = NodeId(1);
        for _ in 0..2 + random.below(6) {
            world.execute(&format!("restart S{dead}"));
            dead = interrupted_term(&mut world, &mut random);
        }
        let survivors = || (1..=MEMBERS).map(NodeId).filter(|&id| id != dead);
        let needs_the_dead = survivors().map(|id| world.raft(id)).any(|raft| {
            raft.last().index > Index(0) && !raft.membership().is_quorum(|id| id != dead)
        });
        if needs_the_dead {
            continue;
        }
        checked += 1;
        let has_leader = (0..60).any(|_| {
            world.execute("live 1000");
            let mut members = survivors().map(|id| world.raft(id));
            members.any(|it| it.role() == Role::Leader && it.commit_index() == it.last().index)
        });
        world.output.clear();
        world.execute("show");
        assert!(has_leader, "seed {seed}:\n{}", world.output.join("\n"));
    }
    assert!(checked > 1_000, "only {checked} histories have left a quorum");
}
