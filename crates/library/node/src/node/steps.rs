//! The next inputs of the Raft algorithm, which result from the effects of earlier ones.

use driftless_raft::{Effects, Input, Note};
use std::collections::VecDeque;

/// The queue of inputs for the next steps of the algorithm.
#[derive(Debug)]
pub(crate) struct Steps {
    buffers: StepBuffers,
    /// The notes of earlier steps, if they are recorded.
    recorded: Option<Vec<Note>>,
    is_proposal_refused: bool,
}

/// The memory that the steps of a node reuse. The nodes of a host share it.
#[derive(Debug)]
pub struct StepBuffers {
    due: VecDeque<Input>,
    effects: Effects,
}

impl Default for StepBuffers {
    fn default() -> Self {
        Self { due: VecDeque::new(), effects: Effects::with_notes() }
    }
}

impl Steps {
    pub(crate) fn new() -> Self {
        Self { buffers: StepBuffers::default(), recorded: None, is_proposal_refused: false }
    }

    /// Exchanges the memory, but keeps the waiting inputs.
    pub(crate) fn swap_buffers(&mut self, other: &mut StepBuffers) {
        std::mem::swap(&mut self.buffers, other);
        while let Some(input) = other.due.pop_front() {
            self.then(input);
        }
    }

    /// Adds `input` after all waiting ones.
    pub(crate) fn then(&mut self, input: Input) {
        self.buffers.due.push_back(input);
    }

    /// Adds `input` after all waiting ones, and takes the first.
    pub(crate) fn begin(&mut self, input: Input) -> Input {
        if let Some(first) = self.buffers.due.pop_front() {
            self.buffers.due.push_back(input);
            first
        } else {
            input
        }
    }

    /// The next input.
    pub(crate) fn next(&mut self) -> Option<Input> {
        self.buffers.due.pop_front()
    }

    /// Removes the last input.
    pub(crate) fn cancel_last(&mut self) {
        self.buffers.due.pop_back();
    }

    /// Returns an empty list for the effects of the next step.
    pub(crate) fn take_effects(&mut self) -> Effects {
        // A step may begin while the effects of another one are carried out.
        std::mem::replace(&mut self.buffers.effects, Effects::with_notes())
    }

    /// Takes the list back for reuse. It must be empty, except for its notes.
    pub(crate) fn put_back(&mut self, mut effects: Effects) {
        match (&mut self.recorded, &mut effects.notes) {
            (Some(recorded), Some(notes)) => recorded.append(notes),
            (None, Some(notes)) => notes.clear(),
            (_, None) => {}
        }
        self.buffers.effects = effects;
    }

    /// Records the reasons for the algorithm's decisions from now on.
    pub(crate) fn record_notes(&mut self) {
        self.recorded.get_or_insert_default();
    }

    /// Takes the recorded reasons.
    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        self.recorded.as_mut().map_or_default(std::mem::take)
    }

    /// The algorithm refuses the proposal.
    pub(crate) fn refuse_proposal(&mut self) {
        self.is_proposal_refused = true;
    }

    /// Whether a proposal was refused since the last call.
    pub(crate) fn take_refusal(&mut self) -> bool {
        std::mem::take(&mut self.is_proposal_refused)
    }
}
