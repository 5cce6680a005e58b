//! The steps of members. The code of the plain search computes each of them once.

use super::numbers::pair;
use super::packed::{CLOCKS, DELIVER, NONE, OWN, PackedOutcome, PackedState, PackedStep, READ};
use super::{DeepSearch, MEMBERS_MAX};
use crate::action::Action;
use crate::cache::LocalStep;
use crate::envelope::{Envelope, member_index};
use crate::fingerprint::Shared;
use crate::violation::{Check, Violation, catch};
use driftless_raft::{Input, ReadId, Time};
use std::rc::Rc;

impl DeepSearch<'_> {
    /// Executes a step of one member. Returns whether it changes anything.
    pub(super) fn follow(
        &mut self,
        reached: &mut PackedState,
        step: PackedStep,
        sent: &mut Vec<u32>,
    ) -> Result<bool, Violation> {
        let id = step.id();
        let PackedOutcome { member, sent: (from, until), recorded, situations } =
            self.outcome(reached, step)?;
        if recorded != NONE {
            self.record(reached, id, recorded)?;
        }
        let mut rest = situations;
        while rest != 0 {
            let situation = self.situations[rest.trailing_zeros() as usize];
            *self.report.coverage.entry(situation).or_default() += 1;
            rest &= rest - 1;
        }
        sent.extend(&self.sent[from as usize..until as usize]);
        let is_same = reached.members[id] == member;
        reached.members[id] = member;
        Ok(!is_same || from != until || recorded != NONE)
    }

    /// Records the step of a member in the history.
    fn record(&mut self, reached: &mut PackedState, id: usize, recorded: u32) -> Check {
        let (outcome, rules) = (self.recorded[recorded as usize].clone(), &self.start.rules);
        let history = &self.histories.parts[reached.history as usize].value;
        let member = |id: usize| &*self.members.parts[reached.members[id] as usize].value;
        outcome.check_commits(history, rules, member)?;
        let key = pair(reached.history, recorded);
        if let Some(&history) = self.history_after.get(&key) {
            reached.history = history;
            return Ok(());
        }
        let mut history = (*self.histories.parts[reached.history as usize].value).clone();
        outcome.record(id, &mut history, rules)?;
        reached.history = self.intern_history(history);
        self.history_after.insert(key, reached.history);
        Ok(())
    }

    /// The history after a client has requested a read.
    pub(super) fn ask_read(&mut self, history: u32, read: u32) -> u32 {
        let mut history = (*self.histories.parts[history as usize].value).clone();
        history.ask_read(ReadId(u64::from(read)));
        self.intern_history(history)
    }

    /// Removes the leaders of terms in which no member can be elected any more.
    pub(super) fn trim_history(&mut self, reached: &mut PackedState) {
        let members = reached.members[..self.size].iter();
        let electable = members.map(|&member| self.traits[member as usize].electable_from);
        let until = electable.min().expect("a cluster has members");
        let history = &self.histories.parts[reached.history as usize].value;
        if history.remembers_leaders_before(until) {
            let key = pair(reached.history, !(until.0 as u32));
            if let Some(&history) = self.history_after.get(&key) {
                reached.history = history;
                return;
            }
            let mut history = (**history).clone();
            history.forget_leaders_before(until);
            reached.history = self.intern_history(history);
            self.history_after.insert(key, reached.history);
        }
    }

    /// The result of a step.
    pub(super) fn outcome(
        &mut self,
        state: &PackedState,
        step: PackedStep,
    ) -> Result<PackedOutcome, Violation> {
        let before = state.members[step.id()];
        let key = pair(before, step.0);
        if let Some(&outcome) = self.steps.get(&key) {
            return Ok(self.outcomes[outcome as usize]);
        }
        let state = self.without_messages(state);
        let local_step = self.local_step(before, step);
        let computed = catch(|| state.compute(step.id(), local_step))?;
        let from = self.sent.len() as u32;
        for envelope in &computed.sent {
            let message = self.intern_message(envelope);
            self.sent.push(message);
        }
        let member = self.intern_member(&computed.member);
        let mut situations = 0;
        for situation in &computed.situations {
            let known = self.situations.iter().position(|known| known == situation);
            situations |= 1
                << known.unwrap_or_else(|| {
                    self.situations.push(situation);
                    self.situations.len() - 1
                });
        }
        let mut recorded = NONE;
        if computed.changes_history(&self.members.parts[before as usize].value) {
            recorded = self.recorded.len() as u32;
            self.recorded.push(Rc::new(computed));
        }
        let outcome =
            PackedOutcome { member, sent: (from, self.sent.len() as u32), recorded, situations };
        self.steps.insert(key, self.outcomes.len() as u32);
        self.outcomes.push(outcome);
        Ok(outcome)
    }

    fn local_step(&self, member: u32, step: PackedStep) -> LocalStep {
        let message = || (*self.messages.parts[step.detail()].value).clone();
        match step.kind() {
            DELIVER => {
                let Envelope { from, message, .. } = message();
                LocalStep::Input(Input::Receive { from, message })
            }
            OWN => LocalStep::Action(self.own[member as usize][step.detail()]),
            CLOCKS => LocalStep::Action(Action::AdvanceClocks(step.detail())),
            READ => {
                let id = ReadId(step.detail() as u64);
                LocalStep::Input(Input::Read { id, deadline: Time(u64::MAX) })
            }
            _ => LocalStep::Input(message().report().expect("the driver reports this message")),
        }
    }

    /// The member without the state that only a restart would read.
    pub(super) fn without_crashes(&mut self, member: u32) -> u32 {
        if !self.traits[member as usize].may_crash {
            return member;
        }
        let key = pair(member, NONE);
        if let Some(&member) = self.steps.get(&key) {
            return member;
        }
        let mut without_crashes = (*self.members.parts[member as usize].value).clone();
        without_crashes.rule_out_crashes();
        let without_crashes = self.intern_member(&Shared::new(without_crashes));
        self.steps.insert(key, without_crashes);
        without_crashes
    }

    /// Executes a rare action with the code of the plain search.
    pub(super) fn reach_by_state(
        &mut self,
        state: &PackedState,
        budget: u32,
        action: Action,
    ) -> Result<PackedState, Violation> {
        let before = self.unpack(state);
        let coverage = &mut self.report.coverage;
        let after = catch(|| before.successor(action, coverage))?;
        let mut reached = PackedState { inboxes: [0; MEMBERS_MAX], budget, ..*state };
        for (id, member) in after.members.iter().enumerate() {
            reached.members[id] = self.intern_member(member);
        }
        for envelope in &after.network {
            let message = self.intern_message(envelope);
            let to = member_index(envelope.value.to);
            reached.inboxes[to] = self.with(reached.inboxes[to], message);
        }
        reached.history = self.histories.intern(&after.history, &mut self.symmetry, 3).0;
        Ok(reached)
    }
}
