//! Long scans that must sort more than they return. They sort the keys without their values, and then copy only the
//! values of the response. So they need about as much memory as the response.

use super::{STEP_BYTES, STEP_KEYS, Scan, ScanAccess};
use crate::command::{SortOrder, SortTarget};
use crate::key_value::KeyValue;
use crate::store::Copier;
use bytes::Bytes;
use std::cmp::{Ordering, Reverse};

/// The bytes of a value that decide its place among the values that have equally much in common with the pivot.
const TAIL_BYTES: usize = 16;

impl Scan<'_> {
    pub(super) fn run_sorted(mut self, access: &mut impl ScanAccess) -> Option<Self> {
        // One further key shows that there are more.
        let kept = self.limit().map_or(usize::MAX, |limit| limit.saturating_add(1));
        self.with_values = false;
        loop {
            let (state, at) = access.state()?;
            let is_last = self.step(state, at).is_break();
            access.between_steps(|| self.collect())?;
            if is_last || self.kvs.len() > kept.saturating_mul(2).saturating_add(STEP_KEYS) {
                self.keep_first(kept, access)?;
            }
            if is_last {
                break;
            }
        }
        self.sort = None;

        if !self.request.keys_only {
            let returned = self.kvs.len().min(self.limit().unwrap_or(usize::MAX));
            let mut whole = Vec::with_capacity(self.kvs.len());
            load_values(&self.kvs[..returned], access, |kv| whole.push(kv))?;
            whole.extend(self.kvs.drain(returned..));
            self.kvs = whole;
        }
        Some(self)
    }

    /// Sorts the collected keys, and keeps the first `count`.
    fn keep_first(&mut self, count: usize, access: &mut impl ScanAccess) -> Option<()> {
        if let Some((SortTarget::Value, order)) = self.sort {
            sort_by_value(&mut self.kvs, order, count, access)?;
        } else {
            access.between_steps(|| self.sort())?;
        }
        if self.kvs.len() <= count {
            return Some(());
        }

        // A key would keep the buffer of its whole step.
        access.between_steps(|| {
            self.kvs.truncate(count);
            self.kvs.iter_mut().for_each(|kv| kv.key = Bytes::copy_from_slice(&kv.key));
        })
    }
}

/// The place of a value relative to a pivot. Values with different places have the order of their places.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    /// The length of the prefix that the value shares with the pivot, and the next bytes.
    Before(usize, Tail),
    Equal,
    After(Reverse<usize>, Tail),
}

/// Up to [`TAIL_BYTES`] bytes with zeros after them, and their number.
type Tail = ([u8; TAIL_BYTES], usize);

impl Place {
    fn of(value: &[u8], pivot: &[u8]) -> Self {
        let order = value.cmp(pivot);
        if order == Ordering::Equal {
            return Self::Equal;
        }

        let shared = value.iter().zip(pivot).take_while(|(one, other)| one == other).count();
        let length = TAIL_BYTES.min(value.len() - shared);
        let mut tail = [0; TAIL_BYTES];
        tail[..length].copy_from_slice(&value[shared..shared + length]);
        if order == Ordering::Less {
            Self::Before(shared, (tail, length))
        } else {
            Self::After(Reverse(shared), (tail, length))
        }
    }

    /// Whether the values with this place are equal.
    fn is_final(self) -> bool {
        match self {
            Self::Equal => true,
            Self::Before(_, (_, length)) | Self::After(_, (_, length)) => length < TAIL_BYTES,
        }
    }
}

/// Sorts keys without values, at least the first `count` of them. Equal ones keep their order.
///
/// Each pass reads the values of keys that are tied, and keeps only their [`Place`] relative to one of them.
fn sort_by_value(
    kvs: &mut [KeyValue],
    order: SortOrder,
    count: usize,
    access: &mut impl ScanAccess,
) -> Option<()> {
    let mut ties = vec![(0, kvs.len())];
    while let Some((from, until)) = ties.pop() {
        let tied = &mut kvs[from..until];
        if tied.len() < 2 || from >= count {
            continue;
        }

        let mut pivot = Bytes::new();
        load_values(&tied[tied.len() / 2..][..1], access, |kv| pivot = kv.value)?;
        let mut places = Vec::with_capacity(tied.len());
        load_values(tied, access, |kv| places.push(Place::of(&kv.value, &pivot)))?;

        access.between_steps(|| {
            let mut placed: Vec<_> =
                places.into_iter().zip(tied.iter_mut().map(std::mem::take)).collect();
            placed.sort_by(|(one, _), (other, _)| match order {
                SortOrder::Descend => other.cmp(one),
                SortOrder::None | SortOrder::Ascend => one.cmp(other),
            });

            let mut next = from;
            for run in placed.chunk_by(|(one, _), (other, _)| one == other) {
                if run.len() > 1 && !run[0].0.is_final() {
                    ties.push((next, next + run.len()));
                }
                next += run.len();
            }
            for (slot, (_, kv)) in tied.iter_mut().zip(placed) {
                *slot = kv;
            }
        })?;
    }
    Some(())
}

/// Passes each of the `keys` to `visit` with its value, in their order.
fn load_values(
    keys: &[KeyValue],
    access: &mut impl ScanAccess,
    mut visit: impl FnMut(KeyValue),
) -> Option<()> {
    let mut rest = keys.iter();
    while rest.len() > 0 {
        let (state, at) = access.state()?;
        let mut copier = Copier::default();
        while copier.len() < STEP_KEYS
            && copier.bytes() < STEP_BYTES
            && let Some(kv) = rest.next()
        {
            copier.push(&state.get(&kv.key, at).expect("the revision is pinned"), true);
        }
        access.between_steps(|| copier.take().for_each(&mut visit))?;
    }
    Some(())
}
