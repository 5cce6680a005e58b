//! A simple model of the content of a member's disk. After every restart, the recovered log is
//! compared with it.

use crate::property::{Breach, Property};
use driftless_node::log::{Record, Recovered};
use driftless_node::raft::{
    HardState, Index, LogTerms, Membership, NodeId, Position, Term, TermRange, Ticket,
};
use std::collections::VecDeque;

/// The expected content of a member's log.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExpectedLog {
    /// Acknowledged by the log: must survive anything but the loss of the disk.
    acknowledged: LogContent,
    /// The content without the last write: the expected content if the disk lost that write.
    without_last_write: LogContent,
    /// The records of the last write.
    last_write: Vec<RecordEffect>,
    /// Requested and not acknowledged yet: a prefix of these may survive.
    pending: VecDeque<(Ticket, RecordEffect)>,
    /// The content after all pending records.
    requested: LogContent,
}

#[derive(Clone, Debug, Default)]
struct LogContent {
    hard_state: HardState,
    /// Positions and terms, without payloads.
    log_terms: LogTerms,
}

/// The effect of a record, without its payloads.
#[derive(Clone, Debug)]
struct RecordEffect {
    hard_state: HardState,
    truncate_from: Option<Index>,
    snapshot: Option<Position>,
    runs: Vec<TermRange>,
}

impl RecordEffect {
    fn of(record: &Record) -> Self {
        let mut runs: Vec<TermRange> = Vec::new();
        for entry in &record.entries {
            let Position { term, index } = entry.position;
            match runs.last_mut() {
                Some(run) if run.term == term => run.last = index,
                _ => runs.push(TermRange { term, first: index, last: index }),
            }
        }
        Self {
            hard_state: record.hard_state,
            truncate_from: record.truncate_from,
            snapshot: record.snapshot.as_ref().map(|snapshot| snapshot.last),
            runs,
        }
    }
}

impl LogContent {
    fn apply(&mut self, change: &RecordEffect) {
        if let Some(from) = change.truncate_from {
            if from > self.log_terms.base().index {
                self.log_terms.truncate_from(from);
            } else {
                self.log_terms.reset(self.log_terms.base(), Membership::default());
            }
        }
        if let Some(last) = change.snapshot {
            self.compact(last);
        }
        for run in &change.runs {
            self.log_terms.append(*run);
        }
        self.hard_state = change.hard_state;
    }

    fn compact(&mut self, through: Position) {
        if self.log_terms.contains(through) {
            self.log_terms.compact(through);
        } else if through.index > self.log_terms.base().index {
            self.log_terms.reset(through, Membership::default());
        }
    }

    /// Whether `recovered` is the same, from the later of the two bases on.
    fn agrees(&self, recovered: &Recovered) -> bool {
        let (mine, theirs) = (&self.log_terms, &recovered.trail);
        let from = mine.base().index.max(theirs.base().index);
        let last = Index(u64::MAX);
        self.hard_state == recovered.hard_state
            && mine.last() == theirs.last()
            && mine.runs_between(from.next(), last) == theirs.runs_between(from.next(), last)
    }
}

impl ExpectedLog {
    /// The acknowledged log.
    pub(crate) fn log_terms(&self) -> &LogTerms {
        &self.acknowledged.log_terms
    }

    /// The last entry that a later write proves to be durable. Corruption after it looks like an
    /// incomplete write.
    pub(crate) fn proven_last(&self) -> Index {
        self.without_last_write.log_terms.last().index
    }

    /// The acknowledged term, vote and commit index.
    pub(crate) fn hard_state(&self) -> HardState {
        self.acknowledged.hard_state
    }

    /// Term, vote and commit index after all pending records.
    pub(crate) fn requested_hard_state(&self) -> HardState {
        self.requested.hard_state
    }

    /// The term of the entry at `index`, after all pending records.
    pub(crate) fn requested_term_at(&self, index: Index) -> Option<Term> {
        self.requested.log_terms.term_at(index)
    }

