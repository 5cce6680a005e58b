//! Events on the way to a state that the invariants need and that no member stores: elections,
//! commits and promises. In model checking, these are called history variables. They are part of
//! the state.

use crate::mutation::Mutation;
use crate::violation::{Check, Violation, ensure};
use driftless_raft::{
    HardState, Index, LogTerms, Membership, Message, NodeId, Position, Raft, ReadId, Restored, Term,
};
use std::collections::{BTreeMap, BTreeSet};

/// The events so far.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct History {
    /// The leader of each term.
    leaders: BTreeMap<Term, NodeId>,
    /// The committed entries from index 1 on, and the term that committed each.
    pub(crate) committed: Vec<(Position, Term)>,
    /// The latest term in which each member made a promise, and its vote in that term.
    promised: BTreeMap<NodeId, (Term, Option<NodeId>)>,
    /// The terms of the initial entries.
    first_terms: BTreeSet<Term>,
    /// The first membership of the cluster, and those that were appended.
    pub(crate) memberships: BTreeMap<Position, Membership>,
    /// The number of entries that were committed when each read was requested.
    reads: BTreeMap<ReadId, usize>,
    reads_asked: u64,
    /// The members that lost a disk.
    pub(crate) lost_disks: BTreeSet<NodeId>,
}

impl History {
    /// A member starts with this disk.
    pub(crate) fn start(&mut self, id: NodeId, disk: &Restored) {
        let HardState { current_term, voted_for, .. } = disk.hard_state;
        self.promised.insert(id, (current_term, voted_for));
        self.first_terms.extend(disk.trail.runs().iter().map(|run| run.term));
        for entry in disk.trail.memberships() {
            let position = disk.trail.position_at(entry.index).expect("its entry is in the log");
            self.memberships.insert(position, entry.membership.clone());
        }
        let first = disk.trail.membership_at(Index(0));
        if !first.voters.is_empty() {
            self.memberships.insert(Position::ZERO, first.clone());
        }
    }

    pub(crate) fn first_membership(&self) -> Membership {
        self.memberships[&Position::ZERO].clone()
    }

    pub(crate) fn lose_disk(&mut self, id: NodeId) {
        self.lost_disks.insert(id);
        self.promised.remove(&id);
    }

    /// The ID of the next read. With [`Mutation::ReusesReadId`], the ID of an earlier read.
    pub(crate) fn next_read(&self, mutation: Option<Mutation>) -> ReadId {
        let is_reused = mutation == Some(Mutation::ReusesReadId);
        ReadId(if is_reused { 1 } else { self.reads_asked + 1 })
    }

    /// A client requests a read.
    pub(crate) fn ask_read(&mut self, read: ReadId) {
        self.reads_asked += 1;
        self.reads.insert(read, self.committed.len());
    }

    /// A read is served. It must include all entries that were committed when the client requested
    /// it.
    pub(crate) fn serve_read(&mut self, id: NodeId, read: ReadId, index: Index) -> Check {
        let committed = self.reads.remove(&read).unwrap_or_default();
        ensure!(
            index.0 as usize >= committed,
            ReadIsFresh,
            "S{id} serves a read at {index}, after {committed} entries were committed"
        );
        Ok(())
    }

    /// Memberships are appended to a log. All copies of an entry must contain the same membership.
    pub(crate) fn append(&mut self, entries: &[(Position, Membership)]) -> Check {
        for (position, membership) in entries {
            let known = self.memberships.entry(*position).or_insert_with(|| membership.clone());
            ensure!(known == membership, LogMatching, "there are two memberships at {position}");
        }
        Ok(())
    }

    /// The newest membership in a log.
    fn membership_of(&self, log: &LogTerms) -> Option<&Membership> {
        let own = positions(log).filter_map(|position| self.memberships.get(&position)).last();
        let covered = self.committed.iter().take(log.base().index.0 as usize);
        let mut below = covered.rev().filter_map(|(position, _)| self.memberships.get(position));
        own.or_else(|| below.next()).or_else(|| self.memberships.get(&Position::ZERO))
    }

    /// The newest committed membership.
    pub(crate) fn committed_membership(&self) -> Option<&Membership> {
        let mut committed = self.committed.iter().rev();
        let newest = committed.find_map(|(at, _)| self.memberships.get(at));
        newest.or_else(|| self.memberships.get(&Position::ZERO))
    }

    /// A member uses the newest membership in its log, committed or not, and a log contains at
    /// most one membership that is not committed.
    pub(crate) fn check_membership(&self, raft: &Raft) -> Check {
        let (log, id) = (raft.log_terms(), raft.id());
        if log.last() == Position::ZERO {
            return Ok(());
        }
        let is_new = raft.membership().voters.is_empty();
        ensure!(
            is_new || self.membership_of(log) == Some(raft.membership()),
            MembershipInForce,
            "S{id} uses another membership than the newest in its log"
        );
        let is_open = |position: &Position| {
            let committed = self.committed.get(position.index.0 as usize - 1);
            self.memberships.contains_key(position)
                && committed.map(|(committed, _)| committed) != Some(position)
        };
        let open = positions(log).filter(is_open).count();
        ensure!(
            open <= 1,
            OneMembershipOpen,
            "the log of S{id} holds {open} uncommitted memberships"
        );
        Ok(())
    }

