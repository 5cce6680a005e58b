//! The machines of the model while they run release 0.1.3.

use super::agreement_0_1_3::{Origin, PeerProgram, Stage, Step, TakeoverState, View};
use super::machine::{Disk, Node, Program, released_id};
use super::violation::Violation;
use super::world::World;
use crate::{History, Position, Successor};

impl Disk {
    fn standing(&self, id: u64, count: usize) -> PeerProgram {
        let (last, released) = (self.etcd.last(), &self.released);
        let unvoted = if self.is_fenced { Stage::Fenced } else { Stage::Waiting };
        PeerProgram::Migrated(TakeoverState {
            stage: released.vote.map_or(unvoted, Stage::Voted),
            last: (last.term, last.index),
            voters: vec![(0..count as u64).collect()],
            committed: (self.etcd.commit.into(), (self.etcd.commit + self.etcd.history).into()),
            origin: released.origin.filter(|_| released.vote == Some(id)),
        })
    }
}

impl World {
    pub(super) fn start_release(&mut self, id: usize) {
        let (count, machine) = (self.machines.len(), &mut self.machines[id]);
        let members = [(id as u64, machine.disk.standing(id as u64, count))].into();
        machine.run(match () {
            () if machine.disk.released.are_unusable => Program::None,
            () if machine.disk.node.is_some() => Program::Node,
            () => Program::WaitingInRelease(View { own: id as u64, members }),
        });
    }

    /// Returns whether etcd can start.
    pub(super) fn hand_back_with_release(&mut self, id: usize) -> bool {
        self.machines[id].run(Program::None);
        let disk = &mut self.machines[id].disk;
        match &disk.node {
            _ if disk.released.are_unusable => {}
            None => disk.is_fenced = disk.released.vote.is_some(),
            Some(node) if node.log.entries.is_empty() => {}
            Some(node) => {
                (disk.released.are_unusable, disk.released.vote) = (!node.is_committed(), None);
                disk.inherited = disk.marks_until(disk.etcd.commit.into());
                disk.translate();
                disk.keep_node();
                disk.is_fenced = false;
            }
        }
        !disk.is_fenced
    }

    pub(super) fn ask_in_release(&mut self, id: usize, other: usize) {
        let (count, machine) = (self.machines.len(), &self.machines[other]);
        let seen = match &machine.program {
            _ if self.cuts.contains(&(id, other)) => PeerProgram::Nothing,
            Program::None | Program::Waiting(_) => PeerProgram::Nothing,
            Program::Etcd => PeerProgram::Etcd,
            Program::WaitingInRelease(_) => machine.disk.standing(other as u64, count),
            Program::Node => PeerProgram::Running(machine.disk.released.origin),
        };
        if let Program::WaitingInRelease(view) = &mut self.machines[id].program {
            view.members.insert(other as u64, seen);
        }
    }

    pub(super) fn advance_in_release(&mut self, id: usize) -> Result<(), Violation> {
        let Program::WaitingInRelease(view) = &self.machines[id].program else { return Ok(()) };
        let (step, own) = (view.next_step(), id as u64);
        let mut known = view.members.keys().map(|id| self.machines[*id as usize].disk.etcd.term);
        let term = known.by_ref().max().unwrap().into();
        match step {
            Step::Wait => return Ok(()),
            Step::Fence | Step::Join(_) if !self.machines[id].disk.is_fenced => self.fence(id)?,
            Step::Fence => {}
            Step::Vote(other) if other != own => self.machines[id].disk.released.vote = Some(other),
            Step::Vote(_) | Step::Bootstrap => {
                let etcd = self.machines[id].disk.etcd.clone();
                let index = etcd.last().index;
                let revision = (index + u64::from(etcd.history)) as i64;
                let cluster = self.set_origin(id, Origin { donor: own, term, index, revision });
                if self.lacks_write(&etcd, u8::MAX) {
                    return Err(Violation::LostWrite);
                }
                self.machines[id].disk.released.vote = Some(own);
                self.machines[id].disk.node = Some(Node::created(cluster, &etcd));
            }
            Step::Join(origin) => {
                let history = (origin.revision as u64 - origin.index) as u8;
                self.check_history(id, history)?;
                let cluster = self.set_origin(id, origin);
                // This release always creates a new directory, which the cluster refuses the second time.
                if self.machines[id].disk.kept.iter().any(|(kept, _)| *kept == cluster.id) {
                    return Err(Violation::SecondDirectory);
                }
                self.machines[id].disk.join(cluster, history);
            }
        }
        let (count, machine) = (self.machines.len(), &mut self.machines[id]);
        match &mut machine.program {
            Program::WaitingInRelease(view) if machine.disk.node.is_none() => {
                view.members.insert(own, machine.disk.standing(own, count));
            }
            _ => machine.run(Program::Node),
        }
        Ok(())
    }

    fn set_origin(&mut self, member: usize, origin: Origin) -> Successor {
        let (id, disk) = (released_id(origin), &mut self.machines[member].disk);
        self.joined.insert((id, member));
        disk.released.origin = Some(origin);
        disk.inherited.add_cluster(id);
        let first = Position { term: origin.term + 1, index: origin.index + 1 };
        Successor { id, first, origin: Position::default(), history: History::default() }
    }
}
