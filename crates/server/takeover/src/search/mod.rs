//! Explores the takeover and the rollback with an operator who may do anything at any moment.
//!
//! The operator starts either program, kills it, hands a member back, adds or removes a member, cuts a link in one
//! direction, loses a disk, or brings back old files. Once in a run, the operator forks the history: with `etcdutl snapshot
//! restore`, with a restore under a label and its undo, with copies of the directories, or with `--force-new-cluster`.
//!
//! The searches start from each stage of a migration, and from the directories that release 0.1.3 can leave. They must
//! find the known bugs in the decisions of that release. A walk has 100 steps for each member.
//!
//! `world.rs` has the model and its invariants, and `forks.rs` the second history. From each state, `operator.rs` checks
//! that the commands in the messages lead out of it.

mod agreement_0_1_3;
mod explore;
mod forks;
mod log;
mod machine;
mod operator;
mod release;
mod violation;
mod world;

use crate::guard::{ALL, REMOVED};
use explore::{Budget, Failure, Scope, shrink, visit_all, walk};
use violation::Violation;
use world::Action::{
    self, Advance, Ask, Elect, ForceEtcd, HandBack, HandBackWithRelease, Kill, LoseDisk, Purge,
    PutBackCopies, Replicate, Restore, RestoreWithLabel, StartDriftless, StartEtcd, StartRelease,
    Write,
};
use world::World;

/// The steps by which member 1 becomes the donor with the vote of member 0.
const ELECTION: [Action; 12] = [
    StartDriftless(0),
    StartDriftless(1),
    Ask(0, 1),
    Ask(1, 0),
    Advance(1),
    Advance(1),
    Ask(0, 1),
    Advance(0),
    Advance(0),
    Ask(1, 0),
    Advance(1),
    Ask(0, 1),
];

fn after(count: usize, actions: &[&[Action]]) -> World {
    let mut world = World::new(count);
    actions.concat().into_iter().try_for_each(|action| world.apply(action)).unwrap();
    world
}

/// Three members at each stage of a migration. The donor has an entry that etcd has not committed.
fn stages() -> Vec<World> {
    let uncommitted = &[Elect(1, 0b110)][..];
    let joined = &[Advance(0)][..];
    let elected = &[Elect(1, 0b011), Replicate(1, 0)][..];
    let committed = &[Replicate(1, 0), Replicate(1, 0)][..];
    let all = [uncommitted, &ELECTION[..2], &ELECTION[2..], joined, elected, committed];
    (0..=all.len()).filter(|done| *done != 1).map(|done| after(3, &all[..done])).collect()
}

/// A cluster in which frames of Driftless pass between member 0 and the others in one direction only,
/// except for the last member. HTTP passes in both.
fn behind_proxies(count: usize, is_inward: bool) -> World {
    let mut world = World::new(count);
    let others = 1..if count == 3 { count } else { count - 1 };
    world.proxies = others.map(|other| if is_inward { (other, 0) } else { (0, other) }).collect();
    world
}

fn walk_everywhere(scope: Scope, seeds: std::ops::Range<u64>) -> Result<(), Failure> {
    let mut starts: Vec<_> = [2, 3, 3, 3, 4, 5].map(World::new).into();
    if scope != Scope::Upgrade {
        starts.extend([behind_proxies(3, true), behind_proxies(3, false), behind_proxies(5, true)]);
    }
    if !matches!(scope, Scope::Release | Scope::Upgrade) {
        starts.extend(stages());
    }
    if scope == Scope::Forks {
        starts = starts
            .into_iter()
            .filter(|it| it.proxies.is_empty())
            .map(|it| it.with_spares(1))
            .collect();
    }
    seeds.into_iter().try_for_each(|seed| {
        let start = &starts[seed as usize % starts.len()];
        walk(start, scope, seed).map_err(|failure| {
            println!("{scope:?}, seed {seed}");
            shrink(start, scope, failure)
        })
    })
}

