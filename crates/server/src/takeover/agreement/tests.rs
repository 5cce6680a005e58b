//! The agreement against a model of etcd, with crashes, outdated views, and an operator who changes
//! members back.

use super::*;
use fastrand::Rng;

struct Machine {
    last: (u64, u64),
    committed: u64,
    /// What its directory says: `Waiting` without a fence.
    stored: Stage,
    has_joined: bool,
    program: Program,
}

enum Program {
    None,
    Etcd,
    Driftless(View),
}

struct World {
    machines: Vec<Machine>,
    term: u64,
    committed: (u64, u64),
    donor: Option<u64>,
    origin: Option<Origin>,
}

impl World {
    fn seen(&self, id: u64) -> PeerProgram {
        let machine = &self.machines[id as usize];
        match &machine.program {
            Program::None => PeerProgram::Nothing,
            Program::Etcd => PeerProgram::Etcd,
            Program::Driftless(_) if machine.has_joined => PeerProgram::Running(self.origin),
            Program::Driftless(view) => view.members[&id].clone(),
        }
    }

    fn start_driftless(&mut self, id: u64) {
        let voters: Vec<u64> = (0..self.machines.len() as u64).collect();
        let machine = &mut self.machines[id as usize];
        let mut members: BTreeMap<_, _> =
            voters.iter().map(|id| (*id, PeerProgram::Nothing)).collect();
        let (stage, last, voters) = (machine.stored, machine.last, vec![voters]);
        let origin = self.origin.filter(|_| stage == Stage::Voted(id));
        let own = TakeoverState { stage, last, voters, committed: (machine.committed, 1), origin };
        members.insert(id, PeerProgram::Migrated(own));
        machine.program = Program::Driftless(View { own: id, members });
    }

    /// A majority of etcd elects a leader, which appends an entry. Some of them store it.
    fn write(&mut self, random: &mut Rng) {
        let count = self.machines.len();
        let is_etcd = |machine: &&mut Machine| matches!(machine.program, Program::Etcd);
        let mut etcd: Vec<_> = self.machines.iter_mut().filter(is_etcd).collect();
        if 2 * etcd.len() <= count {
            return;
        }
        assert_eq!(self.donor, None, "two clusters");
        self.term += 1;
        let entry = (self.term, etcd.iter().map(|it| it.last).max().unwrap().1 + 1);
        random.shuffle(&mut etcd);
        etcd.truncate(random.usize(1..=etcd.len()));
        if 2 * etcd.len() > count {
            self.committed = entry;
        }
        for machine in etcd {
            machine.last = entry;
            if self.committed == entry && random.bool() {
                machine.committed = entry.1;
            }
        }
    }

    fn ask_and_step(&mut self, id: u64, other: u64) {
        let seen = self.seen(other);
        let machine = &mut self.machines[id as usize];
        let Program::Driftless(view) = &mut machine.program else { return };
        if machine.has_joined {
            return;
        }
        view.members.insert(other, seen);
        match view.next_step() {
            Step::Wait => {}
            Step::Fence => machine.stored = Stage::Fenced,
            Step::Vote(voted) => {
                assert_eq!(machine.stored, Stage::Fenced);
                machine.stored = Stage::Voted(voted);
                if voted == id {
                    assert_eq!(self.donor.replace(id), None, "two donors");
                    assert!(machine.last >= self.committed, "a committed entry is lost");
                    // Elections in this model reach a majority, whose terms the donor knows.
                    self.origin = Some(Origin {
                        donor: id,
                        term: self.term,
                        index: machine.last.1,
                        revision: 1,
                    });
                }
            }
            Step::Bootstrap | Step::Join(_) => {
                assert!(self.donor.is_some());
                machine.has_joined = true;
            }
        }
        if let Some(PeerProgram::Migrated(own)) = view.members.get_mut(&id) {
            own.stage = machine.stored;
            own.origin = self.origin.filter(|_| own.stage == Stage::Voted(id));
        }
    }
}

