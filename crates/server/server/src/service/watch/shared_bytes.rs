//! The memory of encoded events. It counts in the [budget](crate::service::budget) once, however many
//! watchers wait for an event.

use crate::service::budget::{Budget, Held, Kind};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Smaller events are copied for each stream, which costs less than passing them on one by one.
pub(super) const SHARED_BYTES_MIN: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct SharedBytes {
    budget: Arc<Budget>,
    large: Mutex<Large>,
}

/// The large events that some stream still holds, for watchers that read them from the history.
#[derive(Debug, Default)]
struct Large {
    /// By revision, key and size.
    events: BTreeMap<(i64, Vec<u8>, usize), Weak<Held>>,
    /// At this number of entries, those of dropped events are removed.
    prune_at: usize,
}

struct Shared(Arc<Held>);

impl SharedBytes {
    pub(super) fn new(budget: Arc<Budget>) -> Self {
        Self { budget, large: Mutex::default() }
    }

    /// Returns the same bytes as `event`, in the memory of an equal event if there is one.
    pub(super) fn share(&self, revision: i64, key: &[u8], event: Bytes) -> Bytes {
        let hold = |event: Bytes| self.budget.charge(Kind::Stream, event.len()).keep_with(event);
        if event.len() < SHARED_BYTES_MIN {
            return Bytes::from_owner(hold(event));
        }
        let name = (revision, key.to_vec(), event.len());
        let known = self.large.lock().events.get(&name).and_then(Weak::upgrade);
        // The store of a standby can be replaced by one with another history.
        if let Some(known) = known.map(Shared).filter(|known| known.as_ref() == &event[..]) {
            return Bytes::from_owner(known);
        }
        let (held, mut large) = (Arc::new(hold(event)), self.large.lock());
        if large.events.len() >= large.prune_at {
            large.events.retain(|_, event| event.strong_count() > 0);
            large.prune_at = 2 * large.events.len() + 16;
        }
        large.events.insert(name, Arc::downgrade(&held));
        Bytes::from_owner(Shared(held))
    }
}

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        (*self.0).as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_events_count_once() {
        let budget = Arc::new(Budget::default());
        let shared = SharedBytes::new(Arc::clone(&budget));
        let events = [1, 1, 2].map(|it| shared.share(7, b"k", vec![it; SHARED_BYTES_MIN].into()));
        assert_eq!(events.each_ref().map(|event| event[0]), [1, 1, 2]);
        assert_eq!(budget.used_bytes(), 2 * SHARED_BYTES_MIN);
        drop(events);
        assert_eq!(budget.used_bytes(), 0);
    }
}
