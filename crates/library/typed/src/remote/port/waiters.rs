//! The requests of clients that wait for events at a member.
//!
//! A waiter that is woken only becomes *due*. Its events are read when its connection can send them, so a
//! client that does not read holds no events.

use crate::feed::{Cursor, Delivery};
use driftless_node::raft::Time;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Wake, Waker};

/// A waiter gets an empty delivery after this time, because its client may have lost interest.
const WAIT_US: u64 = 30_000_000;
/// The most waiters at a member. One counts again for each KiB of its topic.
const WAITERS_MAX: usize = 100_000;

/// A connection, and the number of a request on it.
type Key = (u64, u32);

pub(super) struct Waiters {
    all: BTreeMap<Key, Waiter>,
    units: usize,
    /// The units of each connection that has waiters.
    shares: BTreeMap<u64, usize>,
    expiries: BTreeSet<(Time, Key)>,
    /// For each connection, the waiters that may have a delivery.
    due: BTreeMap<u64, VecDeque<u32>>,
    signal: Arc<Signal>,
}

struct Waiter {
    cursor: Cursor,
    units: usize,
    until: Time,
}

/// Passes the waiters that are woken from the thread that applies commands to that of the port.
struct Signal {
    woken: Mutex<Vec<Key>>,
    port: Waker,
}

struct KeyWaker(Key, Arc<Signal>);

impl Wake for KeyWaker {
    fn wake(self: Arc<Self>) {
        let mut woken = self.1.woken.lock();
        woken.push(self.0);
        if woken.len() == 1 {
            self.1.port.wake_by_ref();
        }
    }
}

impl Waiters {
    /// `port` is woken when [`Waiters::collect`] has work.
    pub(super) fn new(port: Waker) -> Self {
        let (all, units, shares, expiries, due, woken) = Default::default();
        Self { all, units, shares, expiries, due, signal: Arc::new(Signal { woken, port }) }
    }

    /// Adds a waiter, which is due at first. Returns the waiters for which there is no room: this one,
    /// or those of a connection with more than an equal share.
    pub(super) fn add(
        &mut self,
        now: Time,
        key: Key,
        cursor: Cursor,
        topic_bytes: usize,
    ) -> Vec<Key> {
        let (units, until) = (1 + (topic_bytes >> 10), now.after(WAIT_US));
        let own = self.shares.get(&key.0);
        let share = WAITERS_MAX / (self.shares.len() + usize::from(own.is_none()));
        let is_greedy = own.unwrap_or(&0) + units > share;
        if is_greedy && self.units + units > WAITERS_MAX || self.all.contains_key(&key) {
            return vec![key];
        }
        let mut displaced = Vec::new();
        while self.units + units > WAITERS_MAX {
            let most = self.shares.iter().max_by_key(|(_, units)| **units);
            let first = most.and_then(|(connection, _)| self.first_of(*connection));
            displaced.push(first.expect("the units belong to waiters"));
            self.remove(displaced[displaced.len() - 1]);
        }
        self.units += units;
        *self.shares.entry(key.0).or_default() += units;
        self.all.insert(key, Waiter { cursor, units, until });
        self.expiries.insert((until, key));
        self.due.entry(key.0).or_default().push_back(key.1);
        displaced
    }

    /// The size of the events of the first due waiter of a connection, if there is one.
    pub(super) fn due_bytes(&self, connection: u64) -> Option<usize> {
        let waiter = self.all.get(&(connection, *self.due.get(&connection)?.front()?));
        Some(waiter.map_or(0, |it| it.cursor.unread_bytes()))
    }

    /// Makes the waiters due that were woken or have expired. Returns their connections.
    pub(super) fn collect(&mut self, now: Time) -> BTreeSet<u64> {
        let mut keys = std::mem::take(&mut *self.signal.woken.lock());
        while self.expiries.first().is_some_and(|(until, _)| *until <= now) {
            keys.extend(self.expiries.pop_first().map(|(_, key)| key));
        }
        keys.retain(|key| self.all.contains_key(key));
        for (connection, number) in &keys {
            self.due.entry(*connection).or_default().push_back(*number);
        }
        keys.into_iter().map(|(connection, _)| connection).collect()
    }

    /// Ends the first due waiter of a connection, if it has a delivery.
    pub(super) fn take(&mut self, now: Time, connection: u64) -> Option<(u32, Delivery)> {
        let key = (connection, self.due.get_mut(&connection)?.pop_front()?);
        let Waiter { cursor, until, .. } = self.all.get_mut(&key)?;
        let polled = if *until <= now {
            Poll::Ready(cursor.take())
        } else {
            cursor.poll(&Arc::new(KeyWaker(key, self.signal.clone())).into())
        };
        let Poll::Ready(delivery) = polled else { return None };
        self.remove(key);
        Some((key.1, delivery))
    }

    /// A connection has ended.
    pub(super) fn close(&mut self, connection: u64) {
        self.due.remove(&connection);
        while let Some(key) = self.first_of(connection) {
            self.remove(key);
        }
    }

    fn first_of(&self, connection: u64) -> Option<Key> {
        self.all.range((connection, 0)..=(connection, u32::MAX)).next().map(|(key, _)| *key)
    }

    fn remove(&mut self, key: Key) {
        let Some(waiter) = self.all.remove(&key) else { return };
        self.units -= waiter.units;
        self.expiries.remove(&(waiter.until, key));
        let share = self.shares.get_mut(&key.0).expect("it has this waiter");
        *share -= waiter.units;
        if *share == 0 {
            self.shares.remove(&key.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::{Emitted, Feed};

    #[test]
    fn waiters_are_limited_and_end_with_an_event_their_time_or_their_connection() {
        let (feed, mut waiters) = (Arc::<Feed>::default(), Waiters::new(Waker::noop().clone()));
        let mut add = |key, topic: &[u8], units: usize| {
            waiters.add(Time(0), key, feed.cursor(topic, None), (units - 1) << 10)
        };
        assert_eq!([add((1, 0), b"a", 1), add((2, 0), b"a", 9)], [[]; 2]);
        assert_eq!(add((2, 1), b"a", WAITERS_MAX - 10), []);
        assert_eq!(add((2, 2), b"a", 1), [(2, 2)], "the largest share does not grow");
        assert_eq!(add((1, 1), b"b", 1), [(2, 0)], "a smaller one grows at its cost");
        assert!([1, 1, 2, 2].iter().all(|connection| waiters.take(Time(0), *connection).is_none()));

        let content = Ok(("event".into(), 0));
        feed.push(Emitted { step: 1, topic: "a".into(), content });
        feed.advance(1);
        waiters.close(2);
        assert_eq!(waiters.collect(Time(1)), [1].into());
        let delivery = Delivery { through: 1, events: Some(vec!["event".into()]), mark: 0 };
        assert_eq!([(); 2].map(|()| waiters.take(Time(1), 1)), [Some((0, delivery)), None]);

        assert_eq!(waiters.collect(Time(WAIT_US)), [1].into());
        let delivery = Delivery { through: 1, events: Some(Vec::new()), mark: 0 };
        assert_eq!([(); 2].map(|()| waiters.take(Time(WAIT_US), 1)), [Some((1, delivery)), None]);
        assert!(
            waiters.units == 0 && waiters.expiries.is_empty() && waiters.due_bytes(1).is_none()
        );
    }
}
