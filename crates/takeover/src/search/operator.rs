//! The faults have stopped, and the operator runs the commands that the messages name.

use super::machine::{Machine, Node, Program};
use super::violation::Violation;
use super::world::{Action, World};
use crate::internal::Remedy;

/// The rounds in which all programs take their steps, and the remedies, before the operator gives up.
const ROUNDS_MAX: usize = 16;
const REMEDIES_MAX: usize = 8;

/// With intact disks, the operator must reach both programs. With a minority of disks lost, a cluster
/// must serve.
pub(super) fn check_ways_out(world: &World, uses_release: bool) -> Result<(), Violation> {
    let Some(history) = world.current_history() else { return Ok(()) };
    let is_intact = world.ids().all(|id| world.is_intact(id, history));
    let mut operator = Operator { world: world.clone(), history, is_intact, uses_release };
    operator.world.cuts.clear();
    let mut other = operator.clone();
    // The migration includes the repair of the proxies, and the rollback does not.
    operator.world.proxies.clear();
    let forward = operator.migrate();
    let back = if is_intact { other.roll_back() } else { Ok(()) };
    [forward, back].into_iter().filter(|it| *it != Err(Violation::Excluded)).collect()
}

#[derive(Clone)]
struct Operator {
    world: World,
    history: u8,
    is_intact: bool,
    uses_release: bool,
}

impl Operator {
    fn migrate(&mut self) -> Result<(), Violation> {
        for attempt in 0..REMEDIES_MAX {
            // If a catch-up does not help, the message says to stop a member with the wrong files.
            for id in self.world.ids().filter(|_| attempt == REMEDIES_MAX / 2) {
                if self.world.machines[id].disk.history() != self.history {
                    self.world.apply(Action::LoseDisk(id))?;
                }
            }
            for id in self.world.ids() {
                let program = &self.world.machines[id].program;
                let is_outdated =
                    matches!(program, Program::WaitingInRelease(_)) && !self.uses_release;
                if is_outdated || matches!(program, Program::None | Program::Etcd) {
                    self.start_driftless(id)?;
                }
            }
            self.run()?;
            let serving = self.serving();
            let is_left_out = |id: &usize| serving >> id & 1 == 0;
            if serving != 0 && (!self.is_intact || !self.world.ids().any(|id| is_left_out(&id))) {
                return Ok(());
            }
            let remedy = |id: usize| match &self.world.machines[id].program {
                Program::Waiting(view) => Some((id, view.remedy())),
                // The log of a node says so when it meets a node of another cluster.
                Program::Node if self.meets_other_cluster(id) => {
                    Some((id, Remedy::Restart(id as u64)))
                }
                _ => None,
            };
            let mut remedies: Vec<_> =
                self.world.ids().filter(is_left_out).filter_map(remedy).collect();
            remedies.retain(|(_, remedy)| !matches!(remedy, Remedy::Migrate | Remedy::Connect));
            match remedies.first() {
                Some((_, Remedy::Restart(id))) => _ = self.world.hand_back(*id as usize)?,
                Some((_, Remedy::CatchUp)) => _ = self.start_etcd_where_possible()?,
                Some((id, Remedy::Replace)) if serving != 0 && self.may_need_replacement(*id) => {
                    self.replace(*id, serving.trailing_zeros() as usize);
                }
                Some((_, Remedy::Force(id))) if !self.is_intact => return self.force(*id as usize),
                _ => {}
            }
        }
        Err(Violation::NoWayToDriftless)
    }

    /// A refused hand-back says to finish the migration first.
    fn roll_back(&mut self) -> Result<(), Violation> {
        if !self.start_etcd_where_possible()? {
            match self.migrate() {
                Err(Violation::NoWayToDriftless) if !self.world.proxies.is_empty() => {}
                migrated => migrated?,
            }
            self.start_etcd_where_possible()?;
        }
        let runs_etcd = self.world.machines.iter().all(|machine| machine.program == Program::Etcd);
        let serve = self.serving().count_ones() as usize == self.world.machines.len();
        if runs_etcd && serve { Ok(()) } else { Err(Violation::NoWayToEtcd) }
    }

    /// Returns whether all members were handed back.
    fn start_etcd_where_possible(&mut self) -> Result<bool, Violation> {
        let mut are_handed_back = true;
        for id in self.world.ids() {
            are_handed_back &= if self.uses_release {
                self.world.hand_back_with_release(id)
            } else {
                self.world.hand_back(id)?
            };
            self.world.apply(Action::StartEtcd(id))?;
        }
        self.run().map(|()| are_handed_back)
    }

