//! One machine of the model: its disk, and the program that runs on it.
//!
//! The decisions come from the code that ships. This file stands for the commands that carry them out:
//! `server/src/takeover` and `backup/src/hand_back`.

use super::agreement_0_1_3 as released;
use super::log::{Kind, Log, Members, ids_of, voters_after};
use super::violation::Violation;
use crate::{
    EtcdLog, Files, History, KeptLog, Mark, NodeLog, Peer, Promise, Rollback, Successor, View,
};
use std::rc::Rc;

/// The cluster ID that follows from the initial members.
pub(super) const CLUSTER_ID: u64 = 7;

/// The files of a node of Driftless.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) cluster: Rc<Successor>,
    pub(super) log: Log,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    pub(super) cluster_id: u64,
    /// Whether the node has begun without a takeover: after a restore, or as a new member.
    pub(super) is_native: bool,
    pub(super) etcd: Log,
    /// The number of entries that only etcd's database has, and not its write-ahead log.
    pub(super) purged: u8,
    /// The marks that a hand-back has left.
    pub(super) inherited: History,
    pub(super) is_fenced: bool,
    pub(super) promise: Promise,
    pub(super) node: Option<Node>,
    /// By the IDs of their clusters; `None` once they are deleted.
    pub(super) kept: Vec<(u64, Option<Node>)>,
    pub(super) released: ReleasedFiles,
}

/// The files that release 0.1.3 writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReleasedFiles {
    pub(super) vote: Option<u64>,
    pub(super) origin: Option<released::Origin>,
    /// That release does not start here, because of a leftover folder or of this release's files.
    pub(super) are_unusable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Program {
    #[default]
    None,
    Etcd,
    Waiting(Rc<View>),
    WaitingInRelease(released::View),
    Node,
}

/// The state of a leader that is not on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    /// The members that have its last entry.
    pub(super) acknowledged: Members,
    pub(super) commit: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Machine {
    pub(super) disk: Disk,
    pub(super) program: Program,
    pub(super) leader: Option<Leader>,
    /// The old files that the operator can bring back.
    pub(super) copy: Rc<Disk>,
    /// The files from before a restore with a label, also after its undo.
    pub(super) replaced: Option<Rc<Disk>>,
    /// It has been brought back with old files.
    pub(super) is_outdated: bool,
    /// Its disk is empty, and it does not run unless it is added as a new member.
    pub(super) is_lost: bool,
}

impl Node {
    pub(super) fn is_committed(&self) -> bool {
        u64::from(self.log.commit) > self.cluster.first.index
    }

    /// The node of a donor.
    pub(super) fn created(cluster: Successor, etcd: &Log) -> Self {
        let mut log = Log { term: cluster.first.term as u8, ..etcd.clone() };
        log.push_committed(Kind::Empty);
        Self { cluster: Rc::new(cluster), log }
    }
}

/// The model derives the ID of a cluster from its history and its term, which determine it.
pub(super) fn successor_id(history: u8, term: u64) -> u64 {
    u64::from(history) << 8 | term
}

pub(super) fn history_of(cluster: &Successor) -> u8 {
    (cluster.id >> 8) as u8 & 1
}

/// The ID of a cluster of release 0.1.3. The model keeps the history in the field for the revision.
pub(super) fn released_id(origin: released::Origin) -> u64 {
    1 << 16 | successor_id((origin.revision as u64 - origin.index) as u8, origin.term + 1)
}

impl Disk {
    pub(super) fn of_etcd(etcd: Log) -> Self {
        Self { cluster_id: CLUSTER_ID, etcd, ..Self::default() }
    }

    pub(super) fn native(cluster_id: u64, node: Node) -> Self {
        Self { cluster_id, is_native: true, is_fenced: true, node: Some(node), ..Self::default() }
    }

    pub(super) fn history(&self) -> u8 {
        self.node.as_ref().map_or(self.etcd.history, |node| node.log.history)
    }

