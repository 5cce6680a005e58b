//! The choice of this member's state, when the states differ and no majority agrees. The operator makes it, unless the
//! other states contradict confirmed outcomes.

use crate::Node;
use crate::apply::answers::{data_voters, is_majority, void_digest};
use crate::apply::tally::ComparisonEntry;
use crate::comparison::dispute::have_all_answered;
use crate::port::{Action, Answer, RequestError, RequestToken};
use driftless_codec::EntryKind;
use driftless_raft::{Index, Moment, Time};

/// The requests to choose the state of this member.
#[derive(Debug, Default)]
pub(crate) struct Choices {
    /// Each request with its deadline.
    waiting: Vec<(RequestToken, Time)>,
    /// Until then, the choice waits for the digests of all connected voters. It replaces only the states whose digests
    /// precede it. But a voter may be unable to catch up before the choice.
    waits_until: Time,
    /// The last applied entry when the choice was first proposed, and when to propose it again.
    proposed: Option<(Index, Time)>,
    /// This member proposes no choice of its own before this time.
    own_again_at: Time,
}

impl Choices {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn add(&mut self, now: Time, token: RequestToken, deadline: Time) {
        if self.is_empty() {
            self.waits_until = now.after(deadline.since(now) / 2);
        }
        self.waiting.push((token, deadline));
    }

    /// Gives `answer` to the requests whose deadline is not after `until`.
    fn answer(&mut self, until: Time, answer: &Answer, actions: &mut Vec<Action>) {
        for (token, _) in self.waiting.extract_if(.., |(_, deadline)| *deadline <= until) {
            actions.push(Action::Answer { token, answer: answer.clone() });
        }
        if self.is_empty() {
            self.proposed = None;
        }
    }

    pub(crate) fn refuse(&mut self, error: RequestError, actions: &mut Vec<Action>) {
        self.answer(Time(u64::MAX), &Answer::Refused(error), actions);
    }
}

impl Node {
    /// Acts on a choice that has been applied, and proposes one that waits.
    pub(crate) fn advance_choices(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let me = self.raft.id();
        let choice = self.tally().last_choice.filter(|it| it.member == me);
        let chosen_at = choice.map(|it| it.entry);
        let accepted_at = choice.filter(|it| it.was_refuted).map(|it| it.entry);
        if self.comparer.verdict().replay_mismatch.is_some_and(|at| accepted_at > Some(at)) {
            self.comparer.accept_replay();
        }
        if self.choices.is_empty() {
            if moment.now >= self.choices.own_again_at && self.has_only_confirmed_state() {
                self.choices.own_again_at = self.submit_choice(moment, actions);
            }
            return;
        }

        if self.choices.proposed.is_some_and(|(after, _)| chosen_at > Some(after)) {
            self.choices.answer(Time(u64::MAX), &Answer::Changed, actions);
        } else if let Some(error) = self.refusal_of_choice() {
            self.choices.refuse(error, actions);
        } else {
            self.propose_choice(moment, actions);
            let error = if self.choices.proposed.is_some() {
                RequestError::TimedOut
            } else {
                RequestError::DigestsMissing
            };
            self.choices.answer(moment.now, &Answer::Refused(error), actions);
        }
    }

    /// Whether so many voters contradict a confirmed outcome that no majority remains, and all others have this state.
    fn has_only_confirmed_state(&self) -> bool {
        let (tally, me) = (self.tally(), self.raft.id());
        if !tally.is_undecided || !self.comparer.has_joined(tally.at) {
            return false;
        }
        let Some(own) = tally.digest_of(me).filter(|_| self.may_confirm()) else { return false };

        let members = self.applier.members().membership();
        let mut others = 0;
        for &id in data_voters(members) {
            match tally.digest_of(id) {
                Some(digest) if digest == void_digest(id) && self.outcomes.is_refuted(id) => {}
                Some(digest) if digest != own => return false,
                _ => others += 1,
            }
        }
        own != void_digest(me) && members.is_voter(me) && !is_majority(others, members)
    }

    fn refusal_of_choice(&self) -> Option<RequestError> {
        let tally = self.tally();
        let is_disputed = tally.is_undecided || !tally.differing.is_empty();
        let has_majority = tally.majority(self.applier.members().membership()).is_some();
        if !self.comparer.knows_dispute() {
            // The member is still replaying its log.
            None
        } else if self.differs(self.raft.id()) {
            Some(RequestError::Corrupt)
        } else if self.comparer.verdict().replay_mismatch.is_some() {
            None
        } else {
            (!is_disputed || has_majority).then_some(RequestError::NothingToChoose)
        }
    }

    fn propose_choice(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let (tally, member) = (self.tally(), self.raft.id());
        if !self.comparer.has_joined(tally.at)
            || !tally.has_digest_of(member)
            || moment.now < self.choices.waits_until
                && !have_all_answered(tally, &self.connected_voters())
            || self.choices.proposed.is_some_and(|(_, again_at)| moment.now < again_at)
        {
            return;
        }

        let after = self.choices.proposed.map_or(self.applier.applied().index, |(after, _)| after);
        self.choices.proposed = Some((after, self.submit_choice(moment, actions)));
    }

    /// Returns when to repeat the entry, which may be lost.
    fn submit_choice(&mut self, moment: Moment, actions: &mut Vec<Action>) -> Time {
        let entry = ComparisonEntry::Choice { at: self.tally().at, member: self.raft.id() };
        self.propose_own(moment, EntryKind::Noop, &[entry.encode()], actions);
        moment.now.after(self.options.raft.election_timeout_us)
    }
}
