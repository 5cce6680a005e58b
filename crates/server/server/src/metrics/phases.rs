//! Where the time of a unary call goes.
//!
//! Code that makes a call wait says for what, with [`Waiting`]. That sets a variable of the thread,
//! which [`Phases::around_poll`] reads when the call's future returns. So a fast call pays one reading
//! of the clock for each poll. The time in consensus is divided further only for a call that is logged.

use driftless::internal::{Wait, WaitHistory, WaitTimes};
use std::cell::Cell;
use std::cmp::Reverse;
use std::fmt;
use std::time::{Duration, Instant};

/// The activity of a call, or the reason why it waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// A command in consensus.
    Write,
    /// A read barrier in consensus.
    Read,
    /// The client sends the request.
    Receive,
    Queue,
    Election,
    Replication,
    /// The work of the call itself.
    Execute,
    /// The client reads the response.
    Send,
}

const PHASES: usize = Phase::Send as usize + 1;

thread_local! {
    /// The phase of the call that this thread polls.
    static PHASE: Cell<Phase> = const { Cell::new(Phase::Execute) };
    /// When consensus gave the answer that the call has taken in this poll.
    static ANSWERED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The call that owns this is in a phase other than [`Phase::Execute`].
pub(crate) struct Waiting(());

impl Waiting {
    pub(crate) fn begin(phase: Phase) -> Self {
        PHASE.set(phase);
        Self(())
    }

    /// The answer was ready at this time. Since then, the call has waited for its thread.
    pub(crate) fn answered<T>(self, (answer, at): (T, Option<Instant>)) -> T {
        ANSWERED_AT.set(at);
        drop(self);
        answer
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        PHASE.set(Phase::Execute);
    }
}

/// The phases of one call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phases {
    current: Phase,
    since: Instant,
    spent_us: [u32; PHASES],
    /// The first and the last moment of [`Phase::Write`] and of [`Phase::Read`].
    in_consensus: [Option<(Instant, Instant)>; 2],
}

impl Phases {
    pub(super) fn new(begun: Instant) -> Self {
        Self {
            current: Phase::Receive,
            since: begun,
            spent_us: [0; PHASES],
            in_consensus: [None; 2],
        }
    }

    /// Runs `poll`, which polls the future of the call.
    #[inline]
    pub(super) fn around_poll<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        let now = Instant::now();
        PHASE.set(if self.current == Phase::Receive { Phase::Execute } else { self.current });
        ANSWERED_AT.set(None);
        let polled = poll();
        if let Some(at) = ANSWERED_AT.get() {
            self.enter(Phase::Queue, at.min(now));
        }
        self.enter(PHASE.get(), now);
        polled
    }

    /// Ends the current phase.
    pub(super) fn enter(&mut self, next: Phase, at: Instant) {
        let (phase, at) = (self.current as usize, at.max(self.since));
        let us = u32::try_from((at - self.since).as_micros()).unwrap_or(u32::MAX);
        self.spent_us[phase] = self.spent_us[phase].saturating_add(us);
        if let Some(period) = self.in_consensus.get_mut(phase) {
            *period = Some((period.map_or(self.since, |(from, _)| from), at));
        }
        (self.current, self.since) = (next, at);
    }

    /// Where the time went, until `now`.
    pub(super) fn explain(mut self, now: Instant, history: Option<&WaitHistory>) -> Explanation {
        self.enter(self.current, now);
        let spent = |phase: Phase| Duration::from_micros(self.spent_us[phase as usize].into());
        let (mut waits, mut unknown) = (WaitTimes::default(), Duration::ZERO);
        for phase in [Phase::Write, Phase::Read] {
            let Some((from, until)) = self.in_consensus[phase as usize] else { continue };
            let times = match history {
                Some(history) if phase == Phase::Write => history.of_writes(from, until),
                Some(history) => history.of_reads(from, until),
                None => WaitTimes::default(),
            };
            // A call that waits several times has other phases in this period, too.
            let share = spent(phase).div_duration_f64((until - from).max(Duration::from_nanos(1)));
            waits.iter_mut().zip(times).for_each(|(sum, time)| *sum += time.mul_f64(share));
            unknown += spent(phase).saturating_sub(times.iter().sum::<Duration>().mul_f64(share));
        }
        let wait = |wait: Wait| waits[wait as usize];
        let mut parts = [
            ("receive", spent(Phase::Receive)),
            ("queue", spent(Phase::Queue) + wait(Wait::Queue)),
            ("election", spent(Phase::Election) + wait(Wait::Election)),
            ("disk", wait(Wait::Disk)),
            ("replication", spent(Phase::Replication) + wait(Wait::Replication)),
            ("apply", wait(Wait::Apply)),
            ("execute", spent(Phase::Execute)),
            ("client", spent(Phase::Send)),
            ("unknown", unknown),
        ];
        parts.sort_by_key(|(_, time)| Reverse(*time));
        Explanation(parts)
    }
}

/// The names and durations of the phases, longest first.
pub(super) struct Explanation([(&'static str, Duration); 9]);

impl fmt::Display for Explanation {
    /// Omits what is less than a hundredth of the longest phase.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [(name, longest), others @ ..] = &self.0;
        write!(f, "{name} {longest:.1?}")?;
        let mut others = others.iter().take_while(|(_, time)| *time > *longest / 100);
        others.try_for_each(|(name, time)| write!(f, ", {name} {time:.1?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn phases_are_listed_longest_first() {
        let begun = Instant::now();
        let mut phases = Phases::new(begun);
        phases.enter(Phase::Election, begun + SECOND / 1000);
        phases.enter(Phase::Write, begun + SECOND);
        phases.enter(Phase::Send, begun + 3 * SECOND);
        let text = phases.explain(begun + 6 * SECOND, None).to_string();
        assert_eq!(text, "client 3.0s, unknown 2.0s, election 999.0ms");
    }

    #[test]
    fn the_time_after_the_answer_of_consensus_is_queueing() {
        let mut phases = Phases::new(Instant::now());
        let waiting = phases.around_poll(|| Waiting::begin(Phase::Write));
        let answered_at = phases.since;
        std::thread::sleep(Duration::from_millis(2));
        // Another call runs on this thread meanwhile.
        drop(Waiting::begin(Phase::Read));
        phases.around_poll(|| ());
        assert_eq!(phases.current, Phase::Write);
        let written = phases.spent_us[Phase::Write as usize];
        std::thread::sleep(Duration::from_millis(2));
        phases.around_poll(|| waiting.answered(((), Some(answered_at))));
        assert_eq!(phases.current, Phase::Execute);
        assert!(written >= 2000 && phases.spent_us[Phase::Write as usize] == written);
        assert!(phases.spent_us[Phase::Queue as usize] >= 2000);
    }
}
