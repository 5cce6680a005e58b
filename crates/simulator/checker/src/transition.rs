//! The state that follows from an action, and the checks on the way there.

use crate::action::Action;
use crate::cache::{LocalStep, Observation, StepOutcome};
use crate::coverage::Coverage;
use crate::envelope::{Envelope, member_index, node_id};
use crate::fingerprint::{Shared, both, hash_of};
use crate::history::History;
use crate::ignored::is_ignored;
use crate::invariants;
use crate::member::Member;
use crate::mutation::Mutation;
use crate::rules::Rules;
use crate::state::{NEW_DISK, State};
use crate::violation::{Check, Violation, catch};
use driftless_raft::{Input, Restored, Time};
use std::rc::Rc;

impl State {
    /// The state after `action`, which must be one of [`enabled`](Self::enabled). Fails if the
    /// action violates an invariant.
    pub fn next(&self, action: Action) -> Result<Self, Violation> {
        catch(|| self.checked_successor(action, &mut Coverage::new()))
    }

    /// The state after an action. Checks all invariants.
    pub(crate) fn checked_successor(
        &self,
        action: Action,
        coverage: &mut Coverage,
    ) -> Result<Self, Violation> {
        let state = self.successor(action, coverage)?;
        invariants::check(&state, coverage)?;
        Ok(state)
    }

    /// The state after an action. Checks only the steps of the members.
    pub(crate) fn successor(
        &self,
        action: Action,
        coverage: &mut Coverage,
    ) -> Result<Self, Violation> {
        let mut state = self.clone();
        state.budget.spend(action);
        match action {
            Action::Read(id) => {
                let read = self.next_read();
                state.change_history(|history| history.ask_read(read));
                state.step(id, Input::Read { id: read, deadline: Time(u64::MAX) }, coverage)?;
            }
            Action::LoseDisk(id) => state.lose_disk(id),
            Action::AdvanceClocks(_) => {
                for id in 0..state.members.len() {
                    state.take_step(id, LocalStep::Action(action), coverage)?;
                }
            }
            Action::Deliver(at) | Action::DeliverAgain(at) => {
                let envelope = state.network[at].clone();
                if matches!(action, Action::Deliver(_)) && !self.rules.keeps_delivered {
                    state.network.remove(at);
                }
                state.deliver(&envelope.value, coverage)?;
            }
            _ => {
                let id = action.member().expect("the other actions are of one member");
                state.take_step(id, LocalStep::Action(action), coverage)?;
            }
        }
        state = state.with_crashes_ruled_out();
        let Self { members, network, .. } = &mut state;
        network.retain(|envelope| {
            !is_ignored(&envelope.value, &members[member_index(envelope.value.to)].value)
        });
        state.trim_history();
        Ok(state)
    }

    fn deliver(&mut self, envelope: &Envelope, coverage: &mut Coverage) -> Check {
        let (from, to) = (member_index(envelope.from), member_index(envelope.to));
        let message = envelope.message.clone();
        self.step(to, Input::Receive { from: envelope.from, message }, coverage)?;
        envelope.report().map_or(Ok(()), |report| self.step(from, report, coverage))
    }

    /// One step of the algorithm, and the execution of its effects.
    pub(crate) fn step(&mut self, id: usize, input: Input, coverage: &mut Coverage) -> Check {
        self.take_step(id, LocalStep::Input(input), coverage)
    }

    fn lose_disk(&mut self, id: usize) {
        let lost = node_id(id);
        if self.rules.mutation != Some(Mutation::KeepsOldLinks) {
            self.network.retain(|other| other.value.from != lost && other.value.to != lost);
        }
        let rules = self.rules.clone();
        let profile = self.profile;
        self.alter(id, |member| {
            let disk = Restored { replacement: Some(NEW_DISK), ..Restored::default() };
            *member = Member::new(profile.start(&rules, id, &disk), disk);
        });
        self.change_history(|history| history.lose_disk(lost));
    }

