//! How the exchanged members agree on one log of etcd: no I/O, no clock. The reasons are in
//! docs/contributors/adr/server-0010-takeover.md.
//!
//! A fenced member can never run as etcd again, so its log is final. It votes once: for a fenced member
//! with a better log, which then speaks for it. A member for which a majority speaks, directly or through
//! others, votes for itself. It is the founder, and its log becomes the state of the cluster.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What an exchanged member tells the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    pub(super) stage: Stage,
    /// The term and the index of the last entry of its log.
    pub(super) last: (u64, u64),
    /// The voters of each membership that may be in force according to its log. The last is the newest.
    pub(super) voters: Vec<Vec<u64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// It does not know yet whether it can read etcd's files.
    Loading,
    /// It can be changed back to etcd.
    Waiting,
    Fenced,
    Voted(u64),
}

/// What runs at the peer URL of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    Nothing,
    Etcd,
    Exchanged(Standing),
    /// A node of Driftless with the same cluster ID.
    Running,
}

/// What a member does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Fence,
    Vote(u64),
    /// It creates the state of the cluster from its log.
    Found,
    /// It starts without a state, and receives the founder's.
    Join,
}

/// All members as one of them knows them, including itself.
pub(super) struct View {
    pub(super) own: u64,
    pub(super) members: BTreeMap<u64, Seen>,
}

impl View {
    pub(super) fn next_step(&self) -> Step {
        let own = self.standing(self.own).expect("a member knows itself");
        let is_loaded = |id| self.standing(id).is_some_and(|it| it.stage != Stage::Loading);
        let supports = |id| {
            self.root(id) == self.own && self.standing(id).is_some_and(|it| it.last <= own.last)
        };
        match own.stage {
            Stage::Voted(id) if id == self.own => Step::Found,
            _ if self.is_founded() => Step::Join,
            Stage::Waiting if self.best(is_loaded).is_some() => Step::Fence,
            Stage::Fenced if own.may_found(self.own) && own.is_majority(supports) => {
                Step::Vote(self.own)
            }
            Stage::Fenced => match self.best(|id| self.is_fenced(id)) {
                Some(best) if self.rank(best) > self.rank(self.own) => Step::Vote(best),
                _ => Step::Wait,
            },
            Stage::Loading | Stage::Waiting | Stage::Voted(_) => Step::Wait,
        }
    }

    /// Whether a majority runs etcd, according to the best log that is known.
    pub(super) fn etcd_has_majority(&self) -> bool {
        let is_etcd = |id| self.members.get(&id) == Some(&Seen::Etcd);
        self.best_log().is_some_and(|log| log.is_majority(is_etcd))
    }

    /// Whether the cluster has a founder, whose state this member can receive.
    fn is_founded(&self) -> bool {
        let has_founder = |id: u64| match self.members.get(&id) {
            Some(Seen::Exchanged(standing)) => standing.stage == Stage::Voted(id),
            seen => seen == Some(&Seen::Running),
        };
        // A minority that runs may be left from an earlier cluster with the same IDs: from before a
        // restore, or before a return to etcd.
        has_founder(self.root(self.own))
            || self.best_log().is_some_and(|log| log.is_majority(|id| has_founder(self.root(id))))
    }

    fn best_log(&self) -> Option<&Standing> {
        self.members.keys().filter_map(|id| self.standing(*id)).max_by_key(|it| it.last)
    }

    /// The voter with the best log among these members, if they are a majority for it.
    fn best(&self, counts: impl Fn(u64) -> bool) -> Option<u64> {
        let may_found = |id: &u64| self.standing(*id).is_some_and(|it| it.may_found(*id));
        let candidates = self.members.keys().copied().filter(|id| counts(*id)).filter(may_found);
        let best = candidates.max_by_key(|id| self.rank(*id))?;
        self.standing(best)?.is_majority(counts).then_some(best)
    }

    /// Raft's order of logs (§5.4.1). Among equal ones, voters come first, and then the ID decides.
    fn rank(&self, id: u64) -> Option<((u64, u64), bool, u64)> {
        self.standing(id).map(|standing| (standing.last, standing.may_found(id), id))
    }

    /// The member that speaks for this one.
    fn root(&self, mut id: u64) -> u64 {
        for _ in 0..self.members.len() {
            if let Some(Standing { stage: Stage::Voted(next), .. }) = self.standing(id) {
                id = *next;
            }
        }
        id
    }

    fn is_fenced(&self, id: u64) -> bool {
        self.standing(id).is_some_and(|it| matches!(it.stage, Stage::Fenced | Stage::Voted(_)))
    }

    fn standing(&self, id: u64) -> Option<&Standing> {
        match self.members.get(&id)? {
            Seen::Exchanged(standing) => Some(standing),
            _ => None,
        }
    }
}

impl Standing {
    /// Only a voter can be elected, and send its state to the others.
    fn may_found(&self, id: u64) -> bool {
        self.voters.last().is_some_and(|voters| voters.contains(&id))
    }

    fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        let count = |voters: &[u64]| voters.iter().filter(|id| counts(**id)).count();
        self.voters.iter().all(|voters| 2 * count(voters) > voters.len())
    }
}

#[cfg(test)]
mod tests;
