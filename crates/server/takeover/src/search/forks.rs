//! The actions with which the operator begins a second history, and the mixtures that are excluded.
//!
//! A run has one fork. The model of etcd tells the two sides apart only by the cluster ID and by the removed
//! members. In these cases etcd alone loses the same writes, and our commands have not made the fork:
//!
//! 1. Members of etcd from before and after `etcdutl snapshot restore` reach each other. A restore without a
//!    label creates the same IDs as `etcdutl`.
//! 2. Members with and without a copy that was put back run the same cluster, or their logs do not show the
//!    fork: one side has not committed a request to etcd since, or the other side has no mark at that index.
//! 3. The side that `--force-new-cluster` has abandoned has a member of which the forced log does not know.

use super::log::{Kind, Log, Members, contains, ids_of, named_in, voters_after};
use super::machine::{CLUSTER_ID, Disk, Node, Program, successor_id};
use super::violation::Violation;
use super::world::{Fork, World};
use crate::{History, Position, Successor, restored_cluster_id};
use std::rc::Rc;

impl World {
    pub(super) fn may_fork(&self, fork: Fork) -> bool {
        self.fork.is_none_or(|it| it == fork)
    }

    /// The members of the restored cluster.
    pub(super) fn restored_voters(&self) -> Members {
        match self.committed[1].get(..1) {
            Some(first) => voters_after(first),
            None => self.voters(0),
        }
    }

    fn restored_log(&mut self, fork: Fork) -> Log {
        let log = Log::initial(1, self.restored_voters());
        if self.fork.replace(fork).is_none() {
            self.committed[1].clone_from(&log.entries);
        }
        log
    }

    pub(super) fn restore_with_etcdutl(&mut self, id: usize) {
        let is_repeated = self.machines[id].disk.history() == 1 || self.machines[id].is_outdated;
        let disk = Disk::of_etcd(self.restored_log(Fork::Etcdutl));
        self.replace_disk(id, disk, is_repeated);
    }

    pub(super) fn restore_with_label(&mut self, id: usize) {
        let log = self.restored_log(Fork::Label);
        let cluster = Successor {
            id: successor_id(1, 1),
            first: log.last(),
            origin: Position::default(),
            history: History::default(),
        };
        let node = Node { cluster: Rc::new(cluster), log };
        let disk = Disk::native(restored_cluster_id(CLUSTER_ID, 0x100), node);
        let machine = &mut self.machines[id];
        machine.run(Program::None);
        machine.replaced = Some(Rc::new(std::mem::replace(&mut machine.disk, disk)));
    }

    pub(super) fn undo(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        machine.run(Program::None);
        machine.disk = Disk::clone(machine.replaced.as_ref().unwrap());
    }

    /// All directories are copied at one moment.
    pub(super) fn copy_files(&mut self) {
        for machine in &mut self.machines {
            machine.copy = Rc::new(machine.disk.clone());
        }
        self.copied = (self.committed[0].clone(), self.won[0]);
    }

    pub(super) fn put_back_copies(&mut self, except: usize) {
        self.fork = Some(Fork::Copies);
        (self.committed[1], self.won[1]) = self.copied.clone();
        for id in self.ids().filter(|id| *id != except) {
            let mut disk = Disk::clone(&self.machines[id].copy);
            disk.set_history(1);
            self.replace_disk(id, disk, false);
        }
    }

    /// Whether the log that `--force-new-cluster` would continue knows all members.
    pub(super) fn may_force(&self, id: usize) -> bool {
        let machine = &self.machines[id];
        let known = machine.disk.best_log().committed();
        self.fork.is_none()
            && !machine.is_lost
            && named_in(known) == self.used
            && contains(voters_after(known), id)
    }

    pub(super) fn force_etcd(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        machine.disk.set_history(1);
        let log = &mut machine.disk.etcd;
        log.entries.truncate(log.commit.into());
        log.push_committed(Kind::Voters(1 << id));
        machine.run(Program::Etcd);
        self.note_forced(id);
    }