    /// A member is elected.
    pub(crate) fn elect(&mut self, raft: &Raft) -> Check {
        let (term, id) = (raft.term(), raft.id());
        let other = self.leaders.insert(term, id);
        let others = other.map_or(0, |other| other.0);
        ensure!(other.is_none(), ElectionSafety, "S{others} and S{id} lead term {term}");
        ensure!(
            !raft.membership().is_witness(id),
            WitnessNeverLeads,
            "S{id}, a witness, leads term {term}"
        );
        // A leader creates the entries of its term, each once.
        let own = raft.last().term;
        ensure!(
            !self.first_terms.contains(&own),
            LogMatching,
            "two leaders create entries of {own}"
        );
        self.check_leader(raft)
    }

    /// A leader holds all entries that were committed in earlier terms.
    pub(crate) fn check_leader(&self, leader: &Raft) -> Check {
        for &(position, term) in &self.committed {
            ensure!(
                term >= leader.term() || holds(leader.log_terms(), position),
                LeaderCompleteness,
                "S{} leads term {} without entry {position}, which was committed in term {term}",
                leader.id(),
                leader.term()
            );
        }
        Ok(())
    }

    /// Records the entries that a member considers committed after a step.
    pub(crate) fn commit(&mut self, raft: &Raft) -> Check {
        let (id, base) = (raft.id(), raft.log_terms().base());
        if let Some(at) = base.index.0.checked_sub(1) {
            ensure!(
                self.committed.get(at as usize).is_some_and(|(known, _)| *known == base),
                SnapshotIsCommitted,
                "the snapshot of S{id} covers {base}, which is not committed"
            );
        }
        let commit_index = raft.commit_index();
        for position in positions(raft.log_terms()).take_while(|at| at.index <= commit_index) {
            match self.committed.get(position.index.0 as usize - 1) {
                Some(&(known, _)) => ensure!(
                    known == position,
                    StateMachineSafety,
                    "S{id} commits {position}, but {known} was committed"
                ),
                None => self.committed.push((position, raft.term())),
            }
        }
        Ok(())
    }

    /// Whether the history contains the leader of a term before `until`.
    pub(crate) fn remembers_leaders_before(&self, until: Term) -> bool {
        self.leaders.first_key_value().is_some_and(|(term, _)| *term < until)
    }

    /// Removes the leaders of terms in which no member can be elected any more.
    pub(crate) fn forget_leaders_before(&mut self, until: Term) {
        self.leaders = self.leaders.split_off(&until);
    }

    /// A member makes a promise. It may vote only once in a term.
    pub(crate) fn promise(&mut self, promise: &Promise) -> Check {
        let Promise { id, term, vote } = *promise;
        let (promised, voted_for) = self.promised.entry(id).or_default();
        if term > *promised {
            (*promised, *voted_for) = (term, vote);
        } else if term == *promised && vote.is_some() {
            ensure!(
                voted_for.is_none() || *voted_for == vote,
                OneVotePerTerm,
                "S{id} votes twice in term {term}"
            );
            *voted_for = vote;
        }
        Ok(())
    }

    /// A member restarts. Its promises must survive the restart.
    pub(crate) fn restart(&self, id: NodeId, restored: Term) -> Check {
        let (promised, _) = self.promised.get(&id).copied().unwrap_or_default();
        ensure!(
            restored >= promised,
            PromiseSurvivesCrash,
            "S{id} made a promise in term {promised} and restarts in term {restored}"
        );
        Ok(())
    }
}

/// The promise in a message: a vote, or only that its sender has reached a term.
#[derive(Clone, Debug)]
pub(crate) struct Promise {
    id: NodeId,
    term: Term,
    vote: Option<NodeId>,
}

impl Promise {
    /// The promise that `id` makes by sending `message`, if any.
    pub(crate) fn of(id: NodeId, to: NodeId, message: &Message) -> Option<Self> {
        let (term, vote) = match *message {
            Message::RequestVote { term, .. } => (term, Some(id)),
            Message::VoteReply { term, vote_granted: true } => (term, Some(to)),
            Message::AppendStored { term, .. } => (term, None),
            _ => return None,
        };
        Some(Self { id, term, vote })
    }

    /// The promise must be on disk, or a later term, which ends it.
    pub(crate) fn check_durable(&self, disk: &Restored) -> Result<(), Violation> {
        let HardState { current_term, voted_for, .. } = disk.hard_state;
        let is_kept = self.vote.is_none() || self.vote == voted_for;
        ensure!(
            current_term > self.term || current_term == self.term && is_kept,
            PromiseIsDurable,
            "{self:?} is not on disk when it is sent"
        );
        Ok(())
    }
}

/// Whether an entry is in a log, or covered by its snapshot.
pub(crate) fn holds(log: &LogTerms, position: Position) -> bool {
    position.index <= log.base().index || log.contains(position)
}

/// The entries of a log after its snapshot.
pub(crate) fn positions(log: &LogTerms) -> impl Iterator<Item = Position> + '_ {
    log.runs().iter().flat_map(|run| {
        (run.first.0..=run.last.0).map(|index| Position { term: run.term, index: Index(index) })
    })
}
