//! A table that finds the heaviest of many names in a constant time and space.
//!
//! This is the algorithm *Space-Saving* (Metwally, Agrawal and El Abbadi, 2005): a new name replaces the
//! lightest one and inherits its weight. A name with more than a 32nd of the total weight is never
//! replaced for long. The loads themselves are counted only from then on, so they are never too high.

use super::{Label, Load};
use std::time::Duration;

/// The number of names.
const NAMES: usize = 32;
/// The loads of a name are counted in slots of time. The oldest is cleared when a new one begins.
const SLOTS: usize = 6;
pub(super) const SLOT: Duration = Duration::from_secs(10);

pub(super) struct Sketch {
    /// The hashes of the names; 0 for none. They are separate, because a search reads all of them.
    hashes: [u64; NAMES],
    weights: [u64; NAMES],
    entries: Box<[Entry; NAMES]>,
    /// The number of the current slot since the start.
    slot: u64,
}

struct Entry {
    label: Label,
    slots: [Load; SLOTS],
    inherited: u64,
}

impl Default for Sketch {
    fn default() -> Self {
        let entry =
            |_| Entry { label: Label::new(b""), slots: [Load::default(); SLOTS], inherited: 0 };
        Self {
            hashes: [0; NAMES],
            weights: [0; NAMES],
            entries: Box::new(std::array::from_fn(entry)),
            slot: 0,
        }
    }
}

impl Sketch {
    pub(super) fn add(&mut self, label: &Label, load: Load, slot: u64) {
        self.advance(slot);
        let hash = label.fingerprint();
        let found = self.hashes.iter().position(|known| *known == hash);
        let at = found.unwrap_or_else(|| self.replace_lightest(label, hash));
        self.weights[at] += load.weight();
        self.entries[at].slots[(self.slot % SLOTS as u64) as usize].add(load);
    }

    fn replace_lightest(&mut self, label: &Label, hash: u64) -> usize {
        // With two passes, no step has to load the lightest weight so far.
        let inherited = self.weights.into_iter().min().unwrap_or(0);
        let lightest = self.weights.iter().position(|weight| *weight == inherited).unwrap_or(0);
        self.hashes[lightest] = hash;
        self.entries[lightest] =
            Entry { label: *label, slots: [Load::default(); SLOTS], inherited };
        lightest
    }

    /// The loads of the last minute.
    pub(super) fn loads(&mut self, slot: u64) -> impl Iterator<Item = (Label, Load)> {
        self.advance(slot);
        let loads = self.entries.iter().map(|entry| (entry.label, entry.sum()));
        loads.filter(|(_, load)| *load != Load::default())
    }

    /// Begins this slot, if it is a later one.
    fn advance(&mut self, slot: u64) {
        while self.slot < slot {
            // After a pause, each slot is cleared once.
            self.slot = (self.slot + 1).max(slot.saturating_sub(SLOTS as u64 - 1));
            for (entry, weight) in self.entries.iter_mut().zip(&mut self.weights) {
                entry.slots[(self.slot % SLOTS as u64) as usize] = Load::default();
                entry.inherited -= entry.inherited.div_ceil(SLOTS as u64);
                // An idle name is the first to be replaced, so a few names are counted exactly.
                let load = entry.sum();
                if load == Load::default() {
                    entry.inherited = 0;
                }
                *weight = entry.inherited + load.weight();
            }
        }
    }
}

impl Entry {
    fn sum(&self) -> Load {
        let mut sum = Load::default();
        self.slots.iter().for_each(|load| sum.add(*load));
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(bytes: u64) -> Load {
        Load { requests: 1, bytes, time_us: 1 }
    }

    fn name(n: u64) -> Label {
        Label::new(n.to_string().as_bytes())
    }

    /// Three names have a tenth of the requests each, and thousands of others the rest.
    #[test]
    fn heavy_names_are_found_among_thousands() {
        let mut sketch = Sketch::default();
        let mut random = fastrand::Rng::with_seed(7);
        let mut counts = [0; 3];
        for _ in 0..50_000 {
            let n = if random.u32(0..10) < 3 { random.u64(0..3) } else { random.u64(3..10_000) };
            if let Some(count) = counts.get_mut(n as usize) {
                *count += 1;
            }
            sketch.add(&name(n), request(0), 0);
        }
        let mut loads: Vec<(Label, Load)> = sketch.loads(0).collect();
        loads.sort_by_key(|(_, load)| std::cmp::Reverse(load.requests));
        for (label, load) in &loads[..3] {
            let n: usize = str::from_utf8(label.as_bytes()).unwrap().parse().unwrap();
            let count = counts[n];
            assert!((count * 9 / 10..=count).contains(&load.requests), "{n}: {load:?} of {count}");
        }
    }

    #[test]
    fn large_responses_weigh_more_than_many_requests() {
        let mut sketch = Sketch::default();
        for n in 0..1_000 {
            sketch.add(&name(n), request(100), 0);
            sketch.add(&Label::new(b"large"), request(1 << 20), 0);
        }
        let large = sketch.loads(0).find(|(label, _)| label.as_bytes() == b"large");
        assert_eq!(large.unwrap().1.requests, 1_000);
    }

    #[test]
    fn loads_are_forgotten_after_a_minute() {
        let mut sketch = Sketch::default();
        let requests = |sketch: &mut Sketch, slot| -> u64 {
            sketch.loads(slot).map(|(_, load)| load.requests).sum()
        };
        sketch.add(&name(1), request(0), 3);
        sketch.add(&name(1), request(0), 5);
        assert_eq!(requests(&mut sketch, 8), 2);
        assert_eq!(requests(&mut sketch, 9), 1);
        assert_eq!(requests(&mut sketch, 11), 0);
        sketch.add(&name(2), request(0), 11);
        assert_eq!(requests(&mut sketch, 1_000_000), 0);
        assert_eq!(sketch.weights, [0; NAMES]);
    }
}
