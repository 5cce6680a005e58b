//! The decisions of release 0.1.3, without the stage of loading. The search finds their bugs, and continues from the
//! directories that they leave.

use std::collections::BTreeMap;

/// The report of a migrated member to the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct TakeoverState {
    pub(super) stage: Stage,
    /// The term and the index of the last entry of its log.
    pub(super) last: (u64, u64),
    /// The voters of each membership that may be in force according to its log. The last is the newest.
    pub(super) voters: Vec<Vec<u64>>,
    /// The last entry that it knows to be committed, and the revision of its database.
    pub(super) committed: (u64, i64),
    /// Set when it has voted for itself.
    pub(super) origin: Option<Origin>,
}

/// The end of etcd's log, which a cluster of Driftless continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Origin {
    pub(super) donor: u64,
    /// No member of the donor's majority was in a later term, so etcd had no leader in one.
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    /// It can be rolled back to etcd.
    Waiting,
    Fenced,
    Voted(u64),
}

/// The program that runs at the peer URL of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum PeerProgram {
    Nothing,
    Etcd,
    Migrated(TakeoverState),
    /// A node of Driftless with the same cluster ID, and its origin if it has taken over from etcd.
    Running(Option<Origin>),
}

/// The next step of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Fence,
    Vote(u64),
    /// It creates the state of the cluster from its log.
    Bootstrap,
    /// It starts without a state, and receives the donor's.
    Join(Origin),
}

/// All members as one of them knows them, including itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct View {
    pub(super) own: u64,
    pub(super) members: BTreeMap<u64, PeerProgram>,
}

impl View {
    pub(super) fn next_step(&self) -> Step {
        let own = self.standing(self.own).expect("a member knows itself");
        let is_loaded = |id| self.standing(id).is_some();
        let supports = |id| {
            self.root(id) == self.own && self.standing(id).is_some_and(|it| it.last <= own.last)
        };
        if let Some(origin) = self.successor().filter(|_| own.stage != Stage::Voted(self.own)) {
            return Step::Join(origin);
        }
        match own.stage {
            Stage::Voted(id) if id == self.own => Step::Bootstrap,
            // It would refuse the members of a second cluster with the same IDs.
            Stage::Waiting
                if self.members.values().any(|it| matches!(it, PeerProgram::Running(_))) =>
            {
                Step::Wait
            }
            Stage::Waiting if self.best(is_loaded).is_some() => Step::Fence,
            Stage::Fenced if own.may_bootstrap(self.own) && own.is_majority(supports) => {
                Step::Vote(self.own)
            }
            Stage::Fenced => match self.best(|id| self.is_fenced(id)) {
                Some(best) if self.rank(best) > self.rank(self.own) => Step::Vote(best),
                _ => Step::Wait,
            },
            Stage::Waiting | Stage::Voted(_) => Step::Wait,
        }
    }

    /// The origin of a cluster that has everything that this member knows to be committed. Another one
    /// with the same IDs may be left from before a restore or a return to etcd, or have begun empty.
    fn successor(&self) -> Option<Origin> {
        let (own, root) = (self.standing(self.own)?, self.root(self.own));
        self.members.iter().find_map(|(id, seen)| {
            let origin = match seen {
                PeerProgram::Migrated(standing) => standing.origin,
                PeerProgram::Running(origin) => *origin,
                PeerProgram::Nothing | PeerProgram::Etcd => None,
            };
            origin.filter(|origin| *id == root || own.is_continued_by(*origin))
        })
    }

    /// The voter with the best log among these members, if they are a majority for it.
    fn best(&self, counts: impl Fn(u64) -> bool) -> Option<u64> {
        let may_bootstrap = |id: &u64| self.standing(*id).is_some_and(|it| it.may_bootstrap(*id));
        let candidates =
            self.members.keys().copied().filter(|id| counts(*id)).filter(may_bootstrap);
        let best = candidates.max_by_key(|id| self.rank(*id))?;
        self.standing(best)?.is_majority(counts).then_some(best)
    }

    /// Raft's order of logs (§5.4.1). Among equal ones, voters come first, and then the ID decides.
    fn rank(&self, id: u64) -> Option<((u64, u64), bool, u64)> {
        self.standing(id).map(|standing| (standing.last, standing.may_bootstrap(id), id))
    }

    /// The member that speaks for this one.
    fn root(&self, mut id: u64) -> u64 {
        for _ in 0..self.members.len() {
            if let Some(TakeoverState { stage: Stage::Voted(next), .. }) = self.standing(id) {
                id = *next;
            }
        }
        id
    }

    fn is_fenced(&self, id: u64) -> bool {
        self.standing(id).is_some_and(|it| matches!(it.stage, Stage::Fenced | Stage::Voted(_)))
    }

    fn standing(&self, id: u64) -> Option<&TakeoverState> {
        match self.members.get(&id)? {
            PeerProgram::Migrated(standing) => Some(standing),
            _ => None,
        }
    }
}

impl TakeoverState {
    fn is_continued_by(&self, origin: Origin) -> bool {
        // A restored log has had no leader, so its position says nothing about its data.
        if self.last.0 <= 1 && (self.last.1, self.committed.1) != (origin.index, origin.revision) {
            return origin.term > 1 && self.committed.1 <= 1;
        }
        self.last.0 <= origin.term
            && self.committed.0 <= origin.index
            && self.committed.1 <= origin.revision
    }

    /// Only a voter can be elected, and send its state to the others.
    fn may_bootstrap(&self, id: u64) -> bool {
        self.voters.last().is_some_and(|voters| voters.contains(&id))
    }

    fn is_majority(&self, counts: impl Fn(u64) -> bool) -> bool {
        let count = |voters: &[u64]| voters.iter().filter(|id| counts(**id)).count();
        self.voters.iter().all(|voters| 2 * count(voters) > voters.len())
    }
}
