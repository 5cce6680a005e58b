//! The ticks in the batch that is being applied (ADR 9).
//!
//! The log of a single caller has a tick before each command. If each tick began a batch, a member that catches up
//! would spend most of its time in context switches. So a batch continues beyond a tick if the state machine allows it.

use driftless_machine::Tick;
use driftless_raft::Index;

/// The most ticks after the first entry of a batch. More would save little, and a slow state machine would
/// delay reads and a shutdown for longer.
const LATER_TICKS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct BatchTicks {
    /// Whether the state machine takes ticks after the first entry of a batch.
    pub(crate) allows_later: bool,
    first: Option<Tick>,
    later: Vec<LaterTick>,
}

#[derive(Debug)]
struct LaterTick {
    tick: Tick,
    entry: Index,
    commands_before: usize,
}

impl BatchTicks {
    /// A batch begins, with this tick or with another entry.
    pub(super) fn begin(&mut self, first: Option<Tick>) {
        self.first = first;
        self.later.clear();
    }

    pub(super) fn has_room(&self) -> bool {
        self.allows_later && self.later.len() < LATER_TICKS_MAX
    }

    pub(super) fn add(&mut self, tick: Tick, entry: Index, commands_before: usize) {
        self.later.push(LaterTick { tick, entry, commands_before });
    }

    /// The batch has ended early, after so many commands. Keeps the ticks for its rest.
    pub(super) fn skip(&mut self, commands: usize) {
        self.first = None;
        self.later.retain(|later| later.commands_before >= commands);
        for later in &mut self.later {
            later.commands_before -= commands;
        }
    }

    pub(crate) fn first(&self) -> Option<Tick> {
        self.first
    }

    /// The ticks after the first entry, each with the number of commands before it.
    pub(crate) fn later(&self) -> Vec<(usize, Tick)> {
        self.later.iter().map(|later| (later.commands_before, later.tick)).collect()
    }

    pub(super) fn later_entries(&self) -> impl Iterator<Item = Index> {
        self.later.iter().map(|later| later.entry)
    }
}
