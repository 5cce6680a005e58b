//! The durable state of a member between the two programs, and the decision of a hand-back.
//!
//! The first snapshot of a new cluster contains all entries of the donor, including those that etcd may not
//! have committed. They are committed with the first entry after that snapshot. Until a member knows of
//! that, it keeps etcd's files, and can return to them or join another cluster.

use crate::guard::Guard;
use crate::history::Successor;
use crate::position::Position;
use serde::{Deserialize, Serialize};

/// The state of a member's data directory while it still has etcd's files.
#[derive(Clone, Debug)]
pub struct Files {
    /// The log of etcd.
    pub log: EtcdLog,
    /// Whether etcd is locked out.
    pub is_fenced: bool,
    /// The stored promise. `Files::promise` adds the two logs to it.
    pub stored: Promise,
    /// The log of Driftless, if the member has joined or created a cluster.
    pub node: Option<NodeLog>,
    /// The logs of Driftless that were moved aside.
    pub kept: Vec<KeptLog>,
}

/// The log of etcd.
#[derive(Clone, Debug)]
pub struct EtcdLog {
    /// The current term.
    pub term: u64,
    /// The last entry.
    pub last: Position,
    /// The voters of each membership that may be in force. The last is the newest.
    pub voters: Vec<Vec<u64>>,
    /// The members whose removal is known to be committed.
    pub removed: Vec<u64>,
}

/// The promise of a fenced member to the others, beyond the content of etcd's files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Promise {
    /// The member has voted in this term, and follows no leader of an earlier one.
    pub term: u64,
    /// The member has acknowledged this entry, and votes for no log that is less up to date.
    pub last: Position,
    /// The member has voted under release 0.1.3, which takes a first snapshot for committed. Any other
    /// member may therefore hold entries as committed that no majority has.
    pub needs_all_voters: bool,
}

/// The log of a node of Driftless.
#[derive(Clone, Debug)]
pub struct NodeLog {
    /// Its cluster.
    pub cluster: Successor,
    /// The current term.
    pub term: u64,
    /// The last entry; zero before the node has received a snapshot.
    pub last: Position,
    /// The last entry that the node knows to be committed.
    pub commit_index: u64,
    /// Whether it contains the last entry of this member's etcd log, after an earlier hand-back.
    pub has_last_of_etcd: bool,
}

/// The log of a node that was moved aside, by a hand-back or for another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KeptLog {
    /// The ID of its cluster.
    pub cluster: u64,
    /// Its last entry; `None` if the operator has deleted it.
    pub last: Option<Position>,
}

/// How a member is handed back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// New files of etcd are written from the state and the log of the node.
    Translate,
    /// etcd continues with its own files, in this term, without a further vote in it.
    Reopen {
        /// The term.
        term: u64,
        /// Whether the entries of the node are appended to etcd's log.
        appends: bool,
    },
    /// etcd's files cannot express what the member has promised. The takeover must end first.
    Refuse,
}

impl NodeLog {
    /// Whether the first snapshot is known to be committed. That ends the takeover for this member.
    pub fn is_committed(&self) -> bool {
        self.commit_index > self.cluster.first.index
    }
}

impl Files {
    /// All promises of the member, in either program.
    pub(crate) fn promise(&self) -> Promise {
        let mut promise = self.stored;
        promise.term = promise.term.max(self.log.term).max(self.log.last.term);
        promise.last = promise.last.max(self.log.last);
        if let Some(node) = &self.node {
            if !Guard::RememberTerm.check(node.term <= promise.term) {
                promise.term = node.term;
            }
            // A leader counts only entries of its own term, so the first snapshot alone promises nothing.
            if !Guard::RememberLog.check(node.last <= promise.last.max(node.cluster.first)) {
                promise.last = node.last;
            }
        }
        promise
    }

    /// Decides how the member is handed back.
    pub fn rollback(&self) -> Rollback {
        let (Promise { term, last, needs_all_voters }, node) = (self.promise(), self.node.as_ref());
        // etcd cannot take back an entry that its database contains.
        if node.is_some_and(|node| {
            node.last >= node.cluster.first
                && Guard::TranslateOnlyCommitted.check(node.is_committed())
        }) {
            return Rollback::Translate;
        }
        let can_append = node.is_some_and(|node| {
            let continues_log = node.cluster.origin == self.log.last || node.has_last_of_etcd;
            node.last == last && Guard::AppendOnlyToSameLog.check(continues_log)
        });
        match () {
            () if !Guard::NoRollbackAfterEarlierRelease.check(!needs_all_voters) => {
                Rollback::Refuse
            }
            () if last == self.log.last => Rollback::Reopen { term, appends: false },
            () if can_append => Rollback::Reopen { term, appends: true },
            () => Rollback::Refuse,
        }
    }
}
