//! The invariants that are checked after every step, and the global state that they need: the
//! history of all members, which no single member has.
//!
//! They are the five safety properties of the Raft paper (Figure 3) and those that a durable
//! implementation adds. Each check covers only what the step may have changed, so that
//! simulations of a hundred thousand steps stay fast.

pub(crate) mod expected_log;
pub(crate) mod hosted;
mod memberships;

use crate::describe::list;
use crate::invariants::expected_log::ExpectedLog;
use crate::invariants::memberships::Memberships;
use crate::property::{Breach, Check, Property, ensure};
use crate::random::{Digest, hash_bytes};
use crate::scenario::zone;
use driftless_node::codec::{Entry, EntryKind};
use driftless_node::log::Record;
use driftless_node::raft::{Index, LogTerms, Membership, NodeId, Position, Raft, Role, Term};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a process after its last step.
#[derive(Clone, Copy, Debug)]
struct NodeState {
    role: Role,
    term: Term,
    last: Position,
    commit: Index,
    membership_at: Index,
}

/// A committed entry.
#[derive(Clone, Copy, Debug)]
struct Committed {
    term: Term,
    /// A term in which it was known to be committed; not lower than the term in which it was
    /// committed.
    known_in: Term,
    /// Its request was committed before, so this entry must not be applied.
    is_repeated: bool,
}

/// The content of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Content {
    hash: u64,
    /// Identifies the client request of a command; retries have the same.
    request: Option<u64>,
}

impl Content {
    fn of(entry: &Entry) -> Self {
        let mut digest = Digest::default();
        digest.word(entry.kind as u64);
        digest.bytes(&entry.payload);
        // The node's envelope begins with the session and the sequence number.
        let request = match entry.kind {
            EntryKind::Command => entry.payload.get(..16).map(hash_bytes),
            _ => None,
        };
        Self { hash: digest.value(), request }
    }
}

/// The global state, and the checks.
#[derive(Debug, Default)]
pub(crate) struct InvariantChecker {
    /// As in [`Scenario`](crate::Scenario).
    zones: u64,
    last_states: BTreeMap<NodeId, NodeState>,
    leaders: BTreeMap<Term, NodeId>,
    memberships: Memberships,
    /// Index of the newest committed membership.
    membership_at: Index,
    /// Number of times that a log truncated its current membership.
    pub(crate) truncated_memberships: u64,
    /// The first index of each term, and the term of the entry before it.
    term_starts: BTreeMap<Term, (Index, Term)>,
    /// The content of each entry.
    contents: BTreeMap<Position, Content>,
    committed: Vec<Committed>,
    /// The committed requests.
    requests: BTreeSet<u64>,
    /// The hashes of the commands that the machines applied, in order.
    applied: Vec<u64>,
    /// Number of commands applied up to an index.
    applied_through: BTreeMap<Index, usize>,
    /// How often each command was requested, and (`executed`) applied.
    requested: BTreeMap<u64, u32>,
    executed: BTreeMap<u64, u32>,
}

impl InvariantChecker {
    pub(crate) fn new(zones: u64) -> Self {
        Self { zones, ..Self::default() }
    }

    /// The highest commit index that any member has known.
    pub(crate) fn commit_index(&self) -> Index {
        Index(self.committed.len() as u64)
    }

    /// The hashes of all commands that any member has applied, in order.
    pub(crate) fn applied_commands(&self) -> &[u64] {
        &self.applied
    }

    /// Whether a leader was seen in `term`.
    pub(crate) fn had_leader(&self, term: Term) -> bool {
        self.leaders.contains_key(&term)
    }

    /// Whether a leader was seen in a later term.
    pub(crate) fn had_leader_after(&self, term: Term) -> bool {
        self.leaders.keys().any(|known| *known > term)
    }

    /// Number of committed entries in a range that repeat an earlier request.
    pub(crate) fn repeated_between(&self, after: Index, through: Index) -> usize {
        let range = self.committed.get(after.0 as usize..through.0 as usize).unwrap_or_default();
        range.iter().filter(|entry| entry.is_repeated).count()
    }

    pub(crate) fn is_committed(&self, position: Position) -> bool {
        let committed = self.committed.get(position.index.previous().0 as usize);
        committed.is_some_and(|committed| committed.term == position.term)
    }

    /// Whether the log contains all committed entries.
    pub(crate) fn holds_all_committed(&self, log_terms: &LogTerms) -> bool {
        let commit = self.commit_index();
        let newest = self.committed.last().map(|last| Position { term: last.term, index: commit });
        newest.is_none_or(|newest| log_terms.base().index >= commit || log_terms.contains(newest))
    }

