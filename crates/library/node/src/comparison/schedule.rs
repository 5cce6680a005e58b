//! When this member proposes the next entry of a comparison.

use super::{Comparer, ComparisonStage};
use driftless_raft::{Moment, Time};

/// The pause after a digest is this many times as long as its computation, which therefore takes at
/// most 0.5% of a core.
const PAUSE_FACTOR: u64 = 200;
/// A member that differs, or has failed to compute its digest, asks for a comparison after this time.
const ASK_AGAIN_US: u64 = 30_000_000;
const NEVER: Time = Time(u64::MAX);

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// `None` if the state machine offers nothing to compare.
    pub(crate) interval_us: Option<u64>,
    /// Whether a comparison is due only after commands, so that an idle group does not wake.
    follows_commands: bool,
    /// When this member asks for the next comparison. The first one is due at the start.
    due_at: Time,
    /// When the state was last frozen.
    frozen_at: Time,
    /// The end of the pause after its digest.
    paused_until: Time,
    /// No entry is proposed before this time, because the last one may be on its way.
    pub(super) propose_at: Time,
}

/// The state of this member that decides when it asks for a comparison.
pub(crate) struct ComparisonConditions {
    pub(crate) is_corrupt: bool,
    /// Whether a refusal of requests can end only with a digest that this member has not given yet.
    pub(crate) is_awaited: bool,
    pub(crate) is_low_on_space: bool,
    /// If this member does not lead: how long it waits for the leader to ask.
    pub(crate) follower_delay_us: Option<u64>,
}

impl Schedule {
    /// Asks for no comparison, until [`Self::commands_applied`] is called.
    pub(crate) fn follow_commands(&mut self) {
        self.follows_commands = true;
        self.due_at = NEVER;
    }

    /// Makes a comparison due after one to two intervals, so that many groups do not compare at once.
    pub(crate) fn commands_applied(&mut self, moment: Moment) {
        if self.due_at == NEVER
            && let Some(interval_us) = self.interval_us
        {
            self.due_at = moment.now.after(interval_us).after(moment.random % interval_us.max(1));
        }
    }

    pub(super) fn make_due(&mut self) {
        self.due_at = Time(0);
    }

    pub(super) fn ask_again(&mut self, now: Time) {
        self.due_at = self.due_at.min(now.after(ASK_AGAIN_US));
    }

    pub(super) fn state_frozen(&mut self, now: Time) {
        self.frozen_at = now;
        self.due_at = match self.interval_us {
            Some(interval_us) if !self.follows_commands => now.after(interval_us),
            _ => NEVER,
        };
    }

    pub(super) fn digest_took(&mut self, now: Time, busy_us: u64) {
        self.paused_until = now.after(busy_us.saturating_mul(PAUSE_FACTOR));
    }

    pub(super) fn end_pause(&mut self) {
        self.paused_until = Time(0);
    }
}

impl Comparer {
    /// When to call [`Comparer::next_entry`], at a member that can propose entries.
    pub(crate) fn deadline(&self, member: &ComparisonConditions) -> Option<Time> {
        let Schedule { paused_until, propose_at, .. } = self.schedule;
        match self.stage {
            ComparisonStage::Reporting { .. } => Some(propose_at),
            ComparisonStage::Idle => {
                Some(self.wanted_at(member)?.max(paused_until).max(propose_at))
            }
            _ => None,
        }
    }

    /// When an idle member wants the next comparison to begin.
    fn wanted_at(&self, member: &ComparisonConditions) -> Option<Time> {
        let Schedule { due_at, frozen_at, paused_until, .. } = self.schedule;
        if member.is_awaited {
            return Some(Time(0));
        }
        if member.is_corrupt {
            return Some(due_at.min(frozen_at.after(ASK_AGAIN_US)));
        }
        // The entries would use up the space that deletions need.
        if member.is_low_on_space {
            return None;
        }

        // The leader asks first, so that the others need not. It cannot know that a follower has a new state.
        let delay_us =
            if self.joined.is_some() { member.follower_delay_us.unwrap_or(0) } else { 0 };
        let regular_at = due_at.max(paused_until).after(delay_us);
        Some(regular_at.min(self.suspicion.due_at().unwrap_or(NEVER)))
    }
}
