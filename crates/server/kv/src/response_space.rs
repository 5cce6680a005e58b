//! Limits the keys and values in the response of one command. Their size is known before they are copied.

use crate::key_value::KeyValue;
use crate::store::record::Record;
use driftless_machine::internal::KEPT_REPLY_BYTES_MAX;
use std::ops::AddAssign;

/// How much the ranges of a transaction may return. All members must use the same value.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The size of a list of versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ListSize {
    count: usize,
    /// The size of the keys and the values.
    payload_bytes: usize,
}

impl ListSize {
    pub(crate) fn of(record: &Record<'_>, with_value: bool) -> Self {
        let value = record.value.filter(|_| with_value).unwrap_or_default();
        Self::of_one(record.key.len() + value.len())
    }

    /// One version whose key and value have this size.
    pub(crate) fn of_one(payload_bytes: usize) -> Self {
        Self { count: 1, payload_bytes }
    }

    pub(crate) fn of_copies(kvs: &[KeyValue]) -> Self {
        let payload_bytes = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        Self { count: kvs.len(), payload_bytes }
    }

    pub(crate) fn bytes(self) -> usize {
        self.count * size_of::<KeyValue>() + self.payload_bytes
    }

    pub(crate) fn exceeds_limit(self) -> bool {
        self.bytes() > RESPONSE_BYTES_MAX
    }
}

impl AddAssign for ListSize {
    fn add_assign(&mut self, other: Self) {
        self.count += other.count;
        self.payload_bytes += other.payload_bytes;
    }
}

/// The content of a response so far.
#[derive(Debug)]
pub(crate) struct ResponseSpace {
    /// Whether this member sends the response to a client.
    is_awaited: bool,
    ranges: ListSize,
    /// The ranges and the previous versions.
    all: ListSize,
}

impl ResponseSpace {
    pub(crate) fn new(is_awaited: bool) -> Self {
        Self { is_awaited, ranges: ListSize::default(), all: ListSize::default() }
    }

    /// Adds the result of a range request. Returns whether it must be built.
    pub(crate) fn add_range(&mut self, size: ListSize) -> bool {
        self.ranges += size;
        self.all += size;
        !self.is_exceeded() && !self.is_omitted()
    }

    /// Adds the previous version of a changed key. Returns whether it must be copied.
    pub(crate) fn add_previous(&mut self, record: &Record<'_>) -> bool {
        self.all += ListSize::of(record, true);
        !self.is_exceeded() && !self.is_omitted()
    }

    /// Whether an error replaces the response. A small transaction can read a large value any number of times.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.ranges.exceeds_limit()
    }

    /// Whether the response is of no use, because this member would neither send it nor keep it for a retry.
    pub(crate) fn is_omitted(&self) -> bool {
        !self.is_awaited && self.all.payload_bytes > KEPT_REPLY_BYTES_MAX
    }
}