    fn start_driftless(&mut self, id: usize) -> Result<(), Violation> {
        let start = if self.uses_release { Action::StartRelease } else { Action::StartDriftless };
        self.world.apply(start(id))
    }

    fn meets_other_cluster(&self, id: usize) -> bool {
        let own = self.world.machines[id].cluster().map(|cluster| cluster.id);
        self.world.machines.iter().filter_map(Machine::cluster).any(|it| Some(it.id) != own)
    }

    /// An intact member is replaced only if its log of the cluster is deleted, or if it has not run since
    /// its restore.
    fn may_need_replacement(&self, id: usize) -> bool {
        let disk = &self.world.machines[id].disk;
        disk.kept.iter().any(|(_, node)| node.is_none()) || disk.etcd.last().term == 1
    }

    /// A new member with another ID takes the place, and receives everything from `source`.
    fn replace(&mut self, id: usize, source: usize) {
        self.world.machines[id] = self.world.machines[source].clone();
        self.world.machines[id].leader = None;
    }

    /// `--force-new-cluster` continues with the better one of the member's two logs.
    fn force(&self, id: usize) -> Result<(), Violation> {
        let disk = &self.world.machines[id].disk;
        let logs = disk.node.iter().map(|node| &node.log).chain([&disk.etcd]);
        let log = logs.max_by_key(|log| log.last()).unwrap();
        let is_outdated = |id: usize| self.world.machines[id].is_outdated;
        match () {
            () if log.history == self.history && !self.world.lacks_write(log, u8::MAX) => Ok(()),
            () if self.world.ids().any(is_outdated) => Err(Violation::Excluded),
            () => Err(Violation::LostWrite),
        }
    }

    /// The members that have a committed entry of a current leader, as bits.
    fn serving(&self) -> u8 {
        let world = &self.world;
        let committed = &world.committed[usize::from(self.history)];
        let leader = world.ids().find(|id| {
            let machine = &world.machines[*id];
            machine.leader.is_some_and(|it| world.is_majority(|id| it.acknowledged >> id & 1 == 1))
                && machine
                    .log()
                    .is_some_and(|log| log.history == self.history && log.entries == *committed)
        });
        leader.and_then(|id| world.machines[id].leader).map_or(0, |leader| leader.acknowledged)
    }

    /// Lets the programs run until nothing changes. Then a leader writes, and so shows that it serves.
    fn run(&mut self) -> Result<(), Violation> {
        self.world.machines.iter_mut().for_each(|machine| machine.leader = None);
        for _ in 0..ROUNDS_MAX {
            let before = self.world.clone();
            self.run_takeovers()?;
            self.run_raft()?;
            if self.world == before {
                // A node without a leader returns to the takeover, unless that has ended.
                for id in self.world.ids().filter(|_| !self.uses_release) {
                    let machine = &self.world.machines[id];
                    let has_ended = machine.disk.node.as_ref().is_some_and(Node::is_committed);
                    if machine.program == Program::Node && !has_ended {
                        self.world.apply(Action::StartDriftless(id))?;
                    }
                }
                if self.world == before {
                    break;
                }
            }
        }
        Ok(())
    }

    fn run_takeovers(&mut self) -> Result<(), Violation> {
        for id in self.world.ids() {
            for other in self.world.ids().filter(|other| *other != id) {
                self.world.apply(Action::Ask(id, other))?;
            }
            self.world.apply(Action::Advance(id))?;
        }
        Ok(())
    }

    fn run_raft(&mut self) -> Result<(), Violation> {
        for id in self.world.ids() {
            let world = &self.world;
            let peers: Vec<_> =
                world.ids().filter(|other| world.are_connected(id, *other)).collect();
            let voters = world.supporters(id);
            if peers.iter().all(|peer| world.machines[*peer].leader.is_none())
                && world.is_majority(|voter| voters >> voter & 1 == 1)
            {
                self.world.apply(Action::Elect(id, voters))?;
            }
            for peer in peers.iter().cycle().take(3 * peers.len()) {
                if self.world.machines[id].leader.is_some() {
                    self.world.apply(Action::Replicate(id, *peer))?;
                }
            }
        }
        Ok(())
    }
}