    pub(super) fn set_history(&mut self, history: u8) {
        self.etcd.history = history;
        let kept = self.kept.iter_mut().filter_map(|(_, node)| node.as_mut());
        kept.chain(&mut self.node).for_each(|node| node.log.history = history);
    }

    /// Whether the member runs its node without a look at etcd's files.
    pub(super) fn has_ended(&self) -> bool {
        self.is_native || self.node.as_ref().is_some_and(Node::is_committed)
    }

    /// The log that `--force-new-cluster` continues.
    pub(super) fn best_log(&self) -> &Log {
        let node = self.node.as_ref().map(|node| &node.log);
        node.filter(|log| self.has_ended() || log.last() > self.etcd.last()).unwrap_or(&self.etcd)
    }

    pub(super) fn files(&self) -> Files {
        let (etcd, released) = (&self.etcd, &self.released);
        let node = self.node.as_ref().map(|Node { cluster, log }| NodeLog {
            cluster: Successor::clone(cluster),
            term: log.term.into(),
            last: log.last(),
            commit_index: log.commit.into(),
            has_last_of_etcd: etcd.last() >= cluster.first
                && log.entries.starts_with(&etcd.entries),
        });
        let mut stored = self.promise;
        if released.vote.is_some() || released.origin.is_some() && self.node.is_some() {
            stored.needs_all_voters = true;
            stored.term = stored.term.max(released.origin.map_or(0, |origin| origin.term + 1));
        }
        let kept = self.kept.iter().map(|(cluster, node)| KeptLog {
            cluster: *cluster,
            last: node.as_ref().map(|node| node.log.last()),
        });
        let mut voters =
            vec![list(voters_after(etcd.committed())), list(voters_after(&etcd.entries))];
        voters.dedup();
        let removed = list(etcd.removed());
        let log = EtcdLog { term: etcd.term.into(), last: etcd.last(), voters, removed };
        Files { log, is_fenced: self.is_fenced, stored, node, kept: kept.collect() }
    }

    pub(super) fn marks(&self) -> History {
        self.marks_until(self.etcd.entries.len())
    }

    pub(super) fn marks_until(&self, count: usize) -> History {
        let Log { history, entries, commit, .. } = &self.etcd;
        let mut marks = History::new((*commit).into());
        let in_log = (1..).zip(&entries[..count]).skip(self.purged.into());
        marks.add_log(in_log.map(|(index, entry)| {
            let digest = successor_id(entry.history, entry.term.into()) << 8 | index;
            let mark = match entry.kind {
                Kind::Request => Mark::Request(digest),
                Kind::Command => Mark::Translated(digest | 1 << 32),
                Kind::Empty | Kind::Voters(_) => Mark::Other,
            };
            (index, mark)
        }));
        if self.etcd.last().term <= 1 {
            marks.add_restored_state((*history).into());
        }
        marks.inherit(&self.inherited);
        marks
    }

    /// Stores a promise, which replaces the files of release 0.1.3.
    pub(super) fn store(&mut self, promise: Promise) {
        self.promise = promise;
        self.released = ReleasedFiles { are_unusable: true, ..ReleasedFiles::default() };
    }

    /// Moves the files of the node aside.
    pub(super) fn keep_node(&mut self) {
        if let Some(node) = self.node.take() {
            self.kept.retain(|(cluster, _)| *cluster != node.cluster.id);
            self.kept.push((node.cluster.id, Some(node)));
        }
    }

    /// Makes the files of this cluster those of the node. Returns whether they are new.
    pub(super) fn join(&mut self, cluster: Successor, history: u8) -> bool {
        self.keep_node();
        let at = self.kept.iter().position(|(id, node)| *id == cluster.id && node.is_some());
        let earlier = at.and_then(|at| self.kept.remove(at).1);
        let is_new = earlier.is_none();
        let empty = Log { history, ..Log::default() };
        let mut log = earlier.map_or(empty, |node| node.log);
        log.term = log.term.max(self.promise.term as u8);
        self.node = Some(Node { cluster: Rc::new(cluster), log });
        is_new
    }

