//! The order in which the [clients that wait for a list](super::blocking) are woken.

use crate::reply::Error;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// A database and a key.
pub(super) type Key = (u8, Bytes);

/// For each key, the clients that wait for it, in the order of their arrival.
#[derive(Default)]
pub(super) struct Queues {
    waiting: BTreeMap<Key, BTreeMap<u64, Arc<Signal>>>,
    arrivals: u64,
}

#[derive(Default)]
pub(super) struct Signal {
    pub(super) woken: Notify,
    /// Ends the wait.
    pub(super) error: Mutex<Option<Error>>,
}

impl Queues {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The place of a new client in each queue that it joins.
    pub(super) fn next_arrival(&mut self) -> u64 {
        self.arrivals += 1;
        self.arrivals
    }

    pub(super) fn join(&mut self, key: &Key, arrival: u64, signal: Arc<Signal>) {
        self.waiting.entry(key.clone()).or_default().insert(arrival, signal);
    }

    /// Removes a client from the queue of a key, and wakes the next two.
    pub(super) fn leave(&mut self, key: &Key, arrival: u64) {
        if let Some(queue) = self.waiting.get_mut(key) {
            queue.remove(&arrival);
        }
        self.wake(key, 2);
    }

    /// Wakes the first clients of a key. One that finds no list returns to its place.
    pub(super) fn wake(&mut self, key: &Key, count: usize) {
        let Some(queue) = self.waiting.get_mut(key) else { return };
        (0..count).map_while(|_| queue.pop_first()).for_each(|(_, it)| it.woken.notify_one());
        if queue.is_empty() {
            self.waiting.remove(key);
        }
    }

    pub(super) fn wake_all(&mut self, error: Option<&Error>) {
        for signal in std::mem::take(&mut self.waiting).values().flat_map(BTreeMap::values) {
            *signal.error.lock() = error.cloned();
            signal.woken.notify_one();
        }
    }
}
