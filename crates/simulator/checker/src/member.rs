//! A member, its disk and the writes in flight to it.

use crate::rules::Rules;
use crate::situations::{INSTALLED, TRUNCATED};
use crate::violation::{Violation, ensure};
use driftless_raft::{
    HardState, Index, NodeId, Persist, Position, Raft, Restored, Role, Round, Source, Term, Ticket,
};
use std::collections::{BTreeMap, VecDeque};

/// A member and its disk.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Member {
    pub(crate) raft: Raft,
    pub(crate) disk: Restored,
    /// Records in flight, oldest first.
    pub(crate) writes: VecDeque<Persist>,
    /// The last entry that its durable snapshot covers.
    pub(crate) snapshot_stored: Position,
    /// The last entry that is covered by the snapshot that it is writing.
    pub(crate) snapshot_begun: Option<Position>,
    /// The permissions to send entries that it has not used yet, by receiver.
    pub(crate) permits: BTreeMap<NodeId, Vec<Permit>>,
    /// With `late_applies`: the last applied entry, and the last entry that it may apply.
    pub(crate) applied: Index,
    pub(crate) to_apply: Index,
    /// Whether it may still crash within the bounds.
    pub(crate) may_crash: bool,
}

/// A permission to send entries: [`Effect::SendEntries`](driftless_raft::Effect::SendEntries).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Permit {
    pub(crate) term: Term,
    pub(crate) prev: Position,
    pub(crate) leader_commit: Index,
    pub(crate) round: Round,
}

impl Member {
    pub(crate) fn new(raft: Raft, disk: Restored) -> Self {
        let snapshot_stored = disk.trail.base();
        Self {
            raft,
            disk,
            writes: VecDeque::new(),
            snapshot_stored,
            snapshot_begun: None,
            permits: BTreeMap::new(),
            applied: snapshot_stored.index,
            to_apply: snapshot_stored.index,
            may_crash: true,
        }
    }

    /// Clears the state that only a restart would read. Members that differ only in this state
    /// become equal.
    pub(crate) fn rule_out_crashes(&mut self) {
        self.may_crash = false;
        self.disk.hard_state.commit_index = Index(0);
        for persist in &mut self.writes {
            persist.hard_state.commit_index = Index(0);
        }
    }

    /// Removes differences that have no effect. Members that behave alike from now on become equal.
    pub(crate) fn normalize(&mut self, rules: &Rules) {
        self.raft.rebase(rules.now());
        let in_flight = self.raft.normalize(rules.keeps_delivered);
        // There are more writes only where a mutation reported some as durable too early.
        let reported = self.writes.len() - in_flight;
        for (at, persist) in self.writes.iter_mut().enumerate() {
            persist.ticket = Ticket((at + 1).saturating_sub(reported) as u64);
        }
        if !self.may_crash {
            self.rule_out_crashes();
        }
    }

    /// The earliest term in which this member may still be elected: the term in which it is a
    /// candidate, or the first that it can campaign in after a crash.
    pub(crate) fn electable_from(&self) -> Term {
        let next = self.disk.hard_state.current_term.next();
        if self.raft.role() == Role::Candidate { self.raft.term().min(next) } else { next }
    }

    /// The last applied entry, if it is still in the log.
    pub(crate) fn applied(&self, rules: &Rules) -> Option<Position> {
        let applied = if rules.late_applies { self.applied } else { self.raft.last_applied() };
        self.raft.log_terms().position_at(applied)
    }

    /// The last applied entry after the next [`Action::Apply`](crate::Action::Apply).
    pub(crate) fn next_applied(&self) -> Index {
        self.applied.next().max(self.raft.log_terms().base().index)
    }

    /// Makes the oldest write durable, without notifying the algorithm.
    pub(crate) fn write_oldest(
        &mut self,
        rules: &Rules,
        coverage: &mut Vec<&'static str>,
    ) -> Result<Ticket, Violation> {
        let persist = self.writes.pop_front().expect("a write is in flight");
        let Restored { hard_state, trail: log_terms, .. } = &mut self.disk;
        rules.enforce(never_goes_back(*hard_state, persist.hard_state))?;
        *hard_state = persist.hard_state;
        if persist.truncate_from.is_some() {
            coverage.push(TRUNCATED);
        }
        match (persist.source, persist.truncate_from) {
            (Source::Snapshot { last, membership }, cut) => {
                coverage.push(INSTALLED);
                if cut.is_none() && log_terms.contains(last) {
                    log_terms.compact(last);
                } else {
                    log_terms.reset(last, *membership);
                }
            }
            (_, Some(from)) => log_terms.truncate_from(from),
            (_, None) => {}
        }
        for &run in &persist.runs {
            log_terms.append(run);
        }
        for entry in persist.memberships {
            log_terms.append_membership(entry);
        }
        Ok(persist.ticket)
    }
}

/// Term and commit index on disk never decrease, and the vote never changes within a term.
fn never_goes_back(before: HardState, after: HardState) -> Result<(), Violation> {
    let same_term = before.current_term == after.current_term;
    let votes_again = before.voted_for.is_some() && before.voted_for != after.voted_for;
    ensure!(
        before.current_term <= after.current_term
            && before.commit_index <= after.commit_index
            && !(same_term && votes_again),
        HardStateMonotonic,
        "{before:?} is followed by {after:?}"
    );
    Ok(())
}
