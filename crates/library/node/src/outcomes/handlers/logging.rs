//! The leader's entries about the outcomes. A *record* has the hash of a majority. A *restart* lets the members agree again
//! after their hashes have parted, although no state needs a repair.

use crate::Node;
use crate::apply::answers::data_voters;
use crate::apply::history::{OutcomeEntry, Restart};
use crate::outcomes::ledger::Difference;
use crate::port::Action;
use driftless_codec::EntryKind;
use driftless_raft::{Moment, NodeId, Role, Term, Time};

/// A record joins a proposal of commands when its oldest outcome has been confirmed for this long.
const JOINS_AFTER_US: u64 = 1_000_000;
/// At this age, it is worth a proposal of its own. A restart is repeated after this time too.
const DUE_AFTER_US: u64 = 2_000_000;
/// The other voters get this long to decide a difference.
const UNDECIDED_AFTER_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(in crate::outcomes) struct LogTimers {
    /// Since when a confirmed hash waits for its record.
    unrecorded_since: Option<Time>,
    /// The term of the last record that this member has proposed.
    recorded_in: Term,
    /// The last restart may be on its way until then.
    restart_at: Time,
}

impl Node {
    /// As leader: appends the entries that are due. Returns when the next one may be.
    pub(super) fn log_outcomes(
        &mut self,
        moment: Moment,
        actions: &mut Vec<Action>,
    ) -> Option<Time> {
        let now = moment.now;
        if self.raft.role() != Role::Leader
            || !self.may_confirm()
            || self.lifecycle.is_stopping()
            || self.storage.space.is_low()
        {
            self.outcomes.log_timers.unrecorded_since = None;
            return None;
        }

        let (restart, restart_at) = match self.plan_restart(now) {
            Some((restart, at)) if at <= now => (restart, None),
            later => (None, later.map(|(_, at)| at)),
        };
        let record = self.take_record(now, restart.is_some());
        if restart.is_some() {
            self.outcomes.log_timers.restart_at = now.after(DUE_AFTER_US);
        }
        for entry in record.into_iter().chain(restart.map(OutcomeEntry::Restart)) {
            self.propose_own(moment, EntryKind::Noop, &[entry.encode()], actions);
        }

        let unrecorded_since = self.outcomes.log_timers.unrecorded_since;
        unrecorded_since.map(|since| since.after(DUE_AFTER_US)).into_iter().chain(restart_at).min()
    }

    fn take_record(&mut self, now: Time, is_forced: bool) -> Option<OutcomeEntry> {
        let LogTimers { unrecorded_since: since, recorded_in, .. } = &mut self.outcomes.log_timers;
        let recorded_at = self.applier.history().recorded_at;
        let Some(hash) = self.outcomes.ledger.confirmed().filter(|it| it.at > recorded_at) else {
            *since = None;
            return None;
        };

        let has_proposal =
            self.requests.proposals.is_waiting() || !self.requests.forwarded.is_empty();
        let age_us = if has_proposal { JOINS_AFTER_US } else { DUE_AFTER_US };
        // Leaders that last less than that would otherwise record nothing.
        let is_first_of_term = std::mem::replace(recorded_in, self.raft.term()) != self.raft.term();
        if now.since(*since.get_or_insert(now)) < age_us && !is_forced && !is_first_of_term {
            return None;
        }
        *since = Some(now);
        Some(OutcomeEntry::Record(hash))
    }

    /// When to decide on a restart, and the decision if that time has come.
    fn plan_restart(&mut self, now: Time) -> Option<(Option<Restart>, Time)> {
        let earliest = self.outcomes.log_timers.restart_at;
        let Some(difference) = self.open_difference(now) else {
            let lacks_replies = self.outcomes.ledger.lacks_replies(|id| self.peers.reaches(id));
            let restart = Restart { of_changes: false, discards: false };
            return lacks_replies.then_some((Some(restart), earliest));
        };

        let undecided_at = difference.since.unwrap_or(now).after(UNDECIDED_AFTER_US).max(earliest);
        let restart = if undecided_at <= now { self.resolve(difference) } else { None };
        Some((restart, undecided_at))
    }

    /// The difference to a voter that no majority has decided. One that concerns only replies is easier to resolve.
    fn open_difference(&mut self, now: Time) -> Option<Difference> {
        let is_connected = |id: &&NodeId| self.peers.reaches(**id);
        let voters = data_voters(self.applier.members().membership()).filter(is_connected);
        let differences = voters.filter_map(|id| {
            let difference = self.outcomes.ledger.difference(*id)?;
            difference.since.get_or_insert(now);
            Some(*difference)
        });
        differences.min_by_key(|difference| (difference.is_in_changes, difference.at))
    }

    /// The hashes may begin again once the states are known to be equal. Otherwise, a comparison decides.
    fn resolve(&mut self, difference: Difference) -> Option<Restart> {
        let discards = self.outcomes.delays_replies();
        let (tally, members) = (self.tally(), self.applier.members().membership());
        if tally.at > difference.at && tally.confirms(self.raft.id(), members) {
            return Some(Restart { of_changes: true, discards });
        }

        let has_equal_state = self.outcomes.hashes_changes && !difference.is_in_changes;
        if self.has_agreed_versions() {
            self.comparer.doubt(difference.at, discards && !has_equal_state);
        }
        has_equal_state.then_some(Restart { of_changes: false, discards })
    }
}
