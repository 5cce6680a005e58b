//! The faults have stopped, and the operator runs the commands that the messages name.

use super::log::{Log, Members, contains, ids_of, is_majority, named_in, voters_after};
use super::machine::{Machine, Program};
use super::violation::Violation;
use super::world::Fork;
use super::world::{Action, World};
use crate::Remedy;

/// The rounds in which all programs take their steps, and the remedies, before the operator gives up.
const ROUNDS_MAX: usize = 16;
const REMEDIES_MAX: usize = 8;

/// With intact disks, the operator must reach both programs. With a minority of disks lost, a cluster
/// must serve.
pub(super) fn check_ways_out(world: &World, uses_release: bool) -> Result<(), Violation> {
    let Some(history) = world.current_history() else { return Ok(()) };
    // During a change of members, Raft needs a majority of the old ones and of the new ones.
    let logs = world
        .ids()
        .filter(|id| world.is_intact(*id, history))
        .map(|id| world.machines[id].disk.best_log());
    let known =
        logs.clone().map(Log::committed).max_by_key(|entries| entries.len()).unwrap_or_default();
    let longer = logs.filter(|log| !known.starts_with(&log.entries));
    let mut possible = longer.flat_map(|log| [log.committed(), &log.entries]).chain([known]);
    let counts =
        |id| world.is_intact(id, history) && !contains(named_in(known) & !voters_after(known), id);
    if possible.any(|entries| !is_majority(voters_after(entries), counts)) {
        return Ok(());
    }
    let is_intact =
        ids_of(world.used).all(|id| world.is_intact(id, history) || world.is_removed(id, history));
    let mut operator =
        Operator { world: world.clone(), history, is_intact, uses_release, was_forced: false };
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
    was_forced: bool,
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
            let is_left_out = |id: &usize| !contains(serving, *id) && self.is_member(*id, serving);
            if serving != 0 && (!self.is_intact || !self.world.ids().any(|id| is_left_out(&id))) {
                return Ok(());
            }
            let remedy = |id: usize| match &self.world.machines[id].program {
                Program::Waiting(view) => Some((id, view.remedy())),
                // The log of a node says so when it meets a node of another cluster.
                Program::Node if self.meets_other_cluster(id) => {
                    Some((id, Remedy::Restart(id as u64)))
                }
                // A new member of etcd that has received nothing says to run etcd until it has caught up.
                Program::None if !self.world.machines[id].is_lost && !self.uses_release => {
                    Some((id, Remedy::CatchUp))
                }
                _ => None,
            };
            let mut remedies: Vec<_> =
                self.world.ids().filter(is_left_out).filter_map(remedy).collect();
            remedies.retain(|(_, remedy)| !matches!(remedy, Remedy::Migrate | Remedy::Connect));
            match remedies.first() {
                Some((_, Remedy::Restart(id))) => self.restart(*id as usize, serving)?,
                Some((_, Remedy::CatchUp)) => _ = self.start_etcd_where_possible()?,
                Some((id, Remedy::Replace)) if serving != 0 && self.may_need_replacement(*id) => {
                    self.replace(*id, serving.trailing_zeros() as usize);
                }
                Some((_, Remedy::Force(id))) if !self.is_intact => return self.force(*id as usize),
                // The manual has this remedy for a change of members that was begun meanwhile.
                _ if serving == 0
                    && self.world.machines.iter().any(|it| it.disk.is_unsettled()) =>
                {
                    self.start_etcd_where_possible()?;
                }
                _ => {}
            }
        }
        // The refusal of a hand-back during a change of members names this last resort.
        let intact = self.world.ids().filter(|id| self.world.is_intact(*id, self.history));
        let disk = |id: usize| &self.world.machines[id].disk;
        if intact.clone().any(|id| disk(id).is_unsettled()) {
            let best = intact.max_by_key(|id| disk(*id).best_log().last()).unwrap();
            self.was_forced = true;
            return self.force(best);
        }
        Err(Violation::NoWayToDriftless)
    }

    /// If a change of members keeps a member from being handed back, the others go on without it.
    fn restart(&mut self, id: usize, serving: Members) -> Result<(), Violation> {
        if self.world.hand_back(id)? || !self.world.machines[id].disk.is_unsettled() {
            return Ok(());
        }
        match serving {
            0 => _ = self.start_etcd_where_possible()?,
            _ => self.replace(id, serving.trailing_zeros() as usize),
        }
        Ok(())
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
        if self.was_forced {
            return Ok(());
        }
        let voters = self.world.voters(self.history);
        let runs_etcd = ids_of(voters).all(|id| self.world.machines[id].program == Program::Etcd);
        let serve = self.serving() & voters == voters;
        if runs_etcd && serve { Ok(()) } else { Err(Violation::NoWayToEtcd) }
    }

    /// Returns whether all members were handed back.
    fn start_etcd_where_possible(&mut self) -> Result<bool, Violation> {
        let mut are_handed_back = true;
        for id in self.world.ids() {
            let is_handed_back = if self.uses_release {
                self.world.hand_back_with_release(id)
            } else {
                self.world.hand_back(id)?
            };
            are_handed_back &= is_handed_back || !contains(self.world.voters(self.history), id);
            // After these forks, etcd would mix the histories.
            let is_left_over = self.world.machines[id].disk.history() != self.history
                && matches!(self.world.fork, Some(Fork::Etcdutl | Fork::Copies));
            if !is_left_over {
                self.world.apply(Action::StartEtcd(id))?;
            }
        }
        self.run().map(|()| are_handed_back)
    }

    fn start_driftless(&mut self, id: usize) -> Result<(), Violation> {
        let start = if self.uses_release { Action::StartRelease } else { Action::StartDriftless };
        self.world.apply(start(id))
    }

    /// Until a cluster serves, a change of members may still take effect.
    fn is_member(&self, id: usize, serving: Members) -> bool {
        let may_be_added = serving == 0
            && contains(self.world.used, id)
            && !self.world.is_removed(id, self.history);
        contains(self.world.voters(self.history), id) || may_be_added
    }

    fn meets_other_cluster(&self, id: usize) -> bool {
        let own = self.world.machines[id].cluster().map(|cluster| cluster.id);
        self.world.machines.iter().filter_map(Machine::cluster).any(|it| Some(it.id) != own)
    }

    /// An intact member is replaced only if its log of the cluster is deleted, if it has not run since its
    /// restore, if it has missed a change of members, or if the cluster has begun without a takeover.
    fn may_need_replacement(&self, id: usize) -> bool {
        let disk = &self.world.machines[id].disk;
        disk.kept.iter().any(|(_, node)| node.is_none())
            || disk.etcd.last().term == 1
            || disk.etcd.is_changing_members()
            || voters_after(disk.etcd.committed()) != self.world.voters(self.history)
            || self.world.fork == Some(Fork::Label) && self.history == 1
    }

    /// A new member with another ID takes the place, and receives everything from `source`.
    fn replace(&mut self, id: usize, source: usize) {
        self.world.machines[id] = self.world.machines[source].clone();
        self.world.machines[id].leader = None;
    }

    /// `--force-new-cluster` continues with the better one of the member's two logs.
    fn force(&self, id: usize) -> Result<(), Violation> {
        let log = self.world.machines[id].disk.best_log();
        let is_outdated = |id: usize| self.world.machines[id].is_outdated;
        match () {
            () if log.history == self.history && !self.world.lacks_write(log, u8::MAX) => Ok(()),
            () if self.world.ids().any(is_outdated) => Err(Violation::Excluded),
            () => Err(Violation::LostWrite),
        }
    }

    /// The members that have a committed entry of a current leader.
    fn serving(&self) -> Members {
        let world = &self.world;
        let committed = &world.committed[usize::from(self.history)];
        let leader = world.ids().find(|id| {
            let machine = &world.machines[*id];
            machine
                .leader
                .is_some_and(|it| is_majority(machine.voters(), |id| contains(it.acknowledged, id)))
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
                    if machine.program == Program::Node && !machine.disk.has_ended() {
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
            let peers: Vec<_> = world.followers(id).collect();
            let voters = world.supporters(id);
            if peers.iter().all(|peer| world.machines[*peer].leader.is_none())
                && is_majority(world.machines[id].voters(), |voter| contains(voters, voter))
            {
                self.world.apply(Action::Elect(id, voters))?;
            }
            for peer in peers.iter().cycle().take(3 * peers.len()) {
                if self.world.machines[id].leader.is_some() && self.world.are_connected(id, *peer) {
                    self.world.apply(Action::Replicate(id, *peer))?;
                }
            }
        }
        Ok(())
    }
}
