//! The scheduled events, in the order of their times.

use crate::engine::clock::WorldTime;
use crate::engine::event::SimEvent;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The queue of events.
#[derive(Default)]
pub(crate) struct Schedule {
    queue: BinaryHeap<Scheduled>,
    /// The number of events that were ever added. Events with the same time are processed in the
    /// order in which they were added.
    added: u64,
}

impl Schedule {
    pub(crate) fn add(&mut self, at: WorldTime, what: SimEvent) {
        self.added += 1;
        self.queue.push(Scheduled { at, number: self.added, what });
    }

    /// Takes the earliest event.
    pub(crate) fn next(&mut self) -> Option<(WorldTime, SimEvent)> {
        self.queue.pop().map(|Scheduled { at, what, .. }| (at, what))
    }
}

struct Scheduled {
    at: WorldTime,
    number: u64,
    what: SimEvent,
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        // The heap returns the greatest first; the earliest is needed.
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Scheduled {}
