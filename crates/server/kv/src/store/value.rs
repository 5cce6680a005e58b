//! The value of a record, which is in memory or [evicted](crate::eviction).

use crate::value_storage::StoredValues;
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// Evicted values that are at most this far apart are read together.
const GAP_BYTES_MAX: usize = 4 << 10;

/// The values of a segment, one after the other.
#[derive(Clone)]
pub(crate) enum Values {
    /// More values can be added.
    Open(Vec<u8>),
    /// Shared, so that they can be written to the storage without the lock of the state.
    Closed(Arc<Vec<u8>>),
    Evicted(Arc<dyn StoredValues>),
}

impl Values {
    #[inline]
    pub(super) fn get(&self, offset: usize, length: usize) -> Value<'_> {
        match self {
            Self::Open(bytes) => Value::Resident(&bytes[offset..offset + length]),
            Self::Closed(bytes) => Value::Resident(&bytes[offset..offset + length]),
            Self::Evicted(_) if length == 0 => Value::default(),
            Self::Evicted(stored) => Value::Evicted { stored, offset, length },
        }
    }
}

/// One value.
#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Resident(&'a [u8]),
    Evicted { stored: &'a Arc<dyn StoredValues>, offset: usize, length: usize },
}

impl Default for Value<'_> {
    fn default() -> Self {
        Self::Resident(&[])
    }
}

impl<'a> Value<'a> {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Resident(bytes) => bytes.len(),
            Self::Evicted { length, .. } => length,
        }
    }

    /// A part of the value.
    pub(crate) fn slice(self, part: Range<usize>) -> Self {
        assert!(part.end <= self.len());
        match self {
            Self::Resident(bytes) => Self::Resident(&bytes[part]),
            Self::Evicted { stored, offset, .. } => {
                Self::Evicted { stored, offset: offset + part.start, length: part.len() }
            }
        }
    }

    /// The bytes. This may wait for the storage.
    #[inline]
    pub(crate) fn load(self) -> Cow<'a, [u8]> {
        match self {
            Self::Resident(bytes) => Cow::Borrowed(bytes),
            Self::Evicted { stored, offset, length } => {
                Cow::Owned(stored.read(offset..offset + length))
            }
        }
    }

    /// The bytes, if they are available without waiting.
    #[inline]
    pub(crate) fn load_if_cached(self) -> Option<Cow<'a, [u8]>> {
        match self {
            Self::Resident(bytes) => Some(Cow::Borrowed(bytes)),
            Self::Evicted { stored, offset, length } => {
                stored.read_if_cached(offset..offset + length).map(Cow::Owned)
            }
        }
    }
}

/// Collects values and other bytes. Evicted values are read at the end, which needs no lock of the
/// state, and neighbours share a read.
#[derive(Clone, Default)]
pub(crate) struct ValueBuffer {
    bytes: Vec<u8>,
    missing: Vec<Missing>,
}

/// An evicted value, and its offset in the buffer.
#[derive(Clone)]
struct Missing {
    stored: Arc<dyn StoredValues>,
    range: Range<usize>,
    to: usize,
}

impl ValueBuffer {
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.missing.clear();
    }

    /// For adding other bytes. Evicted values that are not loaded yet are zeros.
    pub(crate) fn bytes_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    #[inline]
    pub(crate) fn push(&mut self, value: Value<'_>) {
        match value {
            Value::Resident(bytes) => self.bytes.extend_from_slice(bytes),
            Value::Evicted { stored, offset, length } => {
                let (stored, to) = (Arc::clone(stored), self.bytes.len());
                self.missing.push(Missing { stored, range: offset..offset + length, to });
                self.bytes.resize(to + length, 0);
            }
        }
    }

    /// Reads the evicted values, and returns the complete content.
    pub(crate) fn load(&mut self) -> &mut Vec<u8> {
        self.load_with(|stored, range| Some(stored.read(range)));
        &mut self.bytes
    }

    /// Reads the evicted values. Returns false if it would have to wait for one.
    pub(crate) fn load_if_cached(&mut self) -> bool {
        self.load_with(|stored, range| stored.read_if_cached(range))
    }

    /// Lets the storage begin to read the evicted values.
    pub(crate) fn prefetch(&mut self) {
        for (run, range) in neighbours(&mut self.missing) {
            run[0].stored.prefetch(range);
        }
    }

    fn load_with(
        &mut self,
        read: impl Fn(&dyn StoredValues, Range<usize>) -> Option<Vec<u8>>,
    ) -> bool {
        // A read that would wait makes the kernel fetch its value. So the others are tried too, and
        // the disk works on all of them at once.
        let mut left = Vec::new();
        for (run, Range { start: from, end: until }) in neighbours(&mut self.missing) {
            let Some(bytes) = read(&*run[0].stored, from..until) else {
                left.extend_from_slice(run);
                continue;
            };
            for Missing { range, to, .. } in run {
                let value = &bytes[range.start - from..range.end - from];
                self.bytes[*to..*to + value.len()].copy_from_slice(value);
            }
        }
        self.missing = left;
        self.missing.is_empty()
    }
}

/// The groups of values that share a read, each with the range of that read.
fn neighbours(missing: &mut [Missing]) -> impl Iterator<Item = (&[Missing], Range<usize>)> {
    missing.sort_unstable_by_key(|it| (Arc::as_ptr(&it.stored).addr(), it.range.start));
    let runs = missing.chunk_by(|one, next| {
        Arc::ptr_eq(&one.stored, &next.stored) && next.range.start <= one.range.end + GAP_BYTES_MAX
    });
    runs.map(|run| (run, run[0].range.start..run[run.len() - 1].range.end))
}