    /// Whether the node does not know its members for sure. etcd's files cannot express that.
    pub(super) fn is_unsettled(&self) -> bool {
        self.node.as_ref().is_some_and(|node| {
            self.is_native && node.log.commit == 0 || node.log.is_changing_members()
        })
    }

    /// `driftless hand-back`. Returns whether etcd can start.
    pub(super) fn hand_back(&mut self) -> Result<bool, Violation> {
        if !self.is_fenced {
            return Ok(true);
        }
        let rollback = if self.is_native { Rollback::Translate } else { self.files().rollback() };
        match rollback {
            Rollback::Refuse => return Ok(false),
            Rollback::Translate | Rollback::Reopen { appends: true, .. } if self.is_unsettled() => {
                return Ok(false);
            }
            Rollback::Translate => {
                let Node { cluster, log } = self.node.as_ref().unwrap();
                self.inherited = History::default();
                if !self.is_native {
                    self.inherited.inherit(&cluster.history);
                    self.inherited.add_period(cluster, log.commit.into());
                }
                self.inherited.add_cluster(cluster.id);
                self.translate();
            }
            Rollback::Reopen { term, appends } => {
                if appends {
                    let Node { cluster, log } = self.node.as_ref().unwrap();
                    if log.history != self.etcd.history
                        || self.etcd.last().index < cluster.origin.index
                        || !log.entries.starts_with(&self.etcd.entries)
                    {
                        return Err(Violation::MixedLogs);
                    }
                    self.etcd.entries.clone_from(&log.entries);
                }
                self.etcd.term = term as u8;
            }
        }
        self.keep_node();
        self.store(Promise::default());
        (self.is_fenced, self.is_native) = (false, false);
        Ok(true)
    }

    /// Writes etcd's files from those of the node.
    pub(super) fn translate(&mut self) {
        self.etcd = self.node.as_ref().unwrap().log.clone();
        self.purged = self.etcd.commit;
    }
}

pub(super) fn list(members: Members) -> Vec<u64> {
    ids_of(members).map(|id| id as u64).collect()
}

impl Machine {
    /// The voters whose majority the program needs. etcd uses a membership once it is committed.
    pub(super) fn voters(&self) -> Members {
        let Some(log) = self.log() else { return 0 };
        let commit = self.leader.map_or(log.commit, |leader| leader.commit);
        let until = if self.program == Program::Etcd { commit.into() } else { log.entries.len() };
        voters_after(&log.entries[..until])
    }

    /// The log of the program that takes part in Raft.
    pub(super) fn log(&self) -> Option<&Log> {
        match self.program {
            Program::Etcd => Some(&self.disk.etcd),
            Program::Node => self.disk.node.as_ref().map(|node| &node.log),
            _ => None,
        }
    }

    pub(super) fn log_mut(&mut self) -> &mut Log {
        match &mut self.disk.node {
            Some(node) if self.program == Program::Node => &mut node.log,
            _ => &mut self.disk.etcd,
        }
    }

    /// The cluster of its node, if that runs.
    pub(super) fn cluster(&self) -> Option<&Successor> {
        self.disk.node.as_ref().filter(|_| self.program == Program::Node).map(|node| &*node.cluster)
    }

    pub(super) fn run(&mut self, program: Program) {
        (self.program, self.leader) = (if self.is_lost { Program::None } else { program }, None);
    }

    pub(super) fn start_etcd(&mut self) {
        self.run(if self.disk.is_fenced { Program::None } else { Program::Etcd });
    }

    pub(super) fn start_driftless(&mut self, id: usize, count: usize) {
        if self.disk.has_ended() {
            return self.run(Program::Node);
        }
        if self.disk.etcd.entries.is_empty() {
            return self.run(Program::None);
        }
        let mut view = View::new(id as u64, &self.disk.files(), self.disk.marks());
        (0..count).filter(|it| *it != id).for_each(|it| view.set_peer(it as u64, Peer::Silent));
        view.set_loaded();
        view.set_has_whole_history();
        self.run(Program::Waiting(Rc::new(view)));
    }
}
