//! A history of the steps that requests have recently waited for, to explain slow requests.
//!
//! Nothing is recorded for a single request. After each turn, the consensus thread notes what requests
//! wait for from then on. Only the caller of a slow request looks up its own period.

use driftless_node::{Wait, Waits};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The duration of one slot, which is the precision of the history.
const SLOT: Duration = Duration::from_millis(8);
/// Enough for 16 seconds under load, which is longer than the usual timeout of a request.
const SLOTS_MAX: usize = 2048;

/// A turn that ends later than this after it was due delays requests by itself. The disk and the
/// peers work during shorter ones.
const LONG_TURN: Duration = Duration::from_millis(5);

/// A duration for each [`Wait`], in the order of [`Wait::ALL`].
pub type WaitTimes = [Duration; Wait::ALL.len()];

/// The history of one node. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct WaitHistory(Arc<Mutex<History>>);

#[derive(Debug, Default)]
struct History {
    /// Oldest first, without gaps.
    slots: VecDeque<Slot>,
    /// The steps that requests have waited for since the end of the last slot.
    current: Waits,
}

#[derive(Debug)]
struct Slot {
    from: Instant,
    until: Instant,
    /// Seconds for each [`Wait`], of writes and of reads.
    seconds: [[f32; Wait::ALL.len()]; 2],
}

/// A turn of the consensus thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TurnTimes {
    /// When its first message arrived, or its timer expired.
    pub(crate) due: Instant,
    /// How long it applied commands.
    pub(crate) applying: Duration,
}

impl WaitHistory {
    /// The time that writes have waited for each step in a period. The sum is less than the period
    /// if the history does not reach back that far.
    pub fn of_writes(&self, from: Instant, until: Instant) -> WaitTimes {
        self.0.lock().during(from, until, false)
    }

    /// The time that linearizable reads have waited for each step in a period.
    pub fn of_reads(&self, from: Instant, until: Instant) -> WaitTimes {
        self.0.lock().during(from, until, true)
    }

    /// Records a turn that ends `now`, and what requests wait for after it.
    pub(crate) fn record(&self, turn: TurnTimes, now: Instant, waits: Waits) {
        let mut history = self.0.lock();
        let both = |wait| Waits { write: wait, read: wait };
        if now.saturating_duration_since(turn.due) > LONG_TURN {
            history.change(turn.due, both(Wait::Queue));
            history.change(now.checked_sub(turn.applying).unwrap_or(now), both(Wait::Apply));
        }
        history.change(now, waits);
    }
}

impl History {
    /// Ends the current wait `at` this time, and begins the next.
    fn change(&mut self, at: Instant, next: Waits) {
        let Waits { write, read } = std::mem::replace(&mut self.current, next);
        let from = self.slots.back().map_or(at, |last| last.until);
        let until = at.max(from);
        // A long wait has a slot of its own, so that its time is exact.
        if self.slots.back().is_none_or(|last| until - last.from > SLOT) {
            if self.slots.len() == SLOTS_MAX {
                self.slots.pop_front();
            }
            self.slots.push_back(Slot { from, until, seconds: Default::default() });
        }
        let slot = self.slots.back_mut().expect("one was added");
        let seconds = (until - from).as_secs_f32();
        slot.until = until;
        slot.seconds[0][write as usize] += seconds;
        slot.seconds[1][read as usize] += seconds;
    }

    fn during(&self, from: Instant, until: Instant, is_read: bool) -> WaitTimes {
        let mut times = WaitTimes::default();
        let Some(last) = self.slots.back() else { return times };
        let current = if is_read { self.current.read } else { self.current.write };
        times[current as usize] = until.saturating_duration_since(last.until.max(from));
        for slot in self.slots.iter().rev().take_while(|slot| slot.until > from) {
            let overlap = slot.until.min(until).saturating_duration_since(slot.from.max(from));
            if overlap.is_zero() {
                continue;
            }
            let share = overlap.div_duration_f32(slot.until - slot.from);
            for (time, seconds) in times.iter_mut().zip(slot.seconds[usize::from(is_read)]) {
                *time += Duration::from_secs_f32(share * seconds);
            }
        }
        times
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Script(WaitHistory, Instant);

    impl Script {
        fn at(&self, ms: u64) -> Instant {
            self.1 + Duration::from_millis(ms)
        }

        fn turn(&self, due_ms: u64, applying_ms: u64, end_ms: u64, write: Wait) {
            let turn =
                TurnTimes { due: self.at(due_ms), applying: Duration::from_millis(applying_ms) };
            self.0.record(turn, self.at(end_ms), Waits { write, read: Wait::Replication });
        }

        fn writes_ms(&self, from_ms: u64, until_ms: u64) -> [u128; 5] {
            let times = self.0.of_writes(self.at(from_ms), self.at(until_ms));
            times.map(|time| (time.as_micros() + 500) / 1000)
        }
    }

    #[test]
    fn a_period_is_divided_among_the_waits_in_it() {
        let script = Script(WaitHistory::default(), Instant::now());
        assert_eq!(script.writes_ms(0, 100), [0; 5]);
        script.turn(0, 0, 0, Wait::Disk);
        script.turn(100, 0, 101, Wait::Replication);
        // This turn begins late, and applies for long.
        script.turn(200, 30, 300, Wait::Election);
        assert_eq!(script.writes_ms(50, 500), [70, 200, 51, 99, 30]);
        assert_eq!(script.writes_ms(400, 500), [0, 100, 0, 0, 0]);
        assert_eq!(script.writes_ms(10, 20), [0, 0, 10, 0, 0]);
        let reads = script.0.of_reads(script.at(0), script.at(200));
        assert!(reads[Wait::Replication as usize] > Duration::from_millis(199));
    }

    #[test]
    fn many_short_turns_need_little_memory() {
        let script = Script(WaitHistory::default(), Instant::now());
        for ms in 0..60_000 {
            script.turn(ms, 0, ms, if ms % 4 == 0 { Wait::Apply } else { Wait::Disk });
        }
        assert_eq!(script.0.0.lock().slots.len(), SLOTS_MAX);
        assert_eq!(script.writes_ms(48_000, 56_000), [0, 0, 6000, 0, 2000]);
        assert_eq!(script.writes_ms(0, 1000), [0; 5]);
    }
}
