//! The reports that the members exchange about themselves.

use crate::files::Promise;
use crate::guard::Guard;
use crate::history::{Comparison, History, Successor};
use crate::position::Position;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The report of a waiting member to the others. The promise in it is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// Whether it can become the donor, or has become it.
    pub stage: Stage,
    /// Its term, and the last entry that it has acknowledged.
    pub promise: Promise,
    /// The candidate for which this process has voted in that term.
    pub(crate) vote: Option<u64>,
    /// The last entry of its etcd log.
    pub(crate) log: Position,
    /// See [`EtcdLog::voters`](crate::EtcdLog::voters).
    pub(crate) voters: Vec<Vec<u64>>,
    /// See [`EtcdLog::removed`](crate::EtcdLog::removed).
    #[serde(default)]
    pub(crate) removed: Vec<u64>,
    pub(crate) history: History,
    /// The cluster whose state it has.
    pub(crate) offer: Option<Offer>,
    /// The clusters in whose log it has stored the last entry that it has acknowledged.
    pub(crate) rejoins: Vec<u64>,
    /// The clusters whose log the operator has deleted here.
    pub(crate) deleted: Vec<u64>,
    /// Whether a hand-back would accept it.
    pub(crate) can_roll_back: bool,
    /// For each member whose keys it has compared with its own, whether they are equal.
    #[serde(default)]
    pub(crate) equal_keys: BTreeMap<u64, bool>,
}

/// The progress of a member that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// It does not know yet whether it can read etcd's files.
    Loading,
    /// It has read them, and has reserved the disk space for their content.
    Loaded,
    /// It has won an election, and creates the cluster.
    Donor,
}

/// The cluster to which the node of a member belongs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Offer {
    /// The cluster.
    pub cluster: Successor,
    /// The term of the node's last entry; 0 before it has received a snapshot.
    pub last_term: u64,
}

/// The program that runs at the peer URL of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Peer {
    /// Nothing answers.
    Silent,
    /// etcd.
    Etcd,
    /// Driftless, with etcd's files.
    Waiting(Box<Report>),
    /// A node of Driftless.
    Running {
        /// `None` unless this node has taken part in a takeover.
        offer: Option<Offer>,
        /// The voters, if the node knows them.
        voters: Vec<u64>,
        /// The members that its cluster has removed.
        removed: Vec<u64>,
    },
}

impl Report {
    /// A node without entries votes for any node of its cluster. So this member must not have an entry
    /// that may be committed and that the cluster lacks. A leader of a later term has all of those (§5.4).
    pub(crate) fn may_join(&self, offer: &Offer) -> bool {
        let id = offer.cluster.id;
        offer.last_term > 0
            && Guard::JoinKeepsCommitted.check(!self.history.has_left(&offer.cluster))
            // Its peers would refuse a second data directory.
            && Guard::JoinWithEarlierFiles.check(!self.deleted.contains(&id))
            && (self.rejoins.contains(&id)
                || Guard::JoinLaterTerm.check(self.promise.last.term < offer.last_term))
    }

    /// Whether its member has found that a cluster belongs to its history.
    pub(super) fn recognises(&self, cluster: &Successor) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.cluster.id == cluster.id)
            || self.history.compare(&cluster.history) == Comparison::Same
    }

    /// Only a voter can be elected in the new cluster, and send its state to the others.
    pub(crate) fn may_lead(&self, id: u64) -> bool {
        self.voters.last().is_some_and(|voters| voters.contains(&id))
    }

    pub(super) fn may_decide_in_majority(&self) -> bool {
        Guard::AllVotesAfterEarlierRelease.check(!self.promise.needs_all_voters)
    }

    /// Whether these members are a majority in each membership that may be in force.
    pub(crate) fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        self.voters.iter().all(|voters| is_majority(voters, &counts))
    }
}

impl Peer {
    pub(crate) fn offer(&self) -> Option<&Offer> {
        match self {
            Self::Silent | Self::Etcd => None,
            Self::Waiting(report) => report.offer.as_ref(),
            Self::Running { offer, .. } => offer.as_ref(),
        }
    }

    pub(super) fn removed(&self) -> &[u64] {
        match self {
            Self::Silent | Self::Etcd => &[],
            Self::Waiting(report) => &report.removed,
            Self::Running { removed, .. } => removed,
        }
    }

    pub(crate) fn voters(&self) -> &[u64] {
        match self {
            Self::Running { voters, .. } => voters,
            _ => &[],
        }
    }
}

pub(crate) fn is_majority(voters: &[u64], counts: impl Fn(u64) -> bool) -> bool {
    2 * voters.iter().filter(|id| counts(**id)).count() > voters.len()
}
