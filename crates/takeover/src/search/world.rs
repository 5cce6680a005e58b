//! The model: machines, the steps of Raft in both programs, the actions of the operator, and the invariants.
//!
//! Raft itself is checked elsewhere, so an election and the repair of a follower are one step each.
//!
//! Two cases are excluded, because etcd alone fails in them:
//!
//! 1. A member with old files completes a majority, and that majority lacks a committed entry, or acts in a
//!    term that an election has already passed.
//! 2. Members of etcd from before and after a restore reach each other.

use super::machine::{Disk, Leader, Log, Machine, Node, Program, cluster_id, history_of};
use super::violation::Violation;
use crate::internal::{Offer, Peer, Step, Successor};
use std::collections::BTreeSet;
use std::rc::Rc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    // The operator.
    StartEtcd(usize),
    StartDriftless(usize),
    StartRelease(usize),
    Kill(usize),
    HandBack(usize),
    HandBackWithRelease(usize),
    DeleteKeptFiles(usize),
    Restore(usize),
    CopyFiles(usize),
    BringBackOldFiles(usize),
    LoseDisk(usize),
    /// The donor has offered its cluster, but ends before its files are complete.
    FailToCreate(usize),
    /// The first member can no longer open connections to the second, or can again.
    ToggleCut(usize, usize),
    // Either program.
    /// The member wins an election with these voters, as bits.
    Elect(usize, u8),
    /// The member loses an election.
    RaiseTerm(usize),
    Write(usize),
    Replicate(usize, usize),
    /// etcd deletes the older files of its log.
    Purge(usize),
    // The takeover.
    Ask(usize, usize),
    Advance(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct World {
    pub(super) machines: Vec<Machine>,
    /// The directions in which no connection can be opened.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    /// The directions in which only HTTP passes, for good.
    pub(super) proxies: BTreeSet<(usize, usize)>,
    /// The committed entries of each history.
    pub(super) committed: [Vec<u8>; 2],
    /// The terms of each history that have had a winner, as bits.
    pub(super) won: [u128; 2],
    /// The clusters, and the members that have created a data directory for them.
    pub(super) joined: BTreeSet<(u64, usize)>,
}

impl World {
    /// A cluster of etcd with one write, whose leader is the first member.
    pub(super) fn new(count: usize) -> Self {
        let etcd = Log { history: 0, term: 2, entries: vec![1, 2], commit: 2 };
        let disk = Disk { etcd, ..Disk::default() };
        let copy = Rc::new(disk.clone());
        let machine = Machine { disk, copy, program: Program::Etcd, ..Machine::default() };
        let mut machines = vec![machine; count];
        machines[0].leader = Some(Leader { acknowledged: (1 << count) - 1, commit: 2 });
        let (cuts, proxies, joined) = Default::default();
        Self { machines, cuts, proxies, committed: [vec![1, 2], vec![1]], won: [1 << 2, 0], joined }
    }

    pub(super) fn ids(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    pub(super) fn is_majority(&self, counts: impl Fn(usize) -> bool) -> bool {
        2 * self.ids().filter(|id| counts(*id)).count() > self.machines.len()
    }

    /// Whether the machine has the current files of this history.
    pub(super) fn is_intact(&self, id: usize, history: u8) -> bool {
        let machine = &self.machines[id];
        // A member from before a restore has those files until its takeover ends.
        let has_ended = machine.disk.node.as_ref().is_some_and(Node::is_committed);
        !machine.is_lost
            && !machine.is_outdated
            && machine.disk.history() == history
            && (has_ended || machine.disk.etcd.history == history)
    }

    /// The history of which a majority has intact disks.
    pub(super) fn current_history(&self) -> Option<u8> {
        (0..2).find(|history| self.is_majority(|id| self.is_intact(id, *history)))
    }

    /// Whether the member is a donor whose node has done nothing yet.
    pub(super) fn is_creating(&self, id: usize) -> bool {
        let Machine { disk, program, .. } = &self.machines[id];
        let is_new = |Node { cluster, log }: &Node| {
            (log.last(), log.term.into(), disk.promise.term)
                == (cluster.first, cluster.first.term, cluster.first.term)
                && disk.kept.iter().all(|(kept, _)| *kept != cluster.id)
        };
        *program == Program::Node && disk.node.as_ref().is_some_and(is_new)
    }

    /// Whether frames of Driftless pass in this direction.
    pub(super) fn has_path(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&(from, to)) && !self.proxies.contains(&(from, to))
    }

    /// Whether two members exchange messages of Raft. One direction is enough for etcd.
    pub(super) fn are_connected(&self, a: usize, b: usize) -> bool {
        let (first, second) = (&self.machines[a], &self.machines[b]);
        match (first.cluster(), second.cluster()) {
            (Some(own), Some(other)) => {
                own.id == other.id && self.has_path(a, b) && self.has_path(b, a)
            }
            _ => {
                [first, second].iter().all(|it| it.program == Program::Etcd)
                    && first.disk.history() == second.disk.history()
                    && !(self.cuts.contains(&(a, b)) && self.cuts.contains(&(b, a)))
            }
        }
    }

    /// The members that would vote for this one, as bits.
    pub(super) fn supporters(&self, id: usize) -> u8 {
        let Some(own) = self.machines[id].log().filter(|it| !it.entries.is_empty()) else {
            return 0;
        };
        let votes = |other: &usize| {
            self.are_connected(id, *other)
                && self.machines[*other].log().is_some_and(|log| log.last() <= own.last())
        };
        self.ids().filter(votes).map(|other| 1 << other).sum()
    }

    pub(super) fn apply(&mut self, action: Action) -> Result<(), Violation> {
        let count = self.machines.len();
        match action {
            Action::StartEtcd(id) => self.machines[id].start_etcd(),
            Action::StartDriftless(id) => self.machines[id].start_driftless(id, count),
            Action::StartRelease(id) => self.start_release(id),
            Action::Kill(id) => self.machines[id].run(Program::None),
            Action::HandBack(id) => _ = self.hand_back(id)?,
            Action::HandBackWithRelease(id) => _ = self.hand_back_with_release(id),
            Action::DeleteKeptFiles(id) => {
                if !matches!(self.machines[id].program, Program::Waiting(_)) {
                    self.machines[id].disk.kept.iter_mut().for_each(|kept| kept.1 = None);
                }
            }
            Action::Restore(id) => {
                let is_repeated =
                    self.machines[id].disk.history() == 1 || self.machines[id].is_outdated;
                self.replace_disk(id, Disk::restored(), is_repeated);
            }
            Action::CopyFiles(id) => {
                self.machines[id].copy = Rc::new(self.machines[id].disk.clone());
            }
            Action::BringBackOldFiles(id) => {
                self.replace_disk(id, Disk::clone(&self.machines[id].copy), true);
            }
            Action::LoseDisk(id) => {
                self.machines[id].is_lost = true;
                self.replace_disk(id, Disk::default(), false);
            }
            Action::ToggleCut(from, to) => {
                _ = self.cuts.remove(&(from, to)) || self.cuts.insert((from, to));
            }
            Action::Elect(id, voters) => self.elect(id, voters)?,
            Action::RaiseTerm(id) => {
                self.machines[id].log_mut().term += 1;
                self.machines[id].leader = None;
            }
            Action::Write(id) => self.append(id)?,
            Action::Replicate(id, follower) => self.replicate(id, follower)?,
            Action::Purge(id) => {
                let disk = &mut self.machines[id].disk;
                disk.purged = disk.purged.max(disk.etcd.commit - 1);
            }
            Action::FailToCreate(id) => {
                let machine = &mut self.machines[id];
                machine.run(Program::None);
                machine.disk.node = None;
                self.joined.retain(|(cluster, member)| {
                    (*member, *cluster & 0xff) != (id, machine.disk.promise.term)
                });
            }
            Action::Ask(id, other) => self.ask(id, other),
            Action::Advance(id) => self.advance(id)?,
        }
        Ok(())
    }

    pub(super) fn hand_back(&mut self, id: usize) -> Result<bool, Violation> {
        let count = self.machines.len();
        self.machines[id].run(Program::None);
        self.machines[id].disk.hand_back(count)
    }

    fn replace_disk(&mut self, id: usize, disk: Disk, is_outdated: bool) {
        let machine = &mut self.machines[id];
        machine.run(Program::None);
        (machine.disk, machine.is_outdated) = (disk, is_outdated);
        self.joined.retain(|(_, member)| *member != id);
    }

    fn elect(&mut self, id: usize, voters: u8) -> Result<(), Violation> {
        let ids = self.ids().filter(|voter| voters >> voter & 1 == 1);
        let terms = ids.clone().filter_map(|voter| Some(self.machines[voter].log()?.term));
        let term = terms.max().unwrap() + 1;
        self.win(&self.machines[id].log().unwrap().clone(), term, voters)?;
        for voter in ids {
            self.machines[voter].log_mut().term = term;
            self.machines[voter].leader = None;
        }
        let commit = self.machines[id].log_mut().commit;
        self.machines[id].leader = Some(Leader { acknowledged: 0, commit });
        self.append(id)
    }

    /// Checks the winner of an election, in either program or between them.
    fn win(&mut self, log: &Log, term: u8, voters: u8) -> Result<(), Violation> {
        let (won, lacks_write) = (self.won[usize::from(log.history)], self.lacks_write(log, term));
        if self.needs_old_files(voters) && (lacks_write || won >> term != 0) {
            return Err(Violation::Excluded);
        }
        self.won[usize::from(log.history)] |= 1 << term;
        match () {
            () if lacks_write => Err(Violation::LostWrite),
            () if won >> term & 1 == 1 => Err(Violation::TwoLeaders),
            () => Ok(()),
        }
    }

    /// Whether the log lacks an entry that was committed before this term.
    pub(super) fn lacks_write(&self, log: &Log, term: u8) -> bool {
        let committed = &self.committed[usize::from(log.history)];
        committed.last() < Some(&term) && !log.entries.starts_with(committed)
    }

    fn needs_old_files(&self, members: u8) -> bool {
        let counts = |id: usize| members >> id & 1 == 1;
        self.is_majority(counts)
            && !self.is_majority(|id| counts(id) && !self.machines[id].is_outdated)
    }

    fn append(&mut self, id: usize) -> Result<(), Violation> {
        let machine = &mut self.machines[id];
        machine.leader.as_mut().unwrap().acknowledged = 0;
        let log = machine.log_mut();
        log.entries.push(log.term);
        self.acknowledge(id, id)
    }

    fn replicate(&mut self, id: usize, follower: usize) -> Result<(), Violation> {
        let commit = self.machines[id].leader.unwrap().commit;
        self.machines[id].log_mut().commit = commit;
        if id == follower {
            return Ok(());
        }
        let own = self.machines[id].log().unwrap().clone();
        let first = self.machines[id].cluster().map(|cluster| cluster.first.index as u8);
        let log = self.machines[follower].log_mut();
        if log.term > own.term {
            self.machines[id].log_mut().term = log.term;
            self.machines[id].leader = None;
            return Ok(());
        }
        if !own.entries.starts_with(&log.entries[..log.commit.into()]) {
            return Err(Violation::MixedLogs);
        }
        // The snapshot arrives before the entries.
        let is_snapshot = log.entries.is_empty() && first == Some(commit);
        let entries =
            own.entries[..if is_snapshot { commit.into() } else { own.entries.len() }].to_vec();
        *log = Log { entries, commit: commit.max(log.commit), ..own };
        self.machines[follower].leader = None;
        if is_snapshot { Ok(()) } else { self.acknowledge(id, follower) }
    }

    fn acknowledge(&mut self, id: usize, follower: usize) -> Result<(), Violation> {
        let mut leader = self.machines[id].leader.unwrap();
        leader.acknowledged |= 1 << follower;
        let log = self.machines[id].log().unwrap();
        let history = usize::from(log.history);
        if self.is_majority(|member| leader.acknowledged >> member & 1 == 1) {
            let is_superseded = self.won[history] >> log.term > 1;
            if is_superseded && self.needs_old_files(leader.acknowledged) {
                return Err(Violation::Excluded);
            }
            leader.commit = log.entries.len() as u8;
            if log.entries.starts_with(&self.committed[history]) {
                self.committed[history].clone_from(&log.entries);
            } else if !self.committed[history].starts_with(&log.entries) {
                return Err(Violation::LostWrite);
            }
        }
        self.machines[id].leader = Some(leader);
        Ok(())
    }

    /// One question of `server/src/takeover/peers.rs`, with its handshake.
    fn ask(&mut self, id: usize, other: usize) {
        let Program::Waiting(own) = &self.machines[id].program else {
            return self.ask_in_release(id, other);
        };
        let (question, is_reached) = (Box::new(own.report().clone()), self.has_path(id, other));
        let is_dialled = self.machines[other].program == Program::Node && self.has_path(other, id);
        let Machine { program, disk, .. } = &mut self.machines[other];
        let peer = match program {
            _ if self.cuts.contains(&(id, other)) => Peer::Silent,
            // No step depends on whether etcd answers.
            Program::None | Program::Etcd | Program::WaitingInRelease(_) => Peer::Silent,
            Program::Waiting(view) => {
                let (answer, view) = (Box::new(view.report().clone()), Rc::make_mut(view));
                view.set_peer(id as u64, Peer::Waiting(question));
                if is_reached {
                    view.set_reached_by(id as u64);
                }
                Peer::Waiting(answer)
            }
            Program::Node => {
                let Node { cluster, log } = disk.node.as_ref().unwrap();
                let offer =
                    Offer { cluster: Successor::clone(cluster), last_term: log.last().term };
                Peer::Running { offer: Some(offer), voters: Vec::new() }
            }
        };
        let Program::Waiting(view) = &mut self.machines[id].program else { unreachable!() };
        let view = Rc::make_mut(view);
        view.set_reached(other as u64, is_reached);
        view.set_peer(other as u64, peer);
        if is_dialled {
            view.set_reached_by(other as u64);
        }
    }

    fn advance(&mut self, id: usize) -> Result<(), Violation> {
        let Program::Waiting(view) = &mut self.machines[id].program else {
            return self.advance_in_release(id);
        };
        let (step, view) = (Rc::make_mut(view).advance(), Rc::clone(view));
        let (promise, history) = (view.report().promise, self.machines[id].disk.etcd.history);
        match step {
            Step::Wait => {}
            Step::Fence => self.fence(id)?,
            Step::Vote(candidate) => {
                let marks = view.waiting(candidate).map(|report| &report.history);
                if marks.is_some_and(|marks| {
                    view.history.compare(marks) != crate::history::Comparison::Same
                }) {
                    self.check_history(id, self.machines[candidate as usize].disk.history())?;
                }
                self.machines[id].disk.store(promise);
            }
            Step::Create(mut cluster) => {
                let voters = view.electors().filter(|(_, it)| {
                    (it.promise.term, it.vote) == (promise.term, Some(id as u64))
                });
                let etcd = self.machines[id].disk.etcd.clone();
                self.win(&etcd, promise.term as u8, voters.map(|(id, _)| 1 << id).sum())?;
                cluster.id = cluster_id(history, promise.term);
                self.joined.insert((cluster.id, id));
                let machine = &mut self.machines[id];
                machine.disk.store(promise);
                machine.disk.keep_node();
                machine.disk.node = Some(Node::created(cluster, &etcd));
                machine.run(Program::Node);
            }
            Step::Join(cluster) => {
                self.check_history(id, history_of(&cluster))?;
                let was_member = !self.joined.insert((cluster.id, id));
                let machine = &mut self.machines[id];
                machine.disk.store(promise);
                if machine.disk.join(cluster) && was_member {
                    return Err(Violation::SecondDirectory);
                }
                machine.run(Program::Node);
            }
        }
        Ok(())
    }

    pub(super) fn fence(&mut self, id: usize) -> Result<(), Violation> {
        self.machines[id].disk.is_fenced = true;
        let is_direct = |from, to| !self.proxies.contains(&(from, to));
        let has_paths = self.is_majority(|other| is_direct(id, other) && is_direct(other, id));
        if has_paths { Ok(()) } else { Err(Violation::FencedWithoutPath) }
    }

    /// A member may leave its history only for one that has a majority without it.
    pub(super) fn check_history(&self, id: usize, history: u8) -> Result<(), Violation> {
        let has_it = |id: usize| self.machines[id].disk.history() == history;
        if has_it(id) || self.is_majority(has_it) { Ok(()) } else { Err(Violation::MixedHistories) }
    }
}