    /// Number of pending records.
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The last entry, after all pending records.
    pub(crate) fn requested_last(&self) -> Position {
        self.requested.log_terms.last()
    }

    /// The node requests a write.
    pub(crate) fn request_write(&mut self, ticket: Ticket, record: &Record) {
        let change = RecordEffect::of(record);
        self.requested.apply(&change);
        self.pending.push_back((ticket, change));
    }

    /// The log acknowledges `ticket` and all earlier tickets.
    pub(crate) fn acknowledge(&mut self, ticket: Ticket) {
        self.without_last_write = self.acknowledged.clone();
        self.last_write.clear();
        while self.pending.front().is_some_and(|(first, _)| *first <= ticket) {
            let (_, change) = self.pending.pop_front().expect("the queue is not empty");
            self.acknowledged.apply(&change);
            self.last_write.push(change);
        }
    }

    /// The log was changed while the member was stopped.
    pub(crate) fn written(&mut self, record: &Record) {
        self.acknowledged.apply(&RecordEffect::of(record));
        self.requested = self.acknowledged.clone();
    }

    /// The log deleted entries that a snapshot covers.
    pub(crate) fn compacted(&mut self, through: Position) {
        self.acknowledged.compact(through);
        self.requested.compact(through);
    }

    /// Whether only the last write is missing, or its later records. The member cannot tell that from
    /// an incomplete write.
    pub(crate) fn lacks_only_last_write(&self, recovered: &Recovered) -> bool {
        let mut held = self.without_last_write.clone();
        held.agrees(recovered)
            || self.last_write.iter().any(|change| {
                held.apply(change);
                held.agrees(recovered)
            })
    }

    /// Checks the log that a new process recovered: the acknowledged content, followed by a prefix
    /// of the pending records. Returns how many pending records survived, and how many did not.
    pub(crate) fn recover(
        &mut self,
        member: NodeId,
        recovered: &Recovered,
    ) -> Result<(usize, usize), Breach> {
        let pending = std::mem::take(&mut self.pending);
        let mut found = None;
        let mut held = self.acknowledged.clone();
        if held.agrees(recovered) {
            found = Some((0, held.clone()));
        }
        for (number, (_, change)) in pending.iter().enumerate() {
            held.apply(change);
            if held.agrees(recovered) {
                found = Some((number + 1, held.clone()));
            }
        }
        let recovered_as = LogContent {
            hard_state: recovered.hard_state,
            log_terms: found
                .as_ref()
                .map_or_else(|| recovered.trail.clone(), |(_, held)| held.log_terms.clone()),
        };
        self.requested = recovered_as.clone();
        let before = std::mem::replace(&mut self.acknowledged, recovered_as);
        match found {
            Some((survived, _)) => Ok((survived, pending.len() - survived)),
            None => Err(Breach::new(
                Property::DurableSurvives,
                format!(
                    "member {member} restarts in term {} with the log {}, but its disk had acknowledged term {} \
                     and the log {}; none of its {} later records explains that",
                    recovered.hard_state.current_term,
                    recovered.trail,
                    before.hard_state.current_term,
                    before.log_terms,
                    pending.len()
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_node::raft::GroupId;

    #[test]
    fn only_records_of_the_last_write_may_be_missing() {
        let hard_state = HardState::default();
        let mut expected = ExpectedLog::default();
        for index in 1..=6 {
            let runs = vec![TermRange::new(1, index, index)];
            let record = RecordEffect { hard_state, truncate_from: None, snapshot: None, runs };
            expected.pending.push_back((Ticket(index), record));
        }
        expected.acknowledge(Ticket(3));
        expected.acknowledge(Ticket(6));
        for last in 1..6 {
            let mut trail = LogTerms::default();
            trail.append(TermRange::new(1, 1, last));
            let (snapshot, membership, damaged) = Default::default();
            let recovered =
                Recovered { group: GroupId(1), hard_state, trail, snapshot, membership, damaged };
            assert_eq!(expected.lacks_only_last_write(&recovered), last >= 3, "{last}");
        }
    }
}
