//! A range that is read as slowly as its client wants, and needs no copy meanwhile.
//!
//! Its revision is pinned, so a compaction does not remove its versions. A client may never read, so such a
//! pin can be [released](release_ranges).

use crate::command::RangeRequest;
use crate::key_value::KeyValue;
use crate::point::KeyValueRef;
use crate::range_cursor::RangeCursor;
use crate::reader::Reader;
use crate::reply::{RangeResponse, ReadError};
use crate::shared::Pin;
use crate::store::record::Record;
use crate::store::value::Value;
use crate::store::{Copier, StoreState, read_at};
use crate::unloaded::Unloaded;
use bytes::Bytes;
use parking_lot::RwLockReadGuard;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

/// Reads a range in the order of its keys. A clone continues from the same key, at the same revision.
#[derive(Clone)]
pub struct PinnedRange {
    ticket: Arc<Ticket>,
    cursor: RangeCursor,
}

/// The next keys of a range. There may be none, because a part also ends after keys that were only counted.
#[derive(Debug)]
pub struct KeysPart {
    /// The keys with their values.
    pub kvs: Vec<KeyValue>,
    /// The length of the last key's value, if that is left to [`PinnedRange::value`]. Otherwise 0.
    pub omitted_bytes: usize,
}

/// Why a range cannot be read further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupted {
    /// Its pin was released, or a snapshot has replaced the state.
    Unpinned,
    /// Its user may no longer read it.
    Refused(ReadError),
}

/// Names an entry of [`RangePins`](crate::shared::RangePins), and removes it when it is dropped.
struct Ticket {
    reader: Reader,
    name: (i64, u64),
}

impl PinnedRange {
    /// Pins the revision of a request. Its order is ignored.
    pub fn new(reader: &Reader, request: RangeRequest) -> Result<Self, ReadError> {
        let shared = reader.shared();
        let state = shared.state.read();
        state.rights(reader.caller())?.read(&request.key, &request.range_end)?;
        let cursor = RangeCursor::new(&state, request)?;
        let pin = shared.pin(&state, cursor.revision);
        let mut ranges = shared.range_pins.lock();
        ranges.last_number += 1;
        let name = (cursor.revision, ranges.last_number);
        ranges.pins.insert(name, pin);
        Ok(Self { ticket: Arc::new(Ticket { reader: reader.clone(), name }), cursor })
    }

    /// Whether the response has no further keys.
    pub fn has_ended(&self) -> bool {
        self.cursor.has_ended()
    }

    /// Skips some keys. `visitor` gets each one without its value, and the length of that. It runs under
    /// the read lock.
    pub fn skip(
        &mut self,
        visitor: &mut dyn FnMut(KeyValueRef<'_>, usize),
    ) -> Result<(), Interrupted> {
        let state = self.ticket.lock(&self.cursor.request)?;
        let keys_only = self.cursor.request.keys_only;
        self.cursor.step(&state, |record| {
            let &Record { key, create_revision, main, version, lease, .. } = record;
            let kv = KeyValueRef {
                key,
                create_revision,
                mod_revision: main,
                version,
                value: &[],
                lease,
            };
            visitor(kv, value_bytes(record, keys_only));
            ControlFlow::Continue(())
        });
        Ok(())
    }

    /// Reads about `part_bytes` of keys and values. A value above `value_bytes_max` is omitted, and ends the part.
    pub fn next_part(
        &mut self,
        part_bytes: usize,
        value_bytes_max: usize,
    ) -> Result<Unloaded<KeysPart>, Interrupted> {
        let state = self.ticket.lock(&self.cursor.request)?;
        let keys_only = self.cursor.request.keys_only;
        let (mut copier, mut omitted_bytes) = (Copier::default(), 0);
        self.cursor.step(&state, |record| {
            let bytes = value_bytes(record, keys_only);
            let is_omitted = bytes > value_bytes_max;
            copier.push(record, !keys_only && !is_omitted);
            if is_omitted {
                omitted_bytes = bytes;
            }
            let is_full = is_omitted || copier.bytes() >= part_bytes;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        Ok(Unloaded::new(copier, move |kvs| KeysPart { kvs, omitted_bytes }))
    }

    /// Reads these bytes of a value that a part has omitted.
    pub fn value(&self, key: &[u8], bytes: Range<usize>) -> Result<Unloaded<Bytes>, Interrupted> {
        let state = self.ticket.lock(&self.cursor.request)?;
        let record = state.get(key, read_at(&state, self.cursor.revision));
        let record = record.expect("a part has the key, and its revision is pinned");
        let value = record.value.map(|value| value.slice(bytes));
        let mut copier = Copier::default();
        copier.push(&Record { key: &[], value, ..record }, true);
        Ok(Unloaded::new(copier, |mut kvs| kvs.pop().expect("one was pushed").value))
    }

    /// The response without its keys. To be called at the end.
    pub fn summary(&self) -> Result<RangeResponse, Interrupted> {
        Ok(self.cursor.summary(&*self.ticket.lock(&self.cursor.request)?))
    }
}

fn value_bytes(record: &Record<'_>, keys_only: bool) -> usize {
    record.value.filter(|_| !keys_only).map_or(0, Value::len)
}

impl Ticket {
    /// Locks the state, if the range can still be read.
    fn lock(&self, request: &RangeRequest) -> Result<RwLockReadGuard<'_, StoreState>, Interrupted> {
        let shared = self.reader.shared();
        let state = shared.state.read();
        // If the pin is released after this check, its versions still stay until the lock is free.
        if shared.range_pins.lock().pins.get(&self.name).is_none_or(Pin::is_outdated) {
            return Err(Interrupted::Unpinned);
        }
        let rights = state.rights(self.reader.caller());
        let allowed = rights.and_then(|rights| rights.read(&request.key, &request.range_end));
        allowed.map_err(|error| Interrupted::Refused(error.into()))?;
        Ok(state)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.reader.shared().range_pins.lock().pins.remove(&self.name);
    }
}

/// Releases the pin of each range that keeps more than about `bytes_max` of the writes after its revision
/// from being compacted. With 0, no range keeps anything.
pub fn release_ranges(reader: &Reader, bytes_max: usize) {
    let shared = reader.shared();
    if shared.range_pins.lock().pins.is_empty() {
        return;
    }
    let state = shared.state.read();
    let oldest = state.versioned.arena.revision_before(state.compact_revision, bytes_max);
    let mut ranges = shared.range_pins.lock();
    ranges.pins.retain(|(revision, _), pin| *revision >= oldest && !pin.is_outdated());
}
