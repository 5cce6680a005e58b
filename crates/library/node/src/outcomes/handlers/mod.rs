//! The steps of confirming outcomes that depend on the rest of the node. `outcomes/mod.rs` explains them.

pub(super) mod copies;
pub(super) mod logging;

use crate::Node;
use crate::apply::history::{Contradiction, OutcomeEntry};
use crate::outcomes::Confirmation;
use crate::outcomes::announcer::Need;
use crate::outcomes::held::{HeldReply, HeldState};
use crate::outcomes::ledger::Counted;
use crate::port::{Action, Answer, Report, RequestError};
use crate::requests::proposals::Caller;
use bytes::Bytes;
use driftless_codec::{Outcomes, PeerFrame, Version};
use driftless_machine::internal::{OutcomeDigest, UnconfirmedState};
use driftless_raft::{Index, Moment, NodeId, Position, Time};

impl Node {
    /// Decides whether replies wait, by the members and the versions as of the applied entries.
    pub(crate) fn note_confirmation(&mut self) {
        let members = self.applier.members().membership();
        let confirmation = if !self.outcomes.is_chosen || !self.comparer.is_enabled() {
            Confirmation::NotChosen
        } else if members.voters.iter().any(|id| members.is_witness(*id)) {
            Confirmation::Witness
        } else if members.voters.len() == 1 {
            Confirmation::SingleMember
        } else if self.agreed_versions().protocol < Version::RELEASE_0_3 {
            Confirmation::OldProtocol
        } else {
            Confirmation::ByMajority
        };
        self.outcomes.confirmation = confirmation;
        self.comparer.set_confirmation(confirmation);
    }

    /// The state has come from the disk or from a snapshot.
    pub(crate) fn outcomes_replaced(
        &mut self,
        state: Option<Box<dyn UnconfirmedState>>,
        actions: &mut Vec<Action>,
    ) {
        self.outcomes.held.discard(actions);
        self.hold_state(state);

        if self.applier.members().is_copy(self.raft.id()) {
            let history = self.applier.history_mut();
            history.copied_at = history.hash.at;
        }
        let history = self.applier.history();
        self.outcomes.ledger.begin(history.hash);
        if let Some(Contradiction { at, .. }) = history.contradiction {
            self.refute_state(at, actions);
        }
    }

    /// The state machine has computed these outcomes in the current batch.
    pub(crate) fn add_outcomes(&mut self, digests: &[OutcomeDigest]) {
        if !self.outcomes.ledger.is_empty() {
            // The batch may have mixed two programs.
            self.outcomes.ledger.add(self.applier.history().hash);
        }
        if digests.is_empty() || !self.applier.hashes_outcomes() {
            return;
        }
        self.comparer.has_reply_digests = !self.outcomes.hashes_changes;

        let entries = self.applier.batch_entries();
        let history = self.applier.history_mut();
        for digest in digests {
            history.add(entries.of(digest.command), digest);
            self.outcomes.ledger.add(history.hash);
        }
    }

    /// A batch begins with `entry`.
    pub(crate) fn on_outcome_entry(&mut self, entry: OutcomeEntry, actions: &mut Vec<Action>) {
        match entry {
            OutcomeEntry::Record(hash) => {
                let chosen_at = self.applier.history().chosen_at;
                if let Some(at) = self.outcomes.ledger.check(hash, chosen_at) {
                    self.contradict(at, actions);
                }
            }
            OutcomeEntry::Restart(restart) => {
                if restart.discards {
                    self.release_confirmed(actions);
                    self.outcomes.held.discard(actions);
                    if self.requests.proposals.session().is_some() {
                        let at = self.applier.history().hash.at;
                        actions.push(Action::Report(Report::OutcomesDiscarded { at }));
                    }
                }
                self.outcomes.ledger.begin(self.applier.history().hash);
            }
        }
    }

    /// Answers a command of this member that was applied, now or once its outcome is confirmed.
    pub(crate) fn answer_when_confirmed(
        &mut self,
        caller: Caller,
        position: Position,
        reply: Bytes,
        actions: &mut Vec<Action>,
    ) {
        if self.outcomes.delays_replies() {
            // A repeated request has no outcome of its own, but it shows an earlier one.
            let needs = position.index.min(self.applier.history().hash.at);
            return self.outcomes.held.add_reply(HeldReply { needs, caller, position, reply });
        }
        let answer = if self.refusal_of_state().is_some() {
            Answer::Refused(RequestError::ReplyLost)
        } else {
            Answer::Applied { position, reply }
        };
        actions.push(Action::Answer { token: caller.token, answer });
    }

    /// The state machine shows nothing of its current state until that is confirmed.
    pub(crate) fn hold_state(&mut self, state: Option<Box<dyn UnconfirmedState>>) {
        if let Some(state) = state {
            let needs = self.applier.history().hash.at;
            let applied = self.applier.applied().index;
            self.outcomes.held.add_state(HeldState { needs, applied, state });
        }
    }

