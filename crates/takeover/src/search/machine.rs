//! One machine of the model: its disk, and the program that runs on it.
//!
//! The decisions come from the code that ships. This file stands for the hosts that carry them out:
//! `server/src/takeover` and `backup/src/hand_back`.

use super::agreement_0_1_3 as released;
use super::violation::Violation;
use crate::internal::{
    EtcdLog, Files, History, KeptLog, NodeLog, Peer, Position, Promise, Rollback, Successor, View,
};
use std::rc::Rc;

/// The state of Raft in either program. Each entry is a write, and is identified by its history, its
/// term and its index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log {
    /// 0 is the original history, and 1 the restored one.
    pub(super) history: u8,
    pub(super) term: u8,
    /// The term of each entry.
    pub(super) entries: Vec<u8>,
    pub(super) commit: u8,
}

/// The files of a node of Driftless.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) cluster: Rc<Successor>,
    pub(super) log: Log,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Disk {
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
    /// The members that have its last entry, as bits.
    pub(super) acknowledged: u8,
    pub(super) commit: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Machine {
    pub(super) disk: Disk,
    pub(super) program: Program,
    pub(super) leader: Option<Leader>,
    /// The old files that the operator can bring back.
    pub(super) copy: Rc<Disk>,
    /// It has been brought back with old files.
    pub(super) is_outdated: bool,
    /// Its disk is empty, and it never runs again.
    pub(super) is_lost: bool,
}

impl Log {
    pub(super) fn last(&self) -> Position {
        let term = self.entries.last().copied().unwrap_or(0);
        Position { term: term.into(), index: self.entries.len() as u64 }
    }
}

impl Node {
    pub(super) fn is_committed(&self) -> bool {
        u64::from(self.log.commit) > self.cluster.first.index
    }

    /// The node of a donor.
    pub(super) fn created(cluster: Successor, etcd: &Log) -> Self {
        let term = cluster.first.term as u8;
        let entries = [&etcd.entries[..], &[term]].concat();
        let log = Log { history: etcd.history, term, commit: entries.len() as u8, entries };
        Self { cluster: Rc::new(cluster), log }
    }
}

/// The model derives the ID of a cluster from its history and its term, which determine it.
pub(super) fn cluster_id(history: u8, term: u64) -> u64 {
    u64::from(history) << 8 | term
}

pub(super) fn history_of(cluster: &Successor) -> u8 {
    (cluster.id >> 8) as u8 & 1
}

/// The ID of a cluster of release 0.1.3. The model keeps the history in the field for the revision.
pub(super) fn released_id(origin: released::Origin) -> u64 {
    1 << 16 | cluster_id((origin.revision as u64 - origin.index) as u8, origin.term + 1)
}

impl Disk {
    /// A restored log has one entry of term 1.
    pub(super) fn restored() -> Self {
        Self { etcd: Log { history: 1, term: 1, entries: vec![1], commit: 1 }, ..Self::default() }
    }

    pub(super) fn history(&self) -> u8 {
        self.node.as_ref().map_or(self.etcd.history, |node| history_of(&node.cluster))
    }

    pub(super) fn files(&self, count: usize) -> Files {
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
        let voters = vec![(0..count as u64).collect()];
        let log = EtcdLog { term: etcd.term.into(), last: etcd.last(), voters };
        Files { log, is_fenced: self.is_fenced, stored, node, kept: kept.collect() }
    }

    pub(super) fn marks(&self) -> History {
        let Log { history, entries, commit, .. } = &self.etcd;
        let mut marks = History::new((*commit).into());
        let digest = |index: u64, term: u8| cluster_id(*history, term.into()) << 8 | index;
        let requests = (1..).zip(entries).skip(self.purged.into()).filter(|(_, term)| **term > 1);
        marks.add_entries(requests.map(|(index, term)| (index, digest(index, *term))));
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
    pub(super) fn join(&mut self, cluster: Successor) -> bool {
        self.keep_node();
        let at = self.kept.iter().position(|(id, node)| *id == cluster.id && node.is_some());
        let earlier = at.and_then(|at| self.kept.remove(at).1);
        let is_new = earlier.is_none();
        let empty = Log { history: history_of(&cluster), ..Log::default() };
        let mut log = earlier.map_or(empty, |node| node.log);
        log.term = log.term.max(self.promise.term as u8);
        self.node = Some(Node { cluster: Rc::new(cluster), log });
        is_new
    }

    /// `driftless hand-back`. Returns whether etcd can start.
    pub(super) fn hand_back(&mut self, count: usize) -> Result<bool, Violation> {
        if !self.is_fenced {
            return Ok(true);
        }
        match self.files(count).rollback() {
            Rollback::Refuse => return Ok(false),
            Rollback::Translate => {
                let cluster = &self.node.as_ref().unwrap().cluster;
                self.inherited = cluster.history.clone();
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
        self.is_fenced = false;
        Ok(true)
    }

    /// Writes etcd's files from those of the node.
    pub(super) fn translate(&mut self) {
        self.etcd = self.node.as_ref().unwrap().log.clone();
        self.purged = self.etcd.commit;
    }
}

impl Machine {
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
        if self.disk.node.as_ref().is_some_and(Node::is_committed) {
            return self.run(Program::Node);
        }
        let mut view = View::new(id as u64, &self.disk.files(count), self.disk.marks());
        (0..count).filter(|it| *it != id).for_each(|it| view.set_peer(it as u64, Peer::Silent));
        view.set_loaded();
        view.set_has_whole_history();
        self.run(Program::Waiting(Rc::new(view)));
    }
}