    pub(super) fn force_driftless(&mut self, id: usize) {
        let disk = &mut self.machines[id].disk;
        let term = disk.files().promise().term + 1;
        let has_better_node = disk.has_ended() || *disk.best_log() != disk.etcd;
        disk.set_history(1);
        if !has_better_node {
            let origin = disk.etcd.last();
            let first = Position { term, index: origin.index + 1 };
            let history = disk.marks().sample([].iter());
            let cluster = Successor { id: successor_id(1, term), first, origin, history };
            self.joined.insert((cluster.id, id));
            disk.is_fenced = true;
            disk.keep_node();
            disk.node = Some(Node::created(cluster, &disk.etcd));
        }
        let log = &mut disk.node.as_mut().unwrap().log;
        log.term = term as u8;
        log.push_committed(Kind::Voters(1 << id));
        self.machines[id].run(Program::Node);
        self.note_forced(id);
    }

    fn note_forced(&mut self, id: usize) {
        let machine = &mut self.machines[id];
        let log = machine.log().unwrap();
        (self.committed[1], self.won[1]) = (log.entries.clone(), 1 << log.term);
        machine.is_outdated = false;
        self.fork = Some(Fork::Forced);
    }

    /// Checks members that exchange messages of Raft.
    pub(super) fn check_contact(&self, members: Members) -> Result<(), Violation> {
        let has = |history| {
            ids_of(members)
                .any(|id| self.machines[id].log().is_some_and(|log| log.history == history))
        };
        let is_outdated = ids_of(members).any(|id| self.machines[id].is_outdated);
        match self.fork {
            _ if !(has(0) && has(1)) => Ok(()),
            Some(Fork::Etcdutl | Fork::Copies) => Err(Violation::Excluded),
            Some(Fork::Forced) if is_outdated => Err(Violation::Excluded),
            _ => Err(Violation::MixedHistories),
        }
    }

    /// Checks a member that votes for a log of this history, or joins its cluster.
    pub(super) fn check_history(&self, id: usize, history: u8) -> Result<(), Violation> {
        let has_it = |id: usize| self.machines[id].disk.history() == history;
        let is_allowed = match self.fork {
            _ if has_it(id) => true,
            // The logs have a common beginning: see `check_voter`.
            Some(Fork::Copies) => true,
            Some(Fork::Forced) => history == 1,
            _ => self.is_majority(history, has_it),
        };
        if is_allowed { Ok(()) } else { Err(Violation::MixedHistories) }
    }

    /// Checks a member with whose vote the donor has won.
    pub(super) fn check_voter(&self, donor: usize, voter: usize) -> Result<(), Violation> {
        let (a, b) = (&self.machines[donor].disk, &self.machines[voter].disk);
        let has_only_voted = matches!(self.machines[voter].program, Program::Waiting(_))
            && b.promise.term == a.promise.term
            && u64::from(b.etcd.term) < b.promise.term;
        match () {
            () if self.fork != Some(Fork::Copies) || a.history() == b.history() => Ok(()),
            () if has_only_voted && (shows_fork(a, b) || shows_fork(b, a)) => {
                Err(Violation::MixedHistories)
            }
            () => Err(Violation::Excluded),
        }
    }
}

/// Whether `other` has committed another entry in place of the last request of `own`, and still knows that.
fn shows_fork(own: &Disk, other: &Disk) -> bool {
    let index = own.etcd.last_request();
    let is_handed_back =
        other.kept.last().and_then(|(_, node)| node.as_ref()).is_some_and(|node| {
            other.inherited != History::default()
                && node.is_committed()
                && (node.cluster.first.index..=node.log.commit.into()).contains(&(index as u64))
        });
    index > own.purged.into()
        && (index > other.purged.into() || is_handed_back)
        && other
            .etcd
            .committed()
            .get(index - 1)
            .is_some_and(|it| *it != own.etcd.entries[index - 1])
}
