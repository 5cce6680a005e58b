//! Agreed time: the ticks that a leader appends to the log (ADR 9).
//!
//! A tick says how much time has passed since the previous tick in the log. A member measures that on
//! its monotonic clock, from the moment at which it last appended or received a tick. The previous
//! tick was written before that moment, so agreed time never runs ahead, whichever member leads.

use crate::retry::HOUSEKEEPING_US;
use bytes::Bytes;
use driftless_codec::{Entry, EntryKind, Versions};
use driftless_machine::Tick;
use driftless_raft::{Index, Moment, Position, Term, Time};
use std::time::Duration;

/// The first byte of a tick, in an entry of kind `Noop`. The steps of a comparison have 1, 2 and 4.
const TICK: u8 = 3;
/// The length of the payload.
pub(crate) const TICK_BYTES: usize = 25;

const RESOLUTION_US: u64 = Tick::RESOLUTION.as_micros() as u64;
/// The longest time between two ticks while a timer is pending. A leader that has restarted does not
/// know how old the last tick is, so each such change of leader can delay a timer by this much.
const INTERVAL_US_MAX: u64 = 10_000_000;

/// The tick in an entry, if it is one.
pub(crate) fn tick_in(entry: &Entry) -> Option<Tick> {
    let (&TICK, words) = entry.payload.split_first().filter(|_| entry.kind == EntryKind::Noop)?
    else {
        return None;
    };
    let (&[passed, since_epoch, random], []) = words.as_chunks() else { return None };
    let micros = |word| Duration::from_micros(u64::from_le_bytes(word));
    let random = u64::from_le_bytes(random);
    Some(Tick { passed: micros(passed), since_epoch: micros(since_epoch), random })
}

/// Decides when this member appends a tick as leader, and what it says.
#[derive(Debug, Default)]
pub(crate) struct Timekeeper {
    /// The version from which the state machine uses time, if it does.
    since: Option<u32>,
    /// The time from the last applied tick to the next timer of the state machine.
    next_timer_us: Option<u64>,
    wall_clock_us: u64,
    /// No tick in the log was written after this time. `None`: this process has seen none.
    anchor: Option<Time>,
    /// The end of the proposal with the last tick, if this member has appended that tick.
    proposed: Option<Position>,
    /// Set while a tick for a timer is due and not appended yet: when to try again.
    retry_at: Option<Time>,
}

impl Timekeeper {
    pub(crate) fn observe(&mut self, since: Option<u32>, next_timer: Option<Duration>) {
        self.since = since;
        self.next_timer_us = next_timer.map(micros);
    }

    pub(crate) fn set_wall_clock(&mut self, since_epoch: Duration) {
        self.wall_clock_us = micros(since_epoch);
    }

    /// Whether there are ticks at these agreed versions. `None`: at no version.
    pub(crate) fn is_used_at(&self, agreed: Versions) -> Option<bool> {
        self.since.map(|since| since <= agreed.machine)
    }

    /// A peer has sent entries.
    pub(crate) fn received(&mut self, now: Time, entries: &[Entry]) {
        if self.since.is_some() && entries.iter().any(|entry| tick_in(entry).is_some()) {
            (self.anchor, self.proposed) = (Some(now), None);
        }
    }

    /// A peer has sent a part of a snapshot, which may cover later ticks, or none at all.
    pub(crate) fn received_snapshot(&mut self, now: Time) {
        (self.anchor, self.proposed) = (self.anchor.and(Some(now)), None);
    }

    /// When this member has appended the last tick and where its proposal ends, if that was in `term`.
    fn own_tick(&self, term: Term) -> Option<(Time, Index)> {
        let proposed = self.proposed.filter(|proposed| proposed.term == term)?;
        Some((self.anchor?, proposed.index))
    }

    /// Whether commands that are appended now need a tick before them.
    pub(crate) fn is_outdated(&self, now: Time, term: Term) -> bool {
        self.own_tick(term).is_none_or(|(at, _)| now.since(at) >= RESOLUTION_US)
    }

    /// When a leader must append a tick without a command.
    pub(crate) fn deadline(&self, term: Term, applied: Index) -> Option<Time> {
        let wait_us = self.next_timer_us?.clamp(RESOLUTION_US, INTERVAL_US_MAX);
        let due_at = match self.own_tick(term) {
            // The state machine has counted from an earlier tick.
            Some((_, index)) if applied < index => return None,
            Some((at, _)) => at.after(wait_us),
            None => Time(0),
        };
        Some(due_at.max(self.retry_at.unwrap_or(Time(0))))
    }

    /// The deadline has come.
    pub(crate) fn mark_due(&mut self, now: Time) {
        self.retry_at = Some(now.after(HOUSEKEEPING_US));
    }

    pub(crate) fn is_due(&self) -> bool {
        self.retry_at.is_some()
    }

    /// The payload of a tick that is appended now.
    pub(crate) fn tick(&self, moment: Moment) -> Bytes {
        let passed_us = self.anchor.map_or(0, |anchor| moment.now.since(anchor));
        let words = [passed_us, self.wall_clock_us, moment.random];
        std::iter::once(TICK).chain(words.into_iter().flat_map(u64::to_le_bytes)).collect()
    }

    /// That tick was appended, in a proposal that ends at `last`.
    pub(crate) fn appended(&mut self, now: Time, last: Position) {
        (self.anchor, self.proposed, self.retry_at) = (Some(now), Some(last), None);
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
