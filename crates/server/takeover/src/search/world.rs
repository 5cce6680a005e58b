//! The model: machines, the steps of Raft in both programs, the actions of the operator, and the invariants.
//!
//! Raft itself is checked elsewhere, so an election and the repair of a follower are one step each.
//!
//! [`forks`](super::forks) lists the cases in which the operator may mix two histories. One further case is
//! excluded, because etcd alone fails in it: a member with old files completes a majority, and that majority
//! lacks a committed entry, or acts in a term that an election has already passed.

use super::log::{
    Entry, Kind, Log, Members, contains, ids_of, is_majority, named_in, voters_after,
};
use super::machine::{Disk, Leader, Machine, Node, Program, history_of, list, successor_id};
use super::violation::Violation;
use crate::{Offer, Peer, Report, Step, Successor};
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
    /// With `etcdutl`.
    Restore(usize),
    RestoreWithLabel(usize),
    Undo(usize),
    CopyFiles,
    /// On all members except this one.
    PutBackCopies(usize),
    ForceEtcd(usize),
    ForceDriftless(usize),
    /// The leader adds the second member, or removes it.
    ToggleMember(usize, usize),
    BringBackOldFiles(usize),
    LoseDisk(usize),
    /// The donor has offered its cluster, but ends before its files are complete.
    FailToCreate(usize),
    /// The first member can no longer open connections to the second, or can again.
    ToggleCut(usize, usize),
    // Either program.
    /// The member wins an election with these voters.
    Elect(usize, Members),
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
    pub(super) committed: [Vec<Entry>; 2],
    /// The terms of each history that have had a winner, as bits.
    pub(super) won: [u128; 2],
    /// The clusters, and the members that have created a data directory for them.
    pub(super) joined: BTreeSet<(u64, usize)>,
    pub(super) fork: Option<Fork>,
    /// `committed` and `won` of the original history, when the directories were copied.
    pub(super) copied: (Vec<Entry>, u128),
    /// The machines that are members or have been.
    pub(super) used: Members,
}

/// The origin of the second history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fork {
    Etcdutl,
    /// `driftless snapshot restore --replace`.
    Label,
    /// Copies of the directories were put back on all members but one.
    Copies,
    /// `--force-new-cluster`, with either program.
    Forced,
}

impl World {
    /// A cluster of etcd with one write, whose leader is the first member.
    pub(super) fn new(count: usize) -> Self {
        let used = (1 << count) - 1;
        let mut etcd = Log { term: 2, ..Log::initial(0, used) };
        etcd.push_committed(Kind::Request);
        let disk = Disk::of_etcd(etcd.clone());
        let machine = Machine { disk, program: Program::Etcd, ..Machine::default() };
        let mut machines = vec![machine; count];
        machines[0].leader = Some(Leader { acknowledged: used, commit: 2 });
        let (cuts, proxies, joined, copied) = Default::default();
        let (committed, won) = ([etcd.entries, Vec::new()], [1 << 2, 0]);
        let mut world =
            Self { machines, cuts, proxies, committed, won, joined, fork: None, copied, used };
        world.copy_files();
        world
    }

    /// Adds machines that can become members.
    pub(super) fn with_spares(mut self, count: usize) -> Self {
        self.machines.extend(vec![Machine { is_lost: true, ..Machine::default() }; count]);
        self
    }

    pub(super) fn ids(&self) -> std::ops::Range<usize> {
        0..self.machines.len()
    }

    /// The committed voters of a history.
    pub(super) fn voters(&self, history: u8) -> Members {
        voters_after(&self.committed[usize::from(history)])
    }

    pub(super) fn is_majority(&self, history: u8, counts: impl Fn(usize) -> bool) -> bool {
        is_majority(self.voters(history), counts)
    }

    pub(super) fn is_removed(&self, id: usize, history: u8) -> bool {
        let committed = &self.committed[usize::from(history)];
        contains(named_in(committed) & !voters_after(committed), id)
    }

    /// Whether the machine has the current files of this history.
    pub(super) fn is_intact(&self, id: usize, history: u8) -> bool {
        let machine = &self.machines[id];
        // A member from before a restore has those files until its takeover ends.
        !machine.is_lost
            && !machine.is_outdated
            && machine.disk.history() == history
            && (machine.disk.has_ended() || machine.disk.etcd.history == history)
    }

    /// The history of which a majority has intact disks.
    pub(super) fn current_history(&self) -> Option<u8> {
        let is_abandoned = |history| history == 0 && self.fork == Some(Fork::Forced);
        let has_majority = |history| self.is_majority(history, |id| self.is_intact(id, history));
        (0..2).find(|history| !is_abandoned(*history) && has_majority(*history))
    }

    /// Whether the member is a donor whose node has done nothing yet.
    pub(super) fn is_creating(&self, id: usize) -> bool {
        let Machine { disk, program, .. } = &self.machines[id];
        let is_new = |Node { cluster, log }: &Node| {
            (log.last(), log.term.into(), disk.promise.term)
                == (cluster.first, cluster.first.term, cluster.first.term)
                && disk.kept.iter().all(|(kept, _)| *kept != cluster.id)
        };
        *program == Program::Node && !disk.is_native && disk.node.as_ref().is_some_and(is_new)
    }

