//! The step of a member depends only on its own state and on the input. So each distinct step is
//! computed once, and looked up afterwards.

use crate::action::Action;
use crate::envelope::Envelope;
use crate::fingerprint::{ByFingerprint, Shared};
use crate::history::{History, Promise};
use crate::member::Member;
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
pub(crate) struct StepOutcome {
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

/// The steps that were computed, and the history after each of them.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub(crate) steps: ByFingerprint<Rc<StepOutcome>>,
    pub(crate) histories: ByFingerprint<Shared<History>>,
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
