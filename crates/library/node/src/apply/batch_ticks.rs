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
        assert!(self.has_room(), "the batch must end before this tick");
        let is_last = self.later.last().is_none_or(|it| it.commands_before <= commands_before);
        assert!(is_last, "ticks are added in log order");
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

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none() && self.later.is_empty()
    }

    pub(super) fn first(&self) -> Option<Tick> {
        self.first
    }

    /// The ticks after the first entry, each with the number of commands before it.
    pub(super) fn later(&self) -> Vec<(usize, Tick)> {
        self.later.iter().map(|later| (later.commands_before, later.tick)).collect()
    }

    pub(super) fn later_entries(&self) -> impl Iterator<Item = Index> {
        self.later.iter().map(|later| later.entry)
    }
}

#[cfg(test)]
mod tests {
    use crate::apply::Applier;
    use crate::apply::applied_members::AppliedMembers;
    use crate::apply::sessions::Sessions;
    use crate::envelope::{Envelope, SessionId};
    use crate::timekeeper::Timekeeper;
    use bytes::BytesMut;
    use driftless_codec::{Entry, EntryKind};
    use driftless_raft::{Index, Moment, Position, Term, Time};

    /// The length of the first batch of a log that has a tick before each command. Command `n` is in session `n`.
    fn first_batch(allows_later: bool, own_session: u64) -> u64 {
        let entry = |index: u64| {
            let position = Position { term: Term(1), index: Index(index) };
            if index % 2 == 1 {
                let payload = Timekeeper::default().tick(Moment { now: Time(0), random: 0 });
                return Entry { position, kind: EntryKind::Noop, payload };
            }
            let mut payload = BytesMut::new();
            Envelope::put(SessionId(index / 2), 1, 0, b"command", &mut payload);
            Entry { position, kind: EntryKind::Command, payload: payload.freeze() }
        };
        let log: Vec<Entry> = (1..=1_000).map(entry).collect();

        let mut applier =
            Applier::new(Position::ZERO, Sessions::default(), AppliedMembers::default());
        applier.ticks.allows_later = allows_later;
        applier.prepare(log.iter(), log.len(), Some(SessionId(own_session))).entries
    }

    #[test]
    fn a_batch_continues_beyond_ticks_until_it_has_a_command_of_this_member() {
        let longest = 2 * (1 + super::LATER_TICKS_MAX as u64);
        assert_eq!(first_batch(true, 400), longest);
        assert_eq!(first_batch(true, 7), 14);
        assert_eq!(first_batch(false, 400), 2);
    }
}