    /// The newest committed membership.
    pub(crate) fn membership(&self, initial: &Membership) -> Membership {
        let committed =
            self.memberships.committed(self.commit_index(), |position| self.is_committed(position));
        committed.map_or(initial, |(_, membership)| membership).clone()
    }

    /// The index of the newest committed membership.
    pub(crate) fn membership_index(&self) -> Index {
        self.membership_at
    }

    /// The newest committed membership, and all that may still be committed.
    pub(crate) fn memberships_possible(
        &self,
        initial: &Membership,
    ) -> impl Iterator<Item = Membership> {
        let uncommitted = self.memberships.uncommitted(self.commit_index()).cloned();
        [self.membership(initial)].into_iter().chain(uncommitted)
    }

    /// The membership that was committed since the last call, if any.
    pub(crate) fn newly_committed(&mut self) -> Option<Membership> {
        let is_committed = |position: Position| self.is_committed(position);
        let (at, membership) = self.memberships.committed(self.commit_index(), is_committed)?;
        let is_new = at > self.membership_at;
        let membership = is_new.then(|| membership.clone());
        self.membership_at = at;
        membership
    }

    /// Records the recovered state of a new process.
    pub(crate) fn process_started(&mut self, member: NodeId, raft: &Raft) {
        let commit = raft.log_terms().base().index;
        self.last_states.insert(
            member,
            NodeState {
                role: raft.role(),
                term: raft.term(),
                last: raft.last(),
                commit,
                membership_at: raft.log_terms().membership_index(),
            },
        );
    }

    /// A client requests `command`.
    pub(crate) fn command_requested(&mut self, command: &[u8]) {
        *self.requested.entry(hash_bytes(command)).or_default() += 1;
    }

    /// Checks a record that a member is about to write to its log.
    pub(crate) fn check_record(
        &mut self,
        member: NodeId,
        before: &ExpectedLog,
        record: &Record,
    ) -> Check {
        let (old, new) = (before.requested_hard_state(), record.hard_state);
        ensure!(
            new.current_term >= old.current_term,
            HardStateMonotonic,
            "member {member} decreases its term from {} to {}",
            old.current_term,
            new.current_term
        );
        let same_term = new.current_term == old.current_term;
        ensure!(
            !same_term || old.voted_for.is_none() || old.voted_for == new.voted_for,
            HardStateMonotonic,
            "member {member} changes its vote in term {} from {} to {}",
            new.current_term,
            list(old.voted_for),
            list(new.voted_for)
        );
        ensure!(
            new.commit_index >= old.commit_index,
            HardStateMonotonic,
            "member {member} decreases its commit index from {} to {}",
            old.commit_index,
            new.commit_index
        );
        // Entries that a snapshot covers are replaced, not lost.
        let covered = record.snapshot.as_ref().map_or(Index(0), |snapshot| snapshot.last.index);
        if let Some(from) = record.truncate_from.map(|from| from.max(covered.next()))
            && let Some(committed) = self.committed.get(from.previous().0 as usize)
            && new.current_term > committed.known_in
        {
            let held = before.requested_term_at(from);
            ensure!(
                held != Some(committed.term),
                LeaderCompleteness,
                "member {member} truncates the committed entry {from}^{}",
                committed.term
            );
        }
        // A witness stores the positions of entries without their payloads.
        for entry in record.entries.iter().filter(|entry| entry.kind != EntryKind::Placeholder) {
            let content = Content::of(entry);
            let known = *self.contents.entry(entry.position).or_insert(content);
            ensure!(
                known == content,
                LogMatching,
                "member {member} stores a different payload at {} than other members",
                entry.position
            );
        }
        Ok(())
    }

