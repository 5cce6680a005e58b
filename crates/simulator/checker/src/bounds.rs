//! The bounds of a search. Without them, it would not end.

use crate::action::Action;
use std::fmt;

/// How often each kind of action may occur. Actions that are not listed need no limit, because they
/// only follow from the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Bounds {
    /// No member starts an election for a later term.
    pub term_max: u64,
    /// A member whose log is this long neither starts an election nor accepts proposals.
    /// Zero: no limit.
    pub log_max: u64,
    /// Elections.
    pub elections: u8,
    /// Entries that clients propose.
    pub proposals: u8,
    /// Heartbeats.
    pub heartbeats: u8,
    /// Crashes.
    pub crashes: u8,
    /// Messages that are delivered a second time.
    pub redeliveries: u8,
    /// Requested membership changes.
    pub changes: u8,
    /// Snapshots.
    pub snapshots: u8,
    /// Reads.
    pub reads: u8,
    /// Requested transfers of leadership.
    pub transfers: u8,
    /// Steps of the clocks.
    pub clock_steps: u8,
    /// Lost disks.
    pub lost_disks: u8,
}

impl Bounds {
    /// The limit of an action that may occur any number of times.
    pub const ANY: u8 = u8::MAX;

    /// No action may occur.
    pub const NOTHING: Self = Self::each(0, 0);

    /// All actions may occur any number of times.
    pub(crate) const UNLIMITED: Self = Self::each(u64::MAX, Self::ANY);

    const fn each(term_max: u64, times: u8) -> Self {
        Self {
            term_max,
            log_max: 0,
            elections: times,
            proposals: times,
            heartbeats: times,
            crashes: times,
            redeliveries: times,
            changes: times,
            snapshots: times,
            reads: times,
            transfers: times,
            clock_steps: times,
            lost_disks: times,
        }
    }

    /// Whether `action` may occur once more.
    pub(crate) fn allows(&self, action: Action) -> bool {
        let mut remaining = *self;
        remaining.limit_of(action).is_none_or(|remaining| *remaining > 0)
    }

    /// Counts `action`. Returns whether this changes a limit.
    pub(crate) fn spend(&mut self, action: Action) -> bool {
        match self.limit_of(action) {
            Some(remaining) if *remaining != Self::ANY => {
                *remaining -= 1;
                true
            }
            _ => false,
        }
    }

    /// Whether each limit is at most as high as in `other`.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        let theirs = other.limits();
        self.limits().iter().zip(theirs).all(|((ours, ..), (theirs, ..))| *ours <= theirs)
    }

    /// Every limit, with its name in the singular and in the plural.
    fn limits(&self) -> [(u8, &'static str, &'static str); 11] {
        [
            (self.elections, "election", "elections"),
            (self.proposals, "proposal", "proposals"),
            (self.heartbeats, "heartbeat", "heartbeats"),
            (self.crashes, "crash", "crashes"),
            (self.redeliveries, "redelivery", "redeliveries"),
            (self.changes, "change", "changes"),
            (self.snapshots, "snapshot", "snapshots"),
            (self.reads, "read", "reads"),
            (self.transfers, "transfer", "transfers"),
            (self.clock_steps, "clock step", "clock steps"),
            (self.lost_disks, "lost disk", "lost disks"),
        ]
    }

    fn limit_of(&mut self, action: Action) -> Option<&mut u8> {
        Some(match action {
            Action::Campaign(_) => &mut self.elections,
            Action::Propose(_) => &mut self.proposals,
            Action::Heartbeat(_) => &mut self.heartbeats,
            Action::Crash(..) => &mut self.crashes,
            Action::DeliverAgain(_) => &mut self.redeliveries,
            Action::Change(..) => &mut self.changes,
            Action::BeginSnapshot(_) => &mut self.snapshots,
            Action::Read(_) => &mut self.reads,
            Action::Transfer(..) => &mut self.transfers,
            Action::AdvanceClocks(_) => &mut self.clock_steps,
            Action::LoseDisk(_) => &mut self.lost_disks,
            Action::RetryReads(_)
            | Action::FinishSnapshot(_)
            | Action::Compact(_)
            | Action::SendEntries(..)
            | Action::Apply(_)
            | Action::Sync(_)
            | Action::Deliver(_) => return None,
        })
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "terms up to {}", self.term_max)?;
        if self.log_max > 0 {
            write!(f, ", logs up to {}", self.log_max)?;
        }
        for (times, one, many) in self.limits() {
            match times {
                0 => {}
                1 => write!(f, ", 1 {one}")?,
                Self::ANY => write!(f, ", {many}")?,
                _ => write!(f, ", {times} {many}")?,
            }
        }
        Ok(())
    }
}