/// Visits all states near situations that walks rarely reach.
fn visit_detours() -> Result<(), Failure> {
    let migrated = [&ELECTION[..], &[Advance(0), Elect(1, 0b011)], &[Replicate(1, 0); 2]].concat();
    let (known, restored) =
        ([Replicate(1, 0)], [Restore(0), Restore(2), StartEtcd(0), StartEtcd(2)]);
    let released =
        ELECTION.map(|it| if let StartDriftless(id) = it { StartRelease(id) } else { it });
    let candidacy =
        [StartDriftless(1), StartDriftless(2), Ask(1, 2), Ask(2, 1), Advance(2), Advance(2)];
    let ask_each_other = [StartDriftless(0), StartDriftless(1), Ask(0, 1), Ask(1, 0), Ask(0, 1)];
    // Members 0 and 2 get their first files back, and write with etcd.
    let put_back = [
        PutBackCopies(1),
        StartEtcd(0),
        StartEtcd(2),
        Elect(0, 0b101),
        Replicate(0, 2),
        Replicate(0, 0),
    ];
    let in_later_term = [Elect(1, 0b011), Replicate(1, 0), Replicate(1, 0)];
    let labelled = [RestoreWithLabel(0), RestoreWithLabel(2), HandBack(0), StartEtcd(0)];
    let detours: [(&[&[Action]], Scope); 11] = [
        // Member 2 is about to stand for election, and members 0 and 1 can still elect a leader of etcd.
        (
            &[&[Elect(2, 0b101), Replicate(2, 0), Replicate(2, 0), Purge(0)], &candidacy[..5]],
            Scope::Disks,
        ),
        // Member 1 is left over with etcd's files, with a node, or after a hand-back.
        (&[&in_later_term, &in_later_term, &put_back, &ask_each_other], Scope::Disks),
        (&[&migrated, &in_later_term, &put_back, &[StartDriftless(0)]], Scope::Disks),
        (&[&migrated, &in_later_term, &put_back, &[HandBack(1)], &ask_each_other], Scope::Disks),
        // Member 1 has missed a restore, and is handed back too.
        (&[&labelled], Scope::Disks),
        // Member 2 has removed the others, which are migrated.
        (&[&migrated, &[ForceEtcd(2), Kill(0), StartDriftless(2)]], Scope::Disks),
        // Member 2 is a candidate, but etcd has committed a further write meanwhile.
        (&[&candidacy, &[StartEtcd(1), Write(0), Replicate(0, 1)]], Scope::Disks),
        // Member 0 does not know that its entry is committed.
        (&[&migrated, &[LoseDisk(1), StartDriftless(0)]], Scope::Disks),
        // Member 1 is left from before a restore.
        (&[&migrated, &known, &restored, &[Elect(2, 0b101), Replicate(2, 0)]], Scope::Disks),
        // A restore has begun at member 2, while the others still serve.
        (
            &[&migrated, &known, &[Restore(2), StartDriftless(2), Ask(2, 0), Ask(2, 1)]],
            Scope::Disks,
        ),
        // Release 0.1.3 has handed back its donor with an entry that no other member has.
        (
            &[&[Elect(1, 0b110)], &released, &[HandBackWithRelease(1), StartDriftless(0)]],
            Scope::Upgrade,
        ),
    ];
    let budget = Budget { operator: 1, raft: 1, ballots: 1 };
    detours
        .iter()
        .try_for_each(|(path, scope)| visit_all(&after(3, path), *scope, budget).map(drop))
}

/// Prints the number of states for each start.
fn visit_everywhere(scope: Scope, budget: Budget) {
    for start in stages().into_iter().chain([behind_proxies(3, true)]) {
        let states = visit_all(&start, scope, budget).unwrap();
        println!("{states} states");
        assert!(states > 1000);
    }
}

#[test]
fn no_walk_loses_a_write_or_strands_the_operator() {
    walk_everywhere(Scope::Everything, 0..200).unwrap();
}

#[test]
fn no_walk_with_a_fork_or_with_changes_of_members_loses_a_write_or_strands_the_operator() {
    walk_everywhere(Scope::Forks, 0..200).unwrap();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_further_walk_loses_a_write_or_strands_the_operator() {
    walk_everywhere(Scope::Forks, 200..2000).unwrap();
    walk_everywhere(Scope::Everything, 200..1000).unwrap();
}

#[test]
fn this_release_continues_from_the_directories_of_release_0_1_3() {
    walk_everywhere(Scope::Upgrade, 0..600).unwrap();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_state_within_small_bounds_loses_a_write_or_strands_the_operator() {
    visit_everywhere(Scope::Disks, Budget { operator: 2, raft: 1, ballots: 1 });
}

#[test]
fn the_search_finds_the_bugs_of_release_0_1_3() {
    use Violation::{FencedWithoutPath, LostWrite, MixedHistories, NoWayToDriftless};
    for (start, expected) in [
        (World::new(3), LostWrite),
        (World::new(3), MixedHistories),
        (World::new(3), NoWayToDriftless),
        (behind_proxies(3, true), FencedWithoutPath),
    ] {
        let mut failures = (0..1000).filter_map(|seed| walk(&start, Scope::Release, seed).err());
        let failure = failures.find(|(violation, _)| *violation == expected);
        println!("{:?}", shrink(&start, Scope::Release, failure.expect("a walk finds it")));
    }
}

#[test]
fn no_state_after_a_detour_loses_a_write_or_strands_the_operator() {
    visit_detours().unwrap();
}

/// These searches find nothing with all guards.
#[test]
#[ignore = "long: .ci/run runs it"]
fn the_search_finds_a_violation_without_each_guard() {
    for guard in ALL {
        REMOVED.set(Some(*guard));
        let found = visit_detours().and_then(|()| walk_everywhere(Scope::Everything, 0..1000));
        println!("without {guard:?}: {:?}", found.expect_err("the guard is needed"));
    }
}

/// More walks: `cargo test -p driftless-takeover -- --ignored suites::`.
mod suites {
    use super::{Scope, walk_everywhere};

    #[test]
    #[ignore = "takes several minutes"]
    fn many_walks() {
        for scope in [Scope::Everything, Scope::Forks, Scope::Disks, Scope::Upgrade] {
            walk_everywhere(scope, 0..20_000).unwrap();
        }
    }
}
