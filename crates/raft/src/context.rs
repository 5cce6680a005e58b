//! The surroundings of one step: its time, and the buffer for its effects.

use crate::effect::{Effect, Effects};
use crate::message::Message;
use crate::note::Note;
use crate::types::{Moment, NodeId, Time};

/// The time of a step, and the buffer for its effects.
pub(crate) struct Context<'a> {
    pub(crate) moment: Moment,
    pub(crate) effects: &'a mut Effects,
}

impl Context<'_> {
    pub(crate) fn now(&self) -> Time {
        self.moment.now
    }

    pub(crate) fn effect(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.effect(Effect::Send { to, message });
    }

    /// Records a decision, if notes are enabled.
    pub(crate) fn note(&mut self, note: impl FnOnce() -> Note) {
        if let Some(notes) = &mut self.effects.notes {
            notes.push(note());
        }
    }
}
