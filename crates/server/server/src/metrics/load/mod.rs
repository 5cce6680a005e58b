//! The heaviest clients and key prefixes of the last minute, for `driftless status`.
//!
//! Each request is added to two tables of a fixed size ([`sketch`]). Every thread has its own tables, so
//! threads do not compete for them. They are merged when the load is requested.

mod label;
mod sketch;

pub(crate) use label::Label;

use parking_lot::Mutex;
use sketch::{SLOT, Sketch};
use std::collections::HashMap;
use std::fmt;
use std::time::Instant;
use thread_local::ThreadLocal;

/// The cost of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    pub(crate) requests: u64,
    /// Bytes of requests and responses.
    pub(crate) bytes: u64,
    /// The sum of their durations.
    pub(crate) time_us: u64,
}

impl Load {
    pub(crate) fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.bytes += other.bytes;
        self.time_us = self.time_us.saturating_add(other.time_us);
    }

    /// The measure by which the heaviest are chosen: a request counts like a KiB.
    fn weight(self) -> u64 {
        self.requests + (self.bytes >> 10)
    }
}

/// The load of a member by clients and by key prefixes.
pub(crate) struct LoadTables {
    began: Instant,
    shards: ThreadLocal<Mutex<Shard>>,
}

#[derive(Default)]
#[repr(align(128))]
struct Shard {
    clients: Sketch,
    prefixes: Sketch,
}

/// The heaviest first.
pub(crate) struct Heaviest {
    pub(crate) clients: Vec<(Label, Load)>,
    pub(crate) prefixes: Vec<(Label, Load)>,
}

impl Default for LoadTables {
    fn default() -> Self {
        Self { began: Instant::now(), shards: ThreadLocal::new() }
    }
}

impl fmt::Debug for LoadTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoadTables").finish_non_exhaustive()
    }
}

impl LoadTables {
    /// Adds the load of a request, or of a message of a stream, which ended at `now`.
    pub(crate) fn add(&self, client: &Label, prefix: Option<&Label>, load: Load, now: Instant) {
        let slot = self.slot(now);
        let mut shard = self.shards.get_or_default().lock();
        shard.clients.add(client, load, slot);
        if let Some(prefix) = prefix {
            shard.prefixes.add(prefix, load, slot);
        }
    }

    /// The heaviest clients and prefixes, at most `count` of each.
    pub(crate) fn heaviest(&self, count: usize) -> Heaviest {
        let slot = self.slot(Instant::now());
        let heaviest = |sketch: fn(&mut Shard) -> &mut Sketch| {
            let mut sums: HashMap<Label, Load> = HashMap::new();
            for shard in &self.shards {
                for (label, load) in sketch(&mut shard.lock()).loads(slot) {
                    sums.entry(label).or_default().add(load);
                }
            }
            let mut sums: Vec<(Label, Load)> = sums.into_iter().collect();
            sums.sort_by(|(one, a), (other, b)| b.weight().cmp(&a.weight()).then(one.cmp(other)));
            sums.truncate(count);
            sums
        };
        Heaviest {
            clients: heaviest(|shard| &mut shard.clients),
            prefixes: heaviest(|shard| &mut shard.prefixes),
        }
    }

    fn slot(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.began).as_secs() / SLOT.as_secs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_of_all_threads_are_added() {
        let tables = LoadTables::default();
        let (client, prefix) = (Label::new(b"10.0.0.7"), Label::new(b"app/"));
        let load = Load { requests: 1, bytes: 2_000, time_us: 30 };
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| tables.add(&client, Some(&prefix), load, Instant::now()));
            }
        });
        tables.add(&Label::new(b"10.0.0.8"), None, load, Instant::now());
        let heaviest = tables.heaviest(1);
        let sum = Load { requests: 3, bytes: 6_000, time_us: 90 };
        assert_eq!(heaviest.clients, [(client, sum)]);
        assert_eq!(heaviest.prefixes, [(prefix, sum)]);
    }
}