    /// Compares the hashes that are due, and releases what a majority has confirmed.
    pub(crate) fn judge_outcomes(&mut self, actions: &mut Vec<Action>) {
        let history = self.applier.history();
        let computed = self.applier.applied().index.max(history.hash.at);
        if let Some(at) = self.outcomes.ledger.judge(computed, history.chosen_at) {
            self.contradict(at, actions);
        }
        if !self.outcomes.ledger.is_empty() {
            let me = self.raft.id();
            let members = self.applier.members();
            let counts_itself = self.may_confirm() && !self.is_copy();
            let originals = Counted { counts_itself, counts_copies: false, last: computed };
            self.outcomes.ledger.count(me, members.membership(), originals);
        }
        self.release_confirmed(actions);
    }

    fn contradict(&mut self, at: Index, actions: &mut Vec<Action>) {
        let member = self.raft.id();
        self.applier.history_mut().contradiction.get_or_insert(Contradiction { member, at });
        self.refute_state(at, actions);
    }

    /// Whether the hash of this member counts. Before its session is open, its log may still have a record that refutes it.
    pub(crate) fn may_confirm(&self) -> bool {
        self.requests.proposals.session().is_some()
            && self.comparer.verdict().replay_mismatch.is_none()
            && !self.has_differing_state()
            && !self.storage.repair.lacks_snapshot()
    }

    fn release_confirmed(&mut self, actions: &mut Vec<Action>) {
        if self.outcomes.held.is_empty() {
            return;
        }
        if !self.outcomes.delays_replies() {
            if self.refusal_of_state().is_some() {
                self.outcomes.held.refuse_replies(RequestError::Unconfirmed, actions);
            }
            self.outcomes.held.release(Index(u64::MAX), actions);
        } else if self.refusal_of_state().is_some() {
            self.outcomes.held.refuse(RequestError::Unconfirmed, actions);
        } else {
            self.outcomes.held.release(self.outcomes.ledger.confirmed_through(), actions);
        }
        self.serve_reads(actions);
    }

    /// Confirms outcomes, and sends the hashes and the entries that are due.
    pub(crate) fn advance_outcomes(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.outcomes.deadline = None;
        if self.outcomes.ledger.is_empty() || !self.applier.hashes_outcomes() || self.is_witness() {
            return self.release_confirmed(actions);
        }
        self.judge_outcomes(actions);
        let copies_count_at = self.count_copies(moment.now);
        self.release_confirmed(actions);
        self.outcomes.note_progress(moment.now, self.applier.history().hash.at);

        let frame_due_at = self.announce_outcomes(moment.now, actions);
        let entry_due_at = self.log_outcomes(moment, actions);
        self.outcomes.deadline =
            [copies_count_at, frame_due_at, entry_due_at].into_iter().flatten().min();
    }

    /// Returns when the next frame is due.
    fn announce_outcomes(&mut self, now: Time, actions: &mut Vec<Action>) -> Option<Time> {
        let outcomes = self.own_outcomes(now);
        let members = self.applier.members().membership();
        let mut next_at = None;
        for &peer in self.peers.reached().keys() {
            if !members.contains(peer) || members.is_witness(peer) {
                continue;
            }
            match self.outcomes.announcer.due_at(peer, &outcomes, self.need_of(peer)) {
                Some(at) if at <= now => {
                    self.peers.send(peer, &PeerFrame::Outcomes(outcomes), actions);
                    self.outcomes.announcer.sent(now, peer, outcomes);
                }
                Some(at) => next_at = Some(at.min(next_at.unwrap_or(at))),
                None => {}
            }
        }
        next_at
    }

    fn own_outcomes(&mut self, now: Time) -> Outcomes {
        let has_request = !self.requests.proposals.is_idle()
            || !self.requests.reads.is_idle()
            || self.outcomes.held.has_replies();
        let history = self.applier.history();
        Outcomes {
            own: self.may_confirm().then_some(history.hash),
            confirmed: self.outcomes.ledger.confirmed(),
            is_copy: self.is_copy(),
            contradicts: history.contradiction.is_some(),
            has_callers: self.outcomes.delays_replies()
                && self.outcomes.announcer.has_callers(now, has_request),
        }
    }

    fn need_of(&self, peer: NodeId) -> Need {
        if self.outcomes.ledger.report_of(peer).has_callers {
            Need::Callers
        } else if self.outcomes.ledger.differs_from(peer) {
            Need::Verdict
        } else if self.outcomes.delays_replies() {
            Need::Events
        } else if self.raft.leader() == Some(peer) {
            Need::Record
        } else {
            Need::None
        }
    }
}
