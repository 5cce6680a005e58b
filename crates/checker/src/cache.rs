//! The step of a member depends only on its own state and on the input. So each distinct step is
//! computed once, and looked up afterwards.

use crate::action::Action;
use crate::coverage::Coverage;
use crate::fingerprint::{ByFingerprint, both};
use crate::history::{History, Promise};
use crate::invariants;
use crate::member::Member;
use crate::rules::Rules;
use crate::state::{Envelope, Shared, State, hash_of, node_id};
use crate::violation::{Check, Violation};
use driftless_raft::{Index, Input, Membership, Position, Raft, ReadId, Term};
use std::rc::Rc;

/// A step of one member.
#[derive(Clone, Debug, Hash)]
pub(crate) enum LocalStep {
    /// The algorithm receives this input.
    Input(Input),
    /// An action of this member alone.
    Action(Action),
}

/// The result of a step of one member.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) member: Shared<Member>,
    /// The events that the history must record, in order.
    pub(crate) observations: Vec<Observation>,
    pub(crate) sent: Vec<Shared<Envelope>>,
    pub(crate) situations: Vec<&'static str>,
}

/// An event of a step that an invariant refers to.
#[derive(Debug)]
pub(crate) enum Observation {
    Elected(Box<Raft>),
    Appended(Vec<(Position, Membership)>),
    ReadServed(ReadId, Index),
    Promised(Promise),
    Restarted(Term),
    /// A leader has committed the entries after `before`.
    Committed {
        leader: Box<Member>,
        before: Index,
    },
}

impl Outcome {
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

/// The steps that were computed, and the history after each of them.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    steps: ByFingerprint<Rc<Outcome>>,
    histories: ByFingerprint<Shared<History>>,
    /// The steps of the members as text. While it is recorded, no step is taken from the cache.
    pub(crate) narration: Option<Vec<String>>,
}

impl Cache {
    /// An empty cache that records a narration.
    pub(crate) fn narrating() -> Self {
        Self { narration: Some(Vec::new()), ..Self::default() }
    }

    /// Empties the cache if it has more than `entries_max` entries.
    pub(crate) fn limit(&mut self, entries_max: usize) {
        if self.steps.len() + self.histories.len() > entries_max {
            *self = Self::default();
        }
    }
}

impl State {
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

    fn outcome(&self, key: u64, id: usize, step: LocalStep) -> Result<Rc<Outcome>, Violation> {
        let is_narrated = self.cache.borrow().narration.is_some();
        let known = self.cache.borrow().steps.get(&key).cloned();
        if let Some(known) = known.filter(|_| !is_narrated) {
            return Ok(known);
        }
        let outcome = Rc::new(self.compute(id, step)?);
        self.cache.borrow_mut().steps.insert(key, outcome.clone());
        Ok(outcome)
    }

    fn record(&mut self, key: u64, id: usize, outcome: &Outcome) -> Check {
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
