//! The agreed time, the timers and the random numbers, which all follow from the ticks in the log.

mod rows;

pub(crate) use rows::Clock;

use driftless_machine::Tick;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Identifies a timer. It can be stored in the state.
// The time at which it is due, then its number: timers fire in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimerId(u64, u64);

/// The agreed time for a read: that of the last command or timer, plus the time since this member has
/// applied it. It is an estimate, so members differ slightly, and a later read can see an earlier time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgreedTime {
    elapsed: Duration,
    since_epoch: Duration,
}

impl AgreedTime {
    /// The time that the cluster has run, like [`Context::elapsed`](crate::Context::elapsed).
    pub fn elapsed(&self) -> Duration {
        self.elapsed
    }

    /// The wall clock of the leader, like [`Context::now`](crate::Context::now).
    #[expect(clippy::disallowed_types, reason = "the value comes from the log")]
    pub fn now(&self) -> std::time::SystemTime {
        std::time::UNIX_EPOCH + self.since_epoch
    }

    pub(crate) fn after(self, passed: Duration) -> Self {
        Self { elapsed: self.elapsed + passed, since_epoch: self.since_epoch + passed }
    }
}

/// The time, and the commands that wait for a later time.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Agenda<C> {
    elapsed_us: u64,
    since_epoch_us: u64,
    random: u64,
    timers_set: u64,
    timers: BTreeMap<TimerId, C>,
    /// If the timers are in a database: those that have changed, each with its command if it was cancelled.
    #[serde(skip, default = "Option::default")]
    changes: Option<Vec<(TimerId, Option<C>)>>,
}

impl<C> Default for Agenda<C> {
    fn default() -> Self {
        let (timers, changes) = Default::default();
        Self { elapsed_us: 0, since_epoch_us: 0, random: 0, timers_set: 0, timers, changes }
    }
}

impl<C> Agenda<C> {
    pub(crate) fn advance(&mut self, tick: Tick) {
        self.elapsed_us = self.elapsed_us.saturating_add(micros(tick.passed));
        self.since_epoch_us = micros(tick.since_epoch);
        self.random ^= tick.random;
    }

    pub(crate) fn elapsed(&self) -> Duration {
        Duration::from_micros(self.elapsed_us)
    }

    pub(crate) fn time(&self) -> AgreedTime {
        let since_epoch = Duration::from_micros(self.since_epoch_us);
        AgreedTime { elapsed: self.elapsed(), since_epoch }
    }

    /// Tells the last tick from those of any other history, which a leader has appended in another
    /// microsecond.
    pub(crate) fn stamp(&self) -> u64 {
        self.since_epoch_us
    }

    pub(crate) fn timers(&self) -> u64 {
        self.timers.len() as u64
    }

    /// The pending timers in their order, each with the rest of its delay.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (Duration, &C)> {
        self.timers.iter().map(|(TimerId(due_us, _), command)| {
            let rest = Duration::from_micros(due_us.saturating_sub(self.elapsed_us));
            (rest.saturating_sub(Tick::RESOLUTION), command)
        })
    }

    pub(crate) fn random(&mut self) -> u64 {
        next_random(&mut self.random)
    }

    /// The start of a further sequence of random numbers, for the step with this number.
    pub(crate) fn seed_of(&self, step: u64) -> u64 {
        mix(self.random ^ mix(step))
    }

    pub(crate) fn schedule(&mut self, delay: Duration, command: C) -> TimerId {
        // The command that sets the timer may be younger than the last tick.
        let delay_us = micros(delay.saturating_add(Tick::RESOLUTION));
        self.timers_set += 1;
        let id = TimerId(self.elapsed_us.saturating_add(delay_us), self.timers_set);
        self.timers.insert(id, command);
        self.note_change(id, None);
        id
    }

    pub(crate) fn cancel(&mut self, timer: TimerId) -> bool {
        let Some(command) = self.timers.remove(&timer) else { return false };
        self.note_change(timer, Some(command));
        true
    }

    fn note_change(&mut self, timer: TimerId, cancelled: Option<C>) {
        if let Some(changes) = &mut self.changes {
            changes.push((timer, cancelled));
        }
    }

    /// Removes the first timer if it is due.
    pub(crate) fn take_due(&mut self) -> Option<(TimerId, C)> {
        let first = self.timers.first_entry()?;
        let (timer, command) = (first.key().0 <= self.elapsed_us).then(|| first.remove_entry())?;
        self.note_change(timer, None);
        Some((timer, command))
    }

    /// The time until the next timer is due.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        let (TimerId(due_us, _), _) = self.timers.first_key_value()?;
        Some(Duration::from_micros(due_us.saturating_sub(self.elapsed_us)))
    }
}

/// SplitMix64 (Steele, Lea and Flood, 2014). Logs are replayed, so this can never change.
#[inline]
pub fn next_random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mix(*state)
}

/// Lets each bit of `word` change about half of the bits of the result.
#[inline]
pub(crate) fn mix(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

pub(crate) fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