#[test]
fn one_donor_has_all_committed_entries() {
    for seed in 0..3000 {
        println!("seed {seed}");
        let mut random = Rng::with_seed(seed);
        let count = random.u64(1..=5);
        let machine = |_| Machine {
            last: (2, 0),
            committed: 0,
            stored: Stage::Waiting,
            has_joined: false,
            program: Program::Etcd,
        };
        let machines = (0..count).map(machine).collect();
        let mut world = World { machines, term: 2, committed: (0, 0), donor: None, origin: None };
        for _ in 0..random.usize(..300) {
            let id = random.u64(..count);
            let machine = &mut world.machines[id as usize];
            match random.u8(..20) {
                0 => machine.program = Program::None,
                1 | 2 => world.start_driftless(id),
                3 | 4 if machine.stored == Stage::Waiting && !machine.has_joined => {
                    machine.program = Program::Etcd;
                }
                5..10 => world.write(&mut random),
                _ => world.ask_and_step(id, random.u64(..count)),
            }
        }
        // When all members are migrated, all of them serve.
        (0..count).for_each(|id| world.start_driftless(id));
        for _ in 0..500 {
            world.ask_and_step(random.u64(..count), random.u64(..count));
        }
        assert!(world.machines.iter().all(|machine| machine.has_joined));
    }
}

fn view(own: u64, members: &[PeerProgram]) -> View {
    View { own, members: (1..).zip(members.iter().cloned()).collect() }
}

fn migrated(stage: Stage, index: u64, voters: &[&[u64]]) -> PeerProgram {
    let voters = voters.iter().map(|voters| voters.to_vec()).collect();
    PeerProgram::Migrated(TakeoverState {
        stage,
        last: (2, index),
        voters,
        committed: (index - 1, 3),
        origin: None,
    })
}

#[test]
fn the_membership_of_the_best_log_counts() {
    let (old, new): (&[u64], &[u64]) = (&[1, 2, 3], &[1, 2, 3, 4]);
    let behind = migrated(Stage::Waiting, 5, &[old]);
    for voters in [&[new][..], &[old, new]] {
        let mut members =
            vec![behind.clone(), migrated(Stage::Waiting, 9, voters), PeerProgram::Etcd];
        assert_eq!(view(1, &members).next_step(), Step::Wait);
        members.push(migrated(Stage::Waiting, 8, voters));
        assert_eq!(view(1, &members).next_step(), Step::Fence);
    }
}

#[test]
fn one_member_of_a_cluster_that_continues_the_log_is_joined_and_no_other_cluster() {
    let waiting = migrated(Stage::Waiting, 5, &[&[1, 2, 3]]);
    let origin = Origin { donor: 2, term: 2, index: 4, revision: 3 };
    let step = |own: &PeerProgram, other: &PeerProgram, origin| {
        view(1, &[own.clone(), other.clone(), PeerProgram::Running(origin)]).next_step()
    };
    assert_eq!(step(&waiting, &PeerProgram::Nothing, Some(origin)), Step::Join(origin));
    let earlier = [
        Origin { term: 1, ..origin },
        Origin { index: 3, ..origin },
        Origin { revision: 2, ..origin },
    ];
    for foreign in earlier.map(Some).into_iter().chain([None]) {
        assert_eq!(step(&waiting, &PeerProgram::Running(foreign), foreign), Step::Wait);
        assert_eq!(step(&waiting, &waiting, foreign), Step::Wait);
    }
    let PeerProgram::Migrated(standing) = waiting else { unreachable!() };
    let restored =
        PeerProgram::Migrated(TakeoverState { last: (1, 3), committed: (3, 2), ..standing });
    assert_eq!(step(&restored, &PeerProgram::Nothing, Some(origin)), Step::Wait);
    let own = Origin { donor: 2, term: 1, index: 3, revision: 2 };
    assert_eq!(step(&restored, &PeerProgram::Nothing, Some(own)), Step::Join(own));
}

/// After each migration, the member is ready: etcd serves, Driftless is about to, or neither can.
#[test]
fn a_rollout_always_has_a_next_step() {
    for (count, down) in (1..=7).flat_map(|count| (0..=(count - 1) / 2).map(move |it| (count, it)))
    {
        let voters: Vec<u64> = (1..=count).collect();
        for done in 1..=count - down {
            let seen = |id: &u64| match () {
                () if *id <= done => migrated(Stage::Waiting, 5, &[&voters]),
                () if *id <= count - down => PeerProgram::Etcd,
                () => PeerProgram::Nothing,
            };
            let view = view(done, &voters.iter().map(seen).collect::<Vec<_>>());
            let ways = [
                view.etcd_has_majority(),
                view.needs_next_migration(),
                view.next_step() == Step::Fence,
            ];
            assert_eq!(ways.iter().filter(|it| **it).count(), 1, "{done} of {count}, {down} down");
        }
    }
}