    /// Checks a step of `member`. `copies` returns the durable logs of a member that count,
    /// `has_data` whether a member's log is not empty. Returns whether a leader was elected.
    pub(crate) fn check_step<'a>(
        &mut self,
        member: NodeId,
        raft: &Raft,
        initial: &Membership,
        copies: impl Fn(NodeId) -> Vec<&'a LogTerms>,
        has_data: impl Fn(NodeId) -> bool,
    ) -> Result<bool, Breach> {
        let now = NodeState {
            role: raft.role(),
            term: raft.term(),
            last: raft.last(),
            commit: raft.commit_index(),
            membership_at: raft.log_terms().membership_index(),
        };
        let Some(before) = self.last_states.insert(member, now) else { return Ok(false) };
        ensure!(
            now.term >= before.term,
            HardStateMonotonic,
            "member {member} decreased its term from {} to {}",
            before.term,
            now.term
        );
        ensure!(
            now.commit >= before.commit,
            HardStateMonotonic,
            "member {member} decreased its commit index from {} to {}",
            before.commit,
            now.commit
        );
        let mut elected = false;
        if now.role == Role::Leader {
            elected = self.check_leader(member, raft)?;
            ensure!(
                elected || now.term != before.term || raft.log_terms().contains(before.last),
                LeaderAppendOnly,
                "leader {member} of term {} no longer holds {}",
                now.term,
                before.last
            );
        }
        if now.last != before.last {
            self.check_log_matching(member, raft.log_terms())?;
        }
        if now.commit > before.commit {
            self.check_commit(member, raft, before.commit, before.last.index, copies, has_data)?;
        }
        self.truncated_memberships += u64::from(now.membership_at < before.membership_at);
        if now.last != before.last {
            self.check_open_memberships(member, raft.log_terms())?;
            self.memberships.record(member, raft.log_terms())?;
            self.memberships.check_in_force(member, raft.log_terms(), initial, |position| {
                self.is_committed(position)
            })?;
        }
        Ok(elected)
    }

    fn check_leader(&mut self, member: NodeId, raft: &Raft) -> Result<bool, Breach> {
        let term = raft.term();
        if let Some(leader) = self.leaders.get(&term) {
            ensure!(
                *leader == member,
                ElectionSafety,
                "members {leader} and {member} both lead in term {term}"
            );
            return Ok(false);
        }
        self.leaders.insert(term, member);
        let log_terms = raft.log_terms();
        for (committed, index) in
            self.committed.iter().zip(1..).skip(log_terms.base().index.0 as usize)
        {
            if committed.known_in >= term {
                break;
            }
            let held = log_terms.term_at(Index(index));
            ensure!(
                held == Some(committed.term),
                LeaderCompleteness,
                "leader {member} of term {term} lacks the committed entry {index}^{}",
                committed.term
            );
        }
        Ok(true)
    }

    fn check_log_matching(&mut self, member: NodeId, log_terms: &LogTerms) -> Check {
        let mut before = log_terms.base();
        for run in log_terms.runs() {
            // If the log begins inside this term, the first index of the term is unknown.
            if before.term != run.term {
                let start = (run.first, before.term);
                let known = *self.term_starts.entry(run.term).or_insert(start);
                ensure!(
                    known == start,
                    LogMatching,
                    "in the log of member {member} term {} begins at {} after term {}, in other \
                     logs at {} after term {}",
                    run.term,
                    start.0,
                    start.1,
                    known.0,
                    known.1
                );
            }
            before = Position { term: run.term, index: run.last };
        }
        Ok(())
    }

    /// At most one membership may be uncommitted; otherwise the majorities of the old and the
    /// new one need not overlap.
    fn check_open_memberships(&self, member: NodeId, log_terms: &LogTerms) -> Check {
        let first = self.commit_index().next();
        let open = log_terms.memberships_between(first, log_terms.last().index).len();
        // With zones, an entry that a quorum holds may still wait for a second zone.
        ensure!(
            open <= 1 || self.zones > 1,
            OneMembershipOpen,
            "the log of member {member} holds {open} memberships after the last committed entry, \
             {}",
            self.commit_index()
        );
        Ok(())
    }

    /// `member` holds a lease in `term`: no leader may have been elected in a later term.
    pub(crate) fn check_lease(&self, member: NodeId, term: Term) -> Check {
        let later = self.leaders.range(term.next()..).next();
        ensure!(
            later.is_none(),
            OneLease,
            "member {member} holds a lease in term {term}, but term {} has a leader",
            list(later.map(|(term, _)| term))
        );
        Ok(())
    }

    fn check_commit<'a>(
        &mut self,
        member: NodeId,
        raft: &Raft,
        after: Index,
        last_before: Index,
        copies: impl Fn(NodeId) -> Vec<&'a LogTerms>,
        has_data: impl Fn(NodeId) -> bool,
    ) -> Check {
        let (log_terms, term, commit) = (raft.log_terms(), raft.term(), raft.commit_index());
        let known = self.committed.len() as u64;
        for index in after.0 + 1..=commit.0 {
            let Some(held) = log_terms.term_at(Index(index)) else {
                ensure!(
                    index <= log_terms.base().index.0,
                    StateMachineSafety,
                    "member {member} commits {index}, which it does not hold"
                );
                continue;
            };
            if let Some(committed) = self.committed.get(index as usize - 1) {
                ensure!(
                    committed.term == held,
                    StateMachineSafety,
                    "member {member} commits {index}^{held}, another member committed {index}^{}",
                    committed.term
                );
                continue;
            }
            ensure!(
                index as usize == self.committed.len() + 1,
                StateMachineSafety,
                "member {member} commits {index}, but no member committed the entry before it"
            );
            let position = Position { term: held, index: Index(index) };
            let request = self.contents.get(&position).and_then(|content| content.request);
            let is_repeated = request.is_some_and(|request| !self.requests.insert(request));
            self.committed.push(Committed { term: held, known_in: term, is_repeated });
        }
        if commit.0 > known {
            let position =
                Position { term: self.committed[commit.0 as usize - 1].term, index: commit };
            let holds = |log_terms: &LogTerms| {
                log_terms.base().index >= commit || log_terms.contains(position)
            };
            // The current membership is the newest membership in the log, committed or not. Entries
            // appended in this step are excluded: the commit may have come before them.
            let membership = log_terms.membership_at(last_before.max(log_terms.base().index));
            let now = raft.membership();
            let stores = |id| copies(id).iter().any(|log_terms| holds(log_terms));
            ensure!(
                membership.is_quorum(stores) || now.is_quorum(stores),
                CommittedIsDurable,
                "member {member} commits {position}, which is durable only on {} of {membership}",
                list(membership.iter().filter(|id| stores(*id)))
            );
            // In two zones, or in one if all voters that store data are in it.
            let zones = |membership: &Membership, counts: &dyn Fn(NodeId) -> bool| {
                let data_voters = membership.voters.difference(&membership.witnesses);
                let zones = data_voters.filter(|&&id| counts(id)).map(|&id| zone(id, self.zones));
                zones.collect::<BTreeSet<_>>().len()
            };
            let is_spread =
                |membership| zones(membership, &stores) >= zones(membership, &has_data).min(2);
            ensure!(
                is_spread(membership) || is_spread(now),
                CommittedIsDurable,
                "member {member} commits {position}, which is durable in one zone only"
            );
        }
        Ok(())
    }

    /// Checks that `member` may apply entries up to `through`.
    pub(crate) fn check_apply(
        &self,
        member: NodeId,
        raft: &Raft,
        durable: &LogTerms,
        through: Position,
    ) -> Check {
        ensure!(
            through.index <= raft.commit_index(),
            AppliedIsDurable,
            "member {member} applies {through}, but knows commit index {}",
            raft.commit_index()
        );
        ensure!(
            durable.base().index >= through.index || durable.contains(through),
            AppliedIsDurable,
            "member {member} applies {through}, but its log is durable only through {}",
            durable.last()
        );
        let committed = self.committed.get(through.index.previous().0 as usize);
        ensure!(
            committed.is_some_and(|committed| committed.term == through.term),
            StateMachineSafety,
            "member {member} applies {through}, which is not the committed entry"
        );
        Ok(())
    }

    /// Checks the commands that the machine of `member` applied after `count` earlier commands.
    pub(crate) fn check_applied(
        &mut self,
        member: NodeId,
        mut count: usize,
        commands: &[u64],
        through: Option<Index>,
    ) -> Result<usize, Breach> {
        for &command in commands {
            if let Some(known) = self.applied.get(count) {
                ensure!(
                    *known == command,
                    StateMachineSafety,
                    "command {count} of member {member} differs from the one that other members \
                     applied"
                );
            } else {
                self.applied.push(command);
                let executed = self.executed.entry(command).or_default();
                *executed += 1;
                let requested = self.requested.get(&command).copied().unwrap_or(0);
                ensure!(
                    *executed <= requested,
                    AppliedAtMostOnce,
                    "a command that was requested {requested} times was applied {executed} times"
                );
            }
            count += 1;
        }
        let Some(through) = through else { return Ok(count) };
        let known = *self.applied_through.entry(through).or_insert(count);
        ensure!(
            known == count,
            StateMachineSafety,
            "member {member} applied {count} commands through {through}, other members {known}"
        );
        Ok(count)
    }

    /// The machine of `member` restored the snapshot at `index`. Returns the number of
    /// commands that the snapshot includes.
    pub(crate) fn check_restored(&self, member: NodeId, index: Index) -> Result<usize, Breach> {
        match self.applied_through.get(&index) {
            Some(count) => Ok(*count),
            None => Err(Breach::new(
                Property::StateMachineSafety,
                format!(
                    "member {member} restored a snapshot at {index}, an index that no member has \
                     applied"
                ),
            )),
        }
    }

    /// Checks that a command that is acknowledged at `position` is committed there.
    pub(crate) fn check_acknowledged(&self, member: NodeId, position: Position) -> Check {
        let committed = self.committed.get(position.index.previous().0 as usize);
        ensure!(
            committed.is_some_and(|committed| committed.term == position.term),
            StateMachineSafety,
            "member {member} acknowledges {position}, which is not the committed entry"
        );
        Ok(())
    }
}
