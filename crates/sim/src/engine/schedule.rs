//! The scheduled events, in the order of their times.

use crate::engine::clock::WorldTime;
use crate::engine::event::SimEvent;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// The queue of events.
pub(crate) struct Schedule<E = SimEvent> {
    queue: BinaryHeap<Scheduled<E>>,
    /// The number of events that were ever added. Events with the same time are processed in the
    /// order in which they were added.
    added: u64,
}

impl<E> Default for Schedule<E> {
    fn default() -> Self {
        Self { queue: BinaryHeap::new(), added: 0 }
    }
}

impl<E> Schedule<E> {
    pub(crate) fn add(&mut self, at: WorldTime, what: E) {
        self.added += 1;
        self.queue.push(Scheduled { at, number: self.added, what });
    }

    /// Takes the earliest event.
    pub(crate) fn next(&mut self) -> Option<(WorldTime, E)> {
        self.queue.pop().map(|Scheduled { at, what, .. }| (at, what))
    }
}

struct Scheduled<E> {
    at: WorldTime,
    number: u64,
    what: E,
}

impl<E> Ord for Scheduled<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        // The heap returns the greatest first; the earliest is needed.
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl<E> Eq for Scheduled<E> {}