    /// Whether frames of Driftless pass in this direction.
    pub(super) fn has_path(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&(from, to)) && !self.proxies.contains(&(from, to))
    }

    /// Whether two members exchange messages of Raft. One direction is enough for etcd.
    pub(super) fn are_connected(&self, a: usize, b: usize) -> bool {
        let (first, second) = (&self.machines[a], &self.machines[b]);
        let has_removed =
            |it: &Machine, id| it.log().is_some_and(|log| contains(log.removed(), id));
        if first.disk.cluster_id != second.disk.cluster_id
            || has_removed(first, b)
            || has_removed(second, a)
        {
            return false;
        }
        match (first.cluster(), second.cluster()) {
            (Some(own), Some(other)) => {
                own.id == other.id && self.has_path(a, b) && self.has_path(b, a)
            }
            _ => {
                [first, second].iter().all(|it| it.program == Program::Etcd)
                    && !(self.cuts.contains(&(a, b)) && self.cuts.contains(&(b, a)))
            }
        }
    }

    /// The followers that a leader reaches, and the leader itself.
    pub(super) fn followers(&self, id: usize) -> impl Iterator<Item = usize> + Clone {
        let machine = &self.machines[id];
        let members = machine.voters() | machine.log().map_or(0, |log| voters_after(&log.entries));
        ids_of(members).filter(move |other| self.are_connected(id, *other))
    }

    /// The voters that would vote for this member.
    pub(super) fn supporters(&self, id: usize) -> Members {
        let voters = self.machines[id].voters();
        let Some(own) = self.machines[id].log().filter(|_| contains(voters, id)) else {
            return 0;
        };
        let votes = |other: &usize| {
            self.are_connected(id, *other)
                && self.machines[*other].log().is_some_and(|log| log.last() <= own.last())
        };
        ids_of(voters).filter(votes).map(|other| 1 << other).sum()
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
            Action::Restore(id) => self.restore_with_etcdutl(id),
            Action::RestoreWithLabel(id) => self.restore_with_label(id),
            Action::Undo(id) => self.undo(id),
            Action::CopyFiles => self.copy_files(),
            Action::PutBackCopies(except) => self.put_back_copies(except),
            Action::ForceEtcd(id) => self.force_etcd(id),
            Action::ForceDriftless(id) => self.force_driftless(id),
            Action::ToggleMember(id, member) => self.toggle_member(id, member)?,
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
            Action::Write(id) => self.write(id)?,
            Action::Replicate(id, follower) => self.replicate(id, follower)?,
            Action::Purge(id) => {
                let disk = &mut self.machines[id].disk;
                disk.purged = disk.purged.max(disk.etcd.commit.saturating_sub(1));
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
        self.machines[id].run(Program::None);
        self.machines[id].disk.hand_back()
    }

    pub(super) fn replace_disk(&mut self, id: usize, disk: Disk, is_outdated: bool) {
        let machine = &mut self.machines[id];
        machine.run(Program::None);
        (machine.disk, machine.is_outdated) = (disk, is_outdated);
        self.joined.retain(|(_, member)| *member != id);
    }

    fn toggle_member(&mut self, id: usize, member: usize) -> Result<(), Violation> {
        // The leader has committed all of its entries, and stores that with the next one.
        self.replicate(id, id)?;
        let leader = &self.machines[id];
        let (voters, cluster_id) = (leader.voters(), leader.disk.cluster_id);
        if !contains(self.used, member) {
            let log = Log { history: leader.disk.history(), ..Log::default() };
            let disk = match leader.cluster() {
                Some(cluster) => {
                    Disk::native(cluster_id, Node { cluster: Rc::new(cluster.clone()), log })
                }
                None => Disk { cluster_id, ..Disk::of_etcd(log) },
            };
            self.joined.extend(leader.cluster().map(|cluster| (cluster.id, member)));
            let (copy, program) = (Rc::new(disk.clone()), leader.program.clone());
            self.machines[member] = Machine { disk, program, copy, ..Machine::default() };
            self.used |= 1 << member;
        }
        self.append(id, Kind::Voters(voters ^ 1 << member))
    }

    fn elect(&mut self, id: usize, voters: Members) -> Result<(), Violation> {
        self.check_contact(voters)?;
        let ids = ids_of(voters);
        let terms = ids.clone().filter_map(|voter| Some(self.machines[voter].log()?.term));
        let term = terms.max().unwrap() + 1;
        self.win(&self.machines[id].log().unwrap().clone(), term, voters)?;
        for voter in ids {
            self.machines[voter].log_mut().term = term;
            self.machines[voter].leader = None;
        }
        let commit = self.machines[id].log_mut().commit;
        self.machines[id].leader = Some(Leader { acknowledged: 0, commit });
        self.write(id)
    }

    /// Checks the winner of an election, in either program or between them.
    fn win(&mut self, log: &Log, term: u8, voters: Members) -> Result<(), Violation> {
        let (won, lacks_write) = (self.won[usize::from(log.history)], self.lacks_write(log, term));
        if self.needs_old_files(log, voters) && (lacks_write || won >> term != 0) {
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
        committed.last().map(|entry| entry.term) < Some(term) && !log.entries.starts_with(committed)
    }

    fn needs_old_files(&self, log: &Log, members: Members) -> bool {
        [log.committed(), &log.entries].map(voters_after).into_iter().any(|voters| {
            is_majority(voters, |id| contains(members, id))
                && !is_majority(voters, |id| {
                    contains(members, id) && !self.machines[id].is_outdated
                })
        })
    }

    fn write(&mut self, id: usize) -> Result<(), Violation> {
        let is_etcd = self.machines[id].program == Program::Etcd;
        self.append(id, if is_etcd { Kind::Request } else { Kind::Command })
    }

    fn append(&mut self, id: usize, kind: Kind) -> Result<(), Violation> {
        let machine = &mut self.machines[id];
        machine.leader.as_mut().unwrap().acknowledged = 0;
        machine.log_mut().push(kind);
        self.acknowledge(id, id)
    }

    fn replicate(&mut self, id: usize, follower: usize) -> Result<(), Violation> {
        let commit = self.machines[id].leader.unwrap().commit;
        self.machines[id].log_mut().commit = commit;
        if id == follower {
            return Ok(());
        }
        self.check_contact(1 << id | 1 << follower)?;
        let own = self.machines[id].log().unwrap().clone();
        let first = self.machines[id].cluster().map(|cluster| cluster.first.index as u8);
        let log = self.machines[follower].log_mut();
        if log.term > own.term {
            self.machines[id].log_mut().term = log.term;
            self.machines[id].leader = None;
            return Ok(());
        }
        if !own.entries.starts_with(log.committed()) {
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
        if is_majority(self.machines[id].voters(), |member| contains(leader.acknowledged, member)) {
            let is_superseded = self.won[history] >> log.term > 1;
            if is_superseded && self.needs_old_files(log, leader.acknowledged) {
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
        let cluster_id = self.machines[id].disk.cluster_id;
        let Machine { program, disk, .. } = &mut self.machines[other];
        let peer = match program {
            _ if self.cuts.contains(&(id, other)) || disk.cluster_id != cluster_id => Peer::Silent,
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
                let voters = list(voters_after(log.committed()));
                Peer::Running {
                    offer: (!disk.is_native).then_some(offer),
                    voters,
                    removed: list(log.removed()),
                }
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
                // The candidate may have other files by now.
                let Machine { program, disk, .. } = &self.machines[candidate as usize];
                let is_current =
                    |it: &Report| matches!(program, Program::Waiting(now) if now.report() == it);
                if view.waiting(candidate).is_some_and(is_current) {
                    self.check_history(id, disk.etcd.history)?;
                }
                self.machines[id].disk.store(promise);
            }
            Step::Create(mut cluster) => {
                let voters = view.electors().filter(|(_, it)| {
                    (it.promise.term, it.vote) == (promise.term, Some(id as u64))
                });
                let voters: Members = voters.map(|(id, _)| 1 << id).sum();
                ids_of(voters).try_for_each(|voter| self.check_voter(id, voter))?;
                let etcd = self.machines[id].disk.etcd.clone();
                self.win(&etcd, promise.term as u8, voters)?;
                cluster.id = successor_id(history, promise.term);
                self.joined.insert((cluster.id, id));
                let machine = &mut self.machines[id];
                machine.disk.store(promise);
                machine.disk.keep_node();
                machine.disk.node = Some(Node::created(cluster, &etcd));
                machine.run(Program::Node);
            }
            Step::Join(cluster) => {
                // A cluster may be older than a fork that keeps the log, and then belongs to both sides.
                let is_shared = self.fork == Some(Fork::Copies)
                    || self.committed[1].get(cluster.first.index as usize - 1).is_some_and(
                        |entry| {
                            (entry.kind, successor_id(entry.history, entry.term.into()))
                                == (Kind::Empty, cluster.id)
                        },
                    );
                let joined = if is_shared { history } else { history_of(&cluster) };
                self.check_history(id, joined)?;
                let Disk { etcd, purged, .. } = &self.machines[id].disk;
                let has_mark = etcd.last_request() > usize::from(*purged);
                if joined == history
                    && has_mark
                    && etcd.last_request() as u64 >= cluster.first.index
                {
                    return Err(Violation::LostWrite);
                }
                let was_member = !self.joined.insert((cluster.id, id));
                let machine = &mut self.machines[id];
                machine.disk.store(promise);
                if machine.disk.join(cluster, joined) && was_member {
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
        let voters = voters_after(&self.machines[id].disk.etcd.entries);
        let has_paths = is_majority(voters, |other| is_direct(id, other) && is_direct(other, id));
        if has_paths { Ok(()) } else { Err(Violation::FencedWithoutPath) }
    }
}
