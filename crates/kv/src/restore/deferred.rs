//! Values that stay in a snapshot until the application [loads](crate::Reader::load_values) them. To copy
//! them first would double the pause of a migration.

use crate::store::arena::Arena;
use crate::store::record::Record;
use crate::value_storage::{StoredValues, ValueStorage};
use driftless_machine::SnapshotFile;
use parking_lot::Mutex;
use std::io::{self, SeekFrom};
use std::ops::Range;
use std::sync::Arc;

/// The positions of the deferred values, for each segment of the arena.
#[derive(Default)]
pub(super) struct Deferred(Vec<(u32, Vec<Part>)>);

/// Consecutive records in one block of the snapshot.
struct Part {
    records: Range<u64>,
    /// The position of their values among those of the segment.
    values: Range<usize>,
}

impl Deferred {
    /// Adds the next record of the snapshot.
    pub(super) fn push(&mut self, segment: u32, record: Range<u64>, value_bytes: usize) {
        if self.0.last().is_none_or(|(last, _)| *last != segment) {
            self.0.push((segment, Vec::new()));
        }
        let (_, parts) = self.0.last_mut().expect("added above");
        match parts.last_mut() {
            Some(last) if last.records.end == record.start => {
                last.records.end = record.end;
                last.values.end += value_bytes;
            }
            last => {
                let from = last.map_or(0, |last| last.values.end);
                parts.push(Part { records: record, values: from..from + value_bytes });
            }
        }
    }

    /// Lets the segments read their values from `source`.
    pub(super) fn attach(self, arena: &mut Arena, source: Source) {
        arena.close_open_segments();
        let source = Arc::new(source);
        for (segment, parts) in self.0 {
            arena.defer(segment, Arc::new(InSnapshot { source: Arc::clone(&source), parts }));
        }
    }
}

/// The snapshot. It is closed when the last segment has loaded its values.
pub(super) struct Source {
    pub(super) file: Mutex<Box<dyn SnapshotFile>>,
    /// The position of the snapshot in the file.
    pub(super) start: u64,
    pub(super) storage: Arc<dyn ValueStorage>,
}

impl Source {
    fn read(&self, range: &Range<u64>, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.resize((range.end - range.start) as usize, 0);
        let mut file = self.file.lock();
        file.seek(SeekFrom::Start(self.start + range.start))?;
        file.read_exact(bytes)
    }
}

/// The values of one segment.
struct InSnapshot {
    source: Arc<Source>,
    parts: Vec<Part>,
}

impl InSnapshot {
    fn try_read(&self, range: &Range<usize>) -> io::Result<Vec<u8>> {
        let (mut values, mut records) = (Vec::with_capacity(range.len()), Vec::new());
        let overlaps = |it: &&Part| it.values.start < range.end && range.start < it.values.end;
        for part in self.parts.iter().filter(overlaps) {
            self.source.read(&part.records, &mut records)?;
            let (mut rest, mut at) = (&records[..], part.values.start);
            while at < range.end.min(part.values.end) {
                let (record, size) = Record::decode(rest).ok_or(io::ErrorKind::InvalidData)?;
                let value = record.value.unwrap_or_default().load();
                let within = |offset: usize| offset.saturating_sub(at).min(value.len());
                values.extend_from_slice(&value[within(range.start)..within(range.end)]);
                (rest, at) = (&rest[size..], at + value.len());
            }
        }
        Ok(values)
    }
}

impl StoredValues for InSnapshot {
    fn read(&self, range: Range<usize>) -> Vec<u8> {
        self.try_read(&range).unwrap_or_else(|error| {
            self.source.storage.value_lost(io::Error::other(format!("its snapshot: {error}")))
        })
    }

    fn read_if_cached(&self, _: Range<usize>) -> Option<Vec<u8>> {
        None
    }
}