    /// Removes the leaders of terms in which no member can be elected any more.
    fn trim_history(&mut self) {
        let electable = self.members.iter().map(|member| member.value.electable_from()).min();
        let until = electable.expect("a cluster has members");
        if self.history.value.remembers_leaders_before(until) {
            self.change_history(|history| history.forget_leaders_before(until));
        }
    }

    /// Executes a step of one member, and sends its messages.
    pub(crate) fn take_step(
        &mut self,
        id: usize,
        step: LocalStep,
        coverage: &mut Coverage,
    ) -> Check {
        let key = both(self.members[id].hash, hash_of(&step));
        let outcome = self.outcome(key, id, step)?;
        for situation in &outcome.situations {
            *coverage.entry(situation).or_default() += 1;
        }
        let member = |id: usize| &*self.members[id].value;
        outcome.check_commits(&self.history.value, &self.rules, member)?;
        self.record(key, id, &outcome)?;
        for envelope in &outcome.sent {
            let at = self.network.partition_point(|other| other.hash < envelope.hash);
            let is_same = |other: &Shared<Envelope>| other.value == envelope.value;
            if !(self.rules.keeps_delivered && self.network[at..].iter().any(is_same)) {
                self.network.insert(at, envelope.clone());
            }
        }
        self.members[id] = outcome.member.clone();
        Ok(())
    }

    fn outcome(&self, key: u64, id: usize, step: LocalStep) -> Result<Rc<StepOutcome>, Violation> {
        let is_narrated = self.cache.borrow().narration.is_some();
        let known = self.cache.borrow().steps.get(&key).cloned();
        if let Some(known) = known.filter(|_| !is_narrated) {
            return Ok(known);
        }
        let outcome = Rc::new(self.compute(id, step)?);
        self.cache.borrow_mut().steps.insert(key, outcome.clone());
        Ok(outcome)
    }

    fn record(&mut self, key: u64, id: usize, outcome: &StepOutcome) -> Check {
        let key = both(self.history.hash, key);
        if let Some(history) = self.cache.borrow().histories.get(&key) {
            self.history = history.clone();
            return Ok(());
        }
        let mut history = (*self.history.value).clone();
        outcome.record(id, &mut history, &self.rules)?;
        self.history = Shared::new(history);
        self.cache.borrow_mut().histories.insert(key, self.history.clone());
        Ok(())
    }
}

impl StepOutcome {
    /// Records the step of member `id` in the history, which checks it.
    pub(crate) fn record(&self, id: usize, history: &mut History, rules: &Rules) -> Check {
        for observation in &self.observations {
            rules.enforce(match observation {
                Observation::Appended(memberships) => history.append(memberships),
                Observation::Elected(raft) => history.elect(raft),
                Observation::ReadServed(read, index) => {
                    history.serve_read(node_id(id), *read, *index)
                }
                Observation::Promised(promise) => history.promise(promise),
                Observation::Restarted(term) => history.restart(node_id(id), *term),
                Observation::Committed { .. } => Ok(()),
            })?;
        }
        rules.enforce(history.commit(&self.member.value.raft))
    }

    /// Whether the history may change when it records this step of `before`.
    pub(crate) fn changes_history(&self, before: &Member) -> bool {
        let (old, new) = (&before.raft, &self.member.value.raft);
        !self.observations.is_empty()
            || old.commit_index() != new.commit_index()
            || old.log_terms() != new.log_terms()
    }

    /// Checks that a quorum stores what the step committed.
    pub(crate) fn check_commits<'a>(
        &self,
        history: &History,
        rules: &Rules,
        member: impl Fn(usize) -> &'a Member,
    ) -> Check {
        self.observations.iter().try_for_each(|observation| match observation {
            Observation::Committed { leader, before } => {
                rules.enforce(invariants::check_commit(history, leader, *before, &member))
            }
            _ => Ok(()),
        })
    }
}
